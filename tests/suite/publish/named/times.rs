//! The time of an event reaches the copies, and makes nothing expire.

use std::{
    collections::HashMap,
    sync::{Arc, Mutex},
};

use geoclaim::Timestamp;
use geoclaim_common::{Clock as _, clock::SystemClock};
use geoclaim_tests::faulty::{Behaviour, FaultyStore, Operation};
use serde_json::json;

use super::{DELETED, INSIDE, line, named, only, send};
use crate::support::{copy::SiteCopy, memory, site::Site};

const OLD: &str = "0001-01-01T00:00:00Z";
const FUTURE: &str = "9999-12-31T23:59:59.999Z";

/// Publishes a stored body with each of the two times, and an old deletion.
async fn publish_old_and_future(site: &Site) {
    let features = [("old", OLD), ("gone", OLD), ("future", FUTURE)];
    let lines = features.map(|(id, time)| {
        line(
            id,
            json!({"e": "first", "t": time, "text": "x".repeat(270_000)}),
        )
    });
    let job = site
        .data
        .publish([geoclaim::Source::bytes("lines", lines.concat())]);
    let job = job.event_id_property("e").time_property("t");
    assert_eq!(job.create_topic(1).await.unwrap().report.stored, 3);
    let old = Timestamp::parse_rfc3339(OLD).unwrap();
    send(site, "gone", DELETED, named("second").occurred_at(old)).await;
}

fn assert_recorded_since(site: &Site, start: Timestamp, records: usize) {
    let log = site.log();
    assert_eq!(log.len(), records);
    for record in log {
        assert!((start..=SystemClock.now()).contains(&record.timestamp.unwrap()));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn no_local_topic_snapshot_or_ledger_forgets_an_event_by_its_time() {
    for copy in SiteCopy::local() {
        let site = &copy.site;
        let start = SystemClock.now();
        publish_old_and_future(site).await;
        assert_recorded_since(site, start, 4);
        // A load would leave the superseded events out of the ledger.
        site.run(0, &format!("{} --from-start", copy.command()), "");
        site.run(
            0,
            &format!("{} -e --ledger-retention 90d", copy.command()),
            "",
        );
        site.pass_weeks().await;
        send(site, "gone", INSIDE, named("first")).await;
        site.run(
            0,
            &format!("{} -e --ledger-retention 90d", copy.command()),
            "",
        );
        assert_eq!(copy.rows(), only(&["future", "old"]).west());
        assert_eq!(
            copy.count("geoclaim_ledger WHERE event_id IN ('first', 'second')"),
            4
        );
        assert_eq!(
            copy.count("features WHERE occurred_at < '0002-01-01' OR occurred_at > '9999-01-01'"),
            2
        );
        assert!(copy.job().verify().await.unwrap().is_equal());
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_missing_body_of_a_fresh_record_is_awaited_although_its_event_is_old() {
    let missed = Mutex::new(HashMap::<String, u32>::new());
    let store = FaultyStore::new(memory(), move |operation, key, _| {
        if operation != Operation::Get || !key.starts_with("geom/") {
            return Behaviour::Pass;
        }
        let mut missed = missed.lock().unwrap();
        let attempts = missed.entry(key.to_owned()).or_default();
        *attempts += 1;
        if *attempts <= 2 {
            Behaviour::Missing
        } else {
            Behaviour::Pass
        }
    });
    let mut site = Site::local();
    site.data = site.data.clone().object_store(Arc::new(store.clone()));
    publish_old_and_future(&site).await;
    let consumed = site.assert_copies(&only(&["future", "old"])).await;
    assert_eq!(consumed.report.dead_lettered, 0);
    let calls = store.calls();
    let gets = calls
        .iter()
        .filter(|it| it.op == Operation::Get && it.key.starts_with("geom/"));
    assert!(gets.count() >= 6);
}

#[tokio::test(flavor = "multi_thread")]
async fn kafka_records_and_the_sweep_go_by_the_time_of_publishing() {
    let Some(chain) = crate::support::copy::Chain::new("named-times") else {
        return;
    };
    let site = &chain.input;
    let start = SystemClock.now();
    publish_old_and_future(site).await;
    site.data.snapshot().await.unwrap();
    let future = site.first_record("future").value.unwrap();
    std::fs::write(site.path("archive"), future).unwrap();
    let swept = site
        .run(0, "sweep --delete --archive archive --report json", "")
        .report();
    assert_eq!(swept["referenced"], 3, "{swept}");
    assert!(
        swept["boundary_seconds"].as_u64().unwrap() < 40 * 86_400,
        "{swept}"
    );
    assert_recorded_since(site, start, 4);

    let source = only(&["future", "old"]);
    chain.assert_passes_on(&source).await;
    send(site, "gone", INSIDE, named("first")).await;
    chain.assert_passes_on(&source).await;
    assert_recorded_since(&chain.output, start, 4);
}
