//! What the offset of a partition cannot say about a sink.

use std::{collections::BTreeSet, ops::Range};

use geoclaim_common::Timestamp;
use serde::{Deserialize, Serialize};

use super::repeats::AppliedOffsets;
use crate::base::number::number_of;

/// Number of failed features up to which each is stored at once. The others are stored when the partition is given up.
const PROMPT_FAILURES: usize = 256;

/// Maximum number of applied repeats in a checkpoint. With them, it has up to 4.3 MB, which a rebalance can wait for.
const APPLIED_REPEATS: usize = 100_000;

/// Checkpoint of one partition of a group. Only the member that has the partition writes it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct PartitionCheckpoint {
    pub(super) topic_id: String,
    /// Random name of the last takeover. A member that finds another name has lost the partition.
    pub(super) owner: String,
    /// Name of the selection.
    pub(super) selection: String,
    /// Earlier selections whose features the sink may still have.
    pub(super) earlier: BTreeSet<String>,
    /// Number of changes of the selection.
    pub(super) moves: u64,
    /// Records before this offset can have reached the sink under an earlier selection.
    pub(super) moved_before: i64,
    /// Digests of the features that the last move concerns, and that have such records after the committed offset.
    #[serde(rename = "disputed")]
    pub(super) ambiguous: BTreeSet<i64>,
    /// Offset from which on the sink has had no record. `None` while a member has the partition, and after a kill.
    #[serde(rename = "horizon")]
    pub(super) delivered_to: Option<i64>,
    /// What the last owner has applied among repeated records, if it gave up the partition before their end.
    #[serde(skip_serializing_if = "AppliedOffsets::is_empty")]
    pub(super) applied: AppliedOffsets,
    /// Before this offset, `applied` can lack features, because they were too many.
    pub(super) unlisted_before: i64,
    /// Offset at which the group began. Of earlier records, the sink has had only the results.
    pub(super) began: i64,
    /// Offset of the snapshot that gave these results, until the selection changes.
    pub(super) first_snapshot: Option<i64>,
    /// Offset from which on the sink can lack changes, although the group has passed them.
    pub(super) missed_from: Option<i64>,
    /// Features whose last change became a dead letter.
    pub(super) failed: BTreeSet<String>,
    /// Offset from which on the stored list can lack such changes.
    pub(super) failed_from: Option<i64>,
    /// Offset from which on the group has recorded its dead letters.
    #[serde(rename = "noted_from")]
    pub(super) tracked_from: i64,
    /// Whether the sink has had records that the topic has lost.
    pub(super) has_lost_log: bool,
    /// Whether `failed` and `ambiguous` were too long to be stored.
    pub(super) lacks_lists: bool,
}

impl PartitionCheckpoint {
    /// Returns the replacement of a damaged checkpoint. Its selection is unknown, so the sink can have any feature.
    pub(super) fn replacing(now: Timestamp) -> Self {
        Self {
            // The ids of earlier moves must not come again.
            moves: now.as_millis().unsigned_abs(),
            ..Self::default()
        }
    }

    /// Returns the text of the checkpoint. It lacks the lists of features if it would exceed `most_bytes` with them.
    pub(super) fn encode(&self, most_bytes: u64) -> serde_json::Result<Vec<u8>> {
        let text = serde_json::to_vec(self)?;
        if text.len() as u64 <= most_bytes {
            return Ok(text);
        }
        serde_json::to_vec(&Self {
            failed: BTreeSet::new(),
            ambiguous: BTreeSet::new(),
            lacks_lists: true,
            ..self.clone()
        })
    }

    /// Asks for the whole state, if the checkpoint has lost its lists. The sink can then have any feature, and lack any change.
    pub(super) fn make_up_for_lists(&mut self) {
        if std::mem::take(&mut self.lacks_lists) {
            // No selection has this name, so it counts as unknown.
            self.earlier.insert(String::new());
            self.moves += 1;
            self.first_snapshot = None;
            // An offset of 0 would stand for the last one that the group has committed, if Kafka has deleted that.
            self.miss_from(Some(-1));
        }
    }

    /// Leaves the applied repeats to the next owner, or else the offset before which it must resend each duplicate.
    pub(super) fn leave_applied(&mut self, applied: AppliedOffsets) {
        if applied.len() <= APPLIED_REPEATS {
            self.applied = applied;
        } else {
            self.unlisted_before = self.delivered_to.unwrap_or(i64::MAX);
        }
    }

