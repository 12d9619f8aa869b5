use super::*;
use crate::wkb::examples::{for_each_case, lines_of, with_lines};

fn cut(base: WkbType, lines: &[Vec<[f64; 2]>], middle: Option<f64>) -> GeometryTree {
    let mut geometry = with_lines(base, lines);
    cut_at_antimeridian(&mut geometry, middle);
    assert!(geometry.is_sound(), "{geometry:?}");
    geometry
}

fn rectangle(west: f64, south: f64, east: f64, north: f64) -> Vec<[f64; 2]> {
    let corners = [[west, south], [east, south], [east, north], [west, north]];
    [&corners[..], &corners[..1]].concat()
}

/// Returns the least and the greatest longitude of each part, and the number of its rings.
fn outline(geometry: &GeometryTree) -> Vec<([f64; 2], usize)> {
    let written = Unrolling { middle: None };
    let mut parts: Vec<_> = geometry
        .parts
        .iter()
        .map(|part| (written.span(&part.lines), part.lines.len()))
        .collect();
    parts.sort_by(|one, other| one.partial_cmp(other).unwrap());
    parts
}

#[test]
fn a_line_keeps_its_positions_and_gets_a_height_at_the_cut() {
    let line = [
        [179.0, 0.0, 10.0, 0.0],
        [-177.0, 4.0, 50.0, 0.0],
        [-176.1, 4.0, 0.0, 0.0],
    ];
    let western = vec![line[0], [180.0, 1.0, 20.0, 0.0]];
    let eastern = vec![[-180.0, 1.0, 20.0, 0.0], line[1], line[2]];
    let middle = Some(181.0);
    assert_eq!(Unrolling { middle }.pieces_of(&line), [western, eastern]);
}

#[test]
fn neighbours_are_cut_at_the_same_latitude() {
    let from = [178.3, 0.1, 0.0, 0.0];
    let to = [182.3, 4.7, 0.0, 0.0];
    let written = Unrolling { middle: None };
    let [there, back] = [[from, to], [to, from]].map(|edge| written.pieces_of(&edge));
    assert_eq!(there[0][1], back[1][0]);
}

#[test]
fn an_edge_of_half_a_turn_runs_as_it_is_written() {
    let pacific = cut(WkbType::Polygon, &[rectangle(120.0, 0.0, 300.0, 1.0)], None);
    let expected = [([-180.0, -60.0], 1), ([120.0, 180.0], 1)];
    assert_eq!(outline(&pacific), expected);
}

#[test]
fn the_ends_of_a_band_around_the_earth_are_joined() {
    for west in [0.0, 0.1, -0.3, 20.7, -360.0] {
        let band = [rectangle(west, 60.0, west + 360.0, 90.0)];
        let band = cut(WkbType::Polygon, &band, None);
        assert_eq!(outline(&band), [([-180.0, 180.0], 1)], "{west}");
        assert!((band.sizes().area - 10_800.0).abs() < 1e-6);
    }
}

#[test]
fn a_hole_that_touches_the_shell_divides_its_side() {
    let hole = vec![[179.0, 4.0], [181.0, 1.0], [181.0, 3.0], [179.0, 4.0]];
    let rings = [rectangle(178.0, 0.0, 182.0, 4.0), hole];
    let polygons = cut(WkbType::Polygon, &rings, None);
    let expected = [[-180.0, -178.0], [178.0, 180.0], [179.0, 180.0]];
    assert_eq!(outline(&polygons), expected.map(|span| (span, 1)));
    assert_eq!(polygons.sizes().area, 14.0);
}

#[test]
fn a_polygon_without_an_area_keeps_its_place() {
    let ring = vec![[179.0, 0.0], [181.0, 2.0], [179.0, 0.0], [179.0, 0.0]];
    let mut spans = outline(&cut(WkbType::Polygon, &[ring], None));
    spans.dedup();
    assert_eq!(spans, [([-180.0, -179.0], 1), ([179.0, 180.0], 1)]);
}

/// Returns a closed ring through corners whose longitudes are given in quarters of a turn.
fn closed_ring(corners: &[[i32; 2]]) -> Vec<[f64; 2]> {
    corners
        .iter()
        .chain(&corners[..1])
        .map(|[x, y]| [f64::from(*x) * 90.0, f64::from(*y)])
        .collect()
}

#[test]
fn any_rings_end_closed_and_on_the_map() {
    use proptest::{collection::vec, option};

    let position = [-8..8_i32, 0..5];
    let rings = vec(vec(position, 3..9), 1..4);
    for_each_case(
        2_000,
        (rings, option::of(-180.0..360.0)),
        |(rings, middle)| {
            let rings: Vec<_> = rings.iter().map(|corners| closed_ring(corners)).collect();
            let result = cut(WkbType::Polygon, &rings, middle);
            let mut vertices = lines_of(&result).into_iter().flatten();
            assert!(vertices.all(|vertex| vertex[0].abs() <= 180.0));
        },
    );
}
