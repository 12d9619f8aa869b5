use geoclaim_geometry::extent::measure;
use proptest::prelude::*;
use serde_json::Value;

use super::{WholeArea, clip as clip_state};
use crate::{areas::parse_areas, resolve::BodyBytes, sink::FeatureState};

fn state(body: &str) -> FeatureState {
    let (extent, members) = measure(body.as_bytes(), &Default::default()).unwrap();
    FeatureState {
        areas: Vec::new(),
        areas_digest: Default::default(),
        area_set: Default::default(),
        clipped_to: None,
        is_cut: false,
        crs: Default::default(),
        body: BodyBytes::Inline(body.to_owned().into()),
        extent,
        members,
    }
}

fn clip(body: &str, area: &str) -> Result<String, String> {
    let area = WholeArea::new(parse_areas(area.as_bytes()).unwrap().remove(0).polygons);
    let state = state(body);
    let within = area.within(&state.extent.bbox.unwrap());
    let pieces = clip_state(&state, &within, None, u64::MAX).map_err(|why| why.to_string())?;
    Ok(pieces
        .iter()
        .map(|piece| std::str::from_utf8(piece).unwrap())
        .collect())
}

fn geometry(kind: &str, coordinates: &str) -> String {
    format!(r#"{{"type":"{kind}","coordinates":{coordinates}}}"#)
}

/// Normalises a geometry for comparisons: rotates rings to a fixed start, and sorts parts.
fn tidied(text: &str) -> String {
    fn tidy(value: &mut Value) {
        let Value::Array(items) = value else { return };
        let is_ring = items.len() > 3
            && items.iter().all(|at| at[0].is_number())
            && items.first() == items.last();
        if is_ring {
            items.pop();
            let least = (0..items.len())
                .min_by_key(|n| items[*n].to_string())
                .unwrap();
            items.rotate_left(least);
            items.push(items[0].clone());
        } else if !items[0].is_number() {
            items.iter_mut().for_each(tidy);
            items.sort_by_key(Value::to_string);
        }
    }
    let mut value: Value = serde_json::from_str(text).unwrap();
    let members = value.as_object_mut().unwrap();
    if let Some(coordinates) = members.get_mut("coordinates") {
        tidy(coordinates);
    }
    value.to_string()
}

const SQUARE: &str = "[[[0,0],[10,0],[10,10],[0,10],[0,0]]]";

#[test]
fn what_lies_within_is_kept_byte_for_byte_and_the_rest_is_cut() {
    let within = r#"{"type":"Feature","x":1,"id":7,"properties":{"a":"ä"},"geometry":{"type":"Point","coordinates":[1.50, 2,3]}}"#;
    assert_eq!(
        clip(within, "[0,0,10,10]").unwrap(),
        r#"{"type":"Feature","id":7,"properties":{"a":"ä"},"geometry":{"type":"Point","coordinates":[1.50, 2,3]},"x":1}"#
    );
    assert_eq!(
        clip(&geometry("Polygon", SQUARE), "[-1,-1,11,11]").unwrap(),
        geometry("Polygon", SQUARE)
    );

    let quarter = geometry(
        "Polygon",
        "[[[5.0,0.0],[10.0,0.0],[10.0,5.0],[5.0,5.0],[5.0,0.0]]]",
    );
    assert_eq!(
        tidied(&clip(&geometry("Polygon", SQUARE), "[5,-1,11,5]").unwrap()),
        tidied(&quarter)
    );

    assert_eq!(
        clip(
            &geometry("LineString", "[[0,0],[10,0],[10,10]]"),
            "[5,-1,20,5]"
        )
        .unwrap(),
        geometry("LineString", "[[5.0,0.0],[10.0,0.0],[10.0,5.0]]")
    );
    assert_eq!(
        clip(&geometry("MultiPoint", "[[0,0],[6,0],[7,1]]"), "[5,-1,7,5]").unwrap(),
        geometry("MultiPoint", "[[6.0,0.0],[7.0,1.0]]")
    );

    let touching = clip(&geometry("Polygon", SQUARE), "[10,10,12,12]").unwrap();
    assert_eq!(
        touching, r#"{"type":"GeometryCollection","geometries":[]}"#,
        "a body that touches the area only at a corner has an empty geometry"
    );
}

#[test]
fn what_crosses_the_antimeridian_is_cut_there_whatever_turn_it_is_written_in() {
    let east = geometry("Polygon", "[[[170,0],[190,0],[190,10],[170,10],[170,0]]]");
    let west = geometry(
        "Polygon",
        "[[[-190,0],[-170,0],[-170,10],[-190,10],[-190,0]]]",
    );
    let halves = r#"{"type":"MultiPolygon","coordinates":[[[[-180.0,0.0],[-175.0,0.0],[-175.0,5.0],[-180.0,5.0],[-180.0,0.0]]],[[[175.0,0.0],[180.0,0.0],[180.0,5.0],[175.0,5.0],[175.0,0.0]]]]}"#;
    for body in [east, west] {
        assert_eq!(
            tidied(&clip(&body, "[175,-5,-175,5]").unwrap()),
            tidied(halves)
        );
    }
    assert_eq!(
        clip(&geometry("Point", "[185,1]"), "[-180,0,-170,10]").unwrap(),
        geometry("Point", "[185,1]"),
        "a point within the area is copied unchanged"
    );
    assert_eq!(
        clip(&geometry("Point", "[180,1]"), "[-180,0,-170,10]").unwrap(),
        geometry("Point", "[-180.0,1.0]"),
        "180 and -180 are the same meridian"
    );
}

/// Checks that a line is cut at ±180 if the area crosses it in one piece.
#[test]
fn an_area_across_the_antimeridian_has_no_overlap_there() {
    let area = geometry(
        "Polygon",
        "[[[178,0],[180,-2],[182,0],[182,1],[180,2],[178,1],[178,0]]]",
    );
    let line = geometry("LineString", "[[179,0],[181,0],[183,0]]");
    let halves = geometry(
        "MultiLineString",
        "[[[179.0,0.0],[180.0,0.0]],[[-180.0,0.0],[-179.0,0.0],[-178.0,0.0]]]",
    );
    assert_eq!(tidied(&clip(&line, &area).unwrap()), tidied(&halves));
}

#[test]
fn collections_are_clipped_one_by_one() {
    let feature = |id: &str, geometry: &str| {
        format!(r#"{{"type":"Feature","id":"{id}","properties":null,"geometry":{geometry}}}"#)
    };
    let nested = format!(
        r#"{{"type":"GeometryCollection","geometries":[{},{}]}}"#,
        geometry("Point", "[1,1]"),
        geometry("Polygon", SQUARE)
    );
    let body = format!(
        r#"{{"type":"FeatureCollection","bbox":[0,0,10,10],"features":[{},{},{}]}}"#,
        feature("a", &nested),
        feature("b", &geometry("Point", "[9,9]")),
        feature("c", "null")
    );

    let clipped: Value = serde_json::from_str(&clip(&body, "[-1,-1,2,2]").unwrap()).unwrap();
    assert_eq!(
        (
            clipped["features"].as_array().unwrap().len(),
            &clipped["features"][0]["id"],
            clipped.get("bbox")
        ),
        (1, &"a".into(), None)
    );

    let members = &clipped["features"][0]["geometry"]["geometries"];
    assert_eq!(
        tidied(&members[0].to_string()),
        tidied(&geometry("Point", "[1.0,1.0]"))
    );
    assert_eq!(
        tidied(&members[1].to_string()),
        tidied(&geometry(
            "Polygon",
            "[[[0.0,0.0],[2.0,0.0],[2.0,2.0],[0.0,2.0],[0.0,0.0]]]"
        ))
    );
}

#[test]
fn what_nobody_can_clip_is_refused_with_the_reason() {
    let long = clip(
        &geometry("LineString", "[[-170,0],[170,0]]"),
        "[-180,-5,-100,5]",
    );
    assert!(long.unwrap_err().contains("its direction is ambiguous"));
}

/// Checks bodies that have a border, a corner or a diagonal in common with the area.
#[test]
fn a_common_border_leaves_no_slivers() {
    let polygon = |coordinates: &str| geometry("Polygon", coordinates);
    let clipped = |body: &str, area: &str| {
        let text = clip(&polygon(body), area).unwrap();
        tidied(&text.replace(".0", ""))
    };
    let inside = "[[[2,0],[3,3],[3,5],[2,0]]]";
    let area = polygon("[[[2,0],[3,5],[4,5],[2,0]]]");
    assert_eq!(clipped(inside, &area), tidied(&polygon(inside)));

    let nothing = r#"{"geometries":[],"type":"GeometryCollection"}"#;
    let beside = clip(
        &polygon("[[[5,5],[4,4],[2,3],[5,1],[5,5]]]"),
        &polygon("[[[5,5],[4,4],[0,2],[5,5]]]"),
    );
    assert_eq!(tidied(&beside.unwrap()), nothing);

    let area = polygon("[[[0,0],[4,0],[4,2],[0,6],[0,0]]]");
    let beyond = clip(&polygon("[[[4,2],[4,3],[3,3],[4,2]]]"), &area);
    assert_eq!(tidied(&beyond.unwrap()), nothing);

    let half = "[[[3,2],[4,2],[3,3],[3,2]]]";
    let square = "[[[3,2],[4,2],[4,3],[3,3],[3,2]]]";
    assert_eq!(clipped(square, &area), tidied(&polygon(half)));
}

#[test]
fn a_buffer_of_many_pieces_is_one_area() {
    let area = r#"{"type":"Feature","id":"l","properties":{"buffer_m":50000},"geometry":{"type":"LineString","coordinates":[[0,0],[5,5],[10,0]]}}"#;
    let text = clip(&geometry("Polygon", SQUARE), area).unwrap();
    let clipped: Value = serde_json::from_str(&text).unwrap();
    assert_eq!(clipped["type"], "Polygon", "{text}");
}

proptest! {
    /// Checks that the two halves of a cut triangle have the same total size as the triangle.
    #[test]
    fn the_parts_add_up(corners in proptest::collection::vec((-20_i32..200, -40_i32..40), 3), cut in -60_i32..200) {
        use geo::Area as _;
        let ring: Vec<[f64; 2]> = [0, 1, 2, 0].iter().map(|n| [f64::from(corners[*n].0), f64::from(corners[*n].1)]).collect();
        let body = geometry("Polygon", &serde_json::to_string(&[&ring]).unwrap());
        prop_assume!(!state(&body).extent.suspect);
        let size = |text: &str| -> f64 {
            let geometry: geojson::Geometry = text.parse().unwrap();
            geo::Geometry::try_from(geometry.value).unwrap().unsigned_area()
        };
        let cut = if cut > 179 { 0.5 } else { f64::from(cut) + 0.5 };
        let parts = [format!("[-180,-90,{cut},90]"), format!("[{cut},-90,180,90]")];
        let sizes: f64 = parts.iter().map(|part| size(&clip(&body, part).unwrap())).sum();
        let whole = size(&body);
        prop_assert!((sizes - whole).abs() <= 1e-4 * (1.0 + whole), "{} of {}", sizes, whole);
    }
}
