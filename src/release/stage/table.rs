//! A table in temporary files: its batches as they came, and the digests of its rows by their ids.
//!
//! Two kinds of rows need no such batch: those that a [sieve](super::unchanged_filter) finds unchanged, and those of a new table
//! that are [placed](super::presort) at once.

use std::sync::Arc;

use geoclaim_common::{Fault, FaultKind, Spool};
use geoclaim_producer::{Problem, PublishSettings, publish::table::SourceFacts};
use geoclaim_table::{
    RowFile, RowSort, Rows, SortedBatches, StoredRows, arrow_array::UInt64Array, by_id,
};

use super::{
    batch::{StagedContent, StagedRows, Stager},
    digests::Basis,
    fit::RowFitter,
    presort::{BatchOrigin, PlacedRows, Placement},
    row_numbers::numbered,
    spill::GeometryShelf,
    unchanged_filter::{KnownRows, RowSieve},
};
use crate::{
    base::worker::Worker,
    release::{ReleaseFiles, ReleaseTally, ReleasedTable},
};

/// Size of an input from which it gets a sieve, in bytes. A smaller one stays in memory anyway, and
/// if it is unchanged, it needs no index.
const SIFTED_BYTES: usize = 4 << 20;

/// Why rows cannot become part of a release.
#[derive(Debug)]
pub(crate) enum RowProblem {
    Row(Box<Problem>),
    Other(Fault),
}

impl From<Fault> for RowProblem {
    fn from(fault: Fault) -> Self {
        Self::Other(fault)
    }
}

impl From<RowProblem> for Fault {
    fn from(problem: RowProblem) -> Self {
        match problem {
            RowProblem::Row(problem) => Self::malformed(format!(
                "cannot push the input: a feature is faulty: {problem}"
            )),
            RowProblem::Other(fault) => fault,
        }
    }
}

/// A batch of a staged table.
#[derive(Clone, Debug)]
pub(crate) struct StagedBatch {
    stored: StoredRows,
    shelved_bytes: usize,
    /// Its source, and the index of its first row there.
    pub(super) source: Arc<SourceFacts>,
    pub(super) first: u64,
    /// The indices that its rows have had, if a sieve has left out others.
    indices: Option<Arc<[u32]>>,
    /// Numbers of its rows in the table.
    pub(crate) numbers: std::ops::Range<u64>,
}

/// A table of the release before, which is going to give a sieve.
struct PendingSieve {
    files: ReleaseFiles,
    table: ReleasedTable,
    /// Size of the input so far.
    bytes: usize,
}

/// Collects the batches of a table.
pub(crate) struct Staging {
    stager: Stager,
    pending: Option<PendingSieve>,
    placement: Option<Placement>,
    file: RowFile,
    batches: Vec<StagedBatch>,
    keys: RowSort,
    /// Number of rows that have a number.
    count: u64,
    tally: ReleaseTally,
    left_out: ReleaseTally,
    spool: Spool,
}

/// A whole table. Its batches can differ in their columns.
#[derive(Clone, Debug)]
pub(crate) struct StagedTable {
    file: Arc<RowFile>,
    pub(crate) basis: Arc<Basis>,
    pub(crate) shelf: GeometryShelf,
    /// All rows, unless its staging has had a sieve or a placement.
    pub(crate) batches: Arc<[StagedBatch]>,
    pub(crate) known: Option<Arc<KnownRows>>,
    pub(crate) placed: Option<Arc<PlacedRows>>,
    /// The id, the digest to compare and the number of each row that no sieve has left out, by the ids.
    pub(crate) keys: SortedBatches,
    pub(crate) tally: ReleaseTally,
    /// The share of that which a sieve has left out.
    pub(crate) left_out: ReleaseTally,
}

impl Staging {
    pub(crate) fn new(basis: impl Into<Arc<Basis>>, worker: &Worker) -> Self {
        let spool = worker.spool();
        Self {
            stager: Stager {
                basis: basis.into(),
                shelf: GeometryShelf::new(spool),
                sieve: None,
                expected: None,
            },
            pending: None,
            placement: None,
            file: RowFile::new(spool),
            batches: Vec::new(),
            keys: RowSort::of_heads(by_id, spool),
            count: 0,
            tally: ReleaseTally::default(),
            left_out: ReleaseTally::default(),
            spool: spool.clone(),
        }
    }

