//! Passes a record to a producer, and returns its delivery result.

use rdkafka::{
    error::KafkaError,
    message::{Header as KafkaHeader, OwnedHeaders},
    producer::{BaseRecord, DeliveryResult, ProducerContext},
};
use tokio::sync::oneshot;

use super::{polled_producer::PolledProducer, statistics::StatisticsExporter};
use crate::stream::{Header, OutgoingRecord};

/// Producer whose statistics are exported as metrics.
pub(super) type MeasuredProducer = PolledProducer<StatisticsExporter>;

impl ProducerContext for StatisticsExporter {
    type DeliveryOpaque = Box<oneshot::Sender<Result<(), KafkaError>>>;

    fn delivery(&self, result: &DeliveryResult<'_>, report: Self::DeliveryOpaque) {
        let fate = result.as_ref().map_err(|(error, _)| error.clone());
        let _ = report.send(fate.map(drop));
    }
}

/// Delivery result of a record that the client has accepted.
pub(super) enum Delivery {
    Pending(oneshot::Receiver<Result<(), KafkaError>>),
    Known(Result<(), KafkaError>),
}

impl Delivery {
    /// Waits for the result. Can be cancelled and called again.
    pub(super) async fn wait(&mut self) -> &Result<(), KafkaError> {
        if let Self::Pending(future) = self {
            *self = Self::Known(future.await.unwrap_or(Err(KafkaError::Canceled)));
        }
        match self {
            Self::Known(fate) => fate,
            Self::Pending(_) => &Err(KafkaError::Canceled),
        }
    }
}

/// Puts a record into the queue of the producer.
pub(super) fn enqueue(
    producer: &MeasuredProducer,
    topic: &str,
    record: &OutgoingRecord,
) -> Result<Delivery, KafkaError> {
    let (report, delivery) = oneshot::channel();
    let mut outgoing = BaseRecord::<[u8], [u8], _>::with_opaque_to(topic, Box::new(report));
    outgoing.key = record.key.as_deref();
    outgoing.payload = record.value.as_deref();
    if !record.headers.is_empty() {
        outgoing = outgoing.headers(outgoing_headers(&record.headers));
    }
    producer
        .send(outgoing)
        .map(|()| Delivery::Pending(delivery))
        .map_err(|(error, _)| error)
}

/// Converts the headers of a record.
fn outgoing_headers(headers: &[Header]) -> OwnedHeaders {
    let empty = OwnedHeaders::new_with_capacity(headers.len());
    headers.iter().fold(empty, |all, (key, value)| {
        all.insert(KafkaHeader {
            key,
            value: value.as_deref(),
        })
    })
}
