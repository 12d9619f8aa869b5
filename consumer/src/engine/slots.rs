//! Starts the slow work on a record, once its partition has room for that.
//!
//! A fetch takes a slot first, and then its memory. So the slots also limit how many bodies a
//! partition holds.

use std::{future::ready, sync::Arc};

use futures_util::{FutureExt as _, future::BoxFuture};
use geoclaim_common::{Fault, patch::PatchCheck, task::spawned};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::record::{EngineContext, RecordResult, SlowWork};

/// Maximum number of records of a partition that wait for a body, or for an earlier record.
///
/// Must be below the number of unfinished records at which the source pauses the partition.
pub(super) const MAX_WAITING: usize = 1_500;

/// The right to fetch one body. Dropping it lets the next fetch of the partition begin.
pub(super) type FetchSlot = Option<OwnedSemaphorePermit>;

/// Work that has begun. A fetch returns its slot with its result.
pub(super) type StartedWork = BoxFuture<'static, (Result<RecordResult, Fault>, FetchSlot)>;

/// Limits of the concurrent work in one partition.
#[derive(Clone, Debug)]
pub(super) struct PartitionSlots {
    fetches: Arc<Semaphore>,
    /// For checks of large inline bodies and for dead letters, which must not wait for the store.
    others: Arc<Semaphore>,
}

impl PartitionSlots {
    pub(super) fn new(concurrency: usize) -> Self {
        let slots = || Arc::new(Semaphore::new(concurrency.min(Semaphore::MAX_PERMITS)));
        Self {
            fetches: slots(),
            others: slots(),
        }
    }

    /// Waits until another fetch may begin.
    pub(super) async fn for_fetch(&self) -> FetchSlot {
        // The semaphore is never closed.
        Arc::clone(&self.fetches).acquire_owned().await.ok()
    }
}

/// Starts work in a task of its own, which ends early if the returned future is dropped.
///
/// A partition does not poll the futures of its records while it waits for the sink or for a
/// missing body. A task continues, so other partitions can wait for its work, such as a shared
/// fetch.
fn in_task(
    work: impl Future<Output = Result<RecordResult, Fault>> + Send + 'static,
) -> BoxFuture<'static, Result<RecordResult, Fault>> {
    Box::pin(spawned(work).map(|result| {
        result.map_err(|error| {
            Fault::unavailable(message!("cannot fetch the body: its task failed: {error}"))
        })?
    }))
}

impl EngineContext {
    /// Waits for a slot, and for the memory of a body. Then starts the work.
    pub(super) async fn start(
        self: &Arc<Self>,
        work: SlowWork,
        slots: &PartitionSlots,
    ) -> StartedWork {
        let request = match work {
            SlowWork::Fetch(request) => request,
            SlowWork::Other(work) => {
                let slot = Arc::clone(&slots.others).acquire_owned().await;
                return Box::pin(async move {
                    let result = work.await;
                    drop(slot);
                    (result, None)
                });
            }
        };

        let slot = slots.for_fetch().await;
        let envelope = &request.event.envelope;
        let sink_bytes = self
            .sink
            .memory_for(request.claim.length, envelope.vertex_count);
        let patch = PatchCheck::of(envelope);
        let admission = self.resolver.admit(request.claim, patch, sink_bytes).await;

        let context = Arc::clone(self);
        let work = match admission {
            // Fencing: the partition was revoked during the wait.
            _ if request.in_flight.ticket.is_fenced() => ready(Ok(RecordResult::Ended)).boxed(),
            Ok(admission) => {
                in_task(async move { context.fetch_and_examine(*request, admission).await })
            }
            Err(fault) => {
                let in_flight = request.in_flight;
                async move { context.give_up(in_flight, fault.into()).await }.boxed()
            }
        };
        work.map(|result| (result, slot)).boxed()
    }
}
