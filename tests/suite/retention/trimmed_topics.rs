//! Topics that have lost their oldest records: their offsets, ranges of them, and their sources.

use std::{
    collections::BTreeMap,
    ops::Range,
    sync::{Arc, Mutex},
};

use geoclaim_common::kafka::{self, KafkaSettings, KafkaTopic};
use geoclaim_common::{
    Fault, FaultKind,
    stream::{
        Decision, EnvelopeSource as _, EnvelopeWriter, FileTopic, IntoSource, OutgoingRecord,
        PositionKeeper, Prefilter, RecordView, ReplayFrom, SourceEnd, SourceItem, SourceSettings,
    },
};
use geoclaim_tests::components::EmbeddedBroker;
use geoclaim_tests::components::{Kafka, require};
use rdkafka::{
    ClientConfig,
    admin::{AdminClient, AdminOptions},
    producer::{BaseProducer, BaseRecord, Producer as _},
    util::Timeout,
};

use crate::support::{unread_records, writer_of};

/// Keeper that starts at a given offset, and lists what a source does.
struct ListingKeeper {
    start: i64,
    calls: Mutex<Vec<String>>,
}

impl ListingKeeper {
    fn note(&self, call: String) {
        let mut calls = self.calls.lock().unwrap();
        if !calls.contains(&call) {
            calls.push(call);
        }
    }
}

impl Prefilter for ListingKeeper {
    fn decide(&self, record: &RecordView<'_>) -> Decision {
        self.note(record.position.offset.to_string());
        Decision::Skip
    }

    fn keeper(&self) -> Option<&dyn PositionKeeper> {
        Some(self)
    }
}

impl PositionKeeper for ListingKeeper {
    fn start(&self, _partition: i32, _committed: i64) -> i64 {
        self.start
    }

    fn advance(&self, _partition: i32, next: i64) -> Option<i64> {
        Some(next)
    }

    fn missed(&self) {
        self.note("missed".into());
    }

    fn flush(&self) {}

    fn release(&self, _partition: i32) {}
}

/// Each start in a topic with the offsets 2 to 4, and what the source does then.
const STARTS: [(i64, &str); 5] = [
    (0, "missed 2 3 4"),
    (1, "missed 2 3 4"),
    (3, "3 4"),
    (5, ""),
    (9, "missed 2 3 4"),
];

async fn calls_from(start: i64, topic: impl IntoSource) -> String {
    let calls = Mutex::default();
    let keeper = Arc::new(ListingKeeper { start, calls });
    let mut source = topic.into_source(keeper.clone()).unwrap();
    if let Some(SourceItem::Failed(fault)) = source.next().await {
        panic!("{fault}");
    }
    keeper.calls.lock().unwrap().join(" ")
}

async fn append(writer: impl EnvelopeWriter, count: usize) {
    for _ in 0..count {
        let record = OutgoingRecord {
            value: Some("{}".into()),
            ..OutgoingRecord::default()
        };
        writer.send(record).await.acknowledged().await.unwrap();
    }
}

fn offsets_in(kafka: &KafkaSettings, topic: &str, range: Range<i64>) -> Result<Vec<i64>, Fault> {
    let mut offsets = Vec::new();
    let is_whole = kafka::read_ranges(kafka, topic, &[(0, range)].into(), &mut |record| {
        offsets.push(record.offset);
        Ok(())
    })?;
    assert!(is_whole);
    Ok(offsets)
}

/// Creates a topic with the offsets 2 to 4.
async fn trimmed(name: &str) -> Option<(KafkaSettings, String)> {
    let broker = require("kafka", Kafka::shared())?;
    let kafka = KafkaSettings::new(broker.bootstrap());
    let topic = format!("{name}-{}", std::process::id());
    let forever = [("retention.ms", "-1")];
    broker.create_topic(&topic, 1, &forever).unwrap();
    append(writer_of(&KafkaTopic::new(kafka.clone(), &topic)), 5).await;
    kafka::delete_records(&kafka, &topic, &[(0, 2)].into()).unwrap();
    Some((kafka, topic))
}

