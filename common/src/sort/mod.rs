//! Sorts more records than fit in memory.
//!
//! A record is a key and a value. The sorter writes sorted *runs* to one temporary file, and a cursor
//! merges them. Both access the file in large pieces, so neither needs the page cache.

mod file;
mod merge;
mod reader;

use std::{io, sync::Arc};

use crate::Spool;
pub use file::ScratchFile;
pub use merge::{RecordCursor, SortedRecords};
use merge::{Run, Runs};
pub use reader::ScratchReader;

/// Size of a run, with the list that is sorted, in bytes.
const RUN_BYTES: usize = 16 << 20;

/// Distance between the keys of a run that stay in memory, in bytes.
const MARK_BYTES: u64 = 256 << 10;

/// Number of records whose headers are read before any is copied, so that their cache misses overlap.
const GATHERED: usize = 32;

/// A record begins with the lengths of its key and its value.
const HEADER_BYTES: usize = 8;

/// Collects records, and returns them in the order of their keys. Records with equal keys keep their
/// order.
///
/// ```
/// let mut sorter = geoclaim_common::sort::Sorter::new(&Default::default());
/// sorter.push(b"b", |value| value.push(2))?;
/// sorter.push(b"a", |value| value.push(1))?;
/// let cursor = sorter.finish()?.from(b"")?;
/// assert_eq!(cursor.record(), Some((&b"a"[..], &[1][..])));
/// # Ok::<(), std::io::Error>(())
/// ```
#[derive(Debug)]
pub struct Sorter {
    run_bytes: usize,
    waiting: SortBatch,
    runs: Runs,
}

/// Records in one buffer.
#[derive(Debug, Default)]
struct SortBatch {
    records: Vec<u8>,
    /// Start of the key of each record, as a number, and the place of the record.
    order: Vec<([u64; 2], usize)>,
    /// Whether a record was too long for its header.
    has_overflow: bool,
}

impl SortBatch {
    /// Adds a record. `value` appends the value to its argument.
    fn push(&mut self, key: &[u8], value: impl FnOnce(&mut Vec<u8>)) {
        let at = self.records.len();
        self.records.extend_from_slice(&[0; HEADER_BYTES]);
        self.records.extend_from_slice(key);
        value(&mut self.records);
        let value_bytes = self.records.len() - at - HEADER_BYTES - key.len();
        for (at, length) in [(at, key.len()), (at + 4, value_bytes)] {
            self.has_overflow |= u32::try_from(length).is_err();
            self.records[at..at + 4].copy_from_slice(&(length as u32).to_le_bytes());
        }
        self.order.push((prefix(key), at));
    }
}

impl Sorter {
    /// Creates a sorter whose temporary file is in the directory of a spool.
    pub fn new(spool: &Spool) -> Self {
        Self {
            run_bytes: RUN_BYTES,
            waiting: SortBatch::default(),
            runs: Runs {
                file: ScratchFile::new(spool),
                list: Vec::new(),
            },
        }
    }

    /// Adds a record. `value` appends the value to its argument.
    ///
    /// # Errors
    /// Returns an error if the temporary file cannot be written, or the record has 4 GiB.
    pub fn push(&mut self, key: &[u8], value: impl FnOnce(&mut Vec<u8>)) -> io::Result<()> {
        self.waiting.push(key, value);
        self.write_if_full()
    }

    fn write_if_full(&mut self) -> io::Result<()> {
        let SortBatch { records, order, .. } = &self.waiting;
        if records.len() + size_of_val(order.as_slice()) >= self.run_bytes {
            self.write_run()?;
        }
        Ok(())
    }

    /// Returns all records.
    ///
    /// # Errors
    /// Returns an error if the temporary file cannot be written.
    pub fn finish(mut self) -> io::Result<SortedRecords> {
        self.write_run()?;
        Ok(SortedRecords(Arc::new(self.runs)))
    }

