//! Tests with faults of the broker, the sink and the dead-letter topic. Tests with faults of the
//! store are in `damaged_bodies` and `order`.

use std::{
    collections::BTreeSet,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};

use async_trait::async_trait;
use geoclaim_common::kafka::{KafkaSettings, KafkaTopic, KafkaWriter, TransactionalWriter};
use geoclaim_common::{
    Fault, FaultKind,
    stream::{
        EnvelopeSource, EnvelopeWriter, IntoSource, MemorySource, OutgoingRecord,
        PartitionProgress, PassThroughPrefilter, PendingWrite, PolledSource, SourceItem,
        SourceSettings,
    },
};
use geoclaim_consumer::{
    DeadLetters,
    sink::{Change, Effect, Features, Sink},
};
use geoclaim_tests::{
    components::{Kafka, require},
    faulty::{Behaviour, FaultyStore, Operation},
    sample::{large, lines, point},
};
use rdkafka::{
    mocking::{MockCluster, MockCoordinator},
    types::{RDKafkaApiKey, RDKafkaRespErr},
};

use crate::support::{
    ConsumerFixture, THEN, assert_adds_up, feature_ids, memory, published, site::wait_until,
};

const AREA: &str = "[0,0,40,40]";

fn record(n: usize) -> OutgoingRecord {
    OutgoingRecord {
        key: Some("k".into()),
        value: Some(n.to_string().into()),
        headers: Vec::new(),
    }
}

/// Reads a topic to its end. Returns the values of its records.
async fn values(settings: &KafkaSettings, topic: &str) -> Vec<usize> {
    let topic = KafkaTopic::new(settings.clone(), topic)
        .group("check")
        .until_end();
    let mut source = topic.into_source(Arc::new(PassThroughPrefilter)).unwrap();
    let mut values = Vec::new();
    while let Some(event) = source.next().await {
        let SourceItem::Record(record) = event else {
            panic!("{event:?}")
        };
        values.push(
            String::from_utf8_lossy(&record.value.unwrap())
                .parse()
                .unwrap(),
        );
        record.ticket.finish();
    }
    values
}

