//! Where a group begins that starts from the state. Its takeover treats the earlier records as trimmed.

use std::collections::BTreeMap;

use futures_util::future::try_join_all;
use geoclaim_common::{Fault, stream::GroupPosition};

use super::{
    Offsets,
    checkpoint::StoredName,
    checkpoint_store::{CheckpointStore, GroupPast},
};
use crate::state::CurrentState;

impl CheckpointStore {
    /// Returns the offsets at which the partitions without a committed one start. The state must be complete.
    ///
    /// Only a group that is new in all partitions takes the current snapshot. Another one is promised
    /// each event since it began, also after a kill in its first delivery.
    pub(crate) async fn first_offsets(
        &self,
        now: &CurrentState,
        group: &BTreeMap<i32, GroupPosition>,
        past: &GroupPast,
    ) -> Result<Offsets, Fault> {
        let mut unread = group.clone();
        unread.retain(|_, at| at.next == at.missed);
        let stored = try_join_all(unread.keys().map(|id| self.read(*id))).await?;
        let has_offsets = unread.len() < group.len() || !past.committed.is_empty();
        if !has_offsets && stored.iter().all(Option::is_none) {
            return Ok(now.manifest.offsets.clone());
        }
        let mut first = Offsets::new();
        for ((id, at), checkpoint) in unread.into_iter().zip(stored) {
            if let Some(checkpoint) = checkpoint
                && matches!(&checkpoint.topic_id, StoredName::Known(it) if now.span.has_id(it))
                && checkpoint.delivered.began <= at.end
            {
                first.insert(id, checkpoint.delivered.began);
            }
        }
        Ok(first)
    }
}
