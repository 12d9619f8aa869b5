//! What `status` says about a stream, and about its copies.

use geoclaim_tests::components::{Postgres, require};
use serde_json::json;

use crate::support::{
    release::Release,
    site::{CONSUME, Site},
};

#[tokio::test(flavor = "multi_thread")]
async fn a_stream_has_the_count_and_the_extent_of_its_snapshot_and_its_tail() {
    for site in Site::local_and_kafka("status-stream") {
        let status = format!("status --topic {}", site.data.topic_name());
        let check = |features: u64, east: f64| {
            let report = site.run(0, &format!("{status} --report json"), "").report();
            assert_eq!(report["features"], features);
            let extent: [f64; 4] = serde_json::from_value(report["extent"].clone()).unwrap();
            assert_eq!(extent.map(f64::round), [1.0, 1.0, east, 1.0]);
        };
        let first = Release::of(40);
        site.publish(&first).await;
        check(40, 29.0);
        let second = first.without([0, 1]).with([2], |it| it.west = Some(50));
        site.publish(&second).await;
        assert_ne!(site.covered(), site.ends());
        check(38, 54.0);
        let text = site.run(0, &status, "").stdout;
        assert!(
            text.contains("a stream with 38 features, within "),
            "{text}"
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_copy_of_a_stream_is_described_by_its_sink_alone() {
    let site = Site::local();
    site.publish(&Release::of(10)).await;
    let refused = site.run(2, "consume --sink c.gpkg -e", "").stderr;
    let everything = refused.split(' ').find(|it| it.starts_with("--aoi="));
    let everything = everything.unwrap_or_else(|| panic!("{refused}"));

    let sinks = [
        Some("c.gpkg".to_owned()),
        require("postgres", Postgres::shared()).map(|it| it.url(&it.create_database().unwrap())),
    ];
    for sink in sinks.into_iter().flatten() {
        site.run(
            0,
            &CONSUME.replace("c.gpkg", &format!("{sink} --consumer west")),
            "",
        );
        let all = format!("consume -e {everything} --sink {sink} --layer world --consumer all");
        site.run(0, &all, "");
        let copy = |layer: &str, consumer: &str, rows: u64| {
            json!({"layer": layer, "consumer": consumer, "topic": "features", "rows": rows,
                "phase": "current", "offsets": {"0": 10}})
        };
        let report = site
            .run(0, &format!("status {sink} --report json"), "")
            .report();
        let both = [copy("features", "west", 5), copy("world", "all", 10)];
        assert_eq!(report, json!({"layers": [], "consumed_layers": both}));
        let text = site
            .run(0, &format!("status {sink} --layer world"), "")
            .stdout;
        assert!(
            text.starts_with("world: 10 rows of the stream features\n"),
            "{text}"
        );
        assert!(!text.contains("west"), "{text}");
        let unknown = site.run(2, &format!("status {sink} --layer typo"), "");
        assert!(unknown.stderr.contains("no such layer"), "{unknown:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_layer_of_another_role_is_named_and_hides_no_other() {
    let Some(postgres) = require("postgres", Postgres::shared()) else {
        return;
    };
    let site = Site::local();
    let database = postgres.create_database().unwrap();
    site.publish(&Release::of(10)).await;
    let role = format!("guest_of_{database}");
    let grant = format!(
        "CREATE EXTENSION postgis; CREATE ROLE {role} LOGIN; GRANT CREATE ON SCHEMA public TO {role}"
    );
    postgres.query(&database, &grant).unwrap();
    let of_owner = postgres.url(&database);
    let of_guest = of_owner.replace("//postgres@", &format!("//{role}@"));
    for (sink, layer) in [(&of_owner, "private"), (&of_guest, "own")] {
        let sink = format!("{sink} --layer {layer}");
        site.run(0, &CONSUME.replace("c.gpkg", &sink), "");
    }

    let run = site.run(0, &format!("status {of_guest} --report json"), "");
    let report = run.report();
    let layers = report["consumed_layers"].as_array().unwrap();
    assert_eq!(
        Vec::from_iter(layers.iter().map(|it| &it["layer"])),
        ["own"]
    );
    assert!(run.stderr.contains("private"), "{run:?}");
    let refused = site.run(2, &format!("status {of_guest} --layer private"), "");
    assert!(refused.stderr.contains("permission denied"), "{refused:?}");
}
