//! Helpers that write events to a topic at a steady rate, and read the topic and its committed
//! offsets.

use std::{
    collections::{BTreeMap, HashMap},
    ops::ControlFlow,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicUsize, Ordering},
    },
    time::Duration,
};

use geoclaim_common::{
    Envelope,
    kafka::{KafkaSettings, KafkaWriter, read_topic},
    stream::{EnvelopeWriter, OutgoingRecord},
};
use geoclaim_tests::{
    random::Random,
    sample::{feature, lines, point},
};
use rdkafka::{
    ClientConfig, Offset, TopicPartitionList,
    consumer::{BaseConsumer, Consumer as _},
};

use crate::support::{Components, TopicAndBucket, publish_to, run_named, s3};

pub const PARTITIONS: usize = 4;

/// One event in this many lies outside the area.
pub const OUTSIDE: usize = 10;

/// One event in this many has a body in the store.
pub const STORED: usize = 20;

/// One event in this many is sent twice.
pub const TWICE: u64 = 20;

/// Task that writes records to a topic at a steady rate and waits for their acknowledgements.
pub struct Flow {
    pub sent: Arc<AtomicUsize>,
    pub is_done: Arc<AtomicBool>,
    pub task: tokio::task::JoinHandle<()>,
}

/// Returns the envelopes of `count` events, two for each feature. Writes their bodies to the store.
pub async fn envelopes(
    real: &Components,
    place: &TopicAndBucket,
    count: usize,
) -> Vec<OutgoingRecord> {
    let one = |n: usize| {
        let id = format!("f{:05}", n % (count / 2).max(1));
        let x = if n.is_multiple_of(OUTSIDE) { 50.0 } else { 5.0 };
        match n % STORED {
            7 => {
                let positions: Vec<String> = (0..150)
                    .map(|k| format!("[{x}.{k:03},{}.5]", n % 9))
                    .collect();
                feature(
                    &id,
                    &format!(
                        r#"{{"type":"LineString","coordinates":[{}]}}"#,
                        positions.join(",")
                    ),
                )
            }
            _ => point(&id, x, 5.0),
        }
    };
    let sink = geoclaim_common::stream::MemoryTopic::default();
    let settings = geoclaim_producer::PublishSettings {
        inline_limit_bytes: 2_048,
        ..run_named("crash")
    };
    let text = lines(&(0..count).map(one).collect::<Vec<_>>());
    let report = publish_to(s3(real, &place.name), sink.clone(), settings, text).await;
    assert_eq!((report.published as usize, report.rejected), (count, 0));
    sink.records()
}

impl Flow {
    pub fn start(
        settings: &KafkaSettings,
        topic: &str,
        records: Vec<OutgoingRecord>,
        pause: Duration,
    ) -> Self {
        // On a busy machine, the restart of a broker can outlast the default.
        let mut settings = settings.clone();
        settings.properties.set("message.timeout.ms", "600000");
        let sink = KafkaWriter::open(&settings, topic, 1 << 20).unwrap();
        let sent = Arc::new(AtomicUsize::new(0));
        let is_done = Arc::new(AtomicBool::new(false));
        let counter = Arc::clone(&sent);
        let done = Arc::clone(&is_done);
        let task = tokio::spawn(async move {
            let mut random = Random::new(7);
            for chunk in records.chunks(20) {
                let mut receipts = Vec::new();
                for record in chunk {
                    for _ in 0..if random.one_in(TWICE) { 2 } else { 1 } {
                        receipts.push(sink.send(record.clone()).await);
                    }
                }
                for receipt in receipts {
                    receipt.acknowledged().await.unwrap();
                    counter.fetch_add(1, Ordering::SeqCst);
                }
                tokio::time::sleep(pause).await;
            }
            done.store(true, Ordering::SeqCst);
        });
        Self {
            sent,
            is_done,
            task,
        }
    }
}

/// Returns the committed offset of each partition.
pub fn committed(brokers: &str, topic: &str) -> BTreeMap<i32, i64> {
    let mut config = ClientConfig::new();
    // With `read_committed`, the request would wait for the transaction that a killed member has
    // left open.
    config
        .set("bootstrap.servers", brokers)
        .set("group.id", topic)
        .set("isolation.level", "read_uncommitted");
    let client: BaseConsumer = config.create().unwrap();
    let mut list = TopicPartitionList::new();
    for partition in 0..PARTITIONS as i32 {
        list.add_partition(topic, partition);
    }
    let read = || client.committed_offsets(list.clone(), Duration::from_secs(10));
    // After Kafka has started, the group can lack a coordinator for a moment.
    let found = (0..20).find_map(|_| {
        read()
            .inspect_err(|_| std::thread::sleep(Duration::from_millis(250)))
            .ok()
    });
    let found = found.unwrap_or_else(|| read().unwrap());
    let offsets = found
        .elements()
        .iter()
        .map(|element| (element.partition(), element.offset()))
        .collect::<Vec<_>>();
    offsets
        .into_iter()
        .filter_map(|(partition, offset)| {
            Some((
                partition,
                if let Offset::Offset(at) = offset {
                    at
                } else {
                    return None;
                },
            ))
        })
        .collect()
}

/// Returns the event id of each record, by partition and offset, and whether the event lies inside
/// the area.
pub fn wanted(settings: &KafkaSettings, topic: &str) -> HashMap<(i32, i64), (String, bool)> {
    let mut events = HashMap::new();
    let visited = read_topic(settings, topic, |record| {
        let envelope = Envelope::decode(record.value.as_deref().unwrap()).unwrap();
        let is_wanted = envelope.bbox.is_some_and(|bbox| bbox.west() < 10.0);
        events.insert(
            (record.partition, record.offset),
            (envelope.event_id, is_wanted),
        );
        ControlFlow::Continue(())
    });
    visited.unwrap();
    events
}
