//! A mistyped or lost store, and a recreated output topic, spoil no copy for good.

use super::PUBLISH;
use crate::support::{
    copy::{Chain, SiteCopy},
    release::Release,
    site::Site,
};

#[tokio::test(flavor = "multi_thread")]
async fn a_new_copy_with_a_mistyped_store_fails_and_the_right_store_heals_it() {
    for copy in SiteCopy::kafka("store-mistyped") {
        let (site, first) = (&copy.site, Release::of(40));
        site.publish(&first).await;
        site.snapshot_and_trim().await;
        let second = first.edited(0..4);
        site.publish(&second).await;
        let line = format!("{} -e --store {}", copy.command(), site.other_store("typo"));
        for _ in 0..2 {
            let error = site.run(1, &line, "").stderr;
            assert!(error.contains("snapshot"), "{error}");
        }
        _ = copy.assert_copies(&second).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_body_that_a_mistyped_store_lacks_fails_each_run_until_the_store_is_right() {
    for copy in SiteCopy::local() {
        let (site, first) = (&copy.site, Release::of(20));
        site.publish(&first).await;
        _ = copy.assert_copies(&first).await;
        let second = first.edited([0]).with([0], |line| line.is_padded = true);
        site.run(0, &format!("{PUBLISH} --inline-limit 2KiB"), &second.text());
        let options = format!("-e --fresh-window 0s --store {}", site.other_store("typo"));
        for _ in 0..2 {
            site.run(1, &format!("{} {options}", copy.command()), "");
        }
        _ = copy.assert_copies(&second).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_whole_publish_with_a_mistyped_store_fails_and_the_right_store_deletes() {
    let Some(site) = Site::kafka("store-mistyped-publish") else {
        return;
    };
    let first = Release::of(40);
    site.publish(&first).await;
    _ = site.assert_copies(&first).await;
    site.snapshot_and_trim().await;
    let second = first.edited(0..4).without(4..8);
    let line = format!("{PUBLISH} --store {}", site.other_store("typo"));
    for _ in 0..2 {
        let error = site.run(1, &line, &second.text()).stderr;
        assert!(error.contains("snapshot"), "{error}");
    }
    site.publish(&second).await;
    _ = site.assert_copies(&second).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_snapshot_and_a_whole_publish_heal_a_copy_after_each_loss_of_the_store() {
    for copy in SiteCopy::local_and_kafka("store-lost") {
        let (site, mut release) = (&copy.site, Release::of(20));
        site.publish(&release).await;
        _ = copy.assert_copies(&release).await;
        // The second time, the snapshots have the same numbers as before.
        for deleted in [0..4, 4..8] {
            site.snapshot_and_trim().await;
            site.empty_store();
            assert!(!site.data.snapshot().await.unwrap().complete);
            release = release.without(deleted);
            site.publish(&release).await;
            _ = copy.assert_copies(&release).await;
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_copy_that_is_ahead_of_a_restored_directory_fails_while_the_store_is_wrong() {
    for copy in SiteCopy::local() {
        let (site, first) = (&copy.site, Release::of(20));
        let older = first.without(0..4);
        site.publish(&older).await;
        let archive = site.archive();
        site.publish(&first).await;
        _ = copy.assert_copies(&first).await;
        site.unpack(&archive);
        let line = format!("{} -e --store {}", copy.command(), site.other_store("typo"));
        for _ in 0..2 {
            let error = site.run(1, &line, "").stderr;
            assert!(error.contains("snapshot"), "{error}");
        }
        site.publish(&older).await;
        _ = copy.assert_copies(&older).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_kafka_sink_completes_the_state_of_an_output_that_it_has_refilled() {
    let Some(chain) = Chain::new("output-recreated") else {
        return;
    };
    let first = Release::of(20);
    chain.input.publish(&first).await;
    chain.assert_passes_on(&first).await;
    assert!(chain.output.data.snapshot().await.unwrap().complete);
    let second = first.edited(0..4).without(4..8);
    chain.input.publish(&second).await;
    chain.assert_passes_on(&second).await;

    chain.output.delete_topic();
    chain.assert_passes_on(&second).await;
    let snapshot = chain.output.data.snapshot().await.unwrap();
    assert_eq!((snapshot.complete, snapshot.features), (true, 8));
    chain.output.expire();
    chain.output.lose_copy();
    chain.assert_passes_on(&second).await;
}
