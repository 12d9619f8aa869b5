//! A partition of this member, from its assignment to its release.

use std::{collections::BTreeSet, ops::Range, time::Duration};

use geoclaim_common::{Fault, clock::Stopwatch};
use geoclaim_consumer::SubmittedRecord;

use super::{baseline::Baseline, checkpoint::PartitionCheckpoint, offset_of};
use crate::{CopyGap, takeover_plan::TakeoverPlan};

/// Time after which a checkpoint gets the offset of the group again. After a kill and a reset, an
/// old one would look as if the group had missed forgotten deletions.
const RECORDING_INTERVAL: Duration = Duration::from_secs(3_600);

/// The phases of a partition, in their order. It has a checkpoint only after it is acquired.
#[derive(Debug)]
pub(super) enum MemberPartition {
    /// The group has assigned it. Its records wait.
    Assigned(AssignedOffset),
    /// A takeover reads its checkpoint.
    Acquiring(AssignedOffset),
    /// The takeover saves its checkpoint, fills the histories, and resyncs if needed. Its records still wait.
    Acquired(OwnedPartition),
    /// Its records are judged, and its offset advances.
    Ready(OwnedPartition),
    /// The group takes it away. No call starts, but the running ones still advance its offset.
    Revoked(OwnedPartition),
    /// The group takes it away before the end of its takeover, so its offset stays.
    Interrupted(OwnedPartition),
}

/// Where the group has left a partition.
#[derive(Clone, Debug)]
pub(super) struct AssignedOffset {
    /// Offset of the group.
    pub(super) committed: i64,
    /// Its label. `None` unless a Kafka group has the position of the sink.
    pub(super) label: Option<String>,
    /// Offset at which the source starts.
    pub(super) start: i64,
}

/// What a takeover has decided for a partition.
#[derive(Clone, Debug)]
pub(super) struct PlannedPartition {
    /// What the takeover has yet to pass on from the state.
    pub(super) plan: TakeoverPlan,
    /// Offset of the group at the assignment. After a forward reset, the one before that.
    pub(super) committed: i64,
    /// Offset of the first unfinished record.
    pub(super) done: i64,
    /// Offset from which on the sink has had no record.
    pub(super) delivered_to: i64,
    /// Whether the group begins the partition with this takeover.
    pub(super) is_new: bool,
    pub(super) checkpoint: PartitionCheckpoint,
}

/// A partition whose checkpoint names this member as its owner.
#[derive(Debug)]
pub(super) struct OwnedPartition {
    /// The result of the takeover, which the events since have kept up to date.
    now: PlannedPartition,
    /// Time since the checkpoint has got the offset of the group.
    recorded: Stopwatch,
    /// Whether the stored checkpoint lacks the last due commit, or has an outdated list of failures.
    is_save_due: bool,
    /// Whether the takeover has left failed features to a retry that has not begun.
    is_retry_due: bool,
    /// Why the store has not taken the last checkpoint.
    refusal: Option<Fault>,
    /// No record is skipped until those before this offset are done, because they were polled without the histories.
    skips_from: i64,
    /// Before this offset, the sink may have any feature whose last change is unknown.
    unknown_before: i64,
}

/// A partition that the source has given up, until the store has answered its last checkpoint.
#[derive(Debug)]
pub(super) struct ReleasedPartition {
    pub(super) last: PlannedPartition,
    /// The features with a [late](super::release) call.
    pub(super) late: Vec<String>,
    /// Whether the store has refused that checkpoint.
    pub(super) has_successor: bool,
}

impl MemberPartition {
    pub(super) fn owned(&self) -> Option<&OwnedPartition> {
        match self {
            Self::Assigned(_) | Self::Acquiring(_) => None,
            Self::Acquired(owned)
            | Self::Ready(owned)
            | Self::Revoked(owned)
            | Self::Interrupted(owned) => Some(owned),
        }
    }

    pub(super) fn owned_mut(&mut self) -> Option<&mut OwnedPartition> {
        match self {
            Self::Assigned(_) | Self::Acquiring(_) => None,
            Self::Acquired(owned)
            | Self::Ready(owned)
            | Self::Revoked(owned)
            | Self::Interrupted(owned) => Some(owned),
        }
    }

