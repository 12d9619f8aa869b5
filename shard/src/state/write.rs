//! Writes the next snapshot: merges the sorted tail into the parts of the last one.
//!
//! The envelopes of the tail are sorted only once, by their spatial keys. Writing the index then shows
//! which rows are outdated. For a feature with several rows, it leaves a *verdict* under each of their
//! keys, which says whether a row with that key is the current one.

use std::collections::{BTreeMap, BTreeSet};

use geoclaim_common::{
    Clock as _, Fault, Timestamp,
    clock::{SystemClock, new_run},
    fault::unless_refused,
};

use super::{CurrentState, StateReader, forgetting::next_entry};
use crate::{
    base::{number::number_of, worker::Worker},
    parts::{
        BodyDigests, FeatureRow, Manifest, StateEntry, UploadQueue,
        manifest::PartFile,
        part,
        sorted::{RowCursor, RowSorter, SortedRows},
        uploads::{PartUploads, SpatialCutter, part_bytes, snapshot_index_rows, spatial_key},
    },
    topics::partitioning::partition_of_key,
};

/// Writes a snapshot of the state. Returns `None` if another writer has taken its number.
///
/// `declares_complete` says that the state has all features, whatever the topic has lost.
pub(super) fn write(
    state: CurrentState,
    declares_complete: bool,
    worker: &Worker,
) -> Result<Option<Manifest>, Fault> {
    let mut envelopes = RowSorter::new(worker);
    let mut tail_bytes = 0;
    let mut latest_event = Some(state.manifest.latest());
    let partitions = state.span.offsets.len();
    let mut has_misplaced = false;
    let take_envelope = |row: &mut FeatureRow| {
        let expected = partition_of_key(row.entry.feature_id.as_bytes(), partitions);
        has_misplaced |= row.entry.position.partition != expected;
        latest_event = latest_event.max(row.entry.generated_at());
        if row.has_envelope() {
            tail_bytes += row.envelope.len() as u64;
            envelopes.push_as(&spatial_key(&row.entry), Some(row))?;
        }
        row.drop_envelope();
        Ok(true)
    };
    let reader = StateReader::open(
        state,
        BodyDigests::Computed,
        |_| true,
        take_envelope,
        worker,
    )?;
    let envelopes = envelopes.finish()?;

    let state = &reader.state;
    let number = state.list.numbers.last().map_or(1, |last| last + 1);
    // The random end of a UUID gives two writers with the same number different folders.
    let folder = format!("{number}-{}", &new_run()[24..]);
    let prefix = |kind| Some(format!("{folder}/{kind}"));
    let mut uploads = UploadQueue::new(worker);

    let now = SystemClock.now();
    let offsets = state.span.ends();
    let mut forgotten = if state.is_of_log() {
        state.manifest.forgotten.clone()
    } else {
        BTreeMap::new()
    };
    let files = PartUploads::new(&state.snapshots, prefix("index"), &mut uploads);
    let (index, verdicts) = write_index(&reader, files, now, &mut forgotten)?;

    let most_bytes = part_bytes(state.manifest.envelope_bytes.max(tail_bytes));
    let files = PartUploads::new(&state.snapshots, prefix("features"), &mut uploads);
    let mut new = EnvelopeParts {
        parts: SpatialCutter::new(files, most_bytes),
        verdicts: verdicts.from("")?,
        body_bytes: 0,
    };
    new.write(state, envelopes.from("")?)?;
    let body_bytes = new.body_bytes;
    let (parts, envelope_bytes) = new.parts.finish()?;
    uploads.finish()?;

    let complete = declares_complete || reader.is_complete();
    // An epoch is random, because the numbers of snapshots begin anew in a store that was emptied. It has
    // 48 bits, which any reader of JSON keeps exact.
    // The lowest bit is set, because the epoch 0 belongs to a state that was never repaired.
    let unused = complete.then(|| number_of(folder.as_bytes()).unsigned_abs() >> 16 | 1);
    let (epoch, epoch_before_partitions) =
        next_epochs(state, reader.is_complete(), has_misplaced, unused);
    let manifest = Manifest {
        number,
        topic_id: state.span.id.clone(),
        last_records: state.connection.place().last_records(
            state.connection.topic_name(),
            &state.span,
            &offsets,
        )?,
        offsets,
        forgotten,
        complete,
        epoch,
        epoch_before_partitions,
        written_ms: now.as_millis(),
        latest_ms: latest_event
            .filter(|time| *time > now)
            .map(Timestamp::as_millis),
        envelope_bytes,
        body_bytes,
        parts,
        has_values: true,
        index,
    };

    // An erase can have freed the number again, by deleting the snapshot that had taken it.
    let listed = unless_refused(worker.wait(state.snapshots.list()))?;
    let is_first =
        listed.numbers.last() < Some(&number) && worker.wait(state.snapshots.commit(&manifest))?;
    if !is_first {
        // The parts can have values that an erase has deleted meanwhile. Without the permission, a sweep deletes them.
        let _ = worker.wait(
            state
                .snapshots
                .delete_parts(&state.snapshots.below(&folder)),
        );
    }
    Ok(is_first.then_some(manifest))
}

