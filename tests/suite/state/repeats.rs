//! A record that comes again changes neither the state, nor a copy, nor what a follower gets.

use geoclaim::CopyGap;
use geoclaim_common::stream::StoredRecord;

use crate::support::{
    copy::{Follower, SiteCopy},
    release::{Release, id},
    site::Site,
};

/// What happens to feature 0 before its first record comes again.
type Fate = fn(&Release) -> Release;

const EDITED: Fate = |release| release.edited([0]);
const DELETED: Fate = |release| release.without([0]);
const MOVED: Fate = |release| release.moved([0]);

/// Publishes two releases, and leaves only a snapshot of them. Returns the first record, and the
/// second release.
async fn publish_and_trim(site: &Site, fate: Fate) -> (StoredRecord, Release) {
    let first = Release::of(20);
    site.publish(&first).await;
    let record = site.first_record(&id(0));
    let second = fate(&first).edited([19]);
    site.publish(&fate(&first)).await;
    // A local topic keeps its last record.
    site.publish(&second).await;
    site.snapshot_and_trim().await;
    (record, second)
}

async fn assert_loaded_copy_ignores_a_repeat(fate: Fate) {
    for copy in SiteCopy::local() {
        let (record, release) = publish_and_trim(&copy.site, fate).await;
        _ = copy.assert_copies(&release).await;
        copy.site.repeat(&record).await;
        assert_ne!(copy.assert_copies(&release).await.report.consumed, 0);
        assert!(copy.job().verify().await.unwrap().is_equal());
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_repeat_from_before_the_load_turns_no_value_back() {
    assert_loaded_copy_ignores_a_repeat(EDITED).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_repeat_from_before_the_load_brings_no_deleted_feature_back() {
    assert_loaded_copy_ignores_a_repeat(DELETED).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_repeat_from_before_the_load_brings_no_feature_back_that_has_left() {
    assert_loaded_copy_ignores_a_repeat(MOVED).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_repeat_that_only_an_incomplete_state_could_judge_fails_each_run() {
    for copy in SiteCopy::local() {
        let site = &copy.site;
        let (record, loaded) = publish_and_trim(site, DELETED).await;
        _ = copy.assert_copies(&loaded).await;
        let release = loaded.edited(2..5);
        site.publish(&release).await;
        _ = copy.assert_copies(&release).await;
        site.expire();
        _ = copy.assert_copies(&release).await;
        site.repeat(&record).await;
        for _ in 0..2 {
            let consumed = copy.job().until_end().await.unwrap();
            assert_eq!(consumed.gap, Some(CopyGap::IncompleteState));
        }
        site.publish(&release).await;
        _ = copy.assert_copies(&release).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_repeat_after_many_changes_turns_neither_the_state_nor_a_copy_back() {
    for copy in SiteCopy::local() {
        let (site, mut release) = (&copy.site, Release::of(20));
        site.publish(&release).await;
        let record = site.first_record(&id(0));
        for _ in 0..12 {
            release = release.edited([0]);
            site.publish(&release).await;
            _ = copy.assert_copies(&release).await;
        }
        site.repeat(&record).await;
        _ = copy.assert_copies(&release).await;
        assert!(copy.job().verify().await.unwrap().is_equal());
        // A new follower has only the state.
        site.snapshot_and_trim().await;
        Follower::new(site, "new").assert_gets(site, &release).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_follower_of_changes_ignores_a_repeat_from_before_its_snapshot() {
    for fate in [EDITED, DELETED, MOVED] {
        for has_begun in [true, false] {
            let site = Site::local();
            let (record, release) = publish_and_trim(&site, fate).await;
            let mut follower = Follower::new(&site, "changes");
            if has_begun {
                follower.assert_gets(&site, &release).await;
            }
            site.repeat(&record).await;
            follower.assert_gets(&site, &release).await;
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_follower_of_changes_ignores_a_repeat_of_an_event_that_it_has_read() {
    for fate in [EDITED, DELETED, MOVED] {
        for is_same_run in [true, false] {
            let (site, first) = (Site::local(), Release::of(20));
            let mut follower = Follower::new(&site, "changes");
            site.publish(&first).await;
            follower.assert_gets(&site, &first).await;
            site.publish(&fate(&first)).await;
            if !is_same_run {
                follower.assert_gets(&site, &fate(&first)).await;
            }
            site.repeat(&site.first_record(&id(0))).await;
            follower.assert_gets(&site, &fate(&first)).await;
        }
    }
}
