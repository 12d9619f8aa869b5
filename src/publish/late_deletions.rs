//! Finds the deletions that would leave their features in place, so that a job does not report them as done.

use geoclaim_common::{
    Envelope, Fault,
    order::{Arrival, Ruling},
};
use geoclaim_shard::plumbing::{CurrentState, KnownFeatures, NoticeList};

use crate::{Notice, StateProgress};

/// Removes the deletions of existing features that the state would ignore. Gives a notice of those whose
/// versions are too low, and one of those whose event ids are known.
pub(super) async fn remove_late(
    deletions: &mut Vec<Envelope>,
    state: &CurrentState,
    progress: &StateProgress,
    notices: &NoticeList,
) {
    let mut rulings = match judge(deletions.clone(), state, progress).await {
        Ok(rulings) => rulings.into_iter(),
        // Consumers apply the same rule, so sending all deletions does no harm.
        Err(fault) => {
            tracing::warn!(
                "cannot check whether the deletions take effect: {}",
                fault.one_line()
            );
            return;
        }
    };

    let mut hidden_ids = Vec::new();
    let mut reused_ids = Vec::new();
    deletions.retain(|deletion| {
        let ruling = rulings.next();
        match ruling {
            Some(Ruling::Loses) => hidden_ids.push(deletion.feature_id.clone()),
            Some(Ruling::IsLast | Ruling::Repeats) => reused_ids.push(deletion.feature_id.clone()),
            Some(Ruling::Wins) | None => {}
        }
        ruling == Some(Ruling::Wins)
    });

    let features = hidden_ids.len() as u64;
    if let Some(example) = hidden_ids.into_iter().next() {
        notices.give(Notice::HiddenChanges { features, example });
    }
    let features = reused_ids.len() as u64;
    if let Some(example) = reused_ids.into_iter().next() {
        notices.give(Notice::ReusedEventIds { features, example });
    }
}

/// Returns the ruling of each deletion. That of a feature that does not exist counts as winning.
async fn judge(
    deletions: Vec<Envelope>,
    state: &CurrentState,
    progress: &StateProgress,
) -> Result<Vec<Ruling>, Fault> {
    // The job may have published its input since it was opened.
    let state = state.again().await?;
    state
        .read(progress, move |state, worker| {
            // With `false`, the index is not read whole, but only for the ids that are looked up.
            let mut features = KnownFeatures::read(state, false, worker)?;
            let mut rulings = Vec::with_capacity(deletions.len());
            for deletion in &deletions {
                let id = &deletion.feature_id;
                if features.lacks(id) {
                    features.load(id, worker)?;
                }

                // `meet` returns what the state had of the feature before this deletion.
                let encounter = features.meet(id, None)?;
                let existing = features
                    .entry(&encounter)?
                    .filter(|entry| entry.content.is_some());
                let arrival = Arrival::new(&deletion.event_id, deletion.version);
                rulings.push(existing.map_or(Ruling::Wins, |entry| entry.history().judge(arrival)));
            }
            Ok(rulings)
        })
        .await
}
