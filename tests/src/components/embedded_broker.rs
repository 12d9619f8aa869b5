//! In-process broker: librdkafka's test cluster, which uses the real Kafka protocol.

use geoclaim_common::kafka::KafkaSettings;
use rdkafka::{error::KafkaResult, mocking::MockCluster, producer::DefaultProducerContext};

/// In-process cluster of one broker. Stops when dropped. Keeps all
/// data in memory, about 5 MB for each partition.
pub struct EmbeddedBroker {
    cluster: MockCluster<'static, DefaultProducerContext>,
}

impl EmbeddedBroker {
    /// Starts the broker on a free loopback port.
    ///
    /// # Errors
    /// Returns an error if the cluster cannot start.
    pub fn start() -> KafkaResult<Self> {
        MockCluster::new(1).map(|cluster| Self { cluster })
    }

    /// Creates a topic.
    ///
    /// # Errors
    /// Returns an error if the topic exists or the name is invalid.
    pub fn create_topic(&self, name: &str, partitions: i32) -> KafkaResult<()> {
        self.cluster.create_topic(name, partitions, 1)
    }

    /// Returns settings that connect to this broker.
    pub fn settings(&self) -> KafkaSettings {
        KafkaSettings::new(self.cluster.bootstrap_servers())
    }
}

impl std::fmt::Debug for EmbeddedBroker {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "EmbeddedBroker({})", self.cluster.bootstrap_servers())
    }
}
