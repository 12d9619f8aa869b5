//! The order by feature: what may pass an upload, and what must wait for it.

use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use futures_util::FutureExt as _;
use geoclaim::{
    Connection, EventOrder, FaultKind, FeedReceipt, FeedSender, NewFeature, PublishJob,
    PublishSettings,
    envelope::{Content, Envelope},
    geo_types::Point,
};
use geoclaim_tests::{
    faulty::{Behaviour, FaultyStore, Operation},
    random::Random,
};
use serde_json::json;

use super::rows;
use crate::support::{
    release::INLINE_BYTES,
    seeds,
    site::{Site, wait_until},
};

/// Size of a body that is stored, and measured on a thread of its own.
pub(super) const LARGE: usize = 100_000;

/// Time in which an event would arrive that must wait.
const PATIENCE: Duration = Duration::from_millis(300);

/// Returns a point at latitude 1, with properties of about this size. Its longitude tells its events apart.
pub(super) fn point(id: &str, x: u64, bytes: usize) -> NewFeature {
    let properties = json!({"text": "x".repeat(bytes)});
    NewFeature::new(id, &Point::new(x as f64, 1.0), properties).unwrap()
}

/// Returns the connection of a site, with a store that treats each upload of a body as `upload` says.
pub(super) fn with_uploads(
    site: &Site,
    upload: impl Fn(&str) -> Behaviour + Send + Sync + 'static,
) -> Connection {
    let directory = site.directory.join("bodies");
    let inner = geoclaim::store::open(directory.to_str().unwrap()).unwrap();
    let store = FaultyStore::new(inner, move |operation, key, _| {
        if operation == Operation::Create && key.starts_with("geom/") {
            upload(key)
        } else {
            Behaviour::Pass
        }
    });
    site.data.clone().object_store(Arc::new(store))
}

/// Returns a connection whose uploads fail, and are retried, while the flag is set.
pub(super) fn with_held_uploads(site: &Site) -> (Connection, Arc<AtomicBool>) {
    let is_held = Arc::new(AtomicBool::new(true));
    let flag = Arc::clone(&is_held);
    let upload = move |_: &str| {
        if flag.load(Ordering::Relaxed) {
            Behaviour::Unavailable
        } else {
            Behaviour::Pass
        }
    };
    (with_uploads(site, upload), is_held)
}

fn by_feature(job: PublishJob, change: impl FnOnce(&mut PublishSettings)) -> PublishJob {
    let mut settings = PublishSettings {
        inline_limit_bytes: INLINE_BYTES,
        ..PublishSettings::default()
    };
    change(&mut settings);
    job.settings(settings).order(EventOrder::Feature)
}

