//! Acquires assigned partitions: reads their checkpoints, plans their takeovers, and enters this
//! member as their owner, in memory. The last owner is fenced only when `takeover.rs` saves them.

use std::{collections::BTreeMap, ops::Range};

use futures_util::future::try_join_all;
use geoclaim_common::{Fault, clock::new_run};

use super::{
    checkpoint::{PartitionCheckpoint, StoredName},
    group_topic::GroupTopic,
    own_offset::OwnOffset,
    partition::{AssignedOffset, MemberPartition, PlannedPartition},
    repeats::RepeatedRange,
    run::OrderedRun,
};
use crate::{
    Notice,
    state::{CurrentState, GroupPositions},
    takeover_plan::{AssignmentFacts, LogPoint, TakeoverPlan, plan},
    topics::partitioning::partition_of_key,
};

impl OrderedRun {
    /// Reads the checkpoints of partitions, and adds what has happened since.
    pub(super) async fn acquire(
        &self,
        ids: &[i32],
        group: &GroupPositions,
        now: &CurrentState,
    ) -> Result<(), Fault> {
        let store = &self.checkpoints;
        let stored = try_join_all(ids.iter().map(|id| store.read(*id))).await?;
        let is_moved = stored
            .iter()
            .flatten()
            .any(|checkpoint| checkpoint.selection.current != self.selection);
        if is_moved || stored.contains(&None) {
            store.write_outline(&self.context.selection).await?;
        }
        if is_moved {
            self.context.notices.give(Notice::SelectionMoved);
        }

        let has_retries = self.has_state && !self.context.has_end && now.is_complete();
        let mut lacks_checkpoint = false;
        for (id, stored) in ids.iter().zip(stored) {
            let mut state = self.state.lock();
            // The group can have revoked it, or an attempt before an outage has acquired it.
            let Some(MemberPartition::Acquiring(assigned)) = state.partitions().get(id) else {
                continue;
            };
            let topic = state.topic();
            let partitions = partitions_after_resync(topic, group, stored.as_ref(), is_moved);
            let was_outdated = match &stored {
                Some(stored) => stored.partitions != partitions,
                None => !topic.began_later,
            };
            // A retry leaves out a feature whose next change another member gets.
            let is_own = |feature: &String| {
                let key_partition = partition_of_key(feature.as_bytes(), topic.partitions);
                state.partitions().contains_key(&key_partition)
            };
            let mut failed = stored.iter().flat_map(|stored| &stored.gaps.failed);
            let facts = AssignmentFacts {
                has_other_partitions: was_outdated && partitions.is_some(),
                can_retry: has_retries && failed.all(is_own),
                ..AssignmentFacts::default()
            };
            let is_unknown = stored.is_none() && assigned.committed > 0;

            let (mut planned, repeated) = self.acquire_one(*id, assigned, stored, facts, now);
            planned.checkpoint.partitions = partitions;
            lacks_checkpoint |=
                is_unknown && planned.plan != TakeoverPlan::ResyncFrom(LogPoint::Origin);
            state.acquired(*id, planned, repeated);
        }

        if self.past.was_unordered && lacks_checkpoint {
            let cause = "its group has run before without the ordering rule, or without a checkpoint of its areas; unless the sink was right for these areas, begin anew with a new group".to_owned();
            self.context.notices.give(Notice::WeakOrdering { cause });
        }
        Ok(())
    }

    /// Gives a partition its checkpoint and its plan. Also returns the records that may come again.
    fn acquire_one(
        &self,
        id: i32,
        assigned: &AssignedOffset,
        stored: Option<PartitionCheckpoint>,
        mut facts: AssignmentFacts,
        now: &CurrentState,
    ) -> (PlannedPartition, RepeatedRange) {
        let log = now.span.offsets.get(&id).cloned().unwrap_or_default();
        let mut partition = self.continue_from(id, assigned, stored, &log, now);
        partition.checkpoint.select(&self.selection);

        let group_offset = partition.committed;
        let group = &self.checkpoints.group;
        if let Some(label) = &assigned.label {
            // A reset to the earliest offset before the first run skips the features of the snapshot.
            let is_reset = self.has_state
                && !partition.checkpoint.has_owner()
                && (1..=log.start).contains(&group_offset)
                && !OwnOffset::default().leads_to(group, group_offset, label);
            facts.is_offset_foreign =
                is_reset || partition.check_offset(id, group, label, log.start, now);
        }
        if self.has_state && now.is_complete() {
            facts.has_other_state = partition.checkpoint.follow(now.repair_epoch());
        } else if self.has_state {
            partition.checkpoint.epoch.get_or_insert(now.repair_epoch());
        }

        let checkpoint = &mut partition.checkpoint;
        // Once the checkpoint is stored, this new random name fences all earlier owners (invariant 3).
        let owner = new_run();
        let unread = partition.done..log.end;
        let repeated = checkpoint.delivered.acquire(unread.clone(), &owner);
        checkpoint.owner = StoredName::Known(owner);
        checkpoint.topic_id = StoredName::Known(now.span.id.clone());
        partition.delivered_to = repeated.end;
        partition.plan_takeover(unread, facts, now);

        let resync = (partition.plan != TakeoverPlan::Continue).then_some(partition.done);
        let mut own = partition.checkpoint.offset.take().unwrap_or_default();
        if let Some(label) = assigned.label.clone() {
            own.adopt(group, group_offset, label, resync);
            partition.checkpoint.offset = Some(own);
        }
        (partition, repeated)
    }

