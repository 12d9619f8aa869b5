//! Sorts more rows than fit in memory.
//!
//! Only keys and row numbers are sorted. Another thread writes each sorted *run* to a temporary
//! file, in *chunks* of rows. A merge has one chunk of each run in memory, and reads it only when
//! its first row is due. A large row is a chunk of its own. The last run stays in memory, if the
//! process has room for it.

mod merge;
mod ordered;
mod reservation;

use std::{sync::Arc, thread::JoinHandle};

use super::{
    file::{EncodedRows, RowFile, StoredRows},
    rows::Rows,
};
use geoclaim_common::{Fault, Spool};
pub use merge::{Gather, RowMerger};
use ordered::OrderedBatches;
use reservation::RunReservation;

/// Size of a run, in bytes. Two are in memory at a time.
const RUN_BYTES: usize = 40 << 20;

/// Size of a run of rows without cells and geometries, in bytes. Their sorter often runs beside
/// another one.
const HEAD_RUN_BYTES: usize = 16 << 20;

/// Size of a chunk, in bytes, unless its table has many columns.
const CHUNK_BYTES: usize = 256 << 10;

/// Minimum size of a chunk for each of its columns, in bytes.
const CHUNK_BYTES_PER_COLUMN: usize = 2 << 10;

/// Memory that a row of a run needs beside its values, in bytes.
const ROW_OVERHEAD_BYTES: usize = 40;

/// Memory that an array of a run needs beside its values, in bytes.
const ARRAY_OVERHEAD_BYTES: usize = 400;

/// Returns the number by which a row is sorted. Its id and its rank decide between equal numbers.
pub type RowKey = fn(&Rows, usize) -> u128;

/// Sorts by the bytes of the ids.
pub fn by_id(rows: &Rows, row: usize) -> u128 {
    let id = rows.id(row).as_bytes();
    let mut start = [0; 16];
    let length = id.len().min(start.len());
    start[..length].copy_from_slice(&id[..length]);
    u128::from_be_bytes(start)
}

/// Sorts ids that are integers by their value, and the others after them.
pub fn by_number(rows: &Rows, row: usize) -> u128 {
    match rows.id(row).parse::<i64>() {
        Ok(number) => (number ^ i64::MIN).cast_unsigned().into(),
        Err(_) => 1 << 127 | by_id(rows, row) >> 1,
    }
}

#[derive(Debug)]
enum ChunkRows {
    Stored(StoredRows),
    Kept(Arc<Rows>),
}

#[derive(Debug)]
struct RunChunk {
    rows: ChunkRows,
    /// Key, id and rank of its first row, which a merge needs before it reads the chunk.
    first_key: u128,
    first_id: Box<str>,
    first_rank: u8,
}

#[derive(Debug)]
struct BatchRuns {
    key: RowKey,
    file: RowFile,
    list: Vec<Vec<RunChunk>>,
    /// With it, the next run stays in memory.
    reservation: Option<RunReservation>,
}

/// The runs of one file.
#[derive(Clone, Debug)]
struct RunGroup {
    runs: Arc<BatchRuns>,
    /// Whether their rows are read [without their values](Rows::bare).
    is_bare: bool,
}

/// Collects batches with the same columns.
#[derive(Debug)]
pub struct RowSort {
    /// `None` while the writer has them, and after it has failed.
    runs: Option<BatchRuns>,
    writer: Option<JoinHandle<Result<BatchRuns, Fault>>>,
    /// Batches of the next run, with the weights of their rows.
    waiting: Vec<(Rows, Vec<usize>)>,
    waiting_bytes: usize,
    run_bytes: usize,
    ordered: OrderedBatches,
    adopted: Vec<RunGroup>,
    rows: u64,
    bytes: u64,
}

impl RowSort {
    /// Creates a sorter whose temporary file is in the directory of a spool.
    pub fn new(key: RowKey, spool: &Spool) -> Self {
        Self {
            runs: Some(BatchRuns::new(key, spool)),
            writer: None,
            waiting: Vec::new(),
            waiting_bytes: 0,
            run_bytes: RUN_BYTES,
            ordered: OrderedBatches::new(key, spool),
            adopted: Vec::new(),
            rows: 0,
            bytes: 0,
        }
    }

