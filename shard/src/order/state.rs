//! The state of one run. The source, the engine and the takeovers change it only by reporting events.
//!
//! Each method runs under one lock, makes no request, and never waits. So a revocation can come
//! between any two calls, but not within one. An event for a partition that is in another phase by
//! then does nothing.

use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    ops::Range,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use geoclaim_common::{
    Fault,
    clock::Stopwatch,
    order::{Ruling, event_hash},
    stream::LogPosition,
};
use geoclaim_consumer::{
    Admission, Outcome, SubmittedRecord,
    sink::{CallEnd, Change, Effect},
};
use tokio::sync::Notify;

use super::{
    Offsets,
    baseline::Baseline,
    calling::CallingPartitions,
    checkpoint::PartitionCheckpoint,
    deliveries::{AwaitedChange, Deliveries, FeatureDelivery, LastCall},
    group_topic::GroupTopic,
    histories::Judgement,
    journal::{JournalEntry, originated_at},
    lookups::HistoryLookups,
    offset_of,
    partition::{
        AssignedOffset, MemberPartition, OwnedPartition, PlannedPartition, ReleasedPartition,
    },
    repeats::{RepeatedRange, RepeatedRanges},
    standing::GroupStanding,
    suffix::IdSuffix,
};
use crate::{
    CopyGap, parts::StateEntry, state::CurrentState, topics::partitioning::partition_of_key,
};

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

/// A batch on its way to the sink.
pub(super) struct BegunBatch {
    /// The effect of each change that is withheld.
    pub(super) withheld: Vec<Option<Effect>>,
    /// The other changes, as the sink gets them.
    pub(super) passed: Vec<Change>,
    /// The partitions whose release must wait for these.
    pub(super) partitions: BTreeSet<i32>,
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

/// The constructor, queries, and the helpers of the events below.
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

    /// Returns whether records wait for the histories, or for a new look at the topic.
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

