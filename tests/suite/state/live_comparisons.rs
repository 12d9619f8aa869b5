//! A running consumer compares its copy beside its engine, and stops only for a difference.

use std::{
    collections::BTreeSet,
    sync::{Arc, Mutex},
    time::Duration,
};

use geoclaim::{
    Connection, ConsumeJob, ConsumeSettings, ConsumeStatus, Consumed, EventMetadata, Fault,
    FeedSender, NewFeature, Notice, geo_types::LineString,
};
use geoclaim_tests::faulty::{Behaviour, FaultyStore};
use serde_json::json;
use tokio::{sync::oneshot, task::JoinHandle, time::timeout};

use crate::support::{
    copy::SiteCopy,
    release::{Line, Release},
    site::{Site, wait_until},
};

const PATIENCE: Duration = Duration::from_secs(120);

const EDIT_BY_HAND: &str =
    "UPDATE features SET properties = '{\"edit\":9}' WHERE feature_id = 'f00002'";

const DELETE_BY_HAND: &str = "DELETE FROM features WHERE feature_id = 'f00002'";

/// What the store of a consumer does with some of its objects.
#[derive(Clone)]
struct StoreGate {
    covers: Arc<dyn Fn(&str) -> bool + Send + Sync>,
    behaviour: Arc<Mutex<Behaviour>>,
    /// Keys of the covered objects that were asked for.
    requested: Arc<Mutex<BTreeSet<String>>>,
}

impl StoreGate {
    fn new(behaviour: Behaviour, covers: impl Fn(&str) -> bool + Send + Sync + 'static) -> Self {
        Self {
            covers: Arc::new(covers),
            behaviour: Arc::new(Mutex::new(behaviour)),
            requested: Arc::default(),
        }
    }

    /// Returns a gate before the parts of snapshots.
    fn before_parts(behaviour: Behaviour) -> Self {
        Self::new(behaviour, |key| key.ends_with(".parquet"))
    }

    fn open(&self) {
        *self.behaviour.lock().unwrap() = Behaviour::Pass;
    }

    fn requested(&self) -> usize {
        self.requested.lock().unwrap().len()
    }

    /// Returns the job of a copy, with this gate before its store.
    async fn job(&self, copy: &mut SiteCopy) -> ConsumeJob {
        let direct = copy.site.data.clone();
        let gate = self.clone();
        let store = FaultyStore::new(direct.readable_store().await.unwrap(), move |_, key, _| {
            if !(gate.covers)(key) {
                return Behaviour::Pass;
            }
            gate.requested.lock().unwrap().insert(key.to_owned());
            gate.behaviour.lock().unwrap().clone()
        });
        copy.site.data = direct.clone().object_store(Arc::new(store));
        let job = copy.job();
        copy.site.data = direct;
        job
    }

    /// Starts such a job, and waits until a comparison has reached the gate.
    async fn start_job(&self, job: ConsumeJob) -> GatedConsumer {
        let open = job.open().await.unwrap();
        let (stop, stopped) = oneshot::channel::<()>();
        let status = open.status();
        let job = tokio::spawn(open.run_until(async { drop(stopped.await) }));
        wait_until("it compares", || self.requested() > 0);
        GatedConsumer { status, stop, job }
    }

    async fn start(&self, copy: &mut SiteCopy) -> GatedConsumer {
        self.start_job(self.job(copy).await).await
    }
}

struct GatedConsumer {
    status: ConsumeStatus,
    stop: oneshot::Sender<()>,
    job: JoinHandle<Result<Consumed, Fault>>,
}

impl GatedConsumer {
    async fn wait_for_comparison(&self) {
        let answer = timeout(PATIENCE, self.status.caught_up()).await;
        answer.unwrap().unwrap();
    }

    async fn stop(self) {
        drop(self.stop);
        let consumed = timeout(PATIENCE, self.job).await.unwrap().unwrap();
        consumed.unwrap().check().unwrap();
    }
}

/// Fills a copy, and writes a snapshot with which it was not compared. The copy has only a part of the
/// history of one feature, which has entered its area.
async fn make_due(copy: &SiteCopy) -> Release {
    let first = Release::of(80);
    copy.site.publish(&first).await;
    let second = first.edited([0]).moved([21]);
    copy.site.publish(&second).await;
    _ = copy.assert_copies(&second).await;
    write_snapshot(copy).await;
    second
}

/// Also notes the fencing token, which each load replaces.
async fn write_snapshot(copy: &SiteCopy) {
    assert!(copy.site.data.snapshot().await.unwrap().written);
    copy.execute(
        "DROP TABLE IF EXISTS noted; CREATE TABLE noted AS SELECT token FROM geoclaim_copies",
    );
}

fn was_interrupted(copy: &SiteCopy) -> bool {
    copy.count("geoclaim_copies JOIN noted USING (token)") == 0
}