/// Returns the epoch of the next snapshot, and its epoch before added partitions.
///
/// `has_all` says that the state is complete and was read whole, and `has_misplaced` that the tail has
/// a record outside the partition of its key. Only a complete snapshot has an `unused` epoch to begin.
fn next_epochs(
    state: &CurrentState,
    has_all: bool,
    has_misplaced: bool,
    unused: Option<u64>,
) -> (u64, Option<u64>) {
    let numbers = &state.list.numbers;
    let is_repair = !has_all || numbers.last().unwrap_or(&0) != &state.manifest.number;
    let new = unused.unwrap_or(state.manifest.epoch);
    if is_repair && has_misplaced {
        // For some seconds, a writer uses a recreated topic with the partitions of the old one. To
        // a reader, that is the same as added partitions.
        (new, Some(new))
    } else if !has_all || !numbers.contains(&state.manifest.number) {
        (new, None)
    } else if state.has_same_partitions() {
        (state.manifest.epoch, state.epoch_before_partitions())
    } else {
        (new, state.epoch_before_partitions())
    }
}

/// Writes the index. Also returns the verdicts by [`spatial_key`]: the last change if its row is there, and
/// otherwise only the key. Notes in `forgotten` the deletions that are too old by `now`.
fn write_index(
    reader: &StateReader,
    mut files: PartUploads<'_, '_>,
    now: Timestamp,
    forgotten: &mut BTreeMap<i32, i64>,
) -> Result<(Vec<PartFile>, SortedRows), Fault> {
    let state = &reader.state;
    let worker = files.worker();
    let rows_per_part = snapshot_index_rows(state.manifest.features() + state.tail_records());
    let mut verdicts = RowSorter::new(worker);
    let mut rows = Vec::new();
    let mut end_part = |rows: Vec<StateEntry>| match rows.first() {
        Some(first) => files.put(
            PartFile::of_index(&first.feature_id),
            size_of_val(&rows[..]),
            || Ok(rows),
            part::encode,
        ),
        None => Ok(()),
    };

    let with_values = reader.entries_with_values(worker)?;
    let mut with_values = with_values.from("")?;
    worker.begin("features indexed");
    for change in reader.changes(0..reader.ranges(), worker)? {
        let (mut before, records) = change?;
        worker.count()?;
        if let Some(before) = &mut before
            && before.values.is_none()
        {
            before.values = with_values
                .take_entries(&before.feature_id)?
                .pop()
                .and_then(|entry| entry.values);
        }

        // A feature with several changes can have envelopes at several spatial keys. Each key gets
        // a verdict, so that only the envelope of the last change stays.
        let mut keys = BTreeSet::new();
        if records.len() + usize::from(before.is_some()) > 1 {
            keys.extend(
                before
                    .iter()
                    .chain(&records)
                    .filter(|entry| entry.content.is_some())
                    .map(spatial_key),
            );
        }
        let last = next_entry(before, records, now, forgotten);
        for key in keys {
            let row = last
                .clone()
                .filter(|last| last.content.is_some() && spatial_key(last) == key)
                .map(FeatureRow::from);
            verdicts.push_as(&key, row.as_ref())?;
        }

        rows.extend(last);
        if rows.len() as u64 >= rows_per_part {
            end_part(std::mem::take(&mut rows))?;
        }
    }

    end_part(rows)?;
    Ok((files.finish()?, verdicts.finish()?))
}

