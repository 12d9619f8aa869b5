//! The checkpoint of a partition: what its committed offset cannot say about a sink.
//!
//! The stored file is one flat JSON object, whose field names are released.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Range,
};

use geoclaim_common::{Digest, Timestamp, clock::new_run};
use serde::{Deserialize, Serialize};

use super::{
    own_offset::OwnOffset,
    repeats::{AppliedOffsets, RepeatedRange},
};
use crate::{base::number::number_of, takeover_plan::LogPoint};

/// Number of failed features up to which each is stored at once. The others are stored after the
/// next retry, or when the partition is released.
const PROMPT_FAILURES: usize = 256;

/// Maximum number of applied repeats in a checkpoint. With them, it has up to 4.3 MB, which a
/// rebalance can wait for.
const APPLIED_REPEATS: usize = 100_000;

/// Maximum number of former selections in a checkpoint. A resync reads the region of each.
const FORMER_SELECTIONS: usize = 8;

/// Name of a topic, an owner or a selection.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) enum StoredName {
    #[default]
    #[serde(rename = "")]
    Unknown,
    #[serde(untagged)]
    Known(String),
}

impl StoredName {
    pub(super) fn as_str(&self) -> &str {
        match self {
            Self::Unknown => "",
            Self::Known(name) => name,
        }
    }
}

/// Checkpoint of one partition of a group.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct PartitionCheckpoint {
    /// The topic to which all offsets belong.
    pub(super) topic_id: StoredName,
    /// Random name of the last takeover, or of a hand-over of late calls. It fences all earlier owners.
    pub(super) owner: StoredName,
    /// Digest of the checkpoint that this takeover has read: the only foreign one that it may
    /// replace. The name of its owner is not enough, because that one can have added failures since.
    #[serde(skip)]
    pub(super) predecessor: Option<Digest>,
    /// `None` until the group labels its commits.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) offset: Option<OwnOffset>,
    /// Number of partitions for which this one has resynced, after some were added.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) partitions: Option<usize>,
    /// The [epoch](crate::state::CurrentState::repair_epoch) of the state that the sink has followed.
    /// `None` for a plain topic, and in a checkpoint of an earlier release.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) epoch: Option<u64>,
    #[serde(flatten)]
    pub(super) selection: SelectionHistory,
    #[serde(flatten)]
    pub(super) delivered: DeliveredRecords,
    #[serde(flatten)]
    pub(super) gaps: SinkGaps,
}

/// The selections under which the sink has got features. A *move* is a change of the selection.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct SelectionHistory {
    #[serde(rename = "selection")]
    pub(super) current: StoredName,
    /// Those whose features the sink may still have, until a resync ends. An unknown one can have
    /// had any feature.
    pub(super) earlier: BTreeSet<StoredName>,
    /// All that the group has had before. A restored table can have their features.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    former: BTreeSet<StoredName>,
    /// Number of moves: the `N` of the event id `ID@move-N`.
    pub(super) moves: u64,
    /// Records before this offset can have reached the sink under an earlier selection.
    pub(super) moved_before: i64,
    /// Digests of the features that the last move concerns, and that have such records after the
    /// committed offset. The same record can have been an upsert, and now be a removal.
    #[serde(rename = "disputed")]
    pub(super) ambiguous: BTreeSet<i64>,
}

/// The records that the sink has had.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct DeliveredRecords {
    /// Offset at which the group began. Of earlier records, the sink has had only the results.
    pub(super) began: i64,
    /// Offset of the snapshot that gave these results, until a move or a reset.
    pub(super) first_snapshot: Option<i64>,
    /// Offset from which on the sink has had no record. Only a release sets it, so it is `None`
    /// while a member has the partition, and after a kill.
    #[serde(rename = "horizon")]
    pub(super) end: Option<i64>,
    /// What the last owner has applied among repeated records, if it released the partition before
    /// their end.
    #[serde(skip_serializing_if = "AppliedOffsets::is_empty")]
    applied: AppliedOffsets,
    /// Before this offset, `applied` can lack features, because they were too many.
    unlisted_before: i64,
}

