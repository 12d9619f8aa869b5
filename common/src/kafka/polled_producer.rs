//! Producer with a thread that serves its delivery reports and other events.

use std::{
    ops::Deref,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    thread::{self, JoinHandle},
    time::Duration,
};

use rdkafka::{
    ClientConfig,
    config::FromClientConfigAndContext,
    error::{KafkaError, KafkaResult},
    producer::{BaseProducer, Producer as _, ProducerContext},
};

use super::reach::BrokerReach;

/// Duration of one poll, and so the longest wait for the thread to end.
const POLL_TIMEOUT: Duration = Duration::from_millis(100);

/// Replaces the `ThreadedProducer` of the binding, to keep the brokers within reach between two polls.
/// Dropping it blocks until the threads of the client have ended.
pub(super) struct PolledProducer<C: ProducerContext> {
    producer: Arc<BaseProducer<C>>,
    is_stopped: Arc<AtomicBool>,
    thread: Option<JoinHandle<()>>,
}

impl<C: ProducerContext + AsRef<BrokerReach> + 'static> FromClientConfigAndContext<C>
    for PolledProducer<C>
{
    fn from_config_and_context(config: &ClientConfig, context: C) -> KafkaResult<Self> {
        let producer: Arc<BaseProducer<C>> = Arc::new(config.create_with_context(context)?);
        let is_stopped = Arc::new(AtomicBool::new(false));

        let polled = Arc::clone(&producer);
        let must_end = Arc::clone(&is_stopped);
        let thread = thread::Builder::new()
            .name("kafka-producer".to_owned())
            .spawn(move || {
                while !must_end.load(Ordering::Relaxed) {
                    polled.poll(POLL_TIMEOUT);
                    C::as_ref(polled.context()).keep_brokers(polled.client());
                }
            })
            .map_err(|error| {
                KafkaError::ClientCreation(format!("cannot start a thread: {error}"))
            })?;

        Ok(Self {
            producer,
            is_stopped,
            thread: Some(thread),
        })
    }
}

impl<C: ProducerContext> Deref for PolledProducer<C> {
    type Target = BaseProducer<C>;

    fn deref(&self) -> &Self::Target {
        &self.producer
    }
}

impl<C: ProducerContext> Drop for PolledProducer<C> {
    fn drop(&mut self) {
        self.is_stopped.store(true, Ordering::Relaxed);
        if let Some(thread) = self.thread.take() {
            // A panic of the thread has been printed already.
            let _ = thread.join();
        }
    }
}
