//! Reads the tail of a topic, and folds it onto the index of the snapshot.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    ops::Range,
    sync::Arc,
};

use geoclaim_common::{Envelope, Fault, Timestamp, stream::StoredRecord};

use super::CurrentState;
use crate::{
    base::worker::{OrderedWork, Worker},
    parts::{
        BodyDigests, FeatureRow, StateEntry,
        entry::fold,
        sorted::{RowCursor, RowSorter, SortedRows, first_of},
    },
};

/// Number and size of the records that one thread decodes at once.
const BATCH_RECORDS: usize = 1_024;
const BATCH_BYTES: usize = 1 << 20;

/// State whose tail has been read.
#[derive(Debug)]
pub struct StateReader {
    /// The state that it reads.
    pub state: CurrentState,
    /// The changes of the tail, by their feature ids.
    pub(super) tail: SortedRows,
    has_read_all: bool,
    /// No record of the state is later than this time, by the clocks of the publishers.
    pub(crate) latest: Timestamp,
}

/// Finds the last changes of single features. Ask in the order of the ids, so that each part of the
/// index is downloaded once.
pub(crate) struct EntryLookup<'a> {
    reader: &'a StateReader,
    worker: &'a Worker,
    /// Part of the index that was used last, with its number.
    part: Option<(usize, Vec<StateEntry>)>,
    /// Feature that was looked up last, with its changes and the cursor after them.
    last_feature: Option<(String, Vec<StateEntry>, RowCursor)>,
}

/// Entry of a feature in the snapshot, and its records in the tail.
type FeatureChanges = (Option<StateEntry>, Vec<StateEntry>);

impl StateReader {
    /// Reads the tail. Keeps the envelopes that `keeps` accepts, and of the others only the entry.
    /// `visit` can take the envelope from each change, and returns whether the reader keeps the change.
    pub(super) fn open(
        state: CurrentState,
        digests: BodyDigests,
        keeps: impl Fn(&Envelope) -> bool + Send + Sync + 'static,
        mut visit: impl FnMut(&mut FeatureRow) -> Result<bool, Fault>,
        worker: &Worker,
    ) -> Result<Self, Fault> {
        worker.begin("records read");
        worker.count_to(state.tail_records());

        let mut sorter = RowSorter::new(worker);
        let mut latest = state.manifest.latest();
        let has_read_all = state.read_rows(&state.tail(), digests, keeps, worker, |mut row| {
            // The timestamp can come from the clock of the broker.
            let time = row.entry.position.timestamp.max(row.entry.generated_at());
            latest = time.map_or(latest, |time| time.max(latest));
            if visit(&mut row)? {
                sorter.push(&row)?;
            }
            Ok(())
        })?;

        Ok(Self {
            state,
            tail: sorter.finish()?,
            has_read_all,
            latest,
        })
    }

    /// Reads the tail without its envelopes and their digests.
    pub(crate) fn of_entries(state: CurrentState, worker: &Worker) -> Result<Self, Fault> {
        Self::open(state, BodyDigests::Skipped, |_| false, |_| Ok(true), worker)
    }

    /// Reads the tail without its envelopes, for a job that compares their digests.
    pub fn of_digests(state: CurrentState, worker: &Worker) -> Result<Self, Fault> {
        Self::open(
            state,
            BodyDigests::Computed,
            |_| false,
            |_| Ok(true),
            worker,
        )
    }

    /// Returns whether the state is complete, and each record of the tail could be read.
    pub fn is_complete(&self) -> bool {
        self.has_read_all && self.state.is_complete()
    }

    /// Returns the number of ranges of ids: one for each part of the index, and at least one.
    pub(super) fn ranges(&self) -> usize {
        self.state.manifest.index.len().max(1)
    }

    /// Returns the range that has an id.
    pub(super) fn range_of(&self, id: &str) -> usize {
        self.state.manifest.index_part_of(id)
    }

