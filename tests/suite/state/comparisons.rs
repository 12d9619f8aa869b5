//! When a consumer compares its copy with the state, whatever its bookkeeping says.

use geoclaim::Notice;

use crate::support::{copy::SiteCopy, release::Release};

/// Changes one row, and deletes another.
const EDIT_BY_HAND: &str = "
    UPDATE features SET properties = '{\"edit\":9}' WHERE feature_id = 'f00002';
    DELETE FROM features WHERE feature_id = 'f00004'";

#[tokio::test(flavor = "multi_thread")]
async fn the_run_after_a_kill_undoes_an_edit_by_hand() {
    for copy in SiteCopy::local() {
        let (site, first) = (&copy.site, Release::of(20));
        site.publish(&first).await;
        _ = copy.assert_copies(&first).await;
        let (snapshot, consumer) = (site.manifest(), site.start(&copy.command()));
        let second = first.edited([0]);
        site.publish(&second).await;
        consumer.wait_until("it follows", || copy.rows() == second.west());
        drop(consumer);

        copy.execute(EDIT_BY_HAND);
        assert_ne!(copy.rows(), second.west());
        assert_eq!(site.manifest(), snapshot);
        _ = copy.assert_copies(&second).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_run_after_a_new_snapshot_undoes_an_edit_by_hand() {
    for copy in SiteCopy::local_and_kafka("compared-later") {
        let (site, first) = (&copy.site, Release::of(20));
        site.publish(&first).await;
        let second = first.edited([0]);
        site.publish(&second).await;
        _ = copy.assert_copies(&second).await;
        copy.execute(EDIT_BY_HAND);
        assert_ne!(copy.rows(), second.west());
        assert!(site.data.snapshot().await.unwrap().written);
        _ = copy.assert_copies(&second).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_running_consumer_undoes_an_edit_by_hand_after_a_new_snapshot() {
    for copy in SiteCopy::local() {
        let (site, first) = (&copy.site, Release::of(20));
        site.publish(&first).await;
        _ = copy.assert_copies(&first).await;
        let consumer = site.start(&copy.command());
        let second = first.edited([0]);
        site.publish(&second).await;
        consumer.wait_until("it follows", || copy.rows() == second.west());
        copy.execute(EDIT_BY_HAND);
        assert!(site.data.snapshot().await.unwrap().written);
        consumer.wait_until("it has compared", || copy.rows() == second.west());
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_run_without_changes_reads_no_part_of_a_snapshot() {
    for is_loaded in [true, false] {
        for copy in SiteCopy::local_and_kafka(&format!("compared-never-{is_loaded}")) {
            let (site, release) = (&copy.site, Release::of(20));
            site.publish(&release).await;
            if is_loaded {
                site.snapshot_and_trim().await;
            }
            _ = copy.assert_copies(&release).await;
            let parts = site.snapshot_files(".parquet");
            assert!(parts.len() >= 2, "{parts:?}");
            for part in parts {
                std::fs::remove_file(part).unwrap();
            }
            let notices = copy.assert_copies(&release).await.notices;
            let shows_reading =
                |it: &Notice| matches!(it, Notice::Loaded { .. } | Notice::DamagedSnapshot { .. });
            assert!(!notices.iter().any(shows_reading), "{notices:?}");
        }
    }
}
