//! Tests that the publisher stores each body before it sends the envelope: from recorded calls,
//! with failing stores, and with a kill in between.

use std::{
    process::{Command, Stdio},
    sync::{Arc, Mutex},
    time::Duration,
};

use async_trait::async_trait;
use geoclaim_common::{
    Envelope, Fault, FaultKind,
    store::{self, Store, open, open_existing},
    stream::{EnvelopeWriter, MemoryTopic, OutgoingRecord, PendingWrite},
};
use geoclaim_producer::{Publisher, Source};
use geoclaim_tests::{
    faulty::{Behaviour, FaultyStore, Operation, objects},
    sample::{large, lines, point},
};

use crate::support::{ConsumerFixture, history_of, memory, publish_to, published, run_named};

/// Sink that records how many store calls preceded each record.
#[derive(Debug)]
struct NotingSink {
    store: FaultyStore,
    sink: MemoryTopic,
    at: Arc<Mutex<Vec<(String, usize)>>>,
}

#[async_trait]
impl EnvelopeWriter for NotingSink {
    async fn send(&self, record: OutgoingRecord) -> PendingWrite {
        let key = String::from_utf8_lossy(record.key.as_ref().unwrap()).into_owned();
        self.at
            .lock()
            .unwrap()
            .push((key, self.store.calls().len()));
        self.sink.send(record).await
    }

