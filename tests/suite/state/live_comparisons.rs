//! A running consumer compares its copy beside its engine, and stops only for a difference.

use std::{
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use geoclaim::{
    ConsumeStatus, Consumed, EventMetadata, Fault, NewFeature, Notice, geo_types::LineString,
};
use geoclaim_tests::faulty::{Behaviour, FaultyStore};
use serde_json::json;
use tokio::{sync::oneshot, task::JoinHandle, time::timeout};

use crate::support::{
    copy::SiteCopy,
    release::Release,
    site::{Site, wait_until},
};

const PATIENCE: Duration = Duration::from_secs(120);

const EDIT_BY_HAND: &str =
    "UPDATE features SET properties = '{\"edit\":9}' WHERE feature_id = 'f00002'";

const DELETE_BY_HAND: &str = "DELETE FROM features WHERE feature_id = 'f00002'";

/// What the store of a consumer does with the parts of snapshots.
#[derive(Clone)]
struct PartGate {
    behaviour: Arc<Mutex<Behaviour>>,
    is_reached: Arc<AtomicBool>,
}

impl PartGate {
    fn new(behaviour: Behaviour) -> Self {
        Self {
            behaviour: Arc::new(Mutex::new(behaviour)),
            is_reached: Arc::default(),
        }
    }

    fn open(&self) {
        *self.behaviour.lock().unwrap() = Behaviour::Pass;
    }

    /// Starts a consumer, and waits until a comparison has asked for a part.
    async fn start(&self, copy: &mut SiteCopy) -> GatedConsumer {
        let (direct, gate) = (copy.site.data.clone(), self.clone());
        let store = FaultyStore::new(direct.readable_store().await.unwrap(), move |_, key, _| {
            if !key.ends_with(".parquet") {
                return Behaviour::Pass;
            }
            gate.is_reached.store(true, Ordering::SeqCst);
            gate.behaviour.lock().unwrap().clone()
        });
        copy.site.data = direct.clone().object_store(Arc::new(store));
        let open = copy.job().open().await.unwrap();
        copy.site.data = direct;
        let (stop, stopped) = oneshot::channel::<()>();
        let status = open.status();
        let job = tokio::spawn(open.run_until(async { drop(stopped.await) }));
        wait_until("it compares", || self.is_reached.load(Ordering::SeqCst));
        GatedConsumer { status, stop, job }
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
        let [mut rows, mut wanted] = [copy.rows(), release.west()];
        // The tests change this row by hand.
        rows.remove("f00002");
        wanted.remove("f00002");
        rows == wanted
    });
    release
}

async fn assert_never_interrupted(mut copy: SiteCopy, members: usize) {
    let (before, gate) = (make_due(&copy).await, PartGate::new(Behaviour::Held));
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

#[cfg(feature = "servers")]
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
            let (before, gate) = (make_due(&copy).await, PartGate::new(Behaviour::Held));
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

#[tokio::test(flavor = "multi_thread")]
async fn a_repeated_event_does_not_hide_a_wrong_row() {
    let mut copy = SiteCopy::gpkg(Site::local());
    let (release, gate) = (make_due(&copy).await, PartGate::new(Behaviour::Held));
    let data = copy.site.data.clone();
    let send = async || {
        let line = LineString::from(vec![(1.0, 1.0), (5.0, 1.0)]);
        let feature = NewFeature::new("f00002", &line, json!({"edit": 0})).unwrap();
        let (job, feed) = data.feed();
        let metadata = EventMetadata::new().id("repeated");
        drop(feed.send_with(feature, metadata).await.unwrap());
        drop(feed);
        _ = job.await.unwrap();
    };
    send().await;
    _ = copy.assert_copies(&release).await;
    write_snapshot(&copy).await;
    copy.execute(EDIT_BY_HAND);
    let consumer = gate.start(&mut copy).await;
    send().await;
    wait_until("it is read", || consumer.status.now().report.duplicate > 0);
    gate.open();
    wait_until("it is repaired", || copy.rows() == release.west());
    consumer.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_comparison_that_hangs_or_fails_stays_due_and_stops_neither_events_nor_a_shutdown() {
    for behaviour in [Behaviour::Held, Behaviour::Forbidden] {
        let mut copy = SiteCopy::gpkg(Site::local());
        let (before, gate) = (make_due(&copy).await, PartGate::new(behaviour.clone()));
        copy.execute(EDIT_BY_HAND);
        let consumer = gate.start(&mut copy).await;
        let is_reported = |it: &Notice| matches!(it, Notice::NotCompared { .. });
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
