//! Which events reach a handler.

use std::{fs, future::pending, sync::Arc};

use geoclaim::{
    Fault, ReplayFrom, async_trait,
    sink::{Change, Effect, Sink},
};

use super::table::{HandlerTable, send};
use crate::support::{release::WEST, site::Site};

#[tokio::test(flavor = "multi_thread")]
async fn a_handler_gets_each_winning_change_and_each_real_removal_once() {
    for site in Site::local_and_kafka("handler-winners") {
        let table = HandlerTable::default();
        send(
            &site,
            "a1:1 a2:2 a1:1 b9:25:9 b4:1:4 c1:1 c2:25 c3:26 d1:25 d2:- e1:1 e2:-",
        )
        .await;
        assert_eq!(table.follow(&site, WEST).await, "a1 a2 c1 -c2 e1 -e2");
        send(&site, "a1:1 a2:2 a3:25 a4:- b5:1:5 c1:1 c4:27 e1:1").await;
        assert_eq!(table.follow(&site, WEST).await, "-a3");
        assert!(table.rows.lock().is_empty());
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_handler_gets_the_version_the_time_and_the_areas_of_an_event() {
    let site = Site::local();
    let table = HandlerTable::default();
    let line = r#"{"type":"Feature","id":"a","properties":{"edit":7,"t":"2001-02-03T04:05:06Z"},"geometry":{"type":"Point","coordinates":[1,1]}}"#;
    site.run(
        0,
        "publish - --version-property edit --time-property t",
        line,
    );
    let world = table.job(&site, WEST).areas(geoclaim::AreaSet::world());
    world.until_end().await.unwrap().check().unwrap();
    let event = table.events.lock().remove(0);
    assert_eq!(event.version, Some(7));
    assert_eq!(event.occurred_at.unwrap().as_millis(), 981_173_106_000);
    assert_eq!(event.areas, ["world".into()]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_feature_that_misses_the_filter_leaves_once_also_across_runs() {
    let site = Site::local();
    let table = HandlerTable::default();
    for (events, expected) in [
        ("a1:1 a2:1 a3:1 b2:1 c1:1", "a1 -a2 c1"),
        ("a4:1 b3:- c2:1", "-c2"),
    ] {
        send(&site, events).await;
        let job = table.job(&site, WEST).filter("edit = 1".parse().unwrap());
        job.until_end().await.unwrap().check().unwrap();
        assert_eq!(table.take(), expected);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_entering_feature_is_judged_after_the_snapshot_of_the_job_was_swept() {
    for site in Site::local_and_kafka("handler-swept") {
        let table = HandlerTable::default();
        send(&site, "a1:1 a2:- b9:25:9 c1:25 z1:25").await;
        site.snapshot_and_trim().await;
        let swept = site.snapshot_files("");
        let job = table.job(&site, WEST).open().await.unwrap();
        let status = job.status();
        let running = tokio::spawn(job.run_until(pending()));
        send(&site, "d9:25:9").await;
        status.caught_up().await.unwrap();
        site.snapshot_and_trim().await;
        swept.iter().for_each(|file| drop(fs::remove_file(file)));
        send(&site, "a1:1 b4:1:4 c2:1 d4:1:4").await;
        status.caught_up().await.unwrap();
        assert_eq!(table.take(), "c2");
        running.abort();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_group_behind_the_only_snapshot_gets_no_loser_and_no_removal_of_another_region() {
    for site in Site::local_and_kafka("handler-behind") {
        send(&site, "a1:1 b9:25:9 c1:25 d1:1 d2:-").await;
        let start = site.ends();
        send(&site, "b4:1:4 b10:26:10 c2:26 d1:1 e1:1 e2:2 e1:1 e3:25").await;
        site.data.snapshot().await.unwrap();
        site.trim(&start);
        for older in &site.manifest_files()[1..] {
            fs::remove_file(older).unwrap();
        }
        let table = HandlerTable::default();
        assert_eq!(table.follow(&site, WEST).await, "a1 e1 e2 -e3");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_group_behind_two_snapshots_gets_no_repeat_that_the_older_one_can_tell() {
    let site = Site::local();
    send(&site, "a1:1").await;
    let start = site.ends();
    send(&site, "b1:1").await;
    site.data.snapshot().await.unwrap();
    send(&site, "a2:- a1:1 a3:-").await;
    site.data.snapshot().await.unwrap();
    site.trim(&start);
    for manifest in site.manifest_files().into_iter().skip(2) {
        fs::remove_file(manifest).unwrap();
    }
    // A run that continues after `a2` has the older snapshot, and would not undo the second `a1`.
    let table = HandlerTable::default();
    assert_eq!(table.follow(&site, WEST).await, "a1 -a2 b1");
}

#[tokio::test(flavor = "multi_thread")]
async fn trimmed_records_give_their_last_changes_and_no_removal_of_a_feature_that_is_new_elsewhere()
{
    let site = Site::local();
    let table = HandlerTable::default();
    send(&site, "a1:1 b1:1").await;
    table.follow(&site, WEST).await;
    send(&site, "a2:25 b2:1 b3:1 c1:25 z1:25").await;
    site.snapshot_and_trim().await;
    assert_eq!(table.follow(&site, WEST).await, "-a2 b3");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replay_has_every_event_unless_it_asks_for_the_rule() {
    for site in Site::local_and_kafka("handler-replay") {
        let table = HandlerTable::default();
        send(&site, "a9:1:9 a4:1:4").await;
        let replay = || table.job(&site, WEST).replay(ReplayFrom::Start);
        replay().await.unwrap().check().unwrap();
        assert_eq!(table.take(), "a9 a4");
        site.snapshot_and_trim().await;
        replay().ordered(true).await.unwrap().check().unwrap();
        assert_eq!(table.take(), "a9");
    }
}

/// Returns this many effects more than it has got changes.
#[derive(Debug)]
struct Surplus(isize);

#[async_trait]
impl Sink for Surplus {
    async fn apply(&self, batch: Arc<Vec<Change>>) -> Result<Vec<Effect>, Fault> {
        Ok(vec![
            Effect::Applied;
            batch.len().saturating_add_signed(self.0)
        ])
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_sink_of_the_caller_gets_late_events_only_if_it_asks_for_them() {
    let site = Site::local();
    send(&site, "a9:1:9 a4:1:4").await;
    let job = |group| site.data.consume_into(Surplus(0)).group(group).until_end();
    for (job, applied) in [(job("table"), 1), (job("archive").ordered(false), 2)] {
        let consumed = job.await.unwrap();
        assert_eq!(consumed.report.applied, applied);
        assert_eq!(consumed.notices, []);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_wrong_number_of_effects_is_an_error_and_commits_nothing() {
    let site = Site::local();
    send(&site, "a1:1").await;
    for (surplus, is_ordered) in [(-1, false), (1, false), (-1, true), (1, true)] {
        let job = site.data.consume_into(Surplus(surplus)).ordered(is_ordered);
        let fault = job.group("surplus").until_end().await.unwrap_err();
        assert!(
            fault.to_string().contains("one effect for each change"),
            "{fault}"
        );
    }
}
