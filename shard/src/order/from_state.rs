//! Where a group begins that starts from the state. Its takeover treats the earlier records as trimmed.

use futures_util::future::try_join_all;
use geoclaim_common::Fault;

use super::{
    Offsets,
    checkpoint::StoredName,
    checkpoint_store::{CheckpointStore, GroupPast},
};
use crate::state::{CurrentState, GroupPositions};

impl CheckpointStore {
    /// Returns the offsets at which the partitions without a committed one start. The state must be complete.
    ///
    /// Only a group that is new in all partitions takes the current snapshot. Another one is promised
    /// each event since it began, also after a kill in its first delivery.
    pub(crate) async fn first_offsets(
        &self,
        now: &CurrentState,
        group: &GroupPositions,
        past: &GroupPast,
    ) -> Result<Offsets, Fault> {
        let mut unread = group.clone();
        // `next - missed` is the committed offset, so this keeps the partitions without one.
        unread.retain(|_, position| position.next == position.missed);
        let checkpoints = try_join_all(unread.keys().map(|id| self.read(*id))).await?;
        let has_offsets = unread.len() < group.len() || !past.committed.is_empty();
        if !has_offsets && checkpoints.iter().all(Option::is_none) {
            return Ok(now.manifest.offsets.clone());
        }

        let mut first = Offsets::new();
        for ((id, position), checkpoint) in unread.into_iter().zip(checkpoints) {
            if let Some(checkpoint) = checkpoint
                && matches!(&checkpoint.topic_id, StoredName::Known(topic_id) if now.span.has_id(topic_id))
                && checkpoint.delivered.began <= position.end
            {
                first.insert(id, checkpoint.delivered.began);
            }
        }
        Ok(first)
    }
}