#[tokio::test(flavor = "multi_thread")]
async fn a_kafka_source_starts_where_its_keeper_says_and_reports_what_it_misses() {
    let Some((kafka, topic)) = trimmed("starts").await else {
        return;
    };
    let check = async |(start, wanted): (i64, &str)| {
        let group = format!("{topic}-{start}");
        kafka::commit_offsets(&kafka, &topic, &group, &[(0, 2)].into()).unwrap();
        let source = KafkaTopic::new(kafka.clone(), &topic).group(&group);
        assert_eq!(calls_from(start, source.until_end()).await, wanted);
        assert_eq!(unread_records(&kafka, &topic, &group), 0, "from {start}");
    };
    futures_util::future::join_all(STARTS.map(check)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_local_topic_behaves_as_kafka_after_trimming_and_keeps_its_end() {
    let folder = tempfile::tempdir().unwrap();
    let topic = FileTopic::create(folder.path().join("t.topic")).unwrap();
    append(topic.writer().unwrap(), 5).await;
    assert_eq!(topic.trim(2).unwrap(), 2);
    let at = topic.positions("new").unwrap()[&0];
    assert_eq!((at.start, at.next, at.end, at.missed), (2, 2, 5, 2));
    for (start, wanted) in STARTS {
        let source = topic.clone().source_settings(SourceSettings {
            group: start.to_string(),
            end: SourceEnd::EndOfTopic,
            ..SourceSettings::default()
        });
        assert_eq!(calls_from(start, source).await, wanted);
        let at = topic.positions(&start.to_string()).unwrap()[&0];
        assert_eq!(at.next, at.end);
    }
    assert_eq!(topic.begin(&ReplayFrom::Start).unwrap(), 2);
    let fault = topic.begin(&ReplayFrom::Offsets([(0, 1)].into()));
    assert!(
        fault
            .unwrap_err()
            .to_string()
            .contains("offsets 2 to 5, not 1")
    );
    let fault = topic.read_range(1..4, &mut |_| Ok(())).unwrap_err();
    assert_eq!(fault.kind, FaultKind::Unavailable);

    assert_eq!(topic.trim(5).unwrap(), 2);
    append(topic.writer().unwrap(), 1).await;
    assert_eq!(topic.extent().unwrap().1, 4..6);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_range_is_read_exactly_or_not_at_all() {
    let Some((kafka, topic)) = trimmed("ranges").await else {
        return;
    };
    let extent = kafka::topic_extent(&kafka, &topic).unwrap();
    assert_eq!(extent.offsets, BTreeMap::from([(0, 2..5)]));
    assert!(extent.is_kept_forever && !extent.is_compacted);
    // A broker that does not answer is no obstacle.
    let with_dead = KafkaSettings::new(format!("127.0.0.1:1,{}", kafka.brokers));
    assert_eq!(offsets_in(&with_dead, &topic, 2..4).unwrap(), [2, 3]);
    for range in [1..4, 3..7] {
        let fault = offsets_in(&kafka, &topic, range).unwrap_err();
        assert_eq!(fault.kind, FaultKind::Unavailable);
        assert!(fault.to_string().contains("deleted before they were read"));
    }

    let mut config = ClientConfig::new();
    config.set("bootstrap.servers", &kafka.brokers);
    let producer: BaseProducer = config.set("transactional.id", &topic).create().unwrap();
    producer.init_transactions(Timeout::Never).unwrap();
    producer.begin_transaction().unwrap();
    let record = BaseRecord::<(), _>::to(&topic).payload("{}");
    producer.send(record).unwrap();
    producer.flush(Timeout::Never).unwrap();
    assert_eq!(kafka::topic_extent(&kafka, &topic).unwrap(), extent);
    producer.abort_transaction(Timeout::Never).unwrap();
    while kafka::topic_extent(&kafka, &topic).unwrap() == extent {}
    assert_eq!(offsets_in(&kafka, &topic, 3..7).unwrap(), [3, 4]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_recreated_topic_has_another_id() {
    let Some((kafka, topic)) = trimmed("ids").await else {
        return;
    };
    let first = kafka::topic_extent(&kafka, &topic).unwrap();
    let mut config = ClientConfig::new();
    config.set("bootstrap.servers", &kafka.brokers);
    let admin: AdminClient<_> = config.create().unwrap();
    let deleted = admin.delete_topics(&[&topic], &AdminOptions::new()).await;
    deleted.unwrap().remove(0).unwrap();
    let broker = Kafka::shared().unwrap();
    let sized = [("retention.ms", "-1"), ("retention.bytes", "1000000")];
    broker.create_topic(&topic, 2, &sized).unwrap();
    let second = loop {
        match kafka::topic_extent(&kafka, &topic) {
            Ok(extent) if extent.offsets.len() == 2 => break extent,
            _ => std::thread::yield_now(),
        }
    };
    assert!(first.cluster.is_some() && first.cluster == second.cluster);
    assert!(first.topic_id.is_some() && first.topic_id != second.topic_id);
    assert!(!second.is_kept_forever);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_embedded_broker_reports_offsets_without_settings() {
    let broker = EmbeddedBroker::start().unwrap();
    broker.create_topic("t", 1).unwrap();
    let kafka = broker.settings();
    append(writer_of(&KafkaTopic::new(kafka.clone(), "t")), 2).await;
    let extent = kafka::topic_extent(&kafka, "t").unwrap();
    assert_eq!(extent.offsets, BTreeMap::from([(0, 0..2)]));
    assert!(!extent.is_kept_forever);
    assert_eq!(offsets_in(&kafka, "t", 1..2).unwrap(), [1]);
}