/// Publishes edits, moves in both directions and a deletion, and waits until the copy has them.
async fn follow_changes(copy: &SiteCopy, before: &Release) -> Release {
    let release = before.edited([6, 8]).moved([10, 11]).without([12]);
    copy.site.publish(&release).await;
    wait_until("the events are applied", || {
        let mut rows = copy.rows();
        let mut wanted = release.west();
        // The tests change this row by hand.
        rows.remove("f00002");
        wanted.remove("f00002");
        rows == wanted
    });
    release
}

async fn assert_never_interrupted(mut copy: SiteCopy, members: usize) {
    let before = make_due(&copy).await;
    let gate = StoreGate::before_parts(Behaviour::Held);
    let mut consumers = Vec::new();
    for _ in 0..members {
        consumers.push(gate.start(&mut copy).await);
    }
    let release = follow_changes(&copy, &before).await;
    gate.open();
    for consumer in &consumers {
        consumer.wait_for_comparison().await;
    }
    for consumer in consumers {
        consumer.stop().await;
    }
    assert!(!was_interrupted(&copy));
    assert_eq!(copy.rows(), release.west());
    let completed = "geoclaim_features WHERE feature_id = 'f00021' AND length(earlier) > 0";
    assert_eq!(copy.count(completed), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn events_pass_a_comparison_and_do_not_interrupt_a_right_copy() {
    for copy in SiteCopy::local() {
        assert_never_interrupted(copy, 1).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn no_member_of_a_group_stops_for_the_comparison_of_a_right_copy() {
    if let Some(copy) = Site::kafka("compared-live").and_then(SiteCopy::postgis) {
        assert_never_interrupted(copy, 2).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_row_that_was_changed_by_hand_is_repaired_while_events_flow() {
    for sql in [EDIT_BY_HAND, DELETE_BY_HAND] {
        for mut copy in SiteCopy::local() {
            let before = make_due(&copy).await;
            let gate = StoreGate::before_parts(Behaviour::Held);
            copy.execute(sql);
            let consumer = gate.start(&mut copy).await;
            let release = follow_changes(&copy, &before).await;
            assert_ne!(copy.rows(), release.west());
            gate.open();
            wait_until("it is repaired", || copy.rows() == release.west());
            consumer.stop().await;
            assert!(was_interrupted(&copy));
        }
    }
}

/// Sends an event with the id `edit-N` for the feature that the tests change by hand.
async fn feed_edit(feed: &FeedSender, edit: u32) {
    let line = LineString::from(vec![(1.0, 1.0), (5.0, 1.0)]);
    let feature = NewFeature::new("f00002", &line, json!({"edit": edit})).unwrap();
    let metadata = EventMetadata::new().id(format!("edit-{edit}"));
    drop(feed.send_with(feature, metadata).await.unwrap());
}

/// Does the same with a feed of its own.
async fn send_edit(data: &Connection, edit: u32) {
    let (job, feed) = data.feed();
    feed_edit(&feed, edit).await;
    drop(feed);
    _ = job.writer("files").await.unwrap();
}

/// A row that is wrong, and the edit that is sent again during a comparison.
struct HiddenRow {
    damage: &'static str,
    repeated_edit: u32,
}

/// The last event of the feature is `edit-0`, and the one before it `edit-9`.
const HIDDEN_ROWS: [HiddenRow; 2] = [
    HiddenRow {
        damage: EDIT_BY_HAND,
        repeated_edit: 0,
    },
    HiddenRow {
        damage: "UPDATE features SET properties = '{\"edit\":9}', event_id = 'edit-9' WHERE feature_id = 'f00002';
            UPDATE geoclaim_features SET event_id = 'edit-9' WHERE feature_id = 'f00002'",
        repeated_edit: 9,
    },
];

impl HiddenRow {
    /// Returns a copy with this row, for which a comparison is due.
    async fn make(&self) -> (SiteCopy, Release) {
        let copy = SiteCopy::gpkg(Site::local());
        let release = make_due(&copy).await;
        send_edit(&copy.site.data, 9).await;
        send_edit(&copy.site.data, 0).await;
        _ = copy.assert_copies(&release).await;
        write_snapshot(&copy).await;
        copy.execute(self.damage);
        assert_ne!(copy.rows(), release.west());
        (copy, release)
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_repeated_event_does_not_hide_a_wrong_row() {
    for row in HIDDEN_ROWS {
        let (mut copy, release) = row.make().await;
        let gate = StoreGate::before_parts(Behaviour::Held);
        let consumer = gate.start(&mut copy).await;
        send_edit(&copy.site.data, row.repeated_edit).await;
        wait_until("it is read", || consumer.status.now().report.duplicate > 0);
        gate.open();
        wait_until("it is repaired", || copy.rows() == release.west());
        consumer.stop().await;
    }
}

/// The load that follows the comparison always finds repeats that the copy has not read.
#[tokio::test(flavor = "multi_thread")]
async fn a_steady_flow_of_repeats_does_not_keep_a_row_from_its_repair() {
    for row in HIDDEN_ROWS {
        let (mut copy, release) = row.make().await;
        let gate = StoreGate::before_parts(Behaviour::Held);
        let consumer = gate.start(&mut copy).await;
        let (job, feed) = copy.site.data.feed();
        let publisher = tokio::spawn(job.writer("files").into_future());
        let repeating = tokio::spawn(async move {
            loop {
                feed_edit(&feed, row.repeated_edit).await;
                tokio::time::sleep(Duration::from_millis(5)).await;
            }
        });
        wait_until("they flow", || consumer.status.now().report.duplicate > 0);
        gate.open();
        wait_until("it is repaired", || copy.rows() == release.west());
        repeating.abort();
        _ = publisher.await.unwrap().unwrap();
        consumer.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_repeated_event_does_not_hide_a_wrong_row_from_a_verification() {
    for row in HIDDEN_ROWS {
        let (mut copy, _) = row.make().await;
        let gate = StoreGate::before_parts(Behaviour::Held);
        let verifying = tokio::spawn(gate.job(&mut copy).await.verify().into_future());
        wait_until("it compares", || gate.requested() > 0);
        send_edit(&copy.site.data, row.repeated_edit).await;
        gate.open();
        let verified = verifying.await.unwrap().unwrap();
        assert_eq!(verified.different, 1, "{verified:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn changes_that_a_consumer_applies_during_a_verification_are_no_difference() {
    let mut copy = SiteCopy::gpkg(Site::local());
    let before = make_due(&copy).await;
    let gate = StoreGate::before_parts(Behaviour::Held);
    let verifying = tokio::spawn(gate.job(&mut copy).await.verify().into_future());
    wait_until("it compares", || gate.requested() > 0);
    let consumer = gate.start(&mut copy).await;
    follow_changes(&copy, &before).await;
    gate.open();
    let verified = verifying.await.unwrap().unwrap();
    assert!(verified.is_equal(), "{verified:?}");
    consumer.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_comparison_and_the_engine_share_one_memory_budget() {
    let mut copy = SiteCopy::gpkg(Site::local());
    let publish_large = |copy: &SiteCopy, id| {
        let line = Line {
            is_padded: true,
            ..Line::at(1)
        };
        copy.site
            .run(0, "publish - --inline-limit 2KiB", &line.text(id));
    };
    publish_large(&copy, "compared");
    _ = copy.job().until_end().await.unwrap();
    // A snapshot needs a new event. This one is outside the area.
    copy.site
        .run(0, "publish -", &Line::at(25).text("elsewhere"));
    _ = copy.site.data.snapshot().await.unwrap();
    // A comparison downloads the body of a feature that the copy does not know.
    copy.execute(
        "DELETE FROM features; DELETE FROM geoclaim_features; DELETE FROM geoclaim_ledger",
    );
    let bodies = copy.site.directory.join("bodies");
    // A job checks its access with the key of a body that does not exist.
    let is_body = move |key: &str| key.starts_with("geom/") && bodies.join(key).exists();
    let gate = StoreGate::new(Behaviour::Held, is_body);
    // A body in the spool needs more than this memory, so only one is fetched at a time.
    let mut settings = ConsumeSettings {
        budget_bytes: 8 << 20,
        ..ConsumeSettings::default()
    };
    settings.spool.from_bytes = 0;
    let job = gate.job(&mut copy).await.settings(settings);
    let consumer = gate.start_job(job).await;
    let consumed = || consumer.status.now().report.consumed;
    let before = consumed();
    publish_large(&copy, "live");
    wait_until("it is read", || consumed() > before);
    // A download that need not wait begins within this time.
    tokio::time::sleep(Duration::from_millis(500)).await;
    assert_eq!(gate.requested(), 1);
    gate.open();
    wait_until("the copy has both", || copy.rows().len() == 2);
    consumer.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_comparison_that_hangs_or_fails_stays_due_and_stops_neither_events_nor_a_shutdown() {
    for behaviour in [Behaviour::Held, Behaviour::Forbidden] {
        let mut copy = SiteCopy::gpkg(Site::local());
        let before = make_due(&copy).await;
        let gate = StoreGate::before_parts(behaviour.clone());
        copy.execute(EDIT_BY_HAND);
        let consumer = gate.start(&mut copy).await;
        let is_reported = |notice: &Notice| matches!(notice, Notice::NotCompared { .. });
        wait_until("a failure is reported", || {
            behaviour == Behaviour::Held || consumer.status.now().notices.iter().any(is_reported)
        });
        let release = follow_changes(&copy, &before).await;
        consumer.stop().await;
        assert!(!was_interrupted(&copy));
        assert_ne!(copy.rows(), release.west());
        _ = copy.assert_copies(&release).await;
    }
}
