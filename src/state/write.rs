//! Writes the next snapshot: merges the sorted tail into the parts of the last one.
//!
//! The envelopes of the tail are sorted only once, by their place. Writing the index then shows which
//! rows are outdated. It leaves a *verdict* for each place of a feature that has more than one row.

use std::collections::{BTreeMap, BTreeSet};

use geoclaim_common::{Clock as _, Digest, Fault, Timestamp, clock::SystemClock, order};
use geoclaim_producer::identity::new_run;
use tokio::task::JoinSet;

use super::{
    CurrentState, FeatureRow, Manifest, Snapshots, StateEntry, StateReader, Worker,
    entry::{fold, number_of},
    manifest::PartFile,
    part::{self, PartRow},
    place::{class_of, enlarged},
    snapshots::TRANSFERS,
    sorted::{RowCursor, RowSorter, SortedRows},
};
use crate::topics::blocking;

/// Number of parts with envelopes that a large snapshot has. A region reads whole parts, so more of
/// them save bytes, and cost requests.
const PARTS: u64 = 1_500;

/// Least and most bytes of envelopes in a part.
const PART_BYTES: (u64, u64) = (128 << 10, 8 << 20);

/// Number of parts of a large index.
const INDEX_PARTS: u64 = 250;

/// Least and most rows in a part of the index.
const INDEX_ROWS: (u64, u64) = (1_024, 32_768);

/// Writes a snapshot of the state. Returns `None` if another writer has taken its number.
///
/// `declares_complete` says that the state has all features, whatever the topic has lost.
pub(super) fn write(
    state: CurrentState,
    declares_complete: bool,
    worker: &Worker,
) -> Result<Option<Manifest>, Fault> {
    let (mut envelopes, mut tail_bytes) = (RowSorter::new(worker), 0);
    let take_envelope = |row: &mut FeatureRow| {
        if row.has_envelope() {
            tail_bytes += row.envelope.len() as u64;
            envelopes.push_as(&place_of(&row.entry), Some(row))?;
        }
        (row.envelope, row.bbox) = Default::default();
        Ok(())
    };
    let reader = StateReader::open_with(state, |_| true, take_envelope, worker)?;
    let envelopes = envelopes.finish()?;
    let state = &reader.state;
    let number = state.list.numbers.last().map_or(1, |last| last + 1);
    let folder = format!("{number}-{}", &new_run()[24..]);
    let files = |kind| PartUploads {
        snapshots: state.snapshots.clone(),
        prefix: format!("{folder}/{kind}"),
        uploads: JoinSet::new(),
        written: BTreeMap::new(),
        worker,
    };
    let (now, offsets) = (SystemClock.now(), state.span.ends());
    let mut forgotten = state.manifest.forgotten.clone();
    forgotten.retain(|_, _| state.is_of_log());
    let (index, verdicts) = write_index(&reader, files("index"), now, &mut forgotten)?;
    let most_bytes = state.manifest.envelope_bytes.max(tail_bytes) / PARTS;
    let new = EnvelopeParts {
        files: files("features"),
        verdicts: verdicts.from("")?,
        most_bytes: most_bytes.clamp(PART_BYTES.0, PART_BYTES.1),
        rows: Vec::new(),
        bytes: (0, 0),
    };
    let (parts, envelope_bytes) = new.write(state, envelopes.from("")?)?;
    let complete = declares_complete || reader.is_complete();
    let is_continued = reader.is_complete()
        && state.has_same_partitions()
        && state.list.numbers.contains(&state.manifest.number);
    let (place, topic) = (state.connection.place(), state.connection.topic_name());
    let manifest = Manifest {
        number,
        topic_id: state.span.id.clone(),
        last_records: place.last_records(topic, &state.span, &offsets)?,
        offsets,
        forgotten,
        complete,
        epoch: match complete && !is_continued {
            // Numbers begin anew in a store that was emptied. Short enough for any reader of JSON.
            true => number_of(folder.as_bytes()).unsigned_abs() >> 16 | 1,
            false => state.manifest.epoch,
        },
        written_ms: now.as_millis(),
        envelope_bytes,
        parts,
        index,
    };
    let is_first = worker.wait(state.snapshots.commit(&manifest))?;
    Ok(is_first.then_some(manifest))
}

