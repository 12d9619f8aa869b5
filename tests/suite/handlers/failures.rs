//! A change that has failed still arrives, and each run says so until it has.

use std::{
    future::pending,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};

use geoclaim::{
    CopyGap, Fault, FaultKind, Notice, RegionEvent, async_trait,
    sink::{Change, Effect, Sink},
};
use parking_lot::Mutex;
use serde_json::json;

use super::table::{HandlerTable, send};
use crate::support::{
    release::{Release, WEST, area},
    site::Site,
};

fn reject(_: &RegionEvent) -> Result<(), Fault> {
    Err(Fault::new(FaultKind::Rejected, "the table refuses it"))
}

#[tokio::test(flavor = "multi_thread")]
async fn a_change_comes_again_after_an_outage_of_the_handler_and_no_other_does() {
    let site = Site::local();
    let table = HandlerTable::default();
    send(&site, "a1:1 a2:25 a3:1").await;
    let has_failed = Arc::new(AtomicBool::new(false));
    let every_other = move |_: &RegionEvent| {
        let passes = has_failed.fetch_not(Ordering::Relaxed);
        passes
            .then_some(())
            .ok_or(Fault::unavailable("the table is away"))
    };
    let job = table.checking(&site, WEST, every_other).until_end();
    job.await.unwrap().check().unwrap();
    assert_eq!(table.take(), "a1 -a2 a3");
}

