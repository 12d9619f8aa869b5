//! Features that a publisher knows: those of the state, and those that it has met in its input.

use geoclaim_common::Fault;
use rusqlite::params;

use super::{
    CurrentState, StateEntry, StateReader, Worker,
    scratch::{ENTRY, Scratch, number_at},
    topic::span,
};

/// `met`: the input has had the feature. `stale`: the topic has a later record than the entry.
fn table() -> String {
    format!("CREATE TABLE known ({ENTRY}, met, stale, PRIMARY KEY (id)) WITHOUT ROWID")
}

/// What is known about a feature of the input.
#[derive(Debug, Default)]
pub(crate) struct Encounter {
    /// Its last change in the state.
    pub(crate) before: Option<StateEntry>,
    /// Whether the input has had the feature before.
    pub(crate) is_repeated: bool,
    /// Whether another publisher has changed the feature since the state was read.
    pub(crate) is_stale: bool,
}

/// Known features, in a temporary database. Parts of the index are read when they are needed.
#[derive(Debug)]
pub(crate) struct KnownFeatures {
    scratch: Scratch,
    /// `None` for a publisher that does not compare.
    reader: Option<StateReader>,
    is_loaded: Vec<bool>,
    /// End of the log at the last look.
    ends: std::collections::BTreeMap<i32, i64>,
}

impl KnownFeatures {
    /// Creates a list that knows no state.
    pub(crate) fn empty() -> Result<Self, Fault> {
        let scratch = Scratch::open()?;
        scratch.script(&table())?;
        Ok(Self {
            scratch,
            reader: None,
            is_loaded: Vec::new(),
            ends: Default::default(),
        })
    }

    /// Reads the tail of a state, and with `is_whole` all of its index.
    pub(crate) fn read(
        state: CurrentState,
        is_whole: bool,
        worker: &Worker,
    ) -> Result<Self, Fault> {
        let ends = state.span.ends();
        let reader = StateReader::of_entries(state, worker)?;
        // Leaves the memory to the other database.
        reader.scratch.script("PRAGMA cache_size = -4096")?;
        let ranges = reader.ranges();
        let mut known = Self {
            is_loaded: vec![false; ranges],
            reader: Some(reader),
            ends,
            ..Self::empty()?
        };
        if is_whole {
            worker.begin("features read from the state");
            known.load_ranges(0..ranges, worker)?;
        }
        Ok(known)
    }

    /// Returns the state, if one was read.
    pub(crate) fn reader(&self) -> Option<&StateReader> {
        self.reader.as_ref()
    }

    /// Returns whether [`KnownFeatures::load`] must be called for a feature.
    pub(crate) fn lacks(&self, id: &str) -> bool {
        let range = self.reader.as_ref().map(|reader| reader.range_of(id));
        range.is_some_and(|range| !self.is_loaded[range])
    }

    /// Reads the part of the index that would have a feature.
    pub(crate) fn load(&mut self, id: &str, worker: &Worker) -> Result<(), Fault> {
        let range = self.reader.as_ref().map(|reader| reader.range_of(id));
        range.map_or(Ok(()), |range| self.load_ranges(range..range + 1, worker))
    }

    fn load_ranges(
        &mut self,
        ranges: std::ops::Range<usize>,
        worker: &Worker,
    ) -> Result<(), Fault> {
        let Some(reader) = &self.reader else {
            return Ok(());
        };
        self.is_loaded[ranges.clone()].fill(true);
        // A feature that is there already has a later record.
        let sql = "INSERT OR IGNORE INTO known VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?, 0, 0)";
        reader.entries(ranges, worker, |entry, _| {
            worker.count()?;
            let values = rusqlite::params_from_iter(entry.into_values());
            self.scratch.execute(sql, values)
        })
    }

    /// Reads the records that were published since the last look, and marks their features as stale.
    /// Returns whether the topic still had all of them.
    pub(crate) fn catch_up(&mut self, worker: &Worker) -> Result<bool, Fault> {
        let Some(StateReader { state, .. }) = &self.reader else {
            return Ok(true);
        };
        let now = worker.wait(span(&state.connection))?;
        let mut ranges = now.offsets.clone();
        for (partition, range) in &mut ranges {
            let start = self.ends.insert(*partition, range.end).unwrap_or(0);
            if now.id != state.span.id || start < range.start || start > range.end {
                return Ok(false);
            }
            range.start = start;
        }
        let sql = "INSERT INTO known VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?, 0, 1) ON CONFLICT DO UPDATE SET stale = 1";
        state.records(&ranges, worker, |entry, _, _| {
            let values = rusqlite::params_from_iter(entry.into_values());
            self.scratch.execute(sql, values)
        })
    }

    /// Returns what is known about a feature.
    pub(crate) fn get(&self, id: &str) -> Result<Encounter, Fault> {
        let mut found = Encounter::default();
        let sql = format!("SELECT {ENTRY}, met, stale FROM known WHERE id = ?1");
        self.scratch.each(&sql, [id], |entry, more| {
            found = Encounter {
                before: Some(entry),
                is_repeated: number_at(more, 0) == Some(1),
                is_stale: number_at(more, 1) == Some(1),
            };
            Ok(())
        })?;
        Ok(found)
    }

    /// Notes that the input has a feature.
    pub(crate) fn meet(&self, id: &str) -> Result<(), Fault> {
        const MEET: &str =
            "INSERT INTO known VALUES (?1, '', NULL, NULL, 0, 0, 0, NULL, NULL, 1, 0)
          ON CONFLICT DO UPDATE SET met = 1";
        self.scratch.execute(MEET, [id])
    }

    /// Adds a feature that exists, unless something is known about it.
    pub(crate) fn assume(&self, id: &str) -> Result<(), Fault> {
        let sql = "INSERT OR IGNORE INTO known VALUES (?1, '', 0, NULL, 0, 0, 0, NULL, NULL, 0, 0)";
        self.scratch.execute(sql, [id])
    }

    /// Returns how many features the state has that the input has not had, and how many it has.
    pub(crate) fn count_missing(&self) -> Result<(u64, u64), Fault> {
        let count = |filter: &str| {
            let sql = format!("SELECT count(*) FROM known WHERE content NOT NULL {filter}");
            self.scratch.number(&sql, []).map(i64::unsigned_abs)
        };
        Ok((count("AND NOT met")?, count("")?))
    }

    /// Returns at most `most` ids of such features, after an id.
    pub(crate) fn missing(&self, after: &str, most: u32) -> Result<Vec<String>, Fault> {
        let sql = format!(
            "SELECT {ENTRY} FROM known WHERE id > ?1 AND content NOT NULL AND NOT met ORDER BY id LIMIT ?2"
        );
        let entries: Vec<StateEntry> = self.scratch.all(&sql, params![after, most])?;
        Ok(entries.into_iter().map(|entry| entry.feature_id).collect())
    }
}
