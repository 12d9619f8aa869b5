//! Requests for the first and the last offsets of partitions.

use std::{collections::BTreeMap, ops::Range};

use rdkafka::{
    Offset, TopicPartitionList,
    consumer::{BaseConsumer, Consumer as _, ConsumerContext},
    error::{KafkaError, KafkaResult},
    types::RDKafkaErrorCode as Code,
};

use super::{
    KafkaSettings,
    client::{REQUEST_TIMEOUT, UNCOMMITTED, ask, with_client},
    contact::contact,
    fault::TopicAccess,
};
use crate::Fault;

/// Returns the ids of the partitions of a topic that has `count` of them.
pub(super) fn partition_ids(count: usize) -> Range<i32> {
    0..i32::try_from(count).unwrap_or(i32::MAX)
}

/// Returns the first offset of a partition and the offset after its last record.
pub(super) fn watermarks<C: ConsumerContext>(
    client: &BaseConsumer<C>,
    topic: &str,
    partition: i32,
) -> Result<(i64, i64), Fault> {
    ask(client, TopicAccess::to("Describe", topic), || {
        client.fetch_watermarks(topic, partition, REQUEST_TIMEOUT)
    })
}

/// Returns the offsets that each partition has. For a client that reads only committed records, a
/// partition ends at its first open transaction.
pub(super) fn offset_ranges<C: ConsumerContext>(
    client: &BaseConsumer<C>,
    topic: &str,
    partitions: impl Iterator<Item = i32> + Clone,
) -> Result<BTreeMap<i32, Range<i64>>, Fault> {
    let starts = offsets_at(client, topic, partitions.clone(), Offset::Beginning)?;
    let ends = offsets_at(client, topic, partitions, Offset::End)?;
    let range = |(id, start): (i32, i64)| (id, start..ends[&id].max(start));
    Ok(starts.into_iter().map(range).collect())
}

/// Returns the first or the end offset of each partition, with one request to each leader.
pub(super) fn offsets_at<C: ConsumerContext>(
    client: &BaseConsumer<C>,
    topic: &str,
    partitions: impl Iterator<Item = i32> + Clone,
    place: Offset,
) -> Result<BTreeMap<i32, i64>, Fault> {
    let request = || -> KafkaResult<_> {
        let mut list = TopicPartitionList::new();
        for partition in partitions.clone() {
            // The protocol uses the numbers of these two places as special timestamps.
            list.add_partition_offset(topic, partition, place)?;
        }
        if list.count() == 0 {
            return Ok(BTreeMap::new());
        }
        let found = client.offsets_for_times(list, REQUEST_TIMEOUT)?;
        let elements = found.elements();
        let offsets = elements.iter().map(|found| {
            found.error()?;
            match found.offset() {
                Offset::Offset(offset) => Ok((found.partition(), offset)),
                _ => Err(KafkaError::MetadataFetch(Code::OffsetNotAvailable)),
            }
        });
        offsets.collect()
    };
    ask(client, TopicAccess::to("Describe", topic), request)
}

/// The transactions that are open in a topic at one moment. Readers of committed records see no
/// record behind the start of such a transaction, whoever has written it.
#[derive(Debug)]
pub struct OpenTransactions {
    settings: KafkaSettings,
    topic: String,
    /// End of each partition at that moment, with uncommitted records.
    ends: BTreeMap<i32, i64>,
}

impl OpenTransactions {
    /// Notes the transactions that are open now. Blocks.
    ///
    /// # Errors
    /// Returns an error if the topic does not exist, or no broker answers.
    pub fn now(settings: &KafkaSettings, topic: &str) -> Result<Self, Fault> {
        let settings = settings.for_job();
        let ends = with_client(&settings, &[UNCOMMITTED], |client| {
            let ids = partition_ids(partition_count(client, topic)?);
            offsets_at(client, topic, ids, Offset::End)
        })?;
        Ok(Self {
            settings,
            topic: topic.to_owned(),
            ends,
        })
    }

    /// Returns the number of records that these transactions still hide. Blocks.
    ///
    /// # Errors
    /// Returns an error if no broker answers.
    pub fn hidden_records(&self) -> Result<u64, Fault> {
        let ids = self.ends.keys().copied();
        let stable = contact(&self.settings, &self.topic, |client, _| {
            offsets_at(client, &self.topic, ids, Offset::End)
        })?;
        let hidden = stable.iter().map(|(id, stable)| self.ends[id] - stable);
        Ok(hidden.filter_map(|count| u64::try_from(count).ok()).sum())
    }
}

/// Returns the number of partitions that a topic has now.
pub(super) fn partition_count<C: ConsumerContext>(
    client: &BaseConsumer<C>,
    topic: &str,
) -> Result<usize, Fault> {
    ask(client, TopicAccess::to("Describe", topic), || {
        let metadata = client.fetch_metadata(Some(topic), REQUEST_TIMEOUT)?;
        let found = metadata
            .topics()
            .first()
            .ok_or(KafkaError::MetadataFetch(Code::UnknownTopic))?;
        match found.error() {
            Some(code) => Err(KafkaError::MetadataFetch(code.into())),
            None => Ok(found.partitions().len()),
        }
    })
}
