//! Finds the smallest interval of longitudes that contains all parts of a geometry.
//!
//! Method: merge the longitude intervals of all parts on the circle, and find the largest gap. If
//! it is not the gap at ±180, the result crosses ±180. Memory is bounded: above [`MAX_INTERVALS`]
//! separate intervals, the smallest gaps are closed. This can only widen the result.

/// Maximum number of separate intervals that are kept.
const MAX_INTERVALS: usize = 1_024;

/// Minimum number of intervals that are merged.
const MANY_INTERVALS: usize = 64;

/// Number of entries in `Longitudes::seen` per degree.
const PIECES_A_DEGREE: f64 = 4.0;

/// A set of longitude intervals on the circle.
#[derive(Clone, Debug, Default)]
pub(super) struct Longitudes {
    intervals: Vec<[f64; 2]>,
    /// Number of intervals that the last merge kept.
    merged: usize,
    /// For each piece of a degree, an interval that reaches into it. New parts within that interval
    /// are skipped, which are most parts of a large body. Empty before the first merge.
    seen: Vec<[f64; 2]>,
    full: bool,
}

impl Longitudes {
    /// Adds the interval from `west` eastward to `east`, in degrees. Both may be beyond ±180. A
    /// span of 360 degrees or more covers all longitudes.
    pub(super) fn add(&mut self, west: f64, east: f64) {
        if east - west >= 360.0 {
            self.full = true;
        } else {
            planar(west, east).for_each(|[west, east]| self.push(west, east));
        }
    }

    /// Adds all longitudes.
    pub(super) fn add_full(&mut self) {
        self.full = true;
    }

    /// Returns whether the interval from `west` to `east` is known to be within an added one.
    pub(super) fn contains(&self, west: f64, east: f64) -> bool {
        let seen = self.seen.get(piece(west));
        seen.is_some_and(|seen| seen[0] <= west && east <= seen[1])
    }

    /// Returns west and east of the smallest interval that contains all added ones. If it crosses
    /// ±180, west is greater than east. Returns `None` if nothing was added.
    pub(super) fn span(&mut self) -> Option<(f64, f64)> {
        if self.full {
            return Some((-180.0, 180.0));
        }

        self.merge();
        let first = self.intervals.first()?;
        let last = self.intervals.last()?;
        let gap_at_antimeridian = (first[0] + 180.0) + (180.0 - last[1]);
        let widest = self.gaps().max_by(|a, b| a.1.total_cmp(&b.1));
        match widest {
            Some((at, gap)) if gap > gap_at_antimeridian => {
                Some((self.intervals[at + 1][0], self.intervals[at][1]))
            }
            _ => Some((first[0], last[1])),
        }
    }

    fn push(&mut self, west: f64, east: f64) {
        if self.contains(west, east) {
            return;
        }
        if let Some(seen) = self.seen.get_mut(piece(west)) {
            *seen = [west, east];
        }
        self.intervals.push([west, east]);
        if self.intervals.len() >= MANY_INTERVALS.max(2 * self.merged) {
            self.merge();
            self.close_smallest_gaps();
            self.merged = self.intervals.len();
            self.index_intervals();
        }
    }

    /// Records in `seen` which interval reaches into which piece of a degree.
    fn index_intervals(&mut self) {
        self.seen
            .resize(piece(180.0) + 1, [f64::INFINITY, f64::NEG_INFINITY]);
        for [west, east] in &self.intervals {
            self.seen[piece(*west)..=piece(*east)].fill([*west, *east]);
        }
    }

    fn merge(&mut self) {
        self.intervals
            .sort_unstable_by(|a, b| a[0].total_cmp(&b[0]));
        self.close_gaps(0.0);
    }

    /// Returns the gaps between intervals: the index of the interval before the gap, and the width.
    fn gaps(&self) -> impl Iterator<Item = (usize, f64)> {
        self.intervals
            .array_windows()
            .map(|[before, after]| after[0] - before[1])
            .enumerate()
    }

