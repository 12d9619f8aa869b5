//! Tests that publishers protect the bodies they rely on from the sweep. They check the rules of
//! the model in `protocol` against stores.

use std::{
    sync::{Arc, Mutex},
    time::{Duration, Instant},
};

use async_trait::async_trait;
use geoclaim_common::{
    Body, Fault, key,
    retention::{ProtocolTiming, PublishedRetention},
    store::Store,
    stream::{EnvelopeWriter, MemoryTopic, OutgoingRecord, PendingWrite},
};
use geoclaim_producer::{
    PublishReport, PublishSettings, Publisher, Source,
    put::{PutOutcome, PutSettings, Putter},
};
use geoclaim_tests::{
    faulty::{Behaviour, FaultyStore, Operation},
    sample::{large, lines},
};
use object_store::{ObjectStoreExt as _, path::Path};

use crate::support::{AgedStore, memory, run_named};

const HOUR: Duration = Duration::from_secs(3_600);

fn body() -> Body {
    Body::new(br#"{"type":"Point","coordinates":[1,2]}"#.as_slice().into())
}

/// Returns put settings with a boundary of 8 days and 10 minutes: 7 days of retention, 1 day of
/// margin and a publish deadline of 10 minutes.
fn settings() -> PutSettings {
    let timing = ProtocolTiming::default();
    PutSettings {
        boundary: 7 * 24 * HOUR + timing.slack(),
        deadline: Duration::from_secs(20),
        ..PutSettings::default()
    }
}

#[tokio::test]
async fn a_body_older_than_half_the_boundary_is_written_again_and_a_younger_one_is_left() {
    let local = AgedStore::new();
    let body = body();
    let putter = Putter::new(Arc::clone(&local.store), settings());
    assert_eq!(putter.put(&body).await.unwrap().put, PutOutcome::Written);
    local.make_old(&body, 95 * HOUR);
    assert_eq!(putter.put(&body).await.unwrap().put, PutOutcome::Present);
    assert!(
        local.age(&body) > 94 * HOUR,
        "a young body must not be rewritten"
    );
    local.make_old(&body, 97 * HOUR);
    assert_eq!(putter.put(&body).await.unwrap().put, PutOutcome::Renewed);
    assert!(local.age(&body) < HOUR, "a renewed body must be new");
    assert_eq!(putter.put(&body).await.unwrap().put, PutOutcome::Present);
}

/// Settle time for which a test can wait.
const SHORT_SETTLE: Duration = Duration::from_secs(2);

/// Settle time that no put which is made at once comes near.
const LONG_SETTLE: Duration = Duration::from_secs(300);

/// Returns a store in which a sweep has announced a boundary of ten hours, and this settle time.
async fn swept_store(settle_time: Duration) -> AgedStore {
    let local = AgedStore::new();
    let timing = ProtocolTiming {
        settle_time,
        delete_deadline: Duration::from_secs(1),
        ..ProtocolTiming::default()
    };
    let boundary = 10 * HOUR;
    PublishedRetention { boundary, timing }
        .announce(&local.store)
        .await
        .unwrap();
    local
}

/// Puts a body, and fails if that waits for [`LONG_SETTLE`].
async fn put_at_once(putter: &Putter, body: &Body) -> PutOutcome {
    let put = tokio::time::timeout(LONG_SETTLE / 2, putter.put(body)).await;
    put.expect("the publisher must not wait for the settle time")
        .unwrap()
        .put
}

#[tokio::test]
async fn a_body_within_an_announced_boundary_is_renewed_without_a_wait() {
    let local = swept_store(LONG_SETTLE).await;
    let body = body();
    let putter = Putter::new(Arc::clone(&local.store), settings());
    assert_eq!(put_at_once(&putter, &body).await, PutOutcome::Written);

    local.make_old(&body, 4 * HOUR);
    assert_eq!(put_at_once(&putter, &body).await, PutOutcome::Present);

    // No sweep can have found the body older than ten hours.
    local.make_old(&body, 6 * HOUR);
    assert_eq!(put_at_once(&putter, &body).await, PutOutcome::Renewed);
}

#[tokio::test]
async fn a_body_beyond_an_announced_boundary_is_renewed_after_the_settle_time() {
    let local = swept_store(SHORT_SETTLE).await;
    let body = body();
    local.put(&body, 11 * HOUR).await;
    let putter = Putter::new(Arc::clone(&local.store), settings());

    let started = Instant::now();
    assert_eq!(putter.put(&body).await.unwrap().put, PutOutcome::Renewed);

    assert!(
        started.elapsed() >= SHORT_SETTLE,
        "a sweep can have found the body older than the boundary"
    );
}

#[tokio::test]
async fn a_publisher_waits_before_it_relies_on_a_new_body_of_another_publisher() {
    let local = swept_store(SHORT_SETTLE).await;
    let body = body();
    let putter = || Putter::new(Arc::clone(&local.store), settings());

    let started = Instant::now();
    assert_eq!(putter().put(&body).await.unwrap().put, PutOutcome::Written);
    assert_eq!(putter().put(&body).await.unwrap().put, PutOutcome::Present);

    assert!(
        started.elapsed() >= SHORT_SETTLE,
        "the second publisher must wait for the settle time"
    );
}

#[tokio::test]
async fn a_body_that_a_sweep_deletes_while_it_settles_is_put_again() {
    let inner = memory();
    let body = body();
    let timing = ProtocolTiming {
        settle_time: Duration::from_secs(2),
        delete_deadline: Duration::from_secs(1),
        ..ProtocolTiming::default()
    };
    PublishedRetention {
        boundary: Duration::from_secs(10 * 3_600),
        timing,
    }
    .announce(&inner)
    .await
    .unwrap();
    inner
        .put(&body.claim().key(), body.bytes().clone().into())
        .await
        .unwrap();
    let putter = Putter::new(Arc::clone(&inner), settings());
    let delete = async {
        tokio::time::sleep(Duration::from_millis(500)).await;
        inner.delete(&body.claim().key()).await.unwrap();
    };
    let (seen, ()) = tokio::join!(putter.put(&body), delete);
    assert_eq!(seen.unwrap().put, PutOutcome::Written);
    inner.head(&body.claim().key()).await.unwrap();
}

#[tokio::test]
async fn a_create_whose_answer_is_lost_does_not_make_an_old_body_young() {
    let local = AgedStore::new();
    let body = body();
    let putter = |store: Store| Putter::new(store, settings());
    putter(Arc::clone(&local.store)).put(&body).await.unwrap();
    local.make_old(&body, 97 * HOUR);
    let faulty = FaultyStore::new(Arc::clone(&local.store), |op, key, before| match op {
        Operation::Create if key.starts_with("geom") && before == 0 => Behaviour::Unavailable,
        _ => Behaviour::Pass,
    });
    putter(Arc::new(faulty)).put(&body).await.unwrap();
    assert!(local.age(&body) < HOUR, "the old body must be rewritten");
}

fn publisher(store: Store, sink: Arc<impl EnvelopeWriter + 'static>) -> Publisher {
    concurrent_publisher(store, sink, PublishSettings::default().concurrency)
}

fn concurrent_publisher(
    store: Store,
    sink: Arc<impl EnvelopeWriter + 'static>,
    concurrency: usize,
) -> Publisher {
    let timing = ProtocolTiming {
        publish_deadline: Duration::from_secs(2),
        ..ProtocolTiming::default()
    };
    Publisher::builder(store, sink)
        .settings(PublishSettings {
            timing,
            concurrency,
            delivery_timeout: Some(Duration::from_secs(1)),
            put_timeout: Duration::from_secs(20),
            ..run_named("relied-on")
        })
        .on_problem(|problem| println!("{problem}"))
        .build()
        .unwrap()
}

async fn publish(publisher: Publisher, text: String) -> PublishReport {
    publisher.run([Source::bytes("text", text)]).await.unwrap()
}

fn key_of(feature: &str) -> Path {
    key::of(&Body::new(feature.to_owned().into()).claim().digest)
}

/// The first body takes three seconds to store. Meanwhile, the second body waits in the store and
/// is deleted.
#[tokio::test(flavor = "multi_thread")]
async fn a_publisher_that_has_dawdled_looks_again_before_it_sends() {
    let inner = memory();
    let features = [large("slow"), large("quick")];
    let slow = key_of(&features[0]);
    let quick = key_of(&features[1]);
    let is_slow = slow.to_string();
    let store = FaultyStore::new(Arc::clone(&inner), move |op, key, _| match op {
        Operation::Create if key == is_slow => Behaviour::Slow(Duration::from_secs(3)),
        _ => Behaviour::Pass,
    });
    let deleting = async {
        tokio::time::sleep(Duration::from_millis(2_500)).await;
        inner.delete(&quick).await.unwrap();
    };
    let sink = MemoryTopic::default();
    let publishing = publish(
        publisher(Arc::new(store), Arc::new(sink.clone())),
        lines(&features),
    );
    let (report, ()) = tokio::join!(publishing, deleting);
    assert_eq!(
        (
            report.published,
            report.bodies_written,
            sink.records().len()
        ),
        (2, 3, 2)
    );
    inner.head(&quick).await.unwrap();
}

/// While the publisher checks one body again, the other events wait. None of them may hold a
/// resource that the check needs.
#[tokio::test(flavor = "multi_thread")]
async fn a_publisher_that_checks_a_body_again_does_not_deadlock() {
    let features: Vec<String> = (0..8).map(|n| large(&format!("f{n}"))).collect();
    let slow: Vec<String> = [0, 3, 6].map(|n| key_of(&features[n]).to_string()).into();
    let store = FaultyStore::new(memory(), move |op, key, _| match op {
        Operation::Create if slow.iter().any(|slow| slow == key) => {
            Behaviour::Slow(Duration::from_millis(2_900))
        }
        Operation::Get if key.starts_with("sweep") => Behaviour::Slow(Duration::from_millis(300)),
        Operation::Create | Operation::Head => Behaviour::Slow(Duration::from_millis(100)),
        _ => Behaviour::Pass,
    });
    let publisher = concurrent_publisher(Arc::new(store), Arc::new(MemoryTopic::default()), 4);
    let published = tokio::time::timeout(
        Duration::from_secs(60),
        publish(publisher, lines(&features)),
    )
    .await;
    assert_eq!(
        published
            .expect("the publisher must not deadlock")
            .published,
        8
    );
}

/// Record sink that deletes a body and acknowledges the record after three seconds.
#[derive(Debug)]
struct LateSink {
    store: Store,
    delete: Mutex<Option<Path>>,
}

#[async_trait]
impl EnvelopeWriter for LateSink {
    async fn send(&self, _record: OutgoingRecord) -> PendingWrite {
        let (settle, receipt) = PendingWrite::new();
        let store = Arc::clone(&self.store);
        let key = self.delete.lock().unwrap().take();
        tokio::spawn(async move {
            tokio::time::sleep(Duration::from_secs(3)).await;
            if let Some(key) = key {
                store.delete(&key).await.unwrap();
            }
            let _ = settle.send(Ok(()));
        });
        receipt
    }

    async fn flush(&self, _within: Duration) -> Result<(), Fault> {
        Ok(())
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn after_a_late_acknowledgement_the_body_is_put_again_if_it_is_gone() {
    let store = memory();
    let feature = large("late");
    let key = key_of(&feature);
    let sink = LateSink {
        store: Arc::clone(&store),
        delete: Mutex::new(Some(key.clone())),
    };
    let report = publish(
        publisher(Arc::clone(&store), Arc::new(sink)),
        lines(&[feature]),
    )
    .await;
    assert_eq!(report.published, 1);
    store.head(&key).await.unwrap();
}
