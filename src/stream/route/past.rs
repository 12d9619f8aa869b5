//! What regional topics remember of a feature, although the source does not.
//!
//! A regional topic applies the ordering rule as any topic does. It forgets a deletion later than
//! the source, and nothing when the source is recreated. So it would ignore some changes that win.

use bytes::{Buf as _, BufMut as _};
use geoclaim_common::order::{EARLIER_EVENTS, EventHash, FeatureHistory};

/// Number of events that are kept for one feature.
const MOST_EVENTS: usize = 4 * EARLIER_EVENTS;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct RegionalPast {
    highest: Option<i64>,
    events: Vec<EventHash>,
}

impl RegionalPast {
    /// Adds what the history in a regional topic has beyond that in the source.
    pub(super) fn add(&mut self, regional: &FeatureHistory, source: Option<&FeatureHistory>) {
        if regional.versions.highest > source.and_then(|source| source.versions.highest) {
            self.highest = self.highest.max(regional.versions.highest);
        }
        for event in events_of(regional) {
            let is_known =
                source.is_some_and(|source| events_of(source).any(|known| known == event));
            if !is_known && !self.events.contains(&event) {
                self.events.push(event);
            }
        }
        let surplus = self.events.len().saturating_sub(MOST_EVENTS);
        self.events.drain(..surplus);
    }

    /// Returns whether a region can ignore a change with this version.
    pub(super) fn hides(&self, version: Option<i64>) -> bool {
        version.is_some() && version <= self.highest
    }

    /// Returns whether a region can take this event for a repeated one.
    pub(super) fn has(&self, event: EventHash) -> bool {
        self.events.contains(&event)
    }

    pub(super) fn to_bytes(&self) -> Vec<u8> {
        let mut bytes = vec![u8::from(self.highest.is_some())];
        bytes.put_i64_le(self.highest.unwrap_or(0));
        bytes.extend(self.events.as_flattened());
        bytes
    }

    pub(super) fn from_bytes(mut bytes: &[u8]) -> Self {
        let has_version = bytes.get_u8() != 0;
        let highest = bytes.get_i64_le();
        Self {
            highest: has_version.then_some(highest),
            events: bytes.as_chunks().0.to_vec(),
        }
    }
}

fn events_of(history: &FeatureHistory) -> impl Iterator<Item = EventHash> {
    let earlier: &[EventHash] = history.earlier.as_chunks().0;
    earlier.iter().copied().chain([history.last])
}

#[cfg(test)]
mod tests {
    use geoclaim_common::order::{Arrival, event_hash};

    use super::*;

    #[test]
    fn only_what_the_source_lacks_is_kept() {
        let old = FeatureHistory::after(None, Arrival::new("old", Some(5)));
        let regional = FeatureHistory::after(Some(&old), Arrival::new("new", None));
        let mut past = RegionalPast::default();
        past.add(&regional, Some(&regional));
        assert_eq!(past, RegionalPast::default());

        let source = FeatureHistory::after(None, Arrival::new("new", Some(1)));
        past.add(&regional, Some(&source));
        let past = RegionalPast::from_bytes(&past.to_bytes());
        assert!(past.has(event_hash("old")) && !past.has(event_hash("new")));
        let hidden = [None, Some(2), Some(5), Some(6)].map(|version| past.hides(version));
        assert_eq!(hidden, [false, true, true, false]);
    }
}