    /// Creates a sorter for rows without cells and geometries, which needs less memory.
    pub fn of_heads(key: RowKey, spool: &Spool) -> Self {
        Self {
            run_bytes: HEAD_RUN_BYTES,
            ..Self::new(key, spool)
        }
    }

    /// Adds rows that were sorted by the same key. They are merged with the others, and not sorted
    /// again.
    pub fn adopt(&mut self, sorted: SortedBatches) {
        self.rows += sorted.rows;
        self.bytes += sorted.bytes;
        self.adopted.extend(sorted.groups);
    }

    /// Adds rows that are probably a piece of the result, which then needs no sorting. Rows with
    /// one key, id and rank can change their order.
    ///
    /// # Errors
    /// Returns an error if the temporary file cannot be written.
    pub fn push_piece(&mut self, rows: Rows) -> Result<(), Fault> {
        let Some(bytes) = self.ordered.add(&rows)? else {
            return self.push(rows);
        };
        self.rows += rows.len() as u64;
        self.bytes += bytes as u64;
        Ok(())
    }

    /// Adds rows. Once a run is full, another thread sorts it and writes it to the temporary file.
    ///
    /// # Errors
    /// Returns an error if the temporary file cannot be written.
    pub fn push(&mut self, rows: Rows) -> Result<(), Fault> {
        if rows.is_empty() {
            return Ok(());
        }

        let weights = rows.weights();
        let bytes: usize = weights.iter().sum();
        self.rows += rows.len() as u64;
        self.bytes += bytes as u64;
        self.waiting_bytes += bytes + ROW_OVERHEAD_BYTES * rows.len();
        self.waiting_bytes += ARRAY_OVERHEAD_BYTES * rows.arrays().count();
        self.waiting.push((rows, weights));
        if self.waiting_bytes < self.run_bytes {
            return Ok(());
        }

        // This waits for the previous run, so that only one is sorted and written at a time.
        let mut runs = self.take_runs()?;
        let run = std::mem::take(&mut self.waiting);
        self.waiting_bytes = 0;
        let writer = std::thread::Builder::new()
            .name("geoclaim-sort".into())
            .spawn(move || runs.add(&run).map(|()| runs))
            .map_err(|error| sort_failed(&error))?;
        self.writer = Some(writer);
        Ok(())
    }

    /// Writes the rows that wait in memory, for a sorter that is put aside.
    ///
    /// # Errors
    /// Returns an error if the temporary file cannot be written.
    pub fn rest(&mut self) -> Result<(), Fault> {
        let mut runs = self.take_runs()?;
        runs.add(&std::mem::take(&mut self.waiting))?;
        self.waiting_bytes = 0;
        self.runs = Some(runs);
        Ok(())
    }

    /// Takes the runs, after the thread that writes one has ended.
    fn take_runs(&mut self) -> Result<BatchRuns, Fault> {
        match self.writer.take() {
            Some(writer) => writer
                .join()
                .unwrap_or_else(|panic| std::panic::resume_unwind(panic)),
            None => self
                .runs
                .take()
                .ok_or_else(|| sort_failed(&"it has failed before")),
        }
    }

    /// Returns all rows. The sorter cannot be used after that.
    ///
    /// # Errors
    /// Returns an error if the temporary file cannot be written.
    pub fn finish(&mut self) -> Result<SortedBatches, Fault> {
        let mut runs = self.take_runs()?;
        runs.reservation = RunReservation::try_reserve(self.waiting_bytes);
        runs.add(&std::mem::take(&mut self.waiting))?;
        let mut groups = std::mem::take(&mut self.adopted);
        groups.extend([self.ordered.finish(), runs].map(|runs| RunGroup {
            runs: Arc::new(runs),
            is_bare: false,
        }));
        Ok(SortedBatches {
            groups,
            rows: self.rows,
            bytes: self.bytes,
        })
    }
}

fn sort_failed(cause: &dyn std::fmt::Display) -> Fault {
    Fault::unavailable(message!("cannot sort the rows: {cause}"))
}

