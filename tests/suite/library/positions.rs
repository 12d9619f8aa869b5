//! A copy keeps its position itself, so it is right after a restore, other areas, a replay and a
//! late redrive.

use std::{fs, time::Duration};

use geoclaim::{Connection, Notice, ReplayFrom, Shortfall, Source, dead_letters::RedriveSettings};
use geoclaim_tests::{
    components::{Kafka, Postgres, require},
    sample::large,
};
use tokio::sync::oneshot;

use super::kafka::published;
use super::{copy, points, rows};
use crate::faults::broker_outages::delete_before;
use crate::support::{feature_ids, files_below};

/// Waits until `actual` returns `expected`.
async fn eventually(expected: &str, actual: impl Fn() -> String) {
    for _ in 0..1_200 {
        if actual() == expected {
            return;
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    assert_eq!(actual(), expected);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replay_does_not_bring_back_a_feature_that_left() {
    let folder = tempfile::tempdir().unwrap();
    let (data, file) = (Connection::local(&folder), folder.path().join("c.gpkg"));
    for x in [1, 30] {
        data.publish(points(&[("a", x)])).await.unwrap();
    }
    // The sink has only discarded the exit, as if the first record had come before it existed.
    let job = || {
        data.consume(file.to_str().unwrap())
            .areas("0,0,10,2".parse().unwrap())
    };
    let second = ReplayFrom::Offsets([(0, 1)].into());
    assert_eq!(job().replay(second).await.unwrap().report.discarded, 1);
    _ = job().replay(ReplayFrom::Start).await.unwrap();
    assert_eq!(rows(&file), [""; 0]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replay_with_other_areas_is_undone_by_the_next_run() {
    let folder = tempfile::tempdir().unwrap();
    let (data, file) = (Connection::local(&folder), folder.path().join("c.gpkg"));
    data.publish(points(&[("a", 1), ("b", 20)])).await.unwrap();
    _ = copy(&data, &file, 10).await;
    let job = data.consume(file.to_str().unwrap());
    _ = job
        .replay(ReplayFrom::Offsets([(0, 1)].into()))
        .await
        .unwrap();
    assert_eq!(rows(&file), ["a@1", "b@20"]);
    _ = copy(&data, &file, 10).await;
    assert_eq!(rows(&file), ["a@1"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_late_redrive_brings_back_no_feature_that_left_or_was_deleted() {
    let Some(kafka) = require("kafka", Kafka::shared()) else {
        return;
    };
    let folder = tempfile::tempdir().unwrap();
    let store = folder.path().join("store");
    let data = Connection::kafka(
        kafka.bootstrap(),
        "library-redrive",
        store.to_str().unwrap(),
    );
    let consume = async |name: &str| {
        let file = folder.path().join(format!("{name}.gpkg"));
        let job = data
            .consume(file.to_str().unwrap())
            .group(format!("library-{name}"));
        let job = job.areas("0,0,10,2".parse().unwrap()).until_end();
        (job.await.unwrap().report, feature_ids(&file))
    };
    let sources = ["left", "deleted", "kept"].map(|id| Source::bytes(id, large(id)));
    data.publish(sources).create_topic(1).await.unwrap();
    let bodies = files_below(&store.join("geom")).into_iter();
    let bodies: Vec<_> = bodies
        .map(|path| (fs::read(&path).unwrap(), path))
        .collect();
    for (body, path) in &bodies {
        fs::write(path, vec![b' '; body.len()]).unwrap();
    }
    assert_eq!(consume("early").await.0.dead_lettered, 3);
    for (body, path) in &bodies {
        fs::write(path, body).unwrap();
    }
    data.publish(points(&[("left", 50)]))
        .delete(["deleted"])
        .await
        .unwrap();
    consume("early").await;
    tokio::task::block_in_place(|| delete_before(kafka.bootstrap(), "library-redrive", 5));
    consume("late").await;

    let settings = RedriveSettings {
        max_redrives: 1,
        ..RedriveSettings::default()
    };
    let report = data.redrive().settings(settings).send().await.unwrap();
    assert_eq!((report.sent, report.outdated), (1, 2));
    assert_eq!(consume("early").await.1, ["kept"]);
    // This sink has loaded the state.
    assert_eq!(consume("late").await.1, ["kept"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restored_sink_and_a_second_one_of_the_group_catch_up() {
    let Some((data, folder)) = published("restored").await else {
        return;
    };
    let path = |name: &str| folder.path().join(name);
    let consume = async |name: &str| {
        let job = data.consume(path(name).to_str().unwrap());
        job.group("library-restored").until_end().await.unwrap()
    };
    _ = consume("c.gpkg").await;
    fs::copy(path("c.gpkg"), path("backup")).unwrap();
    // With fewer features, the new sink would load the state.
    data.publish(points(&[("a", 2), ("c", 1), ("d", 1), ("e", 1)]))
        .delete(["b"])
        .await
        .unwrap();
    _ = consume("c.gpkg").await;
    fs::copy(path("backup"), path("c.gpkg")).unwrap();
    for (name, shortfall, count) in [
        ("c.gpkg", Shortfall::OlderSink, 5),
        ("d.gpkg", Shortfall::NewSink, 7),
    ] {
        let consumed = consume(name).await;
        let [Notice::ReadingAgain { cause, events, .. }] = consumed.notices[..] else {
            panic!("{consumed:?}");
        };
        assert_eq!(
            (cause, events, consumed.report.consumed),
            (shortfall, count, count)
        );
        assert_eq!(rows(&path(name)), ["a@2", "c@1", "d@1", "e@1"]);
        assert_eq!(consume(name).await.report.consumed, 0);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn two_running_members_follow_other_areas_and_a_restored_database() {
    let (Some((data, folder)), Some(postgres)) = (
        published("running").await,
        require("postgres", Postgres::shared()),
    ) else {
        return;
    };
    let database = postgres.create_database().unwrap();
    let sql = |text: &str| postgres.query(&database, text).unwrap().trim().to_owned();
    let places = || {
        sql(
            "SELECT string_agg(feature_id || '@' || ST_X(geom), ' ' ORDER BY feature_id) FROM features",
        )
    };
    let areas = folder.path().join("areas.json");
    fs::write(&areas, "[0,0,10,2]").unwrap();
    let mut members = Vec::new();
    for _ in 0..2 {
        let job = data
            .consume(postgres.url(&database))
            .group("library-running");
        let job = job.areas_file(&areas).unwrap().open().await.unwrap();
        let (stop, stopped) = oneshot::channel::<()>();
        members.push((
            stop,
            tokio::spawn(job.run_until(async { drop(stopped.await) })),
        ));
    }
    eventually("a@1", places).await;
    fs::write(&areas, "[15, 0, 30, 2]").unwrap();
    eventually("b@20", places).await;

    let tables = [
        "features",
        "geoclaim_ledger",
        "geoclaim_features",
        "geoclaim_bookmarks",
    ];
    let each = |statement: fn(&str) -> String| {
        sql(&format!(
            "BEGIN; LOCK {}; {} COMMIT",
            "geoclaim_features, geoclaim_bookmarks",
            tables.map(statement).concat()
        ))
    };
    each(|table| format!("CREATE TABLE old_{table} AS TABLE {table};"));
    data.publish(points(&[("a", 16)]))
        .delete(["b"])
        .await
        .unwrap();
    eventually("a@16", places).await;
    eventually("4", || {
        sql("SELECT sum(next_offset) FROM geoclaim_bookmarks")
    })
    .await;
    each(|table| {
        format!(
            "DELETE FROM {table}; INSERT INTO {table} OVERRIDING SYSTEM VALUE TABLE old_{table};"
        )
    });
    eventually("a@16", places).await;
    for (stop, member) in members {
        stop.send(()).unwrap();
        let consumed = member.await.unwrap().unwrap();
        assert!(consumed.is_complete(), "{consumed:?}");
    }
}