    /// Leaves out the rows that a table has, where that pays. The result can be compared only with that table.
    pub(crate) fn leave_out_known(&mut self, files: &ReleaseFiles, table: &ReleasedTable) {
        if matches!(*self.stager.basis, Basis::Rows) {
            self.pending = Some(PendingSieve {
                files: files.clone(),
                table: table.clone(),
                bytes: 0,
            });
        }
    }

    /// Sorts the next rows by their places at once, as those of a new table that is probably like `expected`.
    pub(crate) fn place_as(&mut self, expected: &ReleasedTable, settings: &PublishSettings) {
        if matches!(*self.stager.basis, Basis::Rows) && self.placement.is_none() {
            let placement = Placement::new(RowFitter::new(expected, settings), &self.spool);
            self.stager.expected = Some(Arc::clone(&placement.fitter));
            self.placement = Some(placement);
        }
    }

    /// Returns the stager for the next batch, which has about so many bytes.
    pub(crate) fn stager(&mut self, bytes: usize, worker: &Worker) -> Result<Stager, Fault> {
        let is_due = |pending: &mut PendingSieve| {
            pending.bytes += bytes;
            pending.bytes >= SIFTED_BYTES
        };
        if let Some(PendingSieve { files, table, .. }) = self.pending.take_if(is_due) {
            match worker.aside(|| KnownRows::read(files, table, worker)) {
                // The comparison meets the damage again, unless the table is unchanged.
                Err(fault) if fault.kind == FaultKind::Corrupt => {}
                Err(fault) => return Err(fault),
                Ok(None) => {}
                Ok(Some(known)) => {
                    self.stager.sieve = Some(Arc::new(RowSieve::new(Arc::new(known))?))
                }
            }
        }
        Ok(self.stager.clone())
    }

    pub(crate) fn add(&mut self, rows: StagedRows) -> Result<(), Fault> {
        self.tally.merge(rows.tally);
        self.left_out.merge(rows.left_out);
        let (StagedContent::Encoded { keys: heads, .. } | StagedContent::Placed(heads)) =
            &rows.content;
        let numbers = self.count..self.count + heads.len() as u64;
        if numbers.is_empty() {
            return Ok(());
        }
        self.count = numbers.end;
        match rows.content {
            StagedContent::Encoded {
                encoded,
                keys,
                shelved_bytes,
                indices,
            } => {
                let all = UInt64Array::from_iter_values(numbers.clone());
                self.keys.push(numbered(keys, all))?;
                self.batches.push(StagedBatch {
                    stored: self.file.append(encoded)?,
                    shelved_bytes,
                    source: rows.source,
                    first: rows.first,
                    indices,
                    numbers,
                });
                Ok(())
            }
            StagedContent::Placed(placed) => {
                let origin = BatchOrigin {
                    source: rows.source,
                    first: rows.first,
                    numbers,
                };
                // Only the stager of a placement places rows.
                let placement = self.placement.as_mut();
                placement.map_or(Ok(()), |placement| placement.add(placed, origin))
            }
        }
    }

    pub(crate) fn finish(mut self) -> Result<StagedTable, Fault> {
        let placed = self.placement.map(Placement::finish).transpose()?;
        if let Some(placed) = &placed {
            self.keys.adopt(placed.index.clone());
        }
        Ok(StagedTable {
            file: Arc::new(self.file),
            basis: self.stager.basis,
            shelf: self.stager.shelf,
            batches: self.batches.into(),
            known: self.stager.sieve.map(|sieve| Arc::clone(&sieve.known)),
            placed: placed.map(Arc::new),
            keys: self.keys.finish()?,
            tally: self.tally,
            left_out: self.left_out,
        })
    }
}

impl StagedBatch {
    /// Returns the problem of its row with an index and an id.
    pub(crate) fn problem(&self, row: usize, id: &str, why: &str) -> Box<Problem> {
        let indices = self.indices.as_ref();
        let index = indices.map_or(row as u64, |indices| indices[row].into());
        Box::new(self.source.problem_of_row(self.first + index, id, why))
    }

    pub(crate) fn source(&self) -> &SourceFacts {
        &self.source
    }

    pub(crate) fn bytes(&self) -> usize {
        self.stored.bytes + self.shelved_bytes
    }
}

impl StagedTable {
    pub(crate) fn read(&self, batch: &StagedBatch) -> Result<Rows, Fault> {
        self.shelf.restored(self.read_light(batch)?)
    }

    /// Returns a batch whose large geometries stay on the shelf.
    pub(crate) fn read_light(&self, batch: &StagedBatch) -> Result<Rows, Fault> {
        self.file.read(&batch.stored)
    }
}
