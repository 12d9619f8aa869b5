//! A topic that geoclaim has not created is a plain stream of events, until it gets a snapshot.

use geoclaim::{CopyGap, Notice};

use super::PUBLISH;
use crate::{
    retention::audit_cli::lifecycle,
    support::{
        Components,
        release::Release,
        site::{CONSUME, Site},
    },
};

const WEEK_MS: i64 = 7 * 86_400_000;

fn existing(topic: &str) -> Option<Site> {
    let site = Site::kafka(topic)?;
    let kafka = geoclaim_tests::components::Kafka::shared().unwrap();
    let retention = [("retention.ms", &*WEEK_MS.to_string())];
    kafka.create_topic(topic, 2, &retention).unwrap();
    Some(site)
}

#[tokio::test(flavor = "multi_thread")]
async fn an_existing_topic_gets_all_features_until_a_snapshot_and_keeps_its_retention() {
    let Some(site) = existing("state-existing") else {
        return;
    };
    let first = Release::of(10);
    for applied in [5, 0] {
        let published = site.whole(&first).run_name("n").await.unwrap();
        assert_eq!(published.notices, [Notice::PlainTopic]);
        assert_eq!(published.changes, None);
        assert_eq!(site.assert_copies(&first).await.report.applied, applied);
    }
    assert!(!site.data.snapshot().if_due().await.unwrap().written);
    assert_eq!((site.records(), site.snapshot_files("").len()), (20, 0));

    let snapshot = site.data.snapshot().await.unwrap();
    assert!(snapshot.complete && snapshot.features == 10, "{snapshot:?}");
    let second = first.edited([0]).without([2]);
    assert_eq!(site.whole(&second).run_name("n").await.unwrap().notices, []);
    assert_eq!(site.records(), 22);
    assert_eq!(site.assert_copies(&second).await.report.applied, 1);
    assert_eq!(site.facts().unwrap().retention_ms, Some(WEEK_MS));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_copy_that_has_skipped_a_part_of_a_plain_topic_is_incomplete_until_a_state_repairs_it() {
    let Some(site) = existing("state-middle") else {
        return;
    };
    let first = Release::of(10);
    site.publish(&first).await;
    _ = site.assert_copies(&first).await;
    let second = first.without([0, 2]);
    site.publish(&second).await;
    site.expire();
    for _ in 0..2 {
        assert_eq!(site.copy().await.gap, Some(CopyGap::ExpiredRecords));
    }
    // The remedy of the notice.
    assert!(!site.data.snapshot().await.unwrap().complete);
    site.publish(&second).await;
    _ = site.assert_copies(&second).await;
}

#[test]
fn a_lifecycle_rule_keeps_a_new_topic_plain() {
    let Some(real) = Components::get() else {
        return;
    };
    let site = Site::with_bucket(&real, "state-lifecycle");
    lifecycle(&real, "state-lifecycle", 30);
    let release = Release::of(10);
    for _ in 0..2 {
        site.run(0, &format!("{PUBLISH} --create-topic"), &release.text());
    }
    let retention = site.facts().unwrap().retention_ms;
    assert_eq!((site.records(), retention), (20, Some(WEEK_MS)));
    let refused = site.run(2, "snapshot", "").stderr;
    assert!(refused.contains("lifecycle rule"), "{refused}");
    site.run(0, CONSUME, "");
    assert_eq!(site.rows(), release.west());
}
