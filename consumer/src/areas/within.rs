//! Tells whether areas lie within other ones.

use std::sync::Arc;

use geo::{Area as _, BooleanOps as _, Euclidean, Length as _, Polygon};

use super::{Area, AreaIndex, area::bounds_of_rings, box_polygon};

/// Distance by which a border may lie outside, in degrees. That is about 10 cm, and covers rounded coordinates.
const TOLERANCE: f64 = 1e-6;

/// Returns the id of the first area that has a part outside some polygons.
pub fn first_outside(areas: &[Area], polygons: &[Polygon]) -> Option<Arc<str>> {
    let index = AreaIndex::new(vec![Area {
        id: "".into(),
        polygons: polygons.to_vec(),
    }]);
    areas
        .iter()
        .find(|area| {
            !area
                .polygons
                .iter()
                .all(|polygon| polygons.contains(polygon) || is_covered(polygon, polygons, &index))
        })
        .map(|area| Arc::clone(&area.id))
}

fn is_covered(polygon: &Polygon, others: &[Polygon], index: &AreaIndex) -> bool {
    // A polygon that reaches beyond ±180° has a copy for that part.
    let mut vertices = polygon
        .exterior()
        .coords()
        .filter(|vertex| vertex.x.abs() <= 180.0);
    let covers_vertices = vertices.all(|vertex| {
        index.touches([
            vertex.x - TOLERANCE,
            vertex.y - TOLERANCE,
            vertex.x + TOLERANCE,
            vertex.y + TOLERANCE,
        ])
    });
    if !covers_vertices {
        return false;
    }

    let [west, south, east, north] = bounds_of_rings(polygon);
    let on_the_map = box_polygon([west.max(-180.0), south, east.min(180.0), north]);
    // One after the other, because they can overlap.
    let rest = others
        .iter()
        .fold(polygon.intersection(&on_the_map), |rest, other| {
            rest.difference(other)
        });
    // Only slivers along a shared border may remain.
    rest.iter()
        .all(|part| part.unsigned_area() <= TOLERANCE * Euclidean.length(part.exterior()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn is_within(wanted: [f64; 4], boxes: &[[f64; 4]]) -> bool {
        let area = Area {
            id: "a".into(),
            polygons: vec![box_polygon(wanted)],
        };
        let polygons: Vec<_> = boxes.iter().copied().map(box_polygon).collect();
        first_outside(&[area], &polygons).is_none()
    }

    #[test]
    fn an_area_can_share_borders_and_span_several_polygons() {
        let halves = [[0.0, 0.0, 5.0, 9.0], [4.0, 0.0, 9.0, 9.0]];
        assert!(is_within([0.0, 0.0, 9.0, 9.0], &halves));
        assert!(is_within([1.0, 1.0, 9.000_000_1, 2.0], &halves));
    }

    #[test]
    fn a_wider_border_a_gap_and_a_point_elsewhere_are_outside() {
        let apart = [[0.0, 0.0, 4.0, 9.0], [5.0, 0.0, 9.0, 9.0]];
        assert!(!is_within([0.0, 0.0, 4.001, 9.0], &apart));
        assert!(!is_within([1.0, 1.0, 8.0, 2.0], &apart));
        assert!(!is_within([4.5, 1.0, 4.5, 1.0], &apart));
    }
}
