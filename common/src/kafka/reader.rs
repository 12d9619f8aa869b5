//! Reads a whole topic without joining a consumer group or committing offsets.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::ControlFlow,
};

use bytes::Bytes;
use rdkafka::{
    Message, Offset, TopicPartitionList,
    consumer::{BaseConsumer, Consumer},
    error::{KafkaError, KafkaResult},
    message::BorrowedMessage,
    types::RDKafkaErrorCode as Code,
};

use super::{
    KafkaSettings,
    contact::REQUEST_TIMEOUT,
    fault::fault_of,
    native,
    unreadable::{self, UnreadableRecords},
};
use crate::{Fault, FaultKind, Timestamp, clock::Stopwatch, stream::StoredRecord, telemetry};

/// Passes each record of a topic to `visit`, up to the current end of each partition. Stops early
/// when `visit` breaks. Records of one partition arrive in order.
///
/// Skips records of uncommitted transactions. Also skips unreadable records, and logs a warning for
/// them. Blocks: call it outside async threads.
///
/// # Errors
/// Returns an error if the topic does not exist, no broker answers, or a partition has no leader.
/// Also if the topic got new partitions during the read.
pub fn read_topic(
    settings: &KafkaSettings,
    topic: &str,
    mut visit: impl FnMut(StoredRecord) -> ControlFlow<()>,
) -> Result<(), Fault> {
    read(settings, topic, "read_committed", |record| match record {
        Ok(record) => visit(record),
        Err(unreadable) => {
            telemetry::unreadable_skipped(&unreadable.fault(topic));
            ControlFlow::Continue(())
        }
    })
}

/// Reads a topic like [`read_topic`], but includes unreadable records and records of open or
/// aborted transactions.
///
/// # Errors
/// Returns the same errors as [`read_topic`].
pub fn read_everything(
    settings: &KafkaSettings,
    topic: &str,
    visit: impl FnMut(Result<StoredRecord, UnreadableRecords>) -> ControlFlow<()>,
) -> Result<(), Fault> {
    read(settings, topic, "read_uncommitted", visit)
}

fn read(
    settings: &KafkaSettings,
    topic: &str,
    isolation: &str,
    mut visit: impl FnMut(Result<StoredRecord, UnreadableRecords>) -> ControlFlow<()>,
) -> Result<(), Fault> {
    let partitions = readable_partitions(settings, topic)?;
    let consumer: BaseConsumer = settings
        .reader_without_group()
        .set("isolation.level", isolation)
        .create()?;
    let mut open = assign_all(&consumer, topic, partitions)?;
    let mut next: BTreeMap<i32, i64> = BTreeMap::new();
    while !open.is_empty() {
        match poll(&consumer) {
            None => return Err(stuck(topic, &open)),
            // The client can report the end of a partition several times. Only the first report
            // counts.
            Some(Err(KafkaError::PartitionEOF(partition))) => drop(open.remove(&partition)),
            Some(Err(error)) if unreadable::is_unreadable(&error) => {
                let places = open
                    .iter()
                    .map(|partition| (*partition, next.get(partition).copied()));
                for records in unreadable::pass_over(&consumer, settings, isolation, topic, places)?
                {
                    next.insert(records.partition, records.last + 1);
                    if visit(Err(records)).is_break() {
                        return Ok(());
                    }
                }
            }
            Some(Err(error)) => return Err(fault_of(&error)),
            Some(Ok(message)) if !open.contains(&message.partition()) => {}
            Some(Ok(message)) => {
                next.insert(message.partition(), message.offset() + 1);
                if visit(Ok(stored(&message))).is_break() {
                    return Ok(());
                }
            }
        }
    }
    if readable_partitions(settings, topic)? != partitions {
        return Err(Fault::unavailable(format!(
            "cannot read all of topic {topic}: partitions were added during the read; read it again"
        )));
    }
    Ok(())
}

/// Waits for the next record, end of a partition or lasting error of a reader without a group.
///
/// The client also reports each failed connection, and goes on with other brokers. Such an error is
/// returned only if nothing else arrives in time.
pub(super) fn poll(consumer: &BaseConsumer) -> Option<KafkaResult<BorrowedMessage<'_>>> {
    let is_passing = |error: &KafkaError| {
        matches!(error, KafkaError::MessageConsumption(_))
            && !unreadable::is_unreadable(error)
            && fault_of(error).kind == FaultKind::Unavailable
    };
    let waiting = Stopwatch::start();
    let mut passing = None;
    while let Some(left) = REQUEST_TIMEOUT.checked_sub(waiting.elapsed()) {
        match consumer.poll(left) {
            None => {}
            Some(Err(error)) if concerns_group(&error) => {}
            Some(Err(error)) if is_passing(&error) => passing = Some(Err(error)),
            polled => return polled,
        }
    }
    passing
}

/// Returns whether an error only says that the client has no right for its group. The client looks
/// for the coordinator of the group even if it never uses the group.
pub(super) fn concerns_group(error: &KafkaError) -> bool {
    error.rdkafka_error_code() == Some(Code::GroupAuthorizationFailed)
}

/// Returns the number of partitions of a topic, after checking that each has a leader.
pub(super) fn readable_partitions(settings: &KafkaSettings, topic: &str) -> Result<usize, Fault> {
    settings.validate()?;
    let facts = super::facts_of_existing(settings, topic)?;
    match facts.leaderless {
        Some(partition) => Err(Fault::unavailable(format!(
            "cannot read partition {partition} of topic {topic}: it has no leader; check that the brokers with its replicas run"
        ))),
        None => Ok(facts.partitions),
    }
}

/// Returns the error for partitions that sent neither a record nor their end.
pub(super) fn stuck(topic: &str, open: &BTreeSet<i32>) -> Fault {
    let seconds = REQUEST_TIMEOUT.as_secs();
    let open = open
        .iter()
        .map(i32::to_string)
        .collect::<Vec<_>>()
        .join(", ");
    Fault::unavailable(format!(
        "cannot read partition {open} of topic {topic}: no record and no end for {seconds} s"
    ))
}

/// Copies a record out of the receive buffer.
pub(super) fn stored(message: &BorrowedMessage<'_>) -> StoredRecord {
    StoredRecord {
        partition: message.partition(),
        offset: message.offset(),
        timestamp: message.timestamp().to_millis().map(Timestamp::from_millis),
        key: message.key().map(Bytes::copy_from_slice),
        value: message.payload().map(Bytes::copy_from_slice),
        headers: native::headers(message),
    }
}

pub(super) fn assign_all(
    consumer: &BaseConsumer,
    topic: &str,
    partitions: usize,
) -> Result<BTreeSet<i32>, Fault> {
    let mut list = TopicPartitionList::new();
    let partitions: BTreeSet<i32> = (0..i32::try_from(partitions).unwrap_or(i32::MAX)).collect();
    for partition in &partitions {
        list.add_partition_offset(topic, *partition, Offset::Beginning)?;
    }
    consumer.assign(&list)?;
    Ok(partitions)
}
