//! Reads the rows of a slice of a table.

use std::sync::Arc;

use geoclaim_common::{Fault, FaultKind, Setting};
use geoclaim_consumer::areas::AreaSet;
use geoclaim_shard::plumbing::{PartFile, VerifiedPart, is_part_near};
use geoclaim_table::{RowSort, Rows, by_id};

use super::{
    key_range::{
        KeyRange, RowSortKey, TableSlice, sorted_count, spatial_key_of_row,
        spatial_key_of_single_row,
    },
    search::PartSearch,
};
use crate::release::{
    BatchReceiver,
    scan::{
        lazy::lazy,
        merge::MergedRows,
        table::{PartDecoder, TableScan},
    },
};

/// A part to download.
struct WantedPart {
    part: PartFile,
    /// Index of its list: 0 for the base, then 1, 2, … for the change sets after it.
    list_index: u8,
    /// Its position in the search of that list, if one wants its keys.
    position: Option<usize>,
    /// Whether the plan has given it to this slice alone, by an id that it could not verify.
    is_assigned: bool,
}

/// Returns the rows of a part that are in a slice and near the areas, and the first and last key of all its rows.
fn rows_between(
    part: VerifiedPart,
    decoder: &PartDecoder,
    bounds: &KeyRange,
) -> Result<(Rows, [RowSortKey; 2]), Fault> {
    let rows = decoder.decode(part)?;
    let keys: Vec<_> = (0..rows.len())
        .map(|row| (spatial_key_of_row(&rows, row), rows.id(row)))
        .collect();
    // Another order would hide rows from the search.
    if keys.is_empty() || !keys.is_sorted() {
        let detail = message!(
            "cannot read the partition: a part is not sorted by place; hint: let the publisher push all features again"
        );
        return Err(Fault::new(FaultKind::Corrupt, detail).about(Setting::Resend));
    }

    let kept = rows.retained(|row| decoder.selects(&rows, row) && bounds.contains(keys[row]))?;
    let ends = [0, rows.len() - 1].map(|row| RowSortKey::of(&rows, row));
    Ok((kept, ends))
}

/// Prepares the reading of the key range `bounds`. Returns a search over the sorted parts of each
/// list, and the parts that are known to be needed without a search.
fn plan_searches(
    lists: Vec<Vec<PartFile>>,
    bounds: &KeyRange,
    areas: Option<&AreaSet>,
) -> (Vec<PartSearch>, Vec<WantedPart>) {
    let [first, last] = bounds.spatial_keys();
    let mut searches = Vec::new();
    let mut wanted = Vec::new();
    for (mut sorted, list_index) in lists.into_iter().zip(0..=u8::MAX) {
        // The single rows at the end of a list are not sorted, so each is judged alone.
        let count = sorted_count(&sorted);
        for (part, index) in sorted.split_off(count).into_iter().zip(count..) {
            let assigned = if part.bbox.is_none() {
                bounds.placeless.as_ref()
            } else {
                None
            };
            let is_in_slice = match assigned {
                Some(positions) => positions.contains(&(usize::from(list_index), index)),
                None => (first..=last).contains(&spatial_key_of_single_row(&part)),
            };
            if is_in_slice && is_part_near(&part, areas) {
                wanted.push(WantedPart {
                    part,
                    list_index,
                    position: None,
                    is_assigned: assigned.is_some(),
                });
            }
        }

        let mut certain = Vec::new();
        // The first list is the base, whose candidate parts the plan has found. If the range is
        // aligned with them, all are needed, and no search is.
        if list_index == 0 {
            sorted.truncate(bounds.base.end);
            sorted.drain(..bounds.base.start.min(sorted.len()));
            if bounds.is_aligned {
                certain.append(&mut sorted);
            }
        }

        for parts in [&mut sorted, &mut certain] {
            parts.retain(|part| is_part_near(part, areas));
        }
        searches.push(PartSearch::new(sorted, bounds));
        wanted.extend(certain.into_iter().map(|part| WantedPart {
            part,
            list_index,
            position: None,
            is_assigned: false,
        }));
    }
    (searches, wanted)
}

impl TableScan<'_> {
    /// Passes the current rows that are in a slice to `receiver`, in any order.
    pub(crate) fn each_in_slice(
        &self,
        slice: &TableSlice,
        receiver: &mut dyn BatchReceiver,
    ) -> Result<(), Fault> {
        match slice {
            TableSlice::All => self.each_batch(receiver),
            TableSlice::Nothing => Ok(()),
            TableSlice::Between(bounds) => lazy(self.merged_between(bounds)?.present())
                .try_for_each(|rows| receiver.take(rows?)),
        }
    }

    /// Returns the rows of all lists whose keys are in `bounds`, merged by id. Each round downloads
    /// the parts that the searches ask for, and the keys of these parts narrow the searches.
    fn merged_between(&self, bounds: &KeyRange) -> Result<MergedRows, Fault> {
        let worker = self.worker;
        let lists = worker.wait(self.files.lists_of(self.table))?;
        let (mut searches, mut wanted) = plan_searches(lists, bounds, self.areas());
        let shared = Arc::new((self.decoder.clone(), bounds.clone()));
        let read = move |part| rows_between(part, &shared.0, &shared.1);
        let mut sorter = RowSort::new(by_id, worker.spool());

        worker.begin("features read from the store");
        loop {
            for (search, list_index) in searches.iter().zip(0..=u8::MAX) {
                wanted.extend(
                    search
                        .next_parts()
                        .into_iter()
                        .map(|(index, part)| WantedPart {
                            part,
                            list_index,
                            position: Some(index),
                            is_assigned: false,
                        }),
                );
            }
            if wanted.is_empty() {
                return sorter.finish().map(MergedRows::new);
            }

            let parts: Vec<_> = wanted.iter().map(|request| request.part.clone()).collect();
            let downloads = self.files.0.read_parts(parts, worker, read.clone());
            for (download, request) in downloads.zip(std::mem::take(&mut wanted)) {
                let (rows, ends) = download?;
                // The plan has read this part's id by a range request, which no digest verifies.
                if request.is_assigned && !bounds.contains(ends[0].borrowed()) {
                    let detail = message!(
                        "cannot read the partition: its plan was made from a damaged download; hint: make new partitions"
                    );
                    return Err(Fault::new(FaultKind::Corrupt, detail));
                }
                if let Some(index) = request.position {
                    searches[usize::from(request.list_index)].narrow(index, &ends, bounds);
                }
                worker.count_many(rows.len() as u64)?;
                sorter.push(rows.with_rank(request.list_index))?;
            }
        }
    }
}
