//! Reads given offsets of a topic, without a consumer group.

use std::{collections::BTreeMap, ops::Range};

use rdkafka::{
    Message as _, Offset, TopicPartitionList,
    consumer::{BaseConsumer, Consumer},
    error::KafkaError,
    types::RDKafkaErrorCode as Code,
};

use super::{
    KafkaSettings,
    contact::REQUEST_TIMEOUT,
    reader::{poll, stored, stuck},
    topics::watermarks,
    unreadable,
};
use crate::{Fault, clock::Stopwatch, stream::StoredRecord, telemetry};

/// Passes the committed records in these ranges of offsets to `visit`, each partition in order.
/// Returns `false` if it has skipped an unreadable batch. Blocks.
///
/// # Errors
/// Returns the error of `visit`. [`crate::FaultKind::Unavailable`]: the topic does not have all of
/// these offsets, or no broker answers.
pub fn read_ranges(
    settings: &KafkaSettings,
    topic: &str,
    ranges: &BTreeMap<i32, Range<i64>>,
    visit: &mut dyn FnMut(StoredRecord) -> Result<(), Fault>,
) -> Result<bool, Fault> {
    let mut unread = ranges.clone();
    unread.retain(|_, range| !range.is_empty());
    if unread.is_empty() {
        return Ok(true);
    }
    settings.validate()?;
    let consumer: BaseConsumer = settings
        .reader_without_group()
        .set("auto.offset.reset", "error")
        .create()?;
    let mut list = TopicPartitionList::new();
    for (partition, range) in &unread {
        list.add_partition_offset(topic, *partition, Offset::Offset(range.start))?;
    }
    consumer.assign(&list)?;
    let deleted = || {
        Fault::unavailable(format!(
            "cannot read topic {topic}: records were deleted before they were read; try again"
        ))
    };
    let mut is_whole = true;
    let mut idle = Stopwatch::start();
    while !unread.is_empty() {
        let polled = poll(&consumer).filter(|_| idle.elapsed() < 4 * REQUEST_TIMEOUT);
        // Each partition that has moved, with its next offset.
        let mut moved = None;
        let mut skipped = Vec::new();
        match polled {
            None => return Err(stuck(topic, &unread.into_keys().collect())),
            Some(Ok(message)) => {
                let (partition, offset) = (message.partition(), message.offset());
                match unread.get(&partition) {
                    // The client can deliver a record again after a change of the assignment.
                    Some(range) if offset >= range.start => {
                        if offset < range.end {
                            visit(stored(&message))?;
                        }
                        moved = Some((partition, offset + 1));
                    }
                    _ => {}
                }
            }
            // The last offsets of a range can be markers of transactions, or aborted records.
            Some(Err(KafkaError::PartitionEOF(partition))) => {
                if let Some(range) = unread.get(&partition) {
                    if watermarks(&consumer, topic, partition)?.1 < range.end {
                        return Err(deleted());
                    }
                    moved = Some((partition, range.end));
                }
            }
            Some(Err(error)) if unreadable::is_unreadable(&error) => {
                let places = unread.iter().map(|(id, range)| (*id, Some(range.start)));
                for records in
                    unreadable::pass_over(&consumer, settings, "read_committed", topic, places)?
                {
                    if records.first > unread[&records.partition].start {
                        return Err(deleted());
                    }
                    telemetry::unreadable_skipped(&records.fault(topic));
                    is_whole = false;
                    skipped.push((records.partition, records.last + 1));
                }
            }
            Some(Err(KafkaError::MessageConsumption(Code::AutoOffsetReset))) => {
                return Err(deleted());
            }
            Some(Err(error)) => return Err(error.into()),
        }
        for (partition, next) in moved.into_iter().chain(skipped) {
            idle = Stopwatch::start();
            let Some(range) = unread.get_mut(&partition) else {
                continue;
            };
            range.start = next;
            if range.is_empty() {
                unread.remove(&partition);
                let mut ended = TopicPartitionList::new();
                ended.add_partition(topic, partition);
                consumer.pause(&ended)?;
            }
        }
    }
    Ok(is_whole)
}
