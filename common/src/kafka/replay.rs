//! Start offsets for a consumer group that replays a topic.

use std::{collections::BTreeMap, ops::Range};

use rdkafka::{
    Offset, TopicPartitionList,
    consumer::{CommitMode, Consumer},
};

use super::{
    KafkaSettings,
    client::{BareClient, REQUEST_TIMEOUT, connect, retry_request},
    fault::TopicAccess,
    offsets::{offset_in, offset_list, offset_ranges, partition_ids},
    progress::{check_partitions, fetch_committed},
    reader::readable_partitions,
};
use crate::{Fault, Timestamp, stream::ReplayFrom};

/// Commits the start offsets of a group that has no members yet. Returns the offset of each
/// partition. Blocks.
///
/// # Errors
/// [`crate::FaultKind::Configuration`]: a partition does not exist, or an offset is outside its
/// partition.
pub fn begin_at(
    settings: &KafkaSettings,
    topic: &str,
    group: &str,
    from: &ReplayFrom,
) -> Result<BTreeMap<i32, i64>, Fault> {
    let partitions = readable_partitions(settings, topic)?;
    let client = client_of(settings, group)?;
    let bounds = offset_ranges(&client, topic, partition_ids(partitions))?;

    let starts = match from {
        ReplayFrom::Start => bounds
            .iter()
            .map(|(partition, range)| (*partition, range.start))
            .collect(),
        ReplayFrom::Time(time) => at_time(&client, topic, *time, &bounds)?,
        ReplayFrom::Offsets(offsets) => at_offsets(topic, offsets, &bounds)?,
    };
    commit(&client, topic, group, &starts)?;
    Ok(starts)
}

/// Sets the offsets of a group that has no members. Blocks.
///
/// # Errors
/// Returns an error if the group has members, or no broker answers.
pub fn commit_offsets(
    settings: &KafkaSettings,
    topic: &str,
    group: &str,
    offsets: &BTreeMap<i32, i64>,
) -> Result<(), Fault> {
    settings.validate()?;
    if offsets.is_empty() {
        return Ok(());
    }
    commit(&client_of(settings, group)?, topic, group, offsets)
}

fn client_of(settings: &KafkaSettings, group: &str) -> Result<BareClient, Fault> {
    let mut config = settings.client();
    config
        .set("group.id", group)
        .set("enable.auto.commit", "false");
    connect(settings, &settings.finish(config))
}

fn commit(
    client: &BareClient,
    topic: &str,
    group: &str,
    offsets: &BTreeMap<i32, i64>,
) -> Result<(), Fault> {
    let list = offset_list(topic, offsets)?;
    // A commit would wait long for a coordinator that the broker refuses to name. This request
    // fails early in that case.
    fetch_committed(client, topic, group, &list)?;
    let access = TopicAccess::to("Read", topic).in_group(group);
    let reach = &client.context().reach;
    retry_request(client, access, || {
        reach.keep_brokers_during(client.client(), || client.commit(&list, CommitMode::Sync))
    })
}

type Watermarks = BTreeMap<i32, Range<i64>>;

/// Returns the offset of the first record at or after `time` in each partition of `bounds`.
pub(super) fn at_time(
    client: &BareClient,
    topic: &str,
    time: Timestamp,
    bounds: &Watermarks,
) -> Result<BTreeMap<i32, i64>, Fault> {
    let mut list = TopicPartitionList::new();
    for partition in bounds.keys() {
        list.add_partition_offset(topic, *partition, Offset::Offset(time.as_millis()))?;
    }
    let response = retry_request(client, TopicAccess::to("Describe", topic), || {
        check_partitions(client.offsets_for_times(list.clone(), REQUEST_TIMEOUT)?)
    })?;

    let offsets = bounds.iter().map(|(&partition, range)| {
        // If no record has this timestamp or a later one, start at the end.
        let offset = offset_in(&response, topic, partition).unwrap_or(range.end);
        (partition, offset)
    });
    Ok(offsets.collect())
}

/// Checks the offsets of the caller, and returns the start of each partition of `bounds`.
fn at_offsets(
    topic: &str,
    offsets: &BTreeMap<i32, i64>,
    bounds: &Watermarks,
) -> Result<BTreeMap<i32, i64>, Fault> {
    for (partition, offset) in offsets {
        let Some(Range { start, end }) = bounds.get(partition) else {
            let count = bounds.len();
            return Err(Fault::configuration(message!(
                "cannot replay topic {topic}: it has no partition {partition}; its {count} partitions are numbered from 0"
            )));
        };
        if !(start..=end).contains(&offset) {
            let what = format!("cannot replay partition {partition} of topic {topic}");
            return Err(Fault::configuration(message!(
                "{what} from offset {offset}: it has offsets {start} to {end}"
            )));
        }
    }

    // A partition that is not listed starts at its end, so its existing records are not read.
    Ok(bounds
        .iter()
        .map(|(partition, Range { end, .. })| {
            (*partition, offsets.get(partition).copied().unwrap_or(*end))
        })
        .collect())
}
