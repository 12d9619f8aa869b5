//! Boxes around the areas near a body.
//!
//! A body is cut to these boxes before it is clipped. Only chunks of the body that meet a box need
//! to be fetched.

use super::planar::{boxes_meet, join};

/// West, south, east and north of a planar box.
pub(crate) type Bounds = [f64; 4];

/// Distance between an area and its box, in degrees. A body that is cut to the box then has no edge
/// in common with the area.
const MARGIN_DEGREES: f64 = 1e-3;

/// Margin around the bbox of a body, in degrees. It keeps an overlay from cutting the body at its
/// own bbox.
const BODY_MARGIN_DEGREES: f64 = 1e-6;

/// Widens the bbox of a body.
pub(crate) fn widened(body: Bounds) -> Bounds {
    widened_by(body, BODY_MARGIN_DEGREES)
}

/// Widens a box, but not beyond the range of longitudes and latitudes. Boxes on both sides of the
/// antimeridian must not overlap.
pub(crate) fn widened_by([west, south, east, north]: Bounds, degrees: f64) -> Bounds {
    [
        (west - degrees).max(-180.0),
        (south - degrees).max(-90.0),
        (east + degrees).min(180.0),
        (north + degrees).min(90.0),
    ]
}

/// Returns boxes with no common point that contain all `boxes`, as far as they are within the
/// planar bbox of a body.
///
/// Boxes of more areas contain those of fewer areas.
pub(crate) fn separate_boxes(boxes: impl Iterator<Item = Bounds>, body: Bounds) -> Vec<Bounds> {
    let mut separate: Vec<Bounds> = Vec::new();
    for bounds in boxes {
        let mut union = with_margin(bounds, body);
        while let Some(index) = separate.iter().position(|other| boxes_meet(*other, union)) {
            union = join(union, separate.swap_remove(index));
        }
        separate.push(union);
    }
    separate.sort_unstable_by(|a, b| a[0].total_cmp(&b[0]).then(a[1].total_cmp(&b[1])));
    separate
}

/// Limits a box to that of the body, and adds the margin on each side.
fn with_margin([west, south, east, north]: Bounds, [w, s, e, n]: Bounds) -> Bounds {
    [
        west.clamp(w, e) - MARGIN_DEGREES,
        south.clamp(s, n) - MARGIN_DEGREES,
        east.clamp(w, e) + MARGIN_DEGREES,
        north.clamp(s, n) + MARGIN_DEGREES,
    ]
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const WORLD: Bounds = [-180.0, -90.0, 180.0, 90.0];

    fn contains(outer: &Bounds, inner: &Bounds) -> bool {
        outer[0] <= inner[0] && outer[1] <= inner[1] && outer[2] >= inner[2] && outer[3] >= inner[3]
    }

    proptest! {
        #[test]
        fn boxes_are_separate_in_any_order_and_grow_with_the_areas(
            corners in proptest::collection::vec((-20_i32..20, -20_i32..20, 0_i32..8, 0_i32..8), 1..20), fewer in 0_usize..20,
        ) {
            let boxes: Vec<Bounds> = corners.iter()
                .map(|(x, y, width, height)| [*x, *y, x + width, y + height].map(f64::from))
                .collect();
            let all = separate_boxes(boxes.iter().copied(), WORLD);
            prop_assert_eq!(&all, &separate_boxes(boxes.iter().rev().copied(), WORLD));
            for (index, one) in all.iter().enumerate() {
                prop_assert!(!all[..index].iter().any(|other| boxes_meet(*one, *other)));
            }
            let some = separate_boxes(boxes.iter().copied().take(fewer), WORLD);
            prop_assert!(some.iter().all(|one| all.iter().any(|other| contains(other, one))));
        }
    }
}