    /// Returns whether this member still has the partition of a change that has passed.
    fn owns(&self, change: &Change) -> bool {
        self.delivery(&change.feature_id).is_some()
            || self.ready(change.position.partition).is_some()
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

    /// Returns whether a change can be the repeat of a much older event. A sink that ignores such a removal still
    /// has the feature.
    fn may_repeat(&self, change: &Change) -> bool {
        self.owned(change.position.partition)
            .is_some_and(|owned| owned.is_unknown_at(change.position.offset))
    }

    /// Returns a change as the sink gets it. Its event id has a suffix if the sink can have had the
    /// event, and would ignore it as a duplicate: under an earlier selection, or before a late call.
    fn with_suffixes(&self, change: &Change) -> Change {
        let id = &change.feature_id;
        let mut change = change.clone();
        if let Some(delivery) = self.deliveries.get(id)
            && let Some(owned) = self.owned(delivery.awaited.partition)
        {
            let checkpoint = owned.checkpoint();
            if delivery.awaited.is_move || checkpoint.is_ambiguous(id, change.position.offset) {
                change.event_id += &IdSuffix::Move(checkpoint.selection.moves).to_string();
            }
            // A row from another partition has no offset in this one.
            let offset = change.position.offset.min(delivery.awaited.offset);
            if let Some(name) = checkpoint.gaps.late_name(id, offset) {
                change.event_id += &IdSuffix::Late(name).to_string();
            }
        }
        change
    }

    /// Returns whether a record is before the `ends` of a state, and the engine is done with it.
    fn is_settled(&self, id: i32, offset: i64, ends: &Offsets) -> bool {
        self.partitions
            .get(&id)
            .is_none_or(|partition| offset < partition.done().min(offset_of(ends, id)))
    }

    fn owned_mut(&mut self, id: i32) -> Option<&mut OwnedPartition> {
        self.partitions.get_mut(&id)?.owned_mut()
    }

    fn committing_mut(&mut self, id: i32) -> Option<&mut OwnedPartition> {
        match self.partitions.get_mut(&id)? {
            MemberPartition::Ready(owned) | MemberPartition::Revoked(owned) => Some(owned),
            _ => None,
        }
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

/// Events of the source and the group.
impl OrderState {
    pub(super) fn assigned(&mut self, id: i32, offset: AssignedOffset) {
        self.partitions
            .insert(id, MemberPartition::Assigned(offset));
        self.standing.assigned();
        self.polled.remove(&id);
        self.released.remove(&id);
        self.rebalanced = Some(Stopwatch::start());
        self.lookups.wake();
    }

    /// A rebalance has ended, and all members now save their checkpoints.
    pub(super) fn joined(&mut self) {
        let number = self.standing.joined();
        if self.all_owned().next().is_none() {
            self.standing.rebalance_checked(number);
        }
    }

    /// The source has read a record. Returns whether it skips that.
    pub(super) fn polled(&mut self, record: &SubmittedRecord<'_>) -> bool {
        let position = record.position;
        self.polled.insert(position.partition, position.offset + 1);
        let Ok(id) = str::from_utf8(record.identity.feature_id) else {
            return false;
        };

        if record.is_near {
            self.lookups.read_ahead(id, originated_at(record));
            // After an error, the record goes on to `judged`, which reports it.
            if let Some(histories) = self.lookups.histories()
                && histories.journal.mark_near(id).is_err()
                && let Some(owned) = self.owned_mut(position.partition)
            {
                owned.polled_without_histories(position.offset + 1);
            }
            return false;
        }

        let is_distant = self
            .ready(position.partition)
            .is_some_and(|owned| owned.can_skip() && owned.is_distant(id, record));
        if !is_distant || self.is_unexpected(id, position) {
            return false;
        }
        // A skipped record still enters the journal, because it counts if its feature comes near
        // later.
        self.lookups.histories().is_some_and(|histories| {
            let entry = JournalEntry::of_record(record, histories.snapshot.latest());
            histories.journal.add_distant(id, &entry).unwrap_or(false)
        })
    }

    /// All records before an offset are done. Returns whether the source may commit it.
    pub(super) fn advanced(&mut self, id: i32, next: i64) -> bool {
        if self.holds_records() {
            return false;
        }
        let Some(owned) = self.committing_mut(id) else {
            return false;
        };
        owned.advanced(next);
        let may_commit = !owned.holds_offset();
        self.repeats.advance(id, next);
        self.lookups.reach(id, next);
        may_commit
    }

    pub(super) fn committed(&mut self, id: i32, next: i64) {
        if let Some(owned) = self.committing_mut(id) {
            owned.committed(next);
        }
    }

    pub(super) fn halted(&mut self, cause: Halt) {
        self.halt = self.halt.max(Some(cause));
    }

    /// The job was stopped, so it waits for a call only up to the drain timeout, unless a request is
    /// in doubt.
    pub(super) fn stopped(&mut self) {
        self.stopped = Some(Stopwatch::start());
    }

    /// The group takes a partition away, or the source ends.
    pub(super) fn revoked(&mut self, id: i32) {
        let revoked = match self.partitions.remove(&id) {
            None | Some(MemberPartition::Assigned(_) | MemberPartition::Acquiring(_)) => return,
            Some(MemberPartition::Acquired(owned)) => MemberPartition::Interrupted(owned),
            Some(MemberPartition::Ready(owned)) => MemberPartition::Revoked(owned),
            Some(revoked) => revoked,
        };
        self.partitions.insert(id, revoked);
    }

    /// The source has given a partition up, which another member can have had for some time.
    pub(super) fn released(&mut self, id: i32, lost_since: Duration) {
        self.rebalanced = Some(Stopwatch::start());
        let partition = self.partitions.remove(&id);
        let Some(owned) = partition.as_ref().and_then(MemberPartition::owned) else {
            return;
        };
        self.released.insert(id, owned.gap());
        let late = self.deliveries.release(id, lost_since);
        // While a partition is new, the store has no checkpoint of this member that needs an end.
        if !owned.planned().is_new {
            let released = ReleasedPartition {
                last: owned.planned().clone(),
                late,
                has_successor: false,
            };
            self.releasing.insert(id, released);
        }
    }

    /// The store has refused the last checkpoint of a partition. Returns the features with a late
    /// call, and whether that is news.
    pub(super) fn successor_found(&mut self, id: i32) -> Option<(Vec<String>, bool)> {
        let partition = self.releasing.get_mut(&id)?;
        if partition.late.is_empty() {
            return None;
        }

        let is_news = !std::mem::replace(&mut partition.has_successor, true);
        let news = if is_news { &partition.late[..] } else { &[] };
        self.standing.successor_found(news);
        Some((partition.late.clone(), is_news))
    }

    /// The checkpoint that has replaced that of a released partition lists failed features.
    pub(super) fn failures_found(&mut self, id: i32) {
        if !self.partitions.contains_key(&id) {
            let gap = self.released.entry(id).or_default();
            gap.get_or_insert(CopyGap::FailedFeatures);
        }
    }

    pub(super) fn release_saved(&mut self, id: i32) {
        self.releasing.remove(&id);
        self.repeats.release(id);
    }

    /// A commit reports the features whose late calls have met a successor since the last one.
    pub(super) fn late_calls_reported(&mut self) -> Vec<String> {
        self.standing.take_unreported()
    }

    /// Other members have the released partitions now, and report their gaps.
    pub(super) fn handed_over(&mut self) {
        self.released.clear();
    }

    pub(super) fn rebalance_checked(&mut self, number: u64) {
        self.standing.rebalance_checked(number);
    }

    pub(super) fn selections_compared(&mut self, do_differ: bool) {
        self.has_other_selection = do_differ;
        self.rebalanced = do_differ.then(Stopwatch::start);
    }
}

/// Events of a takeover, and of the other work beside the engine.
impl OrderState {
    /// Takes the histories, so that all records wait. Also returns the partitions to acquire.
    pub(super) fn takeover_began(&mut self) -> (Option<Baseline>, Vec<i32>) {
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
    pub(super) fn topic_checked(&mut self, topic: GroupTopic) -> Option<(String, LogPosition)> {
        self.topic = topic;
        let (id, position) = self.unexpected.take()?;
        if !self.topic.is_unexpected(&id, position) {
            return None;
        }
        self.has_warned.store(true, Ordering::Relaxed);
        Some((id, position))
    }

    /// The takeover has read the checkpoint of a partition that is [acquiring](MemberPartition::Acquiring).
    pub(super) fn acquired(&mut self, id: i32, planned: PlannedPartition, repeated: RepeatedRange) {
        self.repeats.watch(id, planned.done, repeated);
        let owned = OwnedPartition::new(planned);
        self.partitions.insert(id, MemberPartition::Acquired(owned));
    }

    /// The takeover has histories for some partitions, which will reach these ends. Returns the
    /// further records that they need.
    pub(super) fn baseline_read(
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
    pub(super) fn announced(&mut self, id: &str, change: AwaitedChange) -> bool {
        let is_owned = self.resyncing(change.partition).is_some();
        if is_owned {
            self.deliveries.announce(id, change);
        }
        is_owned
    }

    /// Returns the failed features that takeovers have left since the last call. Their retry begins
    /// now, and that of the earlier ones has ended.
    pub(super) fn retry_began(&mut self) -> Vec<String> {
        let features: Vec<_> = self
            .all_ready_mut()
            .flat_map(|(_, owned)| owned.retry_began())
            .collect();
        self.is_first_retry = !features.is_empty();
        features
    }

    /// A retry has made its calls. Returns the partitions whose checkpoints it stores.
    pub(super) fn retry_ended(&mut self) -> Vec<i32> {
        let mut ids = Vec::new();
        for (id, owned) in self.all_ready_mut() {
            owned.list_settled();
            ids.push(id);
        }
        ids
    }

    /// A retry sends the last change of a failed feature, from a state with these ends. Returns
    /// `false` if the feature is repaired, or if the engine has that change or a later one.
    pub(super) fn retried(&mut self, last: &StateEntry, is_near: bool, ends: &Offsets) -> bool {
        let id = last.feature_id.as_str();
        let is_listed = |owned: &OwnedPartition| owned.checkpoint().gaps.failed.contains(id);
        let Some((partition, _)) = self.all_owned().find(|(_, owned)| is_listed(owned)) else {
            return false;
        };

        // After partitions were added, another member can get the next change of the feature.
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

    pub(super) fn found_ambiguous(&mut self, id: i32, digest: i64) {
        if let Some(owned) = self.resyncing(id) {
            owned.found_ambiguous(digest);
        }
    }

    pub(super) fn resynced(&mut self, id: i32) {
        if let Some(owned) = self.resyncing(id) {
            owned.resynced();
        }
    }

    pub(super) fn takeover_ended(&mut self, baseline: Baseline) {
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

    pub(super) fn saved(&mut self, id: i32, written: &PartitionCheckpoint, refusal: Option<Fault>) {
        if let Some(owned) = self.owned_mut(id) {
            owned.saved(written, refusal);
        }
    }

    pub(super) fn part_read(&mut self, part: usize, entries: &[StateEntry]) -> Result<(), Fault> {
        self.lookups.add_part(part, entries)
    }

    /// The job has seen the current snapshot, which can have dropped deletions.
    pub(super) fn snapshot_seen(&mut self, now: &CurrentState) {
        if let Some(histories) = self.lookups.histories() {
            histories.forgotten.add(&now.manifest);
        }
    }

    /// The histories are too large, or their snapshot is damaged. A takeover reads new ones.
    pub(super) fn histories_outdated(&mut self) {
        self.lookups.take();
        self.lookups.wake();
    }
}

/// Events of the engine.
impl OrderState {
    /// A record that was not skipped has its turn. `original` is the first position of a redriven one.
    pub(super) fn judged(
        &mut self,
        record: &SubmittedRecord<'_>,
        original: Option<LogPosition>,
    ) -> Result<Admission, Fault> {
        let id = &*String::from_utf8_lossy(record.identity.feature_id);
        let position = record.position;
        // The record waits for the next run. The engine asks again.
        if self.holds_records() {
            return Ok(Admission::Undecided);
        }
        let is_unexpected = self.is_unexpected(id, position);

        // The record waits for the end of a takeover.
        let partition = self.partitions.get_mut(&position.partition);
        let (Some(MemberPartition::Ready(owned)), Some(histories)) =
            (partition, self.lookups.histories())
        else {
            return Ok(Admission::Undecided);
        };
        if is_unexpected {
            self.unexpected = Some((id.to_owned(), position));
            self.lookups.wake();
            return Ok(Admission::Undecided);
        }

        let entry = JournalEntry::of_record(record, histories.snapshot.latest());
        // The sink has never had the feature. The record only counts for the day on which it enters.
        if owned.is_distant(id, record) && histories.journal.add_distant(id, &entry)? {
            return Ok(Admission::Ends(Outcome::Discarded));
        }
        let Judgement::Ruled { ruling, was_near } = self.lookups.judge(id, &entry, original)?
        else {
            return Ok(Admission::Undecided);
        };
        let gaps = &owned.checkpoint().gaps;
        match ruling {
            Ruling::Wins => {}
            // The sink can lack the last change, if that became a dead letter.
            Ruling::IsLast if gaps.failed.contains(id) => {}
            // So can a redriven one from the time when the group did not list its failures.
            Ruling::IsLast if original.is_some_and(|first| first.offset < gaps.tracked_from) => {}
            Ruling::IsLast | Ruling::Repeats => return Ok(Admission::Ends(Outcome::Duplicate)),
            Ruling::Loses => return Ok(Admission::Ends(Outcome::Stale)),
        }

        // If the history cannot tell, a needless removal is better than a feature that stays for good.
        let was_held =
            was_near.unwrap_or(owned.is_unknown_at(position.offset)) || owned.may_hold(id, record);
        // The feature was outside, and stays there. For one with a recent change, `batch_began` decides.
        if !record.is_near && !was_held && self.deliveries.get(id).is_none() {
            return Ok(Admission::Ends(Outcome::Discarded));
        }

        let awaited = AwaitedChange {
            partition: position.partition,
            offset: position.offset,
            event: entry.history.last,
            is_near: record.is_near,
            is_move: false,
            was_held,
        };
        self.deliveries.announce(id, awaited);
        owned.admitted(position.offset);
        Ok(Admission::Passes)
    }

    /// Decides which changes of a batch the sink gets.
    pub(super) fn batch_began(&mut self, batch: &[Change]) -> BegunBatch {
        // The batch can fail, so its results count only within it for now.
        let mut planned = HashMap::new();
        let mut withheld = Vec::with_capacity(batch.len());
        let mut passed = Vec::new();
        let mut partitions = BTreeSet::new();
        for change in batch {
            let id = change.feature_id.as_str();
            let effect = match self.delivery(id) {
                Some(delivery) => {
                    let plan = planned.entry(id).or_insert(*delivery);
                    let effect = plan.withholds(change);
                    if matches!(effect, None | Some(Effect::NotStored)) {
                        plan.finish(change);
                        plan.is_held |= effect.is_none() && self.may_repeat(change);
                    }
                    effect
                }
                // Another member has taken the partition of the feature's latest record.
                None => (!self.owns(change)).then_some(Effect::Stale),
            };

            if effect.is_none() {
                partitions.insert(change.position.partition);
                if let Some(delivery) = self.deliveries.get_mut(id) {
                    delivery.call = LastCall::Running;
                    partitions.insert(delivery.awaited.partition);
                }
                passed.push(self.with_suffixes(change));
            }
            withheld.push(effect);
        }

        self.calling.began(&partitions);
        BegunBatch {
            withheld,
            passed,
            partitions,
        }
    }

    /// The sink has answered. Returns the changes that it must get again, with their new ids.
    pub(super) fn applied(&mut self, changes: &[Change], effects: &[Effect]) -> Vec<Change> {
        self.repeats.overwritten(changes, effects)
    }

    pub(super) fn applied_again(&mut self, change: &Change) {
        self.repeats.mark_applied(change);
    }

    /// The sink has returned from the changes of a batch, or their task was cancelled. A service can
    /// work on them until `end`.
    pub(super) fn calls_ended(
        &mut self,
        changes: &[Change],
        partitions: &BTreeSet<i32>,
        end: CallEnd,
    ) {
        self.calling.ended(partitions, end);
        for change in changes {
            if let Some(delivery) = self.deliveries.get_mut(&change.feature_id) {
                delivery.call = LastCall::Ended(end);
            }
        }
    }

    /// A sink without transactions can keep a part of a batch that has failed.
    pub(super) fn batch_failed(&mut self, batch: &[Change]) {
        for change in batch {
            if change.state().is_some()
                && let Some(delivery) = self.deliveries.get_mut(&change.feature_id)
            {
                delivery.is_held = true;
            }
        }
    }

    /// Returns the effects of a whole batch: those that were withheld, and those of the sink.
    pub(super) fn batch_ended(
        &mut self,
        batch: &[Change],
        withheld: Vec<Option<Effect>>,
        applied: Vec<Effect>,
    ) -> Vec<Effect> {
        let mut applied = applied.into_iter();
        let mut effects = Vec::with_capacity(batch.len());
        for (change, withheld) in batch.iter().zip(withheld) {
            // A removal that was withheld because the sink lacks the feature counts as delivered,
            // too.
            let is_new = matches!(withheld, None | Some(Effect::NotStored));
            if let Some(effect) = withheld.or_else(|| applied.next()) {
                if is_new {
                    self.delivered(change, &effect);
                }
                effects.push(effect);
            }
        }

        let journal = self
            .lookups
            .histories()
            .map(|histories| &mut histories.journal);
        self.deliveries.prune(journal, |change| {
            self.partitions
                .get(&change.partition)
                .is_none_or(|partition| change.offset < partition.done())
        });
        effects
    }

    /// A change has become a dead letter. Returns its partition, if that must store its checkpoint now.
    pub(super) fn failed(&mut self, id: &str) -> Option<i32> {
        let delivery = self.deliveries.get(id)?;
        if !delivery.is_open() {
            return None;
        }
        let change = delivery.awaited;
        let must_save = self.owned_mut(change.partition)?.failed(id, change.offset);
        must_save.then_some(change.partition)
    }

    /// The sink has had a change, or has not needed it.
    fn delivered(&mut self, change: &Change, effect: &Effect) {
        let may_repeat = self.may_repeat(change);
        let Some(delivery) = self.deliveries.get_mut(&change.feature_id) else {
            return;
        };
        delivery.finish(change);
        delivery.is_held |= matches!(effect, Effect::Rejected(_));
        delivery.is_held |= may_repeat && *effect == Effect::Duplicate;

        let partition = delivery.awaited.partition;
        if !delivery.is_open()
            && let Some(owned) = self.owned_mut(partition)
        {
            owned.delivered(&change.feature_id);
        }
    }
}
