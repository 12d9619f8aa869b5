//! Identity of a topic and the offsets that it has, from one client.

use std::{collections::BTreeMap, ops::Range};

use rdkafka::{
    consumer::{BaseConsumer, Consumer, ConsumerContext},
    metadata::Metadata,
};

use super::{
    KafkaSettings,
    client::{REQUEST_TIMEOUT, described},
    contact::contact,
    native,
    offsets::{offset_ranges, partition_ids},
    topics::{ask_in_turn, missing, topic_settings},
};
use crate::{Fault, clock::Stopwatch};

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
    /// Maximum size of a record batch, in bytes. `None` if the broker does not tell this client.
    #[doc(hidden)]
    pub max_message_bytes: Option<usize>,
}

/// Returns the extent of a topic. Needs the right `Describe`, and `DescribeConfigs` for the
/// retention. Blocks.
///
/// # Errors
/// Returns an error if the topic does not exist, no broker answers, or a partition has no leader.
pub fn topic_extent(settings: &KafkaSettings, topic: &str) -> Result<TopicExtent, Fault> {
    read_extent(settings, topic, true)
}

/// Returns the extent as if the broker did not tell the settings of the topic, which are most of
/// the bytes of [`topic_extent`]. Blocks.
///
/// # Errors
/// As [`topic_extent`].
pub fn extent_without_settings(
    settings: &KafkaSettings,
    topic: &str,
) -> Result<TopicExtent, Fault> {
    read_extent(settings, topic, false)
}

fn read_extent(
    settings: &KafkaSettings,
    topic: &str,
    with_settings: bool,
) -> Result<TopicExtent, Fault> {
    settings.validate()?;
    let waiting = Stopwatch::start();
    while waiting.elapsed() < REQUEST_TIMEOUT {
        let extent = contact(settings, topic, |client, metadata| {
            let found = described(metadata, topic)?.ok_or_else(|| missing(settings, topic))?;
            let topic_id = id_of(client, metadata, topic)?;
            let offsets = offset_ranges(client, topic, partition_ids(found.partitions().len()))?;
            let settings = with_settings.then(|| topic_settings(client, metadata, topic));
            let settings = settings.transpose()?.unwrap_or_default().all;
            // The offsets must not be those of a topic that has replaced this one meanwhile.
            if id_of(client, metadata, topic)? != topic_id {
                return Ok(None);
            }
            let setting = |name: &str| settings.get(name).map(String::as_str);
            let is_unlimited = |limit: &str| limit.starts_with('-');
            Ok(Some(TopicExtent {
                cluster: client.client().fetch_cluster_id(REQUEST_TIMEOUT),
                topic_id,
                offsets,
                is_kept_forever: setting("retention.ms").is_some_and(is_unlimited)
                    && setting("retention.bytes").is_none_or(is_unlimited),
                is_compacted: setting("cleanup.policy")
                    .is_some_and(|policy| policy.contains("compact")),
                max_message_bytes: setting("max.message.bytes").and_then(|it| it.parse().ok()),
            }))
        })?;
        if let Some(extent) = extent {
            return Ok(extent);
        }
    }
    Err(Fault::unavailable(format!(
        "cannot read the offsets of topic {topic}: it was recreated meanwhile; hint: try again"
    )))
}

/// Id of a topic, and its number of partitions.
pub(super) type TopicLayout = (Option<u128>, usize);

/// Returns the layout that a topic has now. Blocks.
///
/// # Errors
/// Returns an error if no broker answers.
pub fn layout_of(settings: &KafkaSettings, topic: &str) -> Result<TopicLayout, Fault> {
    contact(settings, topic, |client, metadata| {
        let partitions = described(metadata, topic)?.map_or(0, |found| found.partitions().len());
        Ok((id_of(client, metadata, topic)?, partitions))
    })
}

/// Returns the id of a topic; `None` if the broker has no ids for topics.
fn id_of<C: ConsumerContext>(
    client: &BaseConsumer<C>,
    metadata: &Metadata,
    topic: &str,
) -> Result<Option<u128>, Fault> {
    ask_in_turn(client, metadata, topic, |broker, timeout| {
        native::topic_id(client.client(), broker, topic, timeout)
    })
}

/// Notices that a topic was deleted and created again. A reader would keep its offsets in the new
/// topic, and skip its first records.
#[derive(Debug)]
pub struct RecreationWatch {
    settings: KafkaSettings,
    topic: String,
    /// All ids so far, because a broker can still report an earlier one.
    ids: Vec<u128>,
}

impl RecreationWatch {
    /// Begins with the topic as it is now. Blocks.
    ///
    /// # Errors
    /// Returns an error if the topic does not exist, or no broker answers.
    pub fn open(settings: &KafkaSettings, topic: &str) -> Result<Self, Fault> {
        let settings = settings.for_job();
        let (id, _) = layout_of(&settings, topic)?;
        Ok(Self {
            ids: Vec::from_iter(id),
            topic: topic.to_owned(),
            settings,
        })
    }

    /// Returns the newest id of the topic; `None` if the broker has no ids for topics.
    #[doc(hidden)]
    pub fn id(&self) -> Option<u128> {
        self.ids.last().copied()
    }

    /// Returns whether the topic was recreated since the last call. Blocks.
    ///
    /// # Errors
    /// As [`Self::open`].
    pub fn is_recreated(&mut self) -> Result<bool, Fault> {
        if self.ids.is_empty() {
            return Ok(false);
        }
        let (id, _) = layout_of(&self.settings, &self.topic)?;
        let new = id.filter(|id| !self.ids.contains(id));
        self.ids.extend(new);
        Ok(new.is_some())
    }
}
