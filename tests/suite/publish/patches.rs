//! Patches in the library. `tests/cases/streams/test_published_patches.py` has those of the program.

use std::{sync::Arc, time::Duration};

use futures_util::FutureExt as _;
use geoclaim::{
    Connection, EventOrder, FeedReceipt, FeedSender, NewFeature, PatchReport, Source,
    envelope::{Content, Envelope},
    geo_types::Point,
};
use geoclaim_common::{Digest, patch::PatchCheck, stream::MemoryTopic};
use geoclaim_producer::Publisher;
use geoclaim_tests::faulty::{Behaviour, FaultyStore, Operation};
use serde_json::json;

use crate::support::{memory, site::wait_until};

/// Returns properties above the inline limit, which are small only with another edit as their base.
fn properties(edit: u32) -> serde_json::Value {
    let digits = (0..5_000_u32).map(|n| Digest::of(&n.to_le_bytes()).to_string());
    json!({"edit": edit, "text": String::from_iter(digits)})
}

async fn send_edit(feed: &FeedSender, edit: u32) -> FeedReceipt {
    let feature = NewFeature::new("coast", &Point::new(1.0, 1.0), properties(edit));
    feed.send(feature.unwrap()).await.unwrap()
}

/// Returns a store in which each upload of a patch hangs.
fn hanging_store() -> FaultyStore {
    FaultyStore::new(memory(), |operation, key, _| {
        match operation == Operation::Overwrite && key.ends_with(".patch") {
            true => Behaviour::Slow(Duration::from_secs(3_600)),
            false => Behaviour::Pass,
        }
    })
}

fn patch_calls(store: &FaultyStore) -> usize {
    let calls = store.calls().into_iter();
    calls.filter(|it| it.key.ends_with(".patch")).count()
}

fn counts(report: Option<PatchReport>) -> (u64, u64) {
    report.map(|it| (it.patches, it.patch_failures)).unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_publisher_without_a_state_patches_its_own_last_body() {
    let topic = MemoryTopic::new();
    let publisher = Publisher::builder(memory(), Arc::new(topic.clone())).patches();
    let publisher = publisher.build().unwrap();
    let texts = [0, 1, 0].map(|edit| {
        json!({"type": "Feature", "id": "coast", "geometry": null, "properties": properties(edit)})
            .to_string()
    });
    let sources = texts.clone().map(|text| Source::bytes("text", text));
    let report = publisher.run(sources).await.unwrap();
    assert_eq!(report.stored, 3);
    let bases = topic.records().into_iter().map(|record| {
        let envelope = Envelope::decode(&record.value.unwrap()).unwrap();
        assert!(matches!(envelope.content, Content::Claim(_)));
        PatchCheck::of(&envelope).map(|patch| patch.base_digest)
    });
    let [first, second, _] = texts.map(|text| Some(Digest::of(text.as_bytes())));
    assert_eq!(Vec::from_iter(bases), [None, first, second]);
    assert_eq!(counts(report.patches), (2, 0));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_feed_finds_its_first_base_in_the_state_and_the_others_in_its_own_events() {
    let folder = tempfile::tempdir().unwrap();
    for (edits, patches) in [(0..1, 0), (1..5, 4)] {
        let (job, feed) = Connection::local(&folder).feed();
        let job = tokio::spawn(job.patches().into_future());
        for edit in edits {
            send_edit(&feed, edit).await.durable().await.unwrap();
        }
        drop(feed);
        let report = job.await.unwrap().unwrap().report.patches;
        assert_eq!(counts(report), (patches, 0));
        assert!(report.unwrap().patch_bytes < 1_000);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_store_that_hangs_on_patches_fails_no_event_and_is_then_left_alone() {
    let (folder, store) = (tempfile::tempdir().unwrap(), hanging_store());
    let connection = Connection::local(&folder).object_store(Arc::new(store.clone()));
    let (job, feed) = connection.feed();
    let job = job.patches().order(EventOrder::Feature);
    let job = job.open().await.unwrap();
    let status = job.status();
    let job = tokio::spawn(job.run_until(std::future::pending()));
    send_edit(&feed, 0).await.durable().await.unwrap();
    let waiting = [send_edit(&feed, 1).await, send_edit(&feed, 2).await];
    wait_until("both patches hang", || patch_calls(&store) == 2);
    let other = NewFeature::new("other", &Point::new(2.0, 2.0), ()).unwrap();
    feed.send(other).await.unwrap();
    wait_until("the other feature passes", || {
        status.now().report.inline == 1
    });
    assert_eq!(status.now().report.stored, 1);
    for receipt in waiting {
        receipt.durable().await.unwrap();
    }
    send_edit(&feed, 3).await.durable().await.unwrap();
    drop(feed);
    assert_eq!(counts(job.await.unwrap().unwrap().report.patches), (0, 3));
    assert_eq!(patch_calls(&store), 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_shutdown_does_not_wait_for_a_patch_to_time_out() {
    let (folder, store) = (tempfile::tempdir().unwrap(), hanging_store());
    let connection = Connection::local(&folder).object_store(Arc::new(store.clone()));
    let (job, feed) = connection.feed();
    let (stop, stopped) = tokio::sync::oneshot::channel::<()>();
    let job = job.patches().open().await.unwrap();
    let job = tokio::spawn(job.run_until(stopped.map(drop)));
    send_edit(&feed, 0).await.durable().await.unwrap();
    let waiting = send_edit(&feed, 1).await;
    wait_until("the patch hangs", || patch_calls(&store) == 1);
    drop(stop);
    waiting.durable().await.unwrap();
    assert_eq!(counts(job.await.unwrap().unwrap().report.patches), (0, 0));
}
