use super::{writer::DEPTH, *};

fn hex(text: &str) -> Vec<u8> {
    let digits = text.as_bytes().chunks(2);
    digits
        .map(|pair| u8::from_str_radix(std::str::from_utf8(pair).unwrap(), 16).unwrap())
        .collect()
}

#[test]
fn geometries_of_postgis_become_geojson() {
    // Made by ST_AsEWKB of PostGIS.
    for (ewkb, geojson, crs) in [
        (
            "0101000020E6100000000000000000F03F0000000000000040",
            r#"{"type":"Point","coordinates":[1,2]}"#,
            None,
        ),
        (
            "01010000A0080800000000000000000440000000000000F0BF0000000000001840",
            r#"{"type":"Point","coordinates":[2.5,-1,6]}"#,
            Some("EPSG:2056"),
        ),
        (
            "0106000000010000000103000000010000000400000000000000000000000000000000000000000000000000F03F00000000000000000000000000000000000000000000F03F00000000000000000000000000000000",
            r#"{"type":"MultiPolygon","coordinates":[[[[0,0],[1,0],[0,1],[0,0]]]]}"#,
            None,
        ),
        (
            "0107000000010000000101000000000000000000F03F000000000000F03F",
            r#"{"type":"GeometryCollection","geometries":[{"type":"Point","coordinates":[1,1]}]}"#,
            None,
        ),
        (
            "0101000000000000000000F87F000000000000F87F",
            r#"{"type":"Point","coordinates":[]}"#,
            None,
        ),
    ] {
        let found = to_geojson(&hex(ewkb)).unwrap();
        let (found, epsg) = (found.geojson, found.crs);
        assert_eq!(
            (&*found, epsg.map(|epsg| epsg.to_string()).as_deref()),
            (geojson, crs)
        );
    }
}

#[test]
fn damaged_and_hostile_geometries_are_errors() {
    let nested = [&[1, 7, 0, 0, 0, 1, 0, 0, 0][..]; 5_000].concat();
    for (bytes, problem) in [
        (hex("01010000"), "ends too early"),
        (hex("0102000000FFFFFFFF"), "ends too early"),
        (hex("010800000000000000"), "such as a curve"),
        (
            hex("0101000000000000000000F03F000000000000F03F00"),
            "1 bytes follow",
        ),
        (nested, "nested too deeply"),
    ] {
        let found = to_geojson(&bytes).unwrap_err();
        assert!(found.contains(problem), "{found}");
    }
}

/// Returns little-endian WKB: the type, the counts, and then the ordinates.
fn wkb(kind: u32, counts: &[u32], ordinates: &[f64]) -> Vec<u8> {
    let mut bytes = vec![1];
    bytes.extend(
        [&[kind], counts]
            .concat()
            .iter()
            .flat_map(|number| number.to_le_bytes()),
    );
    bytes.extend(ordinates.iter().flat_map(|ordinate| ordinate.to_le_bytes()));
    bytes
}

