//! Events of the source and the group.

use std::time::Duration;

use geoclaim_common::clock::Stopwatch;
use geoclaim_consumer::SubmittedRecord;

use super::{Halt, OrderState};
use crate::{
    CopyGap,
    order::{
        journal::{JournalEntry, originated_at},
        partition::{AssignedOffset, MemberPartition, OwnedPartition, ReleasedPartition},
    },
};

impl OrderState {
    pub(crate) fn assigned(&mut self, id: i32, offset: AssignedOffset) {
        self.partitions
            .insert(id, MemberPartition::Assigned(offset));
        self.standing.assigned();
        self.polled.remove(&id);
        self.released.remove(&id);
        self.rebalanced = Some(Stopwatch::start());
        self.lookups.wake();
    }

    /// A rebalance has ended, and all members now save their checkpoints.
    pub(crate) fn joined(&mut self) {
        let number = self.standing.joined();
        if self.all_owned().next().is_none() {
            self.standing.rebalance_checked(number);
        }
    }

    /// The source has read a record. Returns whether it skips that.
    pub(crate) fn polled(&mut self, record: &SubmittedRecord<'_>) -> bool {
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
        // later (invariant 1).
        self.lookups.histories().is_some_and(|histories| {
            let entry = JournalEntry::of_record(record, histories.snapshot.latest());
            histories.journal.add_distant(id, &entry).unwrap_or(false)
        })
    }

    /// All records before an offset are done. Returns whether the source may commit it.
    pub(crate) fn advanced(&mut self, id: i32, next: i64) -> bool {
        if self.holds_records() {
            return false;
        }
        let Some(owned) = self.committing_mut(id) else {
            return false;
        };
        owned.advanced(next);
        // A commit must not pass an exception that the stored checkpoint lacks (invariant 2).
        let may_commit = !owned.holds_offset();
        self.repeats.advance(id, next);
        self.lookups.reach(id, next);
        may_commit
    }

    pub(crate) fn committed(&mut self, id: i32, next: i64) {
        if let Some(owned) = self.committing_mut(id) {
            owned.committed(next);
        }
    }

    pub(crate) fn halted(&mut self, cause: Halt) {
        self.halt = self.halt.max(Some(cause));
    }

    /// The job was stopped, so it waits for a call only up to the drain timeout, unless a request is
    /// in doubt.
    pub(crate) fn stopped(&mut self) {
        self.stopped = Some(Stopwatch::start());
    }

    /// The group takes a partition away, or the source ends.
    pub(crate) fn revoked(&mut self, id: i32) {
        let revoked = match self.partitions.remove(&id) {
            None | Some(MemberPartition::Assigned(_) | MemberPartition::Acquiring(_)) => return,
            // Its resync can be unfinished, so its offset must stay (invariant 2).
            Some(MemberPartition::Acquired(owned)) => MemberPartition::Interrupted(owned),
            Some(MemberPartition::Ready(owned)) => MemberPartition::Revoked(owned),
            Some(revoked) => revoked,
        };
        self.partitions.insert(id, revoked);
    }

    /// The source has given a partition up, which another member can have had for some time.
    pub(crate) fn released(&mut self, id: i32, lost_since: Duration) {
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
    pub(crate) fn successor_found(&mut self, id: i32) -> Option<(Vec<String>, bool)> {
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
    pub(crate) fn failures_found(&mut self, id: i32) {
        if !self.partitions.contains_key(&id) {
            let gap = self.released.entry(id).or_default();
            gap.get_or_insert(CopyGap::FailedFeatures);
        }
    }

    pub(crate) fn release_saved(&mut self, id: i32) {
        self.releasing.remove(&id);
        self.repeats.release(id);
    }

    /// A commit reports the features whose late calls have met a successor since the last one.
    pub(crate) fn late_calls_reported(&mut self) -> Vec<String> {
        self.standing.take_unreported()
    }

    /// Other members have the released partitions now, and report their gaps.
    pub(crate) fn handed_over(&mut self) {
        self.released.clear();
    }

    pub(crate) fn rebalance_checked(&mut self, number: u64) {
        self.standing.rebalance_checked(number);
    }

    pub(crate) fn selections_compared(&mut self, do_differ: bool) {
        self.has_other_selection = do_differ;
        self.rebalanced = do_differ.then(Stopwatch::start);
    }

    fn committing_mut(&mut self, id: i32) -> Option<&mut OwnedPartition> {
        match self.partitions.get_mut(&id)? {
            MemberPartition::Ready(owned) | MemberPartition::Revoked(owned) => Some(owned),
            _ => None,
        }
    }
}
