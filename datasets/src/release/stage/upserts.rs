//! Makes a whole table of some staged upserts, some deleted ids, and the table that they change.
//!
//! The rows that neither names count as left out, like those that a [filter](super::unchanged_filter) finds unchanged.

use std::sync::Arc;

use geoclaim_common::Fault;
use geoclaim_shard::plumbing::Worker;
use geoclaim_table::{BatchCursor, Rows, SortedBatches};

use super::{
    compare::{Comparer, TableComparison},
    digests::DigestScheme,
    table::{RowProblem, StagedBatch, StagedTable, Staging},
    unchanged_filter::ParentIndex,
};
use crate::release::{BatchReceiver, LazyBatch, ReleaseFiles, ReleaseTally, ReleasedTable};

/// Receiver of some geometries as WKB. Returns `false` if it wants no more.
type TakeGeometries<'a> = &'a mut dyn FnMut(&[&[u8]]) -> bool;

/// Passes on the geometries of the rows that the changes leave alone.
struct UntouchedGeometries<'a> {
    known: &'a ParentIndex,
    take: TakeGeometries<'a>,
    /// The id and the claim of each large one.
    large: Vec<(String, String)>,
    is_done: bool,
}

impl BatchReceiver for UntouchedGeometries<'_> {
    fn take(&mut self, rows: LazyBatch) -> Result<(), Fault> {
        let rows = rows()?;
        let mut geometries = Vec::new();
        for row in (0..rows.len()).filter(|row| self.known.is_untouched(&rows, *row)) {
            match rows.claim(row) {
                Some(claim) => self.large.push((rows.id(row).to_owned(), claim.to_owned())),
                None => geometries.extend(rows.geometry(row)),
            }
        }
        self.is_done = !(self.take)(&geometries);
        if self.is_done {
            // Only an error ends the reading.
            return Err(Fault::malformed("no more rows are needed"));
        }
        Ok(())
    }

    fn flush(&mut self) -> Result<(), Fault> {
        Ok(())
    }
}

/// Refuses an upsert whose id has another change, because nothing says which one is the last.
fn check_ids(upserts: &SortedBatches, deleted: &SortedBatches) -> Result<(), Fault> {
    let refusal = |id: &str, location: &str| {
        Err(Fault::malformed(message!(
            "cannot push the changes: the id {id:?} is {location}; hint: keep only the last change of each id"
        )))
    };
    for rows in upserts.all() {
        // The rows with one id are in one batch.
        let rows = rows?;
        if let Some(row) = (1..rows.len()).find(|row| rows.id(*row) == rows.id(row - 1)) {
            return refusal(rows.id(row), "twice among the upserts");
        }
    }

    let mut upserts = BatchCursor::new(upserts.all())?;
    let mut deleted = BatchCursor::new(deleted.all())?;
    while let Some(id) = deleted.id() {
        if upserts.seek(id)?.is_some() {
            return refusal(id, "among both the upserts and the deleted ids");
        }
        deleted.advance()?;
    }
    Ok(())
}

impl StagedTable {
    /// Stages its batches again as `convert` returns them, with the digests that they then have in a CRS.
    pub(crate) fn converted(
        &self,
        epsg: u16,
        worker: &Worker,
        mut convert: impl FnMut(Rows, &StagedBatch) -> Result<Rows, RowProblem>,
    ) -> Result<Self, RowProblem> {
        worker.begin("features typed");
        worker.count_to(self.keys.rows);
        let mut staging = Staging::new(DigestScheme::Rows, worker);
        // This staging filters out no rows, so the size of a batch does not matter.
        let stager = staging.stager(0, worker)?;
        for batch in self.batches.iter() {
            let rows = convert(self.read(batch)?, batch)?;
            worker.count_many(rows.len() as u64)?;
            let origin = (Arc::clone(&batch.source), batch.first);
            staging.add(stager.stage(rows.without_digests(), None, epsg, origin)?)?;
        }
        Ok(staging.finish()?)
    }

    /// Applies its rows as upserts, and `deleted` as deletions, to `table`, and returns the
    /// differences. Afterwards it stands for the whole result, with the untouched rows as left out.
    /// Reads only the index. `deleted` is sorted by id, and `on_deletion` gets the `rank` of each
    /// of its rows whose id the table has.
    pub(crate) fn apply_to(
        &mut self,
        files: &ReleaseFiles,
        table: &ReleasedTable,
        deleted: &SortedBatches,
        worker: &Worker,
        mut on_deletion: impl FnMut(u8),
    ) -> Result<TableComparison, Fault> {
        check_ids(&self.keys, deleted)?;

        let mut comparer = Comparer::new(self, worker)?;
        let mut deleted = BatchCursor::new(deleted.all())?;
        let mut replaced = Vec::new();
        let mut untouched = ReleaseTally::default();
        files.scan(table, worker).each_head(|old| {
            let digest = old.digest.unwrap_or_default();
            if deleted.seek(old.id)?.is_some() || comparer.has_row(old.id)? {
                // An id can be deleted several times, and each deletion is reported.
                while let Some(deletion) = deleted.seek(old.id)? {
                    on_deletion(deletion.rank);
                    deleted.advance()?;
                }
                replaced.push(digest);
                return comparer.meet(old);
            }
            untouched.add(digest);
            comparer.count_left_out(old)
        })?;

        let comparison = comparer.finish()?;
        let known = ParentIndex::without(replaced, files.clone(), table.clone(), worker);
        self.known = Some(Arc::new(known));
        self.left_out = untouched;
        self.tally.merge(untouched);
        Ok(comparison)
    }

    /// After [`Self::apply_to`], passes the geometries of the other rows of the table to `take`, the large ones last.
    pub(crate) fn each_untouched_geometry(
        &self,
        files: &ReleaseFiles,
        table: &ReleasedTable,
        worker: &Worker,
        take: TakeGeometries<'_>,
    ) -> Result<(), Fault> {
        let Some(known) = self.known.as_deref() else {
            return Ok(());
        };
        if self.left_out.features == 0 {
            return Ok(());
        }

        let mut receiver = UntouchedGeometries {
            known,
            take,
            large: Vec::new(),
            is_done: false,
        };
        let read = files.scan(table, worker).each_batch(&mut receiver);
        // The receiver ends the scan early with an error, which is no failure.
        if receiver.is_done {
            return Ok(());
        }
        read?;

        for (id, claim) in &receiver.large {
            worker.count()?;
            let wkb = files.large_geometry(table, id, claim, worker.spool())?;
            if !(receiver.take)(&[&wkb[..]]) {
                break;
            }
        }
        Ok(())
    }

    /// Returns the rows of the release before that are not left out as untouched.
    #[cfg(feature = "parquet")]
    pub(crate) fn touched(&self, stored: &Rows) -> Result<Rows, Fault> {
        let known = self.known.as_ref();
        stored.retained(|row| known.is_none_or(|known| !known.is_untouched(stored, row)))
    }
}
