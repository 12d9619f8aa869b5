//! What all members of a group must agree on about their topic. The store has one such file.
//!
//! After partitions were added, a feature can have records in two of them, and so two members can
//! pass it on. When the group has read all records from before this repartitioning, each partition
//! resyncs once.

use geoclaim_common::stream::LogPosition;
use serde::{Deserialize, Serialize};

use super::{Offsets, checkpoint::PartitionCheckpoint, offset_of};
use crate::{state::GroupPositions, topics::partitioning::partition_of_key};

/// The default is that of a local topic, which has one partition for good.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct GroupTopic {
    pub(super) topic_id: String,
    /// Number of partitions.
    pub(super) partitions: usize,
    /// The ends of the log when all writers had noticed that number. Empty if it has not changed.
    #[serde(rename = "mixed_before")]
    pub(super) repartitioned_at: Offsets,
    /// Whether the group has begun after them, so that its first delivery is its resync.
    pub(super) began_later: bool,
    /// Whether the group has come from another topic with the same features. No resync repairs that.
    pub(super) follows_other: bool,
}

impl GroupTopic {
    /// Returns whether a partition still needs its resync for the added partitions.
    pub(super) fn awaits_resync(&self, checkpoint: &PartitionCheckpoint) -> bool {
        !self.repartitioned_at.is_empty() && checkpoint.partitions != Some(self.partitions)
    }

    /// Returns whether the group has read all records from before partitions were added.
    pub(super) fn is_passed(&self, group: &GroupPositions) -> bool {
        group.iter().all(|(id, position)| {
            position.next >= position.end || !self.precedes_repartitioning(*id, position.next)
        })
    }

    /// Returns whether a record can have been written for a smaller number of partitions.
    pub(super) fn precedes_repartitioning(&self, partition: i32, offset: i64) -> bool {
        !self.repartitioned_at.is_empty() && offset < offset_of(&self.repartitioned_at, partition)
    }

    /// Returns whether a record shows further partitions, or another partitioner.
    pub(super) fn is_unexpected(&self, feature: &str, position: LogPosition) -> bool {
        self.partitions > 0
            && partition_of_key(feature.as_bytes(), self.partitions) != position.partition
            && !self.precedes_repartitioning(position.partition, position.offset)
    }
}
