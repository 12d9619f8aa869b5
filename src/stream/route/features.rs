//! The last change of each feature, and the areas that have it. Each feature has one slot in a temporary file, so
//! neither memory nor that file grows with the events.

use std::io;

use bytes::{Buf as _, BufMut as _};
use geoclaim_common::{
    Envelope, Spool,
    envelope::Content,
    order::{Arrival, FeatureHistory, Ruling},
    sort::ScratchFile,
    stream::LogPosition,
};

use super::regions::RegionNumber;
use crate::{
    state::{IdTable, IdValue},
    stream::order::JournalEntry,
};

/// Size of the table of slots that stays in memory, in bytes.
const TABLE_BYTES: usize = 64 << 20;

/// Where a change goes.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Destinations {
    /// Areas that have had the feature, and lose it.
    pub(super) left: Vec<RegionNumber>,
    /// Areas that it enters with a version that has been used before. One of them can have had a removal with that
    /// version, and has not seen the deletion elsewhere that has made the version free again.
    pub(super) reopened: Vec<RegionNumber>,
    /// Whether it wins with a lower version, because the deletion before it is old enough to be
    /// forgotten. A regional topic can still know that deletion.
    pub(super) has_lower_version: bool,
}

#[derive(Debug)]
pub(super) struct FeatureRoutes {
    slots: IdTable,
    file: ScratchFile,
}

#[derive(Clone, Copy, Debug, Default)]
struct FeatureSlot {
    start: u64,
    length: u32,
    capacity: u32,
}

impl FeatureRoutes {
    pub(super) fn new(spool: &Spool) -> io::Result<Self> {
        Ok(Self {
            slots: IdTable::within(TABLE_BYTES, 0, spool)?,
            file: ScratchFile::new(spool),
        })
    }

    /// Applies the ordering rule to an event that touches some areas. Returns the ruling if it does not win.
    pub(super) fn judge(
        &mut self,
        envelope: &Envelope,
        position: LogPosition,
        areas: &[RegionNumber],
    ) -> io::Result<Result<Destinations, Ruling>> {
        let arrival = Arrival::new(&envelope.event_id, envelope.version);
        let record = JournalEntry {
            history: FeatureHistory::after(None, arrival),
            position,
            is_deletion: envelope.content == Content::Deleted,
            is_near: !areas.is_empty(),
            folded_to: None,
        };
        let id = &envelope.feature_id;
        let (before, had) = self.get(id)?.unzip();
        let had = had.unwrap_or_default();
        match record.ruling(before.as_ref(), position) {
            Ruling::Wins => {}
            ruling => return Ok(Err(ruling)),
        }
        let highest = before.as_ref().and_then(|it| it.history.versions.highest);
        let mut destinations = Destinations {
            left: without(&had, areas),
            reopened: Vec::new(),
            has_lower_version: envelope.version.is_some() && envelope.version < highest,
        };
        if highest.is_some() && envelope.version == highest {
            destinations.reopened = without(areas, &had);
        }
        if let Some(last) = record.onto(before) {
            self.set(id, &last, areas)?;
        }
        Ok(Ok(destinations))
    }

    /// Returns the last change of a feature, and its areas.
    pub(super) fn get(
        &mut self,
        id: &str,
    ) -> io::Result<Option<(JournalEntry, Vec<RegionNumber>)>> {
        let Some(value) = self.slots.update(id, |_| Ok(None))? else {
            return Ok(None);
        };
        let slot = FeatureSlot::decode(value);
        let mut bytes = vec![0; slot.length as usize];
        self.file.read(slot.start, &mut bytes)?;
        let (entry, rest) = JournalEntry::from_bytes(&bytes);
        let areas = rest.as_chunks().0.iter().copied();
        Ok(Some((
            entry,
            areas.map(RegionNumber::from_le_bytes).collect(),
        )))
    }

    pub(super) fn set(
        &mut self,
        id: &str,
        entry: &JournalEntry,
        areas: &[RegionNumber],
    ) -> io::Result<()> {
        let mut bytes = entry.to_bytes();
        bytes.extend(areas.iter().flat_map(|it| it.to_le_bytes()));
        let updated = self.slots.update(id, |value| {
            let mut slot = value.map(FeatureSlot::decode).unwrap_or_default();
            slot.length = bytes.len() as u32;
            if slot.length <= slot.capacity {
                self.file.replace(slot.start, &bytes)?;
            } else {
                // Most features never change. The others double their slots, until their histories are full.
                slot.capacity = slot.length.max(2 * slot.capacity);
                slot.start = self.file.end();
                bytes.resize(slot.capacity as usize, 0);
                self.file.append(&bytes)?;
            }
            Ok(Some(slot.encode()))
        });
        updated.map(drop)
    }
}

/// Returns the areas that a sorted list lacks.
fn without(areas: &[RegionNumber], others: &[RegionNumber]) -> Vec<RegionNumber> {
    let is_missing = |it: &RegionNumber| others.binary_search(it).is_err();
    areas.iter().copied().filter(is_missing).collect()
}

impl FeatureSlot {
    const START_BYTES: usize = 6;

    fn decode(value: IdValue) -> Self {
        let mut from = &value[1..];
        Self {
            start: from.get_uint_le(Self::START_BYTES),
            length: from.get_u32_le(),
            capacity: from.get_u32_le(),
        }
    }

    fn encode(self) -> IdValue {
        let mut value = IdValue::default();
        let mut to = &mut value[..];
        // The table takes a first byte of 0 for a free slot.
        to.put_u8(1);
        to.put_uint_le(self.start, Self::START_BYTES);
        to.put_u32_le(self.length);
        to.put_u32_le(self.capacity);
        value
    }
}

#[cfg(test)]
mod tests {
    use geoclaim_common::Timestamp;

    use super::*;

    fn judge(
        routes: &mut FeatureRoutes,
        offset: i64,
        version: Option<i64>,
        areas: &[RegionNumber],
    ) -> Result<[Vec<RegionNumber>; 2], Ruling> {
        let envelope = Envelope {
            version,
            ..Envelope::deleted("a", offset.to_string())
        };
        let position = LogPosition {
            partition: 0,
            offset,
            timestamp: Some(Timestamp::from_millis(1)),
        };
        let judged = routes.judge(&envelope, position, areas).unwrap();
        judged.map(|it| [it.left, it.reopened])
    }

    #[test]
    fn only_a_winning_change_leaves_the_areas_that_had_its_feature() {
        let routes = &mut FeatureRoutes::new(&Spool::default()).unwrap();
        assert_eq!(judge(routes, 0, Some(5), &[1, 2]), Ok([vec![], vec![]]));
        assert_eq!(judge(routes, 1, Some(4), &[7]), Err(Ruling::Loses));
        assert_eq!(judge(routes, 2, Some(6), &[2, 3]), Ok([vec![1], vec![]]));
        assert_eq!(judge(routes, 0, Some(5), &[1, 2]), Err(Ruling::Repeats));
        assert_eq!(judge(routes, 3, None, &[]), Ok([vec![2, 3], vec![]]));
        assert_eq!(judge(routes, 4, Some(6), &[1]), Ok([vec![], vec![1]]));
    }

    #[test]
    fn the_file_stops_growing_when_the_history_of_a_feature_is_full() {
        let routes = &mut FeatureRoutes::new(&Spool::default()).unwrap();
        let sizes = [0..200, 200..2_000].map(|offsets| {
            for offset in offsets {
                assert!(judge(routes, offset, None, &[1]).is_ok());
            }
            routes.file.end()
        });
        assert_eq!(sizes[0], sizes[1]);
    }
}