    /// Returns each feature of some ranges, in the order of the ids.
    pub(super) fn changes<'a>(
        &'a self,
        ranges: Range<usize>,
        worker: &'a Worker,
    ) -> Result<impl Iterator<Item = Result<FeatureChanges, Fault>> + 'a, Fault> {
        let index = &self.state.manifest.index;
        let files = index.get(ranges.clone()).unwrap_or_default().to_vec();
        let mut parts = self
            .state
            .snapshots
            .rows::<StateEntry>(files, worker)
            .fuse();
        let first_id = |range: usize| index.get(range)?.first_id.as_deref();
        let from = if ranges.start > 0 {
            first_id(ranges.start)
        } else {
            None
        };
        let end = first_id(ranges.end).map(str::as_bytes);
        let mut tail = self.tail.from(from.unwrap_or_default())?;

        let mut old = VecDeque::new();
        let mut next = move || {
            while old.is_empty()
                && let Some(part) = parts.next()
            {
                old = part?.into();
            }
            let new = tail.key().filter(|id| end.is_none_or(|end| *id < end));
            let first = old.front().map(|old| old.feature_id.as_bytes());
            let Some(order) = first_of(first, new) else {
                return Ok(None);
            };

            let before = if order.is_le() {
                old.pop_front().map(|entry| self.state.adopt(entry))
            } else {
                None
            };
            let records = if order.is_ge()
                && let Some((_, records)) = tail.take_feature()?
            {
                records
            } else {
                Vec::new()
            };
            Ok(Some((before, records)))
        };
        Ok(std::iter::from_fn(move || next().transpose()))
    }

    /// Returns the last change of each feature of some ranges, in the order of the ids.
    pub(super) fn entries_of<'a>(
        &'a self,
        ranges: Range<usize>,
        worker: &'a Worker,
    ) -> Result<impl Iterator<Item = Result<StateEntry, Fault>> + 'a, Fault> {
        Ok(self
            .changes(ranges, worker)?
            .map(|change| {
                worker.count()?;
                let (before, records) = change?;
                Ok(fold(before.as_ref(), records).or(before))
            })
            .filter_map(Result::transpose))
    }

    /// Does the same for all features.
    pub fn entries<'a>(
        &'a self,
        worker: &'a Worker,
    ) -> Result<impl Iterator<Item = Result<StateEntry, Fault>> + 'a, Fault> {
        self.entries_of(0..self.ranges(), worker)
    }

    pub(crate) fn lookup<'a>(&'a self, worker: &'a Worker) -> EntryLookup<'a> {
        EntryLookup {
            reader: self,
            worker,
            part: None,
            last_feature: None,
        }
    }
}

impl EntryLookup<'_> {
    /// Returns the entry of a feature in the snapshot.
    fn in_snapshot(&mut self, id: &str) -> Result<Option<StateEntry>, Fault> {
        let range = self.reader.range_of(id);
        let state = &self.reader.state;
        let entries = match self.part.take().filter(|(number, _)| *number == range) {
            Some((_, entries)) => entries,
            None => {
                let file = state.manifest.index.get(range).into_iter().cloned();
                state
                    .snapshots
                    .rows(file.collect(), self.worker)
                    .next()
                    .transpose()?
                    .unwrap_or_default()
            }
        };

        let (_, entries) = self.part.insert((range, entries));
        let index = entries.binary_search_by(|entry| entry.feature_id.as_str().cmp(id));
        Ok(index.ok().map(|index| state.adopt(entries[index].clone())))
    }

    /// Returns the last change of a feature, wherever it is.
    pub(crate) fn entry(&mut self, id: &str) -> Result<Option<StateEntry>, Fault> {
        let before = self.in_snapshot(id)?;
        Ok(fold(before.as_ref(), self.records_of(id)?.to_vec()).or(before))
    }

    /// Returns the records of a feature in the tail.
    pub(crate) fn records_of(&mut self, id: &str) -> Result<&[StateEntry], Fault> {
        let mut cursor = match self.last_feature.take() {
            Some(last_feature) if last_feature.0 == id => {
                return Ok(&self.last_feature.insert(last_feature).1);
            }
            Some((last, _, cursor)) if *last < *id => cursor,
            _ => self.reader.tail.from(id)?,
        };
        let records = cursor.take_entries(id)?;
        Ok(&self.last_feature.insert((id.to_owned(), records, cursor)).1)
    }
}

