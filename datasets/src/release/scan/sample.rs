//! Reads a few current rows of a table, without reading all of it.

use std::collections::HashSet;

use geoclaim_common::Fault;
use geoclaim_shard::plumbing::PartFile;
use geoclaim_table::Rows;

use super::{id_filter::IdFilter, table::TableScan};

/// Most parts in which rows are sought.
const PARTS_TRIED: usize = 4;

impl TableScan<'_> {
    /// Returns up to `count` rows that the table has now. One of format 1 gives none.
    pub(crate) fn sample(&self, count: usize) -> Result<Vec<Rows>, Fault> {
        let lists = self.typed_lists()?;
        // Each part, with the index of the list after its own.
        let mut parts: Vec<_> = lists
            .iter()
            .zip(1..)
            .flat_map(|(list, next)| list.iter().map(move |part| (part, next)))
            .collect();
        // Within a list, parts with too few rows come last: one with a single row can be huge.
        parts.sort_by_key(|(part, next)| (*next, part.rows < count as u64));

        let mut sample = Vec::new();
        for (part, next) in parts.into_iter().take(PARTS_TRIED) {
            let rows = self.read_current_rows(part, &lists[next..])?;
            for row in 0..rows.len().min(count - sample.len()) {
                sample.push(rows.take(&[row as u32])?);
            }
            if sample.len() == count {
                break;
            }
        }
        Ok(sample)
    }

    /// Returns the features of a part that no `later` change set has changed or deleted.
    fn read_current_rows(&self, part: &PartFile, later: &[Vec<PartFile>]) -> Result<Rows, Fault> {
        let rows = self
            .read(vec![part.clone()])
            .collect::<Result<Vec<_>, _>>()?
            .remove(0);
        let filter = IdFilter::of(&rows);

        // The first change set that changes a feature has a row at its old box.
        let near = later.iter().flatten().filter(|part| filter.may_be_in(part));
        let mut replaced = HashSet::new();
        for changes in self.clone().heads_only().read(near.cloned().collect()) {
            let changes = changes?;
            let ids = (0..changes.len()).map(|row| changes.id(row));
            replaced.extend(ids.filter(|id| filter.has(id)).map(str::to_owned));
        }
        rows.retained(|row| rows.digest(row).is_some() && !replaced.contains(rows.id(row)))
    }
}
