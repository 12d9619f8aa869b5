//! Reads the features in which two releases of a table can differ, and no others.
//!
//! The change sets between the releases name them, or else the two indexes do.

use std::sync::Arc;

use geoclaim_common::{Fault, FaultKind};
use geoclaim_consumer::areas::AreaSet;
use geoclaim_shard::plumbing::Worker;
use geoclaim_table::{BatchCursor, RowFile, RowHead};

use super::{id_filter::IdFilterBuilder, merge::MergedRows, table::IDS_IN_MEMORY};
use crate::release::{ReleaseFiles, ReleasedTable};

/// A table of a release.
pub(crate) struct TableState {
    pub(crate) table: ReleasedTable,
    /// What a [change set](crate::release::ChangeSet::parent) calls it.
    pub(crate) name: String,
    /// The areas that are read, in their form for this table.
    pub(crate) areas: Option<Arc<AreaSet>>,
}

/// Rows of two tables. Each feature that they lack is equal in both.
pub(crate) struct DifferingRows {
    pub(crate) old: MergedRows,
    pub(crate) new: MergedRows,
}

impl ReleaseFiles {
    /// Returns the rows in which two tables can differ, found by their change sets or by their
    /// indexes. Returns `None` if it is cheaper to read both regions whole.
    pub(crate) fn differing(
        &self,
        old: &TableState,
        new: &TableState,
        worker: &Worker,
    ) -> Result<Option<DifferingRows>, Fault> {
        if !old.table.has_row_index() || !new.table.has_row_index() {
            return Ok(None);
        }

        if let Some(rows) = self.diff_by_change_sets(old, new, worker)? {
            return Ok(Some(rows));
        }
        // If `old` is the later release, its change sets lead from `new` to it.
        if let Some(backwards) = self.diff_by_change_sets(new, old, worker)? {
            return Ok(Some(DifferingRows {
                old: backwards.new,
                new: backwards.old,
            }));
        }

        // An index has all features, and so can be larger than a region.
        let is_unfiltered = old.areas.is_none() && new.areas.is_none();
        let is_mostly_new = 2 * new.table.counts.sum() > new.table.tally.features;
        if !is_unfiltered || is_mostly_new {
            return Ok(None);
        }
        self.diff_by_indexes(&old.table, &new.table, worker)
    }

    /// Finds the differing rows by the change sets that lead from `old` to `new`. Returns `None` if
    /// these sets are gone, or have too many rows.
    fn diff_by_change_sets(
        &self,
        old: &TableState,
        new: &TableState,
        worker: &Worker,
    ) -> Result<Option<DifferingRows>, Fault> {
        let Some(sets) = new.table.since(&old.name, &new.name) else {
            return Ok(None);
        };
        if sets.iter().map(|set| set.rows).sum::<u64>() > IDS_IN_MEMORY {
            return Ok(None);
        }

        let scan = self.scan(&new.table, worker).within(new.areas.as_ref());
        let changes = match scan.merged_changes(sets) {
            // A sweep deletes the sets before the base.
            Err(fault)
                if fault.kind != FaultKind::Unavailable
                    && sets.len() > new.table.since_base().len() =>
            {
                return Ok(None);
            }
            changes => changes?,
        };

        // A change set has the old box of each row that has moved or is deleted.
        let mut filter = IdFilterBuilder::default();
        for rows in changes.versions.all() {
            let rows = rows?;
            for row in 0..rows.len() {
                filter.add(rows.head(row));
            }
        }

        let scan = self.scan(&old.table, worker).within(old.areas.as_ref());
        Ok(Some(DifferingRows {
            old: scan.only(filter.finish()).merged()?,
            new: changes,
        }))
    }

    /// Finds the rows that differ by a merge of both indexes, which are sorted by id. Returns `None` if their ids
    /// do not fit in memory.
    fn diff_by_indexes(
        &self,
        old: &ReleasedTable,
        new: &ReleasedTable,
        worker: &Worker,
    ) -> Result<Option<DifferingRows>, Fault> {
        let mut file = RowFile::new(worker.spool());
        let keeps_claims = false;
        let batches = self
            .scan(old, worker)
            .spill_heads(&mut file, keeps_claims)?;
        let mut before = BatchCursor::new(batches.iter().map(|stored| file.read(stored)))?;

        let mut filter = IdFilterBuilder::default();
        let mut add_differing = |head: RowHead<'_>| {
            // One id beyond the limit shows the overflow, which is checked after the merge.
            if filter.count() <= IDS_IN_MEMORY {
                filter.add(head);
            }
        };
        self.scan(new, worker).each_head(|head| {
            let mut is_equal = false;
            while let Some(old) = before.head().filter(|old| old.id <= head.id) {
                is_equal = old.id == head.id && old.digest == head.digest;
                if !is_equal {
                    add_differing(old);
                }
                before.advance()?;
            }
            if !is_equal {
                add_differing(head);
            }
            Ok(())
        })?;
        while let Some(old) = before.head() {
            add_differing(old);
            before.advance()?;
        }

        if filter.count() > IDS_IN_MEMORY {
            return Ok(None);
        }
        let filter = Arc::new(filter.finish());
        Ok(Some(DifferingRows {
            old: self.scan(old, worker).only(Arc::clone(&filter)).merged()?,
            new: self.scan(new, worker).only(filter).merged()?,
        }))
    }
}
