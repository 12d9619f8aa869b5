//! Progress of a consumer group in a topic.

use std::{collections::BTreeMap, fmt, time::Duration};

use rdkafka::{
    Offset, TopicPartitionList,
    consumer::{BaseConsumer, Consumer},
    error::KafkaResult,
    types::RDKafkaErrorCode as Code,
};

use super::{
    KafkaSettings, contact::REQUEST_TIMEOUT, reader::readable_partitions, topics::watermarks,
};
use crate::{
    Fault,
    clock::Stopwatch,
    stream::{GroupPosition, GroupProgress},
};

/// Errors of a broker that is not the coordinator of the group, or not ready to be it. A retry can
/// succeed.
const MOVING: [Code; 3] = [
    Code::NotCoordinator,
    Code::CoordinatorNotAvailable,
    Code::CoordinatorLoadInProgress,
];

/// Returns how much of a topic a group has read. Blocks.
///
/// # Errors
/// Returns an error if the topic does not exist, or no broker answers.
pub fn group_progress(
    settings: &KafkaSettings,
    topic: &str,
    group: &str,
) -> Result<GroupProgress, Fault> {
    let positions = GroupReader::open(settings, topic, group)?.positions()?;
    Ok(GroupProgress::of(positions.values()))
}

/// Reads the positions of a group in a topic again and again, with one client.
pub struct GroupReader {
    client: BaseConsumer,
    topic: String,
    /// Number of partitions at the start.
    partitions: usize,
}

impl GroupReader {
    /// Connects to a broker. Blocks.
    ///
    /// # Errors
    /// Returns an error if the topic does not exist, or no broker answers.
    pub fn open(settings: &KafkaSettings, topic: &str, group: &str) -> Result<Self, Fault> {
        let partitions = readable_partitions(settings, topic)?;
        let mut config = settings.client();
        config.set("group.id", group);
        Ok(Self {
            client: settings.finish(config).create()?,
            topic: topic.to_owned(),
            partitions,
        })
    }

    /// Returns the position of the group in each partition. Blocks.
    ///
    /// # Errors
    /// Returns an error if no broker answers.
    pub fn positions(&self) -> Result<BTreeMap<i32, GroupPosition>, Fault> {
        // The topic can have new partitions.
        let metadata = self
            .client
            .fetch_metadata(Some(&self.topic), REQUEST_TIMEOUT)?;
        let topics = metadata.topics().iter();
        let count = topics.map(|topic| topic.partitions().len()).sum();
        let last = i32::try_from(self.partitions.max(count)).unwrap_or(i32::MAX) - 1;
        let mut partitions = TopicPartitionList::new();
        partitions.add_partition_range(&self.topic, 0, last);
        let committed = committed(&self.client, &partitions)?;
        let elements = committed.elements();
        let positions = elements.iter().map(|partition| {
            let (start, end) = watermarks(&self.client, &self.topic, partition.partition())?;
            let committed = match partition.offset() {
                Offset::Offset(next) => next,
                _ => 0,
            };
            let position = GroupPosition {
                start,
                next: committed.clamp(start, end),
                end,
                missed: (start - committed).max(0),
            };
            Ok((partition.partition(), position))
        });
        positions.collect()
    }
}

impl fmt::Debug for GroupReader {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("GroupReader")
            .field("topic", &self.topic)
            .finish_non_exhaustive()
    }
}

/// Returns the committed offsets. Tries again while the group gets a new coordinator.
pub(super) fn committed<C: rdkafka::consumer::ConsumerContext>(
    client: &BaseConsumer<C>,
    partitions: &TopicPartitionList,
) -> Result<TopicPartitionList, Fault> {
    while_moving(|| client.committed_offsets(partitions.clone(), REQUEST_TIMEOUT))
}

/// Repeats a request while the group gets a new coordinator.
pub(super) fn while_moving<T>(ask: impl Fn() -> KafkaResult<T>) -> Result<T, Fault> {
    let waiting = Stopwatch::start();
    loop {
        match ask() {
            Err(error)
                if error
                    .rdkafka_error_code()
                    .is_some_and(|code| MOVING.contains(&code))
                    && waiting.elapsed() < REQUEST_TIMEOUT =>
            {
                std::thread::sleep(Duration::from_millis(100));
            }
            found => return found.map_err(Fault::from),
        }
    }
}
