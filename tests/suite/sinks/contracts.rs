//! Contract tests of the stores and record streams. Every implementation must pass the same tests.

use std::{sync::Arc, time::Duration};

use geoclaim_common::kafka::{KafkaSettings, KafkaTopic, KafkaWriter};
use geoclaim_common::{
    Fault, store,
    stream::{
        EnvelopeSource, EnvelopeWriter, FileTopic, IntoSource, OutgoingRecord,
        PassThroughPrefilter, PolledSource, ReplayFrom, SourceEnd, SourceItem, SourceSettings,
    },
};
use geoclaim_tests::components::EmbeddedBroker;
use geoclaim_tests::{
    components::{Kafka, SeaweedFs, require},
    contract,
};

use crate::support::memory;
use crate::support::{azure, bodies_in, gcs};

#[tokio::test(flavor = "multi_thread")]
async fn stores_keep_their_contract() {
    contract::store(memory(), "memory").await;
    let folder = tempfile::tempdir().unwrap();
    contract::store(
        store::open(folder.path().to_str().unwrap()).unwrap(),
        "local",
    )
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn seaweedfs_keeps_the_contract_of_a_store() {
    let Some(weed) = require("seaweedfs", SeaweedFs::shared()) else {
        return;
    };
    weed.create_bucket("contract").unwrap();
    contract::store(bodies_in(weed, "contract"), "seaweedfs").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn minio_keeps_the_contract_of_a_store() {
    let Some(minio) = require("minio", SeaweedFs::start_with_accounts(true, &[])) else {
        return;
    };
    minio.create_bucket("contract").unwrap();
    contract::store(bodies_in(&minio, "contract"), "minio").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn azurite_keeps_the_contract_of_a_store() {
    let Some(store) = azure("contract") else {
        return;
    };
    contract::store(store, "azurite").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn fake_gcs_server_where_puts_go_by_its_json_api_keeps_the_contract_of_a_store() {
    let Some(store) = gcs("contract") else { return };
    contract::store(store, "fake-gcs-server").await;
}

fn record(n: usize) -> OutgoingRecord {
    OutgoingRecord {
        key: Some(format!("k{}", n % 7).into()),
        value: Some(format!("v{n}").into()),
        headers: vec![("h".into(), None)],
    }
}

/// Checks that acknowledged records are delivered, in order for each key. A settled record is not
/// delivered again; an unsettled record is.
async fn stream_contract(
    sink: impl EnvelopeWriter,
    open: impl Fn(SourceSettings) -> Result<PolledSource, Fault>,
) -> Result<(), Fault> {
    let mut receipts = Vec::new();
    for n in 0..500 {
        receipts.push(sink.send(record(n)).await);
    }
    for receipt in receipts {
        receipt.acknowledged().await?;
    }
    sink.flush(Duration::from_secs(10)).await?;
    let seen = read(&open, "g", 100).await?;
    assert_eq!(seen.len(), 500);
    for key in 0..7 {
        let of_key: Vec<usize> = seen
            .iter()
            .filter(|(found, _)| *found == format!("k{key}"))
            .map(|(_, n)| *n)
            .collect();
        assert!(of_key.is_sorted() && !of_key.is_empty(), "{of_key:?}");
    }
    let again = read(&open, "g", usize::MAX).await?;
    assert!(
        !again.is_empty() && again.len() <= 400,
        "{} records were delivered again; at most 400 were unsettled",
        again.len()
    );
    let left: Vec<usize> = seen[100..].iter().map(|(_, n)| *n).collect();
    assert!(
        left.iter()
            .all(|n| again.iter().any(|(_, found)| found == n)),
        "every unsettled record must be delivered again"
    );
    assert_eq!(
        read(&open, "g", usize::MAX).await?,
        [],
        "no settled record may be delivered again"
    );
    assert_eq!(
        read(&open, "other", usize::MAX).await?.len(),
        500,
        "another group must get all records"
    );
    Ok(())
}

/// Reads records and settles the first `settled` of them. Returns the key and number of each
/// record.
async fn read(
    open: impl Fn(SourceSettings) -> Result<PolledSource, Fault>,
    group: &str,
    settled: usize,
) -> Result<Vec<(String, usize)>, Fault> {
    let end = if settled == usize::MAX {
        SourceEnd::EndOfTopic
    } else {
        SourceEnd::Never
    };
    let source = SourceSettings {
        group: group.into(),
        end,
        drain_timeout: Duration::from_secs(1),
        ..SourceSettings::default()
    };
    let mut source = open(source)?;
    let mut seen = Vec::new();
    let mut unsettled = Vec::new();
    while let Some(event) = source.next().await {
        let SourceItem::Record(record) = event else {
            panic!("{event:?}")
        };
        let text = |bytes: &Option<bytes::Bytes>| {
            String::from_utf8(bytes.clone().unwrap().to_vec()).unwrap()
        };
        assert_eq!(record.headers, [("h".to_owned(), None)]);
        assert!(record.timestamp.is_some());
        seen.push((text(&record.key), text(&record.value)[1..].parse().unwrap()));
        if seen.len() <= settled {
            record.ticket.finish()
        } else {
            unsettled.push(record.ticket)
        }
        if settled != usize::MAX && seen.len() == 500 {
            source.stop();
        }
    }
    drop(unsettled);
    source.close(Duration::from_secs(10)).await;
    Ok(seen)
}

async fn kafka_contract(settings: KafkaSettings, topic: &str) -> Result<(), Fault> {
    let sink = KafkaWriter::open(&settings, topic, 1 << 20)?;
    let open = |source| {
        KafkaTopic::new(settings.clone(), topic)
            .source_settings(source)
            .into_source(Arc::new(PassThroughPrefilter))
    };
    stream_contract(sink, open).await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_topic_in_a_file_keeps_the_contract_of_a_stream() {
    let folder = tempfile::tempdir().unwrap();
    let topic = FileTopic::create(folder.path().join("t.topic")).unwrap();
    let open = |source| {
        topic
            .clone()
            .source_settings(source)
            .into_source(Arc::new(PassThroughPrefilter))
    };
    stream_contract(topic.writer().unwrap(), open)
        .await
        .unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_group_of_a_file_topic_has_one_member_and_a_replay_needs_none() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("t.topic");
    let fault = FileTopic::open(&path).unwrap_err();
    assert!(fault.to_string().contains("no such file"), "{fault}");
    let topic = FileTopic::create(&path)
        .unwrap()
        .source_settings(SourceSettings {
            end: SourceEnd::EndOfTopic,
            ..SourceSettings::default()
        });
    let sink = topic.writer().unwrap();
    for n in 0..3 {
        sink.send(record(n)).await.acknowledged().await.unwrap();
    }
    let open = |topic: FileTopic| topic.into_source(Arc::new(PassThroughPrefilter));
    let mut first = open(topic.clone()).unwrap();
    let fault = open(topic.clone()).unwrap_err();
    assert!(
        fault.to_string().contains("another process reads it"),
        "{fault}"
    );
    while let Some(event) = first.next().await {
        drop(event);
    }
    first.close(Duration::from_secs(10)).await;
    open(topic.clone()).unwrap();

    let from = ReplayFrom::Offsets([(0, 1)].into());
    let mut replay = open(topic.clone().replay(from)).unwrap();
    let Some(SourceItem::Record(record)) = replay.next().await else {
        panic!("a record is expected");
    };
    assert_eq!(record.ticket.offset(), 1);
    let wrong = ReplayFrom::Offsets([(0, 4)].into());
    let fault = open(topic.replay(wrong)).unwrap_err();
    assert!(
        fault.to_string().contains("it has offsets 0 to 3"),
        "{fault}"
    );
}

#[test]
fn a_file_that_is_no_topic_is_refused_and_stays_as_it_is() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("notes.topic");
    std::fs::write(&path, "my notes").unwrap();
    let fault = FileTopic::open(&path).unwrap_err();
    assert!(
        fault.to_string().contains("file is not a database"),
        "{fault}"
    );
    assert_eq!(std::fs::read(&path).unwrap(), b"my notes");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_embedded_broker_keeps_the_contract_of_a_stream() {
    let broker = EmbeddedBroker::start().unwrap();
    broker.create_topic("t", 3).unwrap();
    // The embedded broker removes a member that has left only after the session timeout.
    let mut settings = broker.settings();
    settings.properties.set("session.timeout.ms", "6000");
    settings.properties.set("heartbeat.interval.ms", "1000");
    kafka_contract(settings, "t").await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn apache_kafka_keeps_the_contract_of_a_stream() {
    let Some(kafka) = require("kafka", Kafka::shared()) else {
        return;
    };
    kafka.create_topic("stream-contract", 3, &[]).unwrap();
    kafka_contract(KafkaSettings::new(kafka.bootstrap()), "stream-contract")
        .await
        .unwrap();
}
