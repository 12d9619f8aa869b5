//! Applies the [rule for the order of changes](geoclaim_common::order) for a caller that keeps no ledger.

use std::collections::HashMap;

use geoclaim_common::{
    Timestamp,
    order::{Arrival, FeatureHistory, Ruling, is_forgotten},
    stream::LogPosition,
};
use geoclaim_consumer::sink::{Change, ChangeKind};

use crate::state::StateEntry;

#[derive(Debug)]
struct KnownChange {
    history: FeatureHistory,
    position: LogPosition,
    is_deletion: bool,
}

impl KnownChange {
    fn is_forgotten(&self, now: Timestamp) -> bool {
        self.is_deletion && is_forgotten(self.position.timestamp, now)
    }
}

/// Histories of the features in the areas, and of those that have left them. They can be ahead of the
/// group, so the last event of a feature is always passed on.
#[derive(Debug, Default)]
pub(super) struct Histories {
    features: HashMap<Box<str>, KnownChange>,
    /// Number of features after old deletions were last forgotten.
    kept: usize,
}

impl Histories {
    pub(super) fn has(&self, id: &str) -> bool {
        self.features.contains_key(id)
    }

    /// Takes the history of a feature from the state of the topic.
    pub(super) fn learn(&mut self, entry: &StateEntry) {
        let known = KnownChange {
            history: entry.history(),
            position: entry.position,
            is_deletion: entry.content.is_none(),
        };
        self.features
            .insert(entry.feature_id.as_str().into(), known);
    }

    /// Adds the histories of `other`, except those that are behind.
    pub(super) fn merge(&mut self, other: Self) {
        for (id, found) in other.features {
            let last = Arrival {
                event: found.history.last,
                version: found
                    .history
                    .versions
                    .highest
                    .filter(|_| found.history.versions.is_of_last),
                is_overtaken: false,
            };
            let is_ahead = |known: &KnownChange| {
                let is_overtaken = found.position.is_before(&known.position);
                let ruling = known.history.judge(Arrival {
                    is_overtaken,
                    ..last
                });
                matches!(ruling, Ruling::Repeats | Ruling::Loses)
            };
            if !self.features.get(&id).is_some_and(is_ahead) {
                self.features.insert(id, found);
            }
        }
    }

    /// Notes a change. Returns whether it is the last change of its feature.
    pub(super) fn accept(&mut self, change: &Change) -> bool {
        let now = change.position.timestamp;
        let before = self.features.get(change.feature_id.as_str());
        let before = before.filter(|known| !now.is_some_and(|now| known.is_forgotten(now)));
        let arrival = Arrival {
            is_overtaken: before.is_some_and(|it| change.position.is_before(&it.position)),
            ..Arrival::new(&change.event_id, change.version)
        };
        let before = before.map(|known| &known.history);
        match before.map_or(Ruling::Wins, |history| history.judge(arrival)) {
            Ruling::Repeats | Ruling::Loses => return false,
            Ruling::IsLast => return true,
            Ruling::Wins => {}
        }
        let known = KnownChange {
            history: FeatureHistory::after(before, arrival),
            position: change.position,
            is_deletion: matches!(change.kind, ChangeKind::Delete),
        };
        self.features
            .insert(change.feature_id.as_str().into(), known);
        if let Some(now) = now {
            self.forget_deletions(now);
        }
        true
    }

    /// Forgets old deletions, whenever the number of features has doubled.
    fn forget_deletions(&mut self, now: Timestamp) {
        if self.features.len() > 2 * self.kept {
            self.features.retain(|_, known| !known.is_forgotten(now));
            self.kept = self.features.len();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_deleted_feature_loses_its_version_after_five_weeks() {
        let change = |day: i64, version, kind| Change {
            feature_id: "f".to_owned(),
            event_id: day.to_string(),
            version: Some(version),
            occurred_at: None,
            position: LogPosition {
                partition: 0,
                offset: day,
                timestamp: Some(Timestamp::from_millis(day * 86_400_000)),
            },
            near_areas: None,
            kind,
        };
        for (kind, day, wins) in [
            (ChangeKind::Delete, 35, false),
            (ChangeKind::Delete, 36, true),
            (ChangeKind::Leave, 36, false),
        ] {
            let mut histories = Histories::default();
            assert!(histories.accept(&change(0, 3, kind)));
            assert_eq!(histories.accept(&change(day, 1, ChangeKind::Leave)), wins);
        }
    }
}
