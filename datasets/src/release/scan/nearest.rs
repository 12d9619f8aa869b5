//! Reads some rows of a release that lie near given boxes, with a limit on the download.

use std::collections::BTreeSet;

use geoclaim_common::Fault;
use geoclaim_shard::plumbing::{PartFile, is_near};
use geoclaim_table::Rows;

use super::table::TableScan;

/// When a reading of nearby rows stops.
#[derive(Clone, Copy)]
pub(crate) struct NearbyLimits {
    /// Size of all parts together. It is never exceeded.
    pub(crate) bytes: u64,
    /// Number of rows from which on no further part is chosen.
    pub(crate) rows: u64,
}

/// A part with a bounding box.
struct RankedPart {
    file: PartFile,
    bbox: [f64; 4],
    /// 0 in the base, and then the number of its change set.
    rank: u8,
}

/// Returns the square of the planar distance between two boxes, in degrees.
fn distance(one: [f64; 4], other: [f64; 4]) -> f64 {
    gap(one, other, 0).powi(2) + gap(one, other, 1).powi(2)
}

/// Returns the distance between two boxes along one axis.
fn gap(one: [f64; 4], other: [f64; 4], axis: usize) -> f64 {
    // A box across the antimeridian counts as all longitudes.
    if one[axis] > one[axis + 2] || other[axis] > other[axis + 2] {
        return 0.0;
    }
    (one[axis] - other[axis + 2])
        .max(other[axis] - one[axis + 2])
        .max(0.0)
}

/// Returns the squared distance from a box to the nearest of the boxes `targets`.
pub(crate) fn distance_to(targets: &[[f64; 4]], edges: [f64; 4]) -> f64 {
    targets
        .iter()
        .map(|target| distance(*target, edges))
        .fold(f64::INFINITY, f64::min)
}

/// Chooses parts, the nearest to `targets` first, within `limits`. Returns the indices of the parts
/// whose rows are wanted, and of all that must be read for them: an overlapping part of a later
/// change set can replace a row.
fn choose_parts(
    parts: &[RankedPart],
    targets: &[[f64; 4]],
    limits: NearbyLimits,
) -> [BTreeSet<usize>; 2] {
    let mut order: Vec<_> = parts
        .iter()
        .map(|part| distance_to(targets, part.bbox))
        .enumerate()
        .collect();
    order.sort_by(|a, b| a.1.total_cmp(&b.1));

    let mut wanted = BTreeSet::new();
    let mut read = BTreeSet::new();
    let mut bytes = 0_u64;
    let mut rows = 0_u64;
    for (candidate, _) in order {
        let part = &parts[candidate];
        // `parts` is in the order of the ranks.
        let first_later = parts.partition_point(|other| other.rank <= part.rank);
        let needed: Vec<_> = (first_later..parts.len())
            .filter(|&later| distance(parts[later].bbox, part.bbox) <= 0.0)
            .chain([candidate])
            .filter(|index| !read.contains(index))
            .collect();
        let total = needed
            .iter()
            .map(|&index| parts[index].file.bytes)
            .fold(bytes, u64::saturating_add);
        if total <= limits.bytes && rows < limits.rows {
            wanted.insert(candidate);
            read.extend(needed);
            bytes = total;
            rows = rows.saturating_add(part.file.rows);
        }
    }
    [wanted, read]
}

impl TableScan<'_> {
    /// Returns the current rows of the parts that are nearest to the boxes `targets`, as far as
    /// their boxes intersect the areas. A table of format 1 gives none.
    pub(crate) fn nearby(
        &self,
        targets: &[[f64; 4]],
        limits: NearbyLimits,
    ) -> Result<Vec<Rows>, Fault> {
        if targets.is_empty() {
            return Ok(Vec::new());
        }

        let mut parts = Vec::new();
        for (list, rank) in self.typed_lists()?.into_iter().zip(0..=u8::MAX) {
            let near = list
                .into_iter()
                .filter(|part| is_near(part.bbox, self.areas()));
            parts.extend(
                near.filter_map(|file| file.bbox.map(|bbox| RankedPart { file, bbox, rank })),
            );
        }

        let [wanted, read] = choose_parts(&parts, targets, limits);
        let read: Vec<_> = read.into_iter().collect();
        let files = read
            .iter()
            .map(|index| parts[*index].file.clone())
            .collect();
        let merged = self.merge(files, |index, mut rows| {
            // A row of another part can be outdated itself, so it only hides the earlier ones.
            if !wanted.contains(&read[index]) {
                rows = rows.without_digests();
            }
            rows.with_rank(parts[read[index]].rank)
        })?;
        merged.present().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_nearest_parts_come_with_their_later_changes_within_the_limit() {
        let part = |rank, west: f64, east: f64| RankedPart {
            file: PartFile {
                bytes: 10,
                rows: 1,
                ..PartFile::default()
            },
            bbox: [west, 0.0, east, 1.0],
            rank,
        };
        let parts = [
            part(0, 0.0, 1.0),
            part(0, 4.0, 5.0),
            part(0, 8.0, 9.0),
            part(1, 0.5, 4.5),
        ];
        let within = |bytes| {
            let limits = NearbyLimits { bytes, rows: 1 };
            choose_parts(&parts, &[[5.0, 0.0, 5.0, 0.0]], limits)
                .map(|indexes| indexes.into_iter().collect::<Vec<_>>())
        };
        assert_eq!(within(20), [vec![1], vec![1, 3]]);
        assert_eq!(within(19), [vec![3], vec![3]]);
        assert!(within(9).iter().all(Vec::is_empty));
    }
}
