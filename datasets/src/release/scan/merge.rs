//! Lays change sets over a base: of the rows with one id, that of the latest list counts.

use geoclaim_common::Fault;
use geoclaim_table::{Rows, SortedBatches};

use crate::release::ReleaseTally;

/// Rows of several lists of parts, by their ids.
#[derive(Clone, Debug)]
pub(crate) struct MergedRows {
    /// All rows, also those that a later one replaces. Each has the rank of its list.
    pub(super) versions: SortedBatches,
    /// What the present rows must add up to, if they are a whole table.
    pub(crate) tally: Option<ReleaseTally>,
}

/// Returns the last row of each id.
fn last_rows(rows: &Rows) -> Result<Rows, Fault> {
    let mut last = Vec::with_capacity(rows.len());
    let indices: Vec<_> = (0..rows.len()).collect();
    for same_id in indices.chunk_by(|a, b| rows.id(*a) == rows.id(*b)) {
        // Within one change set, the row at the new box wins over the tombstone at the old one.
        let row = same_id
            .iter()
            .copied()
            .max_by_key(|&row| (rows.ranks.value(row), rows.digest(row).is_some()))
            .unwrap_or(0);
        last.push(row as u32);
    }
    Ok(rows.take(&last)?.with_rank(0))
}

impl MergedRows {
    pub(crate) fn new(versions: SortedBatches) -> Self {
        Self {
            versions,
            tally: None,
        }
    }

    /// Returns the last row of each feature, in the order of the ids. A tombstone has no digest.
    pub(super) fn latest(&self) -> impl Iterator<Item = Result<Rows, Fault>> + use<> {
        self.versions.all().map(|rows| last_rows(&rows?))
    }

    /// Returns the latest rows without tombstones. Ends with an error unless they match the tally.
    pub(crate) fn present(&self) -> impl Iterator<Item = Result<Rows, Fault>> + use<> {
        let mut batches = self.latest();
        let mut expected = self.tally;
        let mut tally = ReleaseTally::default();
        std::iter::from_fn(move || match batches.next() {
            Some(rows) => {
                let present = rows.and_then(|rows| rows.retained(|row| rows.digest(row).is_some()));
                Some(present.inspect(|rows| tally.merge(ReleaseTally::of(rows))))
            }
            None => tally.check(expected.take()?).err().map(Err),
        })
    }
}
