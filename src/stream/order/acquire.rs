//! Acquires assigned partitions: reads their checkpoints, plans their takeovers, and enters this
//! member as their owner.

use std::ops::Range;

use futures_util::future::try_join_all;
use geoclaim_common::Fault;
use geoclaim_producer::identity::new_run;

use super::{
    checkpoint::{PartitionCheckpoint, StoredName},
    repeats::RepeatedRange,
    run::{OrderedRun, OwnedPartition},
};
use crate::{
    Notice,
    state::CurrentState,
    stream::takeover_plan::{AssignmentFacts, TakeoverPlan, plan},
};

impl OrderedRun {
    /// Reads the checkpoints of partitions, and adds what has happened since.
    pub(super) async fn acquire(&self, taken: &[i32], now: &CurrentState) -> Result<(), Fault> {
        let store = &self.checkpoints;
        let stored = try_join_all(taken.iter().map(|id| store.read(*id))).await?;
        let mut selections = stored.iter().flatten().map(|it| &it.selection.current);
        let is_moved = selections.any(|name| *name != self.selection);
        if is_moved || stored.contains(&None) {
            store.write_outline(&self.context.selection).await?;
        }
        if is_moved {
            self.context.notices.give(Notice::SelectionMoved);
        }
        let mut lacks_checkpoint = false;
        for (id, stored) in taken.iter().zip(stored) {
            let mut state = self.state.lock();
            let partition = state.taking_over(*id);
            // After an outage, an earlier attempt can have acquired it.
            if let Some(partition) = partition.filter(|it| !it.checkpoint.has_owner()) {
                lacks_checkpoint |= stored.is_none() && partition.committed > 0;
                let repeated = self.acquire_one(*id, partition, stored, now);
                let next = partition.done;
                state.repeats.watch(*id, next, repeated);
            }
        }
        if self.past.was_unordered && lacks_checkpoint {
            let cause = "its group has run before without the ordering rule, or without a checkpoint of its areas; unless the sink was right for these areas, begin anew with a new group".to_owned();
            self.context.notices.give(Notice::WeakOrdering { cause });
        }
        Ok(())
    }

    /// Gives a partition its checkpoint and its plan. Returns the records that may come again.
    fn acquire_one(
        &self,
        id: i32,
        partition: &mut OwnedPartition,
        mut stored: Option<PartitionCheckpoint>,
        now: &CurrentState,
    ) -> RepeatedRange {
        let log = now.span.offsets.get(&id).cloned().unwrap_or_default();
        // The group is at 90, but the log ends at 20. The source goes back to the first record.
        let is_beyond = partition.done > log.end;
        if is_beyond {
            partition.committed = 0;
            partition.done = 0;
        }
        partition.done = partition.done.max(log.start);
        let skipped = partition.committed..partition.done;
        // The offsets of another log mean nothing. No state knows which of its features the sink
        // has, so the group begins anew, and stays incomplete.
        let lost = stored.take_if(|it| {
            is_beyond || matches!(&it.topic_id, StoredName::Known(id) if !now.span.has_id(id))
        });
        let first = || self.past.first_checkpoint(id, &skipped, &self.selection);
        partition.checkpoint = stored.unwrap_or_else(first);
        let checkpoint = &mut partition.checkpoint;
        if let Some(lost) = lost {
            checkpoint.gaps.has_lost_log = lost.gaps.has_lost_log || !lost.delivered.is_empty();
            checkpoint.predecessor = lost.predecessor;
        }
        partition.is_new = !checkpoint.has_owner() && checkpoint.delivered.is_empty();
        // The last owner ended at 40, but the group is at 60. An unordered job has read the records
        // between, and has not listed their failures.
        if matches!(checkpoint.delivered.end, Some(end) if end < partition.committed) {
            checkpoint.gaps.tracked_from = partition.committed;
        }
        let owner = new_run();
        let unread = partition.done..log.end;
        let repeated = checkpoint.delivered.acquire(unread.clone(), &owner);
        checkpoint.owner = StoredName::Known(owner);
        checkpoint.topic_id = StoredName::Known(now.span.id.clone());
        checkpoint.select(&self.selection);
        partition.delivered_to = repeated.end;
        partition.plan_takeover(unread, now);
        repeated
    }
}

impl OwnedPartition {
    /// Asks for the plan, and enters it in the checkpoint, so that it outlasts a kill.
    fn plan_takeover(&mut self, unread: Range<i64>, now: &CurrentState) {
        let checkpoint = &mut self.checkpoint;
        // The last owner was killed before it had stored all failures, so any change can be one.
        if let Some(offset) = checkpoint.gaps.failed_from.take() {
            checkpoint.gaps.miss_from(offset);
        }
        // Without the lists, the sink can lack any change, and have any feature.
        let lacks_lists = std::mem::take(&mut checkpoint.gaps.lacks_lists);
        // A move after a kill has left the ambiguous features to their records, which are trimmed now.
        let is_move_cut_off = !checkpoint.selection.ambiguous.is_empty()
            && self.committed < self.done.min(checkpoint.selection.moved_before);
        if lacks_lists || is_move_cut_off {
            checkpoint.move_from(StoredName::Unknown);
        }
        // The records from before the last move are committed, so they do not come again.
        if self.done >= checkpoint.selection.moved_before {
            checkpoint.selection.ambiguous.clear();
        }
        if checkpoint.is_moving() {
            checkpoint.selection.moved_before = self.delivered_to;
        }
        self.plan = plan(&AssignmentFacts {
            committed: self.committed,
            log: unread,
            is_offset_foreign: false,
            has_other_partitions: false,
            is_output_unknown: lacks_lists,
            needs_snapshot: self.is_new && now.needs_snapshot(),
            missed_from: checkpoint.gaps.missed_from,
            has_other_selection: checkpoint.is_moving(),
            has_failures: !checkpoint.gaps.failed.is_empty(),
        });
        if let TakeoverPlan::ResyncFrom(point) = self.plan {
            checkpoint.gaps.missed_from = Some(point);
        }
    }
}
