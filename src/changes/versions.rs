//! Recognises events that come after a higher version of their feature.

use std::collections::HashMap;

use geoclaim_consumer::sink::Change;

use crate::state::{StateEntry, number_of};

#[derive(Clone, Copy, Debug)]
struct Highest {
    version: i64,
    /// Hash of the event with this version; `None` if a change without a version has followed it.
    event: Option<i64>,
}

/// Highest versions of the features that have any. They can be ahead of the group, so the event with
/// the highest version is never stale.
#[derive(Debug, Default)]
pub(super) struct Versions(HashMap<Box<str>, Highest>);

impl Versions {
    /// Takes the version of a feature from the state of the topic.
    pub(super) fn learn(&mut self, entry: &StateEntry) {
        if let Some(version) = entry.version {
            let event = entry
                .is_versioned
                .then(|| number_of(entry.event_id.as_bytes()));
            self.0
                .insert(entry.feature_id.as_str().into(), Highest { version, event });
        }
    }

    /// Adds the versions of `other` that are higher.
    pub(super) fn merge(&mut self, other: Self) {
        for (id, highest) in other.0 {
            let known = self.0.entry(id).or_insert(highest);
            if known.version < highest.version {
                *known = highest;
            }
        }
    }

    /// Notes a change. Returns `false` if it is stale.
    pub(super) fn accept(&mut self, change: &Change) -> bool {
        let id = change.feature_id.as_str();
        let Some(version) = change.version else {
            if let Some(highest) = self.0.get_mut(id) {
                highest.event = None;
            }
            return true;
        };
        let event = Some(number_of(change.event_id.as_bytes()));
        let is_stale = self.0.get(id).is_some_and(|highest| {
            let is_other = highest.event.is_some() && highest.event != event;
            version < highest.version || (version == highest.version && is_other)
        });
        if !is_stale {
            self.0.insert(id.into(), Highest { version, event });
        }
        !is_stale
    }
}
