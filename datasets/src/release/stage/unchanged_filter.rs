//! Recognises the rows of an input that the release before has, so that an update stages only the others.
//!
//! A row is recognised at most once. A second one with its id is staged, and the comparison finds it repeated.

use std::{
    hash::BuildHasher as _,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};

use foldhash::quality::RandomState;
use geoclaim_common::{
    Fault,
    values::{CellType, Column},
};
use geoclaim_shard::plumbing::Worker;
use geoclaim_table::{RowDigest, RowFile, RowHead, Rows, StoredRows};

use crate::release::{CompactionPolicy, ReleaseFiles, ReleasedTable};

/// Most features of a table that gets a filter. Each needs 25 bytes of memory.
const MOST_FEATURES: u64 = 10_000_000;

/// The table of the release before, and which of its rows the input has.
#[derive(Debug)]
pub(crate) struct ParentIndex {
    pub(crate) files: ReleaseFiles,
    pub(crate) table: ReleasedTable,
    limit: CompactionPolicy,
    /// The heads of its rows in the order of the ids, so that its index is downloaded once.
    file: RowFile,
    batches: Vec<StoredRows>,
    /// For each of these, whether a row of the input was left out for it.
    is_matched: Vec<AtomicBool>,
    /// For an input of changes, which needs no heads: the sorted digests of the rows that it replaces or deletes.
    replaced: Option<Vec<RowDigest>>,
}

/// A row in an [`UnchangedFilter`].
#[derive(Debug, PartialEq)]
struct RowFingerprint {
    /// The digest covers the id too. With this hash beside it, a row is less likely to pass for any other
    /// one than for its own earlier version.
    id_hash: u32,
    digest: RowDigest,
}

/// Hash table that finds the position of a row. Those of the standard library need up to twice the memory.
#[derive(Debug)]
struct FingerprintTable {
    hasher: RandomState,
    entries: Vec<RowFingerprint>,
    /// Positions in `entries`. At least half are [`Self::FREE`].
    slots: Vec<u32>,
}

/// Finder of the known rows, for all threads.
#[derive(Debug)]
pub(super) struct UnchangedFilter {
    pub(super) known: Arc<ParentIndex>,
    columns: Arc<[Column]>,
    entries: FingerprintTable,
}

impl FingerprintTable {
    const FREE: u32 = u32::MAX;

    /// Creates the table of about `count` rows.
    fn from_batches(
        batches: impl Iterator<Item = Result<Rows, Fault>>,
        count: usize,
    ) -> Result<Self, Fault> {
        let mut table = Self {
            hasher: RandomState::default(),
            entries: Vec::with_capacity(count),
            slots: Vec::new(),
        };
        for rows in batches {
            let rows = rows?;
            for row in 0..rows.len() {
                table.entries.push(table.entry(&rows, row));
            }
        }

        table.slots = vec![Self::FREE; 2 * table.entries.len() + 1];
        for (position, entry) in (0..).zip(&table.entries) {
            let mut slot = table.first_slot(entry);
            while table.slots[slot] != Self::FREE {
                slot = table.next_slot(slot);
            }
            table.slots[slot] = position;
        }
        Ok(table)
    }

    fn entry(&self, rows: &Rows, row: usize) -> RowFingerprint {
        RowFingerprint {
            id_hash: self.hasher.hash_one(rows.id(row)) as u32,
            digest: rows.digest(row).unwrap_or_default(),
        }
    }

    fn first_slot(&self, entry: &RowFingerprint) -> usize {
        ((u64::from(entry.id_hash) * self.slots.len() as u64) >> 32) as usize
    }

    fn next_slot(&self, slot: usize) -> usize {
        (slot + 1) % self.slots.len()
    }

    /// Returns the position of the entry with the id and the digest of a row.
    fn position(&self, rows: &Rows, row: usize) -> Option<usize> {
        let entry = self.entry(rows, row);
        let mut slot = self.first_slot(&entry);
        loop {
            let position = self.slots[slot] as usize;
            // A free slot is beyond the entries.
            if *self.entries.get(position)? == entry {
                return Some(position);
            }
            slot = self.next_slot(slot);
        }
    }
}

impl ParentIndex {
    /// Downloads the index of a table; `None` if that is too long, or if the next release needs all rows anyway.
    pub(crate) fn read(
        files: ReleaseFiles,
        table: ReleasedTable,
        worker: &Worker,
    ) -> Result<Option<Self>, Fault> {
        let features = table.tally.features;
        if !(1..=MOST_FEATURES).contains(&features) {
            return Ok(None);
        }
        let limit = worker.wait(files.chain_limit(&table))?;
        if !limit.keeps_base(&table, 0, features) {
            return Ok(None);
        }

        let mut file = RowFile::new(worker.spool());
        let keeps_claims = true;
        let batches = files
            .scan(&table, worker)
            .spill_heads(&mut file, keeps_claims)?;
        let count = batches.iter().map(|stored| stored.rows).sum();
        Ok(Some(Self {
            files,
            table,
            limit,
            file,
            batches,
            is_matched: std::iter::repeat_with(AtomicBool::default)
                .take(count)
                .collect(),
            replaced: None,
        }))
    }

