//! Kafka source: a member of a consumer group, polled on its own thread.
//!
//! The polling thread filters records in the receive buffer, and sends the others to the consumer
//! with a ticket. It never waits for long: it pauses partitions that have too many records in
//! flight.
//!
//! The thread stores offsets only up to the watermark, so a committed offset never passes an
//! unfinished record. The client commits the stored offsets, and only forward.
//!
//! `handover.rs` has what the thread does before it gives partitions up.

mod context;
mod handover;
mod membership;
mod owners;
mod partition;
mod partitions;
mod poll_loop;
mod start;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use rdkafka::consumer::{BaseConsumer, Consumer};
use tokio::sync::mpsc;

use super::KafkaTopic;
use crate::{
    Fault,
    stream::{PolledSource, Prefilter},
};
use context::GroupContext;
pub use membership::Membership;
use partitions::PartitionTable;

/// Joins the consumer group of `topic` and starts to poll. The polling thread asks `prefilter`
/// about each record, in order.
///
/// # Errors
/// [`crate::FaultKind::Configuration`]: the settings are wrong.
pub(super) fn open(
    topic: &KafkaTopic,
    prefilter: Arc<dyn Prefilter>,
) -> Result<PolledSource, Fault> {
    let settings = topic.kafka();
    let source = topic.source();
    let membership = topic.membership();
    let topic = topic.name();
    settings.validate()?;
    let mut config = settings.member(&source.group);
    // At the end of a partition, the source passes the markers of transactions.
    config.set("enable.partition.eof", "true");
    if membership.is_transactional() {
        // Disable automatic commits: one after a transaction could move the offset back.
        config.set("enable.auto.commit", "false");
    }
    let (events, received) = mpsc::unbounded_channel();
    let state = PartitionTable::new(topic, settings.receive_bytes(), source, prefilter, events);
    let group = GroupContext::new(state, membership.clone(), settings.clone());
    let consumer: Arc<BaseConsumer<GroupContext>> = Arc::new(config.create_with_context(group)?);
    membership.join(&consumer);
    consumer.subscribe(&[topic])?;
    let stop = Arc::clone(&consumer.context().stop);
    PolledSource::start_with(stop, received, move |stop| {
        poll_loop::poll_until_ended(&consumer, stop);
    })
}
