//! Reads the timestamps of single records in many topics at once, with one client.

use std::collections::{BTreeMap, BTreeSet};

use rdkafka::{Offset, TopicPartitionList, consumer::Consumer as _};

use super::{
    KafkaSettings,
    client::{REQUEST_TIMEOUT, connect},
    closing::drop_unawaited,
    native,
};
use crate::{Fault, Timestamp};

/// A topic, a partition and an offset.
type TopicOffset = (String, i32, i64);

/// Returns the timestamp of the first committed record at or after each place. Leaves out a place
/// that has no such record, or whose record this client cannot read. Blocks.
///
/// # Errors
/// Returns an error if the client refuses the settings.
pub fn record_times(
    settings: &KafkaSettings,
    places: impl Iterator<Item = TopicOffset>,
) -> Result<BTreeMap<TopicOffset, Timestamp>, Fault> {
    let mut pending = BTreeMap::<_, BTreeSet<i64>>::new();
    for (topic, partition, offset) in places {
        pending
            .entry((topic, partition))
            .or_default()
            .insert(offset);
    }
    let mut times = BTreeMap::new();
    if pending.is_empty() {
        return Ok(times);
    }

    // A broker still sends a batch that is larger than a fetch.
    let client = connect(
        settings,
        settings
            .reader_without_group()
            .set("fetch.message.max.bytes", "16384")
            .set("fetch.wait.max.ms", "10"),
    )?;
    let mut starts = TopicPartitionList::new();
    for ((topic, partition), offsets) in &pending {
        let first = offsets.first().copied().unwrap_or(0);
        starts.add_partition_offset(topic, *partition, Offset::Offset(first))?;
    }
    client.assign(&starts)?;

    // Each partition is read at its lowest pending offset, and then seeks to the next one.
    while !pending.is_empty()
        && let Some((partition, time)) = native::poll_time(&client, REQUEST_TIMEOUT)
    {
        let Some(mut offsets) = pending.remove(&partition) else {
            continue;
        };
        let (topic, id) = &partition;
        if let Some((offset, time)) = offsets.pop_first().zip(time) {
            times.insert((topic.clone(), *id, offset), time);
            if let Some(next) = offsets.first() {
                client.seek(topic, *id, Offset::Offset(*next), REQUEST_TIMEOUT)?;
                pending.insert(partition, offsets);
                continue;
            }
        }

        // The partition has no further offset to read, or has sent its end or an error.
        let mut ended = TopicPartitionList::new();
        ended.add_partition(topic, *id);
        client.pause(&ended)?;
    }
    drop_unawaited(client);
    Ok(times)
}