    /// Returns whether its records wait for a takeover.
    pub(super) fn awaits_takeover(&self) -> bool {
        matches!(
            self,
            Self::Assigned(_) | Self::Acquiring(_) | Self::Acquired(_)
        )
    }

    pub(super) fn is_revoked(&self) -> bool {
        matches!(self, Self::Revoked(_) | Self::Interrupted(_))
    }

    /// Returns the offset of the first unfinished record.
    pub(super) fn done(&self) -> i64 {
        match self {
            Self::Assigned(offset) | Self::Acquiring(offset) => offset.start,
            Self::Acquired(owned)
            | Self::Ready(owned)
            | Self::Revoked(owned)
            | Self::Interrupted(owned) => owned.now.done,
        }
    }
}

impl OwnedPartition {
    pub(super) fn new(planned: PlannedPartition) -> Self {
        Self {
            is_retry_due: planned.plan == TakeoverPlan::Continue
                && !planned.checkpoint.gaps.failed.is_empty(),
            now: planned,
            recorded: Stopwatch::start(),
            is_save_due: false,
            refusal: None,
            skips_from: 0,
            unknown_before: 0,
        }
    }

    pub(super) fn planned(&self) -> &PlannedPartition {
        &self.now
    }

    pub(super) fn checkpoint(&self) -> &PartitionCheckpoint {
        &self.now.checkpoint
    }

    pub(super) fn is_save_due(&self) -> bool {
        self.is_save_due
    }

    pub(super) fn is_retry_due(&self) -> bool {
        self.is_retry_due
    }

    /// Returns why the store has not recorded a move.
    pub(super) fn refused_move(&self) -> Option<&Fault> {
        if self.checkpoint().is_moving() {
            self.refusal.as_ref()
        } else {
            None
        }
    }

    pub(super) fn gap(&self) -> Option<CopyGap> {
        let gaps = &self.checkpoint().gaps;
        if gaps.has_missed_deletions {
            return Some(CopyGap::ForgottenDeletions);
        }
        if gaps.has_lost_log {
            return Some(CopyGap::LostRecords);
        }
        (!gaps.failed.is_empty()).then_some(CopyGap::FailedFeatures)
    }

    /// Returns whether only the committed offset can tell the next owner what the sink lacks.
    pub(super) fn holds_offset(&self) -> bool {
        let has_gap = self.gap().is_some() || self.checkpoint().gaps.missed_from.is_some();
        has_gap && self.refusal.is_some()
    }

    /// Returns an offset that the source should commit and confirm, even if the group has it.
    pub(super) fn due_commit(&self) -> Option<i64> {
        let own = self.checkpoint().offset.as_ref()?;
        let is_old = own.next < self.now.done && self.recorded.elapsed() > RECORDING_INTERVAL;
        let is_due = own.adopted.is_some() || is_old;
        (is_due && !self.holds_offset()).then_some(self.now.done)
    }

    /// Returns whether the histories cannot tell which features the sink had before a record.
    pub(super) fn is_unknown_at(&self, offset: i64) -> bool {
        offset < self.unknown_before
    }

    /// Returns whether the sink may have a feature, whatever its history says.
    pub(super) fn may_hold(&self, id: &str, record: &SubmittedRecord<'_>) -> bool {
        record.is_listed
            || self.checkpoint().gaps.failed.contains(id)
            || self.checkpoint().is_ambiguous(id, record.position.offset)
    }

    /// Returns whether a record can concern the sink only if its feature has been near.
    pub(super) fn is_distant(&self, id: &str, record: &SubmittedRecord<'_>) -> bool {
        !record.is_near && !self.is_unknown_at(record.position.offset) && !self.may_hold(id, record)
    }

    /// Returns whether the histories have all earlier records, so that one can be skipped.
    pub(super) fn can_skip(&self) -> bool {
        self.now.done >= self.skips_from
    }

    /// The histories can lack the records before an offset until those are judged.
    pub(super) fn polled_without_histories(&mut self, next: i64) {
        self.skips_from = next;
    }

