use std::f64::consts::TAU;

use geo_types::Polygon;
use geoclaim_common::envelope::Content;
use geoclaim_geometry::{
    cover::Cover,
    geojson::{Position, Visitor},
    limits::COVER_BYTES,
};
use proptest::{prelude::*, test_runner::RngSeed};

use super::*;
use crate::areas::Area;

type Ring = Vec<[f64; 2]>;

/// The extent and the ids of the areas, `None` if the body meets none, or the kind of the fault.
type Outcome = Result<Option<(Extent, Vec<Arc<str>>)>, FaultKind>;

/// How longitudes beyond ±180 are written.
#[derive(Clone, Copy, Debug)]
enum Seam {
    Beyond,
    Clamped,
    Wrapped,
}

#[derive(Clone, Copy, Debug)]
enum Lie {
    None,
    LargerBox,
    SmallerBox,
    NoBox,
    OtherCells,
    VertexCount,
    Suspect,
}

/// Returns a closed ring with waves around a centre.
fn wavy_ring([x, y]: [f64; 2], radius: f64, corners: u32, seam: Seam) -> Ring {
    let corner = |number: u32| {
        let angle = TAU * f64::from(number % corners) / f64::from(corners);
        let radius = radius * (1.0 + 0.2 * (7.0 * angle).sin());
        let x = x + radius * angle.cos();
        let x = match seam {
            Seam::Beyond => x,
            Seam::Clamped => x.clamp(-180.0, 180.0),
            Seam::Wrapped => (x + 180.0).rem_euclid(360.0) - 180.0,
        };
        let y = (y + radius * angle.sin()).clamp(-90.0, 90.0);
        [x, y].map(|degrees| (degrees * 1e5).round() / 1e5)
    };
    (0..=corners).map(corner).collect()
}

/// Returns a polygon with one large hole and many small ones, and a row of small islands.
fn country([x, y]: [f64; 2], corners: u32, seam: Seam) -> Vec<Vec<Ring>> {
    let small = |number: u32, north: f64| {
        wavy_ring(
            [x - 2.0 + 0.2 * f64::from(number), y + north],
            0.08,
            4,
            seam,
        )
    };
    let mut mainland = vec![
        wavy_ring([x, y], 4.0, corners, seam),
        wavy_ring([x, y], 1.5, corners / 2, seam),
    ];
    mainland.extend((0..20).map(|number| small(number, 2.2)));
    let islands = (0..20).map(|number| vec![small(number, -5.2)]);
    [mainland].into_iter().chain(islands).collect()
}

