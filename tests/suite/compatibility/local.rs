//! Tests that continue directories of `--local`. The release published the first and the second
//! state to `local`, and copied them to `local.gpkg`.

use geoclaim_common::stream::FileTopic;
use geoclaim_tests::components::{Postgres, require};
use serde_json::json;
use sha2::{Digest as _, Sha256};

use super::{
    fixture::{Folder, PLAIN_RELEASE},
    rows,
};

/// Options with which the release consumed. The path of the sink is part of the default group.
const COPY: &str = "--local local --sink gpkg:/proc/self/cwd/local.gpkg";

fn groups(folder: &Folder) -> Vec<String> {
    let topic = FileTopic::open(folder.join("local/features.topic")).unwrap();
    topic.groups().unwrap()
}

fn consumers(folder: &Folder) -> Vec<String> {
    let select = "SELECT DISTINCT consumer FROM geoclaim_ledger";
    rows::query(&folder.join("local.gpkg"), select)
}

#[test]
fn a_consumer_keeps_its_default_group_and_name_and_continues_where_it_stopped() {
    let folder = Folder::of(PLAIN_RELEASE);
    let before = (groups(&folder), consumers(&folder));
    assert_eq!(folder.consume(COPY)["consumed"], 0);
    folder.publish("third", "--local local --delete-missing");
    folder.consume(COPY);
    assert_eq!(
        rows::of_gpkg(&folder.join("local.gpkg")),
        rows::of_input("third")
    );
    assert_eq!((groups(&folder), consumers(&folder)), before);
}

#[test]
fn a_consumer_with_postgis_keeps_its_default_group_and_name() {
    let Some(postgres) = require("postgres", Postgres::shared()) else {
        return;
    };
    let folder = Folder::of(PLAIN_RELEASE);
    let database = postgres.create_database().unwrap();
    folder.consume(&format!("--local local --sink {}", postgres.url(&database)));
    let names = postgres.query(&database, "SELECT DISTINCT consumer FROM features");
    assert_eq!([names.unwrap()], *consumers(&folder));
    // The name depends on the port, so no fixture can have it.
    let digest = Sha256::digest(format!("127.0.0.1:{}/{database}", postgres.port()));
    let digits: String = digest[..4].iter().map(|n| format!("{n:02x}")).collect();
    let groups = groups(&folder);
    assert!(groups.contains(&format!("postgis-{digits}")), "{groups:?}");
}

#[test]
fn the_same_file_again_changes_nothing() {
    let folder = Folder::of(PLAIN_RELEASE);
    let published = folder.publish("second", "--local local --delete-missing");
    assert_eq!(published["deleted"], 0);
    let report = folder.consume(COPY);
    assert_eq!([&report["applied"], &report["left"]], [0, 0], "{report}");
    assert_eq!(
        rows::of_gpkg(&folder.join("local.gpkg")),
        rows::of_input("second")
    );
}

#[test]
fn a_state_that_the_release_has_replaced_returns() {
    let folder = Folder::of(PLAIN_RELEASE);
    for state in ["first", "second", "third", "second"] {
        folder.publish(state, "--local local --delete-missing");
        folder.consume(COPY);
        let copy = rows::of_gpkg(&folder.join("local.gpkg"));
        assert_eq!(copy, rows::of_input(state), "{state}");
    }
}

#[test]
fn a_new_sink_gets_the_last_state() {
    let folder = Folder::of(PLAIN_RELEASE);
    folder.consume("--local local --sink gpkg:new.gpkg");
    assert_eq!(
        rows::of_gpkg(&folder.join("new.gpkg")),
        rows::of_input("second")
    );
}

#[test]
fn a_chunked_body_is_fetched_whole_or_in_part() {
    let folder = Folder::of(PLAIN_RELEASE);
    let consume = "consume --local chunked -e --aoi=10,-1,11,0.5";
    let whole = folder.report(&format!("{consume} --sink gpkg:whole.gpkg"));
    let (coast, _) = &rows::of_gpkg(&folder.join("whole.gpkg"))["coast"];
    let edge = (0..=30_720).map(|n| [f64::from(n) / 1024.0, 0.0]);
    let ring: Vec<_> = edge.chain([[30.0, 1.0], [0.0, 1.0], [0.0, 0.0]]).collect();
    assert!(coast["coordinates"] == json!([ring]));

    let part = folder.report(&format!(
        "{consume} --sink gpkg:part.gpkg --clip --partial-from 1KiB"
    ));
    assert_eq!(part["chunk_failures"], 0);
    let bytes = [&part, &whole].map(|report| report["bytes_fetched"].as_u64().unwrap());
    assert!(bytes[0] > 0 && bytes[0] < bytes[1] / 3, "{bytes:?}");
    let (clipped, properties) = &rows::of_gpkg(&folder.join("part.gpkg"))["coast"];
    assert_eq!(*properties, json!({ "name": "Coast" }));
    let ring: Vec<[f64; 2]> = serde_json::from_value(clipped["coordinates"][0].clone()).unwrap();
    let polygon = geo::Polygon::new(ring.into(), Vec::new());
    let bounds = geo::BoundingRect::bounding_rect(&polygon);
    assert_eq!(bounds, Some(geo::Rect::new([10.0, 0.0], [11.0, 0.5])));
    assert!((geo::Area::unsigned_area(&polygon) - 0.5).abs() < 1e-9);
}
