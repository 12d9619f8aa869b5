//! State of a consumer group, as its coordinator reports it.

use std::{collections::BTreeMap, time::Duration};

use rdkafka::{Offset, consumer::Consumer};

use super::{
    KafkaSettings,
    client::{BareClient, UNCOMMITTED, with_client},
    contact::metadata_client,
    offsets::{partition_count, partition_ids, partition_list},
    progress::fetch_committed,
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
    let client = metadata_client(settings)?;
    let groups = client
        .fetch_group_list(Some(group), REQUEST_TIMEOUT)
        .inspect_err(|_| settings.discard(&client))?;
    let info = groups.groups().iter().find(|info| info.name() == group);
    Ok(info.map(|info| GroupState {
        is_rebalancing: info.state().contains("Rebalance"),
        members: info.members().len(),
    }))
}

/// An offset of a group.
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
#[derive(Debug)]
pub struct CommitReader {
    settings: KafkaSettings,
    topic: String,
    group: String,
}

impl CommitReader {
    /// Creates the reader, without a request.
    ///
    /// # Errors
    /// Returns an error if the settings are invalid.
    pub fn new(settings: &KafkaSettings, topic: &str, group: &str) -> Result<Self, Fault> {
        settings.validate()?;
        Ok(Self {
            settings: settings.for_job(),
            topic: topic.to_owned(),
            group: group.to_owned(),
        })
    }

    /// Returns the offset of each partition that has one. Blocks.
    ///
    /// # Errors
    /// Returns an error if the topic does not exist, or no broker answers.
    pub fn offsets(&self) -> Result<BTreeMap<i32, CommittedOffset>, Fault> {
        let properties = [("group.id", self.group.as_str()), UNCOMMITTED];
        with_client(&self.settings, &properties, |client| {
            self.fetch_offsets(client)
        })
    }

    fn fetch_offsets(&self, client: &BareClient) -> Result<BTreeMap<i32, CommittedOffset>, Fault> {
        let ids = partition_ids(partition_count(client, &self.topic)?);
        let response = fetch_committed(
            client,
            &self.topic,
            &self.group,
            &partition_list(&self.topic, &ids),
        )?;

        let mut offsets = BTreeMap::new();
        for element in response.elements() {
            if let Offset::Offset(next) = element.offset() {
                let label = element.metadata().to_owned();
                offsets.insert(element.partition(), CommittedOffset { next, label });
            }
        }
        Ok(offsets)
    }
}
