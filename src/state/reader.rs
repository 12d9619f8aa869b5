//! Reads the tail of a topic, and folds it onto the index of the snapshot.

use std::{collections::BTreeMap, ops::Range};

use geoclaim_common::{Envelope, Fault, stream::StoredRecord};
use rusqlite::{params, types::Value};

use super::{
    CurrentState, StateEntry, Worker,
    entry::fold,
    part::FeatureRow,
    place::sort_key,
    scratch::{ENTRY, FEATURE, Scratch, number_at},
};

/// `records` has the changes of the tail. `kept` is the row in `envelopes`, if the job needs it.
fn tables() -> String {
    format!(
        "CREATE TABLE records ({ENTRY}, kept, sort_key, number INTEGER PRIMARY KEY);
         CREATE TABLE envelopes (kept INTEGER PRIMARY KEY, {FEATURE})"
    )
}

/// Envelope of the tail that the reader has kept.
#[derive(Clone, Copy, Debug)]
pub(super) struct KeptEnvelope {
    pub(super) number: i64,
    pub(super) sort_key: i64,
}

/// Record of the tail.
pub(super) type TailRecord = (StateEntry, Option<KeptEnvelope>);

/// State whose tail has been read.
#[derive(Debug)]
pub(crate) struct StateReader {
    pub(crate) state: CurrentState,
    pub(super) scratch: Scratch,
    /// Size of the kept envelopes.
    pub(super) kept_bytes: u64,
    has_read_all: bool,
    /// Part of the index that was used last, with its number.
    cached: Option<(usize, Vec<StateEntry>)>,
}

impl StateReader {
    /// Reads the tail. Keeps the envelopes that `keeps` accepts, and of the others only the entry.
    pub(super) fn open(
        state: CurrentState,
        keeps: impl Fn(&Envelope) -> bool,
        worker: &Worker,
    ) -> Result<Self, Fault> {
        let scratch = Scratch::open()?;
        scratch.script(&tables())?;
        worker.begin("records read");
        let (mut number, mut kept_bytes) = (0_i64, 0);
        let has_read_all = state.records(&state.tail(), worker, |entry, envelope, record| {
            number += 1;
            let key = envelope.filter(|found| keeps(found)).map(sort_key);
            if let (Some(key), Some(value)) = (key, &record.value) {
                kept_bytes += value.len() as u64;
                let text = String::from_utf8_lossy(value).into_owned();
                let mut values = vec![number.into(), text.into(), key.into()];
                let bbox = envelope.and_then(|envelope| envelope.bbox);
                values.extend((0..4).map(|at| bbox.map(|bbox| bbox.to_array()[at]).into()));
                scratch.insert("envelopes", values)?;
            }
            let mut values = entry.into_values();
            values.extend([key.map(|_| number).into(), key.into(), Value::from(number)]);
            scratch.insert("records", values)
        })?;
        // With all columns, so that a scan in the order of the ids reads the file sequentially.
        scratch.script(&format!(
            "CREATE INDEX records_by_id ON records (id, number, {ENTRY}, kept, sort_key)"
        ))?;
        Ok(Self {
            state,
            scratch,
            kept_bytes,
            has_read_all,
            cached: None,
        })
    }

    /// Reads the tail without its envelopes.
    pub(crate) fn of_entries(state: CurrentState, worker: &Worker) -> Result<Self, Fault> {
        Self::open(state, |_| false, worker)
    }

    /// Returns whether the state is complete, and each record of the tail could be read.
    pub(crate) fn is_complete(&self) -> bool {
        self.has_read_all && self.state.is_complete()
    }

    /// Returns the number of ranges of ids: one for each part of the index, and at least one.
    pub(super) fn ranges(&self) -> usize {
        self.state.manifest.index.len().max(1)
    }

    /// Returns the range that has an id.
    pub(super) fn range_of(&self, id: &str) -> usize {
        let index = &self.state.manifest.index;
        let later = index.partition_point(|part| part.first_id.as_deref() <= Some(id));
        later.saturating_sub(1)
    }

    /// Passes each feature of some ranges to `visit`, in the order of the ids. The second argument is
    /// `None` unless the tail has changed the feature.
    pub(super) fn entries(
        &self,
        ranges: Range<usize>,
        worker: &Worker,
        mut visit: impl FnMut(StateEntry, Option<Option<KeptEnvelope>>) -> Result<(), Fault>,
    ) -> Result<(), Fault> {
        let index = &self.state.manifest.index;
        let files = index.get(ranges.clone()).unwrap_or_default().to_vec();
        let mut parts = self.state.snapshots.rows::<StateEntry>(files, worker);
        let first_id = |range: usize| index.get(range)?.first_id.as_deref();
        for range in ranges {
            let old = parts.next().transpose()?.unwrap_or_default();
            let mut old = old.into_iter().map(|old| self.state.adopt(old)).peekable();
            let from = first_id(range).filter(|_| range > 0).unwrap_or_default();
            self.tail(from, first_id(range + 1), |id, records| {
                while let Some(entry) = old.next_if(|entry| *entry.feature_id < *id) {
                    visit(entry, None)?;
                }
                let before = old.next_if(|entry| entry.feature_id == id);
                match (fold(before.as_ref(), records), before) {
                    (Some((entry, kept)), _) => visit(entry, Some(kept)),
                    (None, before) => before.map_or(Ok(()), |entry| visit(entry, None)),
                }
            })?;
            old.try_for_each(|entry| visit(entry, None))?;
        }
        Ok(())
    }