/// Where the sink differs from the state, although the group has passed the records.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct SinkGaps {
    /// From where on the sink can lack any change, until a resync ends.
    pub(super) missed_from: Option<LogPoint>,
    /// Features whose last change became a dead letter, or can have been overwritten by a late call.
    pub(super) failed: BTreeSet<String>,
    /// The features with a late call, each with the name of the owner that has made it: the `NAME` of
    /// the event id `ID@late-NAME`. One that is no longer failed stays until the group passes `late_before`.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub(super) late: BTreeMap<String, String>,
    /// Their changes before this offset get that id, because the sink can know the plain one.
    #[serde(skip_serializing_if = "Option::is_none")]
    late_before: Option<i64>,
    /// Whether a [repair](super::repair) has listed features that no retry has been through.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(super) awaits_retry: bool,
    /// Offset from which on the stored `failed` can lack features.
    pub(super) failed_from: Option<i64>,
    /// Offset from which on the group lists its failures. Before it, the group was unordered.
    #[serde(rename = "noted_from")]
    pub(super) tracked_from: i64,
    /// Whether the sink has had records that the topic has lost. No resync repairs that.
    pub(super) has_lost_log: bool,
    /// Whether a reset has skipped deletions that the state has forgotten. Nor is that repaired.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(super) has_missed_deletions: bool,
    /// Whether the failed and the ambiguous features were too many to be stored.
    pub(super) lacks_lists: bool,
}

impl PartitionCheckpoint {
    /// Returns the replacement of a damaged checkpoint. Its selection is unknown.
    pub(super) fn replacing(now: Timestamp) -> Self {
        let mut checkpoint = Self::default();
        // The ids of earlier moves must not come again.
        checkpoint.selection.moves = now.as_millis().unsigned_abs();
        checkpoint
    }

    /// Returns what is stored. That lacks the lists of features if they exceed `most_bytes`.
    pub(super) fn within(&self, most_bytes: u64) -> Self {
        let mut stored = self.clone();
        let has_lists = !(self.selection.ambiguous.is_empty() && self.gaps.failed.is_empty());
        if has_lists && serde_json::to_vec(self).is_ok_and(|text| text.len() as u64 > most_bytes) {
            stored.selection.ambiguous.clear();
            stored.gaps.failed.clear();
            stored.gaps.late.clear();
            stored.gaps.lacks_lists = true;
        }
        stored
    }

    /// Returns the digest of the stored fields, whose encoding cannot fail.
    pub(super) fn digest(&self) -> Digest {
        Digest::of(&serde_json::to_vec(self).unwrap_or_default())
    }

    /// Returns whether a member has ever acquired it.
    pub(super) fn has_owner(&self) -> bool {
        self.owner != StoredName::Unknown
    }

    /// Returns whether the sink can have got a feature, from a record or from the state.
    pub(super) fn has_delivered(&self) -> bool {
        !self.delivered.is_empty() || self.offset.as_ref().is_some_and(OwnOffset::has_resynced)
    }

    /// Lists the features for which a former owner has made late calls. Fences the present owner,
    /// which would overwrite the list, so that it takes the partition over again.
    pub(super) fn add_late(&mut self, features: &[String], former: &str) {
        self.owner = StoredName::Known(new_run());
        // The former owner can have come further than its successor.
        self.delivered.end = None;
        for id in features {
            self.gaps.failed.insert(id.clone());
            self.gaps.late.insert(id.clone(), former.to_owned());
        }
    }

    /// Enters the epoch of a complete state. Returns whether the sink has followed another one.
    ///
    /// That state has lost records, so it cannot delete the features that the sink has got from them.
    pub(super) fn follow(&mut self, epoch: u64) -> bool {
        let is_other = self
            .epoch
            .replace(epoch)
            .is_some_and(|before| before != epoch);
        self.gaps.has_lost_log |= is_other && self.has_delivered();
        is_other
    }