    /// Returns a table of which all rows are left out, apart from those with some digests.
    pub(super) fn without(
        mut replaced: Vec<RowDigest>,
        files: ReleaseFiles,
        table: ReleasedTable,
        worker: &Worker,
    ) -> Self {
        replaced.sort_unstable();
        Self {
            files,
            table,
            limit: CompactionPolicy::NEW_BASE,
            file: RowFile::new(worker.spool()),
            batches: Vec::new(),
            is_matched: Vec::new(),
            replaced: Some(replaced),
        }
    }

    /// Returns whether the input has changes, and none for a stored row.
    pub(super) fn is_untouched(&self, stored: &Rows, row: usize) -> bool {
        let (Some(replaced), Some(digest)) = (&self.replaced, stored.digest(row)) else {
            return false;
        };
        replaced.binary_search(&digest).is_err()
    }

    fn heads(&self) -> impl Iterator<Item = Result<Rows, Fault>> {
        self.batches.iter().map(|stored| self.file.read(stored))
    }

    /// Passes each head to `visit` in the order of the ids, and whether a row was left out for it.
    pub(super) fn each_head(
        &self,
        worker: &Worker,
        mut visit: impl FnMut(RowHead<'_>, bool) -> Result<(), Fault>,
    ) -> Result<(), Fault> {
        worker.begin("features compared");
        worker.count_to(self.is_matched.len() as u64);
        let mut flags = self.is_matched.iter();
        for rows in self.heads() {
            let rows = rows?;
            worker.count_many(rows.len() as u64)?;
            for (row, is_matched) in (0..rows.len()).zip(&mut flags) {
                visit(rows.head(row), is_matched.load(Ordering::Relaxed))?;
            }
        }
        Ok(())
    }
}

impl UnchangedFilter {
    pub(super) fn new(known: Arc<ParentIndex>) -> Result<Self, Fault> {
        Ok(Self {
            entries: FingerprintTable::from_batches(known.heads(), known.is_matched.len())?,
            columns: known.table.columns(),
            known,
        })
    }

    /// Returns the indices of the rows that must be staged, and marks the others as matched in the
    /// index. Returns `None` if all must be: their column types differ, or so many have changed
    /// that a new base is likely.
    pub(super) fn rows_to_stage(&self, rows: &Rows) -> Option<Vec<u32>> {
        if rows.is_empty() || !self.has_columns_of(rows) {
            return None;
        }

        let positions: Vec<_> = (0..rows.len())
            .map(|row| self.entries.position(rows, row))
            .collect();
        let unknown = positions
            .iter()
            .filter(|position| position.is_none())
            .count() as u64;
        let table = &self.known.table;
        let features = table.tally.features;
        // A new base needs all rows, and would have to download those that were left out.
        let expected_changes = unknown * features / rows.len() as u64;
        if !self
            .known
            .limit
            .keeps_base(table, expected_changes, features)
        {
            return None;
        }

        let mut staged = Vec::new();
        for (row, position) in (0..).zip(positions) {
            // Only the first row for an entry is left out, so the comparison finds a repeated id.
            let is_left_out = position.is_some_and(|position| {
                !self.known.is_matched[position].swap(true, Ordering::Relaxed)
            });
            if !is_left_out {
                staged.push(row);
            }
        }
        Some(staged)
    }

    /// Returns whether rows have each known column in its known type. A digest does not tell a date from its
    /// text, so only then can a stored row stand for one of them.
    fn has_columns_of(&self, rows: &Rows) -> bool {
        self.columns.iter().enumerate().all(|(index, known)| {
            let is_named = |column: &&Column| column.name == known.name;
            let same_position = rows.columns.get(index).filter(is_named);
            let column = same_position.or_else(|| rows.columns.iter().find(is_named));
            column.is_some_and(|column| {
                column.kind == known.kind
                    || column.kind == CellType::Null
                    || known.kind == CellType::Null
            })
        })
    }

    /// Returns whether a row of the input was left out for a stored one.
    pub(super) fn has_left_out(&self, stored: &Rows, row: usize) -> bool {
        let position = self.entries.position(stored, row);
        position.is_some_and(|position| self.known.is_matched[position].load(Ordering::Relaxed))
            || self.known.is_untouched(stored, row)
    }
}

#[cfg(test)]
mod tests {
    use geoclaim_table::HeadBuilder;

    use super::*;

    fn rows_of(ids: std::ops::Range<usize>, digest: impl Fn(usize) -> u8) -> Rows {
        let mut heads = HeadBuilder::default();
        for id in ids {
            heads.push(RowHead {
                id: &id.to_string(),
                digest: Some([digest(id); 12]),
                ..RowHead::default()
            });
        }
        heads.with_nulls(&Arc::default())
    }

    #[test]
    fn a_row_is_found_only_by_its_own_id_and_digest_although_all_digests_collide() {
        for count in [0, 1, 2, 50] {
            let table =
                FingerprintTable::from_batches([Ok(rows_of(0..count, |_| 0))].into_iter(), 0)
                    .unwrap();
            let input = rows_of(0..2 * count + 1, |id| u8::from(id % 3 == 1));
            for id in 0..input.len() {
                let expected = (id < count && id % 3 != 1).then_some(id);
                assert_eq!(table.position(&input, id), expected);
            }
        }
    }
}
