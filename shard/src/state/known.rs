//! Features that a publisher knows: those of the state, and those that it has met in its input.

use std::{
    collections::BTreeMap,
    hash::{DefaultHasher, Hash as _, Hasher as _},
    ops::Range,
};

use geoclaim_common::{ClaimCheck, Envelope, Fault, Spool, envelope::Content, sort::ScratchFile};

use super::{
    CurrentState, StateReader,
    equal::PublishedValues,
    table::{IdTable, VALUE_BYTES, Value},
    topic::span,
};
use crate::{
    base::{delete_limit::DeleteRule, worker::Worker},
    parts::{
        BodyDigests, StateEntry, content_of,
        digests::has_outline,
        sorted::{damaged, failed},
    },
};

/// What is known about a feature of the input.
#[derive(Clone, Copy, Debug, Default)]
pub struct Encounter {
    /// Content of its last change in the state or, if it is repeated, in the input; `None` if it does not
    /// exist.
    pub content: Option<i64>,
    /// Whether the input has had the feature before.
    pub is_repeated: bool,
    /// Whether another publisher has changed the feature since the state was read.
    pub is_stale: bool,
    /// Whether its last change has a geometry.
    pub has_geometry: bool,
    /// Offset of the last change in [`FeatureList::entries`], if the state has one.
    entry: Option<u64>,
}

impl Encounter {
    fn to_value(self) -> Value {
        let flags = [
            true,
            self.content.is_some(),
            self.is_repeated,
            self.is_stale,
            self.entry.is_some(),
            self.has_geometry,
        ];
        let mut value = [0; VALUE_BYTES];
        value[0] = (0..)
            .zip(flags)
            .map(|(bit, is_set)| u8::from(is_set) << bit)
            .sum();
        value[1..9].copy_from_slice(&self.content.unwrap_or(0).to_le_bytes());
        value[9..].copy_from_slice(&self.entry.unwrap_or(0).to_le_bytes()[..VALUE_BYTES - 9]);
        value
    }

    fn of_value([flags, stored @ ..]: Value) -> Self {
        let mut numbers = [0; 16];
        numbers[..stored.len()].copy_from_slice(&stored);
        let (numbers, _) = numbers.as_chunks();
        let has = |bit: u8| flags >> bit & 1 == 1;
        Self {
            content: has(1).then(|| i64::from_le_bytes(numbers[0])),
            is_repeated: has(2),
            is_stale: has(3),
            has_geometry: has(5),
            entry: has(4).then(|| u64::from_le_bytes(numbers[1])),
        }
    }

    /// Reads a slot of the table. A free one stands for an unknown feature.
    fn of_slot(value: Option<Value>) -> Self {
        value.map(Self::of_value).unwrap_or_default()
    }

    /// Returns whether the state has the feature, and the input has not had it.
    pub fn is_missing(&self) -> bool {
        self.content.is_some() && !self.is_repeated
    }
}

/// Number of features, and a checksum of their ids and contents that ignores their order.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct FeatureTally {
    /// Number of features.
    pub features: u64,
    checksum: u64,
}

impl FeatureTally {
    /// Adds a feature `times` times, if it has a content.
    fn add(&mut self, id: &str, content: Option<i64>, times: i64) {
        let Some(content) = content else { return };
        let mut hasher = DefaultHasher::new();
        (id, content).hash(&mut hasher);
        let sum = hasher.finish().wrapping_mul(times.cast_unsigned());
        self.features = self.features.wrapping_add_signed(times);
        self.checksum = self.checksum.wrapping_add(sum);
    }
}

/// Known features. Parts of the index are read when they are needed.
#[derive(Debug)]
pub struct KnownFeatures {
    list: FeatureList,
    /// `None` for a publisher that does not compare.
    reader: Option<StateReader>,
    is_loaded: Vec<bool>,
    /// Number of ranges that are not loaded.
    unloaded: usize,
    /// End of the log at the last poll.
    ends: BTreeMap<i32, i64>,
    /// Tally of the features that the input has had.
    input: FeatureTally,
    published: PublishedValues,
}