/// Returns what orders rows with equal keys: the id, the rank, and the order of their arrival.
#[inline]
fn tie_breaker<'r>(
    sources: &[&'r Rows],
    &(_, batch, row): &(u128, u32, u32),
) -> (&'r str, u8, u32, u32) {
    let rows = sources[batch as usize];
    (
        rows.id(row as usize),
        rows.ranks.value(row as usize),
        batch,
        row,
    )
}

impl BatchRuns {
    fn new(key: RowKey, spool: &Spool) -> Self {
        Self {
            key,
            file: RowFile::new(spool),
            list: Vec::new(),
            reservation: None,
        }
    }

    /// Returns the key, the batch and the index of each row, sorted.
    fn sort_order(&self, sources: &[&Rows]) -> Vec<(u128, u32, u32)> {
        let mut order = Vec::with_capacity(sources.iter().map(|rows| rows.len()).sum());
        for (batch, rows) in (0_u32..).zip(sources) {
            order.extend((0..rows.len()).map(|row| ((self.key)(rows, row), batch, row as u32)));
        }
        order.sort_unstable_by(|a, b| {
            a.0.cmp(&b.0)
                .then_with(|| tie_breaker(sources, a).cmp(&tie_breaker(sources, b)))
        });
        order
    }

    /// Sorts batches, which come with the weights of their rows, and adds them as one run.
    fn add(&mut self, run: &[(Rows, Vec<usize>)]) -> Result<(), Fault> {
        let sources: Vec<&Rows> = run.iter().map(|(rows, _)| rows).collect();
        let order = self.sort_order(&sources);
        let columns = sources.first().map_or(0, |rows| rows.columns.len());
        let max_bytes = CHUNK_BYTES.max(CHUNK_BYTES_PER_COLUMN * columns);

        let mut chunks = Vec::new();
        let mut picks = Vec::new();
        let mut bytes = 0;
        for (_, batch, row) in order {
            let (_, weights) = &run[batch as usize];
            let weight = weights[row as usize];
            if bytes + weight > max_bytes && !picks.is_empty() {
                chunks.push(self.chunk(&sources, &picks)?);
                picks.clear();
                bytes = 0;
            }
            picks.push((batch as usize, row as usize));
            bytes += weight;
        }

        if !picks.is_empty() {
            chunks.push(self.chunk(&sources, &picks)?);
            self.list.push(chunks);
        }
        Ok(())
    }

    /// Copies the picked rows, each given by the indices of its batch and its row, into one chunk.
    fn chunk(&mut self, sources: &[&Rows], picks: &[(usize, usize)]) -> Result<RunChunk, Fault> {
        let rows = match picks {
            // A batch can share its memory with larger ones.
            [(batch, row)] if self.reservation.is_some() => sources[*batch].one(*row)?,
            [(batch, row)] => sources[*batch].take(&[*row as u32])?,
            _ => Rows::interleave(sources, picks)?,
        };
        self.chunk_of(rows)
    }

    fn chunk_of(&mut self, rows: Rows) -> Result<RunChunk, Fault> {
        Ok(RunChunk {
            first_key: (self.key)(&rows, 0),
            first_id: rows.id(0).into(),
            first_rank: rows.ranks.value(0),
            rows: if self.reservation.is_some() {
                ChunkRows::Kept(Arc::new(rows))
            } else {
                ChunkRows::Stored(self.file.append(EncodedRows::of(&rows)?)?)
            },
        })
    }
}

/// Sorted rows, which can be read several times.
#[derive(Clone, Debug)]
pub struct SortedBatches {
    groups: Vec<RunGroup>,
    /// Their number.
    pub rows: u64,
    /// Sum of their [weights](Rows::weights).
    pub bytes: u64,
}

#[cfg(test)]
mod tests {
    use super::{
        super::rows::{HeadBuilder, RowHead},
        *,
    };

