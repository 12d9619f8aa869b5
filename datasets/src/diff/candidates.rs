//! Walks through two tables in the order of the ids, and keeps the rows whose digests differ.
#![warn(clippy::too_many_lines, clippy::match_bool)]

use geoclaim_common::Fault;
use geoclaim_shard::plumbing::{Worker, first_of};
use geoclaim_table::{RowHead, RowSort, Rows, SortedBatches, by_id};

use crate::release::{GeometryClaim, LazyBatches, ReleasedTable};

/// Position in the rows of one table, with those that were kept.
pub(super) struct CandidateWalk<'a> {
    table: &'a ReleasedTable,
    batches: LazyBatches,
    /// `None` at the end.
    rows: Option<Rows>,
    row: usize,
    /// The kept rows of this batch, and their flags.
    kept_indexes: Vec<u32>,
    flags: Vec<u8>,
    kept: RowSort,
}

impl<'a> CandidateWalk<'a> {
    pub(super) fn new(
        table: &'a ReleasedTable,
        batches: LazyBatches,
        worker: &Worker,
    ) -> Result<Self, Fault> {
        let mut walk = Self {
            table,
            batches,
            rows: None,
            row: 0,
            kept_indexes: Vec::new(),
            flags: Vec::new(),
            kept: RowSort::new(by_id, worker.spool()),
        };
        walk.next_batch()?;
        Ok(walk)
    }

    fn head(&self) -> Option<RowHead<'_>> {
        self.rows.as_ref().map(|rows| rows.head(self.row))
    }

    fn id(&self) -> Option<&str> {
        self.rows.as_ref().map(|rows| rows.id(self.row))
    }

    fn next_batch(&mut self) -> Result<(), Fault> {
        if let Some(rows) = self.rows.take() {
            self.kept.push(Rows {
                flags: std::mem::take(&mut self.flags).into(),
                ..rows.take(&std::mem::take(&mut self.kept_indexes))?
            })?;
        }
        self.row = 0;
        while self.rows.is_none()
            && let Some(batch) = self.batches.next()
        {
            self.rows = Some(batch?()?).filter(|rows| !rows.is_empty());
        }
        Ok(())
    }

    fn keep(&mut self, has_same_geometry: bool) {
        let mut flags = self
            .head()
            .map_or(0, |head| head.flags & !RowHead::SAME_GEOMETRY);
        if has_same_geometry {
            flags |= RowHead::SAME_GEOMETRY;
        }
        self.kept_indexes.push(self.row as u32);
        self.flags.push(flags);
    }

    fn advance(&mut self) -> Result<(), Fault> {
        self.row += 1;
        if self.rows.as_ref().is_some_and(|rows| self.row < rows.len()) {
            return Ok(());
        }
        self.next_batch()
    }

    /// Returns whether this row has the digest of the other. Each format has its own digests.
    fn equals(&self, other: &Self) -> bool {
        let digest = |walk: &Self| walk.rows.as_ref()?.digest(walk.row);
        self.table.has_format_of(other.table) && digest(self) == digest(other)
    }

    /// Returns whether the claim of this row stands for the geometry of the other.
    fn claims_geometry_of(&self, other: &Self) -> bool {
        let (Some(claim), Some(other_head)) =
            (self.head().and_then(|head| head.claim), other.head())
        else {
            return false;
        };
        // Claims are compared only if both tables store a geometry in the same way.
        let is_comparable = self.table.has_format_of(other.table)
            && !self.table.has_values_in_bodies()
            && self.table.has_own_boxes == other.table.has_own_boxes
            && self.table.schema.system == other.table.schema.system
            && self.table.schema.edges == other.table.schema.edges;
        if !is_comparable {
            return false;
        }

        other_head.claim == Some(claim)
            || other_head.geometry.is_some_and(|wkb| {
                GeometryClaim::parse(claim).is_ok_and(|claim| claim.is_of(wkb, other.table))
            })
    }
}

/// Returns the old and the new rows that can differ. Two with the same large geometry get the flag
/// [`RowHead::SAME_GEOMETRY`].
pub(super) fn candidates<'a>(
    mut old: CandidateWalk<'a>,
    mut new: CandidateWalk<'a>,
    worker: &Worker,
) -> Result<[SortedBatches; 2], Fault> {
    worker.begin("features compared");
    while let Some(order) = first_of(old.id(), new.id()) {
        worker.count()?;
        let differs = order.is_ne() || !old.equals(&new);
        let has_same_geometry = order.is_eq() && differs && old.claims_geometry_of(&new);
        for (walk, has_row) in [(&mut old, order.is_le()), (&mut new, order.is_ge())] {
            if has_row && differs {
                walk.keep(has_same_geometry);
            }
            if has_row {
                walk.advance()?;
            }
        }
    }
    Ok([old.kept.finish()?, new.kept.finish()?])
}