#[derive(Debug)]
struct FeatureList {
    table: IdTable,
    /// Last changes, each after its length. Only changed and missing features need theirs.
    entries: ScratchFile,
    all: FeatureCounts,
    with_geometry: FeatureCounts,
}

/// Numbers of known features.
#[derive(Clone, Copy, Debug, Default)]
pub struct FeatureCounts {
    /// Those that the state has. The number of those with a geometry also follows [`KnownFeatures::add_sent`], and deletions.
    pub existing: u64,
    /// Those of them that the input has not had.
    pub missing: u64,
}

impl FeatureCounts {
    fn add(&mut self, is_added: bool) {
        self.existing += u64::from(is_added);
        self.missing += u64::from(is_added);
    }
}

impl FeatureList {
    fn new(expected: u64, spool: &Spool) -> Result<Self, Fault> {
        Ok(Self {
            table: IdTable::new(expected, spool).map_err(failed)?,
            entries: ScratchFile::new(spool),
            all: FeatureCounts::default(),
            with_geometry: FeatureCounts::default(),
        })
    }

    fn get(&mut self, id: &str) -> Result<Encounter, Fault> {
        self.table
            .update(id, |_| Ok(None))
            .map(Encounter::of_slot)
            .map_err(failed)
    }

    /// Adds a feature, unless it is there already. If it `is_stale`, marks it, and notes whether it exists now.
    fn add(&mut self, entry: &StateEntry, is_stale: bool) -> Result<(), Fault> {
        let before = self.table.update(&entry.feature_id, |before| {
            let mut encounter = match before {
                Some(before) => Encounter::of_value(before),
                None => Encounter {
                    content: entry.content,
                    has_geometry: entry.has_geometry(),
                    entry: Some(append(&mut self.entries, entry)?),
                    ..Encounter::default()
                },
            };
            encounter.is_stale |= is_stale;
            if is_stale && encounter.content.is_some() != entry.content.is_some() {
                encounter.content = entry.content;
            }
            Ok(Some(encounter.to_value()))
        });

        let is_added = before.map_err(failed)?.is_none() && entry.content.is_some();
        self.all.add(is_added);
        self.with_geometry.add(is_added && entry.has_geometry());
        Ok(())
    }
}

/// Adds an entry to [`FeatureList::entries`], and returns its offset.
fn append(entries: &mut ScratchFile, entry: &StateEntry) -> std::io::Result<u64> {
    let start = entries.end();
    let mut bytes = Vec::with_capacity(160);
    entry.write(&mut bytes);
    entries.append(&(bytes.len() as u32).to_le_bytes())?;
    entries.append(&bytes)?;
    Ok(start)
}

impl KnownFeatures {
    /// Creates a list that knows no state.
    pub fn empty(spool: &Spool) -> Result<Self, Fault> {
        Ok(Self {
            list: FeatureList::new(0, spool)?,
            reader: None,
            is_loaded: Vec::new(),
            unloaded: 0,
            ends: BTreeMap::new(),
            input: FeatureTally::default(),
            published: PublishedValues::default(),
        })
    }

    /// Reads the tail of a state, and with `is_whole` all of its index.
    pub fn read(state: CurrentState, is_whole: bool, worker: &Worker) -> Result<Self, Fault> {
        let ends = state.span.ends();
        let list = FeatureList::new(
            u64::from(is_whole) * state.manifest.features(),
            worker.spool(),
        )?;
        let reader = StateReader::open(
            state,
            BodyDigests::Computed,
            |envelope| matches!(envelope.content, Content::Claim(_)),
            |_| Ok(true),
            worker,
        )?;

        let ranges = reader.ranges();
        let mut features = Self {
            list,
            reader: Some(reader),
            is_loaded: vec![false; ranges],
            unloaded: ranges,
            ends,
            input: FeatureTally::default(),
            published: PublishedValues::default(),
        };
        if is_whole {
            worker.begin("features read from the state");
            features.load_ranges(0..ranges, worker)?;
        }
        Ok(features)
    }

    /// Returns the state, if one was read.
    pub fn reader(&self) -> Option<&StateReader> {
        self.reader.as_ref()
    }

