//! Progress of a consumer group in a topic.

use std::collections::BTreeMap;

use rdkafka::{
    Offset, TopicPartitionList,
    consumer::Consumer,
    error::{KafkaError, KafkaResult},
};

use super::{
    KafkaSettings,
    client::{BareClient, REQUEST_TIMEOUT, retry_request, serve_events, with_client},
    fault::TopicAccess,
    native,
    offsets::{offset_ranges, partition_count, partition_ids, partition_list},
    reader::readable_partitions,
};
use crate::{Fault, stream::GroupPosition};

/// Reads the positions of a group in a topic again and again, with one client.
#[derive(Debug)]
pub struct GroupReader {
    settings: KafkaSettings,
    topic: String,
    group: String,
}

impl GroupReader {
    /// Connects to a broker. Blocks.
    ///
    /// # Errors
    /// Returns an error if the topic does not exist, or no broker answers.
    pub fn open(settings: &KafkaSettings, topic: &str, group: &str) -> Result<Self, Fault> {
        readable_partitions(settings, topic)?;
        Ok(Self {
            settings: settings.for_job(),
            topic: topic.to_owned(),
            group: group.to_owned(),
        })
    }

    /// Returns the position of the group in each partition. Blocks.
    ///
    /// # Errors
    /// Returns an error if no broker answers.
    pub fn positions(&self) -> Result<BTreeMap<i32, GroupPosition>, Fault> {
        if self.settings.prefetch_bytes.is_some() {
            return with_client(&self.settings, &[], |client| self.list_positions(client));
        }
        let properties = [("group.id", self.group.as_str())];
        with_client(&self.settings, &properties, |client| {
            self.fetch_positions(client)
        })
    }

    /// Returns the positions with a client that serves all groups. Unlike a client of the group, it does not
    /// wait for offsets in open transactions.
    fn list_positions(&self, client: &BareClient) -> Result<BTreeMap<i32, GroupPosition>, Fault> {
        let ids = partition_ids(partition_count(client, &self.topic)?);
        let access = TopicAccess::to("Describe", &self.topic).in_group(&self.group);
        let offsets = retry_request(client, access, || {
            native::group_offsets(client.client(), &self.group, REQUEST_TIMEOUT)
                .map_err(KafkaError::AdminOp)
        })?;

        let mut positions = BTreeMap::new();
        for (id, range) in offset_ranges(client, &self.topic, ids)? {
            let committed = offsets
                .iter()
                .find(|(topic, partition, _)| *topic == self.topic && *partition == id);
            let next = committed.map_or(0, |(.., next)| *next);
            positions.insert(id, GroupPosition::of(next, &range));
        }
        Ok(positions)
    }

    /// Returns the committed offset of the group in each partition, with the partition's bounds.
    fn fetch_positions(&self, client: &BareClient) -> Result<BTreeMap<i32, GroupPosition>, Fault> {
        // The topic can have new partitions.
        let ids = partition_ids(partition_count(client, &self.topic)?);
        let response = fetch_committed(
            client,
            &self.topic,
            &self.group,
            &partition_list(&self.topic, &ids),
        )?;
        let ranges = offset_ranges(client, &self.topic, ids)?;

        let mut positions = BTreeMap::new();
        for element in response.elements() {
            let id = element.partition();
            let next = match element.offset() {
                Offset::Offset(next) => next,
                // The group has no offset here, so all deleted records count as missed.
                _ => 0,
            };
            positions.insert(id, GroupPosition::of(next, &ranges[&id]));
        }
        Ok(positions)
    }
}

/// Returns the offsets that the group of a client has committed.
pub(super) fn fetch_committed(
    client: &BareClient,
    topic: &str,
    group: &str,
    partitions: &TopicPartitionList,
) -> Result<TopicPartitionList, Fault> {
    let access = TopicAccess::to("Describe", topic).in_group(group);
    // Short at first, so that a refusal is noticed soon.
    let mut timeout = REQUEST_TIMEOUT / 16;
    retry_request(client, access, || {
        timeout = (2 * timeout).min(REQUEST_TIMEOUT);
        let response = client.committed_offsets(partitions.clone(), timeout);
        serve_events(client);
        let refusal = &client.context().group_refusal;
        response
            .and_then(check_partitions)
            .map_err(|error| refusal.get().cloned().unwrap_or(error))
    })
}

/// Fails if a response has an error for a partition, which would look as if it had no offset.
pub(super) fn check_partitions(offsets: TopicPartitionList) -> KafkaResult<TopicPartitionList> {
    for element in offsets.elements() {
        element.error()?;
    }
    Ok(offsets)
}
