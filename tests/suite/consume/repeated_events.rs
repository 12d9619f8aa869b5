//! Tests that the consumer does not fetch the body of an event again after the sink has applied it.

use std::{
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};

use async_trait::async_trait;
use geoclaim_common::{Envelope, Fault, envelope::Content, stream::MemorySource};
use geoclaim_consumer::{
    ConsumeSettings,
    sink::{Change, Effect, MatchedEnvelope, Sink},
};
use geoclaim_tests::{
    binary,
    components::{Postgres, require},
    faulty::{Behaviour, FaultyStore, Operation},
    sample::{large, lines, point},
};
use tokio::sync::Mutex;

use crate::support::{Components, ConsumerFixture, THEN, memory, published};

/// Area that the features meet, and another one.
const AREA: &str = "0,0,40,40";
const OTHER: &str = "0,0,30,30";

/// Consumes five events, then reads the topic again with the same areas and with others.
#[track_caller]
fn is_fetched_once(env: &[(String, String)], sink: &[&str]) {
    let folder = tempfile::tempdir().unwrap();
    let run = |args: &[&str], input: &str| {
        let run = binary::run_in(args, env, input.as_bytes(), Some(folder.path()));
        assert_eq!(run.code(), 0, "{}", run.stderr);
        run
    };
    let features: Vec<String> = ["a", "b", "c", "d", "e"].map(large).into();
    run(&["publish", "-"], &lines(&features));
    let consume = |area: &str, flags: &[&str]| {
        let args = ["consume", "--report", "json", "--aoi", area];
        let report = run(&[&args, sink, flags].concat(), "").report();
        ["applied", "duplicate", "fetched"].map(|name| report[name].as_u64().unwrap())
    };
    assert_eq!(consume(AREA, &["-e"]), [5, 0, 5]);
    assert_eq!(consume(AREA, &["--from-start"]), [0, 5, 0], "{sink:?}");
    let [_, _, fetched] = consume(OTHER, &["--from-start"]);
    assert_eq!(fetched, 5, "{sink:?}: the areas have changed");
    // Records of a topic cannot be updated with the new areas.
    let again = if sink[1].starts_with("kafka:") { 5 } else { 0 };
    assert_eq!(consume(OTHER, &["--from-start"])[2], again, "{sink:?}");
}

#[test]
fn a_local_file_needs_each_body_once() {
    let env = [("GEOCLAIM_LOCAL".to_owned(), "data".to_owned())];
    is_fetched_once(&env, &["--sink", "gpkg:x.gpkg"]);
    is_fetched_once(&env, &["--sink", "gpkg:x.gpkg", "--clip"]);
    let copies = tempfile::tempdir().unwrap();
    let url = format!("file://{}", copies.path().display());
    is_fetched_once(&env, &["--sink", &url]);
}

#[test]
fn postgis_needs_each_body_once() {
    let Some(cluster) = require("postgres", Postgres::shared()) else {
        return;
    };
    let env = [("GEOCLAIM_LOCAL".to_owned(), "data".to_owned())];
    let database = cluster.create_database().unwrap();
    is_fetched_once(&env, &["--sink", &cluster.url(&database)]);
}

#[test]
fn a_topic_needs_each_body_once() {
    let Some(real) = Components::get() else {
        return;
    };
    let place = real.place("once", 2);
    let sink = format!("kafka:{}-output", place.name);
    is_fetched_once(&place.env, &["--sink", &sink, "--create-topic"]);
}

#[test]
fn consumers_share_a_cache_of_bodies() {
    let folder = tempfile::tempdir().unwrap();
    let run = |args: &[&str], input: &str| {
        let env = [("GEOCLAIM_LOCAL".to_owned(), "data".to_owned())];
        let run = binary::run_in(args, &env, input.as_bytes(), Some(folder.path()));
        assert_eq!(run.code(), 0, "{}", run.stderr);
        run
    };
    let features: Vec<String> = ["a", "b", "c"].map(large).into();
    run(&["publish", "-"], &lines(&features));
    let consume = |sink: &str| {
        let args = [
            "consume", "-e", "--report", "json", "--aoi", AREA, "--cache", "cache",
        ];
        let report = run(&[&args[..], &["--sink", sink]].concat(), "").report();
        ["applied", "fetched"].map(|name| report[name].as_u64().unwrap())
    };
    assert_eq!(consume("gpkg:one.gpkg"), [3, 3]);
    assert_eq!(consume("gpkg:other.gpkg"), [3, 0]);
    std::fs::remove_dir_all(folder.path().join("cache")).unwrap();
    assert_eq!(consume("gpkg:third.gpkg"), [3, 3]);
}

/// Slow sink with a single connection. Each call locks the connection until the call ends.
#[derive(Debug, Default)]
struct LockedSink {
    connection: Mutex<()>,
    asked: Arc<AtomicUsize>,
}

