//! Tests of the maps in a real browser: the report of `geoclaim demo`, and the live map of
//! `geoclaim watch`.

use std::{path::Path, process::Command};

use geoclaim_common::{
    kafka::{KafkaSettings, KafkaWriter},
    stream::{EnvelopeWriter as _, OutgoingRecord},
};
use geoclaim_tests::{
    binary,
    components::{axe, playwright, ports, require, workspace},
    sample::{feature, lines, point},
};
use serde_json::{Value, json};

use crate::support::Components;

/// Runs a script of `tests/browser`, and returns what it prints. Screenshots go to
/// `target/screenshots`.
fn browse(script: &str, args: &[&Path]) -> Value {
    let screenshots = workspace().join("target/screenshots");
    std::fs::create_dir_all(&screenshots).unwrap();
    let run = Command::new("node")
        .arg(workspace().join("tests/browser").join(script))
        .args(args)
        .arg(&screenshots)
        .output()
        .unwrap();
    let complaints = String::from_utf8_lossy(&run.stderr);
    assert!(run.status.success(), "{complaints}");
    serde_json::from_slice(&run.stdout).unwrap()
}

/// Checks that a page works at each size without errors, and loads nothing from other hosts.
fn assert_sound(page: &Value, host: &str) {
    for nothing in ["errors", "wider_than_screen"] {
        assert_eq!(page[nothing], json!([]), "{nothing}: {page}");
    }
    for request in page["requests"].as_array().unwrap() {
        let request = request.as_str().unwrap();
        assert!(
            request.starts_with(host) || request == "data:,",
            "{request}"
        );
    }
}

#[test]
fn the_report_shows_every_feature_and_asks_no_other_host() {
    let Some(playwright) = require("browser", playwright()) else {
        return;
    };
    let folder = tempfile::tempdir().unwrap();
    let run = binary::run_in(&["demo", "--report", "json"], &[], b"", Some(folder.path()));
    assert_eq!(run.code(), 0, "{}", run.stderr);
    let report = run.report();
    let map = folder.path().join("geoclaim-demo/map.html");
    let page = browse("report.mjs", &[&playwright, &map]);
    assert_eq!(page["rows"], report["publish"]["published"], "{page}");
    assert_eq!(page["inside"], report["consume"]["applied"], "{page}");
    assert_eq!(page["areas"], 6, "{page}");
    for works in ["draws_features", "draws_areas", "keyboard"] {
        assert_eq!(page[works], true, "{works}: {page}");
    }
    let heading = page["heading"].as_str().unwrap();
    assert!(heading.ends_with("were not downloaded"), "{heading}");
    assert_sound(&page, "file://");
}

#[test]
fn a_hostile_name_is_text() {
    let Some(playwright) = require("browser", playwright()) else {
        return;
    };
    let folder = tempfile::tempdir().unwrap();
    let name = r#"<img src=x onerror=\"document.title='broken'\">"#;
    let feature = format!(
        r#"{{"type":"Feature","properties":{{"name":"{name}"}},"geometry":{{"type":"Polygon","coordinates":[[[178,-20],[-178,-20],[-178,-15],[178,-15],[178,-20]]]}}}}"#
    );
    std::fs::write(folder.path().join("one.geojson"), feature).unwrap();
    let run = binary::run_in(
        &["demo", "one.geojson", "--aoi=170,-30,-170,0"],
        &[],
        b"",
        Some(folder.path()),
    );
    assert_eq!(run.code(), 0, "{}", run.stderr);
    let map = folder.path().join("geoclaim-demo/map.html");
    let page = browse("report.mjs", &[&playwright, &map]);
    assert_eq!(
        (&page["images"], &page["rows"]),
        (&json!(0), &json!(1)),
        "{page}"
    );
    assert_sound(&page, "file://");
}

/// Areas for the live map. The second one crosses the antimeridian.
const AREAS: &str = r#"{"type":"FeatureCollection","features":[
{"type":"Feature","id":"europe","bbox":[-10,36,30,60],"geometry":null},
{"type":"Feature","id":"fiji","bbox":[170,-30,-170,0],"geometry":null}]}"#;

const HOSTILE_ID: &str = "<img src=x onerror=\"document.title='broken'\">";

