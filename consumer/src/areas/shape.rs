//! Shape of an area: a box or a polygon.

use std::sync::OnceLock;

use geo_types::{Coord, Line, Polygon};

use super::{
    edges::EdgeIndex,
    planar::{boxes_meet, segment_meets_box},
};

/// Shape in the index. A box has bounds, but no outline.
#[derive(Clone, Copy)]
pub(super) struct AreaShape<'a> {
    /// Number of the shape. Shapes are numbered in the order of the areas.
    pub(super) number: u32,
    /// Planar box around the shape.
    pub(super) bounds: [f64; 4],
    pub(super) outline: Option<&'a PolygonOutline>,
}

/// Polygon that is not a box.
#[derive(Debug)]
pub(super) struct PolygonOutline {
    polygon: Polygon,
    /// Edge index, built at first use. Of a million areas, most are never near a body.
    edges: OnceLock<Box<EdgeIndex>>,
    #[cfg(feature = "clip")]
    pub(super) runs: super::runs::PolygonRuns,
}

impl PolygonOutline {
    /// Creates an outline. Returns `None` if the polygon equals its bounding box.
    pub(super) fn new(polygon: Polygon) -> Option<Self> {
        (!is_own_box(&polygon)).then(|| Self {
            polygon,
            edges: OnceLock::new(),
            #[cfg(feature = "clip")]
            runs: Default::default(),
        })
    }

    pub(super) fn polygon(&self) -> &Polygon {
        &self.polygon
    }

    fn edges(&self) -> &EdgeIndex {
        self.edges
            .get_or_init(|| Box::new(EdgeIndex::new(&self.polygon)))
    }
}

impl AreaShape<'_> {
    /// Returns whether the shape and a planar box have a common point. The box must meet the bounds
    /// of the shape.
    pub(super) fn meets_box(&self, planar: [f64; 4]) -> bool {
        self.outline
            .is_none_or(|outline| outline.edges().meet(planar))
    }

    /// Returns whether the shape contains a whole planar box.
    pub(super) fn contains_box(&self, planar: [f64; 4]) -> bool {
        let [w, s, e, n] = self.bounds;
        let [west, south, east, north] = planar;
        // The bounds first: most polygons then need no edge index.
        (w <= west && s <= south && e >= east && n >= north)
            && self
                .outline
                .is_none_or(|outline| outline.edges().contain(planar))
    }

    /// Returns whether a segment meets the boundary of a polygon, or any part of a box.
    ///
    /// The bounds of the segment must meet the bounds of the shape.
    pub(super) fn meets_segment(&self, segment: &Line) -> bool {
        match self.outline {
            Some(outline) => outline.edges().cross(segment),
            None => segment_meets_box(segment, self.bounds),
        }
    }

    /// Returns whether the shape contains a position, boundaries included.
    pub(super) fn holds(&self, point: Coord) -> bool {
        match self.outline {
            Some(outline) => outline.edges().hold(point),
            None => boxes_meet(self.bounds, [point.x, point.y, point.x, point.y]),
        }
    }

    /// Returns a position on the boundary of the shape.
    pub(super) fn probe(&self) -> Coord {
        let corner = Coord {
            x: self.bounds[0],
            y: self.bounds[1],
        };
        self.outline
            .and_then(|outline| outline.polygon.exterior().0.first().copied())
            .unwrap_or(corner)
    }
}

/// Returns whether a polygon equals its bounding box.
pub(crate) fn is_own_box(polygon: &Polygon) -> bool {
    let [a, b, c, d, e] = polygon.exterior().0[..] else {
        return false;
    };
    let is_axis_aligned = a.x == d.x && b.x == c.x && a.y == b.y && c.y == d.y
        || a.y == d.y && b.y == c.y && a.x == b.x && c.x == d.x;
    a == e && is_axis_aligned && polygon.interiors().is_empty()
}
