//! First and last offsets of a topic's partitions, and the age of their first records.

use std::collections::BTreeMap;

use rdkafka::{Message, consumer::BaseConsumer, error::KafkaError};

use super::{
    KafkaSettings,
    fault::fault_of,
    reader::{assign_all, poll, readable_partitions, stuck},
    topics::watermarks,
    unreadable,
};
use crate::{Fault, Timestamp};

/// Offsets and first record of one partition.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PartitionBounds {
    /// The first available offset.
    pub start: i64,
    /// The offset that the next written record gets.
    pub end: i64,
    /// The timestamp of the first readable record. `None` if no record is readable or the record
    /// has no timestamp.
    pub earliest: Option<Timestamp>,
    /// Whether the partition has a readable record.
    pub has_records: bool,
}

/// Returns the bounds of each partition of a topic. Reads the first record of each partition.
/// Blocks.
///
/// # Errors
/// Returns an error if the topic does not exist, no broker answers, or a partition cannot be read.
pub fn bounds(
    settings: &KafkaSettings,
    topic: &str,
) -> Result<BTreeMap<i32, PartitionBounds>, Fault> {
    let partitions = readable_partitions(settings, topic)?;
    let consumer: BaseConsumer = settings
        .reader_without_group()
        .set("isolation.level", "read_uncommitted")
        .create()?;
    let mut open = assign_all(&consumer, topic, partitions)?;
    let mut found = BTreeMap::new();
    let mut next = BTreeMap::new();
    for partition in &open {
        let (start, end) = watermarks(&consumer, topic, *partition)?;
        found.insert(
            *partition,
            PartitionBounds {
                start,
                end,
                ..PartitionBounds::default()
            },
        );
    }
    while !open.is_empty() {
        match poll(&consumer) {
            None => return Err(stuck(topic, &open)),
            Some(Err(KafkaError::PartitionEOF(partition))) => drop(open.remove(&partition)),
            // Skip unreadable records. The next readable record gives the time.
            Some(Err(error)) if unreadable::is_unreadable(&error) => {
                let places: Vec<_> = open
                    .iter()
                    .map(|partition| (*partition, next.get(partition).copied()))
                    .collect();
                let passed =
                    unreadable::pass_over(&consumer, settings, "read_uncommitted", topic, places)?;
                next.extend(
                    passed
                        .into_iter()
                        .map(|records| (records.partition, records.last + 1)),
                );
            }
            Some(Err(error)) => return Err(fault_of(&error)),
            Some(Ok(message)) => {
                if open.remove(&message.partition())
                    && let Some(bounds) = found.get_mut(&message.partition())
                {
                    bounds.earliest = message.timestamp().to_millis().map(Timestamp::from_millis);
                    bounds.has_records = true;
                }
            }
        }
    }
    Ok(found)
}
