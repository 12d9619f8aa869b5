//! After its selection has changed, a handler gets the features that enter and those that leave.

use std::{fs, future::pending};

use geoclaim::{CopyGap, Fault, FaultKind, Notice, PublishSettings, RegionEvent, SelectionHandle};

use super::table::{HandlerTable, send};
use crate::support::{
    release::{INLINE_BYTES, Release, Strip, WEST, area},
    site::Site,
};

/// Shares the features at 8 degrees with [`WEST`].
const MIDDLE: Strip = (7, 30);

#[tokio::test(flavor = "multi_thread")]
async fn a_border_that_moves_away_and_back_between_runs_gives_new_event_ids() {
    for site in Site::local_and_kafka("handler-border") {
        let table = HandlerTable::default();
        send(&site, "a1:1 b1:8 c1:25 d1:50").await;
        assert_eq!(table.follow(&site, WEST).await, "a1 b1");
        send(&site, "e1:1 f1:25").await;
        assert_eq!(table.follow(&site, MIDDLE).await, "-a1@move-1 c1@move-1 f1");
        site.snapshot_and_trim().await;
        assert_eq!(
            table.follow(&site, WEST).await,
            "a1@move-2 -c1@move-2 e1@move-2 -f1@move-2"
        );
        assert_eq!(table.follow(&site, WEST).await, "");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_running_handler_follows_the_areas_and_the_filter_of_its_handle() {
    for site in Site::local_and_kafka("handler-handle") {
        let table = HandlerTable::default();
        send(&site, "a1:1 b1:8 c2:25").await;
        let handle = SelectionHandle::new(area(WEST).parse().unwrap());
        let job = table
            .job(&site, WEST)
            .selection(&handle)
            .open()
            .await
            .unwrap();
        let status = job.status();
        let running = tokio::spawn(job.run_until(pending()));
        let news = async || status.caught_up().await.map(|()| table.take()).unwrap();
        assert_eq!(news().await, "a1 b1");
        handle.set_areas(area(MIDDLE).parse().unwrap());
        assert_eq!(news().await, "-a1@move-1 c2@move-1");
        handle.set_filter(Some("edit = 2".parse().unwrap()));
        assert_eq!(news().await, "-b1@move-2");
        running.abort();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_border_can_move_after_a_crash_with_an_uncommitted_change() {
    let site = Site::local();
    let table = HandlerTable::default();
    let crash_in = async |strip| {
        crash(&table, &site, strip).await;
        table.take()
    };
    send(&site, "a1:1").await;
    assert_eq!(crash_in(WEST).await, "a1");
    assert_eq!(table.follow(&site, MIDDLE).await, "-a1@move-1");
    // A move that has broken off continues with its ids, or is undone.
    assert_eq!(crash_in(WEST).await, "a1@move-2");
    assert_eq!(crash_in(WEST).await, "a1@move-2");
    assert_eq!(table.follow(&site, MIDDLE).await, "-a1@move-3");
}

/// Runs a job that ends at its first change, before a commit. The table gets that change.
async fn crash(table: &HandlerTable, site: &Site, strip: Strip) {
    let kept = table.clone();
    let crash = move |event: &RegionEvent| {
        kept.apply(event.clone());
        Err(Fault::configuration("crashed"))
    };
    let job = table.checking(site, strip, crash).until_end();
    assert_eq!(job.await.unwrap_err().to_string(), "crashed");
}

/// Publishes one feature with a stored body in [`MIDDLE`]. Only that body shows that it misses a filter.
async fn publish_stored(site: &Site) {
    let stored = Release::of(1)
        .moved([0])
        .with([0], |it| it.is_padded = true);
    let settings = PublishSettings {
        inline_limit_bytes: INLINE_BYTES,
        ..PublishSettings::default()
    };
    site.whole(&stored).settings(settings).await.unwrap();
}

/// Moves the border to [`MIDDLE`], with a filter that nothing matches, and checks that the only row leaves.
async fn assert_leaves_with_move(table: &HandlerTable, site: &Site) {
    assert_eq!(table.rows.lock().len(), 1);
    let job = table.job(site, MIDDLE).filter("edit = 7".parse().unwrap());
    job.until_end().await.unwrap().check().unwrap();
    assert_eq!(table.rows.lock().len(), 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_uncommitted_feature_of_the_old_areas_leaves_although_its_earlier_body_misses_the_new_ones()
 {
    let site = Site::local();
    let table = HandlerTable::default();
    publish_stored(&site).await;
    assert_eq!(table.follow(&site, WEST).await, "");
    site.publish(&Release::of(1)).await;
    crash(&table, &site, WEST).await;
    assert_leaves_with_move(&table, &site).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_failed_removal_arrives_although_a_move_finds_that_its_body_misses_the_new_areas() {
    let site = Site::local();
    let table = HandlerTable::default();
    site.publish(&Release::of(1)).await;
    table.follow(&site, WEST).await;
    publish_stored(&site).await;
    let reject = |_: &RegionEvent| Err(Fault::new(FaultKind::Rejected, "refused"));
    let consumed = table.checking(&site, WEST, reject).until_end().await;
    assert_eq!(consumed.unwrap().gap, Some(CopyGap::FailedFeatures));
    site.publish(&Release::of(1).with([0], |it| it.west = Some(50)))
        .await;
    assert_leaves_with_move(&table, &site).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn clipped_features_are_cut_anew_at_a_moved_border() {
    let site = Site::local();
    let table = HandlerTable::default();
    let release = Release::of(4);
    site.publish(&release).await;
    for strip in [(0, 3), (2, 27), WEST] {
        let job = table.job(&site, strip).clip().until_end();
        job.await.unwrap().check().unwrap();
        assert_eq!(*table.rows.lock(), release.rows(strip, true));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_group_whose_checkpoints_are_damaged_still_follows_a_moved_border() {
    let site = Site::local();
    let table = HandlerTable::default();
    let release = Release::of(4);
    site.publish(&release).await;
    table.follow(&site, WEST).await;
    let mut checkpoints = crate::support::files_below(&site.path("bodies/topics"));
    checkpoints.retain(|file| file.to_str().unwrap().contains("output="));
    assert_eq!(checkpoints.len(), 2);
    checkpoints
        .iter()
        .for_each(|file| fs::write(file, "").unwrap());
    table.follow(&site, MIDDLE).await;
    assert_eq!(*table.rows.lock(), release.rows(MIDDLE, false));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_job_says_that_its_group_has_run_without_the_rule_or_with_other_areas() {
    let site = Site::local();
    let table = HandlerTable::default();
    send(&site, "a1:1").await;
    let job = |strip| table.job(&site, strip).until_end();
    _ = job(WEST).ordered(false).await.unwrap();
    let notices = job(WEST).await.unwrap().notices;
    assert!(
        matches!(notices[0], Notice::WeakOrdering { .. }),
        "{notices:?}"
    );
    assert_eq!(job(MIDDLE).await.unwrap().notices, [Notice::SelectionMoved]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_outlives_a_rebalance_in_the_middle_of_a_move() {
    use crate::support::site::wait_until;

    let Some(site) = Site::kafka("handler-rebalance") else {
        return;
    };
    let table = HandlerTable::default();
    let first = Release::of(40);
    site.publish(&first).await;
    table.follow(&site, WEST).await;
    // These records wait for the move, and some are given up in the rebalance.
    let second = first.edited(0..40);
    site.publish(&second).await;

    let (begun, mut has_begun) = tokio::sync::watch::channel(false);
    let events = table.events.clone();
    let after_the_other = move |_: &RegionEvent| {
        begun.send_replace(true);
        if events.lock().is_empty() {
            return Err(Fault::unavailable("the other member has not begun"));
        }
        Ok(())
    };
    let slow = tokio::spawn(table.checking(&site, MIDDLE, after_the_other).into_future());
    has_begun.wait_for(|it| *it).await.unwrap();
    let other = tokio::spawn(table.job(&site, MIDDLE).into_future());
    wait_until("the table equals the source", || {
        *table.rows.lock() == second.rows(MIDDLE, false)
    });
    other.abort();
    slow.abort();
    let ended = slow.await;
    assert!(ended.is_err(), "{ended:?}");
}
