//! Tells the differences of a comparison from the changes that a running consumer has applied meanwhile.

use std::collections::HashMap;

use geoclaim_common::{
    Fault,
    order::{EventHash, event_hash},
};

use super::{diff::entries_of, reconcile::Findings, status::RegionalCopy};
use crate::{
    base::worker::{StateProgress, Worker},
    parts::StateEntry,
    state::CurrentState,
};

/// Drops the differences of features that were published again since the state was read. A running
/// consumer may have applied these records. Only those count that `explains` accepts.
pub(crate) async fn without_later_changes(
    mut findings: Findings,
    state: CurrentState,
    progress: &StateProgress,
    explains: impl Fn(&StateEntry) -> bool + Send + 'static,
) -> Result<Findings, Fault> {
    if findings.named.is_empty() {
        return Ok(findings);
    }
    let mut later = state.again().await?.span.offsets;
    for (partition, range) in &mut later {
        let end = state.span.offsets.get(partition).map_or(0, |old| old.end);
        range.start = end.clamp(range.start, range.end);
    }
    Worker::run(progress, move |worker| {
        let read = state.entries_in(&later, worker, |entry| {
            if explains(&entry) {
                findings.named.remove(&entry.feature_id);
            }
            Ok(())
        });
        read.map(|_| findings)
    })
    .await
}

/// Drops only the differences whose rows have got such a record. Otherwise, a steady flow of events
/// that the sink ignores would hide a wrong row from each comparison.
pub(super) async fn without_applied_changes(
    findings: Findings,
    state: CurrentState,
    copy: &RegionalCopy,
    progress: &StateProgress,
) -> Result<Findings, Fault> {
    let Some(last_id) = findings.named.keys().max().cloned() else {
        return Ok(findings);
    };
    let copy = copy.clone();
    let read_events = move |worker: &Worker| {
        let mut events = HashMap::<String, EventHash>::new();
        for entry in entries_of(copy.replica()?, worker) {
            let entry = entry?;
            if entry.feature_id > last_id {
                break;
            }
            if let Some((_, of_state)) = findings.named.get(&entry.feature_id)
                && let Some(event) = entry.event_id.as_deref().map(event_hash)
                && event != *of_state
            {
                events.insert(entry.feature_id, event);
            }
        }
        Ok((findings, events))
    };
    // Before the end of the log is read, so that the log has each of these events.
    let (findings, events) = Worker::run(progress, read_events).await?;
    let is_applied = move |record: &StateEntry| {
        let event = events.get(&record.feature_id);
        event.is_some_and(|event| *event == event_hash(&record.event_id))
    };
    without_later_changes(findings, state, progress, is_applied).await
}
