//! The state of one run. The source, the engine and the takeovers change it only by reporting events.
//!
//! Each method runs under one lock, makes no request, and never waits. So a revocation can come
//! between any two calls, but not within one. An event for a partition that is in another phase by
//! then does nothing.
//!
//! This file has the queries. The events are in `group.rs`, `takeover.rs` and `engine.rs`.

mod engine;
mod group;
mod takeover;

use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use geoclaim_common::{clock::Stopwatch, order::event_hash, stream::LogPosition};
use geoclaim_consumer::sink::Change;
use tokio::sync::Notify;

use super::{
    Offsets,
    calling::CallingPartitions,
    checkpoint::PartitionCheckpoint,
    deliveries::{Deliveries, FeatureDelivery},
    group_topic::GroupTopic,
    lookups::HistoryLookups,
    offset_of,
    partition::{MemberPartition, OwnedPartition, ReleasedPartition},
    repeats::RepeatedRanges,
    standing::GroupStanding,
};
use crate::CopyGap;

/// Why a run must end. Of two causes, the later one in this list counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Halt {
    /// The group has passed the records from before partitions were added, so the next run resyncs.
    ResyncDue,
    /// The engine of a resync has failed, which no retry repairs.
    EngineFailed,
    /// The topic has deleted records ahead of the source, or of a takeover.
    Trimmed,
    /// Another member has acquired a checkpoint of this one.
    Fenced,
}

#[derive(Debug, Default)]
pub(super) struct OrderState {
    partitions: BTreeMap<i32, MemberPartition>,
    /// Offset after the last record of each partition that was polled.
    polled: Offsets,
    releasing: BTreeMap<i32, ReleasedPartition>,
    /// Why the sink may be wrong in each partition that this run has given up.
    released: BTreeMap<i32, Option<CopyGap>>,
    lookups: HistoryLookups,
    deliveries: Deliveries,
    repeats: RepeatedRanges,
    calling: CallingPartitions,
    standing: GroupStanding,
    topic: GroupTopic,
    /// A record that waits until a takeover has counted the partitions, with its feature.
    unexpected: Option<(String, LogPosition)>,
    /// Whether the job has warned of such a record. Later ones do not wait.
    has_warned: Arc<AtomicBool>,
    /// Whether the last takeover has found the state of the topic incomplete.
    is_incomplete: bool,
    /// Whether the running retry has features that a takeover has left to it.
    is_first_retry: bool,
    halt: Option<Halt>,
    /// Time since the job was stopped.
    stopped: Option<Stopwatch>,
    /// Time since the last rebalance or comparison, until the selections of the members agree.
    rebalanced: Option<Stopwatch>,
    /// Whether the last comparison has found a member with another selection.
    has_other_selection: bool,
}

impl OrderState {
    /// `work` wakes the task that takes partitions over, and reads what records wait for.
    pub(super) fn new(work: Arc<Notify>, has_warned: Arc<AtomicBool>) -> Self {
        Self {
            lookups: HistoryLookups::new(work),
            has_warned,
            ..Self::default()
        }
    }

    pub(super) fn partitions(&self) -> &BTreeMap<i32, MemberPartition> {
        &self.partitions
    }

    pub(super) fn lookups(&self) -> &HistoryLookups {
        &self.lookups
    }

    pub(super) fn topic(&self) -> &GroupTopic {
        &self.topic
    }

    pub(super) fn standing(&self) -> &GroupStanding {
        &self.standing
    }

    pub(super) fn halt(&self) -> Option<Halt> {
        self.halt
    }

    pub(super) fn since_stop(&self) -> Option<Duration> {
        self.stopped.as_ref().map(Stopwatch::elapsed)
    }

    pub(super) fn has_other_selection(&self) -> bool {
        self.has_other_selection
    }

    pub(super) fn since_rebalance(&self) -> Option<Stopwatch> {
        self.rebalanced
    }

    pub(super) fn owned(&self, id: i32) -> Option<&OwnedPartition> {
        self.partitions.get(&id)?.owned()
    }

    pub(super) fn all_owned(&self) -> impl Iterator<Item = (i32, &OwnedPartition)> {
        self.partitions
            .iter()
            .filter_map(|(id, partition)| Some((*id, partition.owned()?)))
    }

    pub(super) fn owned_ids(&self) -> Vec<i32> {
        self.all_owned().map(|(id, _)| id).collect()
    }

    /// Returns the failed features of all partitions.
    pub(super) fn failed_features(&self) -> Vec<String> {
        self.all_owned()
            .flat_map(|(_, owned)| owned.checkpoint().gaps.failed.iter().cloned())
            .collect()
    }

    /// Returns a partition whose takeover has ended.
    pub(super) fn ready(&self, id: i32) -> Option<&OwnedPartition> {
        match self.partitions.get(&id)? {
            MemberPartition::Ready(owned) => Some(owned),
            _ => None,
        }
    }

    /// Returns a partition whose offset can advance.
    pub(super) fn committing(&self, id: i32) -> Option<&OwnedPartition> {
        match self.partitions.get(&id)? {
            MemberPartition::Ready(owned) | MemberPartition::Revoked(owned) => Some(owned),
            _ => None,
        }
    }

    /// Returns whether the source has yet to release a revoked partition.
    pub(super) fn has_revoked(&self) -> bool {
        self.partitions.values().any(MemberPartition::is_revoked)
    }

