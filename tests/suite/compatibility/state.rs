//! Tests that give the topics of the release a state, and verify its copies.

use geoclaim_common::stream::FileTopic;
use geoclaim_tests::components::{Postgres, require};

use super::{
    fixture::{AREA, Folder, PLAIN_RELEASE},
    rows::{self, Rows},
};

/// Verifies a copy of the release, also after a snapshot, and lets it miss trimmed changes.
fn is_verified_and_continued(folder: &Folder, topic: &str, copy: &str, read: impl Fn() -> Rows) {
    let verified = || folder.report(&format!("verify {AREA} {copy}"))["equal"].clone();
    assert_eq!(verified(), rows::of_input("second").len());
    assert_eq!(folder.report("snapshot")["complete"], true);
    assert_eq!(folder.consume(copy)["applied"], 0);
    assert_eq!(verified(), rows::of_input("second").len());

    assert_eq!(folder.publish("second", "--delete-missing")["published"], 0);
    folder.publish("third", "--delete-missing");
    folder.report("snapshot");
    let topic = FileTopic::open(folder.join(topic)).unwrap();
    assert!(topic.trim(i64::MAX).unwrap() > 0);
    folder.consume(copy);
    assert_eq!(read(), rows::of_input("third"));
    assert_eq!(verified(), rows::of_input("third").len());
}

#[test]
fn a_local_directory_gets_a_state_and_its_copy_is_verified() {
    let mut folder = Folder::of(PLAIN_RELEASE);
    folder.set("GEOCLAIM_LOCAL", "local");
    let copy = "--sink gpkg:/proc/self/cwd/local.gpkg";
    let read = || rows::of_gpkg(&folder.join("local.gpkg"));
    is_verified_and_continued(&folder, "local/features.topic", copy, read);
}

#[tokio::test]
async fn a_geopackage_is_verified_with_the_records_of_the_release() {
    let mut folder = Folder::of(PLAIN_RELEASE);
    folder.use_records("records.jsonl").await;
    let copy = "--consumer region --sink features.gpkg";
    let read = || rows::of_gpkg(&folder.join("features.gpkg"));
    is_verified_and_continued(&folder, "data/features.topic", copy, read);
}

#[tokio::test]
async fn postgis_tables_are_verified_with_the_records_of_the_release() {
    let Some(postgres) = require("postgres", Postgres::shared()) else {
        return;
    };
    let mut folder = Folder::of(PLAIN_RELEASE);
    folder.use_records("records.jsonl").await;
    let database = folder.restore("postgis.sql", postgres);
    let copy = format!("--consumer region --sink {}", postgres.url(&database));
    let read = || rows::of_postgis(postgres, &database);
    is_verified_and_continued(&folder, "data/features.topic", &copy, read);
}
