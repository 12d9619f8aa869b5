//! Tells which events are no longer the last changes of their features.

use std::collections::{BTreeSet, HashSet};

use geoclaim_common::Fault;

use super::{CurrentState, StateReader};
use crate::base::worker::StateProgress;

/// Returns those pairs of a feature id and an event id for which a complete state has another change, or none.
/// An incomplete state returns no pair.
pub async fn outdated_among(
    events: BTreeSet<(String, String)>,
    state: CurrentState,
    progress: &StateProgress,
) -> Result<HashSet<(String, String)>, Fault> {
    let finding = state.read(progress, move |state, worker| {
        let reader = StateReader::of_entries(state, worker)?;
        let mut outdated = HashSet::new();
        if reader.is_complete() {
            // The events are in the order of the feature ids, which is that of the index.
            let mut entries = reader.lookup(worker);
            for event @ (feature_id, event_id) in &events {
                if entries
                    .entry(feature_id)?
                    .is_none_or(|last| last.event_id != *event_id)
                {
                    outdated.insert(event.clone());
                }
            }
        }
        Ok(outdated)
    });
    finding.await
}
