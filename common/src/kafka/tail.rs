//! Reads the latest records of a topic and all that follow. Joins no group and commits no offsets.

use std::{collections::BTreeMap, ops::ControlFlow, time::Duration};

use rdkafka::{Message, Offset, TopicPartitionList, consumer::Consumer};

use super::{
    KafkaSettings,
    client::{BareClient, PollResult, connect, poll},
    fault::TopicAccess,
    offsets::{offset_ranges, partition_ids, watermarks},
    reader::{readable_partitions, stored},
    replay::at_time,
    unreadable,
};
use crate::{
    Fault,
    clock::Stopwatch,
    stream::{StoredRecord, TailStart},
    telemetry,
};

/// Maximum time between two calls of the visitor.
const IDLE: Duration = Duration::from_millis(100);

/// Maximum time that the broker collects new records before it answers, in milliseconds.
const LONGEST_FETCH_MS: &str = "500";

/// Interval at which partitions are counted, because a topic can get new ones.
const COUNT_INTERVAL: Duration = Duration::from_secs(60);

/// Maximum wait for a single record.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

/// Passes the latest records of a topic to `visit`, then each new one, until `visit` breaks. While
/// there is no record, `visit` receives `None` every 100 ms. Blocks.
///
/// Continues after interruptions of the connection. Skips unreadable records, and logs a warning
/// for them.
///
/// # Errors
/// Returns an error if the topic does not exist, no broker answers at the start, or the broker
/// refuses access.
pub fn tail_topic(
    settings: &KafkaSettings,
    topic: &str,
    start: TailStart,
    mut visit: impl FnMut(Option<StoredRecord>) -> ControlFlow<()>,
) -> Result<(), Fault> {
    let partitions = readable_partitions(settings, topic)?;
    let mut config = settings.reader_without_group();
    // Few large answers instead of many small ones take less time of the broker.
    config
        .set("fetch.min.bytes", "1000000")
        .set("fetch.wait.max.ms", LONGEST_FETCH_MS);
    let consumer = connect(&config)?;
    let mut next = begin(&consumer, topic, partitions, start)?;
    assign(&consumer, topic, &next)?;
    let mut counted = Stopwatch::start();
    loop {
        if counted.elapsed() > COUNT_INTERVAL {
            add_partitions(&consumer, topic, &mut next)?;
            counted = Stopwatch::start();
        }
        let mut record = None;
        match poll(&consumer, TopicAccess::to("Read", topic), IDLE)? {
            PollResult::Nothing | PollResult::End { .. } => {}
            PollResult::Passing(fault) => telemetry::kafka_retried(&fault),
            PollResult::Record(message) => {
                next.insert(message.partition(), message.offset() + 1);
                record = Some(stored(&message));
            }
            PollResult::Unreadable => {
                let places = next
                    .iter()
                    .map(|(partition, next)| (*partition, Some(*next)));
                let found =
                    unreadable::pass_over(&consumer, settings, "read_committed", topic, places);
                // After an error, the client reports the batch again.
                for records in found
                    .inspect_err(telemetry::kafka_retried)
                    .unwrap_or_default()
                {
                    telemetry::unreadable_skipped(&records.fault(topic));
                    next.insert(records.partition, records.last + 1);
                }
            }
        }
        if visit(record).is_break() {
            return Ok(());
        }
    }
}

/// Assigns partitions that were added to the topic.
fn add_partitions(
    consumer: &BareClient,
    topic: &str,
    next: &mut BTreeMap<i32, i64>,
) -> Result<(), Fault> {
    // If no broker answers, the next call finds the new partitions.
    let Ok(metadata) = consumer.fetch_metadata(Some(topic), REQUEST_TIMEOUT) else {
        return Ok(());
    };
    let topics = metadata.topics().iter();
    let partitions = topics.flat_map(|topic| topic.partitions());
    let known = next.len();
    partitions.for_each(|partition| {
        next.entry(partition.id()).or_insert(0);
    });
    if next.len() > known {
        assign(consumer, topic, next)?;
    }
    Ok(())
}

/// Returns the first offset of each partition.
fn begin(
    consumer: &BareClient,
    topic: &str,
    partitions: usize,
    start: TailStart,
) -> Result<BTreeMap<i32, i64>, Fault> {
    let bounds = offset_ranges(consumer, topic, partition_ids(partitions))?;
    let mut begin = at_time(consumer, topic, start.since, &bounds)?;
    for (partition, next) in &mut begin {
        let range = &bounds[partition];
        *next = start.first(*next, range.end).max(range.start);
    }
    Ok(begin)
}

fn assign(consumer: &BareClient, topic: &str, next: &BTreeMap<i32, i64>) -> Result<(), Fault> {
    let mut list = TopicPartitionList::new();
    for (partition, next) in next {
        list.add_partition_offset(topic, *partition, Offset::Offset(*next))?;
    }
    Ok(consumer.assign(&list)?)
}

/// Reads a single record. Returns `None` if the topic does not have it, or no longer. Blocks.
///
/// # Errors
/// Returns an error if no broker answers.
pub fn read_record(
    settings: &KafkaSettings,
    topic: &str,
    partition: i32,
    offset: i64,
) -> Result<Option<StoredRecord>, Fault> {
    let mut config = settings.reader_without_group();
    // By default, the client fetches many more records in advance.
    config.set("queued.min.messages", "1");
    // A larger record is still fetched as a whole.
    config.set("fetch.message.max.bytes", "65536");
    let consumer = connect(&config)?;
    assign(&consumer, topic, &BTreeMap::from([(partition, offset)]))?;
    let waiting = Stopwatch::start();
    while waiting.elapsed() < REQUEST_TIMEOUT {
        match poll(&consumer, TopicAccess::to("Read", topic), IDLE)? {
            // If the record was deleted, the client continues with the first one that is left.
            PollResult::Record(message) => {
                return Ok(Some(stored(&message)).filter(|record| record.offset == offset));
            }
            PollResult::End { offset: end, .. } => {
                // Otherwise the replica that answers is behind.
                if end > offset || watermarks(&consumer, topic, partition)?.1 <= offset {
                    return Ok(None);
                }
            }
            PollResult::Nothing | PollResult::Unreadable | PollResult::Passing(_) => {}
        }
    }
    Err(Fault::unavailable(format!(
        "cannot read offset {offset} of partition {partition} of topic {topic}: no answer for {} s",
        REQUEST_TIMEOUT.as_secs()
    )))
}
