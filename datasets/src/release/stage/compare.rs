//! Compares a staged table with the features before it, by walking through both in the order of the ids.

use std::sync::Arc;

use geoclaim_common::{Fault, Setting};
use geoclaim_shard::plumbing::Turnover;
use geoclaim_shard::plumbing::Worker;
use geoclaim_table::{BatchCursor, HeadBuilder, RowDigest, RowHead, RowSort, SortedBatches};

use super::{
    batch::HAS_GEOMETRY,
    digests::is_same_entry,
    row_numbers::{number_of, numbered},
    table::StagedTable,
};
use crate::release::{
    GeometryClaim, ReleaseFiles, ReleasedTable,
    format::{bbox::joined, manifest::ReleaseCounts},
};

/// Number of rows that are passed to a sorter at once.
const BATCH_ROWS: usize = 8_192;

/// Stands for the number of the row of a deleted feature.
pub(crate) const DELETED: u64 = u64::MAX;

/// Some rows of a staged table, by their numbers.
#[derive(Clone, Debug, Default)]
pub(crate) struct RowSet(Vec<u64>);

impl RowSet {
    fn add(&mut self, number: u64) {
        let word = (number / 64) as usize;
        if self.0.len() <= word {
            self.0.resize(word + 1, 0);
        }
        self.0[word] |= 1 << (number % 64);
    }

    pub(crate) fn has(&self, number: u64) -> bool {
        self.0
            .get((number / 64) as usize)
            .is_some_and(|word| word >> (number % 64) & 1 == 1)
    }
}

/// How a staged table differs from the features before it.
#[derive(Clone, Debug)]
pub(crate) struct TableComparison {
    pub(crate) counts: ReleaseCounts,
    /// Number of features before.
    pub(crate) existing: u64,
    /// Number of changed features that have had a geometry, and now have none or an empty one.
    pub(crate) lost_geometries: u64,
    /// The numbers for only the features with a geometry.
    pub(crate) with_geometry: Turnover,
    /// The rows that are new, or have other values.
    pub(crate) changed: Arc<RowSet>,
    /// The earlier heads of the rows that have changed or have a claim, by the numbers of these rows. Those of
    /// deleted features come last.
    pub(crate) earlier: SortedBatches,
    pub(crate) unchanged: UnchangedTotals,
}

/// What the unchanged rows add to their table, as far as the index has that.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct UnchangedTotals {
    pub(crate) extent: Option<[f64; 4]>,
    /// Length of their large geometries.
    pub(crate) body_bytes: u64,
}

/// Returns whether a row of an index, or the key of a staged row, stands for a geometry.
fn has_geometry(head: RowHead<'_>) -> bool {
    head.bbox.is_some() || head.flags & HAS_GEOMETRY != 0
}

/// A comparison that is under way.
pub(crate) struct Comparer<'a> {
    keys: BatchCursor<'a>,
    is_equal: fn(RowDigest, RowDigest) -> bool,
    counts: ReleaseCounts,
    existing: u64,
    lost_geometries: u64,
    with_geometry: Turnover,
    changed: RowSet,
    unchanged: UnchangedTotals,
    earlier: RowSort,
    /// The next rows for that sorter, and their numbers.
    waiting_heads: HeadBuilder,
    waiting_numbers: Vec<u64>,
    /// Number of rows with the id of another one, and the first such id.
    repeated: Option<(u64, String)>,
}

