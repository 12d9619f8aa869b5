//! Running jobs that take a new selection from a handle.

use std::{path::Path, time::Duration};

use geoclaim::{
    AreaSet, Connection, FaultKind, NewFeature, Notice, SelectionHandle, Setting, Source,
    geo_types::Point, sink::gpkg::rusqlite,
};
use metrics_exporter_prometheus::PrometheusBuilder;
use serde_json::json;
use tokio::sync::{mpsc, oneshot};

use crate::support::{
    release::{Release, WEST, area},
    site::{Site, wait_until},
};

/// Returns a point at each longitude from 1 to 6, which is also its property `n`.
fn towns() -> [Source; 1] {
    let town = |n: i32| NewFeature::new(n, &Point::new(f64::from(n), 1.0), json!({"n": n}));
    [NewFeature::source((1..=6).map(town).map(Result::unwrap))]
}

fn between(west: f64, east: f64) -> AreaSet {
    format!("{west},0,{east},2").parse().unwrap()
}

/// Returns the numbers of the towns of a copy; nothing while it cannot be read.
fn numbers(file: &Path) -> String {
    let query = "SELECT group_concat(n, '' ORDER BY n) FROM features";
    let database = rusqlite::Connection::open(file).unwrap();
    database
        .query_row(query, [], |row| row.get(0))
        .unwrap_or_default()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_consumer_follows_new_areas_and_filters_and_keeps_its_rows_at_a_wrong_one() {
    let folder = tempfile::tempdir().unwrap();
    let (connection, file) = (Connection::local(&folder), folder.path().join("copy.gpkg"));
    connection.push(towns()).await.unwrap();
    let handle = SelectionHandle::new(between(0.5, 3.5));
    let job = || {
        connection
            .consume(file.to_str().unwrap())
            .selection(&handle)
    };
    let open = job()
        .filter("n <> 3".parse().unwrap())
        .open()
        .await
        .unwrap();
    let (status, (running, stop)) = (open.status(), oneshot::channel::<()>());
    let consumer = tokio::spawn(open.run_until(async { stop.await.unwrap_or_default() }));
    let reaches = |expected: &str| wait_until(expected, || numbers(&file) == expected);

    reaches("12");
    handle.set_areas(between(1.5, 5.5));
    reaches("245");
    handle.set_filter(None);
    reaches("2345");
    handle.set(between(0.5, 1.5), Some("typo = 1".parse().unwrap()));
    let is_refusal =
        |it: &Notice| matches!(it, Notice::SelectionKept { cause, .. } if cause.contains("typo"));
    let refusal = status.caught_up().await.unwrap_err();
    assert!(refusal.to_string().contains("typo"), "{refusal}");
    wait_until("a refusal", || status.now().notices.iter().any(is_refusal));
    assert_eq!(numbers(&file), "2345");
    // More changes in a row than a job accepts from a rival consumer.
    for n in [1, 2, 3, 4, 5, 6, 1] {
        handle.set(AreaSet::world(), Some(format!("n = {n}").parse().unwrap()));
        reaches(&n.to_string());
    }
    drop(running);
    consumer.await.unwrap().unwrap().check().unwrap();
    assert!(job().verify().await.unwrap().is_equal());

    let areas = folder.path().join("areas.geojson");
    let triangle = r#"{"type":"Polygon","coordinates":[[[0,0],[1,0],[1,1],[0,0]]]}"#;
    std::fs::write(&areas, triangle).unwrap();
    let both = job().areas_file(areas).unwrap().selection(&handle);
    let refused = both.until_end().await.unwrap_err();
    assert!(refused.to_string().contains("a file of areas"), "{refused}");

    let (changes, _batches) = connection.changes("group", AreaSet::world());
    let refused = changes.selection(&handle).until_end().await.unwrap_err();
    assert_eq!(refused.settings(), [Setting::Group]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_copy_that_has_caught_up_has_its_new_areas_and_all_earlier_events() {
    for site in Site::local_and_kafka("caught-up") {
        let mut release = Release::of(20);
        site.publish(&release).await;
        let handle = SelectionHandle::new(area(WEST).parse().unwrap());
        let open = site.job("c.gpkg").selection(&handle).open().await.unwrap();
        let status = open.status();
        let (running, stop) = oneshot::channel::<()>();
        let consumer = tokio::spawn(open.run_until(async { stop.await.unwrap_or_default() }));
        // The last move has no log to read again, so it needs a load.
        for (strip, trims) in [(WEST, false), ((20, 30), false), ((0, 30), true)] {
            release = release.edited([0, 1]).moved([2]);
            site.publish(&release).await;
            if trims {
                site.snapshot_and_trim().await;
            }
            handle.set_areas(area(strip).parse().unwrap());
            let answer = tokio::time::timeout(Duration::from_secs(120), status.caught_up());
            answer.await.unwrap().unwrap();
            assert_eq!(site.rows(), release.rows(strip, false));
        }
        drop(running);
        consumer.await.unwrap().unwrap().check().unwrap();
        assert_eq!(
            status.caught_up().await.unwrap_err().kind,
            FaultKind::Fenced
        );
    }
}

#[tokio::test]
async fn two_pulls_follow_their_own_handles_and_a_healthy_one_hides_no_failure() {
    let recorder = PrometheusBuilder::new().build_recorder();
    let _recording = metrics::set_default_local_recorder(&recorder);
    let folder = tempfile::tempdir().unwrap();
    let connection = Connection::dataset("memory://", "features");
    connection.push(towns()).await.unwrap();
    let (sender, mut results) = mpsc::unbounded_channel();
    let follow = |name: &'static str, areas| {
        let (handle, file) = (
            SelectionHandle::new(areas),
            folder.path().join(format!("{name}.gpkg")),
        );
        let (pulled, failed) = (sender.clone(), sender.clone());
        let job = connection.pull(file.to_str().unwrap()).selection(&handle);
        let job = job.on_notice(move |it| failed.send(it.to_string()).unwrap());
        tokio::spawn(job.follow(Duration::from_secs(86_400), move |_| {
            pulled.send(format!("{name} {}", numbers(&file))).unwrap()
        }));
        handle
    };
    let mut next = async || {
        tokio::time::timeout(Duration::from_secs(120), results.recv())
            .await
            .unwrap()
            .unwrap()
    };

    let west = follow("west", between(0.5, 2.5));
    assert_eq!(next().await, "west 12");
    let east = follow("east", between(2.5, 6.5));
    assert_eq!(next().await, "east 3456");
    west.set_filter(Some("typo = 1".parse().unwrap()));
    assert!(next().await.contains("typo"));
    east.set_areas(between(4.5, 6.5));
    assert_eq!(next().await, "east 56");
    assert!(
        recorder
            .handle()
            .render()
            .contains("geoclaim_copy_incomplete 1")
    );
    west.set(between(0.5, 4.5), Some("n > 1".parse().unwrap()));
    assert_eq!(next().await, "west 234");
}
