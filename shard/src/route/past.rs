//! What regional topics remember of a feature, although the source does not.
//!
//! A regional topic applies the ordering rule as any topic does. It forgets a deletion later than
//! the source, and nothing when the source is recreated. So it would ignore some changes that win.
//!
//! A run reads that from the regional topics once, before it joins its group. From then on it notes
//! the deletions of each snapshot that it reads, also those of other members. So it knows them when
//! it gains their partition after the source has forgotten them.

use std::{collections::BTreeMap, sync::Arc};

use bytes::{Buf as _, BufMut as _};
use geoclaim_common::{
    Fault, Spool,
    order::{EARLIER_EVENTS, EventHash, FeatureHistory},
};
use parking_lot::Mutex;

use super::slots::SlotFile;
use crate::{
    parts::{Manifest, StateEntry},
    state::CurrentState,
};

/// Size of the table of slots that stays in memory, in bytes.
const PASTS_BYTES: usize = 8 << 20;

/// Number of events that are kept for one feature.
const MAX_EVENTS: usize = 4 * EARLIER_EVENTS;

pub(super) type SharedPasts = Arc<Mutex<RegionalPasts>>;

/// The pasts of all features. Few have one.
#[derive(Debug)]
pub(super) struct RegionalPasts {
    features: SlotFile,
    /// Offsets before which it has each deletion that a region can remember; `None` until it has read any.
    reached: Option<BTreeMap<i32, i64>>,
}

impl RegionalPasts {
    pub(super) fn new(spool: &Spool) -> Result<SharedPasts, Fault> {
        Ok(Arc::new(Mutex::new(Self {
            features: SlotFile::new(PASTS_BYTES, spool)?,
            reached: None,
        })))
    }

    /// Returns whether it has all that the regions remember beyond a state of the source.
    pub(super) fn covers(&self, source: &CurrentState) -> bool {
        match &self.reached {
            Some(offsets) => !source.has_forgotten_since(offsets),
            None => source.repair_epoch() == 0 && source.manifest.forgotten.is_empty(),
        }
    }

    pub(super) fn get(&mut self, id: &str) -> Result<RegionalPast, Fault> {
        let bytes = self.features.get(id)?;
        Ok(bytes
            .as_deref()
            .map(RegionalPast::from_bytes)
            .unwrap_or_default())
    }

    pub(super) fn add(
        &mut self,
        id: &str,
        regional: &FeatureHistory,
        source: Option<&FeatureHistory>,
    ) -> Result<(), Fault> {
        let before = self.get(id)?;
        let mut past = before.clone();
        past.add(regional, source);
        if past == before {
            return Ok(());
        }
        self.features.set(id, past.to_bytes())
    }

    /// Adds a deletion of a snapshot, if it is before the offsets that the group has `routed`. It
    /// has no effect while the source remembers it.
    pub(super) fn add_deletion(
        &mut self,
        entry: &StateEntry,
        routed: &BTreeMap<i32, i64>,
    ) -> Result<(), Fault> {
        let position = entry.position;
        // A deletion from before a recreation of the source has no partition.
        if position.partition < 0 || routed.get(&position.partition) > Some(&position.offset) {
            self.add(&entry.feature_id, &entry.history(), None)?;
        }
        Ok(())
    }

    /// Notes that it has got each deletion of a snapshot.
    pub(super) fn reach(&mut self, snapshot: &Manifest, routed: &BTreeMap<i32, i64>) {
        let reached = self.reached.get_or_insert_default();
        for (id, next) in routed {
            let known = reached.entry(*id).or_default();
            *known = snapshot.offset(*id).min(*next).max(*known);
        }
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct RegionalPast {
    highest: Option<i64>,
    events: Vec<EventHash>,
}

impl RegionalPast {
    /// Adds what the history in a regional topic has beyond that in the source.
    fn add(&mut self, regional: &FeatureHistory, source: Option<&FeatureHistory>) {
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
        let surplus = self.events.len().saturating_sub(MAX_EVENTS);
        self.events.drain(..surplus);
    }

    /// Returns whether a region can ignore a change with this version, although the source takes it
    /// after its `highest` one.
    pub(super) fn hides(&self, version: Option<i64>, highest: Option<i64>) -> bool {
        version.is_some() && version <= self.highest && highest < self.highest
    }

    /// Returns whether a region can take this event for a repeated one.
    pub(super) fn has(&self, event: EventHash) -> bool {
        self.events.contains(&event)
    }

    fn to_bytes(&self) -> Vec<u8> {
        let mut bytes = vec![u8::from(self.highest.is_some())];
        bytes.put_i64_le(self.highest.unwrap_or(0));
        bytes.extend(self.events.as_flattened());
        bytes
    }

    fn from_bytes(mut bytes: &[u8]) -> Self {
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
        let hidden = [None, Some(2), Some(5), Some(6)].map(|version| past.hides(version, Some(1)));
        assert_eq!(hidden, [false, true, true, false]);
        assert!(!past.hides(Some(5), Some(5)));
    }
}
