//! States of a record between the source and the sink, in the order in which it passes through
//! them.

use std::sync::{
    Arc,
    atomic::{AtomicBool, Ordering},
};

use futures_util::future::BoxFuture;
use geoclaim_common::{
    ClaimCheck, Clock, Fault, Timestamp,
    clock::Stopwatch,
    fault::RetrySettings,
    stream::{LogPosition, OutgoingRecord, RecordDefect},
    telemetry,
};

use super::{
    applied_check::AppliedCheck, area_labels::AreaLabels, delayed::DelayedOffsets,
    ticket::RecordTicket,
};
use crate::{
    Bookmarks, ConsumeOrder,
    areas::LiveAreas,
    dead_letter::{DeadLetters, FinalFault},
    feature_index::FeatureIndex,
    report::{ConsumeCounters, Outcome},
    resolve::{BodyBytes, BodyReservation, Resolver},
    sink::{Change, HandlerCalls, MatchedEnvelope, Sink},
};

/// Why rows of the state are passed through the engine.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RowPurpose {
    /// The rows stand for records that the sink does not read. A row that fails gets a dead letter.
    Fill,
    /// The sink should have the rows already. Only those that change it are counted.
    Check,
    /// The caller wants the result for each row.
    Read,
    /// The rows have failed before. Each gets one attempt, whose failure is only logged.
    Retry,
}

/// Features of the state that could not be applied.
#[derive(Debug, Default)]
pub struct RowFaults {
    /// Their number.
    pub count: u64,
    /// Id and fault of the first one.
    pub first: Option<(String, Fault)>,
}

/// State shared by the tasks of all partitions.
#[derive(Debug)]
pub(super) struct EngineContext {
    pub(super) topic: String,
    pub(super) areas: Arc<LiveAreas>,
    pub(super) resolver: Resolver,
    pub(super) sink: Arc<dyn Sink>,
    /// `None` unless the sink calls a handler.
    pub(super) calls: Option<Arc<HandlerCalls>>,
    pub(super) dead_letters: DeadLetters,
    pub(super) features: Arc<FeatureIndex>,
    pub(super) clock: Arc<dyn Clock>,
    pub(super) retry: RetrySettings,
    pub(super) counters: Arc<ConsumeCounters>,
    pub(super) order: ConsumeOrder,
    pub(super) delayed: DelayedOffsets,
    pub(super) area_labels: AreaLabels,
    pub(super) applied_check: AppliedCheck,
    /// Whether the sink gets the offsets of each batch.
    pub(super) reports_progress: bool,
    /// Whether a full disk is retried without a limit.
    pub(super) waits_for_disk_space: bool,
    pub(super) batch_hook: Option<Arc<dyn super::BatchHook>>,
    pub(super) removal_guard: Option<Arc<dyn super::RemovalGuard>>,
    pub(super) ordering: Option<Arc<dyn super::OrderingFilter>>,
    pub(super) bookmarks: Option<Arc<Bookmarks>>,
    /// Minimum stored length of a body that is fetched in part, in bytes.
    pub(super) partial_fetch_bytes: u64,
    /// See [`ConsumerBuilder::knowing_since`](crate::ConsumerBuilder::knowing_since).
    pub(super) knows_since: Option<Timestamp>,
    /// `None` if the engine reads records.
    pub(super) rows: Option<RowPurpose>,
    pub(super) row_faults: parking_lot::Mutex<RowFaults>,
    /// Whether a call has stopped the consumer, which only waits for the other ones.
    pub(super) has_failed: AtomicBool,
}

impl EngineContext {
    /// Returns whether a change is left to the next owner of its partition, or to the next run.
    pub(super) fn is_abandoned(&self, pending: &PendingChange) -> bool {
        pending.in_flight.ticket.is_fenced() || self.has_failed.load(Ordering::Relaxed)
    }

    /// Returns whether the source drains the partition of a change whose last request is in doubt.
    pub(super) fn ends_in_doubt(&self, pending: &PendingChange) -> bool {
        let feature_id = &pending.change.feature_id;
        let calls = self.calls.as_ref();
        pending.in_flight.ticket.assignment().is_ending()
            && !self.is_abandoned(pending)
            && calls.is_some_and(|calls| calls.doubt_of(feature_id).is_some())
    }
}

/// A record in flight, with the data that a dead letter needs.
#[derive(Debug)]
pub(super) struct InFlightRecord {
    pub(super) record: OutgoingRecord,
    /// Change of a row of the state that has no envelope.
    pub(super) absence: Option<Box<Change>>,
    pub(super) timestamp: Option<Timestamp>,
    pub(super) defect: Option<RecordDefect>,
    pub(super) received: Stopwatch,
    pub(super) ticket: RecordTicket,
}

/// A decoded record and its next step.
pub(super) struct ParsedRecord {
    pub(super) in_flight: InFlightRecord,
    /// Start of the retry window of a missing body.
    pub(super) since: Timestamp,
    pub(super) position: LogPosition,
    /// Hash of the feature id in its envelope. Only the order by feature has it.
    pub(super) feature: Option<u64>,
    pub(super) step: RecordStep,
}

/// The next step of a record.
pub(super) enum RecordStep {
    /// End with this outcome.
    End(Outcome),
    /// Pass a change without a body to the sink.
    Apply(Change),
    /// Fetch the body, then check it.
    Fetch(Box<MatchedEnvelope>, ClaimCheck),
    /// Check the inline body.
    Examine(Box<MatchedEnvelope>, BodyBytes),
    /// Handle the fault.
    Fail(Fault),
}

/// A record after its next step.
pub(super) enum Processing {
    /// The step needed no I/O. It is not wrapped in a future, which would take several KiB per record.
    Done(RecordResult),
    Slow(SlowWork),
}

/// Work on a record that has not begun.
pub(super) enum SlowWork {
    Fetch(Box<BodyRequest>),
    /// The check of a large inline body, or a dead letter.
    Other(BoxFuture<'static, Result<RecordResult, Fault>>),
}

/// A record whose body must be fetched.
pub(super) struct BodyRequest {
    pub(super) in_flight: InFlightRecord,
    /// Start of the retry window of a missing body.
    pub(super) since: Timestamp,
    pub(super) position: LogPosition,
    pub(super) event: MatchedEnvelope,
    pub(super) claim: ClaimCheck,
}

/// A record that waits for its body.
pub(super) struct DelayedRecord {
    pub(super) request: BodyRequest,
    /// Memory for the body, if later records wait for this one.
    pub(super) reservation: Option<Arc<BodyReservation>>,
    pub(super) failure: FinalFault,
}

impl DelayedRecord {
    /// Logs which body is missing, and for how long the consumer will wait.
    pub(super) fn log_wait(&self, context: &EngineContext) {
        telemetry::body_awaited(
            &self.request.event.envelope.feature_id,
            &self.failure.fault,
            context.retry.fresh_window,
        );
    }
}

/// Result of processing a record.
pub(super) enum RecordResult {
    /// The record has ended, or stays unfinished and will be delivered again.
    Ended,
    /// The record yields a change for the sink.
    PendingChange(Box<PendingChange>),
    /// The record waits for its body.
    DelayedRecord(Box<DelayedRecord>),
}

/// A change that waits for the sink, with its record.
#[derive(Debug)]
pub(super) struct PendingChange {
    pub(super) change: Change,
    pub(super) in_flight: InFlightRecord,
}
