//! Longitudes along a line string or ring. Only this module decides which edges may cross the
//! antimeridian and which rings go round the Earth.

use crate::geojson::{less, more};

/// Largest distance from ±180, or from a pole, that counts as a rounding error, in degrees.
pub const ROUNDING_DEGREES: f64 = 1e-6;

/// Tracks the longitudes of a line string or ring, position by position.
#[derive(Clone, Copy, Debug, Default)]
pub struct EdgeTracker {
    first: Option<[f64; 2]>,
    previous: [f64; 2],
    shift: f64,
    /// Whether an edge goes from -180 to 180 or back.
    jumps_along_cut: bool,
    /// Whether both ends of an edge are at -180, or both at 180.
    runs_along_cut: bool,
    /// Whether each edge is straight in longitude and latitude, however long it is.
    is_planar: bool,
    /// Whether an edge from -180 to 180 or back is long too.
    may_cross_on_cut: bool,
}

/// Properties of a closed ring.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RingEnd {
    /// Whether the edge that closes the ring, written or implied, spans more than 180 degrees.
    pub closes_long: bool,
    /// Whether the ring goes round the Earth if its long edges are taken the short way. It then
    /// contains a pole.
    pub goes_round: bool,
    /// Whether the ring has an edge between -180 and 180, but no edge along ±180. Such a ring may
    /// be a cap that contains a pole and whose ends are extended to ±180. It may also be a strip
    /// along a parallel.
    pub may_be_cap: bool,
}

impl EdgeTracker {
    /// Creates a tracker for a line of a reduced body, see [`crate::chunks::reduce`]. No edge of it
    /// is long, and no ring goes round the Earth.
    pub fn planar() -> Self {
        Self {
            is_planar: true,
            ..Self::default()
        }
    }

    /// Creates a tracker for a line whose halves may have been cut at the antimeridian and joined
    /// again.
    pub(super) fn of_joined_line() -> Self {
        Self {
            may_cross_on_cut: true,
            ..Self::default()
        }
    }

    /// Adds the next longitude. Returns whether the edge to it is long: it spans more than 180
    /// degrees and does not go from -180 to 180 or back.
    #[inline]
    pub fn take(&mut self, x: f64) -> bool {
        self.take_position(x, 0.0)
    }

    /// Adds the next position, like [`Self::take`]. An edge along a pole also counts as going from
    /// -180 to 180 or back if its ends are within 0.000001 degrees of these. Anywhere else, such an
    /// edge can be a short one across the antimeridian.
    #[inline]
    pub fn take_position(&mut self, x: f64, y: f64) -> bool {
        if self.first.is_none() {
            // A planar tracker never stores a longitude, so it returns `false` for every edge.
            if !self.is_planar {
                self.first = Some([x, y]);
                self.previous = [x, y];
            }
            return false;
        }

        let from = std::mem::replace(&mut self.previous, [x, y]);
        let step = x - from[0];
        let on_cut = x.abs() == 180.0 && from[0].abs() == 180.0;
        if on_cut && !self.may_cross_on_cut {
            self.jumps_along_cut |= step != 0.0;
            self.runs_along_cut |= step == 0.0;
            return false;
        }

        let is_long = step.abs() > 180.0 && (self.may_cross_on_cut || !spans_pole(from, [x, y]));
        if is_long {
            self.shift -= 360.0 * (step / 360.0).round();
        }
        is_long
    }

    /// Adds the longitudes of several positions in one step. This is possible if no edge to them
    /// can be long or lie on ±180. All longitudes must be between `west` and `east`. Returns
    /// whether they were added.
    #[inline]
    pub(super) fn take_short(&mut self, positions: &[[f64; 2]], west: f64, east: f64) -> bool {
        let [Some(first), Some(last)] = [positions.first(), positions.last()] else {
            return true;
        };
        let [previous, _] = if self.first.is_some() {
            self.previous
        } else {
            *first
        };

        let is_short =
            more(east, previous) - less(west, previous) <= 180.0 && west > -180.0 && east < 180.0;
        if is_short {
            self.first = self.first.or(Some(*first));
            self.previous = *last;
        }
        is_short
    }

