//! Finds an edge that gives a body another shape if it runs the other way round the Earth.

use super::{MeasureOptions, edges::ROUNDING_DEGREES, measure_wkb};
use crate::{
    geojson::{self, GeometryType, Position, ScanOptions, Visitor},
    reproject, wkb,
};

/// Returns the longitudes at the ends of the first such edge of a valid body. A projected body has none.
///
/// An edge along a pole has no length either way. Two opposite edges of a full turn are the sides of a
/// band around the Earth, of which the short way would leave nothing.
pub fn ambiguous_edge(body: &[u8], options: &ScanOptions) -> Option<[f64; 2]> {
    if !is_geographic(options) {
        return None;
    }
    let mut search = EdgeSearch::default();
    geojson::scan(body, options, &mut search).ok()?;
    search.found
}

/// Does the same for a geometry in WKB, if it is suspect.
pub fn ambiguous_edge_of_wkb(geometry: &[u8], options: &MeasureOptions) -> Option<[f64; 2]> {
    let [west, _, east, _] = wkb::bounds(geometry)??;
    if east - west <= 180.0 || !is_geographic(&options.scan) {
        return None;
    }
    let straight = wkb::straight(geometry, None, wkb::ArcEdges::FromStart).ok()?;
    measure_wkb(&straight, options)
        .ok()?
        .filter(|extent| extent.suspect)?;
    let mut search = EdgeSearch::default();
    wkb::scan(&straight, options.scan.crs, &mut search).ok()?;
    search.found
}

fn is_geographic(options: &ScanOptions) -> bool {
    reproject::transform_of(options)
        .is_ok_and(|transform| transform.is_none_or(|transform| transform.is_geographic()))
}

#[derive(Default)]
struct EdgeSearch {
    is_in_rings: bool,
    /// First and latest position of the current line.
    ends: Option<[Position; 2]>,
    is_in_line: bool,
    /// Edge of a full turn in the current line that no opposite one has followed yet.
    open_turn: Option<[f64; 2]>,
    found: Option<[f64; 2]>,
}

impl EdgeSearch {
    fn take_edge(&mut self, from: Position, to: Position) {
        let width = (to.x - from.x).abs();
        let is_along_pole =
            from.y.abs().min(to.y.abs()) >= 90.0 - ROUNDING_DEGREES && from.y * to.y > 0.0;
        if width <= 180.0 || is_along_pole {
            return;
        }

        let is_full_turn = (width - 360.0).abs() <= 2.0 * ROUNDING_DEGREES;
        match self.open_turn.take() {
            None if is_full_turn => self.open_turn = Some([from.x, to.x]),
            Some([start, end]) if is_full_turn && (start < end) != (from.x < to.x) => {}
            _ => self.found = self.found.or(Some([from.x, to.x])),
        }
    }
}

impl Visitor for EdgeSearch {
    fn begin_geometry(&mut self, kind: GeometryType) {
        self.is_in_rings = kind.has_rings();
    }

    fn begin_line(&mut self) {
        self.is_in_line = true;
    }

    fn position(&mut self, position: Position) {
        if self.is_in_line {
            let [first, last] = self.ends.unwrap_or([position; 2]);
            self.take_edge(last, position);
            self.ends = Some([first, position]);
        }
    }

    fn end_line(&mut self) {
        self.is_in_line = false;
        if let Some([first, last]) = self.ends.take()
            && self.is_in_rings
        {
            self.take_edge(last, first);
        }
        self.found = self.found.or(self.open_turn.take());
    }
}
