//! Events of a takeover, and of the other work beside the engine.

use std::{collections::BTreeMap, ops::Range, sync::atomic::Ordering};

use geoclaim_common::{Fault, order::event_hash, stream::LogPosition};

use super::OrderState;
use crate::{
    order::{
        Offsets,
        baseline::Baseline,
        checkpoint::PartitionCheckpoint,
        deliveries::AwaitedChange,
        group_topic::GroupTopic,
        offset_of,
        partition::{MemberPartition, OwnedPartition, PlannedPartition},
        repeats::RepeatedRange,
    },
    parts::StateEntry,
    state::CurrentState,
    topics::partitioning::partition_of_key,
};

impl OrderState {
    /// Takes the histories, so that all records wait. Also returns the partitions to acquire.
    pub(crate) fn takeover_began(&mut self) -> (Option<Baseline>, Vec<i32>) {
        self.change_phases(|partition| match partition {
            MemberPartition::Assigned(offset) => MemberPartition::Acquiring(offset),
            other => other,
        });
        let mut ids = Vec::new();
        for (id, partition) in &self.partitions {
            if partition.awaits_takeover() {
                ids.push(*id);
            }
        }
        (self.lookups.take(), ids)
    }

    /// The takeover has counted the partitions. Returns a record that is still unexpected, for a warning.
    pub(crate) fn topic_checked(&mut self, topic: GroupTopic) -> Option<(String, LogPosition)> {
        self.topic = topic;
        let (id, position) = self.unexpected.take()?;
        if !self.topic.is_unexpected(&id, position) {
            return None;
        }
        self.has_warned.store(true, Ordering::Relaxed);
        Some((id, position))
    }

    /// The takeover has read the checkpoint of a partition that is [acquiring](MemberPartition::Acquiring).
    pub(crate) fn acquired(&mut self, id: i32, planned: PlannedPartition, repeated: RepeatedRange) {
        self.repeats.watch(id, planned.done, repeated);
        let owned = OwnedPartition::new(planned);
        self.partitions.insert(id, MemberPartition::Acquired(owned));
    }

    /// The takeover has histories for some partitions, which will reach these ends. Returns the
    /// further records that they need.
    pub(crate) fn baseline_read(
        &mut self,
        partitions: impl IntoIterator<Item = i32>,
        baseline: &Baseline,
        now: &CurrentState,
        ends: &Offsets,
    ) -> BTreeMap<i32, Range<i64>> {
        let starts = now.span.starts();
        let mut covered = BTreeMap::new();
        for id in partitions {
            let read = offset_of(&starts, id)..offset_of(ends, id);
            if let Some(owned) = self.owned_mut(id)
                && let Some(range) = owned.baseline_read(id, baseline, read)
            {
                covered.insert(id, range);
            }
        }
        covered
    }

    /// A resync sends a change. Returns `false` if this member has lost the partition.
    pub(crate) fn announced(&mut self, id: &str, change: AwaitedChange) -> bool {
        let is_owned = self.resyncing(change.partition).is_some();
        if is_owned {
            self.deliveries.announce(id, change);
        }
        is_owned
    }

    /// Returns the failed features that takeovers have left since the last call. Their retry begins
    /// now, and that of the earlier ones has ended.
    pub(crate) fn retry_began(&mut self) -> Vec<String> {
        let features: Vec<_> = self
            .all_ready_mut()
            .flat_map(|(_, owned)| owned.retry_began())
            .collect();
        self.is_first_retry = !features.is_empty();
        features
    }

    /// A retry has made its calls. Returns the partitions whose checkpoints it stores.
    pub(crate) fn retry_ended(&mut self) -> Vec<i32> {
        let mut ids = Vec::new();
        for (id, owned) in self.all_ready_mut() {
            owned.list_settled();
            ids.push(id);
        }
        ids
    }