#[tokio::test(flavor = "multi_thread")]
async fn a_producer_that_failed_for_good_is_made_anew_and_sends_the_rest_again_in_order() {
    let cluster = MockCluster::new(1).unwrap();
    cluster.create_topic("t", 1, 1).unwrap();
    let settings = KafkaSettings::new(cluster.bootstrap_servers());
    let sink = KafkaWriter::open(&settings, "t", 1 << 20).unwrap();
    sink.send(record(0)).await.acknowledged().await.unwrap();
    let fatal = RDKafkaRespErr::RD_KAFKA_RESP_ERR_OUT_OF_ORDER_SEQUENCE_NUMBER;
    cluster.request_errors(RDKafkaApiKey::Produce, &[fatal]);
    let mut receipts = Vec::new();
    for n in 1..200 {
        receipts.push(sink.send(record(n)).await);
    }
    for receipt in receipts {
        receipt.acknowledged().await.unwrap();
    }
    assert_eq!(sink.rebuilt(), 1);
    let read = values(&settings, "t").await;
    let distinct: BTreeSet<usize> = read.iter().copied().collect();
    assert_eq!(
        distinct,
        (0..200).collect(),
        "every record must be in the topic"
    );
    let mut first_seen = read.clone();
    let mut seen = BTreeSet::new();
    first_seen.retain(|n| seen.insert(*n));
    assert!(first_seen.is_sorted(), "{first_seen:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_writer_that_has_given_up_tries_a_new_client_for_later_records() {
    let cluster = MockCluster::new(1).unwrap();
    cluster.create_topic("t", 1, 1).unwrap();
    let settings = KafkaSettings::new(cluster.bootstrap_servers());
    let sink = KafkaWriter::open(&settings, "t", 1 << 20).unwrap();
    let fatal = RDKafkaRespErr::RD_KAFKA_RESP_ERR_OUT_OF_ORDER_SEQUENCE_NUMBER;
    cluster.request_errors(RDKafkaApiKey::Produce, &[fatal; 6]);

    let fault = sink.send(record(0)).await.acknowledged().await.unwrap_err();
    assert!(fault.to_string().contains("5 times in a row"), "{fault}");
    sink.send(record(1)).await.acknowledged().await.unwrap();
    assert_eq!(values(&settings, "t").await, [1]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_partition_without_a_leader_holds_up_no_acknowledgement_of_another_one() {
    use futures_util::FutureExt as _;
    use geoclaim_common::kafka::partition_of_key;

    let cluster = MockCluster::new(1).unwrap();
    cluster.create_topic("t", 2, 1).unwrap();
    let in_partition = |partition| {
        let mut keys = (0..).map(|number: u32| number.to_string());
        let key = keys.find(|key| partition_of_key(key.as_bytes(), 2) == partition);
        OutgoingRecord {
            key: key.map(Into::into),
            ..record(0)
        }
    };
    cluster.partition_leader("t", 0, None).unwrap();
    let settings = KafkaSettings::new(cluster.bootstrap_servers());
    let sink = KafkaWriter::open(&settings, "t", 1 << 20).unwrap();

    let mut waiting = sink.send(in_partition(0)).await;
    let passing = sink.send(in_partition(1)).await;
    passing.acknowledged().await.unwrap();
    assert_eq!(waiting.settled().now_or_never(), None);

    cluster.partition_leader("t", 0, Some(1)).unwrap();
    waiting.acknowledged().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_record_that_the_broker_does_not_accept_is_reported() {
    let cluster = MockCluster::new(1).unwrap();
    cluster.create_topic("t", 1, 1).unwrap();
    let mut settings = KafkaSettings::new(cluster.bootstrap_servers());
    settings.properties.set("message.timeout.ms", "5000");
    let sink = KafkaWriter::open(&settings, "t", 1 << 20).unwrap();
    sink.send(record(0)).await.acknowledged().await.unwrap();
    // Not `broker_down`: it binds the port again, and aborts if a starting child process still has
    // it.
    cluster
        .broker_round_trip_time(-1, Duration::from_secs(600))
        .unwrap();
    let fault = sink.send(record(1)).await.acknowledged().await.unwrap_err();
    assert_eq!(fault.kind, FaultKind::Unavailable, "{fault}");
    cluster.broker_round_trip_time(-1, Duration::ZERO).unwrap();
    sink.send(record(2)).await.acknowledged().await.unwrap();
    let large = OutgoingRecord {
        value: Some(vec![0; 2 << 20].into()),
        ..OutgoingRecord::default()
    };
    assert_eq!(
        sink.send(large)
            .await
            .acknowledged()
            .await
            .unwrap_err()
            .kind,
        FaultKind::TooLarge
    );
}

/// A transaction commits the offsets of the group. If the coordinator of the group is gone, the
/// write must fail in time, and a later write must succeed with the new coordinator.
#[tokio::test(flavor = "multi_thread")]
async fn a_transaction_ends_although_the_group_has_lost_its_coordinator() {
    let cluster = MockCluster::new(2).unwrap();
    for topic in ["input", "output"] {
        cluster.create_topic(topic, 1, 1).unwrap();
        cluster.partition_leader(topic, 0, Some(1)).unwrap();
    }
    let coordinate = |what, broker| cluster.coordinator(what, broker).unwrap();
    coordinate(MockCoordinator::Transaction("id".into()), 1);
    coordinate(MockCoordinator::Group("g".into()), 2);
    let mut settings = KafkaSettings::new(cluster.bootstrap_servers());
    // The member must keep its partition for longer than the writes wait.
    settings.properties.set("session.timeout.ms", "300000");
    let input = KafkaWriter::open(&settings, "input", 1 << 20).unwrap();
    input.send(record(0)).await.acknowledged().await.unwrap();

    let topic = KafkaTopic::new(settings.clone(), "input").group("g");
    let membership = topic.input();
    let open = move || TransactionalWriter::open(&settings, "output", 1 << 20, "id", membership);
    let sink = tokio::task::spawn_blocking(open).await.unwrap().unwrap();
    let sink = Arc::new(sink);
    let mut source = topic.into_source(Arc::new(PassThroughPrefilter)).unwrap();
    let Some(SourceItem::Record(first)) = source.next().await else {
        panic!("the topic has a record")
    };
    let write = |n: usize| {
        let sink = Arc::clone(&sink);
        let progress = PartitionProgress {
            partition: 0,
            next: 1,
            assignment: Arc::clone(first.ticket.assignment()),
        };
        let write = move || sink.write(&[record(n)], &[progress]);
        tokio::time::timeout(Duration::from_secs(90), tokio::task::spawn_blocking(write))
    };
    write(1).await.unwrap().unwrap().unwrap();
    cluster.broker_down(2).unwrap();
    // A write that meets the closing connection fails at once. Only the next one waits in vain.
    for attempt in 1.. {
        let written = write(2).await.expect("the write ends").unwrap();
        let fault = written.unwrap_err();
        println!("{fault}");
        assert_eq!(fault.kind, FaultKind::Unavailable);
        if fault.to_string().contains("does not answer") {
            break;
        }
        assert!(attempt < 3, "no write waits for the coordinator");
    }
    coordinate(MockCoordinator::Group("g".into()), 1);
    write(3).await.expect("the write ends").unwrap().unwrap();
}

/// Record sink that fails every record.
#[derive(Debug)]
struct DeadSink;

#[async_trait]
impl EnvelopeWriter for DeadSink {
    async fn send(&self, _record: OutgoingRecord) -> PendingWrite {
        let (settle, receipt) = PendingWrite::new();
        settle.send(Err(Fault::unavailable("no broker"))).unwrap();
        receipt
    }

    async fn flush(&self, _within: Duration) -> Result<(), Fault> {
        Ok(())
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_dead_letter_that_cannot_be_written_stops_the_consumer_before_its_offset() {
    let store = memory();
    let mut records = published(&store, lines(&[point("a", 1.0, 1.0), point("b", 1.0, 1.0)])).await;
    records.insert(
        1,
        OutgoingRecord {
            value: Some("poison".into()),
            ..OutgoingRecord::default()
        },
    );
    let bench = ConsumerFixture::new();
    let consumer = bench
        .builder(bench.sink(), AREA, store)
        .dead_letters(DeadLetters::new(Arc::new(DeadSink)))
        .build()
        .unwrap();
    let counters = consumer.counters();
    let source = MemorySource::new(records, THEN);
    let watermark = source.watermark();
    let fault = consumer.run(source).await.unwrap_err();
    assert!(
        fault.to_string().contains("cannot write the dead letter"),
        "{fault}"
    );
    assert!(
        watermark.lock().next().is_none_or(|next| next <= 1),
        "the offset must not pass the invalid record"
    );
    assert_adds_up(&counters.report(0.0));
}

/// Sink that reports a failure for the first five batches and forwards all of them.
#[derive(Debug)]
struct FlakySink(Arc<dyn Sink>, AtomicUsize);

#[async_trait]
impl Sink for FlakySink {
    async fn apply(&self, batch: Arc<Vec<Change>>) -> Result<Vec<Effect>, Fault> {
        if self.1.fetch_add(1, Ordering::SeqCst) < 5 {
            // The worst case: the batch is applied, but the answer is lost.
            self.0.apply(batch).await?;
            return Err(Fault::unavailable("connection lost"));
        }
        self.0.apply(batch).await
    }

    async fn features(&self, mark: u64) -> Result<Features, Fault> {
        self.0.features(mark).await
    }

    async fn close(&self) -> Result<(), Fault> {
        self.0.close().await
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_answer_lost_after_the_commit_is_a_duplicate_and_not_a_second_effect() {
    let store = memory();
    let records = published(&store, lines(&[point("a", 1.0, 1.0), large("b")])).await;
    let bench = ConsumerFixture::new();
    let sink = FlakySink(Arc::new(bench.sink()), AtomicUsize::new(0));
    let consumer = bench.builder(sink, AREA, store).build().unwrap();
    let source = MemorySource::new(records, THEN);
    let report = consumer.run(source).await.unwrap();
    assert_adds_up(&report);
    assert_eq!((report.applied + report.duplicate, report.consumed), (2, 2));
    assert!(report.duplicate > 0, "{report:?}");
    assert_eq!(feature_ids(&bench.gpkg()), ["a", "b"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn work_of_a_revoked_partition_is_dropped_unacknowledged() {
    let store = memory();
    let records = published(&store, lines(&[large("a"), point("b", 1.0, 1.0)])).await;
    let slow = FaultyStore::new(store, |op, _, _| {
        if op == Operation::Get {
            Behaviour::Slow(Duration::from_millis(300))
        } else {
            Behaviour::Pass
        }
    });
    let bench = ConsumerFixture::new();
    let consumer = bench.consumer(AREA, Arc::new(slow));
    let source = MemorySource::new(records, THEN);
    let watermark = source.watermark();
    let assignment = source.assignment();
    tokio::spawn(async move {
        tokio::time::sleep(Duration::from_millis(100)).await;
        assignment.revoke();
    });
    let report = consumer.run(source).await.unwrap();
    assert_eq!((report.consumed, report.applied), (0, 0), "{report:?}");
    assert_eq!(watermark.lock().next(), None);
    assert!(feature_ids(&bench.gpkg()).is_empty());
}

#[tokio::test(flavor = "multi_thread")]
async fn when_every_record_is_discarded_the_offset_still_advances_and_the_store_is_not_asked() {
    let store = memory();
    let records = published(&store, lines(&[large("a"), point("b", 1.0, 1.0)])).await;
    let recording = FaultyStore::recording(store);
    let (report, next) = ConsumerFixture::new()
        .consume(records, "[100,50,101,51]", Arc::new(recording.clone()))
        .await;
    assert_eq!(
        (report.discarded, next, recording.calls().len()),
        (2, Some(2), 0)
    );
    assert_eq!(report.bytes_not_fetched, large("a").len() as u64);
}

/// Waits for a first record, and receives until none arrives for `quiet`. Returns them unsettled.
async fn take_all(
    source: &mut PolledSource,
    quiet: Duration,
) -> Vec<geoclaim_common::stream::IncomingRecord> {
    let mut records = Vec::new();
    let mut patience = Duration::from_secs(120);
    while let Ok(Some(SourceItem::Record(record))) =
        tokio::time::timeout(patience, source.next()).await
    {
        records.push(record);
        patience = quiet;
    }
    records
}

#[tokio::test(flavor = "multi_thread")]
async fn a_partition_that_goes_away_while_paused_is_read_on_when_it_comes_back() {
    let Some(kafka) = require("kafka", Kafka::shared()) else {
        return;
    };
    let topic = format!("paused-{}", std::process::id());
    kafka.create_topic(&topic, 2, &[]).unwrap();
    let mut settings = KafkaSettings::new(kafka.bootstrap());
    settings.properties.set("session.timeout.ms", "6000");
    let sink = KafkaWriter::open(&settings, &topic, 1 << 20).unwrap();
    for n in 0..4_000 {
        let record = OutgoingRecord {
            key: Some(n.to_string().into()),
            ..record(n)
        };
        drop(sink.send(record).await);
    }
    sink.flush(Duration::from_secs(30)).await.unwrap();
    let open = || {
        let source = SourceSettings {
            group: "paused".into(),
            records_per_partition: 10,
            drain_timeout: Duration::from_secs(1),
            ..SourceSettings::default()
        };
        KafkaTopic::new(settings.clone(), &topic)
            .source_settings(source)
            .into_source(Arc::new(PassThroughPrefilter))
            .unwrap()
    };
    let mut first = open();
    let held = take_all(&mut first, Duration::from_secs(5)).await;
    assert!(held.len() < 4_000, "both partitions must be paused");
    let mut second = open();
    let taken = take_all(&mut second, Duration::from_secs(8)).await;
    assert!(
        !taken.is_empty(),
        "the second consumer must get a partition"
    );
    drop((taken, held));
    second.close(Duration::from_secs(10)).await;
    let mut seen = BTreeSet::new();
    while let Ok(Some(SourceItem::Record(record))) =
        tokio::time::timeout(Duration::from_secs(20), first.next()).await
    {
        seen.insert((record.ticket.partition(), record.ticket.offset()));
        record.ticket.finish();
        if seen.len() == 4_000 {
            break;
        }
    }
    let came_back: BTreeSet<i32> = seen.iter().map(|(partition, _)| *partition).collect();
    assert_eq!(came_back, [0, 1].into(), "{} records", seen.len());
    first.close(Duration::from_secs(10)).await;
}

/// A second consumer joins while fetches of the first one stall. Every event must be applied
/// exactly once.
#[tokio::test(flavor = "multi_thread")]
async fn a_rebalance_in_the_middle_of_fetches_loses_nothing_and_applies_nothing_twice() {
    let Some(kafka) = require("kafka", Kafka::shared()) else {
        return;
    };
    let topic = format!("rebalance-{}", std::process::id());
    kafka.create_topic(&topic, 4, &[]).unwrap();
    let settings = KafkaSettings::new(kafka.bootstrap());
    let store = memory();
    let ids: Vec<String> = (0..60).map(|n| format!("f{n:02}")).collect();
    let sink = KafkaWriter::open(&settings, &topic, 1 << 20).unwrap();
    for record in published(
        &store,
        lines(&ids.iter().map(|id| large(id)).collect::<Vec<_>>()),
    )
    .await
    {
        sink.send(record).await.acknowledged().await.unwrap();
    }
    let fetches = Arc::new(AtomicUsize::new(0));
    let counter = Arc::clone(&fetches);
    let slow = Arc::new(FaultyStore::new(store, move |op, _, _| {
        if op == Operation::Get {
            counter.fetch_add(1, Ordering::SeqCst);
            Behaviour::Slow(Duration::from_millis(400))
        } else {
            Behaviour::Pass
        }
    }));
    let bench = ConsumerFixture::new();
    let start = || {
        let consumer = bench.consumer(AREA, Arc::clone(&slow) as _);
        let topic = KafkaTopic::new(settings.clone(), &topic)
            .group("rebalance")
            .until_end();
        tokio::spawn(async move { consumer.run(topic).await.unwrap() })
    };
    let first = start();
    wait_until("the first consumer fetches a body", || {
        fetches.load(Ordering::SeqCst) > 0
    });
    let (first, second) = tokio::join!(first, start());
    let first = first.unwrap();
    let second = second.unwrap();
    assert_adds_up(&first);
    assert_adds_up(&second);
    assert_eq!(first.applied + second.applied, 60, "{first:?} {second:?}");
    assert_eq!(feature_ids(&bench.gpkg()), ids);
}