impl CurrentState {
    /// Passes the changes in some ranges of the log to `visit`, without digests. Returns whether
    /// all were readable.
    pub(crate) fn entries_in(
        &self,
        ranges: &BTreeMap<i32, Range<i64>>,
        worker: &Worker,
        mut visit: impl FnMut(StateEntry) -> Result<(), Fault>,
    ) -> Result<bool, Fault> {
        self.rows_in(ranges, |_| false, worker, |row| visit(row.entry))
    }

    /// Does the same with the envelopes that `keeps` accepts.
    pub(crate) fn rows_in(
        &self,
        ranges: &BTreeMap<i32, Range<i64>>,
        keeps: impl Fn(&Envelope) -> bool + Send + Sync + 'static,
        worker: &Worker,
        visit: impl FnMut(FeatureRow) -> Result<(), Fault>,
    ) -> Result<bool, Fault> {
        self.read_rows(ranges, BodyDigests::Skipped, keeps, worker, visit)
    }

    /// Does the same, with or without digests.
    pub(super) fn read_rows(
        &self,
        ranges: &BTreeMap<i32, Range<i64>>,
        digests: BodyDigests,
        keeps: impl Fn(&Envelope) -> bool + Send + Sync + 'static,
        worker: &Worker,
        mut visit: impl FnMut(FeatureRow) -> Result<(), Fault>,
    ) -> Result<bool, Fault> {
        let topic = self.connection.topic_name();
        let name = topic.to_owned();
        let decode = Arc::new(move |record| FeatureRow::of_record(&name, record, digests, &keeps));
        let mut decoding = OrderedWork::new(worker);
        let mut decode_batch = |records: Vec<StoredRecord>, is_last: bool| {
            let decode = Arc::clone(&decode);
            decoding.push(move || records.into_iter().filter_map(&*decode).collect::<Vec<_>>());
            while let Some(rows) = decoding.take(is_last)? {
                rows.into_iter().try_for_each(&mut visit)?;
            }
            Ok(())
        };

        let mut records = Vec::new();
        let mut bytes = 0;
        let host = self.connection.place().host()?;
        let is_whole = host.read_ranges(topic, ranges, &mut |record| {
            worker.count()?;
            bytes += record.value.as_ref().map_or(0, |value| value.len());
            records.push(record);
            if records.len() < BATCH_RECORDS && bytes < BATCH_BYTES {
                return Ok(());
            }
            bytes = 0;
            decode_batch(std::mem::take(&mut records), false)
        })?;
        decode_batch(records, true)?;
        Ok(is_whole)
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
            for entry in entries? {
                if entry.content.is_some() {
                    visit(&entry.feature_id);
                }
            }
        }
        Ok(())
    }

    /// Returns the entries of some parts of the index, one part after the other.
    pub(crate) fn index_parts(
        &self,
        numbers: &BTreeSet<usize>,
        worker: &Worker,
    ) -> impl Iterator<Item = Result<Vec<StateEntry>, Fault>> {
        let files = numbers
            .iter()
            .filter_map(|number| self.manifest.index.get(*number).cloned());
        self.snapshots.rows(files.collect(), worker).map(|entries| {
            Ok(entries?
                .into_iter()
                .map(|entry| self.adopt(entry))
                .collect())
        })
    }

    /// Adjusts an entry of the snapshot. A position in an earlier topic is in no partition of this one.
    pub(crate) fn adopt(&self, mut entry: StateEntry) -> StateEntry {
        if !self.is_of_log() {
            entry.position.partition = -1;
        }
        entry
    }
}
