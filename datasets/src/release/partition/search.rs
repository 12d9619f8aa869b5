//! Finds the parts of a sorted list that have the keys of a slice, with few needless downloads.
//!
//! A list has the box of each part, but not its keys. So the search downloads the likeliest part, and then its
//! neighbours, until their keys leave the slice.

use std::ops::Range;

use geoclaim_geometry::hilbert::{self, PLACE_BITS};
use geoclaim_shard::plumbing::{PartFile, SIZE_CLASSES, key_of_box};

use super::key_range::{KeyRange, RowSortKey};
use crate::release::format::bbox::{LARGEST_DEGREES, ordering_edges};

/// Number of bits of each ordinate of a cell of the Hilbert curve.
const CELL_BITS: u32 = PLACE_BITS / 2;

/// Number of wrong guesses after which the search halves its range.
const GUESSES: u32 = 2;

/// Search in one list.
pub(super) struct PartSearch {
    /// The parts whose boxes allow keys of the slice, each with the share of its box that does.
    parts: Vec<(PartFile, f64)>,
    /// Those that no download has ruled out.
    open: Range<usize>,
    /// Those of them that are downloaded.
    downloaded: Option<Range<usize>>,
    /// The part that the slice would have if all lists were alike.
    expected: usize,
    misses: u32,
}

impl PartSearch {
    pub(super) fn new(sorted: Vec<PartFile>, bounds: &KeyRange) -> Self {
        let middle = sorted.len() * bounds.middle.min(1_000) / 1_000;
        let mut parts = Vec::new();
        let mut expected = 0;
        for (index, part) in sorted.into_iter().enumerate() {
            let share = share_of(part.bbox, bounds.spatial_keys());
            if share > 0.0 {
                expected += usize::from(index < middle);
                parts.push((part, share));
            }
        }

        Self {
            open: 0..parts.len(),
            parts,
            downloaded: None,
            expected,
            misses: 0,
        }
    }

    /// Returns the parts to download next, with their positions; none at the end.
    pub(super) fn next_parts(&self) -> Vec<(usize, PartFile)> {
        let positions = match &self.downloaded {
            Some(range) => [range.start.checked_sub(1), Some(range.end)],
            None => [self.guess(), None],
        };
        positions
            .into_iter()
            .flatten()
            .filter(|index| self.open.contains(index))
            .map(|index| (index, self.parts[index].0.clone()))
            .collect()
    }

    fn guess(&self) -> Option<usize> {
        if self.misses >= GUESSES {
            return Some(self.open.start.midpoint(self.open.end));
        }
        self.open.clone().max_by(|a, b| {
            let nearer = b.abs_diff(self.expected).cmp(&a.abs_diff(self.expected));
            self.parts[*a].1.total_cmp(&self.parts[*b].1).then(nearer)
        })
    }

    /// Narrows the search by the first and the last key of the downloaded part at `index`.
    pub(super) fn narrow(
        &mut self,
        index: usize,
        [first, last]: &[RowSortKey; 2],
        bounds: &KeyRange,
    ) {
        // The list is sorted. If the part begins before the range, no earlier part is in the range,
        // and neither is this one if it also ends before it. The other end is symmetric.
        if bounds.begins_after(first.borrowed()) {
            let start = index + usize::from(bounds.begins_after(last.borrowed()));
            self.open.start = self.open.start.max(start);
        }
        if bounds.ends_before(last.borrowed()) {
            let end = index + usize::from(!bounds.ends_before(first.borrowed()));
            self.open.end = self.open.end.min(end);
        }

        if self.open.contains(&index) {
            let range = self.downloaded.get_or_insert(index..index);
            *range = range.start.min(index)..range.end.max(index + 1);
        } else {
            self.misses += 1;
        }
    }
}

/// Estimates the share of a part's box whose spatial keys lie in `first..=last`. With 0, none of
/// its rows does.
fn share_of(bbox: Option<[f64; 4]>, [first, last]: [i64; 2]) -> f64 {
    let Some(bbox) = bbox else {
        let is_between = (first..=last).contains(&key_of_box(None));
        return if is_between { 1.0 } else { 0.0 };
    };
    (0..SIZE_CLASSES)
        .map(|class| share_in_class(bbox, [first, last], class))
        .fold(0.0, f64::max)
}

/// Returns that share for the rows of one size class, which is in the high bits of a spatial key.
fn share_in_class(bbox: [f64; 4], [first, last]: [i64; 2], class: i64) -> f64 {
    let start = class << PLACE_BITS;
    let curve_range = [(first - start).max(0), last - start];
    if curve_range[1] < 0 || curve_range[0] >= 1 << PLACE_BITS {
        return 0.0;
    }
    let Some(cells @ [west, south, east, north]) = cells_of(bbox) else {
        return 1.0;
    };
    let count = count_cells_in_range(cells, curve_range, CELL_BITS, [0, 0]);
    count as f64 / ((east - west) * (north - south)) as f64
}