    /// Passes the records of each feature to `visit`, for the ids from `from` to before `to`.
    pub(super) fn tail(
        &self,
        from: &str,
        to: Option<&str>,
        mut visit: impl FnMut(&str, Vec<TailRecord>) -> Result<(), Fault>,
    ) -> Result<(), Fault> {
        // SQLite sorts a blob after every text.
        let sql = format!(
            "SELECT {ENTRY}, kept, sort_key FROM records WHERE id >= ?1 AND id < coalesce(?2, x'00') ORDER BY id, number"
        );
        let (mut id, mut records) = (String::new(), Vec::new());
        self.scratch
            .each(&sql, params![from, to], |entry: StateEntry, more| {
                if entry.feature_id != id {
                    if !records.is_empty() {
                        visit(&id, std::mem::take(&mut records))?;
                    }
                    id.clone_from(&entry.feature_id);
                }
                let kept = number_at(more, 0).zip(number_at(more, 1));
                let kept = kept.map(|(number, sort_key)| KeptEnvelope { number, sort_key });
                records.push((entry, kept));
                Ok(())
            })?;
        match records.is_empty() {
            true => Ok(()),
            false => visit(&id, records),
        }
    }

    /// Returns the entry of a feature in the snapshot. Ask in the order of the ids, so that each part
    /// is downloaded once.
    pub(super) fn in_snapshot(
        state: &CurrentState,
        cached: &mut Option<(usize, Vec<StateEntry>)>,
        (range, id): (usize, &str),
        worker: &Worker,
    ) -> Result<Option<StateEntry>, Fault> {
        let entries = match cached.take().filter(|(cached, _)| *cached == range) {
            Some((_, entries)) => entries,
            None => {
                let file = Vec::from_iter(state.manifest.index.get(range).cloned());
                let part = state.snapshots.rows(file, worker).next();
                part.transpose()?.unwrap_or_default()
            }
        };
        let (_, entries) = cached.insert((range, entries));
        let at = entries.binary_search_by(|entry| entry.feature_id.as_str().cmp(id));
        Ok(at.ok().map(|at| state.adopt(entries[at].clone())))
    }

    /// Returns the last change of a feature, wherever it is. Ask in the order of the ids.
    pub(crate) fn entry(&mut self, id: &str, worker: &Worker) -> Result<Option<StateEntry>, Fault> {
        let place = (self.range_of(id), id);
        let before = Self::in_snapshot(&self.state, &mut self.cached, place, worker)?;
        let records = self.records_of(id)?.into_iter().map(|record| (record, ()));
        let after = fold(before.as_ref(), records.collect());
        Ok(after.map(|(entry, ())| entry).or(before))
    }

    /// Returns the records of a feature in the tail.
    pub(crate) fn records_of(&self, id: &str) -> Result<Vec<StateEntry>, Fault> {
        let sql = format!("SELECT {ENTRY} FROM records WHERE id = ?1 ORDER BY number");
        self.scratch.all(&sql, [id])
    }

    /// Passes the last change of every feature to `visit`.
    pub(crate) fn each_entry(
        &self,
        worker: &Worker,
        mut visit: impl FnMut(StateEntry) -> Result<(), Fault>,
    ) -> Result<(), Fault> {
        self.entries(0..self.ranges(), worker, |entry, _| visit(entry))
    }

    /// Returns the row of an entry whose envelope was kept.
    pub(super) fn row(&self, entry: StateEntry, kept: i64) -> Result<Option<FeatureRow>, Fault> {
        let sql =
            format!("SELECT ?, ?, ?, ?, ?, ?, ?, ?, ?, {FEATURE} FROM envelopes WHERE kept = ?");
        let values = entry.into_values().into_iter().chain([kept.into()]);
        let rows = self.scratch.all(&sql, rusqlite::params_from_iter(values));
        rows.map(|mut rows| rows.pop())
    }
}

impl CurrentState {
    /// Passes the changes in some ranges of the log to `visit`. Returns whether all were readable.
    pub(crate) fn records(
        &self,
        ranges: &BTreeMap<i32, Range<i64>>,
        worker: &Worker,
        mut visit: impl FnMut(StateEntry, Option<&Envelope>, &StoredRecord) -> Result<(), Fault>,
    ) -> Result<bool, Fault> {
        let (place, topic) = (self.connection.place(), self.connection.topic_name());
        place.read_ranges(topic, ranges, &mut |record| {
            worker.count()?;
            StateEntry::of_record(topic, &record).map_or(Ok(()), |(entry, envelope)| {
                visit(entry, envelope.as_ref(), &record)
            })
        })
    }

    /// Passes the id of each feature that exists in the snapshot to `visit`.
    #[cfg(feature = "kafka")]
    pub(crate) fn each_id(
        &self,
        worker: &Worker,
        mut visit: impl FnMut(&str),
    ) -> Result<(), Fault> {
        for entries in self
            .snapshots
            .rows::<StateEntry>(self.manifest.index.clone(), worker)
        {
            let existing = entries?.into_iter().filter(|entry| entry.content.is_some());
            existing.for_each(|entry| visit(&entry.feature_id));
        }
        Ok(())
    }

    /// Adjusts an entry of the snapshot. A position in an earlier topic is in no partition of this one.
    pub(super) fn adopt(&self, mut entry: StateEntry) -> StateEntry {
        if !self.is_of_log() {
            entry.position.partition = -1;
        }
        entry
    }
}