#[test]
fn the_live_map_counts_all_envelopes_and_draws_their_bodies() {
    let tools = require("browser", playwright()).zip(require("axe-core", axe()));
    let (Some((playwright, axe)), Some(real)) = (tools, Components::get()) else {
        return;
    };
    let place = real.place("live", 3);
    let folder = tempfile::tempdir().unwrap();
    let run = |args: &[&str], input: &str| {
        binary::run_in(args, &place.env, input.as_bytes(), Some(folder.path()))
    };
    std::fs::write(folder.path().join("areas.geojson"), AREAS).unwrap();

    let ring = "[[178,-20],[-178,-20],[-178,-15],[178,-15],[178,-20]]";
    let wrapped = format!(r#"{{"type":"Polygon","coordinates":[{ring}]}}"#);
    let mut features: Vec<String> = (0..300)
        .map(|n| {
            let x = f64::from(n * 7 % 360) - 180.0;
            let y = f64::from(n * 11 % 160) - 80.0;
            point(&format!("point-{n}"), x, y)
        })
        .collect();
    features.push(feature("wrapped", &wrapped));
    features.push(feature(
        &HOSTILE_ID.replace('"', "\\\""),
        r#"{"type":"Point","coordinates":[2,48]}"#,
    ));
    features.push(feature("stored", &large_square(10.0, 50.0)));
    features.push(feature("not-needed", &large_square(-100.0, 40.0)));
    let publish = ["publish", "-", "--long-edges", "suspect"];
    let published = run(&publish, &lines(&features));
    assert_eq!(published.code(), 0, "{}", published.stderr);
    write_broken(real.kafka.bootstrap(), &place.name);
    let consume = [
        "consume",
        "--aoi",
        "areas.geojson",
        "-e",
        "--sink",
        "x.gpkg",
        "--report",
        "json",
    ];
    let consumed = run(&consume, "").report();
    assert_eq!(consumed["dead_lettered"], 1, "{consumed}");

    let port = ports::free(1).unwrap()[0].to_string();
    let watch = ["watch", "--aoi", "areas.geojson", "--listen", &port];
    let mut watching = binary::start(&watch, &place.env, Some(folder.path()));
    let url = format!("http://127.0.0.1:{port}/");
    watching.wait_until("the map is served", || watching.stderr().contains(&url));
    let total = (features.len() + 1).to_string();
    let page = browse(
        "live.mjs",
        &[&playwright, &axe, Path::new(&url), Path::new(&total)],
    );
    watching.signal("INT");
    assert_eq!(watching.wait().code(), 0);

    assert_sound(&page, &url);
    assert_eq!(page["serious"], json!([]), "{page}");
    let applied = consumed["applied"].as_u64().unwrap();
    let counts = json!({
        "discarded": total.parse::<u64>().unwrap() - applied - 1,
        "inline": 0, "fetched": 0, "applied": applied, "left": 0, "dead": 1
    });
    assert_eq!(page["counts"], counts, "{page}");
    for works in ["draws_applied", "wrapped_area", "keyboard", "link"] {
        assert_eq!(page[works], true, "{works}: {page}");
    }
    assert_eq!(page["images"], 0, "{page}");
    assert!(
        page["letter"].as_str().unwrap().contains("malformed"),
        "{page}"
    );
    let copied = page["copied"].as_str().unwrap();
    assert!(
        copied.contains("geoclaim redrive") && copied.contains(&place.name),
        "{copied}"
    );
    assert!(
        page["clicked"]["details"]
            .as_str()
            .unwrap()
            .contains("europe"),
        "{page}"
    );
    println!(
        "milliseconds from a click to the details, and to the drawn body: {}",
        page["clicked"]["milliseconds"]
    );
}

/// Returns a polygon with so many positions that its body goes to the store.
fn large_square(west: f64, south: f64) -> String {
    let step = |n: u32| f64::from(n) / 10_000.0;
    let bottom = (0..20_000).map(|n| [west + step(n), south]);
    let top = (0..=20_000).rev().map(|n| [west + step(n), south + 2.0]);
    let ring: Vec<[f64; 2]> = bottom.chain(top).chain([[west, south]]).collect();
    format!(r#"{{"type":"Polygon","coordinates":[{ring:?}]}}"#)
}

/// Writes a record that is no envelope.
fn write_broken(brokers: &str, topic: &str) {
    let record = OutgoingRecord {
        key: Some("broken".into()),
        value: Some("{\"cover\":".into()),
        headers: Vec::new(),
    };
    let written = async {
        let sink = KafkaWriter::open(&KafkaSettings::new(brokers), topic, 1 << 20)?;
        sink.send(record).await.acknowledged().await
    };
    tokio::runtime::Runtime::new()
        .unwrap()
        .block_on(written)
        .unwrap();
}
