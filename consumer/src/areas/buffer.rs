//! Buffers around points and lines. The polygons are never smaller than the exact buffer.
//!
//! - A point has a circle with [`CORNERS`] corners on the ellipsoid (Karney 2013). Its radius is
//!   0.5% larger than requested, so that the sides stay outside the exact circle.
//! - A segment has the convex hull of the circles at its ends. This is wide enough: no circle along
//!   the segment is wider, in degrees, than the hull.
//! - In a detailed geometry, a short run of segments has one such hull. That contains the hull of
//!   each segment, and is hardly larger than all of them together.
//! - Near a pole, a circle has no usable shape in longitude and latitude. The buffer then contains
//!   all longitudes.

use std::collections::HashMap;

use geo_types::{Coord, LineString, Polygon};
use geoclaim_geometry::reproject::nearest_turn;
use geographiclib_rs::{DirectGeodesic as _, Geodesic};

use super::{
    box_polygon,
    planar::{bounds_of_positions, convex_hull},
};

/// Maximum distance, in metres.
pub(super) const MAX_METRES: f64 = 1_000_000.0;

/// Number of corners of a circle.
const CORNERS: u32 = 128;

/// Factor by which the radius is enlarged. With 128 corners, the sides lose 0.03% of the radius.
/// The rest allows for the distortion of longitude and latitude.
const SLACK: f64 = 1.005;

/// Latitude beyond which a buffer contains all longitudes.
const POLAR_DEGREES: f64 = 85.0;

/// Number of positions above which a geometry is detailed. The polygons of any other must not
/// change, because groups, copies and routers recognise their areas by them.
const DETAILED_POSITIONS: usize = 4_000;

/// Maximum diameter of a run, as a share of the distance. Its hull then reaches too far by at most
/// an eighth of the square of this share, which is 0.5%.
const RUN_SHARE: f64 = 0.2;

/// Height of the bands of latitude in which the circles of a detailed geometry have one shape, in
/// degrees. Their width is then off by at most 0.05%, which [`SLACK`] covers.
const BAND_DEGREES: f64 = 0.005;

/// Returns polygons that contain everything within `metres` of some points and lines.
pub(super) fn buffer(lines: &[&[Coord]], metres: f64) -> Vec<Polygon> {
    let lines = lines.iter().filter(|line| !line.is_empty());
    if lines.clone().map(|line| line.len()).sum::<usize>() <= DETAILED_POSITIONS {
        return lines
            .flat_map(|line| line.windows(line.len().min(2)))
            .map(|ends| hull(ends, metres, |centre| circle(*centre, metres)))
            .collect();
    }

    // One circle is computed for each band of latitude, and then moved to each centre in the band.
    let mut circles = HashMap::new();
    let mut moved_circle = |centre: &Coord| {
        let band = (centre.y / BAND_DEGREES).round();
        let origin = Coord {
            x: 0.0,
            y: band * BAND_DEGREES,
        };
        circles
            .entry(band as i32)
            .or_insert_with(|| circle(origin, metres))
            .iter()
            .map(|corner| *corner - origin + *centre)
            .collect()
    };
    // A degree of latitude is at most 112 km long. A convex hull is a closed ring, so its first
    // position is a repeat.
    lines
        .flat_map(|line| runs(line, metres * RUN_SHARE / 112_000.0))
        .map(|run| hull(&convex_hull(run.to_vec())[1..], metres, &mut moved_circle))
        .collect()
}

/// Halves a line until each run is one segment, or at most some `degrees` of latitude across.
fn runs(line: &[Coord], degrees: f64) -> Vec<&[Coord]> {
    let [west, south, east, north] = bounds_of_positions(line);
    let width = (east - west) * south.to_radians().cos();
    if line.len() <= 2 || width.hypot(north - south) <= degrees {
        return vec![line];
    }
    let middle = line.len() / 2;
    [
        runs(&line[..=middle], degrees),
        runs(&line[middle..], degrees),
    ]
    .concat()
}

