//! Tests of repeated commands with `--local`: a sink has the last published state, whatever
//! happened in between.

use std::collections::BTreeMap;

use geoclaim_tests::{
    binary,
    components::{Postgres, require},
    sample::{lines, point},
};

use crate::program::local::Machine;

const AREA: &str = "--aoi=0,0,20,50";

/// Returns a feature at 8° E, 47° N.
fn feature(id: &str, state: u32) -> String {
    format!(
        r#"{{"type":"Feature","id":"{id}","properties":{{"state":{state}}},"geometry":{{"type":"Point","coordinates":[8,47]}}}}"#
    )
}

/// Returns the state of each feature in a GeoPackage.
fn states(machine: &Machine, file: &str) -> BTreeMap<String, u32> {
    let connection = rusqlite::Connection::open(machine.path().join(file)).unwrap();
    let mut rows = connection
        .prepare("SELECT feature_id, state FROM features")
        .unwrap();
    let rows = rows.query_map([], |row| Ok((row.get(0)?, row.get(1)?)));
    rows.unwrap().collect::<Result<_, _>>().unwrap()
}

#[test]
fn publishers_at_the_same_time_lose_no_change() {
    let machine = Machine::new();
    let ids = ["a", "b", "c", "d", "e", "f"];
    let all = |state| ids.map(|id| feature(id, state));
    machine.publish(&all(1));
    for state in 2..6 {
        let publishers = ids.map(|id| {
            let args = ["publish", "-", "--local", "data"];
            let mut publisher = binary::start(&args, &[], Some(machine.path()));
            publisher.write(feature(id, state).as_bytes());
            publisher.close_input();
            publisher
        });
        for mut publisher in publishers {
            let run = publisher.wait();
            assert_eq!(run.code(), 0, "{}", run.stderr);
        }
        machine.publish(&all(1));
        machine.consume(&[AREA, "--sink", "x.gpkg"]);
        assert_eq!(
            states(&machine, "x.gpkg"),
            ids.map(|id| (id.to_owned(), 1)).into()
        );
    }
}

#[test]
fn a_new_directory_updates_an_old_sink() {
    let machine = Machine::new();
    for state in [1, 2] {
        machine.publish(&[feature("a", state)]);
        machine.consume(&[AREA, "--sink", "x.gpkg"]);
    }
    std::fs::remove_dir_all(machine.path().join("data")).unwrap();
    machine.publish(&[feature("a", 1)]);
    machine.consume(&[AREA, "--sink", "x.gpkg"]);
    assert_eq!(states(&machine, "x.gpkg")["a"], 1);
}

#[test]
fn a_sink_follows_a_directory_that_was_renamed() {
    let machine = Machine::new();
    let points = [6.0, 8.0].map(|x| point(&format!("at-{x}"), x, 47.0));
    machine.publish(&points);
    machine.consume(&["--aoi=5,45,7,48", "--sink", "x.gpkg"]);
    std::fs::rename(machine.path().join("data"), machine.path().join("moved")).unwrap();
    let args = [
        "consume", "--local", "moved", AREA, "--sink", "x.gpkg", "-e",
    ];
    let run = machine.run(&args, "");
    assert_eq!(run.code(), 0, "{}", run.stderr);
    assert_eq!(machine.features("x.gpkg"), ["at-6", "at-8"]);
}

