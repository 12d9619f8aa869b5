//! A live feed: order, receipts, back pressure, and its end.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use futures_util::FutureExt as _;
use geoclaim::{Connection, FaultKind, NewFeature, PublishSettings, Setting, geo_types::Point};
use geoclaim_tests::faulty::{Behaviour, FaultyStore, Operation};
use serde_json::json;

use super::{copy, current, rows};
use crate::support::memory;

/// Returns a point at latitude 1, with properties of about this size.
fn point(id: &str, x: i32, bytes: usize) -> NewFeature {
    NewFeature::new(
        id,
        &Point::new(f64::from(x), 1.0),
        json!({"text": "x".repeat(bytes)}),
    )
    .unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn events_keep_their_order_and_an_invalid_one_costs_only_itself() {
    let folder = tempfile::tempdir().unwrap();
    let (connection, file) = (Connection::local(&folder), folder.path().join("copy.gpkg"));
    let (job, feed) = connection.feed();
    let job = job.settings(PublishSettings {
        body_bytes: 1 << 20,
        ..PublishSettings::default()
    });
    let job = job.open().await.unwrap();
    let (status, job) = (
        job.status(),
        tokio::spawn(job.run_until(std::future::pending())),
    );

    let beyond = NewFeature::new("back", &Point::new(1.0, 100.0), ()).unwrap();
    for (invalid, cause) in [
        (beyond, "latitude 100"),
        (point("back", 1, 1 << 20), "the limit is"),
    ] {
        let fault = feed
            .send(invalid)
            .await
            .unwrap()
            .durable()
            .await
            .unwrap_err();
        assert!(
            fault.kind == FaultKind::Malformed && fault.to_string().contains(cause),
            "{fault}"
        );
    }
    for receipt in [
        feed.send(point("gone", 1, 400_000)).await,
        feed.delete("gone").await,
        feed.send(point("back", 2, 0)).await,
        feed.delete("back").await,
        feed.send(point("back", 2, 0)).await,
        feed.send(point("moved", 3, 400_000)).await,
        feed.send(point("moved", 4, 0)).await,
    ] {
        receipt.unwrap().durable().await.unwrap();
    }
    copy(&connection, &file, 10).await.check().unwrap();
    assert_eq!(rows(&file), ["back@2", "moved@4"]);

    drop(feed);
    let fault = job.await.unwrap().unwrap_err();
    assert!(
        fault.to_string().contains("cannot publish 2 of 7"),
        "{fault}"
    );
    let done = status.now();
    assert_eq!(
        (done.report.published, done.report.stored, done.deleted),
        (5, 2, 2)
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_store_that_fails_holds_back_receipts_and_senders_until_it_returns() {
    static IS_DOWN: AtomicBool = AtomicBool::new(true);
    let store = FaultyStore::new(memory(), |operation, key, _| {
        match operation == Operation::Create
            && key.starts_with("geom/")
            && IS_DOWN.load(Ordering::Relaxed)
        {
            true => Behaviour::Unavailable,
            false => Behaviour::Pass,
        }
    });
    let folder = tempfile::tempdir().unwrap();
    let connection = Connection::local(&folder).object_store(Arc::new(store.clone()));
    let (job, feed) = connection.feed();
    let job = tokio::spawn(job.into_future());
    let first = feed.send(point("large", 1, 400_000)).await.unwrap();
    let first = tokio::spawn(first.durable());
    crate::support::site::wait_until("a put", || {
        store
            .calls()
            .iter()
            .any(|it| it.op == Operation::Create && it.key.starts_with("geom/"))
    });
    let mut sent = 1;
    while let Ok(receipt) = tokio::time::timeout(
        Duration::from_millis(300),
        feed.send(point(&sent.to_string(), 1, 0)),
    )
    .await
    {
        assert!(receipt.unwrap().durable().now_or_never().is_none());
        sent += 1;
        assert!(sent < 2_000, "the queue has no limit");
    }
    assert!(!first.is_finished() && current(&connection).await.is_empty());

    IS_DOWN.store(false, Ordering::Relaxed);
    drop(feed);
    first.await.unwrap().unwrap();
    job.await.unwrap().unwrap();
    assert_eq!(current(&connection).await.len(), sent);
}

#[tokio::test]
async fn a_stopped_job_finishes_what_it_has_accepted_and_refuses_the_rest() {
    let folder = tempfile::tempdir().unwrap();
    let connection = Connection::local(&folder);
    let (job, feed) = connection.feed();
    let accepted = feed.send(point("a", 1, 0)).await.unwrap();
    job.open().await.unwrap().run_until(async {}).await.unwrap();
    accepted.durable().await.unwrap();
    assert_eq!(feed.delete("a").await.unwrap_err().kind, FaultKind::Fenced);

    let (job, feed) = connection.feed();
    let lost = feed.send(point("b", 1, 0)).await.unwrap();
    assert_eq!(
        job.delete_missing().await.unwrap_err().settings(),
        [Setting::DeleteMissing]
    );
    assert_eq!(lost.durable().await.unwrap_err().kind, FaultKind::Fenced);
    assert_eq!(current(&connection).await.len(), 1);
}