/// Returns the key by which the parts with envelopes are sorted.
fn place_of(entry: &StateEntry) -> Vec<u8> {
    [&entry.sort_key.to_be_bytes(), entry.feature_id.as_bytes()].concat()
}

/// Writes the index. Also returns the verdicts by [`place_of`]: the last change if its row is there, and
/// otherwise only the key. Notes in `forgotten` the deletions that are too old by `now`.
fn write_index(
    reader: &StateReader,
    mut files: PartUploads<'_>,
    now: Timestamp,
    forgotten: &mut BTreeMap<i32, i64>,
) -> Result<(Vec<PartFile>, SortedRows), Fault> {
    let (state, worker) = (&reader.state, files.worker);
    let most = (state.manifest.features() + state.tail_records()) / INDEX_PARTS;
    let most = most.clamp(INDEX_ROWS.0, INDEX_ROWS.1);
    let mut is_forgotten = |entry: &StateEntry| {
        let at = entry.position;
        let is_forgotten = entry.content.is_none() && order::is_forgotten(at.timestamp, now);
        if is_forgotten && at.partition >= 0 {
            let end = forgotten.entry(at.partition).or_default();
            *end = (at.offset + 1).max(*end);
        }
        is_forgotten
    };
    let (mut verdicts, mut rows) = (RowSorter::new(worker), Vec::new());
    let mut end_part = |rows: Vec<StateEntry>| match rows.first() {
        Some(first) => files.put(Some(first.feature_id.clone()), None, rows),
        None => Ok(()),
    };
    worker.begin("features indexed");
    for change in reader.changes(0..reader.ranges(), worker)? {
        let (before, records) = change?;
        worker.count()?;
        let mut places = BTreeSet::new();
        if records.len() + usize::from(before.is_some()) > 1 {
            let all = before.iter().chain(&records);
            places.extend(all.filter(|entry| entry.content.is_some()).map(place_of));
        }
        let after = fold(before.as_ref(), records);
        let last = after.or_else(|| before.filter(|entry| !is_forgotten(entry)));
        for place in places {
            let is_there = |last: &StateEntry| last.content.is_some() && place_of(last) == place;
            let row = last.clone().filter(is_there).map(FeatureRow::from);
            verdicts.push_as(&place, row.as_ref())?;
        }
        rows.extend(last);
        if rows.len() as u64 >= most {
            end_part(std::mem::take(&mut rows))?;
        }
    }
    end_part(rows)?;
    Ok((files.finish()?, verdicts.finish()?))
}

/// Cuts sorted rows into parts.
struct EnvelopeParts<'w> {
    files: PartUploads<'w>,
    verdicts: RowCursor,
    most_bytes: u64,
    rows: Vec<FeatureRow>,
    /// Size of the envelopes in `rows`, and of all.
    bytes: (u64, u64),
}