    fn close_smallest_gaps(&mut self) {
        let surplus = self.intervals.len().saturating_sub(MAX_INTERVALS);
        if surplus == 0 {
            return;
        }

        let mut widths: Vec<f64> = self.gaps().map(|(_, width)| width).collect();
        let (_, &mut limit, _) = widths.select_nth_unstable_by(surplus - 1, f64::total_cmp);
        self.close_gaps(limit);
    }

    /// Joins the sorted intervals that overlap, or are at most `limit` degrees apart.
    fn close_gaps(&mut self, limit: f64) {
        self.intervals.dedup_by(|next, kept| {
            let is_close = next[0] - kept[1] <= limit;
            if is_close {
                kept[1] = kept[1].max(next[1]);
            }
            is_close
        });
    }
}

/// Returns the index in `Longitudes::seen` for a longitude from -180 to 180.
fn piece(longitude: f64) -> usize {
    ((longitude + 180.0) * PIECES_A_DEGREE) as usize
}

/// Returns how many whole turns a longitude is east of the range -180 to 180.
pub fn turns_of(x: f64) -> i32 {
    // Just below the start of the next turn, the sum may be rounded up to it.
    let turns = ((x + 180.0) / 360.0).floor();
    let turns = if x - 360.0 * turns < -180.0 {
        turns - 1.0
    } else {
        turns
    };
    turns as i32
}

/// Normalises the interval from `west` eastward to `east` to the range -180 to 180 degrees. Returns
/// one or two intervals.
///
/// The result is exact: subtracting a multiple of 360 from a double within half a turn of it loses
/// no digits.
pub fn planar(west: f64, east: f64) -> impl Iterator<Item = [f64; 2]> {
    let in_range = west >= -180.0 && east <= 180.0;
    let shift = if in_range {
        0.0
    } else {
        360.0 * f64::from(turns_of(west))
    };
    let west = west - shift;
    let east = east - shift;

    let (first, second) = if east - west >= 360.0 {
        ([-180.0, 180.0], None)
    } else if east > 180.0 {
        ([west, 180.0], Some([-180.0, east - 360.0]))
    } else {
        ([west, east], None)
    };
    std::iter::once(first).chain(second)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn span(intervals: &[[f64; 2]]) -> Option<(f64, f64)> {
        let mut longitudes = Longitudes::default();
        for [west, east] in intervals {
            longitudes.add(*west, *east);
        }
        longitudes.span()
    }

    #[test]
    fn nothing_has_no_span() {
        assert_eq!(span(&[]), None);
    }

    #[test]
    fn parts_on_both_sides_of_the_antimeridian_wrap() {
        assert_eq!(
            span(&[[179.0, 180.0], [-180.0, -179.0]]),
            Some((179.0, -179.0))
        );
        assert_eq!(
            span(&[[165.87, 170.0], [-177.0, -176.15]]),
            Some((165.87, -176.15))
        );
    }

    #[test]
    fn the_seam_is_preferred_when_no_gap_is_wider() {
        assert_eq!(span(&[[-90.0, -90.0], [90.0, 90.0]]), Some((-90.0, 90.0)));
        assert_eq!(span(&[[-10.0, 0.0], [5.0, 20.0]]), Some((-10.0, 20.0)));
    }

    #[test]
    fn longitudes_beyond_180_are_normalised() {
        assert_eq!(span(&[[368.25, 371.5]]), Some((8.25, 11.5)));
        assert_eq!(span(&[[170.0, 190.0]]), Some((170.0, -170.0)));
        assert_eq!(span(&[[-190.0, -170.0]]), Some((170.0, -170.0)));
        assert_eq!(span(&[[12.0, 738.0]]), Some((-180.0, 180.0)));
    }

    #[test]
    fn a_million_separate_parts_take_bounded_memory_and_are_never_left_out() {
        let mut longitudes = Longitudes::default();
        for step in 0..1_000_000_u32 {
            let at = -100.0 + f64::from(step) * 1e-4;
            longitudes.add(at, at + 1e-5);
        }
        longitudes.add(50.0, 51.0);
        assert!(longitudes.intervals.len() <= 2 * MAX_INTERVALS + 1);
        let (west, east) = longitudes.span().unwrap();
        assert_eq!(west, -100.0);
        assert_eq!(east, 51.0);
    }
}