impl LockedSink {
    async fn work(&self) {
        let _connection = self.connection.lock().await;
        tokio::time::sleep(Duration::from_millis(2)).await;
    }
}

#[async_trait]
impl Sink for LockedSink {
    async fn apply(&self, batch: Arc<Vec<Change>>) -> Result<Vec<Effect>, Fault> {
        self.work().await;
        Ok(vec![Effect::Applied; batch.len()])
    }

    fn memory_for(&self, length: u64, _vertex_count: Option<u64>) -> u64 {
        2 * length
    }

    async fn has_applied(&self, events: Arc<Vec<MatchedEnvelope>>) -> Result<Vec<bool>, Fault> {
        self.asked.fetch_add(events.len(), Ordering::Relaxed);
        self.work().await;
        Ok(vec![false; events.len()])
    }
}

/// Checks that the consumer does not hang if it calls `has_applied` for later events while the sink
/// applies a batch.
#[tokio::test(flavor = "multi_thread")]
async fn a_question_does_not_block_a_slow_sink() {
    let store = memory();
    let features = (0..400).map(|n| match n % 3 {
        0 => large(&n.to_string()),
        _ => point(&n.to_string(), 1.0, 1.0),
    });
    let records = published(&store, lines(&features.collect::<Vec<_>>())).await;
    let settings = ConsumeSettings {
        batch_events: 1,
        ..ConsumeSettings::default()
    };
    let sink = LockedSink::default();
    let asked = Arc::clone(&sink.asked);
    let consumer = ConsumerFixture::new()
        .builder(sink, "[0,0,40,40]", store)
        .settings(settings)
        .build()
        .unwrap();
    let running = consumer.run(MemorySource::new(records, THEN));
    let ended = tokio::time::timeout(Duration::from_secs(60), running).await;
    let report = ended.expect("the consumer must not hang").unwrap();
    assert_eq!(report.applied, 400);
    let asked = asked.load(Ordering::Relaxed);
    assert!(
        (16..67).contains(&asked),
        "asked for {asked} of 134 new events"
    );
}

/// Checks that the consumer does not hang if two events wait for the same body.
#[tokio::test(flavor = "multi_thread")]
async fn two_events_can_wait_for_the_same_body() {
    let store = memory();
    let records = published(&store, large("a")).await;
    let faulty = FaultyStore::new(store, |operation, _, before| match (operation, before) {
        // The second event joins the fetch of the first one during the pause before the retry.
        (Operation::Get, 0) => Behaviour::Unavailable,
        (Operation::Get, 1) => Behaviour::Missing,
        _ => Behaviour::Pass,
    });
    let mut fixture = ConsumerFixture::new();
    let retry = &mut fixture.settings.retry;
    retry.first_pause = Duration::from_millis(100);
    retry.max_pause = retry.first_pause;
    retry.fresh_window = Duration::from_secs(2 * 3_600);
    let consumer = fixture
        .builder(LockedSink::default(), "[0,0,40,40]", Arc::new(faulty))
        .build()
        .unwrap();
    let twice = [records.clone(), records].concat();
    let running = consumer.run(MemorySource::new(twice, THEN));
    let ended = tokio::time::timeout(Duration::from_secs(60), running).await;
    let report = ended.expect("the consumer must not hang").unwrap();
    assert_eq!((report.applied, report.dead_lettered), (2, 0));
}

/// The body of the first event is missing at first. Meanwhile, the bodies of later events can fill
/// the memory budget. The consumer must not hang.
#[tokio::test(flavor = "multi_thread")]
async fn an_event_that_waits_for_its_body_keeps_its_memory() {
    let store = memory();
    let mut records = Vec::new();
    for id in ["a", "b", "c", "d"] {
        records.extend(published(&store, large(id)).await);
    }
    let first = Envelope::decode(records[0].value.as_deref().unwrap()).unwrap();
    let Content::Claim(claim) = first.content else {
        panic!("the body is stored");
    };
    let key = claim.key().to_string();
    let late = FaultyStore::new(store, move |operation, path, before| {
        match operation == Operation::Get && path == key && before == 0 {
            true => Behaviour::Missing,
            false => Behaviour::Pass,
        }
    });
    let mut fixture = ConsumerFixture::new();
    fixture.settings.retry.first_pause = Duration::from_millis(500);
    fixture.settings.retry.fresh_window = Duration::from_secs(2 * 3_600);
    // Each body needs three times its length, and there is room for three of them.
    fixture.settings.budget_bytes = 11 * claim.length;
    let consumer = fixture
        .builder(LockedSink::default(), "[0,0,40,40]", Arc::new(late))
        .build()
        .unwrap();
    let running = consumer.run(MemorySource::new(records, THEN));
    let ended = tokio::time::timeout(Duration::from_secs(60), running).await;
    let report = ended.expect("the consumer must not hang").unwrap();
    assert_eq!((report.applied, report.dead_lettered), (4, 0));
}