    /// Returns the degrees to add to the last longitude so that no edge spans more than half a
    /// turn.
    pub fn shift(&self) -> f64 {
        self.shift
    }

    /// Closes the ring and returns its properties.
    pub fn close(mut self) -> RingEnd {
        let Some([x, y]) = self.first else {
            return RingEnd {
                closes_long: false,
                goes_round: false,
                may_be_cap: false,
            };
        };
        // If the last position repeats the first one, the ring has no further edge.
        let closes_long = x != self.previous[0] && self.take_position(x, y);
        RingEnd {
            closes_long,
            goes_round: self.shift != 0.0,
            may_be_cap: self.jumps_along_cut && !self.runs_along_cut,
        }
    }
}

/// Returns whether both ends of an edge are at ±180 and at the same pole, apart from rounding errors.
#[cold]
fn spans_pole(from: [f64; 2], to: [f64; 2]) -> bool {
    let pole = 90_f64.copysign(from[1]);
    [from, to].iter().all(|[x, y]| {
        (x.abs() - 180.0).abs() <= ROUNDING_DEGREES && (y - pole).abs() <= ROUNDING_DEGREES
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ring(longitudes: &[f64]) -> (usize, RingEnd) {
        let mut edges = EdgeTracker::default();
        let long = longitudes.iter().filter(|x| edges.take(**x)).count();
        (long, edges.close())
    }

    fn is_long([x, y]: [f64; 2], to: [f64; 2]) -> bool {
        let mut edges = EdgeTracker::default();
        edges.take_position(x, y);
        edges.take_position(to[0], to[1])
    }

    #[test]
    fn only_an_edge_along_a_pole_may_miss_the_antimeridian_by_a_rounding_error() {
        let almost = 179.999_999_9;
        assert!(!is_long([180.0, -90.0], [-almost, -90.0]));
        assert!(!is_long([-almost, 90.0], [180.000_000_1, 90.0]));

        assert!(is_long([almost, -89.0], [-almost, -89.0]), "beside a pole");
        assert!(is_long([180.0, -90.0], [-almost, 90.0]), "two poles");
        assert!(is_long([179.999_97, 90.0], [-179.999_97, 90.0]), "too far");
    }

    #[test]
    fn the_implied_edge_of_an_open_ring_can_run_along_a_pole() {
        let mut edges = EdgeTracker::default();
        for [x, y] in [[-179.999_999_9, -90.0], [0.0, -70.0], [180.0, -90.0]] {
            assert!(!edges.take_position(x, y));
        }

        let end = edges.close();
        assert!(!end.closes_long && !end.goes_round && !end.may_be_cap);
    }

    #[test]
    fn rings_are_told_apart() {
        let plain = RingEnd {
            closes_long: false,
            goes_round: false,
            may_be_cap: false,
        };
        assert_eq!(ring(&[]), (0, plain));
        assert_eq!(ring(&[0.0, 10.0, 10.0, 0.0]), (0, plain));
        assert_eq!(ring(&[179.0, -179.0, -179.0, 179.0, 179.0]), (2, plain));

        assert_eq!(
            ring(&[-150.0, -50.0, 50.0, 150.0, -150.0]),
            (
                1,
                RingEnd {
                    goes_round: true,
                    ..plain
                }
            )
        );
        assert_eq!(
            ring(&[0.0, 90.0, 180.0, 270.0, 360.0]),
            (
                0,
                RingEnd {
                    closes_long: true,
                    goes_round: true,
                    ..plain
                }
            )
        );

        assert_eq!(
            ring(&[-180.0, 180.0, 180.0, -180.0, -180.0]),
            (0, plain),
            "a band along a parallel, cut at ±180"
        );
        assert_eq!(
            ring(&[-180.0, -90.0, 0.0, 90.0, 180.0, -180.0]),
            (
                0,
                RingEnd {
                    may_be_cap: true,
                    ..plain
                }
            )
        );
    }
}
