//! Rows in temporary files, which keep the memory of a job independent of the number of features.

use std::{cmp::Ordering, io};

use bytes::{Buf as _, BufMut as _, Bytes};
use geoclaim_common::{
    Fault, Timestamp,
    sort::{RecordCursor, SortedRecords, Sorter},
    stream::LogPosition,
};

use super::{FeatureRow, StateEntry};
use crate::base::worker::Worker;

/// Collects rows, and returns them in the order of their keys. A key can also stand without a row.
#[derive(Debug)]
pub struct RowSorter(Sorter);

/// Rows of a part in one buffer, on their way to the thread that encodes them.
#[derive(Default)]
pub(crate) struct PackedRows {
    bytes: Vec<u8>,
    lengths: Vec<usize>,
}

impl PackedRows {
    pub(crate) fn push(&mut self, row: &FeatureRow) {
        let start = self.bytes.len();
        row.write(&mut self.bytes);
        self.lengths.push(self.bytes.len() - start);
    }

    pub(crate) fn count(&self) -> u64 {
        self.lengths.len() as u64
    }

    /// Returns the rows, and leaves room for about as many.
    pub(crate) fn take(&mut self) -> Self {
        let next = Self {
            bytes: Vec::with_capacity(self.bytes.len() * 9 / 8),
            lengths: Vec::new(),
        };
        std::mem::replace(self, next)
    }

    /// Returns the rows, whose envelopes share the buffer.
    pub(crate) fn unpack(self) -> Result<Vec<FeatureRow>, Fault> {
        let all = Bytes::from(self.bytes);
        let mut rest = &all[..];
        let mut rows = Vec::with_capacity(self.lengths.len());
        for length in self.lengths {
            let row = rest.split_off(..length).unwrap_or_default();
            rows.push(
                FeatureRow::read(row, |envelope| all.slice_ref(envelope)).ok_or_else(damaged)?,
            );
        }
        Ok(rows)
    }
}

impl RowSorter {
    /// Begins without rows, in the spool of the worker.
    pub fn new(worker: &Worker) -> Self {
        Self(Sorter::new(worker.spool()))
    }

    /// Adds a row under its feature id.
    pub fn push(&mut self, row: &FeatureRow) -> Result<(), Fault> {
        self.push_as(row.entry.feature_id.as_bytes(), Some(row))
    }

    pub(crate) fn push_as(&mut self, key: &[u8], row: Option<&FeatureRow>) -> Result<(), Fault> {
        self.0
            .push(key, |to| {
                if let Some(row) = row {
                    row.write(to);
                }
            })
            .map_err(failed)
    }

    /// Ends the input.
    pub fn finish(self) -> Result<SortedRows, Fault> {
        self.0.finish().map(SortedRows).map_err(failed)
    }
}

/// The result of a [`RowSorter`], which can be read several times.
#[derive(Clone, Debug)]
pub struct SortedRows(SortedRecords);

impl SortedRows {
    /// Returns all rows, in the order of their keys.
    pub fn all(&self) -> Result<impl Iterator<Item = Result<FeatureRow, Fault>> + use<>, Fault> {
        let mut cursor = self.from("")?;
        Ok(std::iter::from_fn(move || cursor.take().transpose()))
    }

    /// Returns a cursor at the first key that is not below `key`.
    pub fn from(&self, key: &str) -> Result<RowCursor, Fault> {
        self.0.from(key.as_bytes()).map(RowCursor).map_err(failed)
    }
}

/// A position in [`SortedRows`].
#[derive(Debug)]
pub struct RowCursor(RecordCursor);

impl RowCursor {
    /// Returns the next key; `None` at the end.
    pub fn key(&self) -> Option<&[u8]> {
        self.0.record().map(|(key, _)| key)
    }

    /// Returns the row of the next key, if it has one.
    pub(crate) fn row(&self) -> Result<Option<FeatureRow>, Fault> {
        self.0
            .record()
            .filter(|(_, value)| !value.is_empty())
            .map(|(_, value)| FeatureRow::read(value, Bytes::copy_from_slice).ok_or_else(damaged))
            .transpose()
    }

    /// Does the same, and moves past that key.
    pub fn take(&mut self) -> Result<Option<FeatureRow>, Fault> {
        let row = self.row()?;
        self.0.advance().map_err(failed)?;
        Ok(row)
    }

    /// Moves past the keys below `key`.
    pub(crate) fn skip_to(&mut self, key: &[u8]) -> Result<(), Fault> {
        while self.key().is_some_and(|next| next < key) {
            self.0.advance().map_err(failed)?;
        }
        Ok(())
    }

    /// Moves past a feature id, and returns the entries of its rows. A feature can have too many
    /// envelopes for memory.
    pub(crate) fn take_entries(&mut self, id: &str) -> Result<Vec<StateEntry>, Fault> {
        self.skip_to(id.as_bytes())?;
        let mut entries = Vec::with_capacity(1);
        while let Some((_, mut value)) = self.0.record().filter(|(key, _)| *key == id.as_bytes()) {
            entries.push(StateEntry::read(&mut value).ok_or_else(damaged)?);
            self.0.advance().map_err(failed)?;
        }
        Ok(entries)
    }

