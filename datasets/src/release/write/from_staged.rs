//! Reads the rows of a staged table that a release needs, and gives them their types, their boxes and their roles.

use std::sync::Arc;

use geoclaim_common::{Fault, Message};
use geoclaim_geometry::wkb;
use geoclaim_producer::PublishSettings;
use geoclaim_shard::plumbing::{OrderedWork, UploadQueue, Worker};
use geoclaim_table::{BatchCursor, HeadBuilder, RowHead, Rows};

use super::table::TableWriter;
use crate::release::{
    Ancestors, BodyStorage, GEOMETRY_LEVEL, GeometryClaim, Release, ReleaseFiles, ReleasedTable,
    RowProblem, StagedTable, TableComparison,
    stage::{
        compare::DELETED,
        fit::{RowFitter, RowRole},
        row_numbers::number_of,
        table::StagedBatch,
        unchanged_rows::{LargeForm, each_left_out, each_presorted},
    },
};

/// Size from which a batch is in memory alone, in bytes.
pub(crate) const LARGE_BYTES: usize = 16 << 20;

/// What the row of a feature has had before.
struct EarlierRow {
    number: u64,
    bbox: Option<[f32; 4]>,
    claim: Option<String>,
}

/// The rows of a batch that a writer needs.
struct PreparedBatch {
    rows: Rows,
    /// A row at the old place of each one that has moved.
    tombstones: Rows,
}

type PreparingWork<'w> = OrderedWork<'w, Result<PreparedBatch, RowProblem>>;

/// Passes the rows of a staged table to a writer.
pub(crate) struct Rewrite {
    table: StagedTable,
    comparison: TableComparison,
    fitter: Arc<RowFitter>,
    /// Whether the bodies of the release before are taken for sound.
    trusts_bodies: bool,
}

impl Rewrite {
    /// `next` has the schema that the rows get.
    pub(crate) fn new(
        table: StagedTable,
        comparison: TableComparison,
        next: &ReleasedTable,
        settings: &PublishSettings,
        trusts_bodies: bool,
    ) -> Self {
        Self {
            table,
            comparison,
            fitter: Arc::new(RowFitter::new(next, settings)),
            trusts_bodies,
        }
    }

    /// Passes the changes to a writer, and all other rows too if it makes a base.
    /// Returns the number of rows whose bounding box has changed.
    pub(crate) fn run(self, writer: &mut TableWriter, worker: &Worker) -> Result<u64, RowProblem> {
        let takes_all = writer.makes_base();
        if !takes_all {
            writer.add_unchanged(self.comparison.unchanged);
        }
        worker.begin("features prepared");
        worker.count_to(self.table.keys.rows);
        writer.use_spill(&self.table.spill);

        let this = Arc::new(self);
        let moved = this.write_batches(writer, takes_all, worker)?;
        this.write_deletions(writer)?;

        if let Some(presorted) = &this.table.presorted {
            // The spatial sort is reused if the table has turned out as expected, and the writer
            // makes only a base. Otherwise the rows are fitted again.
            if presorted.fitter.is_like(&this.fitter)
                && writer.adopt(&presorted.parts, &presorted.index, presorted.extent)
            {
                worker.count_many(presorted.parts.rows)?;
            } else {
                each_presorted(presorted, &this.fitter, worker, &mut |rows| {
                    writer.add(rows)
                })?;
            }
        }
        // A base needs the unchanged rows too, which come from the previous release.
        if takes_all {
            each_left_out(
                &this.table,
                &this.fitter,
                LargeForm::Claim,
                worker,
                &mut |rows| writer.add(rows),
            )?;
        }
        Ok(moved)
    }

    /// Prepares the staged batches on all cores. Returns the number of rows that have moved.
    fn write_batches(
        self: &Arc<Self>,
        writer: &mut TableWriter,
        takes_all: bool,
        worker: &Worker,
    ) -> Result<u64, RowProblem> {
        let mut earlier = BatchCursor::new(self.comparison.earlier.all())?;
        let mut working = PreparingWork::new(worker);
        let mut moved = 0;
        for batch in self.table.batches.iter() {
            worker.count_many(batch.numbers.end - batch.numbers.start)?;
            let earlier_rows = take_until(&mut earlier, batch.numbers.end)?;
            let is_needed = takes_all
                || batch
                    .numbers
                    .clone()
                    .any(|number| self.comparison.changed.has(number));
            if !is_needed {
                continue;
            }

            let is_large = batch.bytes() >= LARGE_BYTES;
            let this = Arc::clone(self);
            let batch = batch.clone();
            working.push(move || this.prepare(&batch, &earlier_rows, takes_all));
            // Waiting for a large batch keeps further ones out of memory.
            moved += write_prepared(&mut working, writer, is_large)?;
        }
        moved += write_prepared(&mut working, writer, true)?;
        Ok(moved)
    }

