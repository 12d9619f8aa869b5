//! Identity of a topic and the offsets that it has, from one client.

use std::{collections::BTreeMap, ops::Range, time::Duration};

use rdkafka::{
    Offset, TopicPartitionList,
    consumer::{BaseConsumer, Consumer, ConsumerContext},
    error::KafkaError,
    types::RDKafkaErrorCode as Code,
};

use super::{
    KafkaSettings,
    contact::{REQUEST_TIMEOUT, contact},
    native,
    topics::{described, missing},
};
use crate::{Fault, FaultKind, clock::Stopwatch};

/// Time for which a request is repeated while partitions have no leader, as those of a new topic.
const ELECTION: Duration = Duration::from_secs(5);

/// Identity, offsets and retention of a topic.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct TopicExtent {
    /// Id of the cluster; `None` if it has none.
    pub cluster: Option<String>,
    /// Id of the topic, which changes when the topic is recreated; `None` if the broker has none.
    pub topic_id: Option<u128>,
    /// First offset and last stable offset of each partition.
    pub offsets: BTreeMap<i32, Range<i64>>,
    /// Whether the broker deletes records neither by age nor by size. `false` if the broker does not
    /// tell this client.
    pub is_kept_forever: bool,
    /// Whether the broker compacts the topic. `false` if the broker does not tell this client.
    pub is_compacted: bool,
}

/// Returns the extent of a topic. Needs the right `Describe`, and `DescribeConfigs` for the
/// retention. Blocks.
///
/// # Errors
/// Returns an error if the topic does not exist, no broker answers, or a partition has no leader.
pub fn topic_extent(settings: &KafkaSettings, topic: &str) -> Result<TopicExtent, Fault> {
    settings.validate()?;
    let (client, mut metadata) = contact(settings, topic)?;
    let cluster = client.client().fetch_cluster_id(REQUEST_TIMEOUT);
    let waiting = Stopwatch::start();
    loop {
        let found = described(&metadata, topic)?.ok_or_else(|| missing(settings, topic))?;
        let partitions = found.partitions().iter();
        let leaders = partitions.map(|partition| (partition.id(), partition.leader()));
        match ask(&client, topic, &leaders.collect()) {
            Ok(extent) => return Ok(TopicExtent { cluster, ..extent }),
            Err(code) => {
                let fault = Fault::from(KafkaError::MetadataFetch(code));
                // The leader of a new topic can learn of it later than another broker.
                let is_new = matches!(code, Code::UnknownPartition | Code::UnknownTopicOrPartition);
                let kind = match is_new {
                    true => FaultKind::Unavailable,
                    false => fault.kind,
                };
                if kind != FaultKind::Unavailable || waiting.elapsed() > ELECTION {
                    let detail =
                        format!("cannot read the offsets of topic {topic}: {}", fault.detail);
                    return Err(Fault::new(kind, detail));
                }
            }
        }
        std::thread::sleep(Duration::from_millis(100));
        metadata = client.fetch_metadata(Some(topic), REQUEST_TIMEOUT)?;
    }
}

/// Asks the leaders of the partitions for all but the id of the cluster.
fn ask<C: ConsumerContext>(
    client: &BaseConsumer<C>,
    topic: &str,
    leaders: &BTreeMap<i32, i32>,
) -> Result<TopicExtent, Code> {
    let broker = leaders.values().min().filter(|leader| **leader >= 0);
    let broker = *broker.ok_or(Code::LeaderNotAvailable)?;
    let id = || native::topic_id(client.client(), broker, topic, REQUEST_TIMEOUT);
    let topic_id = id()?;
    let starts = offsets_at(client, topic, leaders, Offset::Beginning)?;
    let ends = offsets_at(client, topic, leaders, Offset::End)?;
    let settings = match native::topic_settings(client.client(), broker, topic, REQUEST_TIMEOUT) {
        Err(Code::TopicAuthorizationFailed | Code::UnsupportedFeature) => BTreeMap::new(),
        settings => settings?,
    };
    // The offsets must not be those of a topic that has replaced this one meanwhile.
    if id()? != topic_id {
        return Err(Code::UnknownTopicOrPartition);
    }
    let setting = |name: &str| settings.get(name).map(String::as_str);
    let is_unlimited = |limit: &str| limit.starts_with('-');
    let ranges = starts.into_iter().zip(ends);
    let ranges = ranges.map(|(start, end)| start..end.max(start));
    Ok(TopicExtent {
        cluster: None,
        topic_id,
        offsets: leaders.keys().copied().zip(ranges).collect(),
        is_kept_forever: setting("retention.ms").is_some_and(is_unlimited)
            && setting("retention.bytes").is_none_or(is_unlimited),
        is_compacted: setting("cleanup.policy").is_some_and(|policy| policy.contains("compact")),
    })
}

/// Returns the first or the last stable offset of each partition, with one request to each leader.
fn offsets_at<C: ConsumerContext>(
    client: &BaseConsumer<C>,
    topic: &str,
    leaders: &BTreeMap<i32, i32>,
    place: Offset,
) -> Result<Vec<i64>, Code> {
    let code = |error: KafkaError| error.rdkafka_error_code().unwrap_or(Code::Fail);
    let mut list = TopicPartitionList::new();
    for partition in leaders.keys() {
        // The protocol uses the numbers of these two places as special timestamps.
        list.add_partition_offset(topic, *partition, place)
            .map_err(code)?;
    }
    let found = client
        .offsets_for_times(list, REQUEST_TIMEOUT)
        .map_err(code)?;
    let offset = |partition: &i32| {
        let found = found.find_partition(topic, *partition);
        let found = found.ok_or(Code::UnknownPartition)?;
        found.error().map_err(code)?;
        match found.offset() {
            Offset::Offset(offset) => Ok(offset),
            _ => Err(Code::OffsetNotAvailable),
        }
    };
    leaders.keys().map(offset).collect()
}
