//! The current state of a region: as a stream, and as a file.

use std::{collections::BTreeSet, fs};

use geoclaim::{FaultKind, PublishSettings, ReadJob, RegionFeature};
use geoclaim_tests::{binary, sample::lines};
use serde_json::{Value, json};

use super::PUBLISH;
use crate::support::{
    Components, files_below,
    release::{INLINE_BYTES, Release, Rows, WEST, area},
    site::Site,
};

/// Returns a feature as a row of [`Rows`].
pub fn row(feature: &RegionFeature) -> (String, String) {
    let properties: Value = serde_json::from_str(feature.properties.as_ref().unwrap()).unwrap();
    let [west, _, east, _] = feature.bounds.unwrap();
    let row = format!("{west:.0}..{east:.0} #{}", properties["edit"]);
    (feature.id.clone(), row)
}

async fn rows(job: ReadJob) -> Rows {
    let (mut features, mut rows) = (job.stream(), Rows::new());
    while let Some(feature) = features.next_feature().await.unwrap() {
        let (id, row) = row(&feature);
        assert_eq!(rows.insert(id, row), None);
    }
    assert_eq!(features.report().unwrap().features, rows.len() as u64);
    rows
}

/// Publishes a release whose padded features are stored.
async fn publish(site: &Site, release: &Release) {
    let settings = PublishSettings {
        inline_limit_bytes: INLINE_BYTES,
        ..PublishSettings::default()
    };
    site.whole(release).settings(settings).await.unwrap();
}

