//! Consume jobs with a local directory: areas, sinks, notices and progress.

use std::{
    fs,
    sync::{Arc, Mutex},
};

use geoclaim::{
    Connection, Fault, FaultKind, Notice, Setting, Shortfall, Source, async_trait,
    sink::{self, Change, Effect, Sink, gpkg::GeoPackageSink},
};
use geoclaim_tests::sample::large;

use super::{copy, points, rows};

#[tokio::test(flavor = "multi_thread")]
async fn other_areas_and_a_lost_sink_are_filled_by_themselves() {
    let folder = tempfile::tempdir().unwrap();
    let (data, file) = (Connection::local(&folder), folder.path().join("c.gpkg"));
    data.publish(points(&[("a", 1), ("b", 20)])).await.unwrap();
    assert_eq!(copy(&data, &file, 10).await.notices, []);
    let again = copy(&data, &file, 10).await.notices;
    assert!(
        matches!(again[..], [Notice::AlreadyRead { events: 2, .. }]),
        "{again:?}"
    );
    let wider = copy(&data, &file, 30).await.notices;
    assert!(
        matches!(
            wider[..],
            [Notice::ReadingAgain {
                cause: Shortfall::NewAreas,
                ..
            }]
        ),
        "{wider:?}"
    );
    assert_eq!(rows(&file), ["a@1", "b@20"]);
    fs::remove_file(&file).unwrap();
    let lost = copy(&data, &file, 10).await.notices;
    assert!(
        matches!(
            lost[..],
            [Notice::ReadingAgain {
                cause: Shortfall::NewSink,
                ..
            }]
        ),
        "{lost:?}"
    );
    assert_eq!(rows(&file), ["a@1"]);
}

/// Sink that keeps no bookmarks, and lists the ids that it receives.
#[derive(Clone, Debug, Default)]
struct IdList(Arc<Mutex<Vec<String>>>);

#[async_trait]
impl Sink for IdList {
    async fn apply(&self, batch: Arc<Vec<Change>>) -> Result<Vec<Effect>, Fault> {
        let ids = batch.iter().map(|change| change.feature_id.clone());
        self.0.lock().unwrap().extend(ids);
        Ok(vec![Effect::Applied; batch.len()])
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_sink_of_the_caller_is_filled_again_only_if_it_keeps_bookmarks() {
    let folder = tempfile::tempdir().unwrap();
    let (data, file) = (Connection::local(&folder), folder.path().join("c.gpkg"));
    data.publish(points(&[("a", 1), ("b", 20)])).await.unwrap();
    let list = IdList::default();
    for (areas, expected) in [("0,0,10,2", &["a@1"][..]), ("0,0,30,2", &["a@1", "b@20"])] {
        let job = data.consume_into(list.clone()).ordered(false).group("list");
        _ = job.areas(areas.parse().unwrap()).until_end().await.unwrap();
        assert_eq!(*list.0.lock().unwrap(), ["a"]);
        let job = data.consume_into(GeoPackageSink::open(&file, "own").unwrap());
        _ = job.areas(areas.parse().unwrap()).until_end().await.unwrap();
        assert_eq!(rows(&file), expected);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_damaged_body_becomes_a_dead_letter_and_the_result_says_so() {
    let folder = tempfile::tempdir().unwrap();
    let (data, file) = (Connection::local(&folder), folder.path().join("c.gpkg"));
    data.publish([Source::bytes("large", large("a"))])
        .await
        .unwrap();
    data.publish(points(&[("b", 2)])).await.unwrap();
    let body = crate::support::files_below(&folder.path().join("bodies/geom")).remove(0);
    fs::write(body, large("z")).unwrap();
    let consumed = copy(&data, &file, 10).await;
    assert_eq!(
        (consumed.report.dead_lettered, consumed.is_complete()),
        (1, false)
    );
    assert_eq!(rows(&file), ["b@2"]);
    assert!(folder.path().join("features.dead-letters.topic").is_file());
}

#[tokio::test(flavor = "multi_thread")]
async fn the_jobs_of_a_connection_share_a_store_in_memory() {
    let folder = tempfile::tempdir().unwrap();
    let data = Connection::local(&folder).store("memory://");
    data.publish([Source::bytes("large", large("a"))])
        .await
        .unwrap();
    let report = copy(&data, &folder.path().join("c.gpkg"), 10).await.report;
    assert_eq!((report.fetched, report.applied), (1, 1));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_wrong_sink_is_refused_without_its_password() {
    let folder = tempfile::tempdir().unwrap();
    let data = Connection::local(&folder);
    data.publish(points(&[("a", 1)])).await.unwrap();
    for url in [
        "mysql://geo:hunter2@127.0.0.1:1/db",
        "kafka:alps",
        "/no/such/c.gpkg",
    ] {
        let job = data.consume(url).until_end();
        assert!(!format!("{job:?}").contains("hunter2"));
        for fault in [
            job.await.unwrap_err(),
            sink::open(url, "c").await.unwrap_err(),
        ] {
            assert_eq!(
                (fault.kind, fault.settings()[0]),
                (FaultKind::Configuration, Setting::Sink)
            );
            assert!(!fault.to_string().contains("hunter2"), "{fault}");
        }
    }
}
