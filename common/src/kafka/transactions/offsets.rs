//! Request that adds the offsets of the input to a transaction.
//!
//! While the group has no coordinator, librdkafka ignores the timeout and can block forever
//! (confluentinc/librdkafka#5456). The request therefore has its own thread.

use std::{
    sync::{Arc, mpsc},
    thread,
    time::Duration,
};

use rdkafka::{
    TopicPartitionList, consumer::ConsumerGroupMetadata, error::KafkaResult,
    producer::Producer as _,
};

use super::delivery::TransactionalProducer;
use crate::{Fault, kafka::source::Membership, stream::PartitionProgress};

/// Name of the request in errors.
pub(super) const SEND_OFFSETS: &str = "send offsets to the transaction";

/// Input of a [`TransactionalWriter`](super::TransactionalWriter): a topic, and the consumer that reads it.
#[derive(Clone, Debug)]
pub struct InputTopic {
    /// The input topic.
    pub topic: String,
    /// The consumer's membership in its group.
    pub membership: Membership,
}

/// Request in flight.
pub(super) struct OffsetRequest(mpsc::Receiver<KafkaResult<()>>);

impl OffsetRequest {
    /// Starts the request.
    pub(super) fn start(
        producer: &Arc<TransactionalProducer>,
        input: &InputTopic,
        progress: &[PartitionProgress],
        member: ConsumerGroupMetadata,
        timeout: Duration,
    ) -> Result<Self, Fault> {
        let mut offsets = TopicPartitionList::new();
        let InputTopic { topic, membership } = input;
        for position in progress {
            membership.add_offset(&mut offsets, topic, position.partition, position.next)?;
        }

        let (sender, receiver) = mpsc::channel();
        let producer = Arc::clone(producer);
        thread::Builder::new()
            .name("geoclaim-offsets".to_owned())
            .spawn(move || {
                let sent = producer.send_offsets_to_transaction(&offsets, &member, timeout);
                // Before the result, because `is_blocked` counts the references to the producer.
                drop(producer);
                // The receiver is gone if the call took too long.
                let _ = sender.send(sent);
            })
            .map_err(|error| Fault::unavailable(message!("cannot {SEND_OFFSETS}: {error}")))?;
        Ok(Self(receiver))
    }

    /// Waits for the result. Returns `None` after the timeout.
    pub(super) fn wait(self, timeout: Duration) -> Option<KafkaResult<()>> {
        self.0.recv_timeout(timeout).ok()
    }
}

/// Returns whether a request that did not return in time still uses the producer.
pub(super) fn is_blocked(producer: &Arc<TransactionalProducer>) -> bool {
    Arc::strong_count(producer) > 1
}
