//! Tests of `consume --clip`: the sink has only the part of each feature in the areas, and clips it
//! again after the areas have changed.

use std::path::Path;

use geoclaim_tests::{
    binary,
    components::{Postgres, require},
    sample::feature,
};
use serde_json::Value;

use crate::support::Components;

/// Returns a feature with a circle of 40 degrees around the origin. It is long enough for a chunk
/// table.
fn circle() -> String {
    feature("circle", &crate::consume::partial_bodies::circle())
}

/// Consumes the local topic `d` with these areas.
fn consume(folder: &Path, sink: &str, flags: &[&str]) -> Value {
    let all = [
        "consume", "--local", "d", "-e", "--sink", sink, "--report", "json",
    ];
    let run = binary::run_in(&[&all[..], flags].concat(), &[], b"", Some(folder));
    assert_eq!(run.code(), 0, "{}", run.stderr);
    run.report()
}

const EAST: &str = "30,-10,50,10";
const WEST: &str = "-50,-10,-30,10";
const ALL: &str = "-60,-60,60,60";

/// Clips the circle to three areas in turn. `row` returns west, east and the digest of the areas.
fn clips_to_the_current_areas(sink: &str, row: impl Fn(&Path) -> (f64, f64, Option<String>)) {
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path();
    let published = ["publish", "--local", "d", "--encode", "zstd", "-"];
    let run = binary::run_in(&published, &[], circle().as_bytes(), Some(folder));
    assert_eq!(run.code(), 0, "{}", run.stderr);

    let report = consume(folder, sink, &["--aoi", EAST, "--clip"]);
    let counts = ["applied", "partly_fetched", "chunk_failures"].map(|name| report[name].as_u64());
    assert_eq!(counts, [Some(1), Some(1), Some(0)], "{report}");
    assert!(
        report["bytes_fetched"].as_u64().unwrap() < 150_000,
        "{report}"
    );
    let (west, east, first) = row(folder);
    assert_eq!((west, east), (30.0, 40.0));
    assert_eq!(first.as_ref().map(String::len), Some(16));

    // Read again with the same areas: nothing changes.
    let again = ["--aoi", EAST, "--clip", "--from-start"];
    assert_eq!(consume(folder, sink, &again)["duplicate"], 1);
    let other = consume(folder, sink, &["--aoi", WEST, "--clip", "--from-start"]);
    assert_eq!(other["applied"], 1, "{other}");
    let (west, east, second) = row(folder);
    assert_eq!((west, east), (-40.0, -30.0));
    assert!(second.is_some() && second != first);

    let whole = consume(folder, sink, &["--aoi", ALL, "--clip", "--from-start"]);
    assert_eq!(
        (&whole["applied"], &whole["partly_fetched"]),
        (&1.into(), &0.into())
    );
    assert_eq!(row(folder), (-40.0, 40.0, None));
}

#[test]
fn a_geopackage_has_the_part_in_the_current_areas() {
    clips_to_the_current_areas("gpkg:x.gpkg", |folder| {
        let connection = rusqlite::Connection::open(folder.join("x.gpkg")).unwrap();
        let row = "SELECT geom, clipped_to FROM features";
        let read = |row: &rusqlite::Row<'_>| Ok((row.get::<_, Vec<u8>>(0)?, row.get(1)?));
        let (geometry, clipped_to) = connection.query_row(row, [], read).unwrap();
        let side = |at: usize| f64::from_le_bytes(geometry[at..at + 8].try_into().unwrap());
        (side(8), side(16), clipped_to)
    });
}

#[test]
fn a_feature_that_only_touches_an_area_is_removed() {
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path();
    // The area ends at 50 degrees.
    for (west, rows) in [(49, 1), (50, 0)] {
        let ring = format!("[[{west},0],[60,0],[60,5],[{west},5],[{west},0]]");
        let square = feature(
            "square",
            &format!(r#"{{"type":"Polygon","coordinates":[{ring}]}}"#),
        );
        let published = ["publish", "--local", "d", "-"];
        let run = binary::run_in(&published, &[], square.as_bytes(), Some(folder));
        assert_eq!(run.code(), 0, "{}", run.stderr);
        consume(folder, "gpkg:x.gpkg", &["--aoi", EAST, "--clip"]);
        let connection = rusqlite::Connection::open(folder.join("x.gpkg")).unwrap();
        let count = "SELECT count(*) FROM features";
        let count: u32 = connection.query_row(count, [], |row| row.get(0)).unwrap();
        assert_eq!(count, rows);
    }
}

#[test]
fn postgis_has_the_part_in_the_current_areas() {
    let Some(cluster) = require("postgres", Postgres::shared()) else {
        return;
    };
    let database = cluster.create_database().unwrap();
    clips_to_the_current_areas(&cluster.url(&database), |_| {
        let row = "SELECT concat_ws(' ', ST_XMin(geom), ST_XMax(geom), clipped_to) FROM features";
        let row = cluster.query(&database, row).unwrap();
        let mut parts = row.split_whitespace();
        let mut side = || parts.next().unwrap().parse().unwrap();
        let west = side();
        let east = side();
        (west, east, parts.next().map(str::to_owned))
    });
}

#[test]
fn a_topic_has_the_part_in_the_areas() {
    let Some(real) = Components::get() else {
        return;
    };
    let place = real.place("clipped-topic", 1);
    let run = binary::run(
        &["publish", "--encode", "zstd", "-"],
        &place.env,
        circle().as_bytes(),
    );
    assert_eq!(run.code(), 0, "{}", run.stderr);
    for emit in ["envelope", "feature"] {
        let output = format!("{}-{emit}", place.name);
        let sink = format!("kafka:{output}");
        let run = binary::run(
            &[
                "consume",
                "-e",
                "--aoi",
                EAST,
                "--clip",
                "--sink",
                &sink,
                "--create-topic",
                "--emit",
                emit,
                "--group",
                emit,
                "--report",
                "json",
            ],
            &place.env,
            b"",
        );
        assert_eq!(run.code(), 0, "{}", run.stderr);
        assert_eq!(run.report()["partly_fetched"], 1);
        if emit == "envelope" {
            let run = binary::run(&["inspect", "--json", "--topic", &output], &place.env, b"");
            let envelope = run.lines().remove(0);
            assert!(
                envelope["clipped_to"].is_string() && envelope["geojson"]["geometry"].is_object()
            );
            assert_eq!(
                envelope["bbox"],
                serde_json::json!([30.0, -10.0, 40.0, 10.0])
            );
        }
    }
}
