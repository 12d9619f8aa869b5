//! Tests that continue the GeoPackage and the PostGIS tables of both releases.

use std::fs;

use geoclaim_tests::components::{Postgres, require};

use super::{
    fixture::{EARLIER_RELEASE, Folder, PLAIN_RELEASE},
    rows::{self, Rows},
};

/// Finds the changed features by their typed columns. Only the third state has the property `owner`.
const TYPED: &str = "SELECT feature_id FROM features WHERE
    (feature_id = 'spring' AND level = 3 AND NOT open AND owner = 'Town')
    OR (feature_id = 'well' AND level = 5 AND share = 0.5)
    OR (feature_id = 'lake' AND level = 8 AND name = 'Lake')
    ORDER BY feature_id";

/// Finds a feature that the release wrote, by its typed columns.
const UNCHANGED: &str = "SELECT feature_id FROM features WHERE share = 0.25 AND name = 'Mäst'";

/// Continues a sink: first with the records that it has applied, then with a new state.
async fn continues(
    release: &str,
    mut folder: Folder,
    sink: &str,
    read: impl Fn() -> Rows,
    query: impl Fn(&str) -> String,
) {
    let mut before = rows::of_input("second");
    if release == EARLIER_RELEASE {
        // Its publisher could not delete.
        before.insert("hut".to_owned(), rows::of_input("first")["hut"].clone());
    }
    assert_eq!(read(), before);

    folder.use_records("records.jsonl").await;
    let options = format!("--consumer region --sink {sink}");
    let report = folder.consume(&format!("{options} --from-start"));
    assert!(report["duplicate"].as_u64() >= Some(9), "{report}");
    assert_eq!([&report["applied"], &report["left"]], [0, 0], "{report}");
    assert_eq!(read(), before);

    // Without the mast, so that only a migration can have filled its columns.
    let third = fs::read_to_string(folder.join("input/third.geojsonl")).unwrap();
    let changes = third.lines().filter(|line| !line.contains("\"mast\""));
    let changes = changes.collect::<Vec<_>>().join("\n");
    fs::write(folder.join("input/changes.geojsonl"), changes).unwrap();
    folder.publish("changes", "--delete road --delete hut");
    folder.consume(&options);
    assert_eq!(read(), rows::of_input("third"));
    assert_eq!(query(TYPED), "lake\nspring\nwell");
    assert_eq!(query(UNCHANGED), "mast");
}

async fn geopackage_continues(release: &str) {
    let folder = Folder::of(release);
    let file = folder.join("features.gpkg");
    let read = || rows::of_gpkg(&file);
    let query = |sql: &str| rows::query(&file, sql).join("\n");
    continues(release, folder, "gpkg:features.gpkg", read, query).await;
}

async fn postgis_continues(release: &str) {
    let Some(postgres) = require("postgres", Postgres::shared()) else {
        return;
    };
    let folder = Folder::of(release);
    let database = postgres.create_database().unwrap();
    let query = |sql: &str| postgres.query(&database, sql).unwrap();
    query(&fs::read_to_string(folder.join("postgis.sql")).unwrap());
    let read = || rows::of_postgis(postgres, &database);
    continues(release, folder, &postgres.url(&database), read, query).await;
}

#[tokio::test]
async fn a_geopackage_of_the_release_continues() {
    geopackage_continues(PLAIN_RELEASE).await;
}

#[tokio::test]
async fn a_geopackage_of_the_earlier_release_continues() {
    geopackage_continues(EARLIER_RELEASE).await;
}

#[tokio::test]
async fn postgis_tables_of_the_release_continue() {
    postgis_continues(PLAIN_RELEASE).await;
}

#[tokio::test]
async fn postgis_tables_of_the_earlier_release_continue() {
    postgis_continues(EARLIER_RELEASE).await;
}
