//! Shapes for the script: areas, and coordinates with few digits.

use std::sync::Arc;

use geo::{
    Area as _, MultiPolygon, Orient as _, Simplify as _, coords_iter::CoordsIter as _,
    orient::Direction, unary_union,
};
use geoclaim_consumer::areas::Area;
use serde::Serialize;

/// Maximum number of points of an area. Above it, the outline becomes coarser.
const MAX_POINTS: usize = 5_000;

/// Area of interest with the rings of its polygons.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct AreaOutline {
    pub(crate) id: Arc<str>,
    rings: Vec<Vec<[f64; 2]>>,
}

impl From<&Area> for AreaOutline {
    fn from(area: &Area) -> Self {
        let polygons = drawable_polygons(area);
        let rings = polygons
            .iter()
            .flat_map(|polygon| std::iter::once(polygon.exterior()).chain(polygon.interiors()))
            .map(|ring| {
                ring.coords()
                    .map(|point| [point.x, point.y].map(rounded))
                    .collect()
            })
            .collect();
        Self {
            id: Arc::clone(&area.id),
            rings,
        }
    }
}

/// Returns the union of the polygons of an area, with at most [`MAX_POINTS`] points.
fn drawable_polygons(area: &Area) -> MultiPolygon {
    let mut union: MultiPolygon = area
        .polygons
        .iter()
        .map(|polygon| polygon.orient(Direction::Default))
        .collect();
    if union.0.len() > 1 {
        // The buffer of a line consists of polygons that overlap.
        union = unary_union(&union);
    }

    let mut tolerance = 1e-4;
    while union.coords_count() > MAX_POINTS && tolerance < 0.02 {
        union = union.simplify(tolerance);
        tolerance *= 2.0;
    }

    if union.coords_count() > MAX_POINTS {
        // Each of the many islands keeps a few points. The small ones are hardly visible.
        union
            .0
            .sort_by(|a, b| b.unsigned_area().total_cmp(&a.unsigned_area()));
        let mut count = 0;
        union.0.retain(|polygon| {
            count += polygon.coords_count();
            count <= MAX_POINTS
        });
    }
    union
}

/// Rounds degrees to about a metre.
pub(crate) fn rounded(degrees: f64) -> f64 {
    (degrees * 1e5).round() / 1e5
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_buffer_of_a_line_has_one_ring() {
        let positions: Vec<[f64; 2]> = (0..3_000)
            .map(|n| f64::from(n) / 100.0)
            .map(|x| [x, 40.0 + x.sin()])
            .collect();
        let line = format!(r#"{{"type":"LineString","coordinates":{positions:?}}}"#);
        let river =
            format!(r#"{{"type":"Feature","properties":{{"radius_m":20000}},"geometry":{line}}}"#);
        let area = geoclaim_consumer::areas::parse_areas(river.as_bytes())
            .unwrap()
            .remove(0);
        assert!(area.polygons.len() > 1_000);
        let outline = AreaOutline::from(&area);
        assert_eq!(outline.rings.len(), 1);
        assert!((100..=MAX_POINTS).contains(&outline.rings[0].len()));
    }
}
