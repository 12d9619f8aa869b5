//! Faults of the broker and of the members of a group: full queues, late answers, missed polls,
//! expired records.

use std::{
    collections::BTreeSet,
    ops::ControlFlow,
    sync::Arc,
    time::{Duration, Instant},
};

use geoclaim_common::kafka::{KafkaSettings, KafkaTopic, KafkaWriter, read_topic};
use geoclaim_common::{
    Envelope,
    stream::{EnvelopeWriter as _, MemorySource, MemoryTopic, OutgoingRecord, StoredRecord},
};
use geoclaim_tests::{
    binary,
    components::{Kafka, require},
    faulty::{Behaviour, FaultyStore, Operation},
    proxy::ProxyMode,
    sample::{large, lines, point},
};
use rdkafka::{
    ClientConfig, Offset, TopicPartitionList,
    admin::{AdminClient, AdminOptions},
    client::DefaultClientContext,
    mocking::MockCluster,
};

use crate::support::kafka_behind_a_proxy;
use crate::support::{
    Components, ConsumerFixture, THEN, assert_adds_up, feature_ids, memory, produces, publish_to,
    published, run_named,
};

const AREA: &str = "[0,0,40,40]";

pub fn records(brokers: &str, topic: &str) -> Vec<StoredRecord> {
    let mut records = Vec::new();
    let read = read_topic(&KafkaSettings::new(brokers), topic, |record| {
        records.push(record);
        ControlFlow::Continue(())
    });
    read.unwrap();
    records
}

fn event_ids(records: &[StoredRecord]) -> Vec<String> {
    let id = |record: &StoredRecord| {
        Envelope::decode(record.value.as_ref().unwrap())
            .unwrap()
            .event_id
    };
    records.iter().map(id).collect()
}

pub fn points(count: usize) -> String {
    lines(
        &(0..count)
            .map(|n| point(&format!("f{n:03}"), 1.0, 1.0))
            .collect::<Vec<_>>(),
    )
}

#[tokio::test(flavor = "multi_thread")]
async fn a_full_queue_of_the_producer_delays_records_and_drops_none() {
    let cluster = MockCluster::new(1).unwrap();
    cluster.create_topic("t", 1, 1).unwrap();
    let mut settings = KafkaSettings::new(cluster.bootstrap_servers());
    settings.properties.set("queue.buffering.max.messages", "1");
    let sink = KafkaWriter::open(&settings, "t", 1 << 20).unwrap();
    let record = |n: usize| OutgoingRecord {
        value: Some(n.to_string().into()),
        ..OutgoingRecord::default()
    };
    let mut receipts = Vec::new();
    for n in 0..200 {
        receipts.push(sink.send(record(n)).await);
    }
    for receipt in receipts {
        receipt.acknowledged().await.unwrap();
    }
    let brokers = cluster.bootstrap_servers();
    let read = tokio::task::spawn_blocking(move || {
        let records = records(&brokers, "t");
        records
            .iter()
            .map(|record| {
                String::from_utf8_lossy(record.value.as_ref().unwrap())
                    .parse()
                    .unwrap()
            })
            .collect::<Vec<usize>>()
    });
    assert_eq!(read.await.unwrap(), (0..200).collect::<Vec<_>>());
}