impl Comparer<'_> {
    pub(crate) fn new(table: &StagedTable, worker: &Worker) -> Result<Self, Fault> {
        Ok(Self {
            keys: BatchCursor::new(table.keys.all())?,
            is_equal: |one, other| one == other,
            counts: ReleaseCounts::default(),
            existing: 0,
            lost_geometries: 0,
            with_geometry: Turnover::default(),
            changed: RowSet::default(),
            unchanged: UnchangedTotals::default(),
            earlier: RowSort::of_heads(|rows, row| number_of(rows, row).into(), worker.spool()),
            waiting_heads: HeadBuilder::default(),
            waiting_numbers: Vec::new(),
            repeated: None,
        })
    }

    /// Creates a comparer for the features of a topic, which have [other digests](crate::release::digest_of_entry).
    pub(crate) fn for_topic(table: &StagedTable, worker: &Worker) -> Result<Self, Fault> {
        let comparer = Self::new(table, worker)?;
        Ok(Self {
            is_equal: is_same_entry,
            ..comparer
        })
    }

    /// Moves past the next id. The rows with one id are in one batch.
    fn advance(&mut self) -> Result<(), Fault> {
        while let Some((rows, row)) = self.keys.place()
            && row + 1 < rows.len()
            && rows.id(row + 1) == rows.id(row)
        {
            let (count, _) = self
                .repeated
                .get_or_insert_with(|| (0, rows.id(row).to_owned()));
            *count += 1;
            self.keys.advance()?;
        }
        self.keys.advance()
    }

    /// Counts the rows before an id as added; without one, all that remain.
    fn add_until(&mut self, id: Option<&str>) -> Result<(), Fault> {
        while let Some((rows, row)) = self.keys.place()
            && id.is_none_or(|id| rows.id(row) < id)
        {
            self.counts.added += 1;
            self.with_geometry
                .count(false, has_geometry(rows.head(row)));
            self.changed.add(number_of(rows, row));
            self.advance()?;
        }
        Ok(())
    }

    /// Compares the next feature of the earlier state, in the order of the ids, and counts it as
    /// deleted, changed or unchanged. Without a digest, it counts as changed.
    pub(crate) fn meet(&mut self, old: RowHead<'_>) -> Result<(), Fault> {
        self.add_until(Some(old.id))?;
        self.existing += 1;
        let Some((rows, row)) = self
            .keys
            .place()
            .filter(|(rows, row)| rows.id(*row) == old.id)
        else {
            self.counts.deleted += 1;
            self.with_geometry.count(has_geometry(old), false);
            return self.record_earlier(old.departure(), DELETED);
        };

        let number = number_of(rows, row);
        let is_changed = old
            .digest
            .zip(rows.digest(row))
            .is_none_or(|(old, new)| !(self.is_equal)(old, new));
        if is_changed {
            self.counts.changed += 1;
            self.changed.add(number);
            let [had, has] = [old, rows.head(row)].map(has_geometry);
            self.lost_geometries += u64::from(had && !has);
            self.with_geometry.count(had, has);
        } else {
            self.add_unchanged(old)?;
        }

        // The writer needs the old claim to reuse its body, and the old box to mark a move.
        if old.claim.is_some() || (is_changed && old.digest.is_some()) {
            self.record_earlier(old, number)?;
        }
        self.advance()
    }

    /// Returns whether the table has a row for the next feature before.
    pub(super) fn has_row(&mut self, id: &str) -> Result<bool, Fault> {
        self.add_until(Some(id))?;
        Ok(self.keys.id() == Some(id))
    }

    /// Counts the next earlier feature as unchanged, because its input row was filtered out. A
    /// staged row with its id is then a duplicate.
    pub(super) fn count_left_out(&mut self, old: RowHead<'_>) -> Result<(), Fault> {
        self.add_until(Some(old.id))?;
        self.existing += 1;
        if self.keys.id() == Some(old.id) {
            let (count, _) = self.repeated.get_or_insert_with(|| (0, old.id.to_owned()));
            *count += 1;
            self.advance()?;
        }
        self.add_unchanged(old)
    }

    /// Adds the box and the body size of an unchanged feature to the totals.
    fn add_unchanged(&mut self, old: RowHead<'_>) -> Result<(), Fault> {
        self.with_geometry
            .count(has_geometry(old), has_geometry(old));
        let edges = old.bbox.map(|bbox| bbox.map(f64::from));
        self.unchanged.extent = joined(self.unchanged.extent, edges);
        if let Some(claim) = old.claim {
            self.unchanged.body_bytes += GeometryClaim::parse(claim)?.check.length;
        }
        Ok(())
    }

    fn record_earlier(&mut self, old: RowHead<'_>, number: u64) -> Result<(), Fault> {
        self.waiting_heads.push(old);
        self.waiting_numbers.push(number);
        if self.waiting_numbers.len() < BATCH_ROWS {
            return Ok(());
        }
        self.flush()
    }

    fn flush(&mut self) -> Result<(), Fault> {
        let heads = std::mem::take(&mut self.waiting_heads);
        let numbers = std::mem::take(&mut self.waiting_numbers);
        self.earlier
            .push(numbered(heads.with_nulls(&Arc::default()), numbers.into()))
    }

    /// Ends the comparison.
    ///
    /// # Errors
    /// Returns an error if two rows have the same id.
    pub(crate) fn finish(mut self) -> Result<TableComparison, Fault> {
        self.add_until(None)?;
        self.flush()?;
        if let Some((count, id)) = self.repeated {
            let detail = message!(
                "cannot push the input: {count} of its features have the id of another one, such as {id:?}; hint: give each feature its own id"
            );
            return Err(Fault::malformed(detail).about(Setting::IdRule));
        }
        Ok(TableComparison {
            counts: self.counts,
            existing: self.existing,
            lost_geometries: self.lost_geometries,
            with_geometry: self.with_geometry,
            changed: Arc::new(self.changed),
            earlier: self.earlier.finish()?,
            unchanged: self.unchanged,
        })
    }
}

impl StagedTable {
    /// Compares the staged rows with the index of a released table, and returns the differences.
    pub(crate) fn compare_with_index(
        &self,
        files: &ReleaseFiles,
        table: &ReleasedTable,
        worker: &Worker,
    ) -> Result<TableComparison, Fault> {
        let mut comparer = Comparer::new(self, worker)?;
        match &self.known {
            Some(known) => known.each_head(worker, |old, is_left_out| {
                if is_left_out {
                    comparer.count_left_out(old)
                } else {
                    comparer.meet(old)
                }
            })?,
            None => files
                .scan(table, worker)
                .each_head(|old| comparer.meet(old))?,
        }
        comparer.finish()
    }

    /// Compares it with another staged table.
    pub(crate) fn compare_with(
        &self,
        other: &Self,
        worker: &Worker,
    ) -> Result<TableComparison, Fault> {
        worker.begin("features compared");
        worker.count_to(other.tally.features);
        let mut comparer = Comparer::new(self, worker)?;
        for rows in other.keys.all() {
            let rows = rows?;
            worker.count_many(rows.len() as u64)?;
            for row in 0..rows.len() {
                comparer.meet(rows.head(row))?;
            }
        }
        comparer.finish()
    }
}
