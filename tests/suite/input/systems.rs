//! Reference systems of features and of areas.

use std::io::Write as _;

use super::*;

/// The old observatory of Bern in EPSG:2056, and a box of 20 m around the place that PROJ gives it.
const BERN: ([f64; 2], &str) = ([2_600_000.0, 1_200_000.0], "7.4385,46.951,7.4388,46.9512");

fn named(name: &str) -> String {
    json!({"type": "name", "properties": {"name": name}}).to_string()
}

fn ids_in(site: &Site, aoi: &str) -> Vec<String> {
    run(
        site,
        0,
        &["consume", "--aoi", aoi, "--sink", "c.gpkg", "-e"],
        &[],
    );
    column(site, "feature_id")
}

#[test]
fn accepted_codes_are_within_ten_metres_of_proj() {
    // Each was once far off, or is near the limit. `tests/long/epsg-codes check` compares all codes.
    let known = "5174,2097,5683,3399,3397,3168,4120,3844,2039,5513,2065,5514,23030,3003,9377";
    if let Some(output) = script(
        &Site::local(),
        "epsg/check.py",
        &["--every=60", "--also", known],
    ) {
        println!("{output}");
    }
}

#[test]
fn a_system_that_would_be_far_off_is_refused_with_the_command_that_transforms_it() {
    let site = Site::local();
    for code in ["EPSG:4807", "EPSG:4267", "EPSG:27200"] {
        let run = site.run(2, &format!("publish - --crs {code}"), "");
        assert_says(&run, &[&format!("ogr2ogr -s_srs {code} -t_srs EPSG:4326")]);
        let file = collection(&format!(r#""crs":{},"#, named(code)), &points(0..3), "");
        let run = site.run(1, "publish -", &file);
        assert_eq!(run.stderr.matches("ogr2ogr -t_srs EPSG:4326").count(), 1);
    }
    assert_eq!(site.records(), 0);
}

#[test]
fn a_file_that_names_its_system_needs_no_option() {
    let site = Site::local();
    let members = [
        named("urn:ogc:def:crs,crs:EPSG::2056,crs:EPSG::5728"),
        named("CH1903+ / LV95"),
        r#"{"type":"EPSG","properties":{"code":"2056"}}"#.to_owned(),
        r#""http://www.opengis.net/def/crs/EPSG/0/2056""#.to_owned(),
    ];
    let mut texts = Vec::new();
    for (first, crs) in (0_u32..).step_by(4).zip(members) {
        let bern = |id: u32| point(first + id, BERN.0);
        texts.extend([
            collection(&format!(r#""crs":{crs},"#), &[bern(0)], ""),
            collection("", &[bern(1)], &format!(r#","crs":{crs}"#)),
            bern(2).replace(r#""geometry":"#, &format!(r#""crs":{crs},"geometry":"#)),
            bern(3).replace(
                r#""coordinates":"#,
                &format!(r#""crs":{crs},"coordinates":"#),
            ),
        ]);
    }
    let mercator = format!(r#""crs":{},"#, named("EPSG:102100"));
    texts.push(collection(
        &mercator,
        &[point(16, [828_064.8, 5_934_093.2])],
        "",
    ));
    texts.push(point(17, [7.4386, 46.9511]));
    site.run(0, "publish -", &texts.join("\n"));
    assert_eq!(ids_in(&site, BERN.1).len(), 18);
}

#[test]
fn the_option_wins_over_an_unknown_name_and_on_request_over_any() {
    let site = Site::local();
    let file = |id, name| {
        collection(
            &format!(r#""crs":{},"#, named(name)),
            &[point(id, BERN.0)],
            "",
        )
    };
    let run = site.run(1, "publish -", &file(1, "IGNF:SWISS"));
    assert_says(
        &run,
        &["unknown reference system \"IGNF:SWISS\"", "(--crs)"],
    );
    site.run(0, "publish - --crs EPSG:2056", &file(1, "IGNF:SWISS"));
    let run = site.run(1, "publish - --crs EPSG:2056", &file(2, "EPSG:21781"));
    assert_says(&run, &["is not EPSG:2056", "(--ignore-crs)"]);
    site.run(
        0,
        "publish - --crs EPSG:2056 --ignore-crs",
        &file(2, "EPSG:21781"),
    );
    assert_says(
        &site.run(1, "publish - --crs EPSG:4326", &file(3, "EPSG:2056")),
        &["is not EPSG:4326"],
    );
    assert_eq!(ids_in(&site, BERN.1), ["1", "2"]);
}

#[test]
fn a_crs_after_megabytes_of_features_applies_to_them() {
    // In CH1903, which is 160 m off here. Its coordinates are valid in WGS 84, too.
    let bern = |id| {
        point(id, [7.43958, 46.95241]).replace("{}", &json!({"a": "x".repeat(1 << 19)}).to_string())
    };
    let late = format!(r#","crs":{}"#, named("EPSG:4149"));
    let text = collection("", &[bern(1), bern(2), bern(3), bern(4)], &late);
    let mut gzip = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
    gzip.write_all(text.as_bytes()).unwrap();
    for content in [text.clone().into_bytes(), gzip.finish().unwrap()] {
        let site = Site::local();
        write(&site, "late", content);
        assert_says(&site.run(0, "publish late", ""), &["published 4 of 4"]);
        assert_eq!(ids_in(&site, BERN.1).len(), 4);
    }

    let site = Site::local();
    let run = site.run(1, "publish -", &text);
    assert_says(
        &run,
        &[
            "4 features were read as EPSG:4326",
            "they are in EPSG:4149",
            "publish them again",
        ],
    );
    site.run(0, "publish - --crs EPSG:4149", &text);
    assert_eq!(ids_in(&site, BERN.1).len(), 4);
}

#[test]
fn degrees_in_a_projected_system_are_refused_or_named() {
    let site = Site::local();
    let run = site.run(1, "publish - --crs EPSG:25832", &points(0..2).join("\n"));
    assert_says(
        &run,
        &["published 0 of 2", "the coordinates look like degrees"],
    );
    let own = points(0..1)[0].replace(r#""geometry""#, r#""crs":"EPSG:25832","geometry""#);
    assert_says(
        &site.run(1, "publish -", &own),
        &["look like degrees", "(--ignore-crs)"],
    );
    // Here, they are valid places in the Gulf of Guinea.
    let run = site.run(0, "publish - --crs EPSG:3857", &points(0..2).join("\n"));
    assert_says(
        &run,
        &["warning: 2 features in EPSG:3857 with coordinates that look like degrees"],
    );
}

#[test]
fn a_file_of_areas_can_have_its_own_system() {
    let site = Site::local();
    site.run(
        0,
        "publish -",
        &[point(1, [7.4386, 46.9511]), point(2, [7.4391, 46.9511])].join("\n"),
    );
    let [x, y] = BERN.0;
    let ring = [
        [x - 20.0, y - 20.0],
        [x + 20.0, y - 20.0],
        [x, y + 20.0],
        [x - 20.0, y - 20.0],
    ];
    let area = feature(
        1,
        "{}",
        &json!({"type": "Polygon", "coordinates": [ring]}).to_string(),
    );
    write(
        &site,
        "area.json",
        collection("", &[area], &format!(r#","crs":{}"#, named("EPSG:2056"))),
    );
    assert_eq!(ids_in(&site, "area.json"), ["1"]);
}

#[tokio::test]
async fn what_a_release_has_published_in_such_systems_is_still_applied() {
    use geoclaim_common::stream::{EnvelopeWriter as _, OutgoingRecord};

    let site = Site::local();
    site.run(0, "publish -", &point(0, [0.0, 0.0]));
    // The boxes of that release: 378 m off, and in a system that is refused now.
    for (id, crs, written, [x, y]) in [
        (
            1,
            "EPSG:5174",
            [199_927.927, 293_827.493],
            [127.002_089, 36.142_056],
        ),
        (2, "EPSG:4230", [8.5, 47.4], [8.498_84, 47.399_15]),
    ] {
        let bbox = json!([x - 1e-4, y - 1e-4, x + 1e-4, y + 1e-4]);
        let body = point(id, written);
        let value = format!(
            r#"{{"event_id":"e{id}","feature_id":"{id}","crs":"{crs}","bbox":{bbox},"geojson":{body}}}"#
        );
        let record = OutgoingRecord {
            key: Some(id.to_string().into()),
            value: Some(value.into()),
            headers: Vec::new(),
        };
        site.file_topic()
            .writer()
            .unwrap()
            .send(record)
            .await
            .acknowledged()
            .await
            .unwrap();
    }
    assert_eq!(copied(&site), ["0", "1", "2"]);
    assert_eq!(
        ids_in(&site, "126.9999,36.1449,127.0001,36.1451"),
        [] as [&str; 0]
    );
    site.run(
        0,
        "publish - --crs EPSG:5174",
        &point(1, [199_927.927, 293_827.493]),
    );
    assert_eq!(ids_in(&site, "126.9999,36.1449,127.0001,36.1451"), ["1"]);
}
