//! Continues the checkpoints of the partitions that this member takes over.

use futures_util::future::try_join_all;
use geoclaim_common::Fault;
use geoclaim_producer::identity::new_run;

use super::{
    checkpoint::PartitionCheckpoint,
    run::{OrderedRun, OwnedPartition},
};
use crate::{Notice, state::CurrentState};

impl OrderedRun {
    /// Reads the checkpoints of partitions, and adds what has happened since.
    pub(super) async fn acquire(&self, taken: &[i32], now: &CurrentState) -> Result<(), Fault> {
        let checkpoints = try_join_all(taken.iter().map(|id| self.checkpoints.read(*id))).await?;
        if checkpoints
            .iter()
            .any(|it| it.as_ref().is_none_or(|it| it.selection != self.selection))
        {
            self.checkpoints
                .write_outline(&self.selection, &self.context.selection)
                .await?;
        }
        self.give_notices(taken, &checkpoints);
        let mut state = self.state.lock();
        for (id, stored) in taken.iter().zip(checkpoints) {
            // After an outage, an earlier attempt can have acquired it.
            let partition = state.taking_over(*id);
            if let Some(partition) = partition.filter(|it| it.checkpoint.owner.is_empty()) {
                self.continue_checkpoint(*id, partition, stored, now);
                let repeated = partition.done..partition.delivered_to;
                let (applied, resend_as) = partition.checkpoint.take_applied(&repeated);
                state.repeats.watch(*id, repeated, applied, resend_as);
            }
        }
        Ok(())
    }

    fn give_notices(&self, taken: &[i32], checkpoints: &[Option<PartitionCheckpoint>]) {
        let notices = &self.context.notices;
        if checkpoints
            .iter()
            .flatten()
            .any(|it| it.selection != self.selection)
        {
            notices.give(Notice::SelectionMoved);
        }
        let has_read = |id| {
            self.state
                .lock()
                .partitions
                .get(id)
                .is_some_and(|it| it.committed > 0)
        };
        let mut partitions = taken.iter().zip(checkpoints);
        if self.past.was_unordered
            && partitions.any(|(id, checkpoint)| checkpoint.is_none() && has_read(id))
        {
            let cause = "its group has run before without the ordering rule, or without a checkpoint of its areas; unless the sink was right for these areas, begin anew with a new group".to_owned();
            notices.give(Notice::WeakOrdering { cause });
        }
    }

    fn continue_checkpoint(
        &self,
        id: i32,
        partition: &mut OwnedPartition,
        mut stored: Option<PartitionCheckpoint>,
        now: &CurrentState,
    ) {
        let log = now.span.offsets.get(&id).cloned().unwrap_or_default();
        let is_beyond = partition.done > log.end;
        if is_beyond {
            // The source goes back to the first record.
            partition.committed = 0;
            partition.done = 0;
        }
        partition.done = partition.done.max(log.start);
        let skipped = partition.committed..partition.done;
        let is_lost = |it: &mut PartitionCheckpoint| {
            is_beyond || !(it.topic_id.is_empty() || now.span.has_id(&it.topic_id))
        };
        let lost = stored.take_if(is_lost);
        let mut checkpoint =
            stored.unwrap_or_else(|| self.past.first_checkpoint(id, &skipped, &self.selection));
        checkpoint.has_lost_log |=
            lost.is_some_and(|it| it.has_lost_log || it.delivered_to != Some(0));
        // A snapshot can also have features from before the topic was recreated, which no record has.
        let is_new = checkpoint.owner.is_empty() && checkpoint.delivered_to == Some(0);
        if !skipped.is_empty() || (is_new && now.needs_snapshot()) {
            checkpoint.miss_from(Some(skipped.start));
        }
        let failed_from = checkpoint.failed_from.take();
        checkpoint.miss_from(failed_from);
        checkpoint.make_up_for_lists();
        if partition.done >= checkpoint.moved_before {
            checkpoint.ambiguous.clear();
        }
        // A job without the rule has moved the group since.
        if checkpoint
            .delivered_to
            .is_some_and(|it| it < partition.committed)
        {
            checkpoint.tracked_from = partition.committed;
        }
        partition.is_new = is_new;
        partition.delivered_to = checkpoint
            .delivered_to
            .take()
            .unwrap_or(log.end)
            .min(log.end)
            .max(partition.done);
        checkpoint.select(&self.selection);
        if !checkpoint.earlier.is_empty() {
            checkpoint.moved_before = partition.delivered_to;
        }
        checkpoint.topic_id.clone_from(&now.span.id);
        checkpoint.owner = new_run();
        partition.checkpoint = checkpoint;
    }

    /// Stores the checkpoints of new partitions, before the sink gets anything of them.
    pub(super) async fn save_acquired(&self, taken: &[i32]) -> Result<(), Fault> {
        let _saving = self.saving.lock().await;
        let checkpoint_of = |id: &i32| {
            let mut state = self.state.lock();
            Some((*id, state.taking_over(*id)?.checkpoint.clone()))
        };
        let checkpoints = Vec::from_iter(taken.iter().filter_map(checkpoint_of));
        let writes = checkpoints
            .iter()
            .map(|(id, checkpoint)| self.checkpoints.write(*id, checkpoint));
        try_join_all(writes).await.map(drop)
    }
}