    /// Returns whether the sink can still apply a change of a partition that is revoked or released.
    pub(super) fn has_revoked_call(&self) -> bool {
        self.calling
            .ids()
            .any(|id| self.is_revoked(id) || self.releasing.contains_key(&id))
    }

    /// Returns a released partition whose last checkpoint is not written.
    pub(super) fn next_release(&self) -> Option<i32> {
        self.releasing.keys().next().copied()
    }

    /// Returns the partition of [`Self::next_release`], with the checkpoint to write.
    pub(super) fn last_checkpoint(&self) -> Option<(i32, PartitionCheckpoint)> {
        let (id, ReleasedPartition { last, .. }) = self.releasing.first_key_value()?;
        let mut checkpoint = last.checkpoint.clone();
        let end = last.delivered_to.max(last.done);
        checkpoint.delivered.release(end, self.repeats.applied(*id));
        // This write lists all failures.
        checkpoint.gaps.failed_from = None;
        Some((*id, checkpoint))
    }

    /// Returns whether a call may have overlapped with the next owner, which only the write of the
    /// last checkpoint shows.
    pub(super) fn has_late_calls(&self) -> bool {
        self.releasing
            .values()
            .any(|partition| !partition.late.is_empty())
    }

    /// Returns whether no other member knows yet that late calls can have overwritten its changes.
    /// A stopped job that could not ask the store must assume a successor.
    pub(super) fn is_late(&self) -> bool {
        self.standing.has_met_successor() || (self.stopped.is_some() && self.has_late_calls())
    }

    /// Returns whether all records and offsets wait for the next run.
    pub(super) fn holds_records(&self) -> bool {
        matches!(self.halt, Some(Halt::Trimmed | Halt::Fenced))
    }

    /// Returns whether a takeover has yet to tell if the sink is right.
    pub(super) fn is_busy(&self) -> bool {
        self.partitions
            .values()
            .any(MemberPartition::awaits_takeover)
    }

    /// Returns whether a takeover has left failed features that have not had their attempt.
    pub(super) fn awaits_retry(&self) -> bool {
        self.is_first_retry || self.all_owned().any(|(_, owned)| owned.is_retry_due())
    }

    /// Returns whether records wait for the histories, or for a new poll of the topic.
    pub(super) fn lacks_histories(&self) -> bool {
        self.unexpected.is_some()
            || self
                .lookups
                .baseline()
                .is_none_or(|baseline| baseline.histories.forgotten.waiting.is_some())
    }

    /// Returns whether a partition resyncs once the group has committed the records from before partitions were added.
    pub(super) fn awaits_resync(&self) -> bool {
        let holds_offset = self.all_owned().any(|(_, owned)| owned.holds_offset());
        !holds_offset
            && self
                .all_owned()
                .any(|(_, owned)| self.topic.awaits_resync(owned.checkpoint()))
    }

    /// Returns the offsets before which this member has finished its partitions.
    pub(super) fn reached(&self) -> Offsets {
        let mut reached = Offsets::new();
        for (id, owned) in self.all_owned() {
            if self.ready(id).is_some() && !self.topic.awaits_resync(owned.checkpoint()) {
                reached.insert(id, owned.planned().done);
            }
        }
        reached
    }

    /// Returns the offset before which the histories must have the records of a partition. That
    /// includes those which were skipped beyond an unfinished one.
    pub(super) fn passed(&self, id: i32) -> Option<i64> {
        let done = self.committing(id)?.planned().done;
        Some(done.max(offset_of(&self.polled, id)))
    }

    /// Returns why the sink may differ from the state, in the partitions that this run has taken over.
    pub(super) fn gap(&self) -> Option<CopyGap> {
        if self.topic.follows_other {
            return Some(CopyGap::OtherTopic);
        }
        // The remedy for any other gap also covers the failed features.
        self.all_owned()
            .filter_map(|(_, owned)| owned.gap())
            .chain(self.released.values().flatten().copied())
            .chain(self.is_incomplete.then_some(CopyGap::IncompleteState))
            .min_by_key(|gap| *gap == CopyGap::FailedFeatures)
    }

    /// Returns whether the sink may have a feature whose record has passed.
    pub(super) fn may_hold(&self, id: &str) -> bool {
        self.deliveries
            .get(id)
            .is_none_or(|delivery| delivery.is_held)
    }

    /// Returns whether a change of a feature has passed, so that its failure is listed.
    pub(super) fn has_admitted(&self, id: &str) -> bool {
        self.deliveries.get(id).is_some()
    }

    /// Returns whether a change is still the latest one of its feature.
    pub(super) fn awaits(&self, change: &Change) -> bool {
        self.delivery(&change.feature_id)
            .is_some_and(|delivery| delivery.awaited.event == event_hash(&change.event_id))
    }

    /// Returns what the sink has got of a feature, unless the partition of its latest change is revoked.
    fn delivery(&self, id: &str) -> Option<&FeatureDelivery> {
        self.deliveries
            .get(id)
            .filter(|delivery| !self.is_revoked(delivery.awaited.partition))
    }

    fn is_revoked(&self, id: i32) -> bool {
        self.partitions
            .get(&id)
            .is_some_and(MemberPartition::is_revoked)
    }

    /// Returns whether a record must wait until a takeover has counted the partitions.
    fn is_unexpected(&self, id: &str, position: LogPosition) -> bool {
        self.topic.is_unexpected(id, position) && !self.has_warned.load(Ordering::Relaxed)
    }

    fn owned_mut(&mut self, id: i32) -> Option<&mut OwnedPartition> {
        self.partitions.get_mut(&id)?.owned_mut()
    }
}
