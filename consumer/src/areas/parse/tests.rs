use super::*;

fn ids(text: &str) -> Vec<(String, usize)> {
    parse_areas(text.as_bytes())
        .unwrap()
        .into_iter()
        .map(|area| (area.id.to_string(), area.polygons.len()))
        .collect()
}

fn error(text: &str) -> String {
    parse_areas(text.as_bytes()).unwrap_err().to_string()
}

#[test]
fn areas_come_in_any_usual_form() {
    let polygon = r#"{"type":"Polygon","coordinates":[[[0,0],[1,0],[1,1],[0,0]]]}"#;
    assert_eq!(ids(polygon), [("1".into(), 1)]);
    assert_eq!(ids("[170,-20,-170,-15]"), [("1".into(), 2)]);
    assert_eq!(
        ids("[[0,0,1,1],[2,2,3,3]]"),
        [("1".into(), 1), ("2".into(), 1)]
    );
    assert_eq!(ids("[170,-20,190,-15]"), [("1".into(), 2)]);
    let features = format!(
        r#"{{"type":"FeatureCollection","features":[
        {{"type":"Feature","id":7,"geometry":{polygon},"properties":null}},
        {{"type":"Feature","properties":{{"name":"b"}},"geometry":null,"bbox":[1,2,3,4]}},
        {{"type":"Feature","id":7,"geometry":{polygon}}}]}}"#
    );
    assert_eq!(ids(&features), [("7".into(), 2), ("b".into(), 1)]);
    assert_eq!(
        ids(&format!("{polygon}\n{polygon}\n")),
        [("1".into(), 1), ("2".into(), 1)]
    );
    assert_eq!(ids(r#"{"id":"x","bbox":[1,2,3,4]}"#), [("x".into(), 1)]);
}

#[test]
fn an_area_that_is_no_good_is_named() {
    assert!(error("[[0,0,1,1],{}]").contains("2: the area has neither"));
    assert!(error(r#"{"type":"FeatureCollection","features":[]}"#).contains("no areas"));
    assert!(
        error(r#"{"type":"Feature","id":"p","geometry":{"type":"Point","coordinates":[1,2]}}"#)
            .starts_with("p: a point or line needs a distance")
    );

    for (metres, problem) in [
        ("0", "a point or line needs a distance"),
        ("\"\"", "a point or line needs a distance"),
        ("\"-5\"", "invalid distance of -5"),
        ("\"5 km\"", "radius_m is \"5 km\""),
        ("\"NaN\"", "radius_m is \"NaN\""),
        ("true", "radius_m is true"),
        ("2e6", "invalid distance of 2000000"),
        ("\"wide\"", "radius_m is \"wide\""),
    ] {
        let point = format!(
            r#"{{"type":"Feature","id":"p","properties":{{"radius_m":{metres}}},"geometry":{{"type":"Point","coordinates":[1,2]}}}}"#
        );
        assert!(
            error(&point).starts_with(&format!("p: {problem}")),
            "{}",
            error(&point)
        );
    }

    assert!(
        error(r#"{"type":"Feature","id":"q","bbox":[1,2,3],"geometry":null}"#)
            .starts_with("q: a box has 4 numbers")
    );
    assert!(
        error(r#"{"type":"Feature","id":"r","bbox":[1,92,3,94],"geometry":null}"#)
            .starts_with("r: invalid bbox [1, 92")
    );

    let wide = r#"{"type":"Feature","id":"s","geometry":{"type":"Polygon","coordinates":[[[179,0],[-179,0],[-179,1],[179,0]]]}}"#;
    assert!(
        error(wide).starts_with("s: the edge from longitude"),
        "{}",
        error(wide)
    );
    assert!(error("{\"type\":").contains("the file"));

    let swiss = r#"{"type":"name","properties":{"name":"urn:ogc:def:crs:EPSG::2056"}}"#;
    let collection = format!(
        r#"{{"type":"FeatureCollection","crs":{swiss},"features":[{{"type":"Feature","id":"t","bbox":[1,2,3,4],"geometry":null}}]}}"#
    );
    assert!(
        error(&collection).contains("a bbox is an area only in WGS 84"),
        "{}",
        error(&collection)
    );
    assert_eq!(
        ids(&collection.replace("EPSG::2056", "OGC:1.3:CRS84")),
        [("t".into(), 1)]
    );
}

#[test]
fn points_have_a_radius_and_lines_a_buffer_on_either_side_of_the_antimeridian() {
    let with = |geometry: &str| {
        format!(
            r#"{{"type":"Feature","id":"a","properties":{{"buffer_m":50000}},"geometry":{geometry}}}"#
        )
    };
    assert_eq!(
        ids(&with(r#"{"type":"Point","coordinates":[8.5,47.4]}"#)),
        [("a".into(), 1)]
    );
    assert_eq!(
        ids(&with(r#"{"type":"Point","coordinates":[179.9,47.4]}"#)),
        [("a".into(), 2)]
    );
    assert_eq!(
        ids(&with(
            r#"{"type":"LineString","coordinates":[[1,1],[2,2],[3,1]]}"#
        )),
        [("a".into(), 2)]
    );
    let polygon = r#"{"type":"Polygon","coordinates":[[[0,0],[1,0],[1,1],[0,0]]]}"#;
    assert_eq!(
        ids(&with(polygon)),
        [("a".into(), 4)],
        "the polygon and one buffer for each of its 3 sides"
    );
}

#[test]
fn a_box_with_a_distance_is_wider_on_all_sides() {
    let areas =
        parse_areas(br#"{"id":"a","bbox":[179,0,-179,1],"properties":{"radius_m":200000}}"#)
            .unwrap();
    let index = crate::areas::AreaIndex::new(areas);
    let meets = |x: f64, y: f64| index.meets(&Bbox::new(x, y, x, y).unwrap());
    for (x, y) in [(177.5, 0.5), (-177.5, 0.5), (180.0, -1.5), (-180.0, 2.5)] {
        assert!(meets(x, y), "[{x}, {y}]");
    }
    assert!(!meets(176.0, 0.5) && !meets(180.0, 3.0));
}

#[test]
fn deep_nesting_is_an_error_and_no_overflow() {
    let polygon = r#"{"type":"Polygon","coordinates":[[[0,0],[1,0],[1,1],[0,0]]]}"#;
    for levels in [18, 1_000, 100_000] {
        let lists = format!("{}{}", "[".repeat(levels), "]".repeat(levels));
        assert!(error(&lists).contains("nested deeper than 16"), "{levels}");
    }
    let nested = |levels: usize| {
        let open = r#"{"type":"FeatureCollection","features":["#.repeat(levels);
        format!("{open}{polygon}{}", "]}".repeat(levels))
    };
    assert_eq!(ids(&nested(16)).len(), 1);
    assert!(error(&nested(20_000)).contains("nested deeper than 16"));
}

#[test]
fn a_box_on_the_command_line_is_four_numbers() {
    assert_eq!(
        parse_box("170,-20,-170,-15")
            .unwrap()
            .unwrap()
            .polygons
            .len(),
        2
    );
    assert!(parse_box("areas.geojson").is_none());
    assert!(parse_box("1,2,3,99").unwrap().is_err());
}

#[test]
fn a_collection_whose_features_are_null_has_no_areas() {
    let empty = r#"{"type":"FeatureCollection","features":null}"#;
    assert!(error(empty).contains("no areas"));

    let areas = parse_areas(format!("{empty} [0,0,1,1]").as_bytes()).unwrap();
    assert_eq!(areas.len(), 1);
}

#[test]
fn a_rounding_error_at_the_antimeridian_is_corrected_only_in_a_ring_that_needs_it() {
    let polygon = |ring| format!(r#"{{"type":"Polygon","coordinates":[{ring}]}}"#);
    let longitudes = |ring| -> Vec<f64> {
        let areas = parse_areas(polygon(ring).as_bytes()).unwrap();
        let exterior = areas[0].polygons[0].exterior();
        exterior.coords().map(|point| point.x).collect()
    };

    let band = "[[-179.9999999,0],[180.0000001,0],[180,5],[-180,5]]";
    assert_eq!(longitudes(band), [-180.0, 180.0, 180.0, -180.0, -180.0]);

    let island = "[[170,0],[179.9999999,0],[170,5]]";
    assert_eq!(longitudes(island), [170.0, 179.999_999_9, 170.0, 170.0]);

    let strait = "[[179.99997,0],[-179.99997,0],[-179.99997,5],[179.99997,5]]";
    assert!(error(&polygon(strait)).contains("from longitude 179.99997 to -179.99997"));
}
