//! Counts all envelopes, and keeps samples for the page.

use std::{
    cell::LazyCell,
    collections::{BTreeMap, VecDeque},
};

use geoclaim_common::{
    Timestamp,
    stream::{GroupPosition, GroupProgress, StoredRecord},
};
use serde::Serialize;

use super::{
    event::{EventOutcome, EventReader, MapEvent},
    history::History,
    letters::{LetterChanges, LetterList, ListedLetter, RecordPlace},
    sample::UpdateSampler,
};
use crate::shape::AreaOutline;

/// Number of envelopes that a new page receives.
const LATEST: usize = 500;

/// Maximum number of [`WaitingBlock`]s of a partition. Above it, each two neighbouring blocks are
/// combined into one.
const MAX_BLOCKS: usize = 10_000;

/// Numbers of all envelopes since the start.
#[derive(Clone, Copy, Debug, Default, Serialize)]
struct Totals {
    events: u64,
    discarded: u64,
    inline: u64,
    fetched: u64,
    left: u64,
    unreadable: u64,
    /// Envelopes in the areas that the consumer group has processed. They no longer count as inline
    /// or fetched.
    applied: u64,
    /// Applied envelopes with a dead letter.
    failed: u64,
    /// Lengths of the bodies that a consumer downloads, and of those that it does not, in bytes.
    bytes_fetched: u64,
    bytes_saved: u64,
}

/// Numbers of envelopes in the areas that the consumer group has not processed. `last` is the
/// offset of the last of these envelopes.
#[derive(Clone, Copy, Debug)]
struct WaitingBlock {
    last: i64,
    inline: u64,
    fetched: u64,
}

/// Update of the page.
#[derive(Serialize)]
pub(super) struct MapTick<'a> {
    /// Number of the update. The state of a new page has the number of the last one that it
    /// contains.
    number: u64,
    totals: Totals,
    group: Option<&'a str>,
    /// Records that the consumer group has not read; `None` without a group.
    unread: Option<u64>,
    /// Next offset of the consumer group in each partition.
    positions: BTreeMap<i32, i64>,
    events: Vec<&'a MapEvent>,
    /// Whether these replace all earlier ones.
    replaces: bool,
    letters: &'a VecDeque<ListedLetter>,
    #[serde(flatten)]
    letter_changes: Option<&'a LetterChanges>,
    /// Slots of the history that have changed, as [`History::slots`] returns them.
    slots: Vec<(i64, u64)>,
    /// The areas, if they have changed.
    #[serde(skip_serializing_if = "Option::is_none")]
    areas: Option<&'a [AreaOutline]>,
}

/// Counters and samples of a topic.
#[derive(Debug)]
pub(super) struct Tally {
    reader: EventReader,
    outlines: Vec<AreaOutline>,
    has_new_areas: bool,
    number: u64,
    totals: Totals,
    /// Consumer group whose positions are known.
    group: Option<String>,
    positions: BTreeMap<i32, GroupPosition>,
    waiting: BTreeMap<i32, VecDeque<WaitingBlock>>,
    history: History,
    sampler: UpdateSampler,
    latest: VecDeque<MapEvent>,
    letters: LetterList,
    /// Offset of the first counted record of each partition.
    first: BTreeMap<i32, i64>,
}

impl Tally {
    pub(super) fn new(reader: EventReader, outlines: Vec<AreaOutline>, now: Timestamp) -> Self {
        Self {
            reader,
            outlines,
            has_new_areas: false,
            number: 0,
            totals: Totals::default(),
            group: None,
            positions: BTreeMap::new(),
            waiting: BTreeMap::new(),
            history: History::new(now),
            sampler: UpdateSampler::new(),
            latest: VecDeque::new(),
            letters: LetterList::default(),
            first: BTreeMap::new(),
        }
    }

    pub(super) fn history(&self) -> &History {
        &self.history
    }

    pub(super) fn replace_areas(&mut self, reader: EventReader, outlines: Vec<AreaOutline>) {
        self.reader = reader;
        self.outlines = outlines;
        self.has_new_areas = true;
    }

    /// Returns the event of a record that was counted before.
    pub(super) fn event_of(&self, record: &StoredRecord) -> MapEvent {
        self.reader.event(record, self.reader.judge(record).0)
    }

    /// Counts a record, and offers it to the samples.
    pub(super) fn take(&mut self, record: &StoredRecord) {
        self.first.entry(record.partition).or_insert(record.offset);
        let (outcome, bytes) = self.reader.outcome(record);
        self.count(record, outcome, bytes);
        let event = LazyCell::new(|| self.reader.event(record, outcome));
        let time = record.timestamp.map_or(0, |time| time.as_millis());
        if let Some(slot) = self.history.slot_at(time) {
            slot.offer(outcome, || event.without_cover());
        }
        self.sampler.offer(outcome, || MapEvent::clone(&event));
    }

