//! Identity of a topic and the offsets that it has, from one client.

use std::{collections::BTreeMap, ops::Range};

use rdkafka::{
    consumer::{BaseConsumer, Consumer, ConsumerContext},
    metadata::Metadata,
};

use super::{
    KafkaSettings,
    client::{REQUEST_TIMEOUT, topic_metadata},
    contact::with_metadata,
    native,
    offsets::{offset_ranges, partition_ids},
    topics::{request_in_turn, topic_missing, topic_settings},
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

/// Reads the id and the offsets of a topic, and its settings if `with_settings` is set. Starts
/// again if the topic is recreated meanwhile. Blocks.
fn read_extent(
    settings: &KafkaSettings,
    topic: &str,
    with_settings: bool,
) -> Result<TopicExtent, Fault> {
    settings.validate()?;

    let waiting = Stopwatch::start();
    while waiting.elapsed() < REQUEST_TIMEOUT {
        let extent = with_metadata(settings, topic, |client, metadata| {
            let entry =
                topic_metadata(metadata, topic)?.ok_or_else(|| topic_missing(settings, topic))?;
            let topic_id = id_of(client, metadata, topic)?;
            let offsets = offset_ranges(client, topic, partition_ids(entry.partitions().len()))?;
            let config = if with_settings {
                topic_settings(client, metadata, topic)?.all
            } else {
                BTreeMap::new()
            };

            // The offsets must not be those of a topic that has replaced this one meanwhile.
            if id_of(client, metadata, topic)? != topic_id {
                return Ok(None);
            }
            Ok(Some(TopicExtent {
                cluster: client.client().fetch_cluster_id(REQUEST_TIMEOUT),
                topic_id,
                offsets,
                is_kept_forever: is_kept_forever(&config),
                is_compacted: config
                    .get("cleanup.policy")
                    .is_some_and(|policy| policy.contains("compact")),
                max_message_bytes: config
                    .get("max.message.bytes")
                    .and_then(|bytes| bytes.parse().ok()),
            }))
        })?;
        if let Some(extent) = extent {
            return Ok(extent);
        }
    }

    Err(Fault::unavailable(message!(
        "cannot read the offsets of topic {topic}: it was recreated meanwhile; hint: try again"
    )))
}

/// Returns whether the settings of a topic limit neither the age nor the size of its records.
fn is_kept_forever(config: &BTreeMap<String, String>) -> bool {
    // A negative limit means no limit.
    config
        .get("retention.ms")
        .is_some_and(|limit| limit.starts_with('-'))
        && config
            .get("retention.bytes")
            .is_none_or(|limit| limit.starts_with('-'))
}

/// Id of a topic, and its number of partitions.
pub(super) type TopicLayout = (Option<u128>, usize);

/// Returns the layout that a topic has now. Blocks.
///
/// # Errors
/// Returns an error if no broker answers.
pub fn layout_of(settings: &KafkaSettings, topic: &str) -> Result<TopicLayout, Fault> {
    with_metadata(settings, topic, |client, metadata| {
        let partitions =
            topic_metadata(metadata, topic)?.map_or(0, |entry| entry.partitions().len());
        Ok((id_of(client, metadata, topic)?, partitions))
    })
}

/// Returns the id of a topic; `None` if the broker has no ids for topics.
fn id_of<C: ConsumerContext>(
    client: &BaseConsumer<C>,
    metadata: &Metadata,
    topic: &str,
) -> Result<Option<u128>, Fault> {
    request_in_turn(client, metadata, topic, |broker, timeout| {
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
            ids: id.into_iter().collect(),
            topic: topic.to_owned(),
            settings,
        })
    }

    /// Returns the newest id of the topic; `None` if the broker has no ids for topics.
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
        if let Some(id) = id
            && !self.ids.contains(&id)
        {
            self.ids.push(id);
            return Ok(true);
        }
        Ok(false)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn records_are_kept_forever_only_without_a_limit_of_age_or_size() {
        let cases: [(&[(&str, &str)], bool); 5] = [
            (&[], false),
            (&[("retention.ms", "-1")], true),
            (&[("retention.ms", "-1"), ("retention.bytes", "-1")], true),
            (
                &[("retention.ms", "-1"), ("retention.bytes", "1000")],
                false,
            ),
            (
                &[("retention.ms", "1000"), ("retention.bytes", "-1")],
                false,
            ),
        ];
        for (settings, expected) in cases {
            let config = settings
                .iter()
                .map(|&(name, value)| (name.to_owned(), value.to_owned()))
                .collect();
            assert_eq!(is_kept_forever(&config), expected, "{settings:?}");
        }
    }
}
