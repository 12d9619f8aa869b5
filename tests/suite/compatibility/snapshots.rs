//! Tests that continue directories with snapshots, and their copies.
//!
//! The topic `features` of `local` ends with a snapshot. Its topic `towns` has compressed records, and
//! more records after its snapshot. Each test has the directory at another path than the release had.

use std::fs;

use geoclaim_tests::components::{Postgres, require};

use super::{
    fixture::{AREA, Folder, RELEASE},
    rows::{self, Rows},
};

/// Returns the features of the area that `export` writes.
fn exported(folder: &Folder, place: &str) -> Rows {
    folder.report(&format!("export out.geojsonl {AREA} {place}"));
    rows::of_lines(&fs::read_to_string(folder.join("out.geojsonl")).unwrap())
}

fn towns(night: usize) -> Rows {
    rows::of_lines(&rows::towns(night))
}

#[test]
fn the_state_of_each_topic_is_read_whole() {
    let folder = Folder::of(RELEASE);
    for place in [
        "--local local",
        "--local trimmed",
        "--store store --topic state-2e0710a",
    ] {
        assert_eq!(
            exported(&folder, place),
            rows::of_input("second"),
            "{place}"
        );
    }
    assert_eq!(exported(&folder, "--local local --topic towns"), towns(2));
}

#[test]
fn compressed_records_are_read() {
    let folder = Folder::of(RELEASE);
    let replay = format!("consume {AREA} --local local --topic towns --sink stdout: --from-start");
    let lines = folder.run(&replay).stdout;
    let first_night: String = lines.split_inclusive('\n').take(78).collect();
    assert_eq!(rows::of_lines(&first_night), towns(1));
}

#[test]
fn a_publisher_finds_its_unchanged_features_in_the_snapshots() {
    let folder = Folder::of(RELEASE);
    fs::write(folder.join("input/towns.geojsonl"), rows::towns(2)).unwrap();
    for (state, place, count) in [
        ("second", "local", 5),
        ("second", "trimmed", 5),
        ("towns", "local --topic towns", 78),
    ] {
        let report = folder.publish(state, &format!("--delete-missing --local {place}"));
        let counts = ["unchanged", "published", "deleted"].map(|name| &report[name]);
        assert_eq!(counts, [count, 0, 0], "{place}: {report}");
    }
}

#[test]
fn a_publisher_compares_with_the_snapshots_by_value() {
    let folder = Folder::of(RELEASE);
    let respelled = |text: String| text.replace(r#""type""#, r#" "unset": null, "type""#);
    let second = fs::read_to_string(folder.join("input/second.geojsonl")).unwrap();
    fs::write(folder.join("input/second.geojsonl"), respelled(second)).unwrap();
    fs::write(
        folder.join("input/towns.geojsonl"),
        respelled(rows::towns(2)),
    )
    .unwrap();
    for (state, place, count) in [
        ("second", "trimmed", 5),
        ("towns", "local --topic towns", 78),
    ] {
        // The second time, from an index with values.
        for _ in 0..2 {
            let report = folder.publish(state, &format!("--delete-missing --local {place}"));
            let counts = ["unchanged", "published", "deleted"].map(|name| &report[name]);
            assert_eq!(counts, [count, 0, 0], "{place}: {report}");
            folder.run(&format!("snapshot --local {place}"));
        }
    }
}

/// Continues both layers of a copy of `local`.
fn layers_continue(folder: &Folder, sink: &str, read: impl Fn(&str) -> Rows) {
    let copies = [
        format!("--local local --sink {sink}"),
        format!("--local local --sink {sink} --topic towns --layer towns"),
    ];
    let follow = |expected: [Rows; 2]| {
        for ((copy, layer), expected) in copies.iter().zip(["features", "towns"]).zip(expected) {
            folder.consume(copy);
            assert_eq!(read(layer), expected, "{layer}");
            let verified = folder.report(&format!("verify {AREA} {copy}"));
            assert_eq!(verified["equal"], expected.len(), "{layer}");
        }
    };
    follow([rows::of_input("second"), towns(2)]);
    folder.publish("third", "--local local --delete-missing");
    fs::write(folder.join("input/towns.geojsonl"), rows::towns(3)).unwrap();
    folder.publish("towns", "--local local --topic towns --delete-missing");
    follow([rows::of_input("third"), towns(3)]);
}

#[test]
fn the_layers_of_a_geopackage_continue() {
    let folder = Folder::of(RELEASE);
    let read = |layer: &str| rows::of_layer(&folder.join("local.gpkg"), layer);
    layers_continue(&folder, "gpkg:/proc/self/cwd/local.gpkg", read);
}

#[test]
fn the_layers_of_postgis_continue() {
    let Some(postgres) = require("postgres", Postgres::shared()) else {
        return;
    };
    let folder = Folder::of(RELEASE);
    let database = folder.restore("local.sql", postgres);
    let read = |layer: &str| rows::of_table(postgres, &database, layer);
    layers_continue(&folder, &postgres.url(&database), read);
}

#[test]
fn a_copy_that_is_behind_a_trimmed_log_is_loaded() {
    let folder = Folder::of(RELEASE);
    let read = || rows::of_gpkg(&folder.join("trimmed.gpkg"));
    let copy = "--local trimmed --sink gpkg:/proc/self/cwd/trimmed.gpkg";
    assert_eq!(read(), rows::of_input("first"));
    folder.consume(copy);
    assert_eq!(read(), rows::of_input("second"));
    folder.publish("third", "--local trimmed --delete-missing");
    folder.consume(copy);
    assert_eq!(read(), rows::of_input("third"));
}
