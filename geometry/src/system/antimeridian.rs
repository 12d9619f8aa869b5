//! Moves geometries in degrees within ±180, and cuts them there. Unlike clipping, this rounds no
//! position, and keeps the heights.
#![warn(clippy::too_many_lines, clippy::match_bool)]

use super::seam::{self, CutRing, SAME_DEGREES, VertexLine};
use crate::wkb::{GeometryTree, Vertex, WkbType};

/// Moves a geometry without curves within ±180, and cuts the lines and polygons that cross there.
///
/// Edges are straight as they are written, however long they are. With a
/// [`middle`](crate::extent::Extent::crossing_middle), each position is first taken in the turn
/// nearest to that.
pub fn cut_at_antimeridian(geometry: &mut GeometryTree, middle: Option<f64>) {
    let unrolling = Unrolling { middle };
    let kind = geometry.kind;

    // Parts that reach around the Earth can meet each other, as from 0 to 360. And a part that
    // touches a cut one needs the same nodes.
    if kind.base == WkbType::MultiPolygon {
        let lines = geometry.parts.iter().flat_map(|part| &part.lines);
        let [west, east] = Unrolling { middle: None }.span(lines);
        if east - west >= 360.0 - SAME_DEGREES
            || geometry
                .parts
                .iter()
                .any(|part| sole_centre(unrolling.span(&part.lines)).is_none())
        {
            let polygons = unrolling.polygons(&geometry.parts);
            geometry.parts = parts_of(geometry, WkbType::Polygon, polygons);
            return;
        }
    }

    for mut part in std::mem::take(&mut geometry.parts) {
        cut_at_antimeridian(&mut part, middle);
        // Only collections can be nested.
        if part.kind.base == kind.base && kind.base != WkbType::GeometryCollection {
            geometry.parts.extend(part.parts);
        } else {
            geometry.parts.push(part);
        }
    }

    if let Some(centre) = sole_centre(unrolling.span(&geometry.lines)) {
        for vertex in geometry.lines.iter_mut().flatten() {
            *vertex = unrolling.on_map(*vertex, centre);
        }
        return;
    }

    let (multi_type, parts) = if kind.base == WkbType::Polygon {
        let polygons = unrolling.polygons(std::slice::from_ref(geometry));
        (WkbType::MultiPolygon, polygons)
    } else {
        let pieces = unrolling.pieces_of(&geometry.lines[0]);
        let lines = pieces.into_iter().map(|piece| vec![piece]);
        (WkbType::MultiLineString, lines.collect())
    };
    geometry.parts = parts_of(geometry, kind.base, parts);
    geometry.kind.base = multi_type;
    geometry.lines.clear();
}

/// Returns geometries of a type with the dimensions of `whole`, one for each list of lines.
pub(super) fn parts_of(
    whole: &GeometryTree,
    base: WkbType,
    parts: Vec<Vec<VertexLine>>,
) -> Vec<GeometryTree> {
    parts
        .into_iter()
        .map(|lines| GeometryTree {
            kind: whole.kind.with_base(base),
            lines,
            parts: Vec::new(),
        })
        .collect()
}

/// Returns the centre of the copy of the map that has a longitude: a multiple of 360.
fn centre_of_map(longitude: f64) -> f64 {
    if longitude.abs() > 180.0 {
        360.0 * (longitude / 360.0).round()
    } else {
        0.0
    }
}

/// Returns the centre of the copy of the map that has a span of longitudes, unless the span crosses
/// to another copy.
fn sole_centre([west, east]: [f64; 2]) -> Option<f64> {
    let centre = centre_of_map(west.midpoint(east));
    let crosses = west < centre - 180.0 || east > centre + 180.0;
    (!crosses).then_some(centre)
}

/// Lays a geometry out on a row of copies of the map, on which all its edges are straight.
#[derive(Clone, Copy)]
struct Unrolling {
    middle: Option<f64>,
}

impl Unrolling {
    /// Returns a vertex with its longitude on the copy of the map around `centre`.
    fn on_map(self, [x, y, height, measure]: Vertex, centre: f64) -> Vertex {
        let shift = self.middle.map_or(0.0, |middle| centre_of_map(middle - x));
        // The turns are added up first, so that a longitude which returns to its own is exact.
        [x + (shift - centre), y, height, measure]
    }

    /// Returns the least and the greatest longitude of some lines.
    fn span<'a>(self, lines: impl IntoIterator<Item = &'a VertexLine>) -> [f64; 2] {
        let mut west = f64::INFINITY;
        let mut east = f64::NEG_INFINITY;
        for vertex in lines.into_iter().flatten() {
            let [x, ..] = self.on_map(*vertex, 0.0);
            west = west.min(x);
            east = east.max(x);
        }
        [west, east]
    }

    /// Cuts some polygons, and returns the rings of the new ones.
    fn polygons(self, polygons: &[GeometryTree]) -> Vec<Vec<VertexLine>> {
        let [west, east] = self.span(polygons.iter().flat_map(|polygon| &polygon.lines));
        let rings = polygons.iter().flat_map(|polygon| self.rings(polygon));
        if east - west > 360.0 + SAME_DEGREES {
            seam::united_polygons(rings.collect())
        } else {
            seam::polygons(rings.collect())
        }
    }

    fn rings(self, polygon: &GeometryTree) -> Vec<CutRing> {
        polygon
            .lines
            .iter()
            .enumerate()
            .map(|(index, ring)| CutRing {
                pieces: self.pieces_of(ring),
                is_hole: index > 0,
            })
            .collect()
    }

    /// Divides a line wherever it passes to another copy of the map, and moves the pieces within
    /// ±180.
    fn pieces_of(self, line: &[Vertex]) -> Vec<VertexLine> {
        let Some(&first) = line.first() else {
            return Vec::new();
        };

        let mut centre = centre_of_map(self.on_map(first, 0.0)[0]);
        let mut pieces = Vec::new();
        let mut piece = vec![self.on_map(first, centre)];
        for &[from, to] in line.array_windows() {
            while let [x, ..] = self.on_map(to, centre)
                && x.abs() > 180.0
            {
                let side = 180_f64.copysign(x);
                // Neighbours run through a shared edge in opposite directions, and need the same
                // result.
                let western_centre = centre + side - 180.0;
                let ends = [from, to].map(|end| self.on_map(end, western_centre));
                let [_, y, height, measure] = crossing(ends);

                if self.on_map(from, centre)[0] != side {
                    piece.push([side, y, height, measure]);
                }
                let next = vec![[-side, y, height, measure]];
                pieces.push(std::mem::replace(&mut piece, next));
                centre += 2.0 * side;
            }
            piece.push(self.on_map(to, centre));
        }
        pieces.push(piece);

        pieces.retain(|piece| piece.iter().any(|vertex| vertex[..2] != piece[0][..2]));
        pieces
    }
}

/// Returns the point of an edge that has the longitude 180.
fn crossing([from, to]: [Vertex; 2]) -> Vertex {
    if from[0] > to[0] {
        return crossing([to, from]);
    }
    if to[0] == 180.0 {
        return to;
    }
    let share = (180.0 - from[0]) / (to[0] - from[0]);
    std::array::from_fn(|axis| from[axis] + (to[axis] - from[axis]) * share)
}

#[cfg(test)]
mod tests;
