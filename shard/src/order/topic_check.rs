//! Begins a takeover: compares the topic with what the [group knows of it](GroupTopic).

use geoclaim_common::Fault;

use super::{group_topic::GroupTopic, run::OrderedRun};
use crate::{
    Notice,
    state::{CurrentState, GroupPositions, committed_offset, positions, starts_of},
    topics::partitioning::{PARTITION_NOTICE_TIME, unexpected_partition},
};

impl OrderedRun {
    /// Returns the positions of the group, and the state of the topic. After partitions were added,
    /// first waits for the writers.
    pub(super) async fn check_topic(&self) -> Result<(GroupPositions, CurrentState), Fault> {
        let connection = &self.context.connection;
        let mut group = self.group_positions().await?;
        let mut now = self.context.current_state().await?;
        if connection.place().is_local() {
            return Ok((group, now));
        }

        let stored = self.checkpoints.read_topic().await?;
        // Both `first_topic` and the baseline would fetch a batch of each partition for this.
        if stored.is_none() && !self.past.first.is_empty() {
            now = now.compare_with_log().await?;
        }
        let mut topic = match &stored {
            Some(stored) if now.span.has_id(&stored.topic_id) => stored.clone(),
            _ => self.first_topic(&now, &group).await?,
        };

        while topic.partitions < now.span.offsets.len() {
            topic.partitions = now.span.offsets.len();
            tracing::warn!(
                "the topic now has {} partitions, so the group waits until all writers use them, and then gets its features again",
                topic.partitions
            );
            tokio::time::sleep(PARTITION_NOTICE_TIME).await;
            now = now.again().await?;
            topic.repartitioned_at = now.span.ends();
            topic.began_later = false;
        }
        if stored.as_ref() != Some(&topic) {
            topic = self.checkpoints.agree_on(topic).await?;
        }

        // Another member can have seen later ends of the log.
        if !topic.repartitioned_at.is_empty() {
            group = self.group_positions().await?;
            now = now.again().await?;
        }

        let unexpected = self.state.lock().topic_checked(topic);
        if let Some((id, position)) = unexpected {
            let cause = unexpected_partition(&id, position);
            self.context.notices.give(Notice::WeakOrdering { cause });
        }
        Ok((group, now))
    }

    /// Returns where the members of the group continue.
    pub(super) async fn group_positions(&self) -> Result<GroupPositions, Fault> {
        let mut group = positions(&self.context.connection, &self.checkpoints.group).await?;
        if let Some(uncommitted) = &self.past.uncommitted {
            uncommitted.apply_to(&mut group);
        }
        for (id, position) in &mut group {
            position.next = position
                .next
                .max(self.past.start_of(*id, committed_offset(position)));
        }
        Ok(group)
    }

    /// Returns the topic as the snapshot before the offsets of the group describes it.
    async fn first_topic(
        &self,
        now: &CurrentState,
        group: &GroupPositions,
    ) -> Result<GroupTopic, Fault> {
        let earlier = now.before(&starts_of(group)).await?;
        let partitions = earlier
            .iter()
            .chain([now])
            .filter(|state| state.is_complete())
            .map(|state| state.manifest.offsets.len())
            .min();
        let mut topic = GroupTopic {
            topic_id: now.span.id.clone(),
            partitions: partitions.unwrap_or(now.span.offsets.len()),
            #[cfg(feature = "kafka")]
            follows_other: super::other_topics::follows_other(self).await?,
            ..GroupTopic::default()
        };

        // Partitions were added before that snapshot. A group that has run since needs no resync.
        let snapshot = &earlier.as_ref().unwrap_or(now).manifest;
        if snapshot.epoch_before_partitions.is_some() && self.past.committed.is_empty() {
            topic.repartitioned_at.clone_from(&snapshot.offsets);
            topic.began_later = topic.is_passed(group);
        }
        Ok(topic)
    }
}