    /// Sets the offset before which the histories cannot tell which features the sink has.
    ///
    /// A record needs the state just before it (invariant 1). A snapshot that is ahead of the group has only a
    /// later state, so the sink may have any feature until the `tail` of the log begins. The exception is a
    /// group that has begun with this snapshot: its sink has only what its own records have brought. If the
    /// log, whose offsets are `read`, still has these, returns those that the histories must add.
    pub(super) fn baseline_read(
        &mut self,
        id: i32,
        baseline: &Baseline,
        read: Range<i64>,
    ) -> Option<Range<i64>> {
        let tail = offset_of(&baseline.histories.tail, id);
        let delivered = &mut self.now.checkpoint.delivered;
        if std::mem::take(&mut self.now.is_new) {
            delivered.first_snapshot = Some(tail);
        }

        let is_known = delivered.first_snapshot == Some(tail) && read.start <= delivered.began;
        // With 0, the histories can tell at every offset, and with `i64::MAX` at none.
        self.unknown_before = if is_known {
            0
        } else if baseline.histories.is_complete {
            tail
        } else {
            i64::MAX
        };

        let covered = delivered.began..tail.min(read.end);
        (is_known && self.now.done < tail && !covered.is_empty()).then_some(covered)
    }

    /// A move concerns a feature that the sink can have had from an uncommitted record.
    pub(super) fn found_ambiguous(&mut self, digest: i64) {
        self.now.checkpoint.selection.ambiguous.insert(digest);
    }

    /// Clears what a resync has passed on. A failed feature stays listed until the sink has it.
    pub(super) fn resynced(&mut self) {
        self.now.plan = TakeoverPlan::Continue;
        let checkpoint = &mut self.now.checkpoint;
        checkpoint.selection.earlier.clear();
        checkpoint.gaps.missed_from = None;
        checkpoint.gaps.awaits_retry = false;
        checkpoint.gaps.failed_from = None;
    }

    /// A record is on its way to the sink.
    pub(super) fn admitted(&mut self, offset: i64) {
        self.now.delivered_to = self.now.delivered_to.max(offset + 1);
    }

    /// The sink has the last change of a feature.
    pub(super) fn delivered(&mut self, id: &str) {
        let failed = &mut self.now.checkpoint.gaps.failed;
        if failed.remove(id) && failed.is_empty() {
            self.list_settled();
        }
    }

    /// Returns the failed features that the takeover has left to the retry, which begins now.
    pub(super) fn retry_began(&mut self) -> BTreeSet<String> {
        if std::mem::take(&mut self.is_retry_due) {
            self.checkpoint().gaps.failed.clone()
        } else {
            BTreeSet::new()
        }
    }

    /// The list of failed features is empty, or a retry has been through it. Its next write lacks no
    /// feature, so a kill after that needs no resync.
    pub(super) fn list_settled(&mut self) {
        let gaps = &mut self.now.checkpoint.gaps;
        gaps.failed_from = None;
        // The retry can have begun before this partition was taken over.
        gaps.awaits_retry &= self.is_retry_due;
        self.is_save_due = true;
    }

    /// A change has become a dead letter. Returns whether the checkpoint must be stored now.
    pub(super) fn failed(&mut self, id: &str, offset: i64) -> bool {
        self.now.checkpoint.gaps.fail(id, offset)
    }

    /// All records before an offset are done.
    pub(super) fn advanced(&mut self, next: i64) {
        self.now.done = next;
    }

    /// The broker has confirmed a commit.
    pub(super) fn committed(&mut self, next: i64) {
        let Some(own) = &mut self.now.checkpoint.offset else {
            return;
        };
        own.next = next;
        let is_old = self.recorded.elapsed() > RECORDING_INTERVAL;
        self.recorded = Stopwatch::start();
        // Any other commit is the last of its assignment, and the release stores it.
        self.is_save_due |= own.adopted.take().is_some() || is_old;
    }

    /// The store has answered the write of a checkpoint.
    pub(super) fn saved(&mut self, written: &PartitionCheckpoint, refusal: Option<Fault>) {
        self.refusal = refusal;
        let now = &self.now.checkpoint;
        self.is_save_due &= written.offset != now.offset || written.gaps != now.gaps;
    }
}
