//! Kafka source: a member of a consumer group, polled on its own thread.
//!
//! The polling thread filters records in the receive buffer, and sends the others to the consumer
//! with a ticket. It waits long for the consumer only in a rebalance or at a stop. Otherwise it
//! pauses partitions that have too many records in flight.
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

use std::sync::{Arc, atomic::AtomicBool};

use rdkafka::consumer::{BaseConsumer, Consumer};
use tokio::sync::mpsc;

use super::{KafkaSettings, KafkaTopic, closing::drop_unawaited};
use crate::{
    Fault,
    stream::{IntoSource, PassThroughPrefilter, PolledSource, Prefilter, SourceEnd, SourceItem},
};
use context::GroupContext;
pub use membership::Membership;
use partitions::PartitionTable;
use poll_loop::{ClientEnd, poll_until_ended};

impl IntoSource for KafkaTopic {
    type Source = PolledSource;

    fn into_source(self, prefilter: Arc<dyn Prefilter>) -> Result<PolledSource, Fault> {
        open(&self, prefilter)
    }
}

/// Joins the consumer group of `topic` and starts to poll. The polling thread asks `prefilter`
/// about each record, in order.
///
/// # Errors
/// [`crate::FaultKind::Configuration`]: the settings are wrong.
fn open(topic: &KafkaTopic, prefilter: Arc<dyn Prefilter>) -> Result<PolledSource, Fault> {
    topic.kafka().validate()?;
    let (events, received) = mpsc::unbounded_channel();
    let stop = Arc::default();
    let mut client = join(topic, topic.kafka(), &prefilter, events, &stop)?;

    let topic = topic.clone();
    PolledSource::start(Arc::clone(&stop), received, move |_| {
        // Each round replaces a client that has failed in a way that a new one can cure.
        loop {
            let kafka = match poll_until_ended(&client, &stop) {
                ClientEnd::Curable(kafka) => kafka,
                ClientEnd::Left => {
                    // The prefilter can hold files and connections of the job, which must end with it.
                    client.context().state().prefilter = Arc::new(PassThroughPrefilter);
                    return drop_unawaited(client);
                }
                ClientEnd::Stopped => return,
            };
            let Some(events) = client.context().close() else {
                return;
            };
            drop(client);
            client = match join(&topic, &kafka, &prefilter, events.clone(), &stop) {
                Ok(next) => next,
                Err(fault) => {
                    let _ = events.send(SourceItem::Failed(fault));
                    return;
                }
            };
        }
    })
}

/// Returns a client that joins the group when it is polled.
fn join(
    topic: &KafkaTopic,
    kafka: &KafkaSettings,
    prefilter: &Arc<dyn Prefilter>,
    events: mpsc::UnboundedSender<SourceItem>,
    stop: &Arc<AtomicBool>,
) -> Result<Arc<BaseConsumer<GroupContext>>, Fault> {
    let source = topic.source();
    let membership = topic.membership();
    let mut config = kafka.member(&source.group);
    // At the end of a partition, the source passes the markers of transactions.
    config.set("enable.partition.eof", "true");
    // The client joins only after half of this time, when it may open its next connection.
    if source.end == SourceEnd::EndOfTopic && config.get("reconnect.backoff.ms").is_none() {
        config.set("reconnect.backoff.ms", "20");
    }
    if membership.is_transactional() {
        // Disable automatic commits: one after a transaction could move the offset back.
        config.set("enable.auto.commit", "false");
    }

    let prefilter = Arc::clone(prefilter);
    let state = PartitionTable::new(
        topic.name(),
        kafka.receive_bytes(),
        source,
        prefilter,
        events,
    );
    let context = GroupContext::new(state, membership.clone(), kafka.clone(), Arc::clone(stop));
    let consumer: Arc<BaseConsumer<GroupContext>> = Arc::new(config.create_with_context(context)?);
    membership.join(&consumer);
    consumer.subscribe(&[topic.name()])?;
    Ok(consumer)
}