    /// Begins a move, unless the checkpoint has this selection.
    pub(super) fn select(&mut self, selection: &StoredName) {
        let history = &mut self.selection;
        // A checkpoint of an earlier release counts its moves, but lists no former selections.
        let is_unlisted = history.moves > 0 && history.former.is_empty();
        if is_unlisted || history.former.len() > FORMER_SELECTIONS {
            history.former = [StoredName::Unknown].into();
        }
        let before = std::mem::replace(&mut history.current, selection.clone());
        if before != *selection {
            history.former.insert(before.clone());
            self.move_from(before);
        }
    }

    /// Begins a move from each selection that the group has had.
    pub(super) fn repeat_moves(&mut self) {
        for former in self.selection.former.clone() {
            self.move_from(former);
        }
    }

    pub(super) fn move_from(&mut self, earlier: StoredName) {
        self.selection.earlier.insert(earlier);
        self.selection.moves += 1;
        self.delivered.first_snapshot = None;
    }

    /// Returns whether a move awaits the end of its resync.
    pub(super) fn is_moving(&self) -> bool {
        !self.selection.earlier.is_empty()
    }

    /// Returns whether the sink can have had this record with another meaning, before the last move.
    /// A failed feature counts like one that `ambiguous` lists.
    pub(super) fn is_ambiguous(&self, id: &str, offset: i64) -> bool {
        let ambiguous = &self.selection.ambiguous;
        offset < self.selection.moved_before
            && (self.gaps.failed.contains(id) || ambiguous.contains(&number_of(id.as_bytes())))
    }
}

impl DeliveredRecords {
    /// Returns whether the sink has certainly had no record.
    pub(super) fn is_empty(&self) -> bool {
        self.end == Some(0)
    }

    /// Tells the next owner where the deliveries have ended, and which repeats were applied.
    pub(super) fn release(&mut self, end: i64, applied: AppliedOffsets) {
        self.end = Some(end);
        if applied.len() <= APPLIED_REPEATS {
            self.applied = applied;
        } else {
            self.unlisted_before = end;
        }
    }

    /// Returns which of the `unread` records the sink can have had. Takes out what the last owner
    /// has left, because a kill of the new `owner` would leave that outdated.
    pub(super) fn acquire(&mut self, unread: Range<i64>, owner: &str) -> RepeatedRange {
        // After a kill, the sink can have had all of them.
        let end = self.end.take().unwrap_or(unread.end);
        let end = end.min(unread.end).max(unread.start);
        // The mark stays, because the repeats of this owner overwrite changes too.
        let is_unlisted = unread.start < self.unlisted_before;
        self.unlisted_before = if is_unlisted { end } else { 0 };
        RepeatedRange {
            end,
            applied: std::mem::take(&mut self.applied),
            resend_as: is_unlisted.then(|| owner.to_owned()),
        }
    }
}

impl SinkGaps {
    pub(super) fn miss_from(&mut self, offset: i64) {
        let point = LogPoint::from(offset);
        self.missed_from = Some(self.missed_from.map_or(point, |known| known.min(point)));
    }

    /// Takes over the late features, for a sink that can have had the records from `done` to `end`.
    pub(super) fn acquire_late(&mut self, done: i64, end: i64) {
        if self.late_before.is_none_or(|offset| offset <= done) {
            self.late.retain(|id, _| self.failed.contains(id));
        }
        self.late_before = (!self.late.is_empty()).then_some(end);
    }

    /// Returns the `NAME` of the event id `ID@late-NAME`, if a change needs it.
    pub(super) fn late_name(&self, id: &str, offset: i64) -> Option<&String> {
        if offset < self.late_before? {
            self.late.get(id)
        } else {
            None
        }
    }

