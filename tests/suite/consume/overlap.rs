//! Downloads overlap, and in the order by feature an event passes those of other features.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use async_trait::async_trait;
use geoclaim::{
    AreaSet, ConsumeOrder, Fault, FeatureChange, PublishSettings, RegionEvent,
    sink::{Change, Effect, PartitionProgress, Sink},
    store::Store,
};
use geoclaim_common::stream::{MemorySource, MemoryTopic, OutgoingRecord};
use geoclaim_tests::{
    faulty::{Behaviour, FaultyStore, Operation},
    random::Random,
};

use crate::support::{
    ConsumerFixture, THEN, memory, publish_to,
    release::{INLINE_BYTES, Line, WEST, area, id},
    run_named,
    site::{Site, wait_until},
};

/// Returns an event in the areas. A large one has its body in the store.
pub(super) fn event(id: &str, edit: usize, is_large: bool) -> String {
    let line = Line {
        edit: edit as u64,
        is_padded: is_large,
        ..Line::at(1)
    };
    line.text(id)
}

async fn records_of(store: &Store, text: String) -> Vec<OutgoingRecord> {
    let topic = MemoryTopic::default();
    let settings = PublishSettings {
        inline_limit_bytes: INLINE_BYTES,
        ..run_named("overlap")
    };
    publish_to(Arc::clone(store), topic.clone(), settings, text).await;
    topic.records()
}

#[derive(Debug, Default)]
struct SeenBatches {
    /// Offsets of the changes of each feature, in the order of their arrival.
    features: BTreeMap<String, Vec<i64>>,
    offsets: Vec<i64>,
    /// Number of batches whose progress has passed a record that the sink lacked.
    early_commits: usize,
}

/// A sink without an ordering rule. All records of its topic must reach it.
#[derive(Clone, Debug, Default)]
struct WatchingSink(Arc<Mutex<SeenBatches>>);

#[async_trait]
impl Sink for WatchingSink {
    async fn apply(&self, batch: Arc<Vec<Change>>) -> Result<Vec<Effect>, Fault> {
        self.apply_with_progress(batch, Vec::new()).await
    }

