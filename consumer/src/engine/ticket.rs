//! Ticket of a record in flight, which also counts the record's outcome.

use std::sync::{
    Arc,
    atomic::{AtomicBool, Ordering},
};

use geoclaim_common::{
    Timestamp,
    stream::{Assignment, LogPosition, Ticket},
};
use tokio::sync::OwnedSemaphorePermit;
use tracing::Span;

use crate::{
    report::{ConsumeCounters, Outcome, add},
    waits::{Awaited, InFlightKey},
};

/// What waits for the end of a record or a row.
#[derive(Debug)]
pub(super) enum Receipt {
    /// The source, which then lets the offset advance.
    Record(Ticket),
    /// The next rows of the state, which need its reservation.
    Row {
        position: LogPosition,
        /// Whether the row is counted if it changes nothing.
        counts_unchanged: bool,
        /// Set if any row of one load is dropped without an outcome. The counter of unfinished records
        /// cannot tell this, because it includes those that another engine drops in a rebalance.
        has_unfinished: Arc<AtomicBool>,
        _reservation: OwnedSemaphorePermit,
    },
}

/// Ticket of a record in flight. If it is dropped without an outcome, the offset does not advance
/// and the record will be delivered again.
#[derive(Debug)]
pub(super) struct RecordTicket {
    /// `None` once the record has ended.
    receipt: Option<Receipt>,
    partition: i32,
    offset: i64,
    assignment: Arc<Assignment>,
    pub(super) key: InFlightKey,
    counters: Arc<ConsumeCounters>,
    span: Span,
}

impl RecordTicket {
    pub(super) fn new(
        ticket: Ticket,
        since: Timestamp,
        counters: &Arc<ConsumeCounters>,
        span: Span,
    ) -> Self {
        let assignment = Arc::clone(ticket.assignment());
        Self::of(Receipt::Record(ticket), assignment, since, counters, span)
    }

    pub(super) fn of(
        receipt: Receipt,
        assignment: Arc<Assignment>,
        since: Timestamp,
        counters: &Arc<ConsumeCounters>,
        span: Span,
    ) -> Self {
        let (partition, offset) = match &receipt {
            Receipt::Record(ticket) => (ticket.partition(), ticket.offset()),
            Receipt::Row { position, .. } => (position.partition, position.offset),
        };

        Self {
            receipt: Some(receipt),
            partition,
            offset,
            assignment,
            key: counters.in_flight.add(since),
            counters: Arc::clone(counters),
            span,
        }
    }

    /// Notes that the work on the record begins. From now on, a long wait counts as being stuck.
    pub(super) fn begin_work(&self, feature_id: String) {
        self.counters.in_flight.begin_work(self.key, feature_id);
    }

    pub(super) fn wait_for(&self, awaited: Awaited) {
        self.counters.in_flight.wait_for(self.key, awaited);
    }

    /// Returns the span of the record. It ends when the ticket is dropped.
    pub(super) fn span(&self) -> &Span {
        &self.span
    }

    /// Returns the timestamp of the record, or the time of its arrival if it has none.
    pub(super) fn since(&self) -> Timestamp {
        self.key.0
    }

    /// Returns the assignment of the record's partition.
    pub(super) fn assignment(&self) -> &Arc<Assignment> {
        &self.assignment
    }

    /// Returns whether the partition has been revoked, so that another consumer processes the
    /// record.
    pub(super) fn is_fenced(&self) -> bool {
        self.assignment.is_revoked()
    }

    pub(super) fn partition(&self) -> i32 {
        self.partition
    }

    pub(super) fn offset(&self) -> i64 {
        self.offset
    }

    /// Ends the record: counts its outcome, then lets its offset advance.
    ///
    /// Callers must wait until the effect is durable.
    pub(super) fn end(mut self, outcome: Outcome) {
        self.span.record("outcome", outcome.name());
        let is_unchanged = matches!(outcome, Outcome::Duplicate | Outcome::Discarded);

        match self.receipt.take() {
            Some(Receipt::Record(ticket)) => {
                self.counters.count(outcome);
                ticket.finish();
            }
            // Rows bypass the prefilter, which counts the received records.
            Some(Receipt::Row {
                counts_unchanged,
                _reservation,
                ..
            }) if counts_unchanged || !is_unchanged => {
                add(&self.counters.received, 1);
                self.counters.count(outcome);
            }
            Some(Receipt::Row { .. }) | None => {}
        }
    }
}

impl Drop for RecordTicket {
    fn drop(&mut self) {
        self.counters.in_flight.remove(self.key);
        if let Some(receipt) = &self.receipt {
            if let Receipt::Row { has_unfinished, .. } = receipt {
                has_unfinished.store(true, Ordering::Relaxed);
                // Rows bypass the prefilter, which counts the received records.
                add(&self.counters.received, 1);
            }
            add(&self.counters.unfinished, 1);
        }
    }
}