impl EnvelopeParts<'_> {
    /// Writes the envelopes of the last snapshot and of the tail. Returns their parts and their size.
    fn write(
        mut self,
        state: &CurrentState,
        mut tail: RowCursor,
    ) -> Result<(Vec<PartFile>, u64), Fault> {
        let worker = self.files.worker;
        worker.begin("features written to the snapshot");
        for rows in state.snapshots.rows(state.manifest.parts.clone(), worker) {
            let rows: Vec<FeatureRow> = rows?;
            for row in rows {
                let place = place_of(&row.entry);
                while tail.key().is_some_and(|key| *key < *place) {
                    tail.take()?.map_or(Ok(()), |row| self.offer(row))?;
                }
                let entry = state.adopt(row.entry);
                self.offer(FeatureRow { entry, ..row })?;
            }
        }
        while let Some(row) = tail.take()? {
            self.offer(row)?;
        }
        self.end_part()?;
        Ok((self.files.finish()?, self.bytes.1))
    }

    /// Adds a row, unless a verdict is against it.
    fn offer(&mut self, row: FeatureRow) -> Result<(), Fault> {
        if self.verdicts.key().is_none() {
            return self.push(row);
        }
        let place = place_of(&row.entry);
        self.verdicts.skip_to(&place)?;
        if self.verdicts.key() != Some(&place) {
            return self.push(row);
        }
        let is_of_row = |last: &StateEntry| last.is_same_record(&row.entry);
        match self
            .verdicts
            .row()?
            .map(|last| last.entry)
            .filter(is_of_row)
        {
            Some(entry) => self.push(FeatureRow { entry, ..row }),
            None => Ok(()),
        }
    }

    fn push(&mut self, row: FeatureRow) -> Result<(), Fault> {
        let class = self.rows.last().map(|last| class_of(last.entry.sort_key));
        if self.bytes.0 >= self.most_bytes || class != Some(class_of(row.entry.sort_key)) {
            self.end_part()?;
        }
        let bytes = row.envelope.len() as u64;
        self.bytes = (self.bytes.0 + bytes, self.bytes.1 + bytes);
        self.rows.push(row);
        self.files.worker.count()
    }

    fn end_part(&mut self) -> Result<(), Fault> {
        let rows = std::mem::take(&mut self.rows);
        self.bytes.0 = 0;
        let enlarge = |part, row: &FeatureRow| enlarged(part, row.entry.sort_key, row.bbox);
        match rows.is_empty() {
            true => Ok(()),
            false => self.files.put(None, rows.iter().fold(None, enlarge), rows),
        }
    }
}

/// Encodes and uploads the parts of one kind, several at the same time.
struct PartUploads<'w> {
    snapshots: Snapshots,
    /// Start of their keys.
    prefix: String,
    uploads: JoinSet<Result<(usize, PartFile), Fault>>,
    written: BTreeMap<usize, PartFile>,
    worker: &'w Worker,
}

impl PartUploads<'_> {
    fn put(
        &mut self,
        first_id: Option<String>,
        bbox: Option<[f64; 4]>,
        rows: Vec<impl PartRow>,
    ) -> Result<(), Fault> {
        self.wait_for(TRANSFERS - 1)?;
        let at = self.written.len() + self.uploads.len();
        let key = format!("{}-{at:05}.parquet", self.prefix);
        let encode = move || {
            let file = part::encode(&rows)
                .map_err(|error| Fault::unavailable(format!("cannot write {key}: {error}")))?;
            let part = PartFile {
                key,
                rows: rows.len() as u64,
                bytes: file.len() as u64,
                sha256: Digest::of(&file).to_string(),
                bbox,
                first_id,
            };
            Ok((part, file))
        };
        let snapshots = self.snapshots.clone();
        let upload = async move {
            let (part, file) = blocking(encode).await?;
            snapshots.put(part.key.clone(), file).await?;
            Ok((at, part))
        };
        self.uploads.spawn_on(upload, &self.worker.runtime);
        Ok(())
    }

    /// Returns the parts in their order, once all are in the store.
    fn finish(mut self) -> Result<Vec<PartFile>, Fault> {
        self.wait_for(0)?;
        Ok(self.written.into_values().collect())
    }

    /// Waits until at most `most` uploads are unfinished.
    fn wait_for(&mut self, most: usize) -> Result<(), Fault> {
        while self.uploads.len() > most {
            self.written.extend(self.worker.wait(async {
                let ended = self.uploads.join_next().await.transpose();
                let part = ended.map_err(|error| Fault::unavailable(error.to_string()))?;
                part.transpose()
            })?);
        }
        Ok(())
    }
}
