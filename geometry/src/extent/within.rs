//! Checks whether a declared bbox contains a body. The bbox need not be the smallest one: producers
//! in other languages write the planar minimum and maximum. Across the antimeridian, that box is
//! wider but still correct.

use super::{edges::EdgeTracker, longitudes::planar};
use crate::{
    Bbox,
    geojson::{GeometryType, Position, ScanError, ScanOptions, Visitor},
    reproject,
    wkb::{NOWHERE, joined},
};

/// Returns whether `declared` contains every part of the body, with a tolerance of `tolerance`
/// degrees. If a part has an edge that spans more than 180 degrees, only the positions of the part
/// are checked.
///
/// # Errors
/// Returns an error if [`reproject::scan`] rejects the body.
pub fn holds(
    body: &[u8],
    declared: &Bbox,
    tolerance: f64,
    options: &ScanOptions,
) -> Result<bool, ScanError> {
    let mut check = BboxCheck {
        declared,
        tolerance,
        holds: true,
        in_rings: false,
        edges: None,
        has_long_edge: false,
        part: NOWHERE,
    };
    reproject::scan(body, options, &mut check)?;
    Ok(check.holds)
}

struct BboxCheck<'a> {
    declared: &'a Bbox,
    tolerance: f64,
    holds: bool,
    in_rings: bool,
    edges: Option<EdgeTracker>,
    /// Whether an edge of the current part spans more than 180 degrees.
    has_long_edge: bool,
    part: [f64; 4],
}

impl BboxCheck<'_> {
    fn must_hold(&mut self, [west, south, east, north]: [f64; 4]) {
        for [west, east] in planar(west, east) {
            let inside = Bbox::new(west, south, east, north)
                .is_ok_and(|piece| self.declared.contains(&piece, self.tolerance));
            self.holds &= inside;
        }
    }
}

impl Visitor for BboxCheck<'_> {
    fn begin_geometry(&mut self, kind: GeometryType) {
        self.in_rings = kind.has_rings();
    }

    fn begin_part(&mut self) {
        self.part = NOWHERE;
        self.has_long_edge = false;
    }

    fn begin_line(&mut self) {
        self.edges = Some(if self.in_rings {
            EdgeTracker::default()
        } else {
            EdgeTracker::of_joined_line()
        });
    }

    fn position(&mut self, Position { x, y, .. }: Position) {
        self.must_hold([x, y, x, y]);
        self.part = joined(self.part, [x, y, x, y]);
        if let Some(edges) = &mut self.edges {
            self.has_long_edge |= edges.take_position(x, y);
        }
    }

    fn end_line(&mut self) {
        if let Some(edges) = self.edges.take()
            && self.in_rings
        {
            self.has_long_edge |= edges.close().closes_long;
        }
    }

    fn end_part(&mut self) {
        if !self.has_long_edge && self.part[0] <= self.part[2] {
            self.must_hold(self.part);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn held(body: &str, [west, south, east, north]: [f64; 4]) -> bool {
        let declared = Bbox::new(west, south, east, north).unwrap();
        holds(body.as_bytes(), &declared, 0.0, &ScanOptions::default()).unwrap()
    }

    #[test]
    fn a_planar_box_across_the_antimeridian_holds_and_one_that_leaves_a_part_out_does_not() {
        let parts = r#"{"type":"MultiPolygon","coordinates":[[[[166,-47],[178,-47],[178,-34],[166,-47]]],[[[-177,-44],[-176,-44],[-176,-43],[-177,-44]]]]}"#;
        assert!(held(parts, [-177.0, -47.0, 178.0, -34.0]));
        assert!(held(parts, [166.0, -47.0, -176.0, -34.0]));
        assert!(!held(parts, [166.0, -47.0, -176.5, -34.0]));
        assert!(!held(parts, [166.0, -47.0, 178.0, -34.0]));
    }

    #[test]
    fn a_part_must_be_held_between_its_vertices_too() {
        let wide = r#"{"type":"LineString","coordinates":[[-80,0],[80,0]]}"#;
        assert!(held(wide, [-80.0, 0.0, 80.0, 0.0]));
        assert!(
            !held(wide, [70.0, 0.0, -70.0, 0.0]),
            "both ends are inside, but the edge between them is not"
        );
        let unsplit = r#"{"type":"LineString","coordinates":[[179,0],[-179,0]]}"#;
        assert!(held(unsplit, [-179.0, 0.0, 179.0, 0.0]));
        assert!(held(unsplit, [179.0, 0.0, -179.0, 0.0]));
    }
}