    fn count(&mut self, record: &StoredRecord, outcome: EventOutcome, bytes: u64) {
        let totals = &mut self.totals;
        totals.events += 1;
        match outcome {
            EventOutcome::Discarded => totals.discarded += 1,
            EventOutcome::Left => totals.left += 1,
            EventOutcome::Unreadable => totals.unreadable += 1,
            EventOutcome::Inline => totals.inline += 1,
            EventOutcome::Fetched => totals.fetched += 1,
        }
        if outcome == EventOutcome::Fetched {
            totals.bytes_fetched += bytes;
        } else {
            totals.bytes_saved += bytes;
        }

        if matches!(outcome, EventOutcome::Inline | EventOutcome::Fetched) {
            self.add_waiting(record, outcome);
        }
    }

    /// Adds an envelope in the areas, which waits for the consumer group.
    fn add_waiting(&mut self, record: &StoredRecord, outcome: EventOutcome) {
        let blocks = self.waiting.entry(record.partition).or_default();
        if blocks.len() == MAX_BLOCKS {
            merge_neighbours(blocks);
        }
        let is_fetched = u64::from(outcome == EventOutcome::Fetched);
        blocks.push_back(WaitingBlock {
            last: record.offset,
            inline: 1 - is_fetched,
            fetched: is_fetched,
        });
    }

    pub(super) fn letters(&mut self) -> &mut LetterList {
        &mut self.letters
    }

    /// Returns whether a record is an envelope in an area.
    pub(super) fn is_in_area(&self, record: &StoredRecord) -> bool {
        let (outcome, ..) = self.reader.judge(record);
        matches!(outcome, EventOutcome::Inline | EventOutcome::Fetched)
    }

    /// Returns how many of the applied envelopes have a dead letter.
    fn failed(&self) -> u64 {
        self.letters
            .failed_in_areas()
            .filter(|place| self.is_applied(place))
            .count() as u64
    }

    /// Returns whether a record was counted, and the consumer group has passed it.
    fn is_applied(&self, (partition, offset): &RecordPlace) -> bool {
        self.first
            .get(partition)
            .is_some_and(|first| offset >= first)
            && self
                .positions
                .get(partition)
                .is_some_and(|group| *offset < group.next)
    }

    /// Sets the positions of a group, and counts the envelopes before them as applied.
    pub(super) fn set_positions(&mut self, group: &str, positions: BTreeMap<i32, GroupPosition>) {
        for (partition, position) in &positions {
            let Some(blocks) = self.waiting.get_mut(partition) else {
                continue;
            };
            while let Some(block) = blocks.pop_front_if(|block| block.last < position.next) {
                self.totals.inline -= block.inline;
                self.totals.fetched -= block.fetched;
                self.totals.applied += block.inline + block.fetched;
            }
        }
        self.group = Some(group.to_owned());
        self.positions = positions;
    }

    /// Returns the update for open pages as JSON, and begins the next one.
    pub(super) fn tick(&mut self, now: Timestamp) -> String {
        self.number += 1;
        let slots = self.history.changed_slots(now);
        let (events, replaces) = self.sampler.end_update();
        if replaces {
            self.latest.clear();
        }

        let (letters, changes) = self.letters.update();
        let tick = json(&MapTick {
            slots,
            replaces,
            letter_changes: Some(changes),
            areas: self.has_new_areas.then_some(&self.outlines),
            ..self.tick_of(&events, letters)
        });

        self.latest.extend(events);
        let surplus = self.latest.len().saturating_sub(LATEST);
        self.latest.drain(..surplus);
        self.letters.end_update();
        self.has_new_areas = false;
        tick
    }

    /// Returns the totals and the latest samples, for a new page.
    pub(super) fn latest(&self) -> MapTick<'_> {
        MapTick {
            slots: self.history.slots(),
            areas: Some(&self.outlines),
            ..self.tick_of(&self.latest, self.letters.latest())
        }
    }

    fn tick_of<'a>(
        &'a self,
        events: impl IntoIterator<Item = &'a MapEvent>,
        letters: &'a VecDeque<ListedLetter>,
    ) -> MapTick<'a> {
        let progress = GroupProgress::of(self.positions.values());
        MapTick {
            number: self.number,
            totals: Totals {
                failed: self.failed(),
                ..self.totals
            },
            group: self.group.as_deref(),
            unread: (!self.positions.is_empty()).then_some(progress.unread),
            positions: self
                .positions
                .iter()
                .map(|(partition, position)| (*partition, position.next))
                .collect(),
            events: events.into_iter().collect(),
            letters,
            letter_changes: None,
            replaces: false,
            slots: Vec::new(),
            areas: None,
        }
    }
}

