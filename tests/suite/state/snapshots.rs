//! Snapshots: what a region reads of them, and what other programs can.

use std::process::Command;

use geoclaim::{Notice, Source};
use geoclaim_tests::{
    components::{cache, require},
    sample::point,
};

use crate::support::{feature_ids, release::Release, site::Site};

#[tokio::test(flavor = "multi_thread")]
async fn a_new_region_reads_a_small_share_of_the_snapshot_after_kafka_has_deleted_every_record() {
    let Some(site) = Site::kafka("state-region-share") else {
        return;
    };
    // Neighbours in the input and in the order of the ids are far apart.
    let place = |n: u32| (f64::from(n * 37 % 100), f64::from(n * 37 / 100 % 100) / 2.0);
    let points = (0..10_000).map(|n| point(&n.to_string(), place(n).0, place(n).1) + "\n");
    let source = Source::bytes("grid", points.collect::<String>());
    site.data.publish([source]).create_topic(2).await.unwrap();
    let snapshot = site.data.snapshot().await.unwrap();
    site.expire();
    assert!(site.extent().values().all(|range| range.is_empty()));
    assert_eq!(site.facts().unwrap().retention_ms, Some(-1));

    let areas = "59.5,29.8,69.5,34.8".parse().unwrap();
    let consumed = site.job("c.gpkg").areas(areas).until_end().await.unwrap();
    let [Notice::Loaded { snapshot_bytes, .. }] = consumed.notices[..] else {
        panic!("{consumed:?}");
    };
    assert_eq!(feature_ids(&site.path("c.gpkg")).len(), 100);
    // Parts have a least size, so the share is larger than with a million features.
    let most = snapshot.bytes / 8;
    assert!(
        (1..most).contains(&snapshot_bytes),
        "{snapshot_bytes} of {snapshot:?}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn duckdb_reads_a_snapshot() {
    let Some(python) = require("python", cache::python()) else {
        return;
    };
    let (site, first) = (Site::local(), Release::of(6));
    site.publish(&first).await;
    site.publish(&first.edited([2]).without([4])).await;
    let query = format!(
        "SELECT feature_id, xmax, envelope ->> '$.geojson.properties.edit', year(record_time) > 2020
        FROM 'bodies/state/*/{}-*/features-*.parquet' WHERE xmin < 10 ORDER BY feature_id",
        site.manifest()["number"]
    );
    let script = "import duckdb, sys; print(duckdb.sql(sys.argv[1]).fetchall())";
    let mut duckdb = Command::new(python);
    duckdb.args(["-c", script, &query]);
    let run = duckdb.current_dir(site.path("")).output().unwrap();
    let expected = "[('f00000', 5.0, '0', True), ('f00002', 5.0, '1', True)]\n";
    assert_eq!(String::from_utf8_lossy(&run.stdout), expected, "{run:?}");
}