    fn write_deletions(&self, writer: &mut TableWriter) -> Result<(), Fault> {
        if self.comparison.counts.deleted == 0 {
            return Ok(());
        }
        for rows in self.comparison.earlier.all() {
            let rows = rows?;
            let mut heads = HeadBuilder::default();
            for row in (0..rows.len()).filter(|row| number_of(&rows, *row) == DELETED) {
                heads.push(RowHead {
                    rank: RowRole::Deleted as u8,
                    ..rows.head(row)
                });
            }
            writer.add(heads.with_nulls(&self.fitter.columns))?;
        }
        Ok(())
    }

    /// Reads the changed rows of a batch, or all if it `takes_all`, and gives them their column
    /// types, boxes and roles. A large geometry that is unchanged gets its earlier claim back, and
    /// a row that has moved gets a tombstone at its old box.
    fn prepare(
        &self,
        batch: &StagedBatch,
        earlier_rows: &[EarlierRow],
        takes_all: bool,
    ) -> Result<PreparedBatch, RowProblem> {
        let start = batch.numbers.start;
        let indices: Vec<u32> = batch
            .numbers
            .clone()
            .filter(|&number| takes_all || self.comparison.changed.has(number))
            .map(|number| (number - start) as u32)
            .collect();
        let rows = self.table.read_without_spilled(batch)?.take(&indices)?;
        let problem = |row: usize, why: Message| {
            RowProblem::Row(batch.problem(indices[row] as usize, rows.id(row), why))
        };
        let typed = self
            .fitter
            .typed(&rows)
            .map_err(|unfit| problem(unfit.row, unfit.why))?;

        // Only a row with an earlier claim can lose its geometry. Otherwise, the geometries need no copy.
        let has_claims = earlier_rows.iter().any(|earlier| earlier.claim.is_some());
        let mut heads = HeadBuilder::with_capacity(rows.len(), 0);
        let mut tombstones = HeadBuilder::default();
        for (row, index) in indices.iter().enumerate() {
            let number = start + u64::from(*index);
            let is_changed = self.comparison.changed.has(number);
            let old = find_earlier(earlier_rows, number);
            let mut head = rows.head(row);
            head.rank = if is_changed {
                RowRole::Changed
            } else {
                RowRole::Unchanged
            } as u8;

            let wkb = head
                .geometry
                .map(|value| self.table.spill.wkb(value))
                .transpose()?;
            if let Some(old) = old
                && self.has_geometry_of(old, wkb.as_deref(), head.claim)
            {
                head.geometry = None;
                head.claim = old.claim.as_deref();
                head.bbox = old.bbox;
                if is_changed {
                    head.flags |= RowHead::SAME_GEOMETRY;
                }
            } else if let (Some(wkb), None) = (&wkb, head.bbox) {
                head.bbox = self.fitter.box_of(wkb).map_err(|why| problem(row, why))?;
            }

            if is_changed
                && let Some(old) = old
                && old.bbox != head.bbox
            {
                tombstones.push(RowHead {
                    rank: RowRole::Moved as u8,
                    bbox: old.bbox,
                    ..head.departure()
                });
            }
            if !has_claims {
                head.geometry = None;
            }
            heads.push(head);
        }

        let mut prepared = typed.with_heads(heads);
        if !has_claims {
            prepared.geometries = rows.geometries;
        }
        Ok(PreparedBatch {
            rows: prepared,
            tombstones: tombstones.with_nulls(&self.fitter.columns),
        })
    }

    /// Returns whether the large geometry of a row is the one that it has had.
    fn has_geometry_of(&self, old: &EarlierRow, wkb: Option<&[u8]>, claim: Option<&str>) -> bool {
        if !self.trusts_bodies {
            return false;
        }
        let Some(old_claim) = old.claim.as_deref() else {
            return false;
        };
        match wkb {
            Some(wkb) if wkb.len() >= self.fitter.large_bytes => GeometryClaim::parse(old_claim)
                .is_ok_and(|parsed| parsed.is_of(wkb, &self.fitter.table)),
            _ => claim == Some(old_claim),
        }
    }
}

