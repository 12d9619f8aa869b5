//! Joins the pieces of rings that were cut at the antimeridian.
//!
//! Along each side of the map, the inside and the outside of a polygon alternate between the ends
//! of the pieces. If their number is odd, the polygon contains a pole.
#![warn(clippy::too_many_lines, clippy::match_bool)]

use std::cmp::Ordering;

use crate::wkb::Vertex;

pub(super) type VertexLine = Vec<Vertex>;

/// The start or the end of a piece.
#[derive(Clone, Copy, Default, PartialEq)]
struct PieceEnd {
    piece: usize,
    is_start: bool,
}

/// Returns the polygons that some rings enclose. Each ring is the list of its pieces, and the first
/// ring is the shell. `pole` is the latitude of the pole that a ring can go round.
pub(super) fn polygons(rings: Vec<Vec<VertexLine>>, pole: f64) -> Vec<Vec<VertexLine>> {
    let mut polygons = Vec::new();
    let mut holes = Vec::new();
    let mut cut = Vec::new();
    for (index, mut pieces) in rings.into_iter().enumerate() {
        let start = pieces.first().and_then(|piece| piece.first());
        let end = pieces.last().and_then(|piece| piece.last());
        let starts_at_cut = start
            .zip(end)
            .is_some_and(|(start, end)| (start[0] - end[0]).abs() > 180.0);
        match &mut pieces[..] {
            _ if starts_at_cut => {}
            [whole] if index == 0 => polygons.push(vec![std::mem::take(whole)]),
            [whole] => holes.push(std::mem::take(whole)),
            [first, .., last] => last.extend(first.drain(..).skip(1)),
            [] => {}
        }
        cut.extend(pieces.into_iter().filter(|piece| !piece.is_empty()));
    }
    polygons.extend(joined(&cut, pole).into_iter().map(|shell| vec![shell]));
    for hole in holes {
        let has_hole = |rings: &Vec<VertexLine>| {
            // One corner can be on the shell.
            hole.iter()
                .take(2)
                .any(|corner| contains(&rings[0], *corner))
        };
        let at = polygons.iter().position(has_hole).unwrap_or(0);
        if let Some(rings) = polygons.get_mut(at) {
            rings.push(hole);
        }
    }
    polygons
}

/// Returns the rings that the pieces form with the antimeridian and the pole.
fn joined(pieces: &[VertexLine], pole: f64) -> Vec<VertexLine> {
    let partners = partners(pieces, pole);
    let mut is_used = vec![false; pieces.len()];
    let mut rings = Vec::new();
    for piece in 0..pieces.len() {
        let mut ring = Vec::new();
        let mut entry = PieceEnd {
            piece,
            is_start: true,
        };
        while !std::mem::replace(&mut is_used[entry.piece], true) {
            if entry.is_start {
                ring.extend(&pieces[entry.piece]);
            } else {
                ring.extend(pieces[entry.piece].iter().rev());
            }
            let exit = PieceEnd {
                is_start: !entry.is_start,
                ..entry
            };
            entry = partners[exit.piece][usize::from(exit.is_start)];
            let [from, to] = [exit, entry].map(|end| vertex_at(pieces, end, 0));
            if from[0] != to[0] {
                ring.extend([from, to].map(|[x, _, height, measure]| [x, pole, height, measure]));
            }
        }
        if !ring.is_empty() {
            rings.push(closed(&ring));
        }
    }
    rings
}

/// Returns the vertex that is `inward` steps from an end.
fn vertex_at(pieces: &[VertexLine], end: PieceEnd, inward: usize) -> Vertex {
    let piece = &pieces[end.piece];
    piece[if end.is_start {
        inward
    } else {
        piece.len() - 1 - inward
    }]
}

/// Returns for the end and the start of each piece where the outline continues.
fn partners(pieces: &[VertexLine], pole: f64) -> Vec<[PieceEnd; 2]> {
    let ends = (0..pieces.len())
        .flat_map(|piece| [true, false].map(|is_start| PieceEnd { piece, is_start }));
    // The order runs along the western side to the pole, and back along the eastern one.
    let (mut order, mut eastern): (Vec<_>, Vec<_>) =
        ends.partition(|end| vertex_at(pieces, *end, 0)[0] < 0.0);
    // Where a ring touches the antimeridian, the directions of its edges order the two ends.
    let nearness = |end: &PieceEnd| {
        let [at, next] = [0, 1].map(|inward| vertex_at(pieces, *end, inward));
        let direction = (next[1] - at[1]).atan2((next[0] - at[0]).abs());
        [at[1] * pole, direction * pole]
    };
    let compare = |one: &PieceEnd, other: &PieceEnd| {
        nearness(one)
            .partial_cmp(&nearness(other))
            .unwrap_or(Ordering::Equal)
    };
    order.sort_by(compare);
    eastern.sort_by(|one, other| compare(other, one));
    order.append(&mut eastern);
    let mut partners = vec![[PieceEnd::default(); 2]; pieces.len()];
    for [one, other] in order.as_chunks().0 {
        partners[one.piece][usize::from(one.is_start)] = *other;
        partners[other.piece][usize::from(other.is_start)] = *one;
    }
    partners
}

/// Closes a ring. Along the antimeridian, it keeps only the ends, so that it never runs back there.
fn closed(corners: &[Vertex]) -> VertexLine {
    let count = corners.len();
    let is_needed = |at: &usize| {
        let [before, x, after] = [count - 1, 0, 1].map(|step| corners[(at + step) % count][0]);
        !(x.abs() == 180.0 && before == x && after == x)
    };
    let mut ring = Vec::from_iter((0..count).filter(is_needed).map(|at| corners[at]));
    let first = ring.first().copied().unwrap_or(corners[0]);
    ring.resize((ring.len() + 1).max(4), first);
    ring
}

/// Returns whether a position is inside a ring, by the even-odd rule.
fn contains(ring: &[Vertex], [x, y, ..]: Vertex) -> bool {
    let is_crossed = |[from, to]: &&[Vertex; 2]| {
        (from[1] > y) != (to[1] > y)
            && x < from[0] + (to[0] - from[0]) * (y - from[1]) / (to[1] - from[1])
    };
    ring.array_windows().filter(is_crossed).count() % 2 == 1
}