    /// A retry sends the last change of a failed feature, from a state with these ends. Returns
    /// `false` if the feature is repaired, or if the engine has that change or a later one.
    pub(crate) fn retried(&mut self, last: &StateEntry, is_near: bool, ends: &Offsets) -> bool {
        let id = last.feature_id.as_str();
        let is_listed = |owned: &OwnedPartition| owned.checkpoint().gaps.failed.contains(id);
        let Some((partition, _)) = self.all_owned().find(|(_, owned)| is_listed(owned)) else {
            return false;
        };

        // After partitions were added, another member can get the next change (invariant 3).
        let key_partition = partition_of_key(id.as_bytes(), self.topic.partitions);
        let is_own = self.ready(partition).is_some() && self.ready(key_partition).is_some();
        let position = last.position;
        let is_latest = self.is_settled(position.partition, position.offset, ends)
            && self.deliveries.get(id).is_none_or(|delivery| {
                self.is_settled(delivery.awaited.partition, delivery.awaited.offset, ends)
            });
        if !(is_own && is_latest) {
            return false;
        }

        let awaited = AwaitedChange {
            partition,
            // A change from another partition precedes all records of this one.
            offset: if position.partition == partition {
                position.offset
            } else {
                -1
            },
            event: event_hash(&last.event_id),
            is_near,
            is_move: false,
            was_held: true,
        };
        self.deliveries.announce_retry(id, awaited);
        true
    }

    pub(crate) fn found_ambiguous(&mut self, id: i32, digest: i64) {
        if let Some(owned) = self.resyncing(id) {
            owned.found_ambiguous(digest);
        }
    }

    pub(crate) fn resynced(&mut self, id: i32) {
        if let Some(owned) = self.resyncing(id) {
            owned.resynced();
        }
    }

    pub(crate) fn takeover_ended(&mut self, baseline: Baseline) {
        self.change_phases(|partition| match partition {
            MemberPartition::Acquired(owned) => MemberPartition::Ready(owned),
            other => other,
        });
        for (id, partition) in &mut self.partitions {
            if let Some(owned) = partition.owned_mut() {
                owned.polled_without_histories(offset_of(&self.polled, *id));
            }
        }
        self.is_incomplete = !baseline.histories.is_complete;
        self.lookups.put(baseline);
    }

    pub(crate) fn saved(&mut self, id: i32, written: &PartitionCheckpoint, refusal: Option<Fault>) {
        if let Some(owned) = self.owned_mut(id) {
            owned.saved(written, refusal);
        }
    }

    pub(crate) fn part_read(&mut self, part: usize, entries: &[StateEntry]) -> Result<(), Fault> {
        self.lookups.add_part(part, entries)
    }

    /// The job has seen the current snapshot, which can have dropped deletions.
    pub(crate) fn snapshot_seen(&mut self, now: &CurrentState) {
        if let Some(histories) = self.lookups.histories() {
            histories.forgotten.add(&now.manifest);
        }
    }

    /// The histories are too large, or their snapshot is damaged. A takeover reads new ones.
    pub(crate) fn histories_outdated(&mut self) {
        self.lookups.take();
        self.lookups.wake();
    }

    /// Returns whether a record is before the `ends` of a state, and the engine is done with it.
    fn is_settled(&self, id: i32, offset: i64, ends: &Offsets) -> bool {
        self.partitions
            .get(&id)
            .is_none_or(|partition| offset < partition.done().min(offset_of(ends, id)))
    }

    /// Returns a partition of the running takeover, unless the group has revoked it since.
    fn resyncing(&mut self, id: i32) -> Option<&mut OwnedPartition> {
        match self.partitions.get_mut(&id)? {
            MemberPartition::Acquired(owned) => Some(owned),
            _ => None,
        }
    }

    fn all_ready_mut(&mut self) -> impl Iterator<Item = (i32, &mut OwnedPartition)> {
        self.partitions
            .iter_mut()
            .filter_map(|(id, partition)| match partition {
                MemberPartition::Ready(owned) => Some((*id, owned)),
                _ => None,
            })
    }

    fn change_phases(&mut self, next: impl Fn(MemberPartition) -> MemberPartition) {
        for (id, partition) in std::mem::take(&mut self.partitions) {
            self.partitions.insert(id, next(partition));
        }
    }
}
