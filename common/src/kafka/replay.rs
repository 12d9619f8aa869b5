//! Start offsets for a consumer group that replays a topic.

use std::collections::{BTreeMap, BTreeSet};

use rdkafka::{
    Offset, TopicPartitionList,
    consumer::{BaseConsumer, CommitMode, Consumer},
};

use super::{
    KafkaSettings, contact::REQUEST_TIMEOUT, progress::while_moving, reader::readable_partitions,
    topics::watermarks,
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
    let all: BTreeSet<i32> = (0..i32::try_from(partitions).unwrap_or(i32::MAX)).collect();
    let client = client_of(settings, group)?;
    let mut bounds = BTreeMap::new();
    for partition in &all {
        let found = watermarks(&client, topic, *partition)?;
        bounds.insert(*partition, found);
    }
    let begin = match from {
        ReplayFrom::Start => bounds
            .iter()
            .map(|(partition, (start, _))| (*partition, *start))
            .collect(),
        ReplayFrom::Time(time) => at_time(&client, topic, *time, &bounds)?,
        ReplayFrom::Offsets(offsets) => at_offsets(topic, offsets, &bounds)?,
    };
    commit(&client, topic, &begin)?;
    Ok(begin)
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
    match offsets.is_empty() {
        true => Ok(()),
        false => commit(&client_of(settings, group)?, topic, offsets),
    }
}

fn client_of(settings: &KafkaSettings, group: &str) -> Result<BaseConsumer, Fault> {
    let mut config = settings.client();
    config
        .set("group.id", group)
        .set("enable.auto.commit", "false");
    Ok(settings.finish(config).create()?)
}

fn commit(client: &BaseConsumer, topic: &str, offsets: &BTreeMap<i32, i64>) -> Result<(), Fault> {
    let mut list = TopicPartitionList::new();
    for (partition, offset) in offsets {
        list.add_partition_offset(topic, *partition, Offset::Offset(*offset))?;
    }
    while_moving(|| client.commit(&list, CommitMode::Sync))
}

type Watermarks = BTreeMap<i32, (i64, i64)>;

pub(super) fn at_time(
    client: &BaseConsumer,
    topic: &str,
    time: Timestamp,
    bounds: &Watermarks,
) -> Result<BTreeMap<i32, i64>, Fault> {
    let mut list = TopicPartitionList::new();
    for partition in bounds.keys() {
        list.add_partition_offset(topic, *partition, Offset::Offset(time.as_millis()))?;
    }
    let found = client.offsets_for_times(list, REQUEST_TIMEOUT)?;
    // A partition with an error has no offset either.
    found.elements().iter().try_for_each(|of| of.error())?;
    let begin = |(partition, (_, end)): (&i32, &(i64, i64))| {
        let offset = match found
            .find_partition(topic, *partition)
            .map(|found| found.offset())
        {
            Some(Offset::Offset(offset)) => offset,
            // No record has this timestamp or a later one: start at the end.
            _ => *end,
        };
        (*partition, offset)
    };
    Ok(bounds.iter().map(begin).collect())
}

fn at_offsets(
    topic: &str,
    offsets: &BTreeMap<i32, i64>,
    bounds: &Watermarks,
) -> Result<BTreeMap<i32, i64>, Fault> {
    for (partition, offset) in offsets {
        let Some((start, end)) = bounds.get(partition) else {
            let count = bounds.len();
            return Err(Fault::configuration(format!(
                "cannot replay topic {topic}: it has no partition {partition}; its {count} partitions are numbered from 0"
            )));
        };
        if !(start..=end).contains(&offset) {
            let what = format!("cannot replay partition {partition} of topic {topic}");
            return Err(Fault::configuration(format!(
                "{what} from offset {offset}: it has offsets {start} to {end}"
            )));
        }
    }
    // A partition that is not listed starts at its end, so its existing records are not read.
    Ok(bounds
        .iter()
        .map(|(partition, (_, end))| (*partition, offsets.get(partition).copied().unwrap_or(*end)))
        .collect())
}
