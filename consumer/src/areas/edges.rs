//! Spatial index of the edges of a polygon.

use std::collections::BTreeMap;

use geo_types::{Coord, Line, Polygon};

use super::{
    area::rings,
    box_tree::BoxTree,
    planar::{bounds_of, is_left_of, is_on, segment_meets_box, segments_meet},
};

/// Edges of a polygon, indexed by their boxes. Each edge has the number of its ring; ring 0 is the
/// exterior.
#[derive(Debug)]
pub(super) struct EdgeIndex {
    edges: BoxTree<(Line, usize)>,
}

impl EdgeIndex {
    pub(super) fn new(polygon: &Polygon) -> Self {
        let edges = rings(polygon).enumerate().flat_map(|(ring, line)| {
            line.lines()
                .map(move |line| (bounds_of(&line), (line, ring)))
        });
        Self {
            edges: BoxTree::new(edges),
        }
    }

    /// Returns whether any edge and the segment have a common point.
    pub(super) fn cross(&self, segment: &Line) -> bool {
        self.near(bounds_of(segment))
            .any(|(edge, _)| segments_meet(edge, segment))
    }

    /// Returns whether the polygon and a planar box have a common point, boundaries included.
    pub(super) fn meet(&self, planar: [f64; 4]) -> bool {
        let [west, south, ..] = planar;
        // If no edge meets the box, the box is completely inside or outside. One corner decides.
        self.near(planar)
            .any(|(edge, _)| segment_meets_box(edge, planar))
            || self.hold(Coord { x: west, y: south })
    }

    /// Returns whether the polygon contains a whole planar box.
    pub(super) fn contain(&self, planar: [f64; 4]) -> bool {
        let [west, south, ..] = planar;
        self.near(planar).next().is_none() && self.hold(Coord { x: west, y: south })
    }

    /// Returns whether the polygon contains a position, boundaries included.
    ///
    /// A ring contains the positions with a winding number other than 0. A
    /// hole removes its inside, but not its boundary.
    pub(super) fn hold(&self, point: Coord) -> bool {
        let [west, south, east, north] = self.edges.bounds();
        if point.x < west || point.x > east || point.y < south || point.y > north {
            return false;
        }

        let mut windings: BTreeMap<usize, i32> = BTreeMap::new();
        for (line, ring) in self.near([point.x, point.y, east, point.y]) {
            if is_on(line, point) {
                return true;
            }
            let a = line.start;
            let b = line.end;
            if (a.y > point.y) != (b.y > point.y) {
                let (low, high) = if a.y < b.y { (a, b) } else { (b, a) };
                if is_left_of(low, high, point) {
                    *windings.entry(*ring).or_default() += if a.y < b.y { 1 } else { -1 };
                }
            }
        }

        // The point must be inside the exterior ring, and inside no other.
        windings.retain(|_, winding| *winding != 0);
        windings.len() == 1 && windings.contains_key(&0)
    }

    /// Returns the edges whose boxes meet a planar box, with their rings.
    fn near(&self, planar: [f64; 4]) -> impl Iterator<Item = &(Line, usize)> {
        self.edges.near(planar).map(|(_, edge)| edge)
    }
}