impl StagedTable {
    /// Returns whether a row without a geometry is new, or has had one before.
    pub(crate) fn newly_lacks_geometry(&self, comparison: &TableComparison) -> Result<bool, Fault> {
        let mut earlier = BatchCursor::new(comparison.earlier.all())?;
        for batch in self.batches.iter() {
            let earlier_rows = take_until(&mut earlier, batch.numbers.end)?;
            let mut changed = batch
                .numbers
                .clone()
                .enumerate()
                .filter(|(_, number)| comparison.changed.has(*number))
                .peekable();
            if changed.peek().is_none() {
                continue;
            }

            let rows = self.read(batch)?;
            if changed.any(|(row, number)| {
                rows.geometry(row).is_none_or(wkb::is_empty)
                    // An earlier row with a bounding box has had a geometry.
                    && find_earlier(&earlier_rows, number).is_none_or(|old| old.bbox.is_some())
            }) {
                return Ok(true);
            }
        }
        Ok(false)
    }
}

/// Passes the batches that are ready to a writer, or all of them if it `waits`. Returns the number
/// of rows that have moved.
fn write_prepared(
    working: &mut PreparingWork<'_>,
    writer: &mut TableWriter,
    waits: bool,
) -> Result<u64, RowProblem> {
    let mut moved = 0;
    while let Some(prepared) = working.take(waits)? {
        let PreparedBatch { rows, tombstones } = prepared?;
        moved += tombstones.len() as u64;
        writer.add(rows)?;
        writer.add(tombstones)?;
    }
    Ok(moved)
}

fn find_earlier(earlier_rows: &[EarlierRow], number: u64) -> Option<&EarlierRow> {
    let position = earlier_rows
        .binary_search_by_key(&number, |earlier| earlier.number)
        .ok()?;
    Some(&earlier_rows[position])
}

/// Takes the earlier rows whose numbers are below `end`.
fn take_until(earlier: &mut BatchCursor<'_>, end: u64) -> Result<Vec<EarlierRow>, Fault> {
    let mut earlier_rows = Vec::new();
    while let Some((rows, row)) = earlier.place()
        && number_of(rows, row) < end
    {
        earlier_rows.push(EarlierRow {
            number: number_of(rows, row),
            bbox: rows.bbox(row),
            claim: rows.claim(row).map(str::to_owned),
        });
        earlier.advance()?;
    }
    Ok(earlier_rows)
}

impl ReleaseFiles {
    /// Writes the features of a release as new bases. Returns the release after it, which needs no older file.
    pub(crate) fn compacted(&self, release: &Release, worker: &Worker) -> Result<Release, Fault> {
        let tables = release.tables.iter().map(|table| match table.since_base() {
            [] => Ok(table.unchanged()),
            _ => self.compacted_table(table, release, worker),
        });
        Ok(Release {
            number: release.number + 1,
            parent: Some(release.digest.clone()),
            ancestors: Ancestors::after(release),
            message: format!(
                "the features of release {}, without older data",
                release.number
            ),
            tables: tables.collect::<Result<_, _>>()?,
            ..release.clone()
        })
    }

    /// Writes all features of `old` as a new base, and returns the table for the release after
    /// `release`.
    fn compacted_table(
        &self,
        old: &ReleasedTable,
        release: &Release,
        worker: &Worker,
    ) -> Result<ReleasedTable, Fault> {
        let settings = PublishSettings {
            zstd_level: Some(GEOMETRY_LEVEL),
            // The features are already released, so no size limit may refuse one.
            body_bytes: u64::MAX,
            spool: worker.spool().clone(),
            ..PublishSettings::default()
        };
        let staged = self.staged(old, release.number, worker)?;
        // A comparison with itself marks all rows as unchanged, and keeps their claims.
        let comparison = staged.compare_with(&staged, worker)?;

        let mut table = old.upgraded();
        table.tally = staged.tally;
        table.earlier_tally = old.tally_of_format_1();
        let number_and_parent = (release.number + 1, release.parent(old));
        let mut writer = TableWriter::of_compaction(table, number_and_parent, &settings, worker);
        let trusts_bodies = true;
        Rewrite::new(staged, comparison, writer.table(), &settings, trusts_bodies)
            .run(&mut writer, worker)?;

        let overwrites = false;
        let bodies = BodyStorage::new(&self.0.store, &settings, overwrites);
        let mut uploads = UploadQueue::new(worker);
        let stored = writer.store(self, &bodies, &mut uploads)?;
        uploads.finish()?;
        Ok(stored.table)
    }
}
