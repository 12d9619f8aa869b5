//! The checkpoint of a partition in the store: which regional topics have its features.

use std::collections::{BTreeMap, BTreeSet};

use geoclaim_common::Fault;
use serde::{Deserialize, Serialize};

use super::regions::{RegionNumber, RegionalTopics, RouteSource};
use crate::{state::CurrentState, stored_json::StoredJson, takeover_plan::LogPoint};

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct RouteCheckpoint {
    /// [Basis](CurrentState::resync_basis) of the source.
    basis: String,
    /// Offset of the last resync. The records before it must not be routed again, because they would undo that.
    /// It is the origin until a router first takes the partition over.
    pub(super) from: LogPoint,
    /// Mark of each topic that has all changes before the offset of the group.
    pub(super) marks: BTreeMap<String, String>,
}

impl RouteCheckpoint {
    /// Returns the checkpoint of a partition whose changes all topics have, except the `outdated` ones.
    pub(super) fn new(
        source: &CurrentState,
        from: LogPoint,
        regions: &RegionalTopics,
        outdated: &BTreeSet<RegionNumber>,
    ) -> Self {
        let marks = regions
            .numbers()
            .zip(&regions.topics)
            .filter(|(number, _)| !outdated.contains(number))
            .map(|(_, topic)| (topic.name.clone(), topic.mark.clone()));
        Self {
            basis: source.resync_basis(),
            from,
            marks: marks.collect(),
        }
    }

    /// Stores it in place of the `known` checkpoint. Returns `false` if the store has another one.
    pub(super) async fn replace(
        &self,
        known: Option<&Self>,
        file: &StoredJson<Self>,
    ) -> Result<bool, Fault> {
        let mut is_own = false;
        file.update(|stored| {
            // It can be there already, if the answer to an earlier attempt was lost.
            is_own = [known, Some(self)].contains(&stored.as_ref());
            Ok(is_own.then(|| self.clone()))
        })
        .await??;
        Ok(is_own)
    }

    /// Returns whether it was written for this state of the source.
    pub(super) fn is_of(&self, source: &CurrentState) -> bool {
        source.has_resync_basis(&self.basis)
    }

    /// Returns whether a takeover without a resync need not write it. The first one must enter its
    /// offset. A topic that this run leaves out falls behind, so it must not be listed any more.
    pub(super) fn can_stay(&self, regions: &RegionalTopics) -> bool {
        self.from != LogPoint::Origin && self.marks.len() == regions.topics.len()
    }

    /// Returns the topics that need a resync, because it does not list them with their current mark.
    pub(super) fn outdated(&self, regions: &RegionalTopics) -> BTreeSet<RegionNumber> {
        regions
            .numbers()
            .zip(&regions.topics)
            .filter(|(_, topic)| self.marks.get(&topic.name) != Some(&topic.mark))
            .map(|(number, _)| number)
            .collect()
    }
}

impl RouteSource {
    /// Returns `None` if the checkpoint is missing or damaged. All topics are then resynced.
    pub(super) async fn checkpoint(&self, id: i32) -> Result<Option<RouteCheckpoint>, Fault> {
        self.checkpoint_file(id).read().await?.intact()
    }

    pub(super) fn checkpoint_file(&self, id: i32) -> StoredJson<RouteCheckpoint> {
        StoredJson::new(&self.store, self.checkpoint_key(id))
    }
}