/// Combines each two neighbours into one block.
fn merge_neighbours(blocks: &mut VecDeque<WaitingBlock>) {
    let unmerged: Vec<WaitingBlock> = blocks.drain(..).collect();
    blocks.extend(unmerged.chunks(2).map(|pair| WaitingBlock {
        last: pair.iter().map(|block| block.last).max().unwrap_or(0),
        inline: pair.iter().map(|block| block.inline).sum(),
        fetched: pair.iter().map(|block| block.fetched).sum(),
    }));
}

/// Returns JSON text. Cannot fail for the types of this module: they consist of texts and numbers.
pub(super) fn json<T: Serialize>(value: &T) -> String {
    serde_json::to_string(value).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use geoclaim_common::{Body, Envelope, envelope::Content};
    use geoclaim_consumer::areas::AreaSet;

    use super::*;

    const NOW: Timestamp = Timestamp::from_millis(1_700_000_000_000);

    fn tally() -> Tally {
        Tally::new(EventReader::new(AreaSet::world()), Vec::new(), NOW)
    }

    fn stored(offset: i64) -> StoredRecord {
        let envelope = Envelope {
            content: Content::Claim(Body::new("body".into()).claim()),
            ..Envelope::deleted(offset.to_string(), "e")
        };
        StoredRecord {
            partition: 0,
            offset,
            timestamp: Some(NOW),
            key: Some(offset.to_string().into()),
            value: Some(envelope.encode().into()),
            headers: Vec::new(),
        }
    }

    fn position(next: i64) -> BTreeMap<i32, GroupPosition> {
        BTreeMap::from([(
            0,
            GroupPosition {
                start: 0,
                next,
                end: 1 << 40,
                missed: 0,
            },
        )])
    }

    #[test]
    fn a_long_sorted_batch_is_drawn_evenly_with_its_deletions() {
        let mut tally = tally();
        // From longitude 0 to 100 in ten updates, and then each hundredth is deleted.
        for (offset, n) in (0..).zip((0..5_000).chain((0..5_000).step_by(100))) {
            let x = n as f64 / 50.0;
            let mut envelope = Envelope::deleted(n.to_string(), "e");
            if offset == n {
                envelope.bbox = geoclaim_geometry::Bbox::new(x, 1.0, x, 1.0).ok();
                envelope.content = Content::Claim(Body::new("body".into()).claim());
            }
            let value = Some(envelope.encode().into());
            tally.take(&StoredRecord {
                offset,
                value,
                ..stored(n)
            });
            if offset % 500 == 499 {
                tally.tick(NOW);
            }
        }
        for _ in 0..5 {
            tally.tick(NOW);
        }

        let drawn = serde_json::to_value(&tally.latest).unwrap();
        let in_fifths = |outcome: &str| {
            let mut counts = [0; 5];
            let events = drawn.as_array().unwrap().iter();
            for event in events.filter(|event| event["outcome"] == outcome) {
                counts[event["bbox"][0].as_f64().unwrap() as usize / 20] += 1;
            }
            counts
        };
        let changes = in_fifths("fetched");
        assert!(
            changes.iter().all(|count| (30..90).contains(count)),
            "{changes:?}"
        );
        assert_eq!(in_fifths("left"), [10; 5]);
    }

    #[test]
    fn envelopes_become_applied_when_the_group_has_passed_them() {
        let mut tally = tally();
        (0..200).for_each(|offset| tally.take(&stored(offset)));
        tally.set_positions("g", position(130));
        assert_eq!((tally.totals.fetched, tally.totals.applied), (70, 130));
        tally.set_positions("g", position(200));
        assert_eq!((tally.totals.fetched, tally.totals.applied), (0, 200));
        assert_eq!(
            (tally.totals.events, tally.totals.bytes_fetched),
            (200, 800)
        );
    }

    #[test]
    fn without_a_group_the_waiting_envelopes_take_bounded_memory() {
        let mut tally = tally();
        let count = 10 * MAX_BLOCKS as i64;
        let mut record = stored(0);
        for offset in 0..count {
            record.offset = offset;
            tally.add_waiting(&record, EventOutcome::Inline);
            tally.totals.inline += 1;
        }
        assert!(tally.waiting[&0].len() <= MAX_BLOCKS);
        tally.set_positions("g", position(count));
        assert_eq!(
            (tally.totals.inline, tally.totals.applied),
            (0, count as u64)
        );
    }
}
