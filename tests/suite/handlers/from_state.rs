//! A new group can start from the snapshot, and a job without a group does so each time.

use std::sync::Arc;

use geoclaim::{Fault, NewFeature, Notice, ReplayFrom, SelectionHandle, geo_types::Point};
use tokio::sync::Notify;

use super::table::{HandlerTable, send};
use crate::support::{
    release::{Release, WEST, area},
    site::Site,
};

#[tokio::test(flavor = "multi_thread")]
async fn only_a_new_group_skips_superseded_changes_also_after_a_failed_first_delivery() {
    let site = Site::local();
    let table = HandlerTable::default();
    send(&site, "a1:1 a2:2 b1:1 b2:2 c1:1 c2:25 d1:1 d2:-").await;
    site.data.snapshot().await.unwrap();
    let job = table.checking(&site, WEST, |event| match &*event.feature.id {
        "b" => Err(Fault::configuration("the service ends")),
        _ => Ok(()),
    });
    job.from_state().until_end().await.unwrap_err();
    assert_eq!(table.take(), "a2");
    // The next snapshot no longer has the feature that the table has.
    for (events, expected) in [("a3:- b3:3", "a2 -a3 b2 b3"), ("b4:4 b5:5", "b4 b5")] {
        send(&site, events).await;
        site.data.snapshot().await.unwrap();
        let job = table.job(&site, WEST).from_state();
        job.until_end().await.unwrap().check().unwrap();
        assert_eq!(table.take(), expected);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_job_without_a_group_fills_each_table_and_keeps_its_place_when_the_border_moves() {
    for site in Site::local_and_kafka("handler-without-group") {
        let first = Release::of(6);
        site.publish(&first).await;
        site.data.snapshot().await.unwrap();
        let table = HandlerTable::default();
        let selection = SelectionHandle::new(area(WEST).parse().unwrap());
        let job = table.job(&site, WEST).without_group().selection(&selection);
        let job = job.open().await.unwrap();
        let status = job.status();
        let stop = Arc::new(Notify::new());
        let running = tokio::spawn(job.run_until(Arc::clone(&stop).notified_owned()));
        let second = first.edited([0]).without([2]);
        site.publish(&second).await;
        status.caught_up().await.unwrap();
        assert_eq!(*table.rows.lock(), second.west());
        assert_eq!(status.unread().await.unwrap(), 0);

        table.take();
        selection.set_areas(area((0, 30)).parse().unwrap());
        status.caught_up().await.unwrap();
        assert_eq!(*table.rows.lock(), second.rows((0, 30), false));
        assert_eq!(table.events.lock().len(), 3, "only these features enter");

        site.snapshot_and_trim().await;
        let other = HandlerTable::default();
        let job = other.job(&site, WEST).without_group();
        job.until_end().await.unwrap().check().unwrap();
        assert_eq!(*other.rows.lock(), second.west());
        stop.notify_one();
        running.await.unwrap().unwrap().check().unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_copy_loads_the_state_of_a_feed_that_has_only_its_first_snapshot() {
    let site = Site::local();
    let (job, feed) = site.data.feed();
    let job = tokio::spawn(job.into_future());
    for x in [1.0, 2.0, 3.0] {
        let tram = NewFeature::new("tram", &Point::new(x, 1.0), ()).unwrap();
        feed.send(tram).await.unwrap().durable().await.unwrap();
    }
    assert_eq!(site.covered()[&0], 0);
    let consumed = site.job("c.gpkg").from_state().until_end().await.unwrap();
    consumed.check().unwrap();
    assert_eq!(consumed.report.applied, 1);
    drop(feed);
    job.await.unwrap().unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn the_replay_of_a_closure_gives_a_notice_unless_its_order_is_chosen() {
    let site = Site::local();
    send(&site, "a2:2:2 a1:1:1").await;
    let table = HandlerTable::default();
    for (choice, expected) in [(None, "a2 a1"), (Some(true), "a2")] {
        let mut job = table.job(&site, WEST).replay(ReplayFrom::Start);
        if let Some(is_ordered) = choice {
            job = job.ordered(is_ordered);
        }
        let notices = job.await.unwrap().notices;
        let warns = notices
            .iter()
            .any(|it| matches!(it, Notice::WeakOrdering { .. }));
        assert_eq!(warns, choice.is_none(), "{notices:?}");
        assert_eq!(table.take(), expected);
    }
}
