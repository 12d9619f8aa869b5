//! Finds the changes that a sink takes for duplicates, although it has applied an earlier one since.
//!
//! That happens after a kill, if the earlier change had failed or was withheld the first time.

use std::collections::{BTreeMap, HashMap};

use geoclaim_consumer::sink::{Change, Effect};

use crate::state::number_of;

/// For the digest of each feature, the offset of the last change that the sink has applied.
pub(super) type AppliedOffsets = BTreeMap<i64, i64>;

/// The records of a partition that the sink can have had before the takeover.
#[derive(Debug)]
struct RepeatedRange {
    end: i64,
    applied: AppliedOffsets,
}

/// A range outlasts its partition until the last batch has left the sink.
#[derive(Debug, Default)]
pub(super) struct RepeatedRanges(BTreeMap<i32, RepeatedRange>);

impl RepeatedRanges {
    /// Watches the records before `end`. `applied` is what the last owner has left.
    pub(super) fn watch(&mut self, partition: i32, end: i64, applied: AppliedOffsets) {
        self.0.insert(partition, RepeatedRange { end, applied });
    }

    /// Forgets a range if the records before `next` include all of it.
    pub(super) fn advance(&mut self, partition: i32, next: i64) {
        if self.0.get(&partition).is_some_and(|it| it.end <= next) {
            self.0.remove(&partition);
        }
    }

    /// Returns what the next owner must know.
    pub(super) fn release(&mut self, partition: i32) -> AppliedOffsets {
        let range = self.0.remove(&partition);
        range.map(|it| it.applied).unwrap_or_default()
    }

    pub(super) fn note_applied(&mut self, change: &Change) {
        if let Some(range) = self.0.get_mut(&change.position.partition) {
            let feature = number_of(change.feature_id.as_bytes());
            range.applied.insert(feature, change.position.offset);
        }
    }

    /// Notes the effects of a batch, and returns the changes that the sink must get again.
    pub(super) fn overwritten<'a>(
        &mut self,
        changes: &'a [Change],
        effects: &[Effect],
    ) -> Vec<&'a Change> {
        let mut found = HashMap::new();
        for (change, effect) in changes.iter().zip(effects) {
            match effect {
                Effect::Applied | Effect::Left => {
                    self.note_applied(change);
                    found.remove(&change.feature_id);
                }
                Effect::Duplicate if self.follows_applied(change) => {
                    found.insert(&change.feature_id, change);
                }
                _ => {}
            }
        }
        found.into_values().collect()
    }

    fn follows_applied(&self, change: &Change) -> bool {
        let at = change.position;
        let Some(range) = self.0.get(&at.partition).filter(|it| at.offset < it.end) else {
            return false;
        };
        let applied = range.applied.get(&number_of(change.feature_id.as_bytes()));
        applied.is_some_and(|offset| *offset < at.offset)
    }
}