    /// Returns whether [`KnownFeatures::load`] must be called for a feature.
    pub fn lacks(&self, id: &str) -> bool {
        self.unloaded > 0
            && self
                .reader()
                .is_some_and(|reader| !self.is_loaded[reader.range_of(id)])
    }

    /// Reads the part of the index that would have a feature.
    pub fn load(&mut self, id: &str, worker: &Worker) -> Result<(), Fault> {
        let Some(reader) = &self.reader else {
            return Ok(());
        };
        let range = reader.range_of(id);
        self.load_ranges(range..range + 1, worker)
    }

    fn load_ranges(&mut self, ranges: Range<usize>, worker: &Worker) -> Result<(), Fault> {
        let Some(reader) = &self.reader else {
            return Ok(());
        };
        self.is_loaded[ranges.clone()].fill(true);
        self.unloaded -= ranges.len();
        // A feature that is there already has a later record.
        reader
            .entries_of(ranges, worker)?
            .try_for_each(|entry| self.list.add(&entry?, false))
    }

    /// Reads the records that were published since the last poll, and marks their features as stale.
    /// Returns whether the topic still had all of them.
    pub fn catch_up(&mut self, worker: &Worker) -> Result<bool, Fault> {
        let Some(StateReader { state, .. }) = &self.reader else {
            return Ok(true);
        };

        let now = worker.wait(span(&state.connection))?;
        let mut ranges = now.offsets.clone();
        for (partition, range) in &mut ranges {
            let start = self.ends.insert(*partition, range.end).unwrap_or(0);
            // The topic was recreated, or has lost records since the last poll.
            if !now.has_id(&state.span.id) || start < range.start || start > range.end {
                return Ok(false);
            }
            range.start = start;
        }

        state.read_rows(
            &ranges,
            BodyDigests::Computed,
            |_| false,
            worker,
            |row| self.list.add(&row.entry, true),
        )
    }

    /// Returns what is known about a feature.
    pub fn peek(&mut self, id: &str) -> Result<Encounter, Fault> {
        self.list.get(id)
    }

    /// Notes that the input leaves a feature with this content. Returns what was known about it.
    pub fn meet(&mut self, id: &str, content: Option<i64>) -> Result<Encounter, Fault> {
        let before = self.list.table.update(id, |before| {
            let mut encounter = Encounter::of_slot(before);
            encounter.is_repeated = true;
            encounter.content = content;
            encounter.has_geometry &= content.is_some();
            Ok(Some(encounter.to_value()))
        });
        let before = Encounter::of_slot(before.map_err(failed)?);

        self.list.all.missing -= u64::from(before.is_missing());
        if before.has_geometry {
            self.list.with_geometry.missing -= u64::from(before.is_missing());
            self.list.with_geometry.existing -= u64::from(content.is_none());
        }
        if before.is_repeated {
            self.input.add(id, before.content, -1);
        }
        self.input.add(id, content, 1);
        Ok(before)
    }

    /// Notes that the input has a feature as it is known. Returns what was known about it.
    pub fn keep(&mut self, id: &str) -> Result<Encounter, Fault> {
        let content = self.list.get(id)?.content;
        self.meet(id, content)
    }

    /// Makes an event the last change of its feature, which the input has just had with it. Later events are then
    /// compared with that, and the topic need not be read again.
    pub fn add_sent(&mut self, envelope: &Envelope) -> Result<(), Fault> {
        let FeatureList {
            table,
            entries,
            with_geometry,
            ..
        } = &mut self.list;
        let replacing = table.update(&envelope.feature_id, |before| {
            let mut encounter = Encounter::of_slot(before);
            let entry = StateEntry::sent(envelope, encounter.content);
            encounter.entry = Some(append(entries, &entry)?);
            with_geometry.existing -= u64::from(encounter.has_geometry);
            encounter.has_geometry = entry.has_geometry();
            with_geometry.existing += u64::from(encounter.has_geometry);
            Ok(Some(encounter.to_value()))
        });
        replacing.map_err(failed)?;
        self.published.add_sent(envelope);
        Ok(())
    }

