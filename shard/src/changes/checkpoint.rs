//! What the offsets of a group cannot say: its areas, its topic, and what it has missed.

use std::collections::BTreeMap;

use geoclaim_common::{Fault, Setting};
use serde::{Deserialize, Serialize};

use crate::{
    copy::CopyContext,
    order::{GroupPast, name_of},
    state::CurrentState,
};

/// Offset of the next record in each partition.
pub(crate) type GroupOffsets = BTreeMap<i32, i64>;

/// Checkpoint of a group. It enters the store before the group moves.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct GroupCheckpoint {
    pub(super) topic_id: String,
    /// Digest of the edges of the areas.
    areas: String,
    clip: bool,
    /// Offsets of the group when a run last looked at them. Only on Kafka, which deletes those of an idle group.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(super) committed: GroupOffsets,
    /// First offsets of the log when the group got a batch before it had any offsets. Only on Kafka.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(super) first_batch: GroupOffsets,
    /// Whether the group has moved past deletions that its sink has not got.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) has_missed_deletions: bool,
}

impl GroupCheckpoint {
    pub(super) fn new(context: &CopyContext, now: &CurrentState) -> Self {
        let (areas, clip) = context.selection.shape();
        Self {
            topic_id: now.span.id.clone(),
            areas,
            clip,
            ..Self::default()
        }
    }

    /// Returns the last offsets of the group, or else those of its first batch.
    pub(super) fn offsets(&self) -> Option<&GroupOffsets> {
        [&self.committed, &self.first_batch]
            .into_iter()
            .find(|offsets| !offsets.is_empty())
    }

    /// Returns whether the group may have a feature whose deletion the state has forgotten. A checkpoint without
    /// offsets, as earlier releases wrote it, does not tell.
    pub(super) fn lacks_forgotten(&self, now: &CurrentState) -> bool {
        if !self.committed.is_empty() {
            return now.has_forgotten_since(&self.committed);
        }

        // The group reads again what the log still has.
        let log = now.span.starts();
        !self.first_batch.is_empty()
            && now.manifest.forgotten.iter().any(|(id, end)| {
                self.first_batch.get(id).unwrap_or(&0) < log.get(id).unwrap_or(&0).min(end)
            })
    }

    pub(super) fn check(&self, new: &Self, now: &CurrentState, group: &str) -> Result<(), Fault> {
        let cause = if !now.span.has_id(&self.topic_id) {
            "the topic was recreated, so its removals are unknown"
        } else if self.areas != new.areas {
            "it has followed other areas"
        } else if self.clip != new.clip {
            "it has followed these areas with other clipping"
        } else {
            return Ok(());
        };
        let detail = message!(
            "cannot follow the changes with group {group}: {cause}; hint: name a new group, which gets all features anew"
        );
        Err(Fault::configuration(detail).about(Setting::Group))
    }

    pub(super) fn past(&self) -> GroupPast {
        GroupPast {
            selection: Some(name_of((self.areas.clone(), self.clip))),
            committed: self.committed.clone(),
            ..GroupPast::default()
        }
    }
}
