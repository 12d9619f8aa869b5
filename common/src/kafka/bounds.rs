//! First and last offsets of a topic's partitions, and the age of their first records.

use std::collections::BTreeMap;

use rdkafka::Message as _;

use super::{
    KafkaSettings,
    client::connect_reader,
    closing::drop_unawaited,
    offsets::{offset_ranges, partition_ids},
    reader::readable_partitions,
    scan::{OffsetScan, ScanItem, ScanStep},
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
    let isolation = "read_uncommitted";
    let client = connect_reader(settings, isolation)?;
    let unread = offset_ranges(&client, topic, partition_ids(partitions))?;

    let mut all_bounds = BTreeMap::<i32, PartitionBounds>::new();
    for (partition, range) in &unread {
        let bounds = all_bounds.entry(*partition).or_default();
        bounds.start = range.start;
        bounds.end = range.end;
    }

    let scan = OffsetScan {
        client: &client,
        settings,
        topic,
        isolation,
        unread,
    };
    scan.run(|item| {
        // The first readable record gives the time.
        let ScanItem::Record(record) = item else {
            return Ok(ScanStep::Continue);
        };
        let bounds = all_bounds.entry(record.partition()).or_default();
        bounds.earliest = record.timestamp().to_millis().map(Timestamp::from_millis);
        bounds.has_records = true;
        Ok(ScanStep::LeavePartition)
    })?;
    drop_unawaited(client);
    Ok(all_bounds)
}
