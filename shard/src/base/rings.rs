//! Polygons in the form in which the files of the store and the notes of copies have them.

use geo_types::{LineString, Polygon};

/// The positions of a ring.
pub(crate) type RingPositions = Vec<[f64; 2]>;

/// The rings of a polygon, the exterior one first.
pub(crate) type PolygonRings = Vec<RingPositions>;

pub(crate) fn rings_of(polygon: &Polygon) -> PolygonRings {
    std::iter::once(polygon.exterior())
        .chain(polygon.interiors())
        .map(|ring| ring.coords().map(|coord| [coord.x, coord.y]).collect())
        .collect()
}

/// Returns `None` if there is no ring.
pub(crate) fn polygon_of(rings: impl IntoIterator<Item = RingPositions>) -> Option<Polygon> {
    let mut rings = rings.into_iter().map(LineString::from);
    Some(Polygon::new(rings.next()?, rings.collect()))
}
