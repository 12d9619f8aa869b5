//! Chooses unchanged features near the changes of a diff, which give a map its context.

use std::collections::{HashMap, HashSet};

use geoclaim_common::Fault;
use geoclaim_shard::plumbing::Worker;
use geoclaim_table::{RowSort, Rows, SortedBatches, by_id};

use crate::{
    ExportTable,
    release::{NearbyLimits, TableScan, distance_to, edges_of},
};

/// Number of neighbours for each row of the diff.
const PER_ROW: u64 = 200;

/// Limits of that number for a whole diff.
const MIN_NEIGHBOURS: u64 = 2_000;
const MAX_NEIGHBOURS: u64 = 20_000;

/// Most bytes of parts that are downloaded for them.
const DOWNLOAD_BYTES: u64 = 16_000_000;

/// Most changes from which the distance is measured. They are a sample of all.
const SAMPLED_CHANGES: u64 = 256;

/// Returns the rows of the `old` table that are nearest to the changes, and are none of them. It
/// leaves out those with a large geometry, which would need a download of their own.
pub(super) fn neighbours(
    old: &TableScan<'_>,
    changes: &ExportTable,
    worker: &Worker,
) -> Result<SortedBatches, Fault> {
    let change_boxes = sample_boxes(changes)?;
    let count = PER_ROW
        .saturating_mul(changes.len())
        .clamp(MIN_NEIGHBOURS, MAX_NEIGHBOURS);
    let limits = NearbyLimits {
        bytes: DOWNLOAD_BYTES,
        // The nearest parts also have rows that are far away.
        rows: 3 * count,
    };
    let batches = old.nearby(&change_boxes, limits)?;

    let mut distances = HashMap::new();
    for rows in &batches {
        // A large geometry is not in its row.
        for row in (0..rows.len()).filter(|row| rows.geometry(*row).is_some()) {
            if let Some(bbox) = edges_of(rows, row) {
                distances.insert(rows.id(row), distance_to(&change_boxes, bbox));
            }
        }
    }
    for rows in changes.batches() {
        let rows = rows?;
        for row in 0..rows.len() {
            distances.remove(rows.id(row));
        }
    }

    let mut nearest: Vec<(&str, f64)> = distances.into_iter().collect();
    nearest.sort_unstable_by(|a, b| a.1.total_cmp(&b.1).then(a.0.cmp(b.0)));
    let ids: HashSet<&str> = nearest
        .into_iter()
        .take(count as usize)
        .map(|(id, _)| id)
        .collect();

    let mut sorter = RowSort::new(by_id, worker.spool());
    for rows in &batches {
        sorter.push(rows.retained(|row| ids.contains(rows.id(row)))?)?;
    }
    sorter.finish()
}

/// Returns the bounding boxes of some changes, evenly taken from all.
fn sample_boxes(changes: &ExportTable) -> Result<Vec<[f64; 4]>, Fault> {
    let step = changes.len().div_ceil(SAMPLED_CHANGES).max(1);
    let mut change_boxes = Vec::new();
    let mut count = 0;
    for rows in changes.batches() {
        let rows: Rows = rows?;
        for bbox in (0..rows.len()).filter_map(|row| edges_of(&rows, row)) {
            if count % step == 0 {
                change_boxes.push(bbox);
            }
            count += 1;
        }
    }
    Ok(change_boxes)
}
