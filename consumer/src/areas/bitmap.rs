//! Bitmap of the cells of the Earth that contain areas.
//!
//! Most envelopes of a regional consumer lie far from any area. The bitmap rejects them faster than
//! the R-tree, which takes hundreds of nanoseconds.

use std::ops::Range;

/// Bitmaps with cells of 4 degrees (720 bytes) and of 0.25 degrees (130 kB each).
#[derive(Debug)]
pub(super) struct AreaBitmap {
    /// Cells that the boxes overlap: first the large cells, then the small ones.
    overlaps: [BitGrid; 2],
    /// Small cells that contain the south-western corner of a box.
    corners: BitGrid,
}

impl AreaBitmap {
    /// Creates the bitmaps for planar boxes.
    ///
    /// A cell includes its edges, so two boxes that only touch also share a cell.
    pub(super) fn new(boxes: impl Iterator<Item = [f64; 4]>) -> Self {
        let mut overlaps = [BitGrid::new(0.25), BitGrid::new(4.0)];
        let mut corners = BitGrid::new(4.0);
        for bounds @ [west, south, _, _] in boxes {
            for grid in &mut overlaps {
                grid.mark(bounds);
            }
            corners.mark([west, south, west, south]);
        }
        Self { overlaps, corners }
    }

    /// Returns whether a planar box may meet any of the boxes. `false` is always correct.
    #[inline]
    pub(super) fn may_meet(&self, bounds: [f64; 4]) -> bool {
        self.overlaps
            .iter()
            .all(|grid| grid.has_any(&grid.cells(bounds)))
    }

    /// Returns whether a planar box meets any of the boxes, or `None` if the bitmaps cannot decide.
    #[inline]
    pub(super) fn meets(&self, bounds: [f64; 4]) -> Option<bool> {
        if !self.may_meet(bounds) {
            return Some(false);
        }
        // If a cell lies within the box, so does every corner in that cell.
        let cells = self.corners.cells(bounds).within()?;
        self.corners.has_any(&cells).then_some(true)
    }
}

/// Bitmap with cells of one size. Rows start at the South Pole, and columns at longitude -180.
#[derive(Debug)]
struct BitGrid {
    /// Cells per degree.
    scale: f64,
    columns: usize,
    rows: usize,
    /// Words per row, with one bit per column.
    words: usize,
    bits: Vec<u64>,
}

/// Range of cells that a box overlaps: rows, and columns from the first to the last.
struct CellRange {
    rows: Range<usize>,
    from: usize,
    to: usize,
}

impl BitGrid {
    fn new(scale: f64) -> Self {
        let [columns, rows] = [360.0, 180.0].map(|degrees: f64| (degrees * scale).ceil() as usize);
        let words = columns.div_ceil(64);
        Self {
            scale,
            columns,
            rows,
            words,
            bits: vec![0; words * rows],
        }
    }

    fn mark(&mut self, bounds: [f64; 4]) {
        let cells = self.cells(bounds);
        for row in cells.rows.clone() {
            for word in cells.words() {
                self.bits[row * self.words + word] |= cells.mask(word);
            }
        }
    }

    #[inline]
    fn has_any(&self, cells: &CellRange) -> bool {
        cells.words().any(|word| {
            let mask = cells.mask(word);
            cells
                .rows
                .clone()
                .any(|row| self.bits[row * self.words + word] & mask != 0)
        })
    }

    #[inline]
    fn cells(&self, [west, south, east, north]: [f64; 4]) -> CellRange {
        // The conversion to `u16` moves values below the range to the first cell.
        let cell_index = |degrees: f64, half: f64, count: usize| {
            usize::from(((degrees + half) * self.scale) as u16).min(count - 1)
        };
        CellRange {
            rows: cell_index(south, 90.0, self.rows)..cell_index(north, 90.0, self.rows) + 1,
            from: cell_index(west, 180.0, self.columns),
            to: cell_index(east, 180.0, self.columns),
        }
    }
}

impl CellRange {
    /// Returns the cells that lie completely within the box, or `None` if there are none.
    #[inline]
    fn within(self) -> Option<Self> {
        let Self { rows, from, to } = self;
        let rows = rows.start + 1..rows.end - 1;
        let from = from + 1;
        let to = to.wrapping_sub(1);
        (!rows.is_empty() && from <= to && to != usize::MAX).then_some(Self { rows, from, to })
    }

    /// Returns the range of words that contain the columns.
    #[inline]
    fn words(&self) -> Range<usize> {
        self.from / 64..self.to / 64 + 1
    }

    /// Returns the bits of the columns within a word.
    #[inline]
    fn mask(&self, word: usize) -> u64 {
        let from = if word == self.from / 64 {
            u64::MAX << (self.from % 64)
        } else {
            u64::MAX
        };
        let to = if word == self.to / 64 {
            u64::MAX >> (63 - self.to % 64)
        } else {
            u64::MAX
        };
        from & to
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn boxes(longest: f64) -> impl Strategy<Value = [f64; 4]> {
        let edges = (
            -720..=720_i32,
            -360..=360_i32,
            0.0..longest,
            0.0..longest,
            any::<bool>(),
        );
        edges.prop_map(|(x, y, width, height, on_edge)| {
            let off = if on_edge { 0.0 } else { 0.1 };
            let west = (f64::from(x) / 4.0 + off).min(180.0);
            let south = (f64::from(y) / 4.0 + off).min(90.0);
            [
                west,
                south,
                (west + width).min(180.0),
                (south + height).min(90.0),
            ]
        })
    }

    #[test]
    fn boxes_away_from_all_areas_are_rejected() {
        let coarse = AreaBitmap::new([[10.0, 10.0, 10.3, 10.2]].into_iter());
        assert!(!coarse.may_meet([-50.0, -40.0, -49.7, -39.0]));
        assert!(!coarse.may_meet([9.0, 9.0, 9.9, 9.9]));
        assert!(coarse.may_meet([-180.0, -90.0, 180.0, 90.0]));
        assert!(coarse.may_meet([10.3, 10.2, 20.0, 20.0]), "they touch");
        assert_eq!(coarse.meets([9.0, 9.0, 11.0, 11.0]), Some(true));
        assert_eq!(coarse.meets([10.3, 10.2, 20.0, 20.0]), None);
        assert!(!AreaBitmap::new(std::iter::empty()).may_meet([-180.0, -90.0, 180.0, 90.0]));
    }

    proptest! {
        #[test]
        fn definite_answers_are_correct(a in boxes(40.0), b in boxes(200.0)) {
            let meet = a[0] <= b[2] && b[0] <= a[2] && a[1] <= b[3] && b[1] <= a[3];
            let coarse = AreaBitmap::new([a].into_iter());
            prop_assert!(!meet || coarse.may_meet(b));
            prop_assert!(coarse.meets(b).is_none_or(|certain| certain == meet));
        }
    }
}
