//! Lets a sink make one call for each change, although the engine retries and splits whole batches.
//!
//! The engine provides its batch as a task-local value, because a [`Change`] has no room for a span,
//! and other sinks can wrap the one that makes the calls.

use std::{
    collections::HashMap,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use geoclaim_common::{
    Fault,
    fault::{FaultAction, RetrySettings, RetryState, action_after},
    stream::{Assignment, LogPosition},
};
use parking_lot::Mutex;
use tracing::{Instrument as _, Span};

use super::{
    ordering::OrderingFilter,
    record::{EngineContext, PendingChange},
};
use crate::{report::ConsumeCounters, sink::Change, waits::InFlightKey};

tokio::task_local! {
    pub(super) static CALLS: Arc<BatchCalls>;
}

/// The record of one change.
struct CalledRecord {
    feature_id: String,
    position: LogPosition,
    span: Span,
    assignment: Arc<Assignment>,
    key: InFlightKey,
}

/// The place of a change in its batch, and the result of its call.
type EndedCall = (usize, Result<(), Fault>);

/// The calls for one batch, through all its retries and parts.
pub(super) struct BatchCalls {
    records: Vec<CalledRecord>,
    counters: Arc<ConsumeCounters>,
    ordering: Option<Arc<dyn OrderingFilter>>,
    /// The last call for each feature.
    ended: Mutex<HashMap<String, EndedCall>>,
    /// Whether the last attempt has left out a change of a revoked partition.
    pub(super) is_cut_short: AtomicBool,
}

impl BatchCalls {
    pub(super) fn of(context: &EngineContext, batch: &[PendingChange]) -> Arc<Self> {
        let record = |PendingChange { change, in_flight }: &PendingChange| CalledRecord {
            feature_id: change.feature_id.clone(),
            position: change.position,
            span: in_flight.ticket.span().clone(),
            assignment: Arc::clone(in_flight.ticket.assignment()),
            key: in_flight.ticket.key,
        };
        // A replica makes no calls, and has large batches.
        let batch = context.sink.replica().map_or(batch, |_| &[]);
        Arc::new(Self {
            records: batch.iter().map(record).collect(),
            counters: Arc::clone(&context.counters),
            ordering: context.ordering.clone(),
            ended: Mutex::default(),
            is_cut_short: AtomicBool::new(false),
        })
    }

    /// Returns whether the last call for a feature has ended with this fault.
    pub(super) fn has_failed(&self, feature_id: &str, fault: &Fault) -> bool {
        matches!(self.ended.lock().get(feature_id), Some((_, Err(own))) if own == fault)
    }

    /// Returns whether the call for a change has succeeded, or that for a later one of its feature has begun.
    pub(super) fn has_succeeded(&self, change: &Change) -> bool {
        let ended = self.ended.lock();
        let Some((last, result)) = ended.get(&change.feature_id) else {
            return false;
        };
        let called = &self.records[..*last + usize::from(result.is_ok())];
        called
            .iter()
            .any(|record| record.position == change.position)
    }

    /// Returns the place of a change in the batch, unless another member has its partition now.
    fn place_of(&self, change: &Change) -> Option<usize> {
        let place = self.records.iter().position(|it| {
            it.position == change.position
                && it.feature_id == change.feature_id
                && !it.assignment.is_revoked()
        });
        // A row of the state has no assignment that could be revoked.
        place.filter(|_| self.ordering.as_ref().is_none_or(|it| it.owns(change)))
    }
}

/// Awaits the call for a change in the span of its event, unless an earlier attempt at the batch has
/// settled it. The caller keeps the order of each feature, and stops that feature at an error.
///
/// # Errors
/// Returns the error of the call, or one for a revoked partition. The sink must then fail.
pub async fn call_once(
    change: &Change,
    call: impl Future<Output = Result<(), Fault>>,
) -> Result<(), Fault> {
    let Ok(calls) = CALLS.try_with(Arc::clone) else {
        return call.await;
    };
    let Some(place) = calls.place_of(change) else {
        calls.is_cut_short.store(true, Ordering::Relaxed);
        return Err(Fault::unavailable("the partition has been revoked"));
    };
    let last = calls.ended.lock().get(&change.feature_id).cloned();
    match last {
        // That includes a removal which only the retry passes on. It would undo the later change.
        Some((at, _)) if at > place => return Ok(()),
        Some((at, result)) if at == place && !result.as_ref().is_err_and(is_retried) => {
            return result;
        }
        _ => {}
    }
    let result = call.instrument(calls.records[place].span.clone()).await;
    if result.is_ok() {
        // The record ends only with its batch, but is not what that waits for.
        calls.counters.in_flight.end_work(calls.records[place].key);
    }
    let ended = (place, result.clone());
    calls.ended.lock().insert(change.feature_id.clone(), ended);
    result
}

fn is_retried(fault: &Fault) -> bool {
    let first = RetryState {
        failures: 1,
        age: Duration::ZERO,
    };
    let action = action_after(fault.kind, first, &RetrySettings::default());
    matches!(action, FaultAction::Retry(_))
}
