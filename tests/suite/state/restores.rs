//! A restored directory, table or copy, and a changed option, leave no wrong copy.

use geoclaim::CopyGap;

use crate::support::{copy::SiteCopy, release::Release, site::Site};

#[tokio::test(flavor = "multi_thread")]
async fn a_directory_that_is_restored_over_itself_is_incomplete_until_one_whole_publish() {
    for copy in SiteCopy::local() {
        let (site, good) = (&copy.site, Release::of(40));
        site.publish(&good).await;
        _ = copy.assert_copies(&good).await;
        let archive = site.archive();
        let bad = good.edited(0..12).without(12..16);
        site.publish(&bad).await;
        assert_eq!(site.covered(), site.ends());
        _ = copy.assert_copies(&bad).await;

        site.unpack(&archive);
        let consumed = copy.job().until_end().await.unwrap();
        assert_eq!(consumed.gap, Some(CopyGap::IncompleteState));
        site.publish(&good).await;
        _ = copy.assert_copies(&good).await;
        assert!(copy.job().verify().await.unwrap().is_equal());
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_snapshot_does_not_count_again_when_a_restored_log_has_grown_past_it() {
    let (site, good) = (Site::local_in("data"), Release::of(40));
    site.publish(&good).await;
    let archive = site.archive();
    site.publish(&good.edited(0..12)).await;
    let covered = site.covered();
    site.unpack(&archive);
    let record = site.log().remove(0);
    while site.ends() <= covered {
        site.repeat(&record).await;
    }
    let new = site.job("c.gpkg").until_end().await.unwrap();
    assert_eq!(new.gap, Some(CopyGap::IncompleteState));
    assert!(!site.data.snapshot().await.unwrap().complete);
    site.publish(&good).await;
    _ = site.assert_copies(&good).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_copy_notices_a_restored_log_that_was_trimmed_at_its_position() {
    let (site, good) = (Site::local_in("data"), Release::of(40));
    site.publish(&good).await;
    let archive = site.archive();
    site.publish(&good.edited(0..4)).await;
    _ = site.copy().await;
    let read = site.ends();
    site.unpack(&archive);
    let record = site.log().remove(0);
    while site.ends() <= read {
        site.repeat(&record).await;
    }
    site.trim(&read);
    let consumed = site.job("c.gpkg").until_end().await.unwrap();
    assert_eq!(consumed.gap, Some(CopyGap::IncompleteState));
    site.publish(&good).await;
    _ = site.assert_copies(&good).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backup_of_the_copy_that_is_later_than_the_restored_directory_becomes_right() {
    for copy in SiteCopy::local() {
        let (site, first) = (&copy.site, Release::of(60));
        site.publish(&first).await;
        _ = copy.assert_copies(&first).await;
        let (archive, snapshot) = (site.archive(), site.manifest());
        let abandoned = first.edited(0..4);
        site.publish(&abandoned).await;
        _ = copy.assert_copies(&abandoned).await;
        copy.back_up();

        site.remove_directory();
        site.unpack(&archive);
        let second = first.edited(4..10);
        site.publish(&second).await;
        _ = copy.assert_copies(&second).await;
        assert_eq!(site.manifest(), snapshot, "a new snapshot heals any copy");
        copy.restore();
        assert_eq!(copy.rows(), abandoned.west());
        _ = copy.assert_copies(&second).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_postgis_table_that_is_restored_without_its_bookkeeping_becomes_right() {
    let Some(copy) = SiteCopy::postgis(Site::local()) else {
        return;
    };
    let first = Release::of(60);
    copy.site.publish(&first).await;
    _ = copy.assert_copies(&first).await;
    copy.dump("features");
    let second = first.edited(0..4).without(4..8).moved([9]);
    copy.site.publish(&second).await;
    _ = copy.assert_copies(&second).await;
    copy.restore();
    assert_eq!(copy.rows(), first.west());
    _ = copy.assert_copies(&second).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn marked_rows_go_when_the_consumer_no_longer_marks() {
    for copy in SiteCopy::local() {
        let first = Release::of(60);
        copy.site.publish(&first).await;
        assert_eq!(copy.mark().await, 0);
        let second = first.moved(0..6);
        copy.site.publish(&second).await;
        assert_eq!(copy.mark().await, 3);
        _ = copy.assert_copies(&second).await;
        assert_eq!(copy.count("features"), second.west().len() as i64);
    }
}