    /// Does the same for the next feature id, and also returns that; `None` at the end.
    pub(crate) fn take_feature(&mut self) -> Result<Option<(String, Vec<StateEntry>)>, Fault> {
        let Some(key) = self.key() else {
            return Ok(None);
        };
        let id = String::from_utf8_lossy(key).into_owned();
        let entries = self.take_entries(&id)?;
        Ok(Some((id, entries)))
    }

    /// Moves to the first row of a feature that `is_wanted`, and returns it.
    pub(crate) fn find(
        &mut self,
        id: &str,
        is_wanted: impl Fn(&FeatureRow) -> bool,
    ) -> Result<Option<FeatureRow>, Fault> {
        self.skip_to(id.as_bytes())?;
        while self.key() == Some(id.as_bytes()) {
            if let Some(row) = self.row()?.filter(&is_wanted) {
                return Ok(Some(row));
            }
            self.0.advance().map_err(failed)?;
        }
        Ok(None)
    }
}

impl StateEntry {
    /// Appends the entry to the bytes of a temporary file.
    pub(crate) fn write(&self, to: &mut Vec<u8>) {
        for bytes in [
            self.feature_id.as_bytes(),
            self.event_id.as_bytes(),
            &self.earlier,
        ] {
            // Ids have at most a kilobyte.
            to.put_u16_le(bytes.len() as u16);
            to.put_slice(bytes);
        }

        let time = self.position.timestamp.map(Timestamp::as_millis);
        for number in [self.content, self.values, self.version, time] {
            to.put_u8(number.is_some().into());
            if let Some(number) = number {
                to.put_i64_le(number);
            }
        }

        to.put_u8(self.is_versioned.into());
        to.put_i32_le(self.position.partition);
        to.put_i64_le(self.position.offset);
        to.put_i64_le(self.sort_key);
    }

    /// Takes the result of [`StateEntry::write`] from the start of some bytes.
    #[inline]
    pub(crate) fn read(from: &mut &[u8]) -> Option<Self> {
        let mut bytes = || {
            let length = from.try_get_u16_le().ok()?;
            from.split_off(..usize::from(length)).map(<[u8]>::to_vec)
        };
        let feature = bytes()?;
        let event = bytes()?;
        let earlier = bytes()?;

        // The outer `None` means that the bytes end early, and the inner one that there is no
        // number.
        let mut number = || match from.try_get_u8().ok()? {
            0 => Some(None),
            _ => from.try_get_i64_le().ok().map(Some),
        };
        let content = number()?;
        let values = number()?;
        let version = number()?;
        let time = number()?;

        Some(Self {
            feature_id: String::from_utf8(feature).ok()?,
            event_id: String::from_utf8(event).ok()?,
            content,
            values,
            version,
            is_versioned: from.try_get_u8().ok()? != 0,
            position: LogPosition {
                partition: from.try_get_i32_le().ok()?,
                offset: from.try_get_i64_le().ok()?,
                timestamp: time.map(Timestamp::from_millis),
            },
            sort_key: from.try_get_i64_le().ok()?,
            earlier,
        })
    }
}

impl FeatureRow {
    fn write(&self, to: &mut Vec<u8>) {
        self.entry.write(to);
        to.put_u8(self.bbox.is_some().into());
        for edge in self.bbox.into_iter().flatten() {
            to.put_f64_le(edge);
        }
        to.put_slice(&self.envelope);
    }

    #[inline]
    fn read(mut from: &[u8], keep: impl FnOnce(&[u8]) -> Bytes) -> Option<Self> {
        let entry = StateEntry::read(&mut from)?;
        let has_bbox = from.try_get_u8().ok()? != 0;
        let mut edge = || from.try_get_f64_le().ok();
        let bbox = if has_bbox {
            Some([edge()?, edge()?, edge()?, edge()?])
        } else {
            None
        };
        Some(Self {
            entry,
            envelope: if from.is_empty() {
                Bytes::new()
            } else {
                keep(from)
            },
            bbox,
        })
    }
}

/// Compares the next keys of two sorted lists, of which an ended one comes last. Returns `None` if both
/// have ended.
pub fn first_of<K: Ord>(left: Option<K>, right: Option<K>) -> Option<Ordering> {
    match (left, right) {
        (None, None) => None,
        (Some(left), Some(right)) => Some(left.cmp(&right)),
        (Some(_), None) => Some(Ordering::Less),
        (None, Some(_)) => Some(Ordering::Greater),
    }
}

/// Returns the fault for an error of a temporary file.
pub fn failed(error: io::Error) -> Fault {
    Fault::configuration(error.to_string()).caused_by(&error)
}

pub(crate) fn damaged() -> Fault {
    Fault::unavailable(message!(
        "cannot read a temporary file: it is damaged; hint: check the disk of TMPDIR"
    ))
}