#[test]
fn events_whose_delivery_timed_out_are_repeated_with_the_same_ids() {
    let Some((kafka, proxy, brokers)) = kafka_behind_a_proxy() else {
        return;
    };
    kafka.create_topic("t", 1, &[]).unwrap();
    let folder = tempfile::tempdir().unwrap();
    let env = [
        ("GEOCLAIM_BROKERS", &*brokers),
        ("GEOCLAIM_TOPIC", "t"),
        ("GEOCLAIM_STORE", "bodies"),
    ];
    let env = env.map(|(name, value)| (name.to_owned(), value.to_owned()));
    let run = |args: &[&str], input: &str| {
        binary::run_in(args, &env, input.as_bytes(), Some(folder.path()))
    };
    let publish = [
        "publish",
        "-",
        "--run",
        "r",
        "-X",
        "message.timeout.ms=3000",
        "--report",
        "json",
    ];
    proxy.set(ProxyMode::CutAnswerTo(produces));
    let first = run(&publish, &points(50));
    assert_eq!(first.code(), 1, "{}", first.stderr);
    proxy.set(ProxyMode::Pass);
    let second = run(&publish, &points(50));
    assert_eq!(second.code(), 0, "{}", second.stderr);

    let ids = event_ids(&records(kafka.bootstrap(), "t"));
    let different: BTreeSet<&String> = ids.iter().collect();
    assert!(
        ids.len() > 50,
        "the broker must have records of the first run: {}",
        ids.len()
    );
    assert_eq!(different.len(), 50, "a repeated event must keep its id");
    let consume = [
        "consume",
        "--aoi=0,0,3,3",
        "-e",
        "--sink",
        "x.gpkg",
        "--report",
        "json",
    ];
    let consumed = run(&consume, "");
    assert_eq!(consumed.report()["applied"], 50, "{}", consumed.stderr);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_envelope_that_no_record_can_hold_is_rejected_before_its_body_is_stored() {
    let calls = FaultyStore::recording(memory());
    let topic = MemoryTopic::default();
    // Each of these characters becomes six in JSON.
    let id = "\\u0001".repeat(512);
    let report = publish_to(
        Arc::new(calls.clone()),
        topic.clone(),
        run_named("r"),
        large(&id),
    )
    .await;
    assert_eq!((report.rejected, report.published), (1, 0), "{report:?}");
    let bodies = calls
        .calls()
        .into_iter()
        .filter(|call| call.key.starts_with("geom/"));
    assert_eq!((bodies.count(), topic.records().len()), (0, 0));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_consumer_stays_in_its_group_during_a_fetch_longer_than_the_poll_interval() {
    let Some(kafka) = require("kafka", Kafka::shared()) else {
        return;
    };
    let topic = format!("slow-{}", std::process::id());
    kafka.create_topic(&topic, 1, &[]).unwrap();
    let mut settings = KafkaSettings::new(kafka.bootstrap());
    let store = memory();
    let sink = KafkaWriter::open(&settings, &topic, 1 << 20).unwrap();
    for record in published(&store, lines(&[large("a"), large("b")])).await {
        sink.send(record).await.acknowledged().await.unwrap();
    }
    for name in ["max.poll.interval.ms", "session.timeout.ms"] {
        settings.properties.set(name, "6000");
    }
    let slow = FaultyStore::new(store, |operation, _, _| match operation {
        Operation::Get => Behaviour::Slow(Duration::from_secs(9)),
        _ => Behaviour::Pass,
    });
    let bench = ConsumerFixture::new();
    let consumer = bench.consumer(AREA, Arc::new(slow));
    let input = KafkaTopic::new(settings, &topic).group("slow").until_end();
    let member = input.input().membership;
    let report = consumer.run(input).await.unwrap();
    assert_eq!(
        (report.applied, report.duplicate, member.assignments()),
        (2, 0, 1),
        "{report:?}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_record_that_is_stuck_holds_the_offset_and_later_ones_are_not_applied_again() {
    let store = memory();
    let features: Vec<String> = (0..300)
        .map(|n| point(&format!("f{n:03}"), 1.0, 1.0))
        .collect();
    let mut records = published(&store, lines(&[large("stuck")])).await;
    records.extend(published(&store, lines(&features)).await);
    let missing = FaultyStore::new(Arc::clone(&store), |operation, key, _| match operation {
        Operation::Get | Operation::Head if key.starts_with("geom/") => Behaviour::Missing,
        _ => Behaviour::Pass,
    });
    let mut bench = ConsumerFixture::new();
    bench.settings.retry.fresh_window = Duration::from_secs(7_200);
    let consumer = bench.consumer(AREA, Arc::new(missing));
    let counters = consumer.counters();
    let source = MemorySource::new(records.clone(), THEN);
    let watermark = source.watermark();
    let assignment = source.assignment();
    let running = tokio::spawn(consumer.run(source));
    let started = Instant::now();
    while counters.report(0.0).applied < 300 {
        assert!(
            started.elapsed() < Duration::from_secs(30),
            "{:?}",
            counters.report(0.0)
        );
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    assert!(
        watermark.lock().next().is_none_or(|next| next == 0),
        "the first record is unfinished"
    );
    assignment.revoke();
    running.abort();
    let _ = running.await;

    let (report, next) = bench.consume(records, AREA, store).await;
    assert_adds_up(&report);
    assert_eq!(
        (report.applied, report.duplicate, next),
        (1, 300, Some(301)),
        "{report:?}"
    );
    assert_eq!(feature_ids(&bench.gpkg()).len(), 301);
}

#[test]
fn a_consumer_says_that_records_expired_before_it_read_them() {
    let Some(real) = Components::get() else {
        return;
    };
    let place = real.place("expired", 1);
    let publish = |from: usize| {
        let features: Vec<String> = (from..from + 10)
            .map(|n| point(&n.to_string(), 1.0, 1.0))
            .collect();
        let run = binary::run(&["publish", "-"], &place.env, lines(&features).as_bytes());
        assert_eq!(run.code(), 0, "{}", run.stderr);
    };
    let folder = tempfile::tempdir().unwrap();
    let consume = [
        "consume",
        "--aoi=0,0,3,3",
        "-e",
        "--sink",
        "x.gpkg",
        "--report",
        "json",
    ];
    let with = |more: &[&str]| {
        let args = [&consume[..], more].concat();
        binary::run_in(&args, &place.env, b"", Some(folder.path()))
    };
    let consume = || with(&[]);
    publish(0);
    assert_eq!(consume().report()["applied"], 10);
    publish(10);
    publish(20);
    delete_before(real.kafka.bootstrap(), &place.name, 25);
    let run = consume();
    assert_eq!(run.report()["applied"], 5, "{}", run.stderr);
    assert!(
        run.stderr
            .contains("records were deleted before this consumer read them"),
        "{}",
        run.stderr
    );
    // A consumer reports `deleted_events` only if it has not read the deleted events.
    let notices = |run: &binary::FinishedRun| run.report()["notices"].clone();
    let (first, later) = (notices(&run), consume());
    assert_eq!(
        first,
        serde_json::json!(["deleted_events", "incomplete_copy"])
    );
    assert_eq!(
        notices(&later),
        serde_json::json!(["incomplete_copy", "already_read"])
    );
    assert_eq!((run.code(), later.code()), (1, 1));
    // Another group takes the same rows over, and their gap with them.
    assert_eq!(with(&["--group", "other"]).code(), 1);
    assert_eq!(with(&["--group", "late", "--layer", "late"]).code(), 1);
    let new = with(&["--group", "new", "--layer", "new", "--accept-expired"]);
    assert_eq!(notices(&new), serde_json::json!(["deleted_events"]));
    assert_eq!(new.code(), 0);
    assert!(
        new.stderr.contains("has deleted 25 older events"),
        "{}",
        new.stderr
    );
}

/// Deletes the records before an offset, as retention does. -1 is the end.
pub(crate) fn delete_before(brokers: &str, topic: &str, offset: i64) {
    let mut config = ClientConfig::new();
    let admin: AdminClient<DefaultClientContext> =
        config.set("bootstrap.servers", brokers).create().unwrap();
    let mut list = TopicPartitionList::new();
    list.add_partition_offset(topic, 0, Offset::from_raw(offset))
        .unwrap();
    let deleted = admin.delete_records(&list, &AdminOptions::new());
    let runtime = tokio::runtime::Runtime::new().unwrap();
    runtime.block_on(deleted).unwrap();
}
