//! A copy becomes right by itself where events are not enough, or says that it is not.

use geoclaim::{CopyGap, Notice};
use geoclaim_tests::components::ports;

use super::PUBLISH;
use crate::{
    program::monitoring::get,
    support::{
        release::{Release, area},
        site::{CONSUME, Site, VERIFY},
    },
};

#[tokio::test(flavor = "multi_thread")]
async fn deletions_that_were_trimmed_unread_reach_the_copy_and_its_restored_backup() {
    let (site, first) = (Site::local(), Release::of(20));
    site.publish(&first).await;
    _ = site.assert_copies(&first).await;
    site.back_up();
    let second = first.edited(0..4).moved(4..8).without(8..12);
    site.publish(&second).await;
    site.snapshot_and_trim().await;
    for _ in 0..2 {
        let report = site.assert_copies(&second).await.report;
        assert_eq!((report.applied, report.left), (4, 4));
        site.restore();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn deletions_that_no_snapshot_has_fail_each_run_until_a_whole_dataset_is_published() {
    let (site, first) = (Site::local(), Release::of(20));
    site.publish(&first).await;
    _ = site.assert_copies(&first).await;
    let second = first.without([0, 2, 4]);
    site.publish(&second).await;
    site.expire();
    for _ in 0..2 {
        for line in [CONSUME, VERIFY] {
            let run = site.run(1, line, "");
            assert!(run.stderr.contains("whole source"), "{}", run.stderr);
        }
        // Neither of these can know what is deleted.
        site.run(0, "publish - --writer files", &second.text());
        assert!(!site.data.snapshot().await.unwrap().complete);
    }
    let new = site.job("new.gpkg").until_end().await.unwrap();
    assert_eq!(new.gap, Some(CopyGap::IncompleteState));
    site.run(0, PUBLISH, &second.text());
    site.run(0, CONSUME, "");
    assert_eq!(site.rows(), second.west());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lost_sink_and_other_areas_need_no_record() {
    let (site, release) = (Site::local(), Release::of(20));
    site.publish(&release).await;
    _ = site.assert_copies(&release).await;
    site.snapshot_and_trim().await;
    site.lose_copy();
    _ = site.assert_copies(&release).await;
    for (strip, clips) in [((0, 30), false), ((20, 27), true), ((20, 27), false)] {
        let job = site.job("c.gpkg").areas(area(strip).parse().unwrap());
        let job = if clips { job.clip() } else { job };
        assert!(job.until_end().await.unwrap().is_complete());
        assert_eq!(site.rows(), release.rows(strip, clips));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn loading_into_a_correct_copy_rewrites_no_row() {
    let site = Site::local();
    let release = Release::of(20).with([0], |line| line.is_padded = true);
    site.run(
        0,
        &format!("{PUBLISH} --inline-limit 2KiB"),
        &release.text(),
    );
    assert_eq!(site.assert_copies(&release).await.report.fetched, 1);
    let next = release.edited([1, 3, 5]);
    site.run(0, &format!("{PUBLISH} --inline-limit 2KiB"), &next.text());
    site.snapshot_and_trim().await;
    for action in ["INSERT", "UPDATE", "DELETE"] {
        let trigger = format!(
            "CREATE TABLE IF NOT EXISTS writes (n);
            CREATE TRIGGER on_{action} AFTER {action} ON features BEGIN INSERT INTO writes VALUES (1); END"
        );
        site.database().execute_batch(&trigger).unwrap();
    }
    let writes = || {
        let count = "SELECT count(*) FROM writes";
        site.database().query_row(count, [], |row| row.get(0))
    };
    let consumed = site.assert_copies(&next).await;
    let [Notice::Loaded { applied, left, .. }] = consumed.notices[..] else {
        panic!("{consumed:?}");
    };
    assert_eq!([applied, left, consumed.report.fetched], [0; 3]);
    assert_eq!(writes(), Ok(0));
    site.publish(&next.without([2])).await;
    _ = site.copy().await;
    assert_ne!(writes(), Ok(0));
}

#[tokio::test(flavor = "multi_thread")]
async fn added_partitions_spoil_neither_an_old_nor_a_new_copy() {
    let Some(site) = Site::kafka("state-partitions") else {
        return;
    };
    let first = Release::of(200);
    site.publish(&first).await;
    _ = site.assert_copies(&first).await;
    site.back_up();
    site.publish(&first.edited(0..20)).await;
    site.add_partitions(3);
    let last = first
        .edited(0..20)
        .edited(0..8)
        .moved(8..14)
        .without(14..20);
    site.publish(&last).await;
    assert!(site.ends().values().all(|end| *end > 0));
    _ = site.assert_copies(&last).await;
    site.lose_copy();
    _ = site.assert_copies(&last).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_running_consumer_gets_the_start_of_a_recreated_topic() {
    let Some(site) = Site::kafka("state-recreated") else {
        return;
    };
    let publish = async |release| site.whole(release).create_topic(1).await.unwrap();
    let (first, second) = (Release::of(10), Release::of(30).edited(0..30).without([4]));
    publish(&first).await;
    _ = site.assert_copies(&first).await;
    let consumer = site.start(CONSUME.trim_end_matches(" -e"));
    let edited = first.edited([2]).edited([2]);
    publish(&edited).await;
    consumer.wait_until("it follows", || site.rows() == edited.west());
    // The new topic grows beyond the consumer's offset before the consumer can notice.
    consumer.signal("STOP");
    site.delete_topic();
    publish(&second).await;
    consumer.signal("CONT");
    consumer.wait_until("it has the new topic", || site.rows() == second.west());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_running_consumer_shows_an_incomplete_copy_in_a_gauge_until_it_is_healed() {
    let (site, first) = (Site::local(), Release::of(20));
    site.publish(&first).await;
    let second = first.edited([0, 2, 4]);
    site.publish(&second).await;
    site.expire();
    let port = ports::free(1).unwrap()[0].to_string();
    let consumer = site.start(&CONSUME.replace(" -e", &format!(" --metrics {port}")));
    let shows = |value: u8| {
        let line = format!("\ngeoclaim_copy_incomplete {value}\n");
        get(&port, "/metrics").is_some_and(|metrics| metrics.contains(&line))
    };
    consumer.wait_until("the gauge is 1", || shows(1));
    site.publish(&second).await;
    consumer.wait_until("the gauge is 0", || shows(0));
    assert_eq!(site.rows(), second.west());
}

#[tokio::test(flavor = "multi_thread")]
async fn old_events_leave_the_ledger_only_after_the_topic_is_trimmed() {
    let (site, first) = (Site::local(), Release::of(20));
    site.publish(&first).await;
    _ = site.copy().await;
    let age = "UPDATE geoclaim_ledger SET recorded_at = '2020-01-01T00:00:00.000Z'";
    assert_eq!(site.database().execute(age, []), Ok(10));
    let events = || {
        let count = "SELECT count(*) FROM geoclaim_ledger";
        site.database().query_row(count, [], |row| row.get(0))
    };
    let second = first.edited([0, 2]);
    site.publish(&second).await;
    _ = site.copy().await;
    assert_eq!(events(), Ok(12));
    site.snapshot_and_trim().await;
    _ = site.assert_copies(&second).await;
    assert_eq!(events(), Ok(2));
}