    async fn apply_with_progress(
        &self,
        batch: Arc<Vec<Change>>,
        progress: Vec<PartitionProgress>,
    ) -> Result<Vec<Effect>, Fault> {
        let mut seen = self.0.lock().unwrap();
        for change in batch.iter() {
            let offset = change.position.offset;
            seen.offsets.push(offset);
            let id = change.feature_id.clone();
            seen.features.entry(id).or_default().push(offset);
        }
        let had = BTreeSet::from_iter(seen.offsets.iter().copied());
        let has_all = (0..progress[0].next).all(|offset| had.contains(&offset));
        seen.early_commits += usize::from(!has_all);
        Ok(vec![Effect::Applied; batch.len()])
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_concurrency_counts_downloads_and_not_the_records_between_them() {
    let store = memory();
    let text = (0..1_500).map(|n| event(&id(n), 0, n % 75 == 74)).collect();
    let records = records_of(&store, text).await;
    for (order, concurrency) in [
        (ConsumeOrder::Partition, 8),
        (ConsumeOrder::Partition, 3),
        (ConsumeOrder::Feature, 8),
    ] {
        // All small events, or those before the first large one.
        let passed = match order {
            ConsumeOrder::Feature => 1_480,
            _ => 74,
        };
        let hang = |_, _: &str, _| Behaviour::Slow(Duration::from_secs(3_600));
        let hanging = FaultyStore::new(Arc::clone(&store), hang);
        let mut fixture = ConsumerFixture::new();
        fixture.settings.concurrency = concurrency;
        let sink = WatchingSink::default();
        let consumer = fixture.builder(sink.clone(), "[0,0,10,2]", Arc::new(hanging.clone()));
        let consumer = consumer.order(order).build().unwrap();
        let running = tokio::spawn(consumer.run(MemorySource::new(records.clone(), THEN)));
        let applied = || sink.0.lock().unwrap().offsets.len();
        let downloads = || hanging.count(Operation::Get);
        wait_until("the downloads overlap", || {
            downloads() >= concurrency && applied() >= passed
        });
        assert_eq!(downloads(), concurrency, "{order:?}");
        assert_eq!(applied(), passed, "{order:?}");
        running.abort();
    }
}

/// The memory has room for few bodies, and some are slow, fail or are missing at first.
#[tokio::test(flavor = "multi_thread")]
async fn each_order_holds_with_little_memory_and_no_progress_passes_a_download() {
    let store = memory();
    let mut random = Random::new(3);
    let next = |edit| {
        let feature = id(random.below(12) as usize);
        event(&feature, edit, random.one_in(3))
    };
    let records = records_of(&store, (0..240).map(next).collect()).await;
    for order in [ConsumeOrder::Partition, ConsumeOrder::Feature] {
        let unsteady = FaultyStore::new(Arc::clone(&store), |operation, key, before| {
            let kind = key.bytes().map(u64::from).sum::<u64>() % 8;
            match (operation, before, kind) {
                (Operation::Get, 0, 0) => Behaviour::Missing,
                (Operation::Get, 0, 1) => Behaviour::Unavailable,
                _ => Behaviour::Slow(Duration::from_millis(kind)),
            }
        });
        let mut fixture = ConsumerFixture::new();
        fixture.settings.budget_bytes = 64 << 10;
        fixture.settings.batch_linger = Duration::from_millis(1);
        fixture.settings.retry.fresh_window = Duration::from_secs(2 * 3_600);
        let sink = WatchingSink::default();
        let consumer = fixture.builder(sink.clone(), "[0,0,10,2]", Arc::new(unsteady));
        let consumer = consumer.order(order).build().unwrap();
        let running = consumer.run(MemorySource::new(records.clone(), THEN));
        let ended = tokio::time::timeout(Duration::from_secs(120), running).await;
        let report = ended.expect("the consumer must not hang").unwrap();
        let seen = sink.0.lock().unwrap();
        assert_eq!(report.applied, 240, "{order:?}");
        assert_eq!(seen.early_commits, 0, "{order:?}");
        for (feature, offsets) in &seen.features {
            assert!(offsets.is_sorted(), "{order:?} {feature}: {offsets:?}");
        }
        assert_eq!(seen.offsets.is_sorted(), order == ConsumeOrder::Partition);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_handler_gets_no_event_before_the_failing_download_of_its_feature_also_at_a_stop() {
    let site = Site::local();
    let publish = "publish - --inline-limit 2KiB";
    let large = ["edited", "moved", "deleted"].map(|id| event(id, 0, true));
    site.run(0, publish, &large.concat());
    let later = event("edited", 1, false) + &Line::at(25).text("moved");
    site.run(0, publish, &later);
    site.run(0, "publish --delete deleted", "");
    site.run(0, publish, &event("other", 0, false));

    let is_failing = Arc::new(AtomicBool::new(true));
    let flag = Arc::clone(&is_failing);
    let folder = site.directory.join("bodies");
    let bodies = geoclaim::store::open(folder.to_str().unwrap()).unwrap();
    let store = FaultyStore::new(bodies, move |_, key, _| {
        // A job checks its access with the key of a body that does not exist.
        let is_body = key.starts_with("geom/") && folder.join(key).exists();
        if is_body && flag.load(Ordering::Relaxed) {
            Behaviour::Unavailable
        } else {
            Behaviour::Pass
        }
    });
    let connection = site.data.clone().object_store(Arc::new(store));
    // For each feature, whether each of its changes was an upsert.
    let calls = Arc::new(Mutex::new(BTreeMap::<String, Vec<bool>>::new()));
    let job = || {
        let calls = Arc::clone(&calls);
        let job = connection.consume_with(async move |event: RegionEvent| {
            let is_upsert = event.feature.change == FeatureChange::Upsert;
            let mut calls = calls.lock().unwrap();
            calls.entry(event.feature.id).or_default().push(is_upsert);
            Ok(())
        });
        let job = job.group("west").areas(area(WEST).parse().unwrap());
        job.order(ConsumeOrder::Feature)
    };
    let (stop, stopped) = tokio::sync::oneshot::channel::<()>();
    let open = job().open().await.unwrap();
    let running = tokio::spawn(open.run_until(async { stopped.await.unwrap_or(()) }));
    wait_until("a change", || !calls.lock().unwrap().is_empty());
    drop(stop);
    drop(running.await.unwrap().unwrap());
    let first = std::mem::take(&mut *calls.lock().unwrap());
    assert_eq!(first, [("other".to_owned(), vec![true])].into());

    is_failing.store(false, Ordering::Relaxed);
    assert!(job().until_end().await.unwrap().is_complete());
    let calls = calls.lock().unwrap();
    assert_eq!(calls["edited"], [true, true]);
    assert_eq!(calls["moved"], [true, false]);
    assert_eq!(calls["deleted"], [true, false]);
}

#[tokio::test(flavor = "multi_thread")]
async fn changes_refuse_the_order_by_feature() {
    let site = Site::local();
    let (job, _batches) = site.data.changes("west", AreaSet::world());
    let job = job.order(ConsumeOrder::Feature).until_end();
    let refusal = job.await.unwrap_err().to_string();
    assert!(refusal.contains("the token of a batch"), "{refusal}");
}

#[test]
fn the_order_of_a_publisher_in_a_settings_file_does_not_reach_a_consumer() {
    let site = Site::local();
    std::fs::write(site.path("geoclaim.toml"), "order = 'input'").unwrap();
    site.run(0, "publish -", &event("a", 0, false));
    site.run(0, crate::support::site::CONSUME, "");
    assert_eq!(site.rows().len(), 1);
}
