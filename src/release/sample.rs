//! Reads a few current rows of a table, without reading all of it.

use std::collections::HashSet;

use geoclaim_common::Fault;
use geoclaim_table::Rows;

use super::{files::ReleaseFiles, manifest::ReleasedTable, part, sought::SoughtBuilder};
use crate::{base::worker::Worker, parts::manifest::PartFile};

/// Most parts in which rows are sought.
const PARTS_TRIED: usize = 4;

impl ReleaseFiles {
    /// Returns up to `count` rows that the table has now. One of format 1 gives none.
    pub(crate) fn sample(
        &self,
        table: &ReleasedTable,
        count: usize,
        worker: &Worker,
    ) -> Result<Vec<Rows>, Fault> {
        if table.is_format_1 {
            return Ok(Vec::new());
        }
        let sets = table.since_base().iter().map(|it| &it.parts);
        let lists = worker.wait(self.lists([&table.base.parts].into_iter().chain(sets)))?;
        let mut parts = Vec::from_iter(
            (lists.iter().zip(1..)).flat_map(|(list, next)| list.iter().map(move |it| (it, next))),
        );
        // A part with one row can be very long.
        parts.sort_by_key(|(part, next)| (*next, part.rows < count as u64));
        let mut sample = Vec::new();
        for (part, next) in parts.into_iter().take(PARTS_TRIED) {
            let rows = self.unreplaced(table, part, &lists[next..], worker)?;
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
    fn unreplaced(
        &self,
        table: &ReleasedTable,
        part: &PartFile,
        later: &[Vec<PartFile>],
        worker: &Worker,
    ) -> Result<Rows, Fault> {
        let read = |parts: Vec<PartFile>, has_values: bool| {
            let columns = table.columns();
            self.0.read_parts(parts, worker, move |part| {
                part.decoded(|file| part::decode(file, &columns, has_values.then_some(&columns)))
            })
        };
        let mut own = Result::<Vec<_>, _>::from_iter(read(vec![part.clone()], true))?;
        let rows = own.remove(0);
        let mut sought = SoughtBuilder::default();
        (0..rows.len()).for_each(|row| sought.add(rows.head(row)));
        let sought = sought.finish();
        // The first set that changes a feature has a row at its old place.
        let near = later.iter().flatten().filter(|it| sought.may_be_in(it));
        let mut replaced = HashSet::new();
        for changes in read(near.cloned().collect(), false) {
            let changes = changes?;
            let ids = (0..changes.len()).map(|row| changes.id(row));
            replaced.extend(ids.filter(|id| sought.has(id)).map(str::to_owned));
        }
        rows.retained(|row| rows.digest(row).is_some() && !replaced.contains(rows.id(row)))
    }
}
