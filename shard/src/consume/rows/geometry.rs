//! Compares the geometry of a feature with the one that a table has made of it.

use geoclaim_geometry::wkb::{GeometryTree, Vertex, WkbType};

/// Returns whether the `held` WKB has the positions of the `wanted` one, within a tolerance. It may be promoted to a
/// multi-geometry, have its rings wound the other way, and lack the heights.
pub(super) fn is_same_geometry(held: &[u8], wanted: &[u8], tolerance: f64) -> bool {
    held == wanted
        || match (GeometryTree::read(held), GeometryTree::read(wanted)) {
            (Ok(held), Ok(wanted)) => is_same_tree(&held, &wanted, tolerance),
            _ => false,
        }
}

fn is_same_tree(held: &GeometryTree, wanted: &GeometryTree, tolerance: f64) -> bool {
    match (&held.parts[..], &wanted.parts[..]) {
        ([only], _) => return is_same_tree(only, wanted, tolerance),
        (_, [only]) => return is_same_tree(held, only, tolerance),
        _ => {}
    }

    let has_heights = held.kind.has_heights && wanted.kind.has_heights;
    let is_near = |held: &Vertex, wanted: &Vertex| {
        (0..2 + usize::from(has_heights)).all(|axis| {
            // An empty point and a missing height are not numbers.
            (held[axis] - wanted[axis]).abs() <= tolerance
                || (wanted[axis].is_nan() && (axis == 2 || held[axis].is_nan()))
        })
    };
    let is_polygon = held.kind.base == WkbType::Polygon;

    held.kind.base == wanted.kind.base
        && are_all(&held.parts, &wanted.parts, |held, wanted| {
            is_same_tree(held, wanted, tolerance)
        })
        && are_all(&held.lines, &wanted.lines, |held, wanted| {
            are_all(held, wanted, is_near)
                || (is_polygon && are_all(held.iter().rev(), wanted, is_near))
        })
}

/// Returns whether two lists have the same length, and each pair of their items passes a test.
fn are_all<'a, T: 'a>(
    held: impl IntoIterator<Item = &'a T, IntoIter: ExactSizeIterator>,
    wanted: &[T],
    test: impl Fn(&T, &T) -> bool,
) -> bool {
    let held = held.into_iter();
    held.len() == wanted.len() && held.zip(wanted).all(|(held, wanted)| test(held, wanted))
}
