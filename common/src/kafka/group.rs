//! State of a consumer group, as its coordinator reports it.

use std::{collections::BTreeMap, fmt, time::Duration};

use rdkafka::{Offset, TopicPartitionList, consumer::Consumer};

use super::{
    KafkaSettings,
    client::{BareClient, connect, serve},
    offsets::{partition_count, partition_ids},
    progress::committed,
};
use crate::Fault;

/// Timeout of the request.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);

/// State of a consumer group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupState {
    /// Whether the group waits for its members to join again. It waits for a killed member until
    /// that member's session times out.
    pub is_rebalancing: bool,
    /// Number of members.
    pub members: usize,
}

/// Returns the state of a consumer group; `None` if the broker does not know the group. Blocks.
///
/// # Errors
/// Returns an error if no broker answers.
pub fn group_state(settings: &KafkaSettings, group: &str) -> Result<Option<GroupState>, Fault> {
    let client = connect(&settings.finish(settings.client()))?;
    let groups = client.fetch_group_list(Some(group), REQUEST_TIMEOUT)?;
    let found = groups.groups().iter().find(|found| found.name() == group);
    Ok(found.map(|found| GroupState {
        is_rebalancing: found.state().contains("Rebalance"),
        members: found.members().len(),
    }))
}

/// Returns the names of all consumer groups that the client may see. Blocks.
///
/// # Errors
/// Returns an error if no broker answers.
#[doc(hidden)]
pub fn group_names(settings: &KafkaSettings) -> Result<Vec<String>, Fault> {
    let client = connect(&settings.finish(settings.client()))?;
    let groups = client.fetch_group_list(None, REQUEST_TIMEOUT)?;
    Ok(groups
        .groups()
        .iter()
        .map(|it| it.name().to_owned())
        .collect())
}

/// An offset of a group.
#[doc(hidden)]
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CommittedOffset {
    /// Offset of the next record to read.
    pub next: i64,
    /// Metadata of the commit. See [`Membership::label_offsets`](super::Membership::label_offsets).
    pub label: String,
}

/// Reads the offsets of a group as they were committed, again and again, with one client.
///
/// Unlike a [`GroupReader`](super::GroupReader), it does not wait for open transactions. A busy
/// member nearly always has one.
#[doc(hidden)]
pub struct CommitReader {
    client: BareClient,
    topic: String,
    group: String,
}

impl CommitReader {
    /// Creates the client.
    ///
    /// # Errors
    /// Returns an error if the settings are invalid.
    pub fn new(settings: &KafkaSettings, topic: &str, group: &str) -> Result<Self, Fault> {
        let mut config = settings.finish(settings.client());
        config
            .set("group.id", group)
            .set("isolation.level", "read_uncommitted");
        Ok(Self {
            client: connect(&config)?,
            topic: topic.to_owned(),
            group: group.to_owned(),
        })
    }

    /// Returns the offset of each partition that has one. Blocks.
    ///
    /// # Errors
    /// Returns an error if the topic does not exist, or no broker answers.
    pub fn offsets(&self) -> Result<BTreeMap<i32, CommittedOffset>, Fault> {
        serve(&self.client);
        let ids = partition_ids(partition_count(&self.client, &self.topic)?);
        let mut partitions = TopicPartitionList::new();
        partitions.add_partition_range(&self.topic, 0, ids.end - 1);
        let answer = committed(&self.client, &self.topic, &self.group, &partitions)?;
        let mut offsets = BTreeMap::new();
        for element in answer.elements() {
            element.error()?;
            if let Offset::Offset(next) = element.offset() {
                let label = element.metadata().to_owned();
                offsets.insert(element.partition(), CommittedOffset { next, label });
            }
        }
        Ok(offsets)
    }
}

impl fmt::Debug for CommitReader {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("CommitReader")
            .field("topic", &self.topic)
            .field("group", &self.group)
            .finish_non_exhaustive()
    }
}