/// Returns the convex hull of the circles around some positions.
fn hull(ends: &[Coord], metres: f64, circle: impl FnMut(&Coord) -> Vec<Coord>) -> Polygon {
    // A degree of latitude is at least 110 km long. The latitudes are computed from this, because a
    // circle around a pole may have no corner near the pole.
    let degrees = metres * SLACK / 110_000.0;
    let [_, south, _, north] = bounds_of_positions(ends);
    let [south, north] = [south - degrees, north + degrees];

    let is_near_south_pole = south < -POLAR_DEGREES;
    let is_near_north_pole = north > POLAR_DEGREES;
    if is_near_south_pole || is_near_north_pole {
        let south = if is_near_south_pole { -90.0 } else { south };
        let north = if is_near_north_pole { 90.0 } else { north };
        return box_polygon([-180.0, south, 180.0, north]);
    }

    let corners = ends.iter().flat_map(circle).collect();
    Polygon::new(LineString::new(convex_hull(corners)), Vec::new())
}

/// Returns the corners of a circle. Their longitudes are continuous with that of the centre, and
/// can exceed ±180.
fn circle(centre: Coord, metres: f64) -> Vec<Coord> {
    let ellipsoid = Geodesic::wgs84();
    (0..CORNERS)
        .map(move |corner| {
            let bearing = 360.0 * f64::from(corner) / f64::from(CORNERS);
            let (latitude, longitude) = ellipsoid.direct(
                centre.y,
                nearest_turn(centre.x, 0.0),
                bearing,
                metres * SLACK,
            );
            Coord {
                x: nearest_turn(longitude, centre.x),
                y: latitude,
            }
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use geo::{
        BoundingRect as _, Contains as _, Destination as _, Geodesic, Intersects as _, Point,
    };
    use proptest::prelude::*;

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(2_000))]
        #[test]
        fn whatever_is_within_the_distance_is_within_the_polygons(
            x in -180.0_f64..180.0, y in -90.0_f64..90.0, dx in -60.0_f64..60.0, dy in -40.0_f64..40.0,
            metres in 1.0_f64..MAX_METRES, along in 0.0_f64..=1.0, bearing in 0.0_f64..360.0, share in 0.0_f64..=1.0,
        ) {
            let ends = [Coord { x, y }, Coord { x: x + dx, y: f64::clamp(y + dy, -90.0, 90.0) }];
            let on_line = Coord { x: x + along * dx, y: y + along * (ends[1].y - y) };
            let distance = metres * share;
            let one = [on_line];
            let both = ends;
            let origin = Point::new(nearest_turn(on_line.x, 0.0), on_line.y);
            let at = Geodesic.destination(origin, bearing, distance);
            for line in [&one[..], &both[..]] {
                let polygons = buffer(&[line], metres);
                let holds = |turn: f64| {
                    let at = Point::new(nearest_turn(at.x(), on_line.x) + turn, at.y());
                    polygons.iter().any(|polygon| polygon.intersects(&at))
                };
                prop_assert!([0.0, 360.0, -360.0].into_iter().any(holds), "{at:?} of {line:?} within {metres} in {polygons:?}");
            }
        }
    }

    #[test]
    fn a_detailed_line_has_few_polygons_that_contain_its_surroundings() {
        for latitude in [0.0, 47.0, -84.0] {
            let position = |step: u32| Coord {
                x: f64::from(step) * 2e-5,
                y: latitude + 1e-3 * f64::from(step).sin(),
            };
            let line: Vec<Coord> = (0..5_000).map(position).collect();
            let polygons = buffer(&[&line], 5_000.0);
            assert!(polygons.len() <= 32, "{}", polygons.len());
            for (step, origin) in line.iter().enumerate().step_by(7) {
                let at = Geodesic.destination(Point(*origin), (step % 360) as f64, 5_000.0);
                assert!(
                    polygons.iter().any(|polygon| polygon.intersects(&at)),
                    "{at:?}"
                );
            }
        }
    }

    #[test]
    fn a_circle_is_hardly_wider_than_asked_for_and_takes_the_pole_when_it_holds_it() {
        let polygons = buffer(&[&[Coord { x: 0.0, y: 0.0 }]], 111_195.0);
        let bounds = polygons[0].bounding_rect().unwrap();
        assert!(
            (0.99..1.015).contains(&bounds.max().x) && (0.99..1.015).contains(&bounds.max().y),
            "{bounds:?}"
        );
        let polar = buffer(&[&[Coord { x: 20.0, y: 89.0 }]], 300_000.0);
        assert!(polar[0].contains(&Point::new(-160.0, 89.9)));
    }
}
