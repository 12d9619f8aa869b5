//! The partition in which the writers of geoclaim put a record.

use std::time::Duration;

use rdkafka::{ClientConfig, ClientContext, client::Client, metadata::MetadataPartition};

use super::native;
use crate::clock::Moment;

/// Time after which each writer of geoclaim that reaches its brokers uses the added partitions of
/// its topic.
pub const PARTITION_NOTICE_TIME: Duration = Duration::from_secs(10);

/// Time between two requests for the partitions of a topic.
pub(super) const PARTITION_CHECK_INTERVAL: Duration = Duration::from_secs(4);

/// Lets a client look for added partitions in the background.
pub(super) fn refresh_often(config: &mut ClientConfig) {
    let interval = PARTITION_CHECK_INTERVAL.as_millis().to_string();
    config.set("topic.metadata.refresh.interval.ms", interval);
    // Otherwise the client forgets its topics after three intervals without a response.
    config.set("metadata.max.age.ms", "900000");
}

/// Lets a producer learn of added partitions, or of a recreated topic, between two records.
///
/// The state orders the records of a key in two partitions by their timestamps. A producer that
/// learned of a partition in the background could give two such records the same millisecond.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct PartitionCheck {
    last_request: Option<Moment>,
    pub(super) partitions: Option<usize>,
    /// `None` until a broker has named one.
    pub(super) topic_id: Option<u128>,
}

impl PartitionCheck {
    /// Returns whether there was a check, even one without a response.
    pub(super) fn has_run(&self) -> bool {
        self.last_request.is_some()
    }

    pub(super) fn is_due(&self) -> bool {
        self.last_request
            .is_none_or(|last_request| last_request.elapsed() >= PARTITION_CHECK_INTERVAL)
    }

    /// Refreshes the client's metadata of a topic, and returns the new state of the check. Blocks.
    #[must_use]
    pub(super) fn repeat<C: ClientContext>(
        self,
        client: &Client<C>,
        topic: &str,
        timeout: Duration,
    ) -> Self {
        let metadata = client.fetch_metadata(Some(topic), timeout).ok();
        let mut check = Self {
            last_request: Some(Moment::now()),
            ..self
        };

        if let Some(metadata) = metadata
            && let Some(entry) = metadata.topics().first()
        {
            check.partitions = Some(entry.partitions().len());
            let mut leaders = entry.partitions().iter().map(MetadataPartition::leader);
            if let Some(leader) = leaders.find(|id| *id >= 0)
                && let Ok(id) = native::topic_id(client, leader, topic, timeout)
            {
                check.topic_id = id.or(self.topic_id);
            }
        }
        check
    }

    /// Returns whether the topic has another id than at an `earlier` check. The producer must then be
    /// replaced: librdkafka keeps the leader epochs of the deleted topic, ignores the lower ones of
    /// its successor, and so never finds the new leaders.
    pub(super) fn is_recreated_since(&self, earlier: &Self) -> bool {
        earlier.topic_id.is_some() && self.topic_id != earlier.topic_id
    }
}

/// Returns the partition that the writers of geoclaim choose for a key, among `partitions`. Java
/// producers choose the same one.
pub fn partition_of_key(key: &[u8], partitions: usize) -> i32 {
    let partitions = i32::try_from(partitions.max(1)).unwrap_or(i32::MAX);
    (murmur2(key).cast_signed() & i32::MAX) % partitions
}

/// Returns the Murmur2 hash with the seed of Kafka.
fn murmur2(key: &[u8]) -> u32 {
    const FACTOR: u32 = 0x5bd1_e995;
    let (words, rest) = key.as_chunks::<4>();
    let mut hash = 0x9747_b28c ^ key.len() as u32;
    for word in words {
        let word = u32::from_le_bytes(*word).wrapping_mul(FACTOR);
        hash = hash.wrapping_mul(FACTOR) ^ (word ^ (word >> 24)).wrapping_mul(FACTOR);
    }
    if !rest.is_empty() {
        let mut word = [0; 4];
        word[..rest.len()].copy_from_slice(rest);
        hash = (hash ^ u32::from_le_bytes(word)).wrapping_mul(FACTOR);
    }
    hash = (hash ^ (hash >> 13)).wrapping_mul(FACTOR);
    hash ^ (hash >> 15)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_has_the_partition_that_java_producers_choose() {
        // The results of Java, from the unit test in librdkafka's rdmurmur2.c.
        for (key, hash) in [
            ("kafka", 0xd067_cf64_u32),
            ("giberish123456789", 0x8f55_2b0c),
            ("1234", 0x9fc9_7b14),
            ("234", 0xe7c0_09ca),
            ("34", 0x8739_30da),
            ("4", 0x5a4b_5ca1),
            ("", 0x106e_08d9),
        ] {
            assert_eq!(murmur2(key.as_bytes()), hash, "{key}");
            let expected = ((hash & 0x7fff_ffff) % 7).cast_signed();
            assert_eq!(partition_of_key(key.as_bytes(), 7), expected, "{key}");
        }
    }
}
