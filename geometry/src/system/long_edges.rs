//! Cuts geometries whose long edges cross the antimeridian. Unlike clipping, this rounds no
//! position, and keeps the heights.

use super::seam::{self, VertexLine};
use crate::{
    reproject::turns::nearest_turn,
    wkb::{GeometryTree, Vertex, WkbType},
};

/// Cuts a geometry in degrees at ±180. Each edge goes the short way, and no ring may go round a pole.
pub fn cut_long_edges(geometry: &mut GeometryTree) {
    let kind = geometry.kind;
    for mut part in std::mem::take(&mut geometry.parts) {
        cut_long_edges(&mut part);
        // Only collections can be nested.
        if part.kind.base == kind.base && kind.base != WkbType::GeometryCollection {
            geometry.parts.extend(part.parts);
        } else {
            geometry.parts.push(part);
        }
    }

    for [x, ..] in geometry.lines.iter_mut().flatten() {
        if x.abs() > 180.0 {
            *x = nearest_turn(*x, 0.0);
        }
    }
    if !geometry
        .lines
        .iter()
        .any(|line| line.array_windows().any(is_long))
    {
        return;
    }

    let lines = std::mem::take(&mut geometry.lines);
    let parts = if kind.base == WkbType::Polygon {
        geometry.kind.base = WkbType::MultiPolygon;
        seam::polygons(lines.into_iter().map(pieces_of_ring).collect(), 90.0)
    } else {
        geometry.kind.base = WkbType::MultiLineString;
        pieces_of(&lines[0])
            .into_iter()
            .map(|piece| vec![piece])
            .collect()
    };
    for lines in parts {
        geometry.parts.push(GeometryTree {
            kind,
            lines,
            parts: Vec::new(),
        });
    }
}

fn is_long([from, to]: &[Vertex; 2]) -> bool {
    (to[0] - from[0]).abs() > 180.0
}

fn is_off_seam(vertex: &Vertex) -> bool {
    vertex[0].abs() != 180.0
}

/// Returns the pieces of a closed ring, without its edges along the antimeridian.
fn pieces_of_ring(mut ring: VertexLine) -> Vec<VertexLine> {
    // The last piece and the first one are joined again, so the ring must not begin at a cut.
    let start = ring.iter().position(is_off_seam).unwrap_or(0);
    ring.pop();
    ring.rotate_left(start);
    ring.push(ring[0]);

    let mut pieces = pieces_of(&ring);
    pieces.retain(|piece| piece.iter().any(is_off_seam));
    match &pieces[..] {
        // A hole that only touches the antimeridian stays a hole.
        [first, last] if first[first.len() - 1][..2] == last[0][..2] => vec![pieces.concat()],
        _ => pieces,
    }
}

/// Divides a line wherever it crosses or touches the antimeridian.
fn pieces_of(line: &[Vertex]) -> Vec<VertexLine> {
    let mut pieces: Vec<VertexLine> = Vec::new();
    let mut add = |from: Vertex, to: Vertex| match pieces.last_mut() {
        Some(piece) if is_off_seam(&from) => piece.push(to),
        _ if from[..2] == to[..2] => {}
        _ => pieces.push(vec![from, to]),
    };
    for edge @ &[from, to] in line.array_windows() {
        if is_long(edge) {
            let [_, y, height, measure] = crossing(from, to);
            let side = 180_f64.copysign(from[0]);
            add(from, [side, y, height, measure]);
            add([-side, y, height, measure], to);
        } else {
            add(from, to);
        }
    }
    pieces
}

/// Returns the latitude and the height at which a long edge meets the antimeridian, in a vertex.
fn crossing(from: Vertex, to: Vertex) -> Vertex {
    // Neighbours share an edge, but run through it in opposite directions.
    if from[0] < to[0] {
        return crossing(to, from);
    }
    if !is_off_seam(&to) {
        return to;
    }
    let share = (180.0 - from[0]) / (to[0] + 360.0 - from[0]);
    std::array::from_fn(|axis| from[axis] + (to[axis] - from[axis]) * share)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_keeps_its_positions_and_gets_a_height_at_the_cut() {
        let line = [
            [179.0, 0.0, 10.0, 0.0],
            [-177.0, 4.0, 50.0, 0.0],
            [-176.1, 4.0, 0.0, 0.0],
        ];
        let western = vec![line[0], [180.0, 1.0, 20.0, 0.0]];
        let eastern = vec![[-180.0, 1.0, 20.0, 0.0], line[1], line[2]];
        assert_eq!(pieces_of(&line), [western, eastern]);
    }

    #[test]
    fn neighbours_are_cut_at_the_same_latitude() {
        let [from, to] = [[178.3, 0.1, 0.0, 0.0], [-177.7, 4.7, 0.0, 0.0]];
        assert_eq!(crossing(from, to), crossing(to, from));
    }
}
