//! A feed whose events are independent: what an outage fails, and what it leaves alone.

use std::{
    collections::BTreeMap,
    sync::atomic::{AtomicBool, Ordering},
    time::Duration,
};

use futures_util::{FutureExt as _, future::join_all};
use geoclaim::{
    Connection, EventMetadata, Fault, FaultKind, FeedSender, NewFeature, PublishSettings,
    Published, Source,
};
use geoclaim_tests::{faulty::Behaviour, random::Random};
use tokio::task::{JoinHandle, coop::unconstrained};

use super::feature_order::{LARGE, logged, point, with_held_uploads, with_uploads};
use crate::support::{release::INLINE_BYTES, site::Site};

/// A timeout that no event of a test reaches.
const NEVER: Duration = Duration::MAX;

async fn start(
    connection: &Connection,
    timeout: Duration,
    change: impl FnOnce(&mut PublishSettings),
) -> (JoinHandle<Result<Published, Fault>>, FeedSender) {
    let mut settings = PublishSettings {
        inline_limit_bytes: INLINE_BYTES,
        ..PublishSettings::default()
    };
    change(&mut settings);
    let (job, feed) = connection.feed();
    let job = job.settings(settings).independent().event_timeout(timeout);
    let job = job.open().await.unwrap();
    (tokio::spawn(job.run_until(std::future::pending())), feed)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_receipt_waits_only_for_the_events_of_its_own_feature() {
    let site = Site::local();
    let (connection, is_held) = with_held_uploads(&site);
    // The uploads need more memory and more places than there are.
    let (job, feed) = start(&connection, NEVER, |settings| {
        settings.in_flight_bytes = 256 << 10;
        settings.concurrency = 1;
    })
    .await;
    let mut held = Vec::new();
    for x in 1..=5 {
        held.push(feed.send(point("a", x, LARGE)).await.unwrap());
    }
    held.push(feed.delete("a").await.unwrap());
    let text = format!(
        r#"{{"type":"Feature","geometry":null,"x":"{}"}}"#,
        "x".repeat(LARGE)
    );
    let without_id = feed.send(NewFeature::of_json(text.into())).await.unwrap();

    let small = feed.send(point("b", 6, 0)).await.unwrap();
    small.durable().await.unwrap();
    let off_the_earth = feed.send(point("c", 5_000, 0)).await.unwrap();
    let refusal = off_the_earth.durable().await.unwrap_err();
    assert_eq!(refusal.kind, FaultKind::Malformed);
    assert_eq!(logged(&site), ["b@6"]);

    is_held.store(false, Ordering::Relaxed);
    drop(feed);
    let published = job.await.unwrap().unwrap();
    for receipt in held {
        assert_eq!(receipt.durable().now_or_never(), Some(Ok(())));
    }
    assert_eq!(
        logged(&site),
        ["b@6", "a@1", "a@2", "a@3", "a@4", "a@5", "a@gone"]
    );
    let refusal = without_id.durable().await.unwrap_err();
    assert!(refusal.to_string().contains("has no id"), "{refusal}");
    let report = published.report;
    assert_eq!((report.read, report.published, report.rejected), (8, 6, 2));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_sender_that_never_pauses_gets_its_receipts() {
    let site = Site::local();
    let (job, feed) = start(&site.data, NEVER, |_| {}).await;
    let feature = point("a", 1, 0);
    let mut first = Box::pin(feed.send(feature.clone()).await.unwrap().durable());
    let mut count = 0;
    while unconstrained(&mut first).now_or_never().is_none() {
        feed.send(feature.clone()).await.unwrap();
        count += 1;
        // The queue and the memory of the job have room for fewer.
        assert!(count < 20_000);
    }
    drop(feed);
    job.await.unwrap().unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn an_outage_fails_its_events_for_good_and_the_feed_goes_on() {
    // In the second case, the store is found to be away before the time of the event is over.
    for (timeout, put_timeout) in [(Duration::from_secs(2), NEVER), (NEVER, Duration::ZERO)] {
        let site = Site::local();
        let (connection, is_held) = with_held_uploads(&site);
        let (job, feed) = start(&connection, timeout, |settings| {
            settings.put_timeout = put_timeout;
        })
        .await;
        let failed = feed.send(point("a", 1, LARGE)).await.unwrap();
        let fault = failed.durable().await.unwrap_err();
        assert_eq!(fault.kind, FaultKind::Unavailable);
        assert!(fault.to_string().contains("store"), "{fault}");

        is_held.store(false, Ordering::Relaxed);
        // On a busy machine, an attempt can miss the short timeout.
        let metadata = EventMetadata::new().id("second");
        for attempt in 0.. {
            let sent = feed.send_with(point("a", 2, LARGE), metadata.clone());
            if sent.await.unwrap().durable().await.is_ok() {
                break;
            }
            assert!(attempt < 50);
        }
        drop(feed);
        assert!(!job.await.unwrap().unwrap().is_complete());
        let mut log = logged(&site);
        log.dedup();
        assert_eq!(log, ["a@2"]);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_upload_of_a_failed_event_gives_up_its_place_after_the_timeout_of_a_put() {
    let site = Site::local();
    let is_first = AtomicBool::new(true);
    let connection = with_uploads(&site, move |_| {
        if is_first.swap(false, Ordering::Relaxed) {
            Behaviour::Slow(Duration::from_secs(86_400))
        } else {
            Behaviour::Pass
        }
    });
    let (_job, feed) = start(&connection, Duration::from_secs(1), |settings| {
        settings.concurrency = 1;
        settings.put_timeout = Duration::from_secs(2);
    })
    .await;

    let mut failures = 0;
    loop {
        let receipt = feed.send(point("a", 1, LARGE)).await.unwrap();
        if receipt.durable().await.is_ok() {
            break;
        }
        failures += 1;
        assert!(failures < 60, "the first upload never ends");
    }

    assert!(failures > 1, "the first upload has not outlived its event");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_time_of_an_event_includes_its_wait_for_room() {
    let site = Site::local();
    let (connection, _) = with_held_uploads(&site);
    // One body has the memory, one the spool, and the others wait before them.
    let (job, feed) = start(&connection, Duration::from_secs(1), |settings| {
        settings.in_flight_bytes = 128 << 10;
        settings.spool.max_bytes = LARGE as u64;
    })
    .await;
    let calls = (0..200).map(async |number| {
        let sent = feed.send(point(&number.to_string(), 1, LARGE)).await;
        sent.unwrap().durable().await.unwrap_err().kind
    });
    // If each time began after that wait, they would follow each other for more than a minute.
    let kinds = tokio::time::timeout(Duration::from_secs(60), join_all(calls)).await;
    assert_eq!(kinds.unwrap(), [FaultKind::Unavailable; 200]);

    drop(feed);
    let report = job.await.unwrap().unwrap().report;
    assert_eq!((report.read, report.failed), (200, 200));
}

#[tokio::test(flavor = "multi_thread")]
async fn no_failed_event_follows_a_confirmed_later_one_of_its_feature() {
    let site = Site::local();
    // The key is the digest of the body, so it chooses the fate of an upload as a seed would.
    let connection = with_uploads(&site, |key| match key.bytes().last().unwrap() % 4 {
        0 => Behaviour::Unavailable,
        1 => Behaviour::Slow(Duration::from_millis(700)),
        _ => Behaviour::Pass,
    });
    let (job, feed) = start(&connection, Duration::from_secs(1), |_| {}).await;
    let mut random = Random::new(7);
    let mut receipts = Vec::new();
    for x in 0..150 {
        let id = format!("f{}", random.below(10));
        let bytes = if random.one_in(3) { LARGE } else { 0 };
        let receipt = feed.send(point(&id, x, bytes)).await.unwrap();
        receipts.push((format!("{id}@{x}"), receipt));
        tokio::time::sleep(Duration::from_millis(random.below(40))).await;
    }
    drop(feed);
    let report = job.await.unwrap().unwrap().report;
    assert!(report.failed > 0 && report.published > 0, "{report:?}");

    let log = logged(&site);
    let mut last = BTreeMap::new();
    for record in &log {
        let (id, x) = record.split_once('@').unwrap();
        let x: u64 = x.parse().unwrap();
        assert!(last.insert(id, x) < Some(x), "{log:?}");
    }
    for (record, receipt) in receipts {
        assert!(receipt.durable().await.is_err() || log.contains(&record));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_wrong_setting_ends_the_feed() {
    let site = Site::local();
    let (job, feed) = start(&site.data, NEVER, |_| {}).await;
    let settings = site.directory.join("bodies/sweep/boundary.json");
    std::fs::create_dir_all(settings.parent().unwrap()).unwrap();
    std::fs::write(settings, "no JSON").unwrap();

    let receipt = feed.send(point("a", 1, LARGE)).await.unwrap();
    let fault = receipt.durable().await.unwrap_err();
    assert_eq!(fault.kind, FaultKind::Configuration, "{fault}");
    let fault = job.await.unwrap().unwrap_err();
    assert_eq!(fault.kind, FaultKind::Configuration);
    let fault = feed.send(point("b", 1, 0)).await.unwrap_err();
    assert_eq!(fault.kind, FaultKind::Fenced);
}

#[tokio::test]
async fn a_timeout_that_could_not_hold_is_refused() {
    let site = Site::local();
    let feed = || site.data.feed().0;
    for (job, cause) in [
        (feed().event_timeout(NEVER), "only an independent feed"),
        (feed().independent().event_timeout(Duration::ZERO), "with 0"),
        (
            site.data.publish([] as [Source; 0]).independent(),
            "no feed",
        ),
    ] {
        let fault = job.open().await.unwrap_err();
        assert_eq!(fault.kind, FaultKind::Configuration);
        assert!(fault.to_string().contains(cause), "{fault}");
    }
}
