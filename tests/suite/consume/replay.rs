//! Tests of replays: into the same ledger, into a new one, from a time, from offsets, and with
//! missing bodies.

use std::{ops::ControlFlow, path::Path, time::Duration};

use geoclaim_common::{
    Body, Clock as _, Timestamp,
    clock::SystemClock,
    kafka::{KafkaSettings, read_topic},
    key,
};
use geoclaim_tests::{
    binary::{self, FinishedRun},
    components::{Postgres, require},
    proxy::Proxy,
    sample::{large, lines, point},
};
use object_store::ObjectStoreExt as _;
use rdkafka::{
    ClientConfig,
    producer::{BaseProducer, BaseRecord, Producer as _},
};

use crate::support::{Components, TopicAndBucket, feature_ids, s3};

const AREA: &str = "0,0,40,40";

fn publish(place: &TopicAndBucket, run: &str, features: &[String]) {
    let run = binary::run(
        &["publish", "--run", run],
        &place.env,
        lines(features).as_bytes(),
    );
    assert_eq!(run.code(), 0, "{}", run.stderr);
}

fn consume(place: &TopicAndBucket, folder: &Path, more: &[&str]) -> FinishedRun {
    let args = [&["consume", "--aoi", AREA, "--report", "json"][..], more].concat();
    binary::run_in(&args, &place.env, b"", Some(folder))
}

fn counts(run: &FinishedRun, names: &[&str]) -> Vec<u64> {
    let report = run.report();
    names
        .iter()
        .map(|name| {
            report[name]
                .as_u64()
                .unwrap_or_else(|| panic!("{name}: {report}\n{}", run.stderr))
        })
        .collect()
}

/// Returns some columns of each feature of a GeoPackage as one text, in the order of the ids.
fn rows_of(file: &Path, columns: &str) -> Vec<String> {
    let connection = rusqlite::Connection::open(file).unwrap();
    let select = format!("SELECT concat_ws('|', {columns}) FROM features ORDER BY feature_id");
    let mut statement = connection.prepare(&select).unwrap();
    let rows = statement.query_map([], |row| row.get(0)).unwrap();
    rows.map(Result::unwrap).collect()
}

