//! Tests with a proxy that cuts the answer of a real PostgreSQL or Apache Kafka.

use std::sync::{
    Arc,
    atomic::{AtomicBool, Ordering},
};

use geoclaim_common::{
    FaultKind,
    kafka::{KafkaSettings, KafkaWriter, read_topic},
    stream::{EnvelopeWriter as _, MemorySource, OutgoingRecord},
};
use geoclaim_consumer::sink::{Effect, Sink as _, postgis::PostgisSink};
use geoclaim_tests::{
    components::{Postgres, require},
    contract::change,
    proxy::{Proxy, ProxyMode},
    sample::{lines, point},
};

use crate::support::{
    ConsumerFixture, THEN, assert_adds_up, kafka_behind_a_proxy, memory, produces, published,
};

/// Finds the commit of a transaction that writes a feature with `lost` in its id. Other transactions only read.
/// Each test has its own number.
fn commits<const TEST: usize>(sent: &[u8]) -> bool {
    static HAS_WRITTEN: [AtomicBool; 2] = [const { AtomicBool::new(false) }; 2];
    let has = |word: &[u8]| sent.windows(word.len()).any(|part| part == word);
    HAS_WRITTEN[TEST].fetch_or(has(b"lost"), Ordering::SeqCst);
    // Without its end, the word is also in READ COMMITTED.
    has(b"COMMIT\0") && HAS_WRITTEN[TEST].swap(false, Ordering::SeqCst)
}

/// Returns the cluster, a new database, the proxy and the database URL through the proxy.
fn behind_a_proxy() -> Option<(&'static Postgres, String, Proxy, String)> {
    let cluster = require("postgres", Postgres::shared())?;
    let database = cluster.create_database().unwrap();
    let proxy = Proxy::before(cluster.port()).unwrap();
    let url = format!("postgres://postgres@127.0.0.1:{}/{database}", proxy.port());
    Some((cluster, database, proxy, url))
}

#[tokio::test(flavor = "multi_thread")]
async fn a_commit_whose_answer_is_lost_is_unknown_and_the_ledger_tells() {
    let Some((cluster, database, proxy, url)) = behind_a_proxy() else {
        return;
    };
    let sink = PostgisSink::open(&url, "c").await.unwrap();
    // The first batch also creates the attribute columns, in a transaction of its own.
    let before = Arc::new(vec![change("e", "e0", None, 0)]);
    assert_eq!(sink.apply(before).await.unwrap(), [Effect::Applied]);
    let batch = || {
        Arc::new(vec![
            change("lost", "e1", None, 1),
            change("g", "e2", None, 2),
        ])
    };
    let first = batch();
    let second = batch();
    proxy.set(ProxyMode::CutAnswerTo(commits::<0>));
    let fault = sink.apply(Arc::clone(&first)).await.unwrap_err();
    assert_eq!(
        (fault.kind, proxy.cuts()),
        (FaultKind::Unavailable, 1),
        "{fault}"
    );
    proxy.set(ProxyMode::Pass);
    assert_eq!(
        cluster
            .query(&database, "SELECT count(*) FROM geoclaim_ledger")
            .unwrap(),
        "3",
        "the database must have committed the batch"
    );
    assert_eq!(
        sink.apply(second).await.unwrap(),
        [Effect::Duplicate, Effect::Duplicate]
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_consumer_whose_commits_are_cut_acknowledges_what_the_ledger_has_and_no_more() {
    let Some((cluster, database, proxy, url)) = behind_a_proxy() else {
        return;
    };
    let store = memory();
    let points: Vec<String> = (0..200)
        .map(|n| point(&format!("lost-{n:03}"), 1.0, 1.0))
        .collect();
    let records = published(&store, lines(&points)).await;
    let mut bench = ConsumerFixture::new();
    bench.settings.batch_events = 20;
    let sink = PostgisSink::open(&url, "c").await.unwrap();
    let consumer = bench.builder(sink, "[0,0,40,40]", store).build().unwrap();
    let source = MemorySource::new(records, THEN);
    let watermark = source.watermark();
    proxy.set(ProxyMode::CutAnswerTo(commits::<1>));
    let running = tokio::spawn(consumer.run(source));
    while proxy.cuts() < 3 {
        assert!(!running.is_finished(), "the consumer has ended");
        tokio::time::sleep(std::time::Duration::from_millis(5)).await;
    }
    let next = watermark.lock().next();
    let ledger = cluster.query(&database, "SELECT count(*) FROM geoclaim_ledger");
    assert!(
        next.unwrap_or(0) <= ledger.unwrap().parse().unwrap(),
        "no offset may be acknowledged before its event is in the ledger"
    );
    proxy.set(ProxyMode::Pass);
    let report = running.await.unwrap().unwrap();
    assert_adds_up(&report);
    assert_eq!(
        (report.consumed, report.applied + report.duplicate),
        (200, 200)
    );
    assert!(report.duplicate > 0, "{report:?}");
    assert_eq!(
        cluster
            .query(&database, "SELECT count(*) FROM features")
            .unwrap(),
        "200"
    );
    assert_eq!(watermark.lock().next(), Some(200));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_record_whose_acknowledgement_is_cut_is_written_once() {
    let Some((kafka, proxy, brokers)) = kafka_behind_a_proxy() else {
        return;
    };
    kafka.create_topic("t", 1, &[]).unwrap();
    let settings = KafkaSettings::new(brokers);
    let sink = KafkaWriter::open(&settings, "t", 1 << 20).unwrap();
    let record = |n: usize| OutgoingRecord {
        value: Some(n.to_string().into()),
        ..OutgoingRecord::default()
    };
    sink.send(record(0)).await.acknowledged().await.unwrap();
    proxy.set(ProxyMode::CutAnswerTo(produces));
    let mut receipts = Vec::new();
    // Sends at least 49 records, and continues until the proxy has cut two responses.
    while receipts.len() < 49 || proxy.cuts() < 2 {
        receipts.push(sink.send(record(receipts.len() + 1)).await);
        tokio::time::sleep(std::time::Duration::from_millis(5)).await;
    }
    proxy.set(ProxyMode::Pass);
    let count = receipts.len() + 1;
    for receipt in receipts {
        receipt.acknowledged().await.unwrap();
    }
    let mut values: Vec<usize> = Vec::new();
    let visit = |record: geoclaim_common::stream::StoredRecord| {
        values.push(
            String::from_utf8_lossy(&record.value.unwrap())
                .parse()
                .unwrap(),
        );
        std::ops::ControlFlow::Continue(())
    };
    read_topic(&settings, "t", visit).unwrap();
    assert_eq!(
        values,
        (0..count).collect::<Vec<usize>>(),
        "each record must be written once, in order"
    );
}
