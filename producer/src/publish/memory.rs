//! Budgets for the bodies in flight: in memory, and in the spool for those that wait for memory.
//!
//! Bodies get their reservations of memory in the order of the input. So a body that waits for an earlier
//! event of its feature never has the memory that this event needs.

use std::sync::{Arc, Once};

use bytes::Bytes;
use futures_util::{FutureExt as _, future::BoxFuture};
use geoclaim_common::{Budget, Spool, budget::Reservation, telemetry};

use super::{EventOrder, PublishSettings};

/// Maximum number of bodies that wait in the spool. Each is a memory map, and a process has few of those.
const SPOOLED_BODIES: u64 = 4_096;

/// Reservation of a body in the memory budget.
pub(super) enum InputReservation {
    Held(Reservation),
    /// The request already waits in the queue of the budget.
    Requested(BoxFuture<'static, Reservation>),
}

impl InputReservation {
    /// Waits until the body has its reservation.
    pub(super) async fn granted(self) -> Reservation {
        match self {
            Self::Held(reservation) => reservation,
            Self::Requested(request) => request.await,
        }
    }
}

/// Bytes in a file, which keep their reservation in the spool for as long as they exist.
struct WaitingBytes {
    bytes: Bytes,
    _reservation: Reservation,
}

impl AsRef<[u8]> for WaitingBytes {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

/// Budgets for the bodies in flight.
#[derive(Debug)]
pub struct MemoryBudgets {
    order: EventOrder,
    /// For bodies below the inline limit.
    small: Budget,
    large: Budget,
    /// For bodies in the spool.
    pub(super) files: Budget,
    spool: Spool,
    inline_limit_bytes: u64,
    /// Most bytes that one large body counts with.
    largest_reservation_bytes: u64,
    /// Warning that the spool cannot be written.
    unwritable: Once,
}

impl MemoryBudgets {
    /// With [`EventOrder::Feature`], uploads must not take the memory of the events that pass them. So
    /// small bodies have a quarter for themselves. A large one counts with at most half, which leaves memory
    /// for further uploads, but not for a second one of its size.
    pub fn new(settings: &PublishSettings, order: EventOrder) -> Arc<Self> {
        let total_bytes = settings.in_flight_bytes;
        let (small, large, largest_reservation_bytes) = match order {
            EventOrder::Input => {
                let shared = Budget::new(total_bytes);
                (shared.clone(), shared, u64::MAX)
            }
            EventOrder::Feature => (
                Budget::new(total_bytes / 4),
                Budget::new(total_bytes - total_bytes / 4),
                total_bytes / 2,
            ),
        };
        Arc::new(Self {
            order,
            small,
            large,
            files: Budget::new(settings.spool.max_bytes),
            spool: settings.spool.clone(),
            inline_limit_bytes: settings.inline_limit_bytes as u64,
            largest_reservation_bytes,
            unwritable: Once::new(),
        })
    }

    /// Returns the memory budget of a body, and the bytes that it takes there.
    pub(super) fn budget_of(&self, length: u64) -> (&Budget, u64) {
        if length < self.inline_limit_bytes {
            (&self.small, length)
        } else {
            (&self.large, length.min(self.largest_reservation_bytes))
        }
    }

    /// Returns whether a body waits for memory in the spool, so that later events can pass it.
    pub(super) fn may_spool(&self, length: u64) -> bool {
        self.order == EventOrder::Feature && length >= self.inline_limit_bytes
    }

    /// Waits until a body has its reservation of memory, or else one in the spool. Pass the latter to
    /// [`Self::spooled`].
    pub(super) async fn reserve(&self, length: u64) -> (InputReservation, Option<Reservation>) {
        let (budget, bytes) = self.budget_of(length);
        if !self.may_spool(length) {
            return (InputReservation::Held(budget.take(bytes).await), None);
        }

        let budget = budget.clone();
        // The first poll must enter the queue of the budget, also if tokio wants this task to yield.
        let mut request =
            tokio::task::coop::unconstrained(async move { budget.take(bytes).await }).boxed();
        let file_bytes = length.max(self.spool.max_bytes / SPOOLED_BODIES);
        tokio::select! {
            biased;
            reservation = &mut request => (InputReservation::Held(reservation), None),
            in_spool = self.files.take(file_bytes) => (InputReservation::Requested(request), Some(in_spool)),
        }
    }

    /// Returns a copy of a body in a file, or `None` if that cannot be written. The input must then wait
    /// for the reservation of the body. Blocks.
    pub(super) fn spooled(&self, body: &[u8], in_spool: Reservation) -> Option<Bytes> {
        let result = self.spool.begin().and_then(|mut file| {
            file.write(body)?;
            file.finish()
        });
        match result {
            Ok(bytes) => Some(Bytes::from_owner(WaitingBytes {
                bytes,
                _reservation: in_spool,
            })),
            Err(error) => {
                self.unwritable
                    .call_once(|| telemetry::body_not_spooled(&error));
                None
            }
        }
    }
}