/// Returns the records of the topic as `ID@LONGITUDE`, or `ID@gone`. Checks that each has its body.
pub(super) fn logged(site: &Site) -> Vec<String> {
    let describe = |record: geoclaim_common::stream::StoredRecord| {
        let envelope = Envelope::decode(&record.value.unwrap()).unwrap();
        if let Content::Claim(claim) = &envelope.content {
            let body = site.directory.join("bodies").join(claim.key().as_ref());
            assert_eq!(body.metadata().unwrap().len(), claim.stored_length());
        }
        let west = envelope.bbox.map(|it| format!("{:.0}", it.to_array()[0]));
        format!("{}@{}", envelope.feature_id, west.unwrap_or("gone".into()))
    };
    site.log().into_iter().map(describe).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn an_event_passes_the_uploads_of_other_features_and_none_of_its_own() {
    let site = Site::local();
    let (connection, is_held) = with_held_uploads(&site);
    let features = [
        point("a", 1, LARGE),
        point("b", 2, INLINE_BYTES),
        point("a", 3, 0),
        point("b", 4, 0),
        point("c", 5, 0),
        point("c", 6, 0),
    ];
    // More uploads than may run at the same time.
    let job = connection.publish([NewFeature::source(features)]);
    let job = by_feature(job, |it| it.concurrency = 1);
    let job = tokio::spawn(job.open().await.unwrap().run_until(std::future::pending()));
    wait_until("the small events", || site.records() == 2);
    assert_eq!(logged(&site), ["c@5", "c@6"]);

    is_held.store(false, Ordering::Relaxed);
    assert!(job.await.unwrap().unwrap().is_complete());
    assert_eq!(logged(&site), ["c@5", "c@6", "a@1", "a@3", "b@2", "b@4"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn no_event_follows_a_failed_upload_of_its_feature() {
    let site = Site::local();
    let (connection, _) = with_held_uploads(&site);
    let features = [point("a", 1, LARGE), point("a", 2, 0), point("b", 3, 0)];
    let job = connection.publish([NewFeature::source(features)]);
    let job = by_feature(job, |it| it.put_timeout = Duration::from_millis(300));
    let published = job.on_problem(|_| {}).await.unwrap();
    assert_eq!(
        (published.report.published, published.report.failed),
        (1, 2)
    );
    assert_eq!(logged(&site), ["b@3"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_receipt_waits_for_the_events_that_it_has_passed_and_a_full_feed_for_room() {
    let site = Site::local();
    let (connection, is_held) = with_held_uploads(&site);
    let (job, feed) = connection.feed();
    // The large body exceeds all memory, and still leaves room for small ones.
    let job = by_feature(job, |it| it.in_flight_bytes = 64 << 10);
    let job = tokio::spawn(job.open().await.unwrap().run_until(std::future::pending()));
    let large = feed.send(point("a", 1, LARGE)).await.unwrap();
    let deletion = feed.delete("a").await.unwrap();
    let small = feed.send(point("b", 2, 0)).await.unwrap();
    let mut small = Box::pin(small.durable());
    wait_until("the small event", || site.records() == 1);
    assert_eq!(logged(&site), ["b@2"]);

    let mut waiting = 0;
    while let Ok(sent) = tokio::time::timeout(PATIENCE, feed.send(point("a", 3, 0))).await {
        sent.unwrap();
        waiting += 1;
        assert!(waiting < 2_000, "the events of one feature have no limit");
    }
    assert!((&mut small).now_or_never().is_none());

    is_held.store(false, Ordering::Relaxed);
    small.await.unwrap();
    for earlier in [large, deletion] {
        assert_eq!(earlier.durable().now_or_never(), Some(Ok(())));
    }
    drop(feed);
    job.await.unwrap().unwrap();
    let log = logged(&site);
    assert_eq!(log[..3], ["b@2", "a@1", "a@gone"]);
    assert_eq!(log[3..], vec!["a@3"; waiting]);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_error_of_an_event_waits_for_the_events_that_it_has_passed() {
    let site = Site::local();
    let (connection, is_held) = with_held_uploads(&site);
    let (job, feed) = connection.feed();
    let job = by_feature(job, |_| {}).on_problem(|_| {});
    let job = tokio::spawn(job.open().await.unwrap().run_until(std::future::pending()));
    let large = feed.send(point("a", 1, LARGE)).await.unwrap();
    let off_the_earth = feed.send(point("b", 5_000, 0)).await.unwrap();
    let mut refusal = Box::pin(off_the_earth.durable());
    feed.send(point("c", 3, 0)).await.unwrap();
    wait_until("the small event", || site.records() == 1);
    // A sender that skips the invalid event would acknowledge its source beyond the large one.
    let early = tokio::time::timeout(PATIENCE, &mut refusal).await;
    assert!(early.is_err(), "{early:?}");

    is_held.store(false, Ordering::Relaxed);
    assert_eq!(refusal.await.unwrap_err().kind, FaultKind::Malformed);
    assert_eq!(large.durable().now_or_never(), Some(Ok(())));
    drop(feed);
    job.await.unwrap().unwrap();
    assert_eq!(logged(&site), ["c@3", "a@1"]);
}

/// Settings with memory for one large body, and room for five more in the spool.
fn with_room_for_six(settings: &mut PublishSettings) {
    settings.in_flight_bytes = 256 << 10;
    settings.spool.max_bytes = LARGE as u64 * 11 / 2;
}

#[tokio::test(flavor = "multi_thread")]
async fn small_events_pass_waiting_bodies_until_the_spool_is_full() {
    for is_feed in [false, true] {
        let site = Site::local();
        let (connection, is_held) = with_held_uploads(&site);
        let large = [("a", 1), ("b", 2), ("a", 3), ("c", 4), ("d", 5), ("a", 6)];
        let mut features = Vec::from(large.map(|(id, x)| point(id, x, LARGE)));
        features.extend([point("a", 7, 0), point("p", 8, 0), point("q", 9, 0)]);
        features.extend([point("b", 10, LARGE), point("r", 11, 0)]);
        let job = if is_feed {
            let (job, feed) = connection.feed();
            for feature in features {
                feed.send(feature).await.unwrap();
            }
            job
        } else {
            connection.publish([NewFeature::source(features)])
        };
        // More waiting bodies than may be uploaded at the same time.
        let job = by_feature(job, |it| {
            with_room_for_six(it);
            it.concurrency = 2;
        });
        let job = tokio::spawn(job.open().await.unwrap().run_until(std::future::pending()));
        wait_until("the small events", || site.records() >= 2);
        tokio::time::sleep(PATIENCE).await;
        assert_eq!(logged(&site), ["p@8", "q@9"]);

        is_held.store(false, Ordering::Relaxed);
        assert!(job.await.unwrap().unwrap().is_complete());
        let all = "a@1 b@2 a@3 c@4 d@5 a@6 a@7 p@8 q@9 b@10 r@11";
        let all = Vec::from_iter(all.split(' ').map(String::from));
        assert_eq!(of_each_feature(&logged(&site)), of_each_feature(&all));
        let file = site.path("c.gpkg");
        super::copy(&site.data, &file, 50).await.check().unwrap();
        let last = ["a@7", "b@10", "c@4", "d@5", "p@8", "q@9", "r@11"];
        assert_eq!(rows(&file), last);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_input_waits_and_loses_nothing_if_the_spool_cannot_be_written() {
    let site = Site::local();
    let (connection, is_held) = with_held_uploads(&site);
    let spool = site.directory.join("spool");
    std::fs::create_dir(&spool).unwrap();
    let (job, feed) = connection.feed();
    let job = by_feature(job, |it| {
        with_room_for_six(it);
        it.spool.directory.clone_from(&spool);
    });
    let job = tokio::spawn(job.open().await.unwrap().run_until(std::future::pending()));
    std::fs::remove_dir(&spool).unwrap();
    for (id, x, bytes) in [("a", 1, LARGE), ("p", 2, 0), ("b", 3, LARGE), ("b", 4, 0)] {
        feed.send(point(id, x, bytes)).await.unwrap();
    }
    let last = feed.send(point("q", 5, 0)).await.unwrap();
    wait_until("the small event", || site.records() >= 1);
    tokio::time::sleep(PATIENCE).await;
    assert_eq!(logged(&site), ["p@2"]);

    is_held.store(false, Ordering::Relaxed);
    last.durable().await.unwrap();
    // The snapshot at the end may need it.
    std::fs::create_dir(&spool).unwrap();
    drop(feed);
    assert!(job.await.unwrap().unwrap().is_complete());
    let mut log = logged(&site);
    log.retain(|it| it != "q@5");
    assert_eq!(log, ["p@2", "a@1", "b@3", "b@4"]);
    assert_eq!(site.records(), 5);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stop_counts_the_bodies_that_stay_in_the_spool_as_failed() {
    let site = Site::local();
    let (connection, _is_held) = with_held_uploads(&site);
    let (job, feed) = connection.feed();
    let job = by_feature(job, with_room_for_six).open().await.unwrap();
    let (stop, stopped) = tokio::sync::oneshot::channel::<()>();
    let job = tokio::spawn(job.run_until(async { drop(stopped.await) }));
    let mut receipts = Vec::new();
    for (id, bytes) in [("a", LARGE), ("b", LARGE), ("c", LARGE), ("c", 0), ("p", 0)] {
        receipts.push(feed.send(point(id, 1, bytes)).await.unwrap());
    }
    wait_until("the small event", || site.records() >= 1);
    drop(stop);
    let published = job.await.unwrap().unwrap();
    assert!(!published.is_complete());
    assert_eq!(published.report.published, 1);
    assert_eq!(published.report.failed, 4);
    assert_eq!(logged(&site), ["p@1"]);
    for receipt in receipts {
        assert_eq!(receipt.durable().await.unwrap_err().kind, FaultKind::Fenced);
    }
}

/// Event of a source: the feature, and its size unless it is deleted.
type SourceEvent = (String, Option<usize>);

async fn send(feed: &FeedSender, number: usize, (id, bytes): &SourceEvent) -> FeedReceipt {
    match bytes {
        Some(bytes) => feed.send(point(id, number as u64, *bytes)).await.unwrap(),
        None => feed.delete(id).await.unwrap(),
    }
}

/// Groups events such as `ID@LONGITUDE` by their feature.
fn of_each_feature(events: &[String]) -> BTreeMap<&str, Vec<&str>> {
    let mut all = BTreeMap::<_, Vec<_>>::new();
    for (id, place) in events.iter().filter_map(|it| it.split_once('@')) {
        all.entry(id).or_default().push(place);
    }
    all
}

/// Feeds a source as a service does: after each kill, it continues after the last receipt. Returns the
/// number of runs in which an event has passed another.
async fn feed_with_kills(seed: u64) -> usize {
    let site = Site::local();
    let mut random = Random::new(seed);
    let sizes = [None, Some(0), Some(0), Some(INLINE_BYTES), Some(LARGE)];
    let mut any_event = |_| {
        let id = format!("f{}", random.below(6));
        (id, sizes[random.below(5) as usize])
    };
    let source: Vec<SourceEvent> = (0..40).map(&mut any_event).collect();
    let name = |(number, (id, bytes)): (usize, &SourceEvent)| match bytes {
        Some(_) => format!("{id}@{number}"),
        None => format!("{id}@gone"),
    };
    let names = Vec::from_iter(source.iter().enumerate().map(name));
    let delay = |key: &str| u64::from(key.as_bytes()[key.len() - 20] % 8) * 10;
    let connection = with_uploads(&site, move |key| {
        Behaviour::Slow(Duration::from_millis(delay(key)))
    });
    let mut checkpoint = 0;
    let mut reordered = 0;
    while checkpoint < source.len() {
        let (job, feed) = connection.feed();
        let job = by_feature(job, |it| {
            it.concurrency = 3;
            if seed % 2 == 1 {
                with_room_for_six(it);
            }
        });
        let job = job.open().await.unwrap();
        let before = site.records() as usize;
        // The end of its runtime ends all tasks of the job.
        let mut runtime = tokio::runtime::Builder::new_multi_thread();
        let runtime = runtime.worker_threads(1).enable_all().build().unwrap();
        runtime.spawn(job.run_until(std::future::pending()));
        let mut receipts = Vec::new();
        for (number, event) in source.iter().enumerate().skip(checkpoint) {
            receipts.push(send(&feed, number, event).await);
        }
        let awaited = (random.below(30) as usize).min(receipts.len() - 1);
        let mut later = receipts.split_off(awaited);
        later.remove(0).durable().await.unwrap();
        tokio::task::spawn_blocking(|| drop(runtime)).await.unwrap();
        site.wait_for_threads();
        let mut confirmed = checkpoint + awaited + 1;
        for (number, receipt) in (confirmed..).zip(later) {
            match receipt.durable().await {
                Ok(()) => confirmed = number + 1,
                Err(fault) => assert!(
                    matches!(fault.kind, FaultKind::Fenced | FaultKind::Unavailable),
                    "seed {seed}: {fault}"
                ),
            }
        }

        let log = logged(&site).split_off(before);
        let sent = of_each_feature(&log);
        let given = of_each_feature(&names[checkpoint..]);
        for (id, events) in &sent {
            assert!(given[id].starts_with(events), "seed {seed}: {log:?}");
        }
        for (id, events) in of_each_feature(&names[checkpoint..confirmed]) {
            let has_all = sent.get(id).is_some_and(|it| it.starts_with(&events));
            assert!(has_all, "seed {seed}: a receipt is ahead of {id}: {log:?}");
        }
        reordered += usize::from(!names[checkpoint..].starts_with(&log));
        checkpoint = confirmed;
    }

    let file = site.path("c.gpkg");
    super::copy(&site.data, &file, 50).await.check().unwrap();
    let mut expected = Vec::new();
    for (id, events) in of_each_feature(&names) {
        let last = events.last().filter(|it| **it != "gone");
        expected.extend(last.map(|place| format!("{id}@{place}")));
    }
    assert_eq!(rows(&file), expected, "seed {seed}");
    reordered
}

#[tokio::test(flavor = "multi_thread")]
async fn a_copy_equals_the_source_of_a_feed_with_slow_uploads_and_kills() {
    let mut reordered = 0;
    for seed in seeds(6) {
        reordered += feed_with_kills(seed as u64).await;
    }
    assert!(
        reordered > 0 || seeds(6).len() < 6,
        "no event has passed another"
    );
}

#[test]
fn the_program_takes_the_order_and_refuses_it_for_a_topic() {
    let site = Site::local();
    let line = geoclaim_tests::sample::point("a", 1.0, 1.0);
    site.run(0, "publish - --order feature", &line);
    assert_eq!(logged(&site), ["a@1"]);
    if let Some(site) = Site::kafka("order-from") {
        let refused = site.run(2, "publish --from other --order feature", "");
        assert!(
            refused.stderr.contains("cannot pass another"),
            "{refused:?}"
        );
    }
}
