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

/// The index of a change in its batch, and the result of its call.
type EndedCall = (usize, Result<(), Fault>);

/// The calls for one batch, through all its retries and parts.
pub(super) struct BatchCalls {
    records: Vec<CalledRecord>,
    counters: Arc<ConsumeCounters>,
    ordering: Option<Arc<dyn OrderingFilter>>,
    /// The last call for each feature.
    last_calls: Mutex<HashMap<String, EndedCall>>,
    /// Whether the last attempt has left out a change of a revoked partition.
    pub(super) is_cut_short: AtomicBool,
}

impl BatchCalls {
    pub(super) fn of(context: &EngineContext, batch: &[PendingChange]) -> Arc<Self> {
        // A copy makes no calls, so its large batches need not be tracked.
        let batch = if context.sink.replica().is_some() {
            &[]
        } else {
            batch
        };
        let records = batch
            .iter()
            .map(|PendingChange { change, in_flight }| CalledRecord {
                feature_id: change.feature_id.clone(),
                position: change.position,
                span: in_flight.ticket.span().clone(),
                assignment: Arc::clone(in_flight.ticket.assignment()),
                key: in_flight.ticket.key,
            })
            .collect();

        Arc::new(Self {
            records,
            counters: Arc::clone(&context.counters),
            ordering: context.ordering.clone(),
            last_calls: Mutex::default(),
            is_cut_short: AtomicBool::new(false),
        })
    }

    /// Returns whether the last call for a feature has ended with this fault.
    pub(super) fn has_failed(&self, feature_id: &str, fault: &Fault) -> bool {
        matches!(self.last_calls.lock().get(feature_id), Some((_, Err(last_fault))) if last_fault == fault)
    }

    /// Returns whether the call for a change has succeeded, or that for a later one of its feature has begun.
    pub(super) fn has_succeeded(&self, change: &Change) -> bool {
        let last_calls = self.last_calls.lock();
        let Some((last, result)) = last_calls.get(&change.feature_id) else {
            return false;
        };
        self.records[..*last + usize::from(result.is_ok())]
            .iter()
            .any(|record| record.position == change.position)
    }

    /// Returns the index of a change in the batch, unless its partition is revoked.
    fn index_of(&self, change: &Change) -> Option<usize> {
        let index = self.records.iter().position(|record| {
            record.position == change.position
                && record.feature_id == change.feature_id
                && !record.assignment.is_revoked()
        })?;
        // A row of the state has no assignment that could be revoked, so the ordering filter is asked too.
        self.ordering
            .as_ref()
            .is_none_or(|ordering| ordering.owns(change))
            .then_some(index)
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
    let Some(index) = calls.index_of(change) else {
        calls.is_cut_short.store(true, Ordering::Relaxed);
        return Err(Fault::unavailable("the partition has been revoked"));
    };

    let last = calls.last_calls.lock().get(&change.feature_id).cloned();
    match last {
        // A later change of the feature was called already, and this call would undo it. That can
        // happen to a removal which the first attempt did not pass on.
        Some((last_index, _)) if last_index > index => return Ok(()),
        Some((last_index, result))
            if last_index == index && !result.as_ref().is_err_and(is_retried) =>
        {
            return result;
        }
        _ => {}
    }

    let result = call.instrument(calls.records[index].span.clone()).await;
    if result.is_ok() {
        // The record stays in flight until its batch ends, but must not be reported as stuck.
        calls.counters.in_flight.end_work(calls.records[index].key);
    }
    calls
        .last_calls
        .lock()
        .insert(change.feature_id.clone(), (index, result.clone()));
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