#[test]
fn heights_stay_and_measures_go_in_each_dialect() {
    for (bytes, position) in [
        (wkb(1001, &[], &[1.0, 2.0, 3.0]), "[1,2,3]"),
        (wkb(2001, &[], &[1.0, 2.0, 4.0]), "[1,2]"),
        (wkb(3001, &[], &[1.0, 2.0, 3.0, 4.0]), "[1,2,3]"),
        (wkb(0x4000_0001, &[], &[1.0, 2.0, 4.0]), "[1,2]"),
        (wkb(0xc000_0001, &[], &[1.0, 2.0, 3.0, 4.0]), "[1,2,3]"),
        (hex("00000000013FF00000000000004000000000000000"), "[1,2]"),
        (
            hex("0020000001000010E63FF00000000000004000000000000000"),
            "[1,2]",
        ),
    ] {
        let expected = format!(r#"{{"type":"Point","coordinates":{position}}}"#);
        assert_eq!(to_geojson(&bytes).unwrap().geojson, expected);
    }
}

#[test]
fn members_parts_and_rings_are_separated() {
    let point = wkb(1, &[], &[1.0, 2.0]);
    let line = wkb(2, &[2], &[1.0, 2.0, 3.0, 4.0]);
    let polygon = wkb(3, &[2, 0, 0], &[]);
    let mut bytes = wkb(7, &[7], &[]);
    for (kind, part) in [(4, &point), (5, &line), (6, &polygon)] {
        bytes.extend([part.clone(), wkb(kind, &[2], &[]), part.repeat(2)].concat());
    }
    bytes.extend(wkb(7, &[0], &[]));
    let members = [
        r#"{"type":"Point","coordinates":[1,2]}"#,
        r#"{"type":"MultiPoint","coordinates":[[1,2],[1,2]]}"#,
        r#"{"type":"LineString","coordinates":[[1,2],[3,4]]}"#,
        r#"{"type":"MultiLineString","coordinates":[[[1,2],[3,4]],[[1,2],[3,4]]]}"#,
        r#"{"type":"Polygon","coordinates":[[],[]]}"#,
        r#"{"type":"MultiPolygon","coordinates":[[[],[]],[[],[]]]}"#,
        r#"{"type":"GeometryCollection","geometries":[]}"#,
    ]
    .join(",");
    let found = to_geojson(&bytes).unwrap();
    let expected = format!(r#"{{"type":"GeometryCollection","geometries":[{members}]}}"#);
    assert_eq!(found.geojson, expected);
    assert_eq!(found.bounds, Bbox::new(1.0, 2.0, 3.0, 4.0).ok());
}

#[test]
fn the_depth_counts_only_open_collections() {
    let empty = wkb(7, &[0], &[]);
    let nested = |depth: usize| [wkb(7, &[1], &[]).repeat(depth - 1), empty.clone()].concat();
    assert!(to_geojson(&nested(DEPTH)).is_ok());
    assert!(to_geojson(&nested(DEPTH + 1)).is_err());
    assert!(to_geojson(&[wkb(7, &[100], &[]), empty.repeat(100)].concat()).is_ok());
}

#[test]
fn types_that_geojson_lacks_are_refused() {
    for kind in (8..15).chain(18..100).chain([0]) {
        let problem = to_geojson(&wkb(kind, &[0], &[])).unwrap_err();
        assert!(problem.contains("WKB type"), "{kind}: {problem}");
    }
}

#[test]
fn a_count_beyond_the_input_is_an_error() {
    for kind in 2..=7 {
        let problem = to_geojson(&wkb(kind, &[u32::MAX], &[])).unwrap_err();
        assert_eq!(problem, "the geometry ends too early");
    }
}

#[test]
fn a_part_of_another_type_is_an_error() {
    for (kind, right, wrong) in [
        (4, wkb(1, &[], &[1.0, 2.0]), wkb(2, &[], &[1.0, 2.0])),
        (5, wkb(2, &[0], &[]), wkb(8, &[0], &[])),
        (6, wkb(3, &[1, 0], &[]), wkb(17, &[1, 0], &[])),
    ] {
        for parts in [[&*wrong, &*right], [&*right, &*wrong]] {
            let problem = to_geojson(&[wkb(kind, &[2], &[]), parts.concat()].concat()).unwrap_err();
            assert!(problem.contains("has a part of type"), "{problem}");
        }
    }
}

#[test]
fn a_number_has_the_bytes_of_display_or_of_json() {
    let mut bits = 1_u64;
    let random = std::iter::repeat_with(|| {
        bits = bits.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        let degrees = (bits >> 11) as f64 / 2_f64.powi(53) * 360.0 - 180.0;
        let single = f64::from(degrees as f32);
        let rounded = (degrees * 1e7).round() / 1e7;
        [
            degrees,
            single,
            single * 4_096.0,
            rounded,
            degrees / 1e5,
            f64::from_bits(bits),
        ]
    });
    let edges = [
        0.0,
        -0.0,
        5.0,
        1e-4,
        1e-5,
        1e15,
        1e16,
        999_999_999_999_999.9,
    ];
    for number in random
        .take(20_000)
        .flatten()
        .chain(edges)
        .filter(|it| it.is_finite())
    {
        let [plain, with_decimals] = [false, true].map(|has_decimals| {
            let mut text = String::new();
            writer::write_number(number, has_decimals, &mut text);
            text
        });
        assert_eq!(plain, number.to_string());
        assert_eq!(with_decimals, serde_json::to_string(&number).unwrap());
    }
}