    /// Returns the tallies of the input and of a later state. Both leave out the features for which
    /// `is_exempt` holds; its second argument is whether the change came after the state was first read.
    pub fn tallies(
        &mut self,
        later: &StateReader,
        is_exempt: impl Fn(&StateEntry, bool) -> bool,
        worker: &Worker,
    ) -> Result<[FeatureTally; 2], Fault> {
        let mut input = self.input;
        let mut state = FeatureTally::default();
        for entry in later.entries(worker)? {
            let entry = entry?;
            let id = &entry.feature_id;
            let position = entry.position;
            let end = self.ends.get(&position.partition).copied().unwrap_or(0);
            if !is_exempt(&entry, position.partition >= 0 && position.offset >= end) {
                state.add(id, entry.content, 1);
            } else {
                let encounter = self.list.get(id)?;
                // The tally of the input has counted the feature if the input has had it.
                if encounter.is_repeated {
                    input.add(id, encounter.content, -1);
                }
            }
        }
        Ok([input, state])
    }

    /// Returns the last change of a feature in the state.
    pub fn entry(&self, encounter: &Encounter) -> Result<Option<StateEntry>, Fault> {
        let Some(start) = encounter.entry else {
            return Ok(None);
        };
        let entries = &self.list.entries;
        let mut length = [0; 4];
        entries.read(start, &mut length).map_err(failed)?;
        let mut bytes = vec![0; u32::from_le_bytes(length) as usize];
        entries.read(start + 4, &mut bytes).map_err(failed)?;
        StateEntry::read(&mut &*bytes).map(Some).ok_or_else(damaged)
    }

    /// Returns whether an event with this body has the values of an entry.
    pub fn is_equal(
        &mut self,
        before: &StateEntry,
        event: (&Envelope, &[u8]),
        worker: &Worker,
    ) -> Result<bool, Fault> {
        match &self.reader {
            Some(reader) => self.published.are_equal(reader, before, event, worker),
            None => Ok(false),
        }
    }

    /// Returns the stored body that the state has of the feature of an event, unless the event
    /// changes nothing. With `needs_outline`, reads no part if the index shows another body.
    pub fn stored_body(
        &mut self,
        event: &Envelope,
        needs_outline: bool,
        worker: &Worker,
    ) -> Result<Option<ClaimCheck>, Fault> {
        let id = &event.feature_id;
        if self.lacks(id) {
            self.load(id, worker)?;
        }
        let encounter = self.list.get(id)?;

        let is_changed = encounter.content.is_some() && encounter.content != content_of(event);
        let is_wanted = |values| !needs_outline || has_outline(values, event, &[]);
        match (self.entry(&encounter)?, &self.reader) {
            (Some(entry), Some(reader)) if is_changed && entry.values.is_none_or(is_wanted) => {
                self.published.stored_body(reader, &entry, event, worker)
            }
            _ => Ok(None),
        }
    }

    /// Adds a feature that exists, unless something is known about it.
    pub fn assume(&mut self, id: &str) -> Result<(), Fault> {
        self.list.add(&StateEntry::assumed(id), false)
    }

    /// Returns the numbers of all features.
    pub fn counts(&self) -> FeatureCounts {
        self.list.all
    }

    /// Returns the numbers of the features that count for a rule.
    pub fn counts_for(&self, rule: DeleteRule) -> FeatureCounts {
        match rule {
            DeleteRule::Table => self.list.with_geometry,
            DeleteRule::Plain(_) => self.list.all,
        }
    }

    /// Returns the ids of at least `least` missing features, if there are enough, with the `cursor` for
    /// the next ones. That is 0 at first, and `None` at the end.
    pub fn missing(
        &self,
        mut cursor: usize,
        least: usize,
    ) -> Result<(Vec<String>, Option<usize>), Fault> {
        let mut ids = Vec::new();
        while ids.len() < least && cursor < IdTable::SHARDS {
            let values = self.list.table.values(cursor).map_err(failed)?;
            for missing in values
                .into_iter()
                .map(Encounter::of_value)
                .filter(Encounter::is_missing)
            {
                ids.extend(self.entry(&missing)?.map(|entry| entry.feature_id));
            }
            cursor += 1;
        }
        ids.sort_unstable();
        Ok((ids, (cursor < IdTable::SHARDS).then_some(cursor)))
    }
}