    /// Takes the applied repeats, which a kill would leave outdated. Also returns the owner, if it must resend each
    /// duplicate among the `repeated` records. That offset stays in the checkpoint, because its repeats overwrite changes too.
    pub(super) fn take_applied(
        &mut self,
        repeated: &Range<i64>,
    ) -> (AppliedOffsets, Option<String>) {
        let resends_all = repeated.start < self.unlisted_before;
        self.unlisted_before = if resends_all { repeated.end } else { 0 };
        let applied = std::mem::take(&mut self.applied);
        (applied, resends_all.then(|| self.owner.clone()))
    }

    /// Begins a move, unless the checkpoint has this selection.
    pub(super) fn select(&mut self, selection: &str) {
        if self.selection != selection {
            self.earlier
                .insert(std::mem::replace(&mut self.selection, selection.to_owned()));
            self.moves += 1;
            self.first_snapshot = None;
        }
    }

    pub(super) fn miss_from(&mut self, offset: Option<i64>) {
        self.missed_from = self.missed_from.into_iter().chain(offset).min();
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

    /// Returns whether the sink needs rows of the state before any record.
    pub(super) fn needs_resync(&self) -> bool {
        self.missed_from.is_some() || !self.earlier.is_empty() || !self.failed.is_empty()
    }

    /// Returns whether the sink can have had this record with another meaning, before the last move.
    pub(super) fn is_ambiguous(&self, id: &str, offset: i64) -> bool {
        offset < self.moved_before
            && (self.failed.contains(id) || self.ambiguous.contains(&number_of(id.as_bytes())))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_move_back_before_the_end_of_a_move_keeps_both_selections() {
        let mut checkpoint = PartitionCheckpoint {
            selection: "a".into(),
            ..PartitionCheckpoint::default()
        };
        for selection in ["a", "b", "b", "a"] {
            checkpoint.select(selection);
        }
        assert_eq!(checkpoint.moves, 2);
        assert_eq!(Vec::from_iter(checkpoint.earlier), ["a", "b"]);
    }

    #[test]
    fn too_many_applied_repeats_become_an_offset_that_lasts_until_their_records_are_done() {
        let after = |count: usize| {
            let mut checkpoint = PartitionCheckpoint {
                owner: "x".into(),
                delivered_to: Some(50),
                ..PartitionCheckpoint::default()
            };
            checkpoint.leave_applied(
                (0..count as i64)
                    .map(|n| (i64::MIN + n, i64::MAX))
                    .collect(),
            );
            checkpoint
        };
        let mut full = after(APPLIED_REPEATS);
        assert!(full.encode(u64::MAX).unwrap().len() < 4_400_000);
        let (applied, resend_as) = full.take_applied(&(10..50));
        assert_eq!((applied.len(), resend_as), (APPLIED_REPEATS, None));

        let mut checkpoint = after(APPLIED_REPEATS + 1);
        assert!(checkpoint.encode(u64::MAX).unwrap().len() < 1_000);
        // The second takeover follows a kill.
        for (repeated, resends_all) in [
            (10..50, true),
            (49..80, true),
            (60..80, true),
            (80..90, false),
        ] {
            assert_eq!(checkpoint.take_applied(&repeated).1.is_some(), resends_all);
        }
    }

    #[test]
    fn a_checkpoint_with_too_long_lists_stays_readable_and_asks_for_the_whole_state() {
        let checkpoint = PartitionCheckpoint {
            failed: (0..1_000).map(|n| n.to_string()).collect(),
            ambiguous: (0..1_000).collect(),
            ..PartitionCheckpoint::default()
        };
        let read = |most_bytes: u64| {
            let text = checkpoint.encode(most_bytes).unwrap();
            assert!(text.len() as u64 <= most_bytes);
            let mut stored: PartitionCheckpoint = serde_json::from_slice(&text).unwrap();
            stored.make_up_for_lists();
            stored
        };
        assert_eq!(read(20_000), checkpoint);
        let short = read(1_000);
        assert_eq!((short.earlier.len(), short.missed_from), (1, Some(-1)));
    }

    #[test]
    fn many_failures_need_few_writes_and_leave_an_offset_for_the_others() {
        let mut checkpoint = PartitionCheckpoint::default();
        let changes = (0..1_000).filter(|n| checkpoint.fail(&n.to_string(), *n));
        assert_eq!(changes.count(), PROMPT_FAILURES + 1);
        assert_eq!(checkpoint.failed_from, Some(PROMPT_FAILURES as i64));
    }
}
