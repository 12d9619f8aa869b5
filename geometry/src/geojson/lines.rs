//! Lines that a scan passes together, and bounds of positions.

use std::{cell::OnceCell, ops::Range};

/// Successive complete lines with at most 64 positions in total.
///
/// The positions have two ordinates, and all are strictly within ±180 and ±90.
#[derive(Clone, Debug)]
pub struct LineGroup<'a> {
    positions: &'a [[f64; 2]],
    /// Computed at the first use, because many visitors do not need them.
    bounds: OnceCell<[f64; 4]>,
    /// One bit for each position: 1 if a line ends with it. Further bits have no meaning.
    line_ends: u64,
    /// One bit for each position: 1 if a part ends with it. 0 if the lines continue a part.
    part_ends: u64,
}

impl<'a> LineGroup<'a> {
    /// Creates a group. The last position must end a line, and also a part if any of them does.
    #[inline]
    pub(super) fn new(positions: &'a [[f64; 2]], line_ends: u64, part_ends: u64) -> Self {
        Self {
            positions,
            bounds: OnceCell::new(),
            line_ends,
            part_ends,
        }
    }

    /// Returns the positions of all lines.
    pub fn positions(&self) -> &'a [[f64; 2]] {
        self.positions
    }

    /// Returns west, south, east and north of the positions.
    #[inline]
    pub fn bounds(&self) -> [f64; 4] {
        *self
            .bounds
            .get_or_init(|| bounds_of_positions(self.positions))
    }

    /// Returns whether the lines are whole parts. Otherwise, they continue a part, which does not
    /// end with them.
    pub(crate) fn are_parts(&self) -> bool {
        self.part_ends != 0
    }

    /// Returns the number of parts that end.
    pub(crate) fn part_count(&self) -> u32 {
        self.part_ends.count_ones()
    }

    /// Returns the positions of each line.
    #[inline]
    pub fn lines(&self) -> impl Iterator<Item = &'a [[f64; 2]]> + use<'a> {
        self.lines_within(0..self.positions.len())
    }

    /// Returns the positions of each line in a range, which must consist of complete lines.
    #[inline]
    pub(crate) fn lines_within(
        &self,
        range: Range<usize>,
    ) -> impl Iterator<Item = &'a [[f64; 2]]> + use<'a> {
        let positions = self.positions;
        let line_ends = self.line_ends;
        let mut start = range.start;
        std::iter::from_fn(move || {
            if start >= range.end {
                return None;
            }
            let rest = line_ends >> start;
            let line = start..start + rest.trailing_zeros() as usize + 1;
            start = line.end;
            positions.get(line)
        })
    }

    /// Returns whether a line begins with this position.
    #[inline]
    pub(crate) fn begins_line(&self, position: usize) -> bool {
        (self.line_ends << 1 | 1) >> position & 1 == 1
    }

    /// Returns the range of the part that contains a position, or of the line if the lines are not
    /// whole parts.
    pub(crate) fn around(&self, position: usize) -> Range<usize> {
        let ends = if self.are_parts() {
            self.part_ends
        } else {
            self.line_ends
        };
        let before = ends & ((1 << position) - 1);
        let start = 64 - before.leading_zeros() as usize;
        start..position + (ends >> position).trailing_zeros() as usize + 1
    }
}

/// Returns the smaller of two numbers that are not NaN. This compiles to one instruction;
/// [`f64::min`] takes four.
#[inline]
pub(crate) fn less(a: f64, b: f64) -> f64 {
    if a < b { a } else { b }
}

/// Returns the larger of two numbers that are not NaN.
#[inline]
pub(crate) fn more(a: f64, b: f64) -> f64 {
    if a > b { a } else { b }
}

/// Returns west, south, east and north of positions without NaN. Without positions, the result is
/// infinite.
#[inline]
pub fn bounds_of_positions(positions: &[[f64; 2]]) -> [f64; 4] {
    let mut low = [f64::INFINITY; 2];
    let mut high = [f64::NEG_INFINITY; 2];
    for position in positions {
        low = std::array::from_fn(|axis| less(position[axis], low[axis]));
        high = std::array::from_fn(|axis| more(position[axis], high[axis]));
    }
    [low[0], low[1], high[0], high[1]]
}