/// Merges sorted rows into parts.
struct EnvelopeParts<'q, 'w> {
    parts: SpatialCutter<'q, 'w>,
    verdicts: RowCursor,
    /// Stored size of the bodies of the rows so far.
    body_bytes: u64,
}

impl EnvelopeParts<'_, '_> {
    /// Writes the envelopes of the last snapshot and of the tail.
    fn write(&mut self, state: &CurrentState, mut tail: RowCursor) -> Result<(), Fault> {
        let worker = self.parts.worker();
        worker.begin("features written to the snapshot");
        for rows in state
            .snapshots
            .rows::<FeatureRow>(state.manifest.parts.clone(), worker)
        {
            for row in rows? {
                let key = spatial_key(&row.entry);
                while tail.key().is_some_and(|next| *next < *key) {
                    if let Some(row) = tail.take()? {
                        self.offer(row)?;
                    }
                }
                let entry = state.adopt(row.entry);
                self.offer(FeatureRow { entry, ..row })?;
            }
        }

        while let Some(row) = tail.take()? {
            self.offer(row)?;
        }
        Ok(())
    }

    fn push(&mut self, row: FeatureRow) -> Result<(), Fault> {
        self.body_bytes = self.body_bytes.saturating_add(row.body_bytes());
        self.parts.push(row)
    }

    /// Adds a row, unless a verdict is against it.
    fn offer(&mut self, row: FeatureRow) -> Result<(), Fault> {
        if self.verdicts.key().is_none() {
            return self.push(row);
        }
        let key = spatial_key(&row.entry);
        self.verdicts.skip_to(&key)?;
        if self.verdicts.key() != Some(&key) {
            return self.push(row);
        }

        if let Some(FeatureRow { entry, .. }) = self.verdicts.row()?
            && entry.is_same_record(&row.entry)
        {
            self.push(FeatureRow { entry, ..row })?;
        }
        Ok(())
    }
}

#[cfg(all(test, feature = "kafka"))]
mod tests {
    use super::*;
    use crate::state::ListedLog;

    const OLD: u64 = 3;
    const NEW: u64 = 5;

    fn state() -> CurrentState {
        let mut state = ListedLog::new(2).now;
        state.manifest.number = 1;
        state.manifest.epoch = OLD;
        state.list.numbers = vec![1];
        state
    }

    #[test]
    fn another_partitioner_alone_begins_no_epoch() {
        assert_eq!(next_epochs(&state(), true, false, Some(NEW)), (OLD, None));
        assert_eq!(next_epochs(&state(), true, true, Some(NEW)), (OLD, None));
    }

    #[test]
    fn added_partitions_begin_an_epoch_that_knows_the_one_before() {
        let mut state = state();
        state.span.offsets.insert(2, 0..0);
        let epochs = next_epochs(&state, true, false, Some(NEW));
        assert_eq!(epochs, (NEW, Some(OLD)));
    }

    #[test]
    fn a_gap_begins_an_epoch_once_the_state_is_complete_again() {
        assert_eq!(next_epochs(&state(), false, false, None), (OLD, None));
        assert_eq!(next_epochs(&state(), false, false, Some(NEW)), (NEW, None));
    }

    #[test]
    fn misplaced_records_of_a_repair_count_as_added_partitions() {
        let mut state = state();
        let epochs = (NEW, Some(NEW));
        assert_eq!(next_epochs(&state, false, true, Some(NEW)), epochs);
        state.list.numbers.push(2);
        assert_eq!(next_epochs(&state, true, true, Some(NEW)), epochs);
    }
}
