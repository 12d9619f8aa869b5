//! A topic as a log: its identity, its offsets, and the records at given offsets.

use std::{collections::BTreeMap, ops::Range};

#[cfg(feature = "kafka")]
use geoclaim_common::kafka;
use geoclaim_common::{Fault, Timestamp, stream::StoredRecord};

use super::TopicPlace;

/// The only partition of a local topic.
#[cfg(feature = "gpkg")]
pub(crate) const LOCAL_PARTITION: i32 = 0;

/// What a topic has at one moment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct LogSpan {
    /// Identity of the topic, which changes when the topic is recreated. On Kafka, it is
    /// `CLUSTER/TOPIC_ID`, or only `CLUSTER` if the broker has no ids for topics.
    pub(crate) id: String,
    /// First offset and last stable offset of each partition.
    pub(crate) offsets: BTreeMap<i32, Range<i64>>,
    /// Whether only geoclaim deletes records. `false` without the right `DescribeConfigs`.
    pub(crate) is_kept_forever: bool,
    /// Whether the broker compacts the topic. `false` without the right `DescribeConfigs`.
    pub(crate) is_compacted: bool,
}

impl LogSpan {
    /// Returns whether the topic has deleted records.
    pub(crate) fn is_trimmed(&self) -> bool {
        self.offsets.values().any(|range| range.start > 0)
    }

    /// Returns the first offset of each partition.
    pub(crate) fn starts(&self) -> BTreeMap<i32, i64> {
        let ranges = self.offsets.iter();
        ranges.map(|(id, range)| (*id, range.start)).collect()
    }

    /// Returns the last stable offset of each partition.
    pub(crate) fn ends(&self) -> BTreeMap<i32, i64> {
        let ranges = self.offsets.iter();
        ranges.map(|(id, range)| (*id, range.end)).collect()
    }
}

impl TopicPlace {
    /// Returns what a topic has now. Blocks.
    pub(crate) fn span(&self, topic: &str) -> Result<LogSpan, Fault> {
        match self {
            #[cfg(feature = "kafka")]
            Self::Kafka(kafka) => {
                let extent = kafka::topic_extent(kafka, topic)?;
                let cluster = extent.cluster.unwrap_or_default();
                Ok(LogSpan {
                    id: match extent.topic_id {
                        Some(id) => format!("{cluster}/{id:032x}"),
                        None => cluster,
                    },
                    offsets: extent.offsets,
                    is_kept_forever: extent.is_kept_forever,
                    is_compacted: extent.is_compacted,
                })
            }
            #[cfg(feature = "gpkg")]
            Self::Local(directory) => {
                let (id, offsets) = directory.open(topic)?.extent()?;
                Ok(LogSpan {
                    id,
                    offsets: [(LOCAL_PARTITION, offsets)].into(),
                    is_kept_forever: true,
                    is_compacted: false,
                })
            }
        }
    }

    /// Passes the committed records in these ranges to `visit`, each partition in order. Returns
    /// `false` if it has skipped an unreadable batch. If the topic lacks offsets of a range, the
    /// fault is of the kind `Unavailable`. Blocks.
    pub(crate) fn read_ranges(
        &self,
        topic: &str,
        ranges: &BTreeMap<i32, Range<i64>>,
        visit: &mut dyn FnMut(StoredRecord) -> Result<(), Fault>,
    ) -> Result<bool, Fault> {
        match self {
            #[cfg(feature = "kafka")]
            Self::Kafka(kafka) => kafka::read_ranges(kafka, topic, ranges, visit),
            #[cfg(feature = "gpkg")]
            Self::Local(directory) => {
                if let Some(range) = ranges.get(&LOCAL_PARTITION).filter(|of| !of.is_empty()) {
                    directory.open(topic)?.read_range(range.clone(), visit)?;
                }
                Ok(true)
            }
        }
    }

    /// Sets the offsets of a group that has no members. Blocks.
    pub(crate) fn commit(
        &self,
        topic: &str,
        group: &str,
        offsets: &BTreeMap<i32, i64>,
    ) -> Result<(), Fault> {
        match self {
            #[cfg(feature = "kafka")]
            Self::Kafka(kafka) => kafka::commit_offsets(kafka, topic, group, offsets),
            #[cfg(feature = "gpkg")]
            Self::Local(directory) => match offsets.get(&LOCAL_PARTITION) {
                Some(next) => directory.open(topic)?.group(group).commit(*next),
                None => Ok(()),
            },
        }
    }

    /// Returns the time of the oldest record; `None` if no record has one. Blocks.
    pub(crate) fn earliest(&self, topic: &str) -> Result<Option<Timestamp>, Fault> {
        match self {
            #[cfg(feature = "kafka")]
            Self::Kafka(kafka) => {
                let partitions = kafka::bounds(kafka, topic)?.into_values();
                Ok(partitions.filter_map(|bounds| bounds.earliest).min())
            }
            #[cfg(feature = "gpkg")]
            Self::Local(directory) => directory.open(topic)?.earliest(),
        }
    }
}
