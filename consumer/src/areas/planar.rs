//! Exact predicates for segments, positions and boxes in the plane.
//!
//! The sign of an orientation is exact (Shewchuk's predicates in `robust`), so segments that only
//! touch are found as well.

use geo_types::{Coord, Line, LineString, Polygon};
use geoclaim_geometry::wkb::NOWHERE;
use robust::{Coord as Exact, orient2d};

/// Returns a planar box as a polygon.
pub(crate) fn box_polygon([west, south, east, north]: [f64; 4]) -> Polygon {
    let corners = [
        (west, south),
        (east, south),
        (east, north),
        (west, north),
        (west, south),
    ];
    Polygon::new(LineString::from(corners.to_vec()), Vec::new())
}

/// Returns the position shifted west by `turns` times 360 degrees.
pub(crate) fn shifted(point: Coord, turns: i32) -> Coord {
    Coord {
        x: point.x - 360.0 * f64::from(turns),
        y: point.y,
    }
}

/// Returns a number above 0 if `point` is to the left of the line from `a` to `b`, below 0 if it is to
/// the right, and 0 if it is on the line.
fn side(a: Coord, b: Coord, point: Coord) -> f64 {
    let exact = |Coord { x, y }| Exact { x, y };
    orient2d(exact(a), exact(b), exact(point))
}

/// Returns whether a position is to the left of the line from `a` to `b`.
pub(super) fn is_left_of(a: Coord, b: Coord, point: Coord) -> bool {
    side(a, b, point) > 0.0
}

/// Returns the planar box of a segment.
pub(super) fn bounds_of(line: &Line) -> [f64; 4] {
    let a = line.start;
    let b = line.end;
    [a.x.min(b.x), a.y.min(b.y), a.x.max(b.x), a.y.max(b.y)]
}

/// Returns the box around positions. Without a position, west is greater than east.
pub(crate) fn bounds_of_positions<'a>(positions: impl IntoIterator<Item = &'a Coord>) -> [f64; 4] {
    positions.into_iter().fold(NOWHERE, |[w, s, e, n], point| {
        [
            w.min(point.x),
            s.min(point.y),
            e.max(point.x),
            n.max(point.y),
        ]
    })
}

/// Returns whether two planar boxes have a common point.
pub(crate) fn boxes_meet([w, s, e, n]: [f64; 4], [west, south, east, north]: [f64; 4]) -> bool {
    w <= east && west <= e && s <= north && south <= n
}

/// Returns the smallest planar box that contains two boxes.
pub(super) fn join([w, s, e, n]: [f64; 4], [west, south, east, north]: [f64; 4]) -> [f64; 4] {
    [w.min(west), s.min(south), e.max(east), n.max(north)]
}

/// Returns whether a segment contains a position.
pub(super) fn is_on(line: &Line, point: Coord) -> bool {
    boxes_meet(bounds_of(line), [point.x, point.y, point.x, point.y])
        && side(line.start, line.end, point) == 0.0
}

/// Returns whether two segments have a common point.
pub(super) fn segments_meet(one: &Line, other: &Line) -> bool {
    let straddles = |line: &Line, ends: &Line| {
        let start = side(line.start, line.end, ends.start);
        let end = side(line.start, line.end, ends.end);
        !(start > 0.0 && end > 0.0 || start < 0.0 && end < 0.0)
    };
    boxes_meet(bounds_of(one), bounds_of(other)) && straddles(one, other) && straddles(other, one)
}

/// Returns whether a segment and a planar box have a common point.
pub(super) fn segment_meets_box(line: &Line, planar: [f64; 4]) -> bool {
    let [west, south, east, north] = planar;
    let sides = [(west, south), (east, south), (east, north), (west, north)]
        .map(|(x, y)| side(line.start, line.end, Coord { x, y }));
    boxes_meet(bounds_of(line), planar)
        && !sides.iter().all(|side| *side > 0.0)
        && !sides.iter().all(|side| *side < 0.0)
}

/// Returns the convex hull of some positions as a closed ring, counterclockwise (Andrew's monotone
/// chain).
pub(super) fn convex_hull(mut positions: Vec<Coord>) -> Vec<Coord> {
    positions.sort_unstable_by(|a, b| a.x.total_cmp(&b.x).then(a.y.total_cmp(&b.y)));
    positions.dedup();

    if let [only] = positions[..] {
        return vec![only, only];
    }

    let mut ring = half_hull(positions.iter().copied());
    // Each chain ends where the other begins.
    ring.pop();
    ring.extend(half_hull(positions.iter().rev().copied()));
    ring.shrink_to_fit();
    ring
}

/// Returns the lower half of the convex hull for ascending positions, and the upper one for descending.
fn half_hull(positions: impl Iterator<Item = Coord>) -> Vec<Coord> {
    let mut chain = Vec::new();
    for point in positions {
        while let [.., a, b] = chain[..]
            && !is_left_of(a, b, point)
        {
            chain.pop();
        }
        chain.push(point);
    }
    chain
}

#[cfg(test)]
mod tests {
    use geo::{
        Area as _, ConvexHull as _, Intersects as _, LineString, MultiPoint, Point, Polygon, Rect,
    };
    use proptest::prelude::*;

    use super::*;

    /// Coordinates on a small grid, so that segments often touch, overlap, or are points.
    fn coord() -> impl Strategy<Value = Coord> {
        (0..6_i32, 0..6_i32).prop_map(|(x, y)| Coord {
            x: f64::from(x) * 0.1,
            y: f64::from(y) * 0.1,
        })
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(20_000))]
        #[test]
        fn predicates_agree_with_geo(a in coord(), b in coord(), c in coord(), d in coord()) {
            let one = Line::new(a, b);
            let other = Line::new(c, d);
            prop_assert_eq!(segments_meet(&one, &other), one.intersects(&other));
            prop_assert_eq!(is_on(&one, c), one.intersects(&c));
            let planar = bounds_of(&other);
            prop_assert_eq!(segment_meets_box(&one, planar), Rect::new(c, d).intersects(&one));
        }

        #[test]
        fn the_hull_covers_the_same_region_as_that_of_geo(positions in proptest::collection::vec(coord(), 3..12)) {
            let theirs = MultiPoint::from(positions.iter().copied().map(Point::from).collect::<Vec<_>>());
            let theirs = theirs.convex_hull();
            let ours = Polygon::new(LineString::new(convex_hull(positions.clone())), Vec::new());
            prop_assert!((ours.unsigned_area() - theirs.unsigned_area()).abs() < 1e-12);
            prop_assert!(positions.iter().all(|point| ours.intersects(point)), "{:?}", ours);
        }
    }
}