    /// Returns a partition with the offsets and the checkpoint that count for the present log.
    fn continue_from(
        &self,
        id: i32,
        assigned: &AssignedOffset,
        mut stored: Option<PartitionCheckpoint>,
        log: &Range<i64>,
        now: &CurrentState,
    ) -> PlannedPartition {
        // The group is at 90, but the log ends at 20. The source goes back to the first record.
        let is_beyond = assigned.start > log.end;
        let skipped = if is_beyond {
            0..log.start
        } else {
            assigned.committed..assigned.start.max(log.start)
        };

        // The offsets of another log mean nothing. No state knows which of its features the sink
        // has, so the group begins anew, and stays incomplete.
        let old_checkpoint = stored.take_if(|stored| {
            is_beyond || matches!(&stored.topic_id, StoredName::Known(id) if !now.span.has_id(id))
        });
        let mut checkpoint =
            stored.unwrap_or_else(|| self.past.first_checkpoint(id, &skipped, &self.selection));
        if let Some(old_checkpoint) = old_checkpoint {
            checkpoint.gaps.has_lost_log =
                old_checkpoint.gaps.has_lost_log || old_checkpoint.has_delivered();
            checkpoint.predecessor = old_checkpoint.predecessor;
            // Kafka refuses to reset a group that has a member, such as a static one. So the group
            // can still be at 40 of the other log, and the sink must get the results of 0..40.
            if assigned.committed > 0 {
                checkpoint.offset = Some(old_checkpoint.offset.unwrap_or_default().in_new_log());
            }
        }
        // Without a checkpoint, the offset alone shows that the group has passed records that are gone.
        // A plain topic reports no gap, so none may hold its offset back.
        checkpoint.gaps.has_lost_log |= is_beyond && self.has_state;

        // The last owner ended at 40, but the group is at 60. An unordered job has read the records
        // between, and has not listed their failures.
        if matches!(checkpoint.delivered.end, Some(end) if end < skipped.start) {
            checkpoint.gaps.tracked_from = skipped.start;
        }
        PlannedPartition {
            plan: TakeoverPlan::Continue,
            committed: skipped.start,
            done: skipped.end,
            delivered_to: skipped.end,
            is_new: !checkpoint.has_owner() && checkpoint.delivered.is_empty(),
            checkpoint,
        }
    }
}

/// Returns the number of partitions for which a checkpoint has resynced after this takeover.
fn partitions_after_resync(
    topic: &GroupTopic,
    group: &GroupPositions,
    stored: Option<&PartitionCheckpoint>,
    is_moved: bool,
) -> Option<usize> {
    if !topic.is_passed(group) || topic.repartitioned_at.is_empty() {
        None
    } else if is_moved {
        // The move comes first, because an added partition does not know the earlier selection.
        stored?.partitions
    } else {
        Some(topic.partitions)
    }
}

impl PlannedPartition {
    /// Compares the offset of the group with the checkpoint. After a forward reset, the skipped
    /// records count as trimmed. Returns whether someone has set the offset in any other way.
    fn check_offset(
        &mut self,
        id: i32,
        group: &str,
        label: &str,
        log_start: i64,
        now: &CurrentState,
    ) -> bool {
        let group_offset = self.committed;
        let checkpoint = &mut self.checkpoint;
        let Some(own) = &checkpoint.offset else {
            return false;
        };
        if own.leads_to(group, group_offset, label) {
            return false;
        }

        tracing::warn!(
            "a reset, an expiry or another consumer has changed the offset of the group {group} in partition {id}; resyncing from the state, so that the sink misses no change"
        );
        // After a forward reset, the earlier offset stays, so that the skipped records count as
        // missed.
        self.committed = group_offset.min(own.next);
        checkpoint.delivered.first_snapshot = None;
        let skipped = BTreeMap::from([(id, own.next..group_offset)]);
        checkpoint.gaps.has_missed_deletions |=
            own.next < group_offset && now.has_forgotten(&skipped);

        // After a kill, the group was further than its checkpoint says. A reset to the earliest
        // offset refills a table, also if the log begins after the group.
        let is_forward = checkpoint.delivered.end.is_some()
            && (1..=group_offset).contains(&own.next)
            && group_offset > log_start.max(own.resynced_at);
        if !is_forward && group_offset <= log_start.max(checkpoint.selection.moved_before) {
            checkpoint.repeat_moves();
        }
        !is_forward
    }

    /// Asks for the plan, and enters it in the checkpoint, so that it outlasts a kill.
    fn plan_takeover(&mut self, unread: Range<i64>, facts: AssignmentFacts, now: &CurrentState) {
        let checkpoint = &mut self.checkpoint;
        // The last owner was killed before it had stored all failures, so any change can be one,
        // and is an exception to invariant 2.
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

        checkpoint.gaps.acquire_late(self.done, self.delivered_to);

        self.plan = plan(&AssignmentFacts {
            committed: self.committed,
            log: unread,
            is_output_unknown: lacks_lists,
            needs_snapshot: self.is_new && now.needs_snapshot(),
            missed_from: checkpoint.gaps.missed_from,
            has_other_selection: checkpoint.is_moving(),
            has_failures: !checkpoint.gaps.failed.is_empty(),
            ..facts
        });
        if let TakeoverPlan::ResyncFrom(point) = self.plan {
            checkpoint.gaps.missed_from = Some(point);
        }
    }
}
