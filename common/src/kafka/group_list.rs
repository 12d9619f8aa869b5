//! The consumer groups of a cluster with their offsets, from the one client for questions.

use std::collections::BTreeMap;

use bytes::Buf as _;
use rdkafka::{consumer::Consumer as _, error::KafkaError, types::RDKafkaErrorCode as Code};

use super::{
    KafkaSettings,
    client::{REQUEST_TIMEOUT, ask},
    contact::question_client,
    fault::TopicAccess,
    native,
};
use crate::Fault;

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

/// Returns the groups that the brokers list, without their offsets. Blocks.
///
/// # Errors
/// Returns an error if a broker does not answer.
pub fn list_groups(settings: &KafkaSettings) -> Result<Vec<ListedGroup>, Fault> {
    let list = question_client(settings)?.fetch_group_list(None, REQUEST_TIMEOUT)?;
    let groups = list.groups().iter().map(|group| {
        let members = group.members();
        let topics = members
            .iter()
            .filter_map(|member| subscribed_topics(member.metadata()?));
        ListedGroup {
            name: group.name().to_owned(),
            members: members.len(),
            topics: topics
                .flatten()
                .map(|topic| (topic, BTreeMap::new()))
                .collect(),
        }
    });
    Ok(groups.collect())
}

/// Decodes the start of a member's subscription, which is the same in all versions of the protocol.
fn subscribed_topics(mut metadata: &[u8]) -> Option<Vec<String>> {
    let _version = metadata.try_get_i16().ok()?;
    let mut topics = Vec::new();
    for _ in 0..metadata.try_get_i32().ok()? {
        let length = usize::from(metadata.try_get_u16().ok()?);
        topics.push(String::from_utf8_lossy(metadata.split_off(..length)?).into_owned());
    }
    Some(topics)
}

impl ListedGroup {
    /// Adds the offsets in all topics. A group that this client may not describe is left without
    /// topics. An error names `topic`. Blocks.
    ///
    /// # Errors
    /// Returns an error if the coordinator does not answer.
    pub fn with_offsets(mut self, settings: &KafkaSettings, topic: &str) -> Result<Self, Fault> {
        let client = question_client(settings)?;
        let request = || match native::group_offsets(client.client(), &self.name, REQUEST_TIMEOUT) {
            Err(Code::GroupAuthorizationFailed | Code::GroupIdNotFound | Code::InvalidGroupId) => {
                Ok(Vec::new())
            }
            answer => answer.map_err(KafkaError::AdminOp),
        };
        // An unanswered request ends only with its client.
        let offsets = ask(&client, TopicAccess::to("Describe", topic), request)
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_subscription_names_its_topics_unless_it_is_cut() {
        let metadata = b"\0\x03\0\0\0\x02\0\x04west\0\x01e";
        assert_eq!(subscribed_topics(metadata).unwrap(), ["west", "e"]);
        for length in 0..metadata.len() {
            assert_eq!(subscribed_topics(&metadata[..length]), None);
        }
    }
}