fn points(from: usize, to: usize) -> Vec<String> {
    (from..to)
        .map(|n| point(&format!("f{n}"), 1.0, 1.0))
        .collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replay_changes_nothing_in_the_same_ledger_and_rebuilds_a_fresh_one() {
    let Some(real) = Components::get() else {
        return;
    };
    let Some(postgres) = require("postgres", Postgres::shared()) else {
        return;
    };
    let place = real.place("replay", 3);
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path();
    publish(&place, "one", &[points(0, 20), vec![large("l")]].concat());
    publish(&place, "two", &points(5, 10));
    let run = consume(&place, folder, &["-e"]);
    assert_eq!(counts(&run, &["consumed", "applied"]), [26, 26]);
    let run = consume(&place, folder, &["--from-start"]);
    assert_eq!(
        counts(&run, &["consumed", "applied", "duplicate"]),
        [26, 0, 26],
        "no event may be applied twice"
    );

    let rebuilt = [
        "--from-start",
        "--consumer",
        "again",
        "--sink",
        "gpkg:new.gpkg",
    ];
    let run = consume(&place, folder, &rebuilt);
    assert_eq!(
        (counts(&run, &["applied"]), run.code()),
        (vec![26], 0),
        "{}",
        run.stderr
    );
    let whole_rows = |file: &str| {
        let columns = "feature_id, event_id, version, body_sha256, areas, left_at IS NULL, hex(geom), properties";
        rows_of(&folder.join(file), columns)
    };
    assert_eq!(whole_rows("geoclaim.gpkg").len(), 21);
    assert_eq!(whole_rows("new.gpkg"), whole_rows("geoclaim.gpkg"));

    let database = postgres.create_database().unwrap();
    let url = postgres.url(&database);
    let states = "feature_id, event_id, version, body_sha256, left_at";
    let expected = rows_of(&folder.join("new.gpkg"), &format!("{states}, json(areas)"));
    for (consumer, naming) in [(&*place.name, &[][..]), ("other", &["--consumer", "other"])] {
        let options = [&["--from-start", "--sink", &url], naming].concat();
        let run = consume(&place, folder, &options);
        assert_eq!(run.code(), 0, "{}", run.stderr);

        let select = format!(
            r#"SELECT concat_ws('|', {states}, to_json(areas)) FROM features
               WHERE consumer = '{consumer}' ORDER BY feature_id COLLATE "C""#
        );
        let rows = postgres.query(&database, &select).unwrap();
        assert_eq!(rows.lines().collect::<Vec<_>>(), expected, "{consumer}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replay_begins_at_a_time_or_at_offsets() {
    let Some(real) = Components::get() else {
        return;
    };
    let place = real.place("replay-from", 1);
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path();
    publish(&place, "one", &points(0, 6));
    tokio::time::sleep(Duration::from_millis(50)).await;
    let between = SystemClock.now();
    publish(&place, "two", &points(6, 10));
    let run = consume(&place, folder, &["--from", &between.to_rfc3339()]);
    assert_eq!(
        counts(&run, &["consumed", "applied"]),
        [4, 4],
        "{}",
        run.stderr
    );
    assert_eq!(
        counts(
            &consume(&place, folder, &["--from", "1h"]),
            &["consumed", "applied", "duplicate"]
        ),
        [10, 6, 4]
    );
    assert_eq!(
        counts(
            &consume(&place, folder, &["--from", "2999-01-01T00:00:00Z"]),
            &["consumed"]
        ),
        [0]
    );
    let offsets = |text: &str| {
        std::fs::write(folder.join("offsets.csv"), text).unwrap();
        consume(&place, folder, &["--from-offsets", "offsets.csv"])
    };
    assert_eq!(
        counts(
            &offsets(&format!("{},0,7\n", place.name)),
            &["consumed", "duplicate"]
        ),
        [3, 3]
    );
    for (text, words) in [
        ("0,11", "from offset 11: it has offsets 0 to 10"),
        ("3,0", "has no partition 3"),
        ("x", "expected"),
    ] {
        let run = offsets(text);
        assert!(
            run.code() == 2 && run.stderr.contains(words),
            "{}",
            run.stderr
        );
    }
    let both = consume(&place, folder, &["--from-start", "--from", "1h"]);
    assert!(
        both.code() == 2 && both.stderr.contains("cannot be used with"),
        "{}",
        both.stderr
    );
    // Replays do not move the offsets of the group, so the group starts at the beginning.
    assert_eq!(
        counts(
            &consume(&place, folder, &["-e"]),
            &["consumed", "duplicate"]
        ),
        [10, 10]
    );
}

/// Copies the records of a topic to another topic, with `time` as their timestamp.
fn copy(real: &Components, from: &str, to: &str, time: Timestamp) {
    let bootstrap = real.kafka.bootstrap();
    let producer: BaseProducer = ClientConfig::new()
        .set("bootstrap.servers", bootstrap)
        .create()
        .unwrap();
    read_topic(&KafkaSettings::new(bootstrap), from, |record| {
        let key = record.key.unwrap();
        let value = record.value.unwrap();
        producer
            .send(
                BaseRecord::to(to)
                    .key(&key[..])
                    .payload(&value[..])
                    .timestamp(time.as_millis()),
            )
            .unwrap();
        ControlFlow::Continue(())
    })
    .unwrap();
    producer.flush(Duration::from_secs(10)).unwrap();
}

/// Deletes the bodies of two envelopes. The old envelope must become a dead letter; the consumer
/// must wait for the body of the fresh one.
#[tokio::test(flavor = "multi_thread")]
async fn a_missing_body_makes_an_old_envelope_a_dead_letter_and_is_awaited_for_a_fresh_one() {
    let Some(real) = Components::get() else {
        return;
    };
    let place = real.place("gone", 1);
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path();
    let source = format!("{}-source", place.name);
    real.kafka.create_topic(&source, 1, &[]).unwrap();
    let now = SystemClock.now();
    for (name, age_ms) in [("old", 3_600_000), ("fresh", 0)] {
        let run = binary::run(
            &[
                "publish",
                "--run",
                name,
                "--topic",
                &format!("{source}-{name}"),
                "--create-topic",
            ],
            &place.env,
            lines(&[large(name)]).as_bytes(),
        );
        assert_eq!(run.code(), 0, "{}", run.stderr);
        copy(
            &real,
            &format!("{source}-{name}"),
            &place.name,
            Timestamp::from_millis(now.as_millis() - age_ms),
        );
    }
    let store = s3(&real, &place.name);
    let key_of = |name: &str| key::of(&Body::new(large(name).into()).claim().digest);
    for name in ["old", "fresh"] {
        store.delete(&key_of(name)).await.unwrap();
    }
    let args = [
        "consume",
        "--aoi",
        AREA,
        "--from-start",
        "--fresh-window",
        "600",
        "--report",
        "json",
    ];
    let endpoint = real.store.endpoint();
    let proxy = Proxy::before(endpoint.rsplit(':').next().unwrap().parse().unwrap()).unwrap();
    let mut env = place.env.clone();
    env.push((
        "AWS_ENDPOINT".into(),
        format!("http://127.0.0.1:{}", proxy.port()),
    ));
    let mut child = binary::start(&args, &env, Some(folder));
    let letters = format!("{}.dead-letters", place.name);
    let read_reasons = || {
        let mut reasons = Vec::new();
        let read = read_topic(
            &KafkaSettings::new(real.kafka.bootstrap()),
            &letters,
            |record| {
                let reason = record
                    .headers
                    .iter()
                    .find(|(name, _)| name == "geoclaim.reason")
                    .unwrap()
                    .1
                    .clone()
                    .unwrap();
                reasons.push((
                    String::from_utf8_lossy(&record.key.unwrap()).into_owned(),
                    String::from_utf8_lossy(&reason).into_owned(),
                ));
                ControlFlow::Continue(())
            },
        );
        read.map(|_| reasons)
    };
    child.wait_until("the old envelope must become a dead letter", || {
        read_reasons().is_ok_and(|it| !it.is_empty())
    });
    let heads = proxy.heads();
    child.wait_until("the consumer must keep asking for the fresh body", || {
        proxy.heads() >= heads + 2
    });
    let reasons = read_reasons().unwrap();
    assert_eq!(
        reasons,
        [("old".to_owned(), "body_missing".to_owned())],
        "{}",
        child.stderr()
    );
    store
        .put(&key_of("fresh"), large("fresh").into())
        .await
        .unwrap();
    let run = child.wait();
    assert_eq!(
        counts(&run, &["consumed", "applied", "dead_lettered"]),
        [2, 1, 1],
        "{}",
        run.stderr
    );
    assert_eq!(run.code(), 1);
    assert_eq!(feature_ids(&folder.join("geoclaim.gpkg")), ["fresh"]);
}