    async fn flush(&self, _within: Duration) -> Result<(), Fault> {
        Ok(())
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_body_is_put_and_seen_before_its_envelope_is_sent() {
    let store = FaultyStore::recording(memory());
    let at = Arc::new(Mutex::new(Vec::new()));
    let sink = NotingSink {
        store: store.clone(),
        sink: MemoryTopic::default(),
        at: Arc::clone(&at),
    };
    let publisher = Publisher::builder(Arc::new(store.clone()), Arc::new(sink))
        .settings(run_named("r"))
        .on_problem(|problem| panic!("{problem}"))
        .build()
        .unwrap();
    let ids = ["a", "b", "c", "d"];
    let text = lines(&ids.map(large));
    publisher.run([Source::bytes("t", text)]).await.unwrap();
    let calls = store.calls();
    for (id, calls_before) in at.lock().unwrap().iter() {
        let key = geoclaim_common::key::of(&geoclaim_common::Digest::of(large(id).as_bytes()))
            .to_string();
        let of_body: Vec<Operation> = calls[..*calls_before]
            .iter()
            .filter(|call| call.key == key)
            .map(|call| call.op)
            .collect();
        assert_eq!(of_body, [Operation::Create, Operation::Head], "{id}");
    }
    assert_eq!(
        at.lock()
            .unwrap()
            .iter()
            .map(|(id, _)| id.as_str())
            .collect::<Vec<_>>(),
        ids,
        "envelopes are sent in the order of the input"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_failed_put_publishes_nothing_and_holds_its_feature_back() {
    let sink = MemoryTopic::default();
    let bad_key =
        geoclaim_common::key::of(&geoclaim_common::Digest::of(large("a").as_bytes())).to_string();
    let store = FaultyStore::new(memory(), move |op, key, _| {
        if op != Operation::Head && key == bad_key {
            Behaviour::Unavailable
        } else {
            Behaviour::Pass
        }
    });
    let text = lines(&[
        large("a"),
        point("b", 1.0, 1.0),
        point("a", 2.0, 2.0),
        large("c"),
    ]);
    let report = publish_to(Arc::new(store), sink.clone(), run_named("r"), text).await;
    assert_eq!(
        (
            report.read,
            report.published,
            report.failed,
            report.rejected
        ),
        (4, 2, 2, 0)
    );
    let keys: Vec<_> = sink
        .records()
        .iter()
        .map(|record| record.key.clone().unwrap())
        .collect();
    assert_eq!(
        keys,
        ["b", "c"],
        "a later event of the failed feature must not be published either"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn an_already_exists_answer_is_verified_before_the_envelope_is_sent() {
    // Four faulty answers to the first create: a conflict although the key is free, a lost answer,
    // an object that is stored incompletely, and an outage.
    for (name, script) in [
        (
            "conflict",
            (|op, before| {
                if op == Operation::Create && before == 0 {
                    Behaviour::Conflict
                } else {
                    Behaviour::Pass
                }
            }) as fn(Operation, usize) -> Behaviour,
        ),
        ("lost", |op, before| {
            if op == Operation::Create && before == 0 {
                Behaviour::DoneButLost
            } else {
                Behaviour::Pass
            }
        }),
        ("short", |op, before| {
            if op == Operation::Create && before == 0 {
                Behaviour::StoredShort(10)
            } else {
                Behaviour::Pass
            }
        }),
        ("outage", |op, before| {
            if op == Operation::Create && before < 3 {
                Behaviour::Unavailable
            } else {
                Behaviour::Pass
            }
        }),
    ] {
        let inner = memory();
        let store: Store = Arc::new(FaultyStore::new(
            Arc::clone(&inner),
            move |op, _, before| script(op, before),
        ));
        let records = published(&store, large("a")).await;
        assert_eq!(records.len(), 1, "{name}");
        let bench = ConsumerFixture::new();
        let (report, _) = bench.consume(records, "[0,0,40,40]", inner).await;
        assert_eq!(
            report.applied, 1,
            "{name}: the stored body must be complete"
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_same_bytes_are_stored_once_and_every_event_resolves() {
    let store = memory();
    let text = large("a");
    let left = MemoryTopic::default();
    let right = MemoryTopic::default();
    let both = tokio::join!(
        publish_to(
            Arc::clone(&store),
            left.clone(),
            run_named("r"),
            text.clone()
        ),
        publish_to(Arc::clone(&store), right.clone(), run_named("s"), text),
    );
    assert_eq!(both.0.bodies_written + both.1.bodies_written, 1);
    assert_eq!(objects(&store).await, 1);
    let records: Vec<_> = left.records().into_iter().chain(right.records()).collect();
    let (report, _) = ConsumerFixture::new()
        .consume(records, "[0,0,40,40]", store)
        .await;
    assert_eq!(
        (report.applied, report.fetched >= 1),
        (2, true),
        "both events must be applied although they share one body"
    );
}

/// Sink that never acknowledges a record. The publisher therefore stores the body, and then waits
/// forever for the envelope to be written.
#[derive(Debug)]
struct StuckSink;

#[async_trait]
impl EnvelopeWriter for StuckSink {
    async fn send(&self, _record: OutgoingRecord) -> PendingWrite {
        println!("body is in place");
        std::future::pending().await
    }

    async fn flush(&self, _within: Duration) -> Result<(), Fault> {
        Ok(())
    }
}

const CHILD_STORE: &str = "GEOCLAIM_TEST_CHILD_STORE";

/// Work of the child process of the next test.
async fn stop_between_put_and_publish(url: &str) {
    let (store, settings) = (open(url).unwrap(), run_named("nightly"));
    let history = history_of(&store, &settings).await;
    Publisher::builder(store, Arc::new(StuckSink))
        .history(history)
        .settings(settings)
        .on_problem(|problem| panic!("{problem}"))
        .build()
        .unwrap()
        .run([Source::bytes("text", large("a"))])
        .await
        .unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_kill_between_put_and_publish_leaves_a_body_and_no_envelope_and_the_repeat_has_one_effect()
 {
    if let Ok(url) = std::env::var(CHILD_STORE) {
        return stop_between_put_and_publish(&url).await;
    }
    // The child runs this test too. The thread of a test has its name.
    let test = std::thread::current().name().unwrap().to_owned();
    let folder = tempfile::tempdir().unwrap();
    let url = folder.path().join("bodies").to_string_lossy().into_owned();
    let mut child = Command::new(std::env::current_exe().unwrap())
        .args([&test, "--exact", "--nocapture"])
        .env(CHILD_STORE, &url)
        .stdout(Stdio::piped())
        .stderr(Stdio::null())
        .spawn()
        .unwrap();
    let out = std::io::BufReader::new(child.stdout.take().unwrap());
    let seen = std::io::BufRead::lines(out)
        .map_while(Result::ok)
        .any(|line| line.contains("body is in place"));
    assert!(
        seen,
        "the child must reach the point between storing and publishing"
    );
    child.kill().unwrap();
    child.wait().unwrap();

    let store = open_existing(&url).unwrap();
    assert_eq!(
        objects(&store).await,
        1,
        "the killed child leaves exactly one body"
    );
    // Repeated runs have the same event ids, so two repeats have one effect.
    let mut records = Vec::new();
    for _ in 0..2 {
        let sink = MemoryTopic::default();
        let report = publish_to(
            Arc::clone(&store),
            sink.clone(),
            run_named("nightly"),
            large("a"),
        )
        .await;
        assert_eq!(
            (report.published, report.bodies_written),
            (1, 0),
            "a repeated run finds the body and does not write it again"
        );
        records.extend(sink.records());
    }
    let ids: Vec<String> = records
        .iter()
        .map(|record| {
            Envelope::decode(record.value.as_ref().unwrap())
                .unwrap()
                .event_id
        })
        .collect();
    assert_eq!(ids[0], ids[1]);
    let (report, _) = ConsumerFixture::new()
        .consume(records, "[0,0,40,40]", store)
        .await;
    assert_eq!((report.applied, report.duplicate), (1, 1));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_store_that_ignores_the_condition_of_a_create_is_found_out_at_the_start() {
    let careless = FaultyStore::new(memory(), |op, _, _| {
        if op == Operation::Create {
            Behaviour::Careless
        } else {
            Behaviour::Pass
        }
    });
    let inner: Store = Arc::new(careless);
    let fault = store::check_creates(&inner).await.unwrap_err();
    assert!(
        fault.kind == FaultKind::Configuration && fault.to_string().contains("ignores it"),
        "{fault}"
    );
    assert_eq!(
        objects(&inner).await,
        0,
        "the check must delete its probe object"
    );
    store::check_creates(&memory()).await.unwrap();
}
