//! Lists the consumer groups of a cluster with their offsets. One client sends all requests.

use std::collections::BTreeMap;

use rdkafka::{consumer::Consumer as _, error::KafkaError, types::RDKafkaErrorCode as Code};

use super::{
    KafkaSettings,
    client::{REQUEST_TIMEOUT, RETRY_PAUSE, retry_request},
    contact::{MetadataClient, metadata_client},
    fault::{TopicAccess, cannot},
    native,
};
use crate::{Fault, FaultKind, clock::Stopwatch};

/// Topic in which the brokers keep the groups. The leader of a partition coordinates its groups.
pub(super) const OFFSETS_TOPIC: &str = "__consumer_offsets";

/// Number of groups that share one timeout. librdkafka sends up to four requests to describe a group,
/// and a broker answers them one by one. A cluster can have thousands of groups.
const GROUPS_PER_REQUEST: usize = 20;

/// A consumer group, and the topics that it reads.
#[derive(Debug)]
pub struct ListedGroup {
    /// Its name.
    pub name: String,
    /// Number of its members.
    pub members: usize,
    /// The committed offsets in each topic, by partition. Members can read a topic that has none yet.
    pub topics: BTreeMap<String, BTreeMap<i32, i64>>,
}

/// Returns the groups of all brokers, without their offsets. Blocks.
///
/// # Errors
/// Returns an error if a broker does not answer, or keeps loading its groups.
pub fn list_groups(settings: &KafkaSettings) -> Result<Vec<ListedGroup>, Fault> {
    let client = metadata_client(settings)?;
    let waiting = Stopwatch::start();
    loop {
        let fault = match request_groups(&client) {
            Ok(groups) => return Ok(groups),
            Err(code) => Fault::from(KafkaError::AdminOp(code)),
        };
        if fault.kind != FaultKind::Unavailable || waiting.elapsed() >= REQUEST_TIMEOUT {
            // Only closing the client ends a request that has no response.
            settings.discard(&client);
            return Err(cannot("list the groups of each broker", &fault));
        }
        std::thread::sleep(RETRY_PAUSE);
    }
}

/// Makes one attempt to list all groups, each with the topics that its members are assigned.
fn request_groups(client: &MetadataClient) -> Result<Vec<ListedGroup>, Code> {
    // If the only replica of a partition is down, no broker reports the groups of that partition.
    // A client without permission to describe this topic gets no partitions, and cannot tell.
    if let Ok(metadata) = client.fetch_metadata(Some(OFFSETS_TOPIC), REQUEST_TIMEOUT)
        && let [topic] = metadata.topics()
        && topic
            .partitions()
            .iter()
            .any(|partition| partition.leader() < 0)
    {
        return Err(Code::CoordinatorNotAvailable);
    }

    let mut groups = Vec::new();
    let mut names = Vec::new();
    for (name, is_empty) in native::listed_groups(client.client(), REQUEST_TIMEOUT)? {
        // An empty group has no members to describe, and a cluster keeps each one for a week.
        if is_empty {
            groups.push(ListedGroup {
                name,
                members: 0,
                topics: BTreeMap::new(),
            });
        } else {
            names.push(name);
        }
    }

    let mut descriptions = Vec::new();
    for names in names.chunks(GROUPS_PER_REQUEST) {
        let names = names.iter().map(String::as_str);
        descriptions.extend(native::describe_groups(
            client.client(),
            names,
            REQUEST_TIMEOUT,
        )?);
    }

    for group in descriptions {
        // A group that is gone, or that this client may not describe, does not fail the list.
        if let Some(code) = group.error
            && !is_hidden(code)
        {
            return Err(code);
        }
        let topics = group
            .members
            .values()
            .flat_map(BTreeMap::keys)
            .map(|topic| (topic.clone(), BTreeMap::new()))
            .collect();
        groups.push(ListedGroup {
            name: group.name,
            members: group.members.len(),
            topics,
        });
    }
    groups.sort_by(|left, right| left.name.cmp(&right.name));
    Ok(groups)
}

/// Returns whether an error says that this client may not describe a group, or that the group is gone.
fn is_hidden(code: Code) -> bool {
    matches!(
        code,
        Code::GroupAuthorizationFailed | Code::GroupIdNotFound | Code::InvalidGroupId
    )
}

impl ListedGroup {
    /// Adds the offsets in all topics. A group that this client may not describe is left without
    /// topics. An error names `topic`. Blocks.
    ///
    /// # Errors
    /// Returns an error if the coordinator does not answer.
    pub fn with_offsets(mut self, settings: &KafkaSettings, topic: &str) -> Result<Self, Fault> {
        let client = metadata_client(settings)?;
        let offsets = retry_request(&client, TopicAccess::to("Describe", topic), || {
            match native::group_offsets(client.client(), &self.name, REQUEST_TIMEOUT) {
                Err(code) if is_hidden(code) => Ok(Vec::new()),
                response => response.map_err(KafkaError::AdminOp),
            }
        })
        // Only closing the client ends a request that has no response.
        .inspect_err(|_| settings.discard(&client))?;

        for (topic, partition, next) in offsets {
            self.topics
                .entry(topic)
                .or_default()
                .insert(partition, next);
        }
        Ok(self)
    }
}