#[test]
fn each_run_writes_all_features_to_standard_output() {
    let machine = Machine::new();
    machine.publish(&[6.0, 8.0, 10.0].map(|x| point("p", x, 47.0)));
    machine.publish(&[6.0, 8.0, 10.0].map(|x| point(&format!("at-{x}"), x, 47.0)));
    let count = |more: &[&str]| {
        let args = ["consume", "--local", "data", "--sink", "stdout:", "-e"];
        let run = machine.run(&[&args, more].concat(), "");
        assert_eq!(run.code(), 0, "{}", run.stderr);
        let lines = run.stdout.lines();
        lines.filter(|line| line.contains(r#""at-"#)).count()
    };
    assert_eq!(count(&["--aoi=5,45,7,48"]), 1);
    assert_eq!([count(&[AREA]), count(&[AREA])], [3, 3]);
    let group = [AREA, "--group", "lines"];
    assert_eq!([count(&group), count(&group)], [3, 0]);
}

#[test]
fn another_reference_system_moves_a_feature() {
    let machine = Machine::new();
    let feature = r#"{"type":"Feature","id":"a","properties":{},"geometry":{"type":"Point","coordinates":[600000,200000]}}"#;
    let counts = ["EPSG:2056", "EPSG:21781"].map(|crs| {
        let args = ["publish", "-", "--local", "data", "--crs", crs];
        let run = machine.run(&args, feature);
        assert_eq!(run.code(), 0, "{}", run.stderr);
        // Bern in the second system. In the first one, the place is in Spain.
        machine.consume(&["--aoi=7,46,8,48", "--sink", "x.gpkg"]);
        machine.features("x.gpkg").len()
    });
    assert_eq!(counts, [0, 1]);
}

#[test]
fn each_sink_gets_what_it_lacks() {
    let machine = Machine::new();
    let square = r#"{"type":"Feature","id":"square","properties":{},"geometry":{"type":"Polygon","coordinates":[[[5,45],[11,45],[11,48],[5,48],[5,45]]]}}"#;
    machine.publish(&[square.to_owned()]);
    let copies = |folder: &str| {
        let url = format!("file://{}", machine.path().join(folder).display());
        machine.consume(&[AREA, "--sink", &url]);
        walk(&machine.path().join(folder))
    };
    assert_eq!((copies("first"), copies("second")), (1, 1));

    // The clipped square has as many bytes as the whole square, but different corners.
    let geometry = |more: &[&str]| {
        let area = ["--aoi=8,46,9,47", "--sink", "x.gpkg"];
        machine.consume(&[&area, more].concat());
        let connection = rusqlite::Connection::open(machine.path().join("x.gpkg")).unwrap();
        let geometry = "SELECT hex(geom) FROM features";
        connection
            .query_row(geometry, [], |row| row.get::<_, String>(0))
            .unwrap()
    };
    let whole = geometry(&[]);
    let clipped = geometry(&["--clip"]);
    assert_ne!(whole, clipped);
    assert_eq!(geometry(&[]), whole);
}

#[test]
fn a_feature_that_has_left_a_new_area_is_not_stored() {
    let machine = Machine::new();
    let at = |x: f64| point("a", x, 1.0);
    machine.publish(&[at(10.0)]);
    machine.publish(&[at(50.0)]);
    // Discards both events.
    machine.consume(&["--aoi=100,0,101,2", "--sink", "x.gpkg"]);
    machine.consume(&["--aoi=9,0,11,2", "--sink", "x.gpkg"]);
    assert_eq!(machine.features("x.gpkg"), [""; 0]);
    machine.consume(&["--aoi=100,0,101,2", "--sink", "y.gpkg", "--group", "y"]);
    let replay = [
        "--aoi=9,0,11,2",
        "--sink",
        "y.gpkg",
        "--group",
        "y",
        "--from-start",
    ];
    machine.consume(&replay);
    assert_eq!(machine.features("y.gpkg"), [""; 0]);
}

/// Returns the number of files below a folder.
fn walk(folder: &std::path::Path) -> usize {
    let entries = std::fs::read_dir(folder).unwrap();
    let count = |path: std::path::PathBuf| match path.is_dir() {
        true => walk(&path),
        false => 1,
    };
    entries.map(|entry| count(entry.unwrap().path())).sum()
}

/// Waits until a running consumer has stored a feature.
fn wait_until_filled(machine: &Machine, file: &str) {
    let filled = (0..400).any(|_| {
        std::thread::sleep(std::time::Duration::from_millis(50));
        // The consumer creates the table after it has opened the file.
        let opened = rusqlite::Connection::open(machine.path().join(file));
        let count = "SELECT count(*) FROM features";
        let found = opened.and_then(|file| file.query_row(count, [], |row| row.get::<_, i64>(0)));
        found.is_ok_and(|count| count == 1)
    });
    assert!(filled, "{file} has no feature after 20 s");
}

#[test]
fn a_consumer_that_cannot_start_leaves_its_sink_to_the_next_one() {
    let machine = Machine::new();
    machine.publish(&[feature("a", 1)]);
    let consume = |sink: &'static str| {
        let args = ["consume", "--local", "data", AREA, "--group", "g", "--sink"];
        [&args[..], &[sink]].concat()
    };
    let first = binary::start(&consume("one.gpkg"), &[], Some(machine.path()));
    wait_until_filled(&machine, "one.gpkg");
    let refused = machine.run(&consume("two.gpkg"), "");
    assert!(
        refused.stderr.contains("another process reads it"),
        "{}",
        refused.stderr
    );
    first.signal("KILL");
    drop(first);
    machine.consume(&[AREA, "--group", "g", "--sink", "two.gpkg"]);
    assert_eq!(machine.features("two.gpkg"), ["a"]);
}

#[test]
fn a_deleted_feature_returns_with_the_same_version() {
    let machine = Machine::new();
    let versioned = |features: &[String]| {
        let args = ["publish", "-", "--local", "data", "--delete-missing"];
        let args = [&args[..], &["--version-property", "state"]].concat();
        let run = machine.run(&args, &lines(features));
        assert_eq!(run.code(), 0, "{}", run.stderr);
        machine.consume(&[AREA, "--sink", "x.gpkg"]);
        machine.features("x.gpkg")
    };
    let both = ["a", "b"].map(|id| feature(id, 1));
    assert_eq!(versioned(&both), ["a", "b"]);
    assert_eq!(versioned(&both[..1]), ["a"]);
    assert_eq!(versioned(&both), ["a", "b"]);
}

#[test]
fn an_area_that_is_removed_during_a_run_is_emptied_by_the_next_one() {
    let machine = Machine::new();
    machine.publish(&[point("west", 1.0, 1.0)]);
    let areas = |count: usize| {
        let boxes = &["[0,0,2,2]", "[10,0,12,2]"][2 - count..];
        std::fs::write(
            machine.path().join("areas"),
            format!("[{}]", boxes.join(",")),
        )
        .unwrap();
    };
    areas(2);
    let args = [
        "consume", "--local", "data", "--aoi", "areas", "--sink", "x.gpkg",
    ];
    let mut consumer = binary::start(&args, &[], Some(machine.path()));
    wait_until_filled(&machine, "x.gpkg");
    areas(1);
    let is_loaded = |_| {
        std::thread::sleep(std::time::Duration::from_millis(100));
        consumer.stderr().contains("loaded 1 area ")
    };
    assert!((0..200).any(is_loaded), "{}", consumer.stderr());
    consumer.signal("TERM");
    assert_eq!(consumer.wait().code(), 0);
    machine.consume(&["--aoi", "areas", "--sink", "x.gpkg"]);
    assert_eq!(machine.features("x.gpkg"), [""; 0]);
}

/// Checks that a polygon across the antimeridian is not in an area on the other side of the Earth.
#[test]
fn a_resolved_long_edge_meets_only_near_areas() {
    let machine = Machine::new();
    let ring = "[[179,0],[-179,0],[-179,5],[179,5],[179,0]]";
    let polygon = format!(
        r#"{{"type":"Feature","id":"a","properties":{{}},"geometry":{{"type":"Polygon","coordinates":[{ring}]}}}}"#
    );
    let publish = ["publish", "-", "--local", "data", "--long-edges", "cross"];
    assert_eq!(machine.run(&publish, &polygon).code(), 0);
    std::fs::write(machine.path().join("areas"), "[[10,0,20,5],[178,0,180,5]]").unwrap();
    machine.consume(&["--aoi", "areas", "--sink", "x.gpkg"]);
    let connection = rusqlite::Connection::open(machine.path().join("x.gpkg")).unwrap();
    let areas = connection.query_row("SELECT areas FROM features", [], |row| {
        row.get::<_, String>(0)
    });
    assert_eq!(areas.as_deref(), Ok(r#"["2"]"#));
}

#[test]
fn consumers_of_one_database_get_all_events() {
    let Some(cluster) = require("postgres", Postgres::shared()) else {
        return;
    };
    let database = cluster.create_database().unwrap();
    let url = cluster.url(&database);
    let machine = Machine::new();
    for state in [1, 2] {
        machine.publish(&[feature("a", state)]);
        for consumer in ["one", "other"] {
            let sink = [AREA, "--sink", &url, "--consumer", consumer];
            assert_eq!(machine.consume(&sink)["applied"], 1, "{consumer}");
        }
    }
}

#[test]
fn a_running_consumer_notices_that_its_topic_was_deleted() {
    let machine = Machine::new();
    machine.publish(&[feature("a", 1)]);
    let args = ["consume", "--local", "data", AREA, "--sink", "x.gpkg"];
    let mut consumer = binary::start(&args, &[], Some(machine.path()));
    wait_until_filled(&machine, "x.gpkg");
    std::fs::remove_dir_all(machine.path().join("data")).unwrap();
    let run = consumer.wait();
    assert_eq!(run.code(), 2);
    assert!(
        run.stderr.contains("was deleted or replaced"),
        "{}",
        run.stderr
    );
}

#[test]
fn an_empty_file_deletes_nothing_and_says_so() {
    let machine = Machine::new();
    machine.publish(&[feature("a", 1)]);
    let args = ["publish", "-", "--local", "data", "--delete-missing"];
    let run = machine.run(&args, r#"{"type":"FeatureCollection","features":[]}"#);
    assert_eq!(run.code(), 1);
    assert!(
        run.stderr.contains("the input has no features"),
        "{}",
        run.stderr
    );
    let args = [&args[..], &["--max-delete", "100%"]].concat();
    let run = machine.run(&args, &lines(&[feature("b", 1)]));
    assert_eq!(run.code(), 0, "{}", run.stderr);
    machine.consume(&[AREA, "--sink", "x.gpkg"]);
    assert_eq!(machine.features("x.gpkg"), ["b"]);
}
