//! Tests at the antimeridian and the poles. Longitudes 180° and -180° are the same line, and all
//! longitudes at a pole are the same point. Geometries that touch there must meet, however their
//! coordinates are written. `tests/long/filter-cases` runs this with more pairs.

use geoclaim_common::Envelope;
use geoclaim_consumer::areas::{Area, AreaIndex, refine};
use geoclaim_geometry::{
    Bbox,
    extent::{MeasureOptions, measure},
    geojson::ScanOptions,
};
use geoclaim_tests::{random::Random, setting};

use super::filter::seed;

/// Point on the antimeridian or at a pole, with the coordinates that one document uses for it.
#[derive(Clone, Copy, Debug)]
struct EdgePoint {
    x: f64,
    y: f64,
    is_pole: bool,
}

impl EdgePoint {
    fn new(random: &mut Random) -> Self {
        let latitudes = [-90.0, 90.0, 0.0, 45.0, 180.0 * random.unit() - 90.0];
        let y = latitudes[random.below(5) as usize];
        Self {
            x: 180.0,
            y,
            is_pole: y.abs() == 90.0,
        }
    }

    /// Returns the same point with other coordinates.
    fn written(self, random: &mut Random) -> Self {
        let x = [180.0, -180.0][random.below(2) as usize];
        // At a pole, every longitude is the same point.
        Self {
            x: if self.is_pole && random.one_in(2) {
                (360.0 * random.unit() - 180.0).round()
            } else {
                x
            },
            ..self
        }
    }

    /// Returns a box with the point on its edge or in a corner: west, south, east, north.
    fn box_beside(self, random: &mut Random) -> [f64; 4] {
        let Self { x, y, .. } = self;
        let width = 0.5 + 30.0 * random.unit();
        let height = 0.5 + 30.0 * random.unit();
        let is_eastward = x == -180.0 || (x != 180.0 && x < 0.0);
        let (west, east) = if is_eastward {
            (x, x + width)
        } else {
            (x - width, x)
        };
        let (south, north) =
            [(y, y + height), (y - height, y), (y - height, y + height)][random.below(3) as usize];
        let south = south.clamp(-90.0, 90.0);
        let north = north.clamp(-90.0, 90.0);
        [west, south, east, north]
    }

    /// Returns a geometry with the point as a position or on an edge.
    fn geometry(self, random: &mut Random) -> String {
        let Self { x, y, .. } = self;
        let [w, s, e, n] = self.box_beside(random);
        match random.below(6) {
            0 => format!(r#"{{"type":"Point","coordinates":[{x:?},{y:?}]}}"#),
            1 => format!(r#"{{"type":"MultiPoint","coordinates":[[{w:?},{s:?}],[{x:?},{y:?}]]}}"#),
            2 => format!(
                r#"{{"type":"LineString","coordinates":[[{w:?},{s:?}],[{x:?},{y:?}],[{e:?},{n:?}]]}}"#
            ),
            3 => format!(r#"{{"type":"LineString","coordinates":[[{x:?},{s:?}],[{x:?},{n:?}]]}}"#),
            4 => {
                let mx = (w + e) / 2.0;
                let my = if y > 0.0 { y - 5.0 } else { y + 5.0 };
                format!(
                    r#"{{"type":"Polygon","coordinates":[[[{x:?},{y:?}],[{mx:?},{my:?}],[{mx:?},{y:?}],[{x:?},{y:?}]]]}}"#
                )
            }
            _ => format!(
                r#"{{"type":"Polygon","coordinates":[[[{w:?},{s:?}],[{e:?},{s:?}],[{e:?},{n:?}],[{w:?},{n:?}],[{w:?},{s:?}]]]}}"#
            ),
        }
    }
}

fn area(place: EdgePoint, random: &mut Random) -> Area {
    let [w, s, e, n] = place.box_beside(random);
    let bbox = match random.below(3) {
        0 => [w, s, e, n],
        1 if place.is_pole => [-180.0, s, 180.0, n],
        // A box across the antimeridian.
        1 => [180.0 - (e - w), s, e - w - 180.0, n],
        _ => match Area::from_geojson("area", place.geometry(random).as_bytes()) {
            Ok(area) => return area,
            // A point or a line is not a valid area, so the box is used.
            Err(_) => [w, s, e, n],
        },
    };
    Area::from_bbox(
        "area",
        &Bbox::new(bbox[0], bbox[1], bbox[2], bbox[3]).unwrap(),
    )
}

#[test]
fn what_touches_an_area_at_the_antimeridian_or_a_pole_is_found() {
    let seed = seed();
    let pairs = setting("GEOCLAIM_FILTER_CASES", 10_000);
    let mut random = Random::new(seed);
    let mut missed = Vec::new();
    let mut poles = 0;
    for _ in 0..pairs {
        let place = EdgePoint::new(&mut random);
        poles += u32::from(place.is_pole);
        let body = place.written(&mut random).geometry(&mut random);
        let area = area(place.written(&mut random), &mut random);
        let (extent, _) = measure(
            body.as_bytes(),
            &MeasureOptions {
                cover_bytes: 200,
                ..MeasureOptions::default()
            },
        )
        .unwrap();
        let plain = format!(r#"{{"feature_id":"f","event_id":"e","geometry":{body}}}"#);
        let mut envelope = Envelope::decode(plain.as_bytes()).unwrap();
        (envelope.bbox, envelope.cells) = (extent.bbox, extent.cells);
        let bbox = extent.bbox.unwrap();
        let index = AreaIndex::new(vec![area.clone()]);
        let filter = index.meets_cover(&envelope.cover().unwrap().unwrap());
        let refined = refine(body.as_bytes(), &bbox, &index, &ScanOptions::default()).unwrap();
        if !filter || refined.is_empty() {
            missed.push((filter, !refined.is_empty(), body, area));
        }
    }
    println!(
        "{pairs} pairs, {poles} of them at a pole: {} missed; GEOCLAIM_SEED={seed}",
        missed.len()
    );
    assert!(
        missed.is_empty(),
        "missed pairs (filter, refine, body, area): {:?}",
        &missed[..missed.len().min(5)]
    );
}
