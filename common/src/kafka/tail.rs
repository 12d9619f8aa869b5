//! Reads the latest records of a topic and all that follow. Joins no group and commits no offsets.

use std::{collections::BTreeMap, ops::ControlFlow, time::Duration};

use rdkafka::{Message, consumer::Consumer};

use super::{
    KafkaSettings,
    client::{BareClient, PollResult, connect, poll},
    fault::TopicAccess,
    offsets::{offset_list, offset_ranges, partition_ids, watermarks},
    reader::{readable_partitions, stored_record},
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
const POLL_TIMEOUT: Duration = Duration::from_millis(100);

/// Maximum time that the broker collects new records before it responds, in milliseconds.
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
    // Few large responses cost the broker less time than many small ones.
    config
        .set("fetch.min.bytes", "1000000")
        .set("fetch.wait.max.ms", LONGEST_FETCH_MS)
        .set("statistics.interval.ms", super::statistics::INTERVAL_MS);
    let consumer = connect(settings, &config)?;
    let mut next = start_offsets(&consumer, topic, partitions, start)?;
    assign(&consumer, topic, &next)?;

    let mut counted = Stopwatch::start();
    loop {
        consumer.context().reach.keep_brokers(consumer.client());
        if counted.elapsed() > COUNT_INTERVAL {
            add_partitions(&consumer, topic, &mut next)?;
            counted = Stopwatch::start();
        }

        let mut record = None;
        match poll(&consumer, TopicAccess::to("Read", topic), POLL_TIMEOUT)? {
            PollResult::Nothing | PollResult::End { .. } => {}
            PollResult::Transient(fault) => telemetry::kafka_retried(&fault),
            PollResult::Record(message) => {
                next.insert(message.partition(), message.offset() + 1);
                record = Some(stored_record(&message));
            }
            PollResult::Unreadable => {
                let offsets = next
                    .iter()
                    .map(|(partition, offset)| (*partition, Some(*offset)));
                // After an error, the client reports the batch again.
                let batches =
                    unreadable::seek_past(&consumer, settings, "read_committed", topic, offsets)
                        .inspect_err(telemetry::kafka_retried)
                        .unwrap_or_default();
                for records in batches {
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

    let known = next.len();
    for partition in metadata
        .topics()
        .iter()
        .flat_map(|entry| entry.partitions())
    {
        next.entry(partition.id()).or_insert(0);
    }
    if next.len() > known {
        assign(consumer, topic, next)?;
    }
    Ok(())
}

/// Returns the offset at which the read of each partition starts.
fn start_offsets(
    consumer: &BareClient,
    topic: &str,
    partitions: usize,
    start: TailStart,
) -> Result<BTreeMap<i32, i64>, Fault> {
    let bounds = offset_ranges(consumer, topic, partition_ids(partitions))?;
    let mut starts = at_time(consumer, topic, start.since, &bounds)?;
    for (partition, next) in &mut starts {
        let range = &bounds[partition];
        *next = start.first(*next, range.end).max(range.start);
    }
    Ok(starts)
}

fn assign(consumer: &BareClient, topic: &str, next: &BTreeMap<i32, i64>) -> Result<(), Fault> {
    Ok(consumer.assign(&offset_list(topic, next)?)?)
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
    let consumer = connect(settings, &config)?;
    assign(&consumer, topic, &BTreeMap::from([(partition, offset)]))?;

    let waiting = Stopwatch::start();
    while waiting.elapsed() < REQUEST_TIMEOUT {
        match poll(&consumer, TopicAccess::to("Read", topic), POLL_TIMEOUT)? {
            // If the record was deleted, the client continues with the first one that is left.
            PollResult::Record(message) => {
                return Ok(Some(stored_record(&message)).filter(|record| record.offset == offset));
            }
            PollResult::End { offset: end, .. } => {
                // An end at or before an offset that the leader has comes from a replica that is behind.
                if end > offset || watermarks(&consumer, topic, partition)?.1 <= offset {
                    return Ok(None);
                }
            }
            PollResult::Nothing | PollResult::Unreadable | PollResult::Transient(_) => {}
        }
    }
    Err(Fault::unavailable(message!(
        "cannot read offset {offset} of partition {partition} of topic {topic}: no answer for {} s",
        REQUEST_TIMEOUT.as_secs()
    )))
}