    /// Adds a failed change. Returns whether the checkpoint must be stored now.
    pub(super) fn fail(&mut self, id: &str, offset: i64) -> bool {
        let is_new = self.failed.insert(id.to_owned());
        if !is_new || self.failed.len() <= PROMPT_FAILURES {
            return is_new;
        }
        let is_first = self.failed_from.is_none_or(|first| offset < first);
        if is_first {
            self.failed_from = Some(offset);
        }
        is_first
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn name(text: &str) -> StoredName {
        StoredName::Known(text.to_owned())
    }

    #[test]
    fn each_released_field_is_read_and_written_as_it_was() {
        let released = json!({
            "topic_id": "", "owner": "o", "selection": "b", "earlier": ["", "a"], "moves": 2,
            "moved_before": 50, "disputed": [i64::MIN, 7], "horizon": 60, "applied": {"-9": 45},
            "unlisted_before": 44, "began": 3, "first_snapshot": 5, "missed_from": -1,
            "failed": ["f"], "failed_from": 41, "noted_from": 4, "has_lost_log": true,
            "lacks_lists": true,
        });
        let checkpoint: PartitionCheckpoint = serde_json::from_str(&released.to_string()).unwrap();
        assert_eq!(json!(checkpoint), released);
        assert_eq!(checkpoint.topic_id, StoredName::Unknown);
        assert_eq!(
            checkpoint.selection.earlier,
            [StoredName::Unknown, name("a")].into()
        );
        assert_eq!(checkpoint.gaps.missed_from, Some(LogPoint::Origin));
        let empty: PartitionCheckpoint = serde_json::from_str("{}").unwrap();
        assert_eq!(empty, PartitionCheckpoint::default());
    }

    #[test]
    fn late_features_are_also_in_the_released_list_and_fence_the_owner() {
        let mut checkpoint = PartitionCheckpoint {
            owner: name("successor"),
            ..PartitionCheckpoint::default()
        };
        checkpoint.gaps.fail("refused", 7);
        checkpoint.add_late(&["a".to_owned(), "b".to_owned()], "first");
        checkpoint.add_late(&["b".to_owned()], "second");

        let stored = json!(checkpoint);
        assert_eq!(stored["failed"], json!(["a", "b", "refused"]));
        assert_eq!(stored["late"], json!({"a": "first", "b": "second"}));
        assert!(checkpoint.has_owner());
        assert!(!["successor", "first", "second"].contains(&checkpoint.owner.as_str()));
    }

    #[test]
    fn a_repaired_late_feature_keeps_its_suffix_until_its_repeated_records_are_committed() {
        let mut checkpoint = PartitionCheckpoint::default();
        checkpoint.add_late(&["a".to_owned()], "first");
        let gaps = &mut checkpoint.gaps;
        gaps.acquire_late(40, 50);
        gaps.failed.clear();
        assert!(gaps.late_name("a", 49).is_some());
        assert_eq!(
            (gaps.late_name("a", 50), gaps.late_name("b", 49)),
            (None, None)
        );

        gaps.acquire_late(45, 60);
        assert!(gaps.late_name("a", 59).is_some());
        gaps.acquire_late(60, 70);
        assert_eq!(*gaps, SinkGaps::default());
    }

    #[test]
    fn another_epoch_leaves_a_gap_only_in_a_sink_that_has_got_something() {
        let after = |epoch: Option<u64>, end: Option<i64>| {
            let mut checkpoint = PartitionCheckpoint {
                epoch,
                ..PartitionCheckpoint::default()
            };
            checkpoint.delivered.end = end;
            let resyncs = checkpoint.follow(7);
            assert_eq!(checkpoint.epoch, Some(7));
            (resyncs, checkpoint.gaps.has_lost_log)
        };
        assert_eq!(after(None, Some(40)), (false, false));
        assert_eq!(after(Some(7), Some(40)), (false, false));
        assert_eq!(after(Some(0), Some(0)), (true, false));
        assert_eq!(after(Some(0), Some(40)), (true, true));
        assert_eq!(after(Some(0), None), (true, true));
    }

    #[test]
    fn a_move_back_before_the_end_of_a_move_keeps_both_selections() {
        let mut checkpoint = PartitionCheckpoint::default();
        checkpoint.selection.current = name("a");
        for selection in ["a", "b", "b", "a"] {
            checkpoint.select(&name(selection));
        }
        assert_eq!(checkpoint.selection.moves, 2);
        assert_eq!(checkpoint.selection.earlier, ["a", "b"].map(name).into());
    }

    #[test]
    fn repeated_moves_begin_at_each_former_selection_or_at_an_unknown_one() {
        let earlier_after = |released_moves: u64, moves: usize| {
            let mut checkpoint = PartitionCheckpoint::default();
            checkpoint.selection.current = name("0");
            checkpoint.selection.moves = released_moves;
            (0..=moves).for_each(|n| checkpoint.select(&name(&n.to_string())));
            checkpoint.selection.earlier.clear();
            checkpoint.repeat_moves();
            checkpoint.selection.earlier.into_iter().collect::<Vec<_>>()
        };
        assert_eq!(earlier_after(0, 0), []);
        assert_eq!(earlier_after(0, 2), ["0", "1"].map(name));
        assert_eq!(earlier_after(1, 1), [StoredName::Unknown, name("0")]);
        assert_eq!(earlier_after(0, 10), [StoredName::Unknown, name("9")]);
    }

    #[test]
    fn after_too_many_applied_repeats_each_owner_resends_until_their_records_are_done() {
        let after = |count: usize| {
            let mut checkpoint = PartitionCheckpoint::default();
            let applied = (0..count as i64).map(|n| ((i64::MIN + n).to_string(), i64::MAX));
            checkpoint.delivered.release(50, applied.collect());
            checkpoint
        };
        let mut full = after(APPLIED_REPEATS);
        assert!(serde_json::to_vec(&full).unwrap().len() < 4_400_000);
        let repeated = full.delivered.acquire(10..70, "x");
        assert_eq!(repeated.end, 50);
        assert_eq!(repeated.applied.len(), APPLIED_REPEATS);
        assert_eq!(repeated.resend_as, None);

        let mut checkpoint = after(APPLIED_REPEATS + 1);
        assert!(serde_json::to_vec(&checkpoint).unwrap().len() < 1_000);
        // The second takeover follows a kill.
        for (unread, resends) in [
            (10..50, true),
            (49..80, true),
            (60..80, true),
            (80..90, false),
        ] {
            let repeated = checkpoint.delivered.acquire(unread, "x");
            assert_eq!(repeated.resend_as.is_some(), resends);
        }
    }

    #[test]
    fn a_checkpoint_with_too_long_lists_stays_readable_and_says_that_it_lacks_them() {
        let mut checkpoint = PartitionCheckpoint::default();
        checkpoint.gaps.failed = (0..1_000).map(|n| n.to_string()).collect();
        checkpoint.selection.ambiguous = (0..1_000).collect();
        let read = |most_bytes: u64| {
            let text = serde_json::to_vec(&checkpoint.within(most_bytes)).unwrap();
            assert!(text.len() as u64 <= most_bytes);
            serde_json::from_slice::<PartitionCheckpoint>(&text).unwrap()
        };
        assert_eq!(read(20_000), checkpoint);
        assert!(read(1_000).gaps.lacks_lists);
    }

    #[test]
    fn many_failures_need_few_writes_and_leave_an_offset_for_the_others() {
        let mut gaps = SinkGaps::default();
        let changes = (0..1_000).filter(|n| gaps.fail(&n.to_string(), *n));
        assert_eq!(changes.count(), PROMPT_FAILURES + 1);
        assert_eq!(gaps.failed_from, Some(PROMPT_FAILURES as i64));
    }
}
