//! Which of the features that enter a region in the tail are looked up in the index.
//!
//! The snapshot can have a newer change of such a feature elsewhere. With random ids, a few hundred
//! look-ups fetch the index of the whole world.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use geoclaim_common::Timestamp;
use serde::{Deserialize, Serialize};

use crate::parts::{FeatureRow, StateEntry};

/// What the comparisons of a copy have found out about the records after one snapshot.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct CheckedTail {
    /// [Identity](super::CurrentState::identity) of the state.
    pub(crate) state: String,
    /// Digest of the selection.
    pub(crate) selection: i64,
    /// The copy has judged the records before these offsets as the state does.
    pub(crate) judged: BTreeMap<i32, i64>,
    /// The snapshot has none of the features that enter the region before these offsets.
    pub(crate) new_before: BTreeMap<i32, i64>,
}

/// What the reader of a region can do without. The default looks up each feature that enters.
#[derive(Clone, Debug, Default)]
pub(crate) struct LookupScope {
    /// Whether a feature may lack its earlier events and versions, if all its records are certainly
    /// newer than the snapshot. After the read, whether one can lack them.
    pub(crate) omits_histories: bool,
    pub(crate) checked: CheckedTail,
    /// For a comparison of events: the copy needs no look-up to judge a record that has no version,
    /// and was generated after this time.
    pub(crate) sure_since: Option<Timestamp>,
    /// The only features that the region and its reader must know. `None` for all.
    pub(crate) features: Option<Arc<BTreeSet<String>>>,
}

impl LookupScope {
    pub(super) fn includes(&self, row: &FeatureRow) -> bool {
        let features = self.features.as_ref();
        features.is_none_or(|features| features.contains(&row.entry.feature_id))
    }

    /// Returns whether the copy is right about a feature with these records in the tail. The region
    /// can then lack it.
    pub(crate) fn leaves_out(&self, records: &[StateEntry]) -> bool {
        self.sure_since.is_some_and(|since| {
            records
                .iter()
                .all(|record| is_before(record, &self.checked.judged) || record.postdates(since))
        })
    }

    /// Returns whether the snapshot is known to lack the feature that enters with a record.
    pub(super) fn is_new(&self, entering: &StateEntry) -> bool {
        is_before(entering, &self.checked.new_before)
    }
}

fn is_before(record: &StateEntry, offsets: &BTreeMap<i32, i64>) -> bool {
    offsets.get(&record.position.partition) > Some(&record.position.offset)
}

#[cfg(test)]
mod tests {
    use geoclaim_common::stream::LogPosition;

    use super::*;

    #[test]
    fn a_record_is_left_out_only_if_it_is_judged_or_has_a_later_generated_id_and_no_version() {
        let mut scope = LookupScope::default();
        assert!(!scope.leaves_out(&[]));
        scope.checked.judged.insert(0, 5);
        scope.sure_since = Some(Timestamp::from_millis(100));
        let generated = |millis: i64| format!("{millis:012x}4{:019}", 0);
        for (partition, offset, event_id, version, is_left_out) in [
            (0, 4, "named".to_owned(), Some(1), true),
            (0, 5, "named".to_owned(), None, false),
            (1, 0, "named".to_owned(), None, false),
            (0, 5, generated(101), None, true),
            (0, 5, generated(101), Some(1), false),
            (0, 5, generated(100), None, false),
        ] {
            let mut record = StateEntry::deleted("f", event_id);
            record.version = version;
            record.position = LogPosition {
                partition,
                offset,
                timestamp: Some(Timestamp::from_millis(200)),
            };
            assert_eq!(scope.leaves_out(&[record]), is_left_out);
        }
    }
}