fn text_of(polygons: &[Vec<Ring>], as_lines: bool) -> String {
    let text = if as_lines {
        format!(
            r#"{{"type":"MultiLineString","coordinates":{:?}}}"#,
            polygons.concat()
        )
    } else {
        format!(r#"{{"type":"MultiPolygon","coordinates":{polygons:?}}}"#)
    };
    text.replace(' ', "")
}

/// Returns a box for an even number, and otherwise a triangle.
fn area(number: usize, [x, y]: [f64; 2], size: f64, seam: Seam) -> Area {
    let x = match seam {
        Seam::Beyond => x,
        Seam::Clamped | Seam::Wrapped => (x + 180.0).rem_euclid(360.0) - 180.0,
    };
    let east = if x < 180.0 {
        (x + size).min(180.0)
    } else {
        x + size
    };
    let [south, north] = [y.clamp(-90.0, 89.99), (y + size).clamp(-89.99, 90.0)];
    let mut corners = vec![(x, south), (east, south), (east, north), (x, north)];
    corners.truncate(4 - number % 2);
    Area {
        id: number.to_string().into(),
        polygons: vec![Polygon::new(corners.into(), Vec::new())],
    }
}

fn envelope_of(body: &str, crs: BodyCrs, long_edges: LongEdges) -> Envelope {
    let options = MeasureOptions {
        long_edges,
        cover_bytes: COVER_BYTES,
        ..options_for(crs)
    };
    let (extent, _) = measure(body.as_bytes(), &options).unwrap();
    Envelope {
        feature_id: "feature".to_owned(),
        event_id: "event".to_owned(),
        version: None,
        occurred_at: None,
        crs: "EPSG:4326".into(),
        bbox: extent.bbox,
        cells: extent.cells,
        vertex_count: Some(extent.vertex_count),
        suspect: extent.suspect,
        content: Content::Deleted,
        others: Default::default(),
    }
}

fn tell(lie: Lie, envelope: &mut Envelope, other: Envelope) {
    let [west, south, east, north] = envelope.bbox.unwrap().to_array();
    match lie {
        Lie::None => {}
        Lie::LargerBox => {
            envelope.bbox = Bbox::new(-180.0, south, 180.0, north).ok();
            envelope.cells = None;
        }
        Lie::SmallerBox => envelope.bbox = Bbox::new(west, south + 0.01, east, north).ok(),
        Lie::NoBox => (envelope.bbox, envelope.cells) = (None, None),
        Lie::OtherCells => envelope.cells = other.cells,
        Lie::VertexCount => envelope.vertex_count = Some(1),
        Lie::Suspect => envelope.suspect = true,
    }
}

fn bytes_of(body: &str) -> BodyBytes {
    BodyBytes::Inline(body.to_owned().into())
}

fn outcome_of(result: Result<Option<ChangeKind>, Fault>) -> Outcome {
    match result.map_err(|fault| fault.kind)? {
        Some(ChangeKind::Upsert(state)) => Ok(Some((state.extent, state.areas))),
        _ => Ok(None),
    }
}

/// Searches the whole cover for each position.
struct CoverSearch(Cover, bool);

impl Visitor for CoverSearch {
    fn position(&mut self, Position { x, y, .. }: Position) {
        let near = TOLERANCE_DEGREES;
        self.1 &= [x, x - 360.0, x + 360.0]
            .into_iter()
            .any(|x| self.0.meets([x - near, y - near, x + near, y + near]));
    }
}

/// Checks a body with one scan for each question, and position by position.
fn examine_slowly(envelope: &Envelope, body: &str, areas: &Arc<AreaSet>) -> Outcome {
    // The scanner finds no runs in this text.
    let body = body.replace('[', "[  ");
    let crs = BodyCrs::IgnoredMember;
    let options = options_for(crs);
    let measurement = measure(body.as_bytes(), &options).unwrap();

    let cover = envelope.cells.as_ref().and(envelope.cover().ok().flatten());
    let is_in_cells = cover.is_none_or(|cover| {
        let mut search = CoverSearch(cover, true);
        reproject::scan(body.as_bytes(), &options.scan, &mut search).unwrap();
        search.1
    });
    check_extent(
        envelope,
        &measurement.0,
        is_in_cells,
        body.as_bytes(),
        &options,
    )
    .map_err(|fault| fault.kind)?;

    let declared = if envelope.suspect {
        None
    } else {
        envelope.bbox
    };
    outcome_of(locate(bytes_of(&body), crs, measurement, declared, areas))
}

fn centres() -> impl Strategy<Value = [f64; 2]> {
    let longitudes = prop_oneof![-170.0..170.0, 174.0..184.0, -184.0..-174.0];
    let latitudes = prop_oneof![2 => -80.0..80.0, 1 => 85.0..89.0, 1 => -89.0..-85.0];
    (longitudes, latitudes).prop_map(|(x, y)| [x, y])
}

fn seams() -> impl Strategy<Value = Seam> {
    prop::sample::select(&[Seam::Beyond, Seam::Clamped, Seam::Wrapped][..])
}

fn lies() -> impl Strategy<Value = Lie> {
    const LIES: &[Lie] = &[
        Lie::LargerBox,
        Lie::SmallerBox,
        Lie::NoBox,
        Lie::OtherCells,
        Lie::VertexCount,
        Lie::Suspect,
    ];
    prop_oneof![Just(Lie::None), prop::sample::select(LIES)]
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: 600,
        rng_seed: RngSeed::Fixed(1),
        max_shrink_iters: 0,
        failure_persistence: None,
        ..ProptestConfig::default()
    })]

    #[test]
    fn one_scan_finds_what_separate_scans_of_single_positions_find(
        centre in centres(),
        corners in 8_u32..900,
        (seam, seam_of_areas) in (seams(), seams()),
        as_lines in prop::bool::weighted(0.25),
        crosses in any::<bool>(),
        lie in lies(),
        places in prop::collection::vec((-6.0..6.0, -6.0..6.0, prop_oneof![0.02..0.2, 0.2..2.0]), 1..60),
    ) {
        let [x, y] = centre;
        let crs = BodyCrs::IgnoredMember;
        let long_edges = if crosses { LongEdges::Cross } else { LongEdges::Suspect };
        let body = text_of(&country(centre, corners, seam), as_lines);
        let other = text_of(&country([x + 0.1, y], corners, seam), as_lines);
        let mut envelope = envelope_of(&body, crs, long_edges);
        tell(lie, &mut envelope, envelope_of(&other, crs, long_edges));

        let areas = places.iter().enumerate().map(|(number, &(east, north, size))| {
            area(number, [x + east, y + north], size, seam_of_areas)
        });
        let areas = Arc::new(AreaSet::new(areas.collect()));

        let outcome = outcome_of(examine(&envelope, crs, bytes_of(&body), &areas));
        prop_assert_eq!(outcome, examine_slowly(&envelope, &body, &areas));
    }
}

#[test]
fn a_long_edge_in_a_run_that_is_far_from_the_areas_is_ambiguous_nevertheless() {
    let line = "[[0,0],[1,0],[2,0],[100,0],[-100,0],[3,0],[4,0],[5,0],[6,0]]";
    let body = format!(r#"{{"type":"MultiLineString","coordinates":[{line},[[0,9],[1,9]]]}}"#);
    let areas = AreaSet::new(vec![area(0, [50.0, 4.0], 1.0, Seam::Beyond)]);
    let options = options_for(BodyCrs::IgnoredMember).scan;
    let met_areas = refine_around(None, body.as_bytes(), &Bbox::WORLD, areas.all(), &options);
    assert_eq!(met_areas, Ok([0].into()));
}

#[test]
#[cfg(debug_assertions)]
fn a_usual_body_is_scanned_once() {
    use geoclaim_geometry::{extent::SCANS, geojson::Epsg};

    let polygons = country([10.0, 50.0], 500, Seam::Beyond);
    let in_degrees = text_of(&polygons, false);
    let projected = r#"{"type":"LineString","coordinates":[[1.0e6,6.0e6],[1.5e6,6.5e6]]}"#;
    // The first area cuts each body, and the second is in the hole.
    let areas = Arc::new(AreaSet::new(vec![
        area(0, [12.0, 49.0], 3.0, Seam::Beyond),
        area(1, [10.0, 50.0], 0.1, Seam::Beyond),
    ]));

    for (body, crs) in [
        (&in_degrees[..], BodyCrs::IgnoredMember),
        (projected, BodyCrs::Epsg(Epsg(3857))),
    ] {
        let envelope = envelope_of(body, crs, LongEdges::Suspect);
        assert!(envelope.cells.is_some());

        SCANS.set(0);
        let outcome = outcome_of(examine(&envelope, crs, bytes_of(body), &areas));
        assert_eq!(SCANS.get(), 1);
        assert_eq!(outcome.unwrap().unwrap().1, [Arc::from("0")]);
    }
}
