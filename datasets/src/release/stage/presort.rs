//! The rows of a new table, which go into the spatial sort while they are read.
//!
//! They get the columns and the CRS that the table is expected to have. If it has others in the end, they are
//! read back and fitted again.

use std::sync::Arc;

use geoclaim_common::{Fault, Spool, ToMessage};
use geoclaim_producer::{Problem, publish::table::SourceFacts};
use geoclaim_table::{BatchCursor, RowSort, Rows, SortedBatches, by_id};

use super::{
    fit::{RowFitter, RowRole},
    row_numbers::{number_of, numbered},
};
use crate::release::format::{
    bbox::{by_spatial_key, edges_of, joined},
    part::LONG_ROW_BYTES,
};

/// Where a batch comes from.
#[derive(Debug)]
pub(super) struct BatchOrigin {
    pub(super) source: Arc<SourceFacts>,
    /// Index of its first row there.
    pub(super) first: u64,
    /// Numbers of its rows in the table.
    pub(super) numbers: std::ops::Range<u64>,
}

/// Collects such rows.
pub(super) struct Presort {
    pub(super) fitter: Arc<RowFitter>,
    parts: RowSort,
    index: RowSort,
    extent: Option<[f64; 4]>,
    origins: Vec<BatchOrigin>,
}

/// All such rows of a table.
#[derive(Debug)]
pub(crate) struct PresortedRows {
    pub(crate) fitter: Arc<RowFitter>,
    /// The rows in spatial order.
    pub(crate) parts: SortedBatches,
    /// Their heads and numbers by their ids: for the comparison, and for the index.
    pub(crate) index: SortedBatches,
    pub(crate) extent: Option<[f64; 4]>,
    origins: Vec<BatchOrigin>,
}

impl RowFitter {
    /// Returns the rows as the parts of a new table have them; `None` if their columns differ from
    /// the expected ones, or if a row is large or faulty.
    pub(super) fn presorted(&self, rows: &Rows) -> Option<Rows> {
        let has_columns = rows.columns.len() == self.columns.len()
            && rows
                .columns
                .iter()
                .zip(self.columns.iter())
                .all(|(column, expected)| {
                    column.name == expected.name && column.kind == expected.kind
                });
        let limit = self.large_bytes.min(LONG_ROW_BYTES);
        if !has_columns || rows.weights().iter().any(|bytes| *bytes >= limit) {
            return None;
        }
        Some(self.fitted(rows).ok()?.with_rank(RowRole::Changed as u8))
    }
}

impl Presort {
    pub(super) fn new(fitter: RowFitter, spool: &Spool) -> Self {
        Self {
            fitter: Arc::new(fitter),
            parts: RowSort::new(by_spatial_key, spool),
            index: RowSort::of_heads(by_id, spool),
            extent: None,
            origins: Vec::new(),
        }
    }

    pub(super) fn add(&mut self, rows: Rows, origin: BatchOrigin) -> Result<(), Fault> {
        let boxes = (0..rows.len()).map(|row| edges_of(&rows, row));
        self.extent = boxes.fold(self.extent, joined);
        let numbers: Vec<_> = origin.numbers.clone().collect();
        self.origins.push(origin);
        self.index.push(numbered(rows.bare(), numbers.into()))?;
        self.parts.push(rows)
    }

    pub(super) fn finish(mut self) -> Result<PresortedRows, Fault> {
        Ok(PresortedRows {
            fitter: self.fitter,
            parts: self.parts.finish()?,
            index: self.index.finish()?,
            extent: self.extent,
            origins: self.origins,
        })
    }
}

impl PresortedRows {
    /// Returns the problem of the row with an id, with its position in its source.
    pub(crate) fn problem(&self, id: &str, why: impl ToMessage) -> Result<Problem, Fault> {
        let mut heads = BatchCursor::new(self.index.all())?;
        heads.seek(id)?;
        let number = heads.place().map_or(0, |(rows, row)| number_of(rows, row));
        let batch = self
            .origins
            .partition_point(|origin| origin.numbers.end <= number);
        let origin = &self.origins[batch];
        let index = origin.first + number.saturating_sub(origin.numbers.start);
        Ok(origin.source.problem_of_row(index, id, why))
    }
}
