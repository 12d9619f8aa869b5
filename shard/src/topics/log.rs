//! A topic as a log: its identity, its offsets, and the records at given offsets.

use std::{collections::BTreeMap, ops::Range};

#[cfg(feature = "kafka")]
use geoclaim_common::kafka;
use geoclaim_common::{Digest, Fault, FaultKind};

use super::TopicPlace;

/// The only partition of a local topic.
#[cfg(feature = "gpkg")]
pub(crate) const LOCAL_PARTITION: i32 = 0;

/// What a topic has at one moment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogSpan {
    /// Identity of the topic, which changes when the topic is recreated. On Kafka, it is
    /// `CLUSTER/TOPIC_ID`, or only `CLUSTER` if the broker has no ids for topics.
    pub id: String,
    /// First offset and last stable offset of each partition.
    pub offsets: BTreeMap<i32, Range<i64>>,
    /// Whether only geoclaim deletes records. `false` without the right `DescribeConfigs`.
    pub is_kept_forever: bool,
    /// Whether the broker compacts the topic. `false` without the right `DescribeConfigs`.
    pub is_compacted: bool,
    /// Maximum size of a record batch, in bytes. `None` without the right `DescribeConfigs`.
    pub(crate) max_message_bytes: Option<usize>,
}

/// Digest of the record before an offset, for each partition. It tells a log from one that was
/// restored or truncated, and has grown to the same length again.
pub(crate) type LastRecords = BTreeMap<i32, i64>;

impl LogSpan {
    #[cfg(feature = "kafka")]
    pub(crate) fn of_extent(extent: kafka::TopicExtent) -> Self {
        Self {
            id: Self::kafka_id(extent.cluster, extent.topic_id),
            offsets: extent.offsets,
            is_kept_forever: extent.is_kept_forever,
            is_compacted: extent.is_compacted,
            max_message_bytes: extent.max_message_bytes,
        }
    }

    /// Returns the [id](Self::id) of a Kafka topic.
    #[cfg(feature = "kafka")]
    pub(crate) fn kafka_id(cluster: Option<String>, topic_id: Option<u128>) -> String {
        let cluster = cluster.unwrap_or_default();
        match topic_id {
            Some(id) => format!("{cluster}/{id:032x}"),
            None => cluster,
        }
    }

    /// Returns whether a stored id is that of this topic. An upgrade of the brokers can give an id to
    /// a topic that had only that of its cluster.
    pub fn has_id(&self, id: &str) -> bool {
        Self::is_same_id(&self.id, id)
    }

    /// Returns whether two ids can be those of one topic.
    pub(crate) fn is_same_id(one: &str, other: &str) -> bool {
        let is_cluster_of = |cluster: &str, full: &str| {
            full.rsplit_once('/')
                .is_some_and(|(prefix, _)| prefix == cluster)
        };
        one == other || is_cluster_of(other, one) || is_cluster_of(one, other)
    }

    /// Returns whether none of these offsets is beyond the end of its partition.
    pub fn reaches(&self, offsets: &BTreeMap<i32, i64>) -> bool {
        offsets.iter().all(|(id, offset)| {
            self.offsets
                .get(id)
                .is_some_and(|range| *offset <= range.end)
        })
    }

    /// Returns whether the topic has deleted records.
    pub(crate) fn is_trimmed(&self) -> bool {
        self.offsets.values().any(|range| range.start > 0)
    }

    /// Returns whether the topic has never had a record.
    pub(crate) fn is_new(&self) -> bool {
        self.offsets.values().all(|range| range.end == 0)
    }

    /// Returns the first offset of each partition.
    pub(crate) fn starts(&self) -> BTreeMap<i32, i64> {
        self.offsets
            .iter()
            .map(|(id, range)| (*id, range.start))
            .collect()
    }

    /// Returns the last stable offset of each partition.
    pub fn ends(&self) -> BTreeMap<i32, i64> {
        self.offsets
            .iter()
            .map(|(id, range)| (*id, range.end))
            .collect()
    }
}

/// Returns the first 48 bits of a digest, which any reader of JSON keeps exact.
fn shortened(digest: Digest) -> i64 {
    let [a, b, c, d, e, f, ..] = *digest.as_bytes();
    i64::from_le_bytes([a, b, c, d, e, f, 0, 0])
}

impl TopicPlace {
    /// Returns what a topic has now. Blocks.
    #[doc(hidden)]
    pub fn span(&self, topic: &str) -> Result<LogSpan, Fault> {
        self.host()?.span(topic)
    }

    /// Returns the digests of the records before these offsets, where the topic still has them. A local
    /// topic also knows the last one that it has deleted. Blocks.
    pub(crate) fn last_records(
        &self,
        topic: &str,
        span: &LogSpan,
        offsets: &BTreeMap<i32, i64>,
    ) -> Result<LastRecords, Fault> {
        let ranges: BTreeMap<_, _> = span
            .offsets
            .iter()
            .filter_map(|(id, range)| {
                let last = offsets.get(id)? - 1;
                range.contains(&last).then_some((*id, last..last + 1))
            })
            .collect();

        // The marker of a transaction has an offset, but is no record.
        let mut digests: LastRecords = ranges.keys().map(|id| (*id, 0)).collect();
        #[cfg(feature = "gpkg")]
        #[allow(
            irrefutable_let_patterns,
            reason = "without Kafka, each topic is local"
        )]
        if let Self::Local(directory) = self
            && let Some(next) = offsets.get(&LOCAL_PARTITION)
            && *next > 0
            && ranges.is_empty()
        {
            let deleted = directory.open(topic)?.deleted_digest(next - 1)?;
            digests.extend(deleted.map(|digest| (LOCAL_PARTITION, shortened(digest))));
        }

        let result = self.host()?.read_ranges(topic, &ranges, &mut |record| {
            // A tombstone has no value, so its key stands for it.
            let bytes = record.value.or(record.key).unwrap_or_default();
            digests.insert(record.partition, shortened(Digest::of(&bytes)));
            Ok(())
        });
        // The topic may have been trimmed since `span` was read.
        if let Err(fault) = &result
            && fault.kind == FaultKind::Unavailable
        {
            let now = self.span(topic)?;
            if now.starts() != span.starts() {
                return self.last_records(topic, &now, offsets);
            }
        }
        result?;
        Ok(digests)
    }

    /// Returns whether the topic reaches these offsets, and has no other records before them than the
    /// `expected` ones. Blocks.
    pub(crate) fn continues(
        &self,
        topic: &str,
        span: &LogSpan,
        offsets: &BTreeMap<i32, i64>,
        expected: &LastRecords,
    ) -> Result<bool, Fault> {
        if !span.reaches(offsets) || expected.is_empty() {
            return Ok(span.reaches(offsets));
        }
        let digests = self.last_records(topic, span, offsets)?;
        Ok(digests
            .iter()
            .all(|(id, digest)| expected.get(id).is_none_or(|known| known == digest)))
    }
}