    #[test]
    fn runs_of_small_and_large_rows_merge_in_order() {
        let mut random = fastrand::Rng::with_seed(7);
        let mut sort = RowSort::new(by_id, &Spool::default());
        sort.run_bytes = 600 << 10;
        let mut expected = Vec::new();
        for _ in 0..40 {
            let mut heads = HeadBuilder::default();
            for _ in 0..random.usize(..500) {
                let id = format!("a prefix of sixteen bytes {}", random.u32(..4_000));
                let length = if random.u32(..1_000) == 0 {
                    300 << 10
                } else {
                    200
                };
                let geometry = vec![random.u8(..); length];
                let rank = random.u8(..2);
                heads.push(RowHead {
                    id: &id,
                    rank,
                    geometry: Some(&geometry),
                    ..RowHead::default()
                });
                expected.push((id, rank, geometry));
            }
            sort.push(heads.with_nulls(&Arc::default())).unwrap();
        }

        expected.sort_by(|a, b| (&a.0, a.1).cmp(&(&b.0, b.1)));
        let sorted = sort.finish().unwrap();
        let runs = &sorted.groups[1].runs.list;
        assert!(runs.len() > 3);
        assert!(matches!(runs[0][0].rows, ChunkRows::Stored(_)));
        assert!(matches!(runs[runs.len() - 1][0].rows, ChunkRows::Kept(_)));

        let mut merged: Vec<(String, u8, Vec<u8>)> = Vec::new();
        for rows in sorted.all() {
            let rows = rows.unwrap();
            assert_ne!(merged.last().map(|(id, ..)| id.as_str()), Some(rows.id(0)));
            let heads = (0..rows.len()).map(|row| rows.head(row));
            merged.extend(heads.map(|head| {
                (
                    head.id.to_owned(),
                    head.rank,
                    head.geometry.unwrap().to_vec(),
                )
            }));
        }
        assert!(merged == expected);
    }

    fn rows_with(ids: impl Iterator<Item = u32>) -> Rows {
        let mut heads = HeadBuilder::default();
        for id in ids {
            heads.push(RowHead {
                id: &id.to_string(),
                geometry: Some(b"some bytes"),
                ..RowHead::default()
            });
        }
        heads.with_nulls(&Arc::default())
    }

    /// Returns the id of each row, and whether it has a geometry.
    fn merged_ids(sorted: &SortedBatches) -> Vec<(u32, bool)> {
        let mut ids = Vec::new();
        for rows in sorted.all() {
            let rows = rows.unwrap();
            let heads = (0..rows.len()).map(|row| rows.head(row));
            ids.extend(heads.map(|head| (head.id.parse().unwrap(), head.geometry.is_some())));
        }
        assert_eq!(ids.len() as u64, sorted.rows);
        ids
    }

    /// Gives each two successive ids the same upper half of their keys.
    fn in_pairs(rows: &Rows, row: usize) -> u128 {
        let id: u128 = rows.id(row).parse().unwrap();
        ((id / 2) << 64) | id
    }

    #[test]
    fn only_pieces_that_are_sorted_and_apart_skip_the_sort() {
        let pieces: [Vec<u32>; 9] = [
            (200..300).collect(),
            (0..100).collect(),
            (100..200).collect(),
            (299..400).collect(),
            (120..180).collect(),
            (500..600).rev().collect(),
            (1_000..1_100).map(|id| id ^ 1).collect(),
            (700..800).collect(),
            (650..900).collect(),
        ];
        let mut sort = RowSort::new(in_pairs, &Spool::default());
        for ids in &pieces {
            sort.push_piece(rows_with(ids.iter().copied())).unwrap();
        }

        let sorted = sort.finish().unwrap();
        assert_eq!(sorted.groups[0].runs.list[0].len(), 5);
        let mut expected: Vec<_> = pieces.concat().into_iter().map(|id| (id, true)).collect();
        expected.sort_unstable();
        assert_eq!(merged_ids(&sorted), expected);
    }

    #[test]
    fn adopted_rows_merge_with_the_others() {
        let mut even = RowSort::new(by_number, &Spool::default());
        even.push(rows_with((0..100).step_by(2))).unwrap();
        let mut sort = RowSort::new(by_number, &Spool::default());
        sort.adopt(even.finish().unwrap().bare());
        sort.push(rows_with((1..100).step_by(2))).unwrap();
        let expected: Vec<_> = (0..100).map(|id| (id, id % 2 == 1)).collect();
        assert_eq!(merged_ids(&sort.finish().unwrap()), expected);
    }
}
