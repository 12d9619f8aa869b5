//! A table in temporary files: its batches as they came, and the digests of its rows by their ids.
//!
//! Two kinds of rows need no such batch: those that a [filter](super::unchanged_filter) finds
//! unchanged, and those of a new table that are [presorted](super::presort) at once.

use std::sync::Arc;

use geoclaim_common::{Fault, FaultKind, Spool, ToMessage};
use geoclaim_producer::{Problem, PublishSettings, publish::table::SourceFacts};
use geoclaim_shard::plumbing::Worker;
use geoclaim_table::{
    RowFile, RowSort, Rows, SortedBatches, StoredRows, arrow_array::UInt64Array, by_id,
};

use super::{
    batch::{StagedContent, StagedRows, Stager},
    digests::DigestScheme,
    fit::RowFitter,
    presort::{BatchOrigin, Presort, PresortedRows},
    row_numbers::numbered,
    spill::GeometrySpill,
    unchanged_filter::{ParentIndex, UnchangedFilter},
};
use crate::release::{ReleaseFiles, ReleaseTally, ReleasedTable};

/// Size of an input from which it gets a filter, in bytes. A smaller one stays in memory anyway, and
/// if it is unchanged, it needs no index.
const FILTERED_BYTES: usize = 4 << 20;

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
            RowProblem::Row(problem) => Self::malformed(message!(
                "cannot push the input: a feature is faulty: {}",
                *problem
            )),
            RowProblem::Other(fault) => fault,
        }
    }
}

/// A batch of a staged table.
#[derive(Clone, Debug)]
pub(crate) struct StagedBatch {
    stored: StoredRows,
    spilled_bytes: usize,
    /// Its source, and the index of its first row there.
    pub(super) source: Arc<SourceFacts>,
    pub(super) first: u64,
    /// The indices that its rows have had, if a filter has left out others.
    indices: Option<Arc<[u32]>>,
    /// Numbers of its rows in the table.
    pub(crate) numbers: std::ops::Range<u64>,
}

/// A table of the release before, which is going to give a filter.
struct PendingFilter {
    files: ReleaseFiles,
    table: ReleasedTable,
    /// Size of the input so far.
    bytes: usize,
}

/// Collects the batches of a table.
pub(crate) struct Staging {
    stager: Stager,
    pending: Option<PendingFilter>,
    presort: Option<Presort>,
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
    pub(crate) scheme: Arc<DigestScheme>,
    pub(crate) spill: GeometrySpill,
    /// All rows, unless its staging has had a filter or a presort.
    pub(crate) batches: Arc<[StagedBatch]>,
    pub(crate) known: Option<Arc<ParentIndex>>,
    pub(crate) presorted: Option<Arc<PresortedRows>>,
    /// The id, the digest to compare and the number of each row that no filter has left out, by the ids.
    pub(crate) keys: SortedBatches,
    pub(crate) tally: ReleaseTally,
    /// The share of that which a filter has left out.
    pub(crate) left_out: ReleaseTally,
}

