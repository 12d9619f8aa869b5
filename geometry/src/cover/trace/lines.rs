//! Draws several complete lines at once.
//!
//! Most small rings lie in a single cell. Such a ring marks its cell, and has no edges that cross a
//! row.

use super::{POSITIONS_A_MARK, Trace, floor};
use crate::{
    geojson::{LineGroup, bounds_of_positions},
    vectors,
};

impl Trace {
    /// Draws complete lines or rings. No edge of them is long.
    pub(crate) fn lines(&mut self, lines: &LineGroup, are_rings: bool) {
        if self.is_given_up {
            return;
        }

        let positions = lines.positions();
        let [west, south, east, north] = lines.bounds();
        self.reach([west, south]);
        self.reach([east, north]);
        self.allowance += positions.len() as i64;

        let mut changes = self.changes(positions, 0.0, [f64::NAN; 2]);
        while changes != 0 {
            let at = changes.trailing_zeros() as usize;
            if lines.begins_line(at) {
                self.mark_cell(positions[at]);
                changes &= changes - 1;
                continue;
            }

            let part = lines.around(at);
            changes &= u64::MAX.checked_shl(part.end as u32).unwrap_or(0);
            for line in lines.lines_within(part) {
                self.whole_line(line, are_rings);
            }
            if lines.are_parts() {
                self.end_part();
            }
        }
        self.fit();
    }

    /// Draws a complete line or ring.
    fn whole_line(&mut self, positions: &[[f64; 2]], is_ring: bool) {
        let bounds = bounds_of_positions(positions);
        let [west, south, east, north] = bounds.map(|degrees| floor(degrees * self.scale));
        let columns = east - west + 1;
        let rows = north - south + 1;

        // Fast path: mark all cells of the bounds. A line within two adjacent cells passes through
        // both. For a hole within two rows and two columns, extra marks only make the cover larger.
        let is_hole = is_ring && self.rings > 0;
        if columns + rows <= 3 || is_hole && columns.max(rows) <= 2 {
            for row in south..=north {
                self.raster.mark(self.raster.level(), row, west, east);
            }
            self.allowance -= POSITIONS_A_MARK * rows;
            self.rows += rows;
            self.rings += usize::from(is_ring);
            return;
        }

        self.begin_line(is_ring);
        // `lines` has counted these positions already.
        self.allowance -= positions.len() as i64;
        self.positions(positions, 0.0, bounds);
        if is_ring {
            self.end_ring();
        }
    }

    /// Returns one bit for each of at most 64 positions: 1 if its cell is not that of the previous
    /// position. `previous` is the column and the row of the cell before the first position.
    pub(super) fn changes(&self, positions: &[[f64; 2]], shift: f64, previous: [f64; 2]) -> u64 {
        let scale = self.scale;
        vectors::with_avx2(|has_avx2| {
            if has_avx2 {
                changes(positions, shift, previous, |degrees| {
                    (degrees * scale).floor()
                })
            } else {
                changes(positions, shift, previous, |degrees| {
                    rounded_down(degrees * scale)
                })
            }
        })
    }
}

/// Does the work of [`Trace::changes`]. `cell` returns the column or the row of a coordinate.
#[inline(always)]
fn changes(
    positions: &[[f64; 2]],
    shift: f64,
    mut previous: [f64; 2],
    cell: impl Fn(f64) -> f64,
) -> u64 {
    let mut changes = 0;
    for [x, y] in positions {
        let place = [cell(x + shift), cell(*y)];
        let is_changed = place[0] != previous[0] || place[1] != previous[1];
        changes = changes >> 1 | u64::from(is_changed) << 63;
        previous = place;
    }
    changes >> (64 - positions.len())
}

/// Returns the same as [`floor`], as a floating-point number. The number of cells must be less than
/// 2⁵¹.
#[inline]
fn rounded_down(cells: f64) -> f64 {
    // Numbers near this one are integers, so the addition rounds to the nearest integer.
    const INTEGERS: f64 = 1.5 * (1_u64 << 52) as f64;
    let nearest = cells + INTEGERS - INTEGERS;
    nearest - if nearest > cells { 1.0 } else { 0.0 }
}
