//! Passes a numbered record to a producer, which reports its delivery under that number.

use std::collections::HashMap;

use parking_lot::Mutex;
use rdkafka::{
    ClientContext, Statistics,
    error::KafkaError,
    message::{Header as KafkaHeader, OwnedHeaders},
    producer::{BaseRecord, DeliveryResult, ProducerContext},
};
use tokio::sync::mpsc;

use super::{
    iam::signs_tokens,
    polled_producer::PolledProducer,
    pool::PooledClient,
    reach::{BrokerReach, notes_errors},
    reader::position_of,
    statistics::ClientMetrics,
};
use crate::stream::{Header, LogPosition, OutgoingRecord};

/// Producer that reports its deliveries, and whose statistics are exported as metrics.
pub(super) type MeasuredProducer = PolledProducer<WriterContext>;

impl PooledClient for MeasuredProducer {}

/// Number of a record, and the result of its delivery.
pub(super) type DeliveryReport = (usize, Result<LogPosition, KafkaError>);

/// Number of a record, and where its report goes.
pub(super) type DeliveryAddress = (usize, mpsc::UnboundedSender<DeliveryReport>);

pub(super) struct WriterContext {
    /// Id that each topic had when the client first looked at it.
    pub(super) topic_ids: Mutex<HashMap<String, u128>>,
    pub(super) metrics: ClientMetrics,
    pub(super) reach: BrokerReach,
}

impl AsRef<BrokerReach> for WriterContext {
    fn as_ref(&self) -> &BrokerReach {
        &self.reach
    }
}

impl ClientContext for WriterContext {
    signs_tokens!();
    notes_errors!();

    fn stats(&self, statistics: Statistics) {
        self.reach.note_statistics(&statistics);
        self.metrics.export(&statistics);
    }
}

impl ProducerContext for WriterContext {
    type DeliveryOpaque = Box<DeliveryAddress>;

    fn delivery(&self, result: &DeliveryResult<'_>, address: Box<DeliveryAddress>) {
        let (number, reports) = *address;
        let result = match result {
            Ok(delivered) => Ok(position_of(delivered)),
            Err((error, _)) => Err(error.clone()),
        };
        let _ = reports.send((number, result));
    }
}

/// Puts a record into the queue of the producer.
pub(super) fn enqueue(
    producer: &MeasuredProducer,
    topic: &str,
    address: DeliveryAddress,
    record: &OutgoingRecord,
) -> Result<(), KafkaError> {
    let mut outgoing = BaseRecord::<[u8], [u8], _>::with_opaque_to(topic, Box::new(address));
    outgoing.key = record.key.as_deref();
    outgoing.payload = record.value.as_deref();
    if !record.headers.is_empty() {
        outgoing = outgoing.headers(outgoing_headers(&record.headers));
    }
    producer.send(outgoing).map_err(|(error, _)| error)
}

/// Converts the headers of a record.
fn outgoing_headers(headers: &[Header]) -> OwnedHeaders {
    let mut outgoing = OwnedHeaders::new_with_capacity(headers.len());
    for (key, value) in headers {
        outgoing = outgoing.insert(KafkaHeader {
            key,
            value: value.as_deref(),
        });
    }
    outgoing
}
