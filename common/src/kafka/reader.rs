//! Reads a whole topic without joining a consumer group or committing offsets.

use std::ops::ControlFlow;

use bytes::Bytes;
use rdkafka::{Message, message::BorrowedMessage};

use super::{
    KafkaSettings,
    client::{REQUEST_TIMEOUT, RETRY_PAUSE, connect_reader, topic_metadata},
    closing::drop_unawaited,
    contact::with_metadata,
    native,
    offsets::{offset_ranges, partition_count, partition_ids},
    scan::{OffsetScan, ScanItem, ScanStep},
    topics::topic_missing,
    unreadable::UnreadableRecords,
};
use crate::{
    Fault, Timestamp,
    clock::Stopwatch,
    stream::{LogPosition, StoredRecord},
    telemetry,
};

/// Passes each record of a topic to `visit`, up to the end that each partition has at the start.
/// Stops early when `visit` breaks. Records of one partition arrive in order.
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

/// Passes each record or unreadable batch to `visit`, up to the end that each partition has at the
/// start. `isolation` is the `isolation.level`. Blocks.
fn read(
    settings: &KafkaSettings,
    topic: &str,
    isolation: &str,
    mut visit: impl FnMut(Result<StoredRecord, UnreadableRecords>) -> ControlFlow<()>,
) -> Result<(), Fault> {
    let partitions = readable_partitions(settings, topic)?;
    let client = connect_reader(settings, isolation)?;
    let scan = OffsetScan {
        unread: offset_ranges(&client, topic, partition_ids(partitions))?,
        client: &client,
        settings,
        topic,
        isolation,
    };

    let mut is_stopped = false;
    scan.run(|item| {
        let visited = visit(match item {
            ScanItem::Record(record) => Ok(stored_record(record)),
            ScanItem::Unreadable(records, _) => Err(records),
        });
        is_stopped = visited.is_break();
        Ok(if is_stopped {
            ScanStep::Stop
        } else {
            ScanStep::Continue
        })
    })?;

    if !is_stopped && partition_count(&client, topic)? != partitions {
        return Err(Fault::unavailable(message!(
            "cannot read all of topic {topic}: partitions were added during the read; hint: read it again"
        )));
    }
    drop_unawaited(client);
    Ok(())
}

/// Returns the number of partitions of a topic, once each has a leader. Blocks.
///
/// # Errors
/// Returns an error if the topic does not exist, no broker answers, or a partition has no leader.
pub fn readable_partitions(settings: &KafkaSettings, topic: &str) -> Result<usize, Fault> {
    settings.validate()?;
    let waiting = Stopwatch::start();
    loop {
        let (count, leaderless) = with_metadata(settings, topic, |_, metadata| {
            let entry =
                topic_metadata(metadata, topic)?.ok_or_else(|| topic_missing(settings, topic))?;
            let partitions = entry.partitions();
            let leaderless = partitions.iter().find(|partition| partition.leader() < 0);
            Ok((partitions.len(), leaderless.map(|partition| partition.id())))
        })?;

        let Some(partition) = leaderless else {
            return Ok(count);
        };
        if waiting.elapsed() >= REQUEST_TIMEOUT {
            return Err(Fault::unavailable(message!(
                "cannot read partition {partition} of topic {topic}: it has no leader; hint: check that the brokers with its replicas run"
            )));
        }
        std::thread::sleep(5 * RETRY_PAUSE);
    }
}

/// Returns the position of a record that was fetched or acknowledged.
pub(super) fn position_of(message: &BorrowedMessage<'_>) -> LogPosition {
    LogPosition {
        partition: message.partition(),
        offset: message.offset(),
        timestamp: message.timestamp().to_millis().map(Timestamp::from_millis),
    }
}

/// Copies a record out of the receive buffer.
pub(super) fn stored_record(message: &BorrowedMessage<'_>) -> StoredRecord {
    let position = position_of(message);
    StoredRecord {
        partition: position.partition,
        offset: position.offset,
        timestamp: position.timestamp,
        key: message.key().map(Bytes::copy_from_slice),
        value: message.payload().map(Bytes::copy_from_slice),
        headers: native::headers(message),
    }
}