/// Returns the cells of the curve that the centre of a row in a box can have; `None` for any. The ends are exclusive.
fn cells_of(bbox @ [west, south, east, north]: [f64; 4]) -> Option<[i64; 4]> {
    let edges = ordering_edges(bbox);
    // A box in other units is shrunk and wrapped around, but not that of a row near the origin.
    if edges != bbox {
        let has_origin = west.max(south) <= LARGEST_DEGREES && east.min(north) >= -LARGEST_DEGREES;
        if has_origin || ordering_edges([east, north, east, north])[2..] != edges[2..] {
            return None;
        }
    }

    let side = 1_i64 << CELL_BITS;
    let cell =
        |edge: usize| (((edges[edge] + 180.0) / 360.0 * side as f64) as i64).clamp(0, side - 1);
    // The margin covers rounding.
    let [west, south] = [0, 1].map(|edge| (cell(edge) - 1).max(0));
    let [east, north] = [2, 3].map(|edge| (cell(edge) + 2).min(side));
    (west < east && south < north).then_some([west, south, east, north])
}

/// Counts the cells of the rectangle `cells` whose Hilbert indices lie in the inclusive
/// `curve_range`. It looks only at the square with the corner `[x, y]` and the side `2^bits`, and
/// recurses into its quarters.
fn count_cells_in_range(
    cells: [i64; 4],
    curve_range: [i64; 2],
    bits: u32,
    [x, y]: [i64; 2],
) -> i64 {
    let side = 1_i64 << bits;
    let width = cells[2].min(x + side) - cells[0].max(x);
    let height = cells[3].min(y + side) - cells[1].max(y);
    if width <= 0 || height <= 0 {
        return 0;
    }

    // The curve passes through such a square in one piece.
    let centre =
        [x, y, x, y].map(|cell| (cell as f64 + 0.5) / f64::from(1 << CELL_BITS) * 360.0 - 180.0);
    let corner = hilbert::place(centre).cast_signed();
    // Clearing the low bits of any of its indices gives the first one.
    let first = corner >> (2 * bits) << (2 * bits);
    let last = first + side * side - 1;
    if last < curve_range[0] || first > curve_range[1] {
        return 0;
    }
    if first >= curve_range[0] && last <= curve_range[1] {
        return width * height;
    }

    let half = side / 2;
    let quarters = [[x, y], [x + half, y], [x, y + half], [x + half, y + half]];
    quarters
        .into_iter()
        .map(|corner| count_cells_in_range(cells, curve_range, bits - 1, corner))
        .sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_part_is_ruled_out_for_the_place_of_its_own_row() {
        for unit in [1.0, 1_000.0, 500_000.0] {
            for at in 0..2_000 {
                let x = (f64::from(at) * 37.77 % 358.0 - 179.0) * unit;
                let y = (f64::from(at) * 11.13 % 170.0 - 85.0) * unit;
                let size = f64::from(at % 5) * 0.1 * unit;
                let row = [x, y, x + size, y + size];
                let place = key_of_box(Some(ordering_edges(row)));
                let part = [x - size, y, x + 2.0 * size, y + 3.0 * size];
                assert!(share_of(Some(part), [place, place]) > 0.0, "{row:?}");
            }
        }
    }

    #[test]
    fn a_distant_part_is_ruled_out() {
        let place = key_of_box(Some([8.5, 47.4, 8.5, 47.4]));
        let places = [place - 1_000, place + 1_000];
        assert_eq!(share_of(Some([-10.0, -10.0, 8.0, 47.0]), places), 0.0);
        assert_eq!(share_of(None, places), 0.0);
        assert_eq!(share_of(None, [place, i64::MAX]), 1.0);
    }

    #[test]
    fn a_search_downloads_each_part_of_a_slice_once_and_few_others() {
        let key = |number: usize| RowSortKey(key_of_box(None), format!("{number:04}"));
        for (from, to) in [(0, 5), (35, 36), (40, 80), (613, 777), (995, 2_000)] {
            let bounds = KeyRange {
                from: Some(key(from)),
                to: Some(key(to)),
                ..KeyRange::default()
            };
            let mut search = PartSearch::new(vec![PartFile::default(); 100], &bounds);
            let mut read = Vec::new();
            while let wanted @ [_, ..] = &search.next_parts()[..] {
                for (at, _) in wanted {
                    search.narrow(*at, &[key(10 * at), key(10 * at + 9)], &bounds);
                    read.push(*at);
                }
            }

            let needed = from / 10..to.div_ceil(10).min(100);
            for part in needed.clone() {
                let downloads = read.iter().filter(|at| **at == part).count();
                assert!(downloads == 1, "{read:?}");
            }
            assert!(read.len() <= needed.len() + 10, "{read:?}");
        }
    }
}