impl Staging {
    pub(crate) fn new(scheme: impl Into<Arc<DigestScheme>>, worker: &Worker) -> Self {
        let spool = worker.spool();
        Self {
            stager: Stager {
                scheme: scheme.into(),
                spill: GeometrySpill::new(spool),
                filter: None,
                expected: None,
            },
            pending: None,
            presort: None,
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
        if matches!(*self.stager.scheme, DigestScheme::Rows) {
            self.pending = Some(PendingFilter {
                files: files.clone(),
                table: table.clone(),
                bytes: 0,
            });
        }
    }

    /// Sorts the next rows spatially at once, as those of a new table that is probably like
    /// `expected`.
    pub(crate) fn presort_as(&mut self, expected: &ReleasedTable, settings: &PublishSettings) {
        if matches!(*self.stager.scheme, DigestScheme::Rows) && self.presort.is_none() {
            let presort = Presort::new(RowFitter::new(expected, settings), &self.spool);
            self.stager.expected = Some(Arc::clone(&presort.fitter));
            self.presort = Some(presort);
        }
    }

    /// Returns the stager for the next batch, which has about `bytes`. Once the input is large
    /// enough, this downloads the index of the previous release, and the stager filters out
    /// unchanged rows.
    pub(crate) fn stager(&mut self, bytes: usize, worker: &Worker) -> Result<Stager, Fault> {
        if let Some(pending) = &mut self.pending {
            pending.bytes += bytes;
        }

        let due = self
            .pending
            .take_if(|pending| pending.bytes >= FILTERED_BYTES);
        if let Some(PendingFilter { files, table, .. }) = due {
            match worker.aside(|| ParentIndex::read(files, table, worker)) {
                // The comparison reports the damage later, unless the table is unchanged.
                Err(fault) if fault.kind == FaultKind::Corrupt => {}
                Err(fault) => return Err(fault),
                Ok(None) => {}
                Ok(Some(known)) => {
                    self.stager.filter = Some(Arc::new(UnchangedFilter::new(Arc::new(known))?))
                }
            }
        }
        Ok(self.stager.clone())
    }

    /// Gives the rows of a prepared batch their numbers, and adds it to the temporary file or to
    /// the presort.
    pub(crate) fn add(&mut self, rows: StagedRows) -> Result<(), Fault> {
        self.tally.merge(rows.tally);
        self.left_out.merge(rows.left_out);

        let (StagedContent::Encoded { keys: heads, .. } | StagedContent::Presorted(heads)) =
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
                spilled_bytes,
                indices,
            } => {
                let column = UInt64Array::from_iter_values(numbers.clone());
                self.keys.push(numbered(keys, column))?;
                self.batches.push(StagedBatch {
                    stored: self.file.append(encoded)?,
                    spilled_bytes,
                    source: rows.source,
                    first: rows.first,
                    indices,
                    numbers,
                });
                Ok(())
            }
            StagedContent::Presorted(presorted) => {
                let origin = BatchOrigin {
                    source: rows.source,
                    first: rows.first,
                    numbers,
                };
                // Only the stager of a presort sorts rows.
                let presort = self.presort.as_mut();
                presort.map_or(Ok(()), |presort| presort.add(presorted, origin))
            }
        }
    }

    pub(crate) fn finish(mut self) -> Result<StagedTable, Fault> {
        let presorted = self.presort.map(Presort::finish).transpose()?;
        if let Some(presorted) = &presorted {
            self.keys.adopt(presorted.index.clone());
        }
        Ok(StagedTable {
            file: Arc::new(self.file),
            scheme: self.stager.scheme,
            spill: self.stager.spill,
            batches: self.batches.into(),
            known: self.stager.filter.map(|filter| Arc::clone(&filter.known)),
            presorted: presorted.map(Arc::new),
            keys: self.keys.finish()?,
            tally: self.tally,
            left_out: self.left_out,
        })
    }
}

impl StagedBatch {
    /// Returns the problem of its row with an index and an id.
    pub(crate) fn problem(&self, row: usize, id: &str, why: impl ToMessage) -> Box<Problem> {
        let indices = self.indices.as_ref();
        let index = indices.map_or(row as u64, |indices| indices[row].into());
        Box::new(self.source.problem_of_row(self.first + index, id, why))
    }

    pub(crate) fn source(&self) -> &SourceFacts {
        &self.source
    }

    pub(crate) fn bytes(&self) -> usize {
        self.stored.bytes + self.spilled_bytes
    }
}

impl StagedTable {
    pub(crate) fn read(&self, batch: &StagedBatch) -> Result<Rows, Fault> {
        self.spill.restored(self.read_without_spilled(batch)?)
    }

    /// Returns a batch whose large geometries stay in the spill file.
    pub(crate) fn read_without_spilled(&self, batch: &StagedBatch) -> Result<Rows, Fault> {
        self.file.read(&batch.stored)
    }
}
