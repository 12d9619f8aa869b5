//! The checkpoint of a partition in the store: which regional topics have its features.

use std::collections::{BTreeMap, BTreeSet};

use geoclaim_common::{Fault, store};
use object_store::{Error, ObjectStore as _, PutMode};
use serde::{Deserialize, Serialize};

use super::regions::{RegionNumber, RegionalTopics, RouteSource};
use crate::{state::CurrentState, stream::takeover_plan::LogPoint};

/// Maximum size of a checkpoint, in bytes.
const FILE_BYTES: u64 = 16 << 20;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct RouteCheckpoint {
    /// [Basis](CurrentState::basis) of the source.
    basis: String,
    /// Offset of the last resync. The records before it must not be routed again, because they would undo that.
    /// It is the origin until a router first takes the partition over.
    pub(super) from: LogPoint,
    /// Mark of each topic that has all changes before the offset of the group.
    pub(super) marks: BTreeMap<String, String>,
}

impl RouteCheckpoint {
    /// Returns the checkpoint of a partition for which all topics except some are right.
    pub(super) fn new(
        source: &CurrentState,
        from: LogPoint,
        regions: &RegionalTopics,
        outdated: &BTreeSet<RegionNumber>,
    ) -> Self {
        let numbered = regions.numbers().zip(&regions.topics);
        let right = numbered.filter(|it| !outdated.contains(&it.0));
        Self {
            basis: source.basis(),
            from,
            marks: right
                .map(|(_, it)| (it.name.clone(), it.mark.clone()))
                .collect(),
        }
    }

    /// Returns whether it was written for this state of the source.
    pub(super) fn is_of(&self, source: &CurrentState) -> bool {
        source.has_basis(&self.basis)
    }

    /// Returns whether a takeover without a resync need not write it. The first one must enter its
    /// offset. A topic that this run leaves out falls behind, so it must not be listed any more.
    pub(super) fn can_stay(&self, regions: &RegionalTopics) -> bool {
        self.from != LogPoint::Origin && self.marks.len() == regions.topics.len()
    }

    /// Returns the topics that it does not vouch for.
    pub(super) fn outdated(&self, regions: &RegionalTopics) -> BTreeSet<RegionNumber> {
        let numbered = regions.numbers().zip(&regions.topics);
        let outdated = numbered.filter(|(_, it)| self.marks.get(&it.name) != Some(&it.mark));
        outdated.map(|it| it.0).collect()
    }
}

impl RouteSource {
    /// Returns `None` if the checkpoint is missing or damaged. All topics are then resynced.
    pub(super) async fn checkpoint(
        &self,
        partition: i32,
    ) -> Result<Option<RouteCheckpoint>, Fault> {
        let text = store::read(&self.store, &self.checkpoint_key(partition), FILE_BYTES).await?;
        Ok(text.and_then(|it| serde_json::from_slice(&it).ok()))
    }

    /// Stores a checkpoint. With [`PutMode::Create`], an existing one stays.
    pub(super) async fn save(
        &self,
        partition: i32,
        checkpoint: &RouteCheckpoint,
        mode: PutMode,
    ) -> Result<(), Fault> {
        let key = self.checkpoint_key(partition);
        let text = serde_json::to_vec(checkpoint).unwrap_or_default();
        match self.store.put_opts(&key, text.into(), mode.into()).await {
            Ok(_) | Err(Error::AlreadyExists { .. } | Error::Precondition { .. }) => Ok(()),
            Err(error) => Err(error.into()),
        }
    }
}
