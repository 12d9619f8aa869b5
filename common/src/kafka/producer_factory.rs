//! Creates the producers of a writer, or takes the one that the writers of a job share.

use std::sync::Arc;

use rdkafka::error::KafkaError;
use tokio::sync::mpsc;

use super::{
    KafkaSettings,
    enqueue::{DeliveryReport, MeasuredProducer, WriterContext},
    fault::TopicAccess,
    reach::BrokerReach,
    statistics::ClientMetrics,
};
use crate::Fault;

/// Configuration from which producers are created.
pub(super) struct ProducerFactory {
    pub(super) settings: KafkaSettings,
    pub(super) config: rdkafka::ClientConfig,
    pub(super) topic: String,
    pub(super) reports: mpsc::UnboundedSender<DeliveryReport>,
}

impl ProducerFactory {
    /// Returns the client that the writers of the job share, or else a new one.
    pub(super) fn build(&self) -> Result<Arc<MeasuredProducer>, Fault> {
        if !self.settings.shares_producers {
            return self.create().map(Arc::new);
        }
        let limits = ["message.max.bytes", "batch.size"].map(|name| self.config.get(name));
        let purpose = format!("records {limits:?}");
        self.settings.pooled_client(&purpose, || self.create())
    }

    fn create(&self) -> Result<MeasuredProducer, Fault> {
        let context = WriterContext {
            topic_ids: Default::default(),
            metrics: ClientMetrics::default(),
            reach: BrokerReach::of(&self.settings),
        };
        Ok(self.config.create_with_context(context)?)
    }

    pub(super) fn fault(&self, error: &KafkaError) -> Fault {
        TopicAccess::to("Write", &self.topic).fault(error)
    }
}