#[tokio::test(flavor = "multi_thread")]
async fn each_run_tries_rejected_changes_again_and_is_incomplete_until_they_pass() {
    // Of many failures, the store gets the later ones only at the end of the run.
    for count in [6, 600] {
        let site = Site::local();
        let table = HandlerTable::default();
        let first = Release::of(count);
        site.publish(&first).await;
        table.follow(&site, WEST).await;
        let second = first.edited(0..count).moved([0, count - 2]).without([2]);
        site.publish(&second).await;
        for _ in 0..2 {
            let consumed = table.checking(&site, WEST, reject).until_end().await;
            assert_eq!(consumed.unwrap().gap, Some(CopyGap::FailedFeatures));
            site.snapshot_and_trim().await;
        }
        table.follow(&site, WEST).await;
        assert_eq!(*table.rows.lock(), second.west());
        assert_eq!(table.follow(&site, WEST).await, "");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_handler_that_panics_at_a_row_of_the_state_ends_its_job() {
    let site = Site::local();
    send(&site, "a1:1 b1:25").await;
    site.snapshot_and_trim().await;
    let job = HandlerTable::default().checking(&site, WEST, |_| panic!("a fault of the handler"));
    let fault = job.until_end().await.unwrap_err();
    assert!(
        fault.to_string().contains("a fault of the handler"),
        "{fault}"
    );
}

/// Applies each event id once. While it is broken, it rejects the event `a1`.
#[derive(Debug)]
struct OncePerEvent {
    applied: Arc<Mutex<Vec<String>>>,
    is_broken: bool,
}

#[async_trait]
impl Sink for OncePerEvent {
    async fn apply(&self, batch: Arc<Vec<Change>>) -> Result<Vec<Effect>, Fault> {
        let mut applied = self.applied.lock();
        let apply = |change: &Change| match &change.event_id {
            id if self.is_broken && id == "a1" => Effect::Rejected("broken".into()),
            id if applied.contains(id) => Effect::Duplicate,
            id => {
                applied.push(id.clone());
                Effect::Applied
            }
        };
        Ok(batch.iter().map(apply).collect())
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_sink_that_ignores_known_events_does_not_end_with_an_older_one_after_a_lost_commit() {
    let site = Site::local();
    send(&site, "a1:1 a2:2 b1:1").await;
    let applied = Arc::default();
    for is_broken in [true, false] {
        let applied = Arc::clone(&applied);
        let job = site.data.consume_into(OncePerEvent { applied, is_broken });
        _ = job.ordered(true).group("once").until_end().await.unwrap();
        site.file_topic().group("once").rewind().unwrap();
    }
    assert_eq!(*applied.lock(), ["a2", "b1", "a1", "a2@again"]);
}

/// Ends its job instead of applying a change again.
#[derive(Debug)]
struct EndsBeforeRepair(OncePerEvent);

#[async_trait]
impl Sink for EndsBeforeRepair {
    async fn apply(&self, batch: Arc<Vec<Change>>) -> Result<Vec<Effect>, Fault> {
        if batch.iter().any(|it| it.event_id.ends_with("@again")) {
            return Err(Fault::configuration("the service ends"));
        }
        self.0.apply(batch).await
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_next_owner_repairs_what_an_older_event_has_overwritten() {
    let site = Site::local();
    send(&site, "a1:1 a2:2").await;
    let applied = Arc::default();
    let sink = |is_broken| OncePerEvent {
        applied: Arc::clone(&applied),
        is_broken,
    };
    let job = site.data.consume_into(sink(true));
    _ = job.ordered(true).group("once").until_end().await.unwrap();
    site.file_topic().group("once").rewind().unwrap();
    let job = site.data.consume_into(EndsBeforeRepair(sink(false)));
    job.ordered(true)
        .group("once")
        .until_end()
        .await
        .unwrap_err();
    assert_eq!(*applied.lock(), ["a2", "a1"]);
    let job = site.data.consume_into(sink(false));
    _ = job.ordered(true).group("once").until_end().await.unwrap();
    assert_eq!(*applied.lock(), ["a2", "a1", "a2@again"]);
}

/// Replaces some members of the checkpoint of a local group.
fn edit_checkpoint(site: &Site, members: &serde_json::Value) {
    let files = crate::support::files_below(&site.path("bodies/topics"));
    let checkpoints = Vec::from_iter(files.iter().filter_map(|file| {
        let checkpoint: serde_json::Value =
            serde_json::from_slice(&std::fs::read(file).ok()?).ok()?;
        checkpoint
            .get("horizon")
            .is_some()
            .then_some((file, checkpoint))
    }));
    assert_eq!(checkpoints.len(), 1);
    let (file, mut checkpoint) = checkpoints[0].clone();
    for (name, value) in members.as_object().unwrap() {
        checkpoint[name] = value.clone();
    }
    std::fs::write(file, checkpoint.to_string()).unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn the_next_owner_repeats_each_duplicate_if_the_applied_repeats_were_too_many_for_the_checkpoint()
 {
    let site = Site::local();
    send(&site, "a1:1 a2:2").await;
    let applied = Arc::default();
    let follow = async || {
        let job = site.data.consume_into(OncePerEvent {
            applied: Arc::clone(&applied),
            is_broken: false,
        });
        _ = job.ordered(true).group("once").until_end().await.unwrap();
        applied.lock().last().cloned().unwrap()
    };
    assert_eq!(follow().await, "a2");
    site.file_topic().group("once").rewind().unwrap();
    edit_checkpoint(&site, &json!({"unlisted_before": 2}));
    let repeat = follow().await;
    assert!(repeat.starts_with("a2@again-"), "{repeat}");
    send(&site, "a3:1").await;
    assert_eq!(follow().await, "a3");
}

#[tokio::test(flavor = "multi_thread")]
async fn failed_changes_arrive_although_they_were_too_many_for_the_checkpoint() {
    let site = Site::local();
    let table = HandlerTable::default();
    send(&site, "a1:1 b1:1 c1:1").await;
    table.follow(&site, WEST).await;
    send(&site, "a2:2 b2:25 c2:- d1:1").await;
    let consumed = table.checking(&site, WEST, reject).until_end().await;
    assert_eq!(consumed.unwrap().gap, Some(CopyGap::FailedFeatures));
    edit_checkpoint(&site, &json!({"failed": [], "lacks_lists": true}));
    assert_eq!(
        table.follow(&site, WEST).await,
        "a2@move-1 -b2@move-1 -c2 d1@move-1"
    );
    assert_eq!(table.follow(&site, WEST).await, "");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_repeated_removal_behind_the_only_snapshot_does_not_hide_the_real_one() {
    let site = Site::local();
    let applied = Arc::default();
    let follow = async || {
        let job = site.data.consume_into(OncePerEvent {
            applied: Arc::clone(&applied),
            is_broken: false,
        });
        let job = job.areas(area(WEST).parse().unwrap()).group("once");
        _ = job.ordered(true).until_end().await.unwrap();
    };
    send(&site, "a1:1 a2:25 a3:1").await;
    follow().await;
    let read = site.ends();
    send(&site, "a2:25 a4:26").await;
    site.data.snapshot().await.unwrap();
    site.trim(&read);
    for older in &site.manifest_files()[1..] {
        std::fs::remove_file(older).unwrap();
    }
    follow().await;
    assert_eq!(*applied.lock(), ["a1", "a2", "a3", "a4"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_redrive_brings_a_running_handler_its_own_letters_unless_they_are_outdated() {
    let Some(site) = Site::kafka("handler-redrive") else {
        return;
    };
    let table = HandlerTable::default();
    send(&site, "a1:1 a2:25 b2:1 c2:1 c3:1").await;
    let is_repaired = Arc::new(AtomicBool::new(false));
    let seen = Arc::clone(&is_repaired);
    let check = move |event: &RegionEvent| {
        if event.event_id.ends_with('2') && !seen.load(Ordering::Relaxed) {
            return reject(event);
        }
        Ok(())
    };
    let job = table.checking(&site, WEST, check).open().await.unwrap();
    let status = job.status();
    let running = tokio::spawn(job.run_until(pending()));
    assert_eq!(
        status.caught_up().await.unwrap_err().kind,
        FaultKind::Missing
    );
    assert_eq!(table.take(), "a1 c3");
    is_repaired.store(true, Ordering::Relaxed);
    site.run(0, "redrive --send", "");
    status.caught_up().await.unwrap();
    assert_eq!(table.take(), "-a2 b2");
    running.abort();
}

#[tokio::test(flavor = "multi_thread")]
async fn each_run_of_a_group_says_that_its_topic_was_recreated() {
    let Some(site) = Site::kafka("handler-recreated") else {
        return;
    };
    let table = HandlerTable::default();
    site.publish(&Release::of(6)).await;
    table.follow(&site, WEST).await;
    site.delete_topic();
    site.publish(&Release::of(2)).await;
    for _ in 0..2 {
        let consumed = table.job(&site, WEST).until_end().await.unwrap();
        assert_eq!(consumed.gap, Some(CopyGap::LostRecords));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_handler_on_a_plain_topic_is_told_that_the_rule_has_only_the_log() {
    let Some(site) = Site::kafka("handler-plain") else {
        return;
    };
    let kafka = geoclaim_tests::components::Kafka::shared().unwrap();
    kafka.create_topic("handler-plain", 2, &[]).unwrap();
    let table = HandlerTable::default();
    for (events, expected) in [("a9:1:9", "a9"), ("a4:1:4 a10:25:10", "-a10")] {
        send(&site, events).await;
        let consumed = table.job(&site, WEST).until_end().await.unwrap();
        let is_told = |it: &Notice| matches!(it, Notice::WeakOrdering { .. });
        assert!(consumed.notices.iter().any(is_told));
        assert_eq!(table.take(), expected);
    }
}
