//! An event that comes again with the same id, or with an old version, changes nothing.

use std::time::Duration;

use geoclaim::{ConsumeSettings, EventMetadata};
use geoclaim_common::{Clock as _, clock::SystemClock};
use serde_json::json;

use super::{DELETED, INSIDE, OUTSIDE, line, members, named, only, send};
use crate::support::{
    copy::SiteCopy,
    release::Release,
    site::{Site, VERIFY},
};

const PUBLISH: &str = "publish - --create-topic --event-id-property e --report json";

#[tokio::test(flavor = "multi_thread")]
async fn a_redelivered_line_does_not_undo_a_deletion_with_a_version_or_an_earlier_event_id() {
    for site in Site::local_and_kafka("named-redelivery") {
        let versioned = "publish - --create-topic --partitions 1 --version-property v";
        let by_version = line("a", json!({"v": 5})) + &line("stays", json!({"v": 5}));
        let by_id = line("b", json!({"e": "first"}));
        site.run(0, versioned, &by_version);
        site.run(0, PUBLISH, &by_id);
        site.run(
            0,
            "publish --delete a --delete unknown --delete-version 6",
            "",
        );
        site.run(0, "publish --delete b", "");
        site.snapshot_and_trim().await;
        site.run(
            0,
            versioned,
            &(by_version + &line("unknown", json!({"v": 6}))),
        );
        site.run(0, PUBLISH, &by_id);
        _ = site.assert_copies(&only(&["stays"])).await;
        site.run(0, VERIFY, "");

        let late = site.run(
            0,
            "publish --delete stays --delete-version 5 --report json",
            "",
        );
        assert_eq!(late.report()["deleted"], 0);
        assert!(
            late.stderr.contains("version is not above"),
            "{}",
            late.stderr
        );
        site.run(0, versioned, &line("a", json!({"v": 7})));
        _ = site.assert_copies(&only(&["a", "stays"])).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_copy_that_was_loaded_after_a_feature_has_gone_ignores_a_retry_whatever_its_time() {
    let tomorrow = SystemClock.now().after(Duration::from_secs(86_400));
    let cases = [
        ("deleted", DELETED, named("first")),
        ("moved", OUTSIDE, named("first")),
        ("ahead", DELETED, named("first").occurred_at(tomorrow)),
        ("deleted later", OUTSIDE, named("first")),
    ];
    for copy in SiteCopy::local() {
        let site = &copy.site;
        for (id, fate, first) in &cases {
            send(site, id, INSIDE, first.clone()).await;
            send(site, id, *fate, named("second")).await;
        }
        let source = publish_many(site).await;
        site.snapshot_and_trim().await;
        _ = copy.assert_copies(&source).await;
        send(site, "deleted later", DELETED, named("third")).await;
        let snapshot = site.covered();
        for (id, _, first) in &cases {
            send(site, id, INSIDE, first.clone()).await;
            assert_ne!(copy.assert_copies(&source).await.report.consumed, 0, "{id}");
        }
        assert_eq!(site.covered(), snapshot, "a snapshot would heal the copy");
    }
}

/// Publishes so many features that a few events cause no further snapshot.
async fn publish_many(site: &Site) -> Release {
    let source = Release::of(200);
    site.data.publish(source.sources()).await.unwrap();
    source
}

#[tokio::test(flavor = "multi_thread")]
async fn the_retry_of_a_discarded_and_forgotten_event_removes_no_feature() {
    let site = Site::local();
    send(&site, "a", OUTSIDE, named("first")).await;
    let mut source = publish_many(&site).await;
    source.0.extend(only(&["a"]).0);
    let settings = ConsumeSettings {
        remembered_discards: 10,
        ..ConsumeSettings::default()
    };
    let snapshot = site.covered();
    for (id, west, metadata) in [
        ("other", OUTSIDE, EventMetadata::new()),
        ("a", INSIDE, EventMetadata::new()),
        ("a", OUTSIDE, named("first")),
    ] {
        send(&site, id, west, metadata).await;
        let job = site.job("c.gpkg").settings(settings.clone());
        job.until_end().await.unwrap().check().unwrap();
    }
    assert_eq!(site.rows(), source.west());
    assert_eq!(site.covered(), snapshot, "a snapshot would heal the copy");
}

/// Sends two transactions, each with one id for several features, and then all of them again.
async fn send_transactions_twice(site: &Site) {
    for _ in 0..2 {
        let first = ["a", "b", "c", "d"].map(|id| line(id, json!({"e": "first"})));
        site.run(0, PUBLISH, &first.concat());
        site.data
            .delete_with(["b", "c"], named("second"))
            .await
            .unwrap();
        send(site, "c", INSIDE, named("third")).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn features_can_share_an_event_id_in_each_ledger() {
    let source = only(&["a", "c", "d"]);
    for copy in SiteCopy::local() {
        send_transactions_twice(&copy.site).await;
        // A load would leave the superseded events out of the ledger.
        copy.site
            .run(0, &format!("{} --from-start", copy.command()), "");
        _ = copy.assert_copies(&source).await;
        assert_eq!(copy.count("geoclaim_ledger WHERE event_id = 'second'"), 2);
        assert_eq!(copy.count("features WHERE event_id = 'first'"), 2);
    }
    if let Some(chain) = crate::support::copy::Chain::new("named-shared") {
        send_transactions_twice(&chain.input).await;
        chain.assert_passes_on(&source).await;
        // The second deletion of `c`, which exists again, is not sent.
        assert_eq!(chain.input.log().len(), 13);
        assert_eq!(chain.output.log().len(), 7);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_run_that_compares_sends_each_new_id_even_with_unchanged_values() {
    let site = Site::local();
    let first = line("a", json!({"e": "first"}));
    site.run(0, "publish -", &first);
    for (options, published) in [("--dry-run", 0), ("", 1), ("", 0), ("--resend", 1)] {
        let report = site
            .run(0, &format!("{PUBLISH} {options}"), &first)
            .report();
        assert_eq!(report["published"], published, "{options}: {report}");
    }
    let ids = members(&site, &["event_id"]);
    assert_eq!([&ids[1][0], &ids[2][0]], ["first", "first"]);
    send(&site, "a", OUTSIDE, named("second")).await;
    let retry = site.run(0, PUBLISH, &first);
    assert_eq!(retry.report()["unchanged"], 1);
    assert!(!retry.stderr.contains("warning"), "{}", retry.stderr);
    send(&site, "a", INSIDE, named("first")).await;
    _ = site.assert_copies(&only(&[])).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_whole_dataset_keeps_its_ids_and_is_told_of_changes_under_old_ones() {
    let site = Site::local();
    let whole = format!("{PUBLISH} --delete-missing");
    let [a, b, c] = ["a", "b", "c"].map(|id| line(id, json!({"e": 1})));
    let later = line("a", json!({"e": 2}));
    site.run(0, &whole, &format!("{a}{later}{a}{b}"));
    assert_eq!(site.run(0, &whole, &later).report()["deleted"], 1);
    let edited = line("a", json!({"e": 2, "name": "new"}));
    let run = site.run(0, &whole, &format!("{edited}{b}{c}"));
    assert!(
        run.stderr
            .contains(r#"event id was published before: 1, such as "a""#),
        "{}",
        run.stderr
    );
    _ = site.assert_copies(&only(&["a", "b", "c"])).await;
}