    /// Sorts the waiting records, and appends them to the file as one run. Keeps a sparse index of
    /// their keys in memory, the marks.
    fn write_run(&mut self) -> io::Result<()> {
        if self.waiting.has_overflow {
            return Err(io::Error::other("cannot sort a record of 4 GiB"));
        }

        let records = &self.waiting.records;
        let key_at = |at: usize| split(&records[at..]).0;
        // The position breaks ties, so records with equal keys keep their order.
        self.waiting
            .order
            .sort_unstable_by(|(a_prefix, a_at), (b_prefix, b_at)| {
                a_prefix
                    .cmp(b_prefix)
                    .then_with(|| (key_at(*a_at), a_at).cmp(&(key_at(*b_at), b_at)))
            });

        let file = &mut self.runs.file;
        let mut marks: Vec<(Box<[u8]>, u64)> = Vec::new();
        let mut gathered = Vec::with_capacity(GATHERED);
        for chunk in self.waiting.order.chunks(GATHERED) {
            // Several headers are read before any record is copied, so their cache misses overlap.
            gathered.extend(
                chunk
                    .iter()
                    .map(|&(_, at)| &records[at..at + length(&records[at..])]),
            );
            for record in gathered.drain(..) {
                let offset = file.end();
                if marks
                    .last()
                    .is_none_or(|(_, mark_offset)| offset - mark_offset >= MARK_BYTES)
                {
                    marks.push((split(record).0.into(), offset));
                }
                file.append(record)?;
            }
        }

        self.waiting.order.clear();
        if !marks.is_empty() {
            let end = file.end();
            self.runs.list.push(Run { marks, end });
        }
        self.waiting.records.clear();
        Ok(())
    }
}

/// Returns the first bytes of a key as numbers. They decide most comparisons.
#[inline]
fn prefix(key: &[u8]) -> [u64; 2] {
    let start = key.first_chunk().copied().unwrap_or_else(|| {
        let mut start = [0; 16];
        start[..key.len()].copy_from_slice(key);
        start
    });
    let number = u128::from_be_bytes(start);
    [(number >> 64) as u64, number as u64]
}

#[inline]
fn lengths(record: &[u8]) -> [usize; 2] {
    let (numbers, _) = record.as_chunks();
    [0, 1].map(|at| u32::from_le_bytes(numbers[at]) as usize)
}

/// Returns the length of the record with this header.
#[inline]
fn length(record: &[u8]) -> usize {
    let [key_bytes, value_bytes] = lengths(record);
    HEADER_BYTES + key_bytes + value_bytes
}

/// Returns the key and the value of the first record.
#[inline]
fn split(records: &[u8]) -> (&[u8], &[u8]) {
    let [key_bytes, value_bytes] = lengths(records);
    records[HEADER_BYTES..][..key_bytes + value_bytes].split_at(key_bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns a record. Its key is often equal to others, begins like them, or ends in zeros.
    fn random_record(
        random: &mut fastrand::Rng,
        number: u32,
        longest: usize,
    ) -> (Vec<u8>, Vec<u8>) {
        let mut key = vec![0; random.usize(..3) * 9];
        key.extend((0..random.usize(..4)).map(|_| random.u8(..3)));
        (key, number.to_le_bytes().repeat(random.usize(..longest)))
    }

    #[test]
    fn records_come_in_the_order_of_a_stable_sort_from_any_key_on() {
        let mut random = fastrand::Rng::with_seed(1);
        for (run_bytes, count, longest) in [(1, 40, 9), (900, 500, 9), (2 << 20, 600, 20_000)] {
            let mut records: Vec<_> = (0..count)
                .map(|number| random_record(&mut random, number, longest))
                .collect();
            let mut sorter = Sorter {
                run_bytes,
                ..Sorter::new(&Spool::default())
            };
            for (key, value) in &records {
                sorter.push(key, |to| to.extend(value)).unwrap();
            }
            let sorted = sorter.finish().unwrap();
            assert!(sorted.0.list.len() > 5);

            records.sort_by(|a, b| a.0.cmp(&b.0));
            for number in 0..20 {
                let (first, _) = random_record(&mut random, number, longest);
                let mut cursor = sorted.from(&first).unwrap();
                for (key, value) in records.iter().filter(|(key, _)| *key >= first) {
                    assert!(cursor.record() == Some((key, value)), "{key:?}");
                    cursor.advance().unwrap();
                }
                assert_eq!(cursor.record(), None);
            }
        }
    }
}