fn exported(site: &Site, file: &str) -> Vec<Value> {
    let collection: Value = serde_json::from_slice(&fs::read(site.path(file)).unwrap()).unwrap();
    collection["features"].as_array().unwrap().clone()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_region_is_the_snapshot_with_the_later_events_and_the_stored_bodies() {
    for site in Site::local_and_kafka("read-region") {
        let first = Release::of(2_000).with([0, 1, 2], |line| line.is_padded = true);
        publish(&site, &first).await;
        site.snapshot_and_trim().await;
        let second = first.edited([2, 4]).moved([1, 6]).without([8]);
        publish(&site, &second).await;
        assert_ne!(site.covered(), site.ends());

        let job = |strip| site.data.read().areas(area(strip).parse().unwrap());
        assert_eq!(rows(job(WEST)).await, second.west());
        assert_eq!(rows(job((2, 4)).clip()).await, second.rows((2, 4), true));
        assert_eq!(rows(job((40, 50))).await, Rows::new());
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn without_areas_a_feature_without_a_geometry_is_read_too() {
    let site = Site::local();
    let first = Release::of(20).with([0, 1], |line| line.west = None);
    let first = first.with([1], |line| line.is_padded = true);
    publish(&site, &first).await;
    publish(&site, &first.with([2], |line| line.west = None)).await;
    site.run(0, "export all.geojson", "");
    let all = exported(&site, "all.geojson");
    let has_none = |feature: &&Value| feature["geometry"].is_null();
    assert_eq!((all.len(), all.iter().filter(has_none).count()), (20, 3));
    assert_eq!(all[1]["properties"]["padding"], "x".repeat(INLINE_BYTES));
    site.run(0, "export --aoi=-180,-90,180,90 world.geojson", "");
    assert_eq!(exported(&site, "world.geojson").len(), 17);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_damaged_body_costs_only_its_feature_and_the_result_says_so() {
    let site = Site::local();
    publish(
        &site,
        &Release::of(6).with([2], |line| line.is_padded = true),
    )
    .await;
    let body = files_below(&site.path("bodies/geom")).remove(0);
    fs::write(&body, fs::read_to_string(&body).unwrap().replace('x', "y")).unwrap();

    let (mut features, mut ids) = (site.data.read().stream(), BTreeSet::new());
    let fault = loop {
        match features.next_feature().await {
            Ok(feature) => ids.insert(feature.expect("an error").id),
            Err(fault) => break fault,
        };
    };
    assert_eq!((ids.len(), fault.kind), (5, FaultKind::Missing));
    let said = site.run(1, "export a.geojson", "").stderr;
    let expected = "cannot read 1 of 6 features, such as \"f00002\": cannot";
    assert!(said.contains(expected), "{said}");
    assert_eq!(exported(&site, "a.geojson").len(), 5);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_export_of_an_incomplete_state_says_so() {
    let site = Site::local();
    let first = Release::of(40);
    site.publish(&first).await;
    site.publish(&first.edited([0, 1, 2])).await;
    site.expire();
    let said = site.run(1, "export a.parquet", "").stderr;
    assert!(
        said.contains("deleted events that no snapshot has"),
        "{said}"
    );
}

#[test]
fn a_bucket_alone_gives_the_last_snapshot_and_its_time() {
    let Some(real) = Components::get() else {
        return;
    };
    let mut site = Site::with_bucket(&real, "export-bucket");
    let first = Release::of(40).with([0], |line| line.is_padded = true);
    let publish = format!("{PUBLISH} --create-topic --inline-limit {INLINE_BYTES}");
    site.run(0, &publish, &first.text());
    site.run(0, &publish, &first.without([2]).text());
    site.run(0, "export --aoi=0,0,10,2 now.geojson", "");
    assert_eq!(exported(&site, "now.geojson").len(), 19);

    site.env
        .retain(|(name, _)| name != "GEOCLAIM_BROKERS" && name != "GEOCLAIM_TOPIC");
    let said = site.run(0, "export --aoi=0,0,10,2 old.geojson", "").stderr;
    assert!(said.contains("this is the snapshot of 20"), "{said}");
    let old = exported(&site, "old.geojson");
    assert_eq!(old.len(), 20);
    assert_eq!(old[0]["properties"]["padding"], "x".repeat(INLINE_BYTES));
}

#[test]
fn a_store_with_several_topics_needs_the_name_of_one() {
    let mut site = Site::local();
    site.run(0, &format!("{PUBLISH} --topic a"), &Release::of(2).text());
    site.run(0, &format!("{PUBLISH} --topic a.b"), &Release::of(3).text());
    site.env.clear();
    let export = "export --store bodies a.geojsonl --report json";
    for (topic, cause) in [
        ("", "several topics"),
        ("--topic c", "no snapshot of topic c"),
    ] {
        let said = site.run(2, &format!("{export} {topic}"), "").stderr;
        assert!(said.contains(cause) && said.contains("(--topic)"), "{said}");
    }
    for (topic, count) in [("a", 2), ("a.b", 3)] {
        let report = site
            .run(0, &format!("{export} --topic {topic}"), "")
            .report();
        assert!(report["snapshot_time"].is_string(), "{report}");
        let text = fs::read_to_string(site.path("a.geojsonl")).unwrap();
        assert_eq!(text.lines().count(), count);
    }
}

#[test]
fn geojson_comes_back_with_its_values_in_the_order_of_the_ids_and_in_wgs_84() {
    let site = Site::local();
    let feature = |id: Value, geometry: Value| {
        let properties = json!({"n": u64::MAX, "text": "東京\n", "list": [1, {"a": null}]});
        json!({"type": "Feature", "id": id, "properties": properties, "geometry": geometry})
    };
    let point = json!({"type": "Point", "coordinates": [8.123456789012345, 47.5, 410.25]});
    let features = [
        feature(json!(2), point.clone()),
        feature(
            json!(10),
            json!({"type": "GeometryCollection", "geometries": [point]}),
        ),
        feature(json!("a\"b"), json!({"type": "Polygon", "coordinates": []})),
    ];
    site.run(
        0,
        "publish -",
        &lines(&features.each_ref().map(Value::to_string)),
    );
    let bern = json!({"type": "Point", "coordinates": [2_600_000, 1_200_000]});
    site.run(
        0,
        "publish - --crs EPSG:2056",
        &feature(json!("bern"), bern).to_string(),
    );
    site.run(0, "export a.geojson", "");
    let all = exported(&site, "a.geojson");
    assert_eq!(all[..3], features);
    let longitude = all[3]["geometry"]["coordinates"][0].as_f64().unwrap();
    assert!((longitude - 7.4386).abs() < 1e-3, "{longitude}");

    site.run(0, "export --aoi=0,0,1,1 a.geojson", "");
    assert!(exported(&site, "a.geojson").is_empty());
}

#[test]
fn a_failed_export_keeps_the_old_file_and_leaves_no_other() {
    let folder = tempfile::tempdir().unwrap();
    fs::write(folder.path().join("a.parquet"), "old").unwrap();
    for (line, cause) in [
        ("export --local data a.parquet", "publish to it first"),
        ("export --local data a.shp", "end the name with .parquet"),
        (
            "export --local data no/a.parquet",
            "cannot write no/a.parquet",
        ),
        ("export a.parquet", "no brokers"),
    ] {
        let args: Vec<&str> = line.split(' ').collect();
        let run = binary::run_in(&args, &[], b"", Some(folder.path()));
        assert!(run.code() == 2 && run.stderr.contains(cause), "{run:?}");
    }
    let left = files_below(folder.path());
    assert_eq!(left, [folder.path().join("a.parquet")]);
    assert_eq!(fs::read(&left[0]).unwrap(), b"old");
}
