//! Keeps a client within reach of its brokers, and tells its job about failed logins.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
        mpsc::{self, RecvTimeoutError},
    },
    thread,
    time::Duration,
};

use rdkafka::{
    ClientContext, Statistics, client::Client, error::KafkaError, types::RDKafkaErrorCode as Code,
};

use super::{KafkaSettings, fault::code_of, logins::Logins, native, security};

/// Time after which a client that still waits for a response gets the bootstrap addresses again.
const BOOTSTRAP_INTERVAL: Duration = Duration::from_secs(5);

/// Defines the items of the `ClientContext` of a producer that take its errors. A caller learns of a
/// failure from the result of its record, so they are logged only for debugging.
macro_rules! notes_errors {
    () => {
        fn error(&self, error: rdkafka::error::KafkaError, reason: &str) {
            self.reach.note_error(&error, reason);
        }

        fn log(&self, _level: rdkafka::config::RDKafkaLogLevel, _facility: &str, message: &str) {
            $crate::telemetry::minor_failure("use the Kafka client", &message);
        }
    };
}
pub(super) use notes_errors;

/// Part of the context of each client.
#[derive(Debug)]
pub(super) struct BrokerReach {
    bootstrap: String,
    pub(super) logins: Arc<Logins>,
    /// Whether the last statistics had neither a connection nor the bootstrap addresses.
    needs_bootstrap: AtomicBool,
    has_lost_coordinator: AtomicBool,
}

impl BrokerReach {
    pub(super) fn of(settings: &KafkaSettings) -> Self {
        Self {
            bootstrap: settings.brokers.clone(),
            logins: settings.logins(),
            needs_bootstrap: AtomicBool::new(false),
            has_lost_coordinator: AtomicBool::new(false),
        }
    }

    pub(super) fn note_error(&self, error: &KafkaError, reason: &str) {
        if matches!(code_of(error), Some(Code::Authentication | Code::SSL))
            || reason.contains(security::TLS_ALERT)
        {
            self.logins.note_failure();
        }
    }

    pub(super) fn note_statistics(&self, statistics: &Statistics) {
        let of_source = |source: &'static str| {
            statistics
                .brokers
                .values()
                .filter(move |broker| broker.source == source)
        };

        let has_way_in = of_source("configured").next().is_some()
            || of_source("learned").any(|broker| broker.state == "UP");
        self.needs_bootstrap.store(!has_way_in, Ordering::Relaxed);

        // A coordinator has a connection of its own, which does not follow its broker to a new address.
        let is_current = |address: &str| {
            address.is_empty() || of_source("learned").any(|broker| broker.nodename == address)
        };
        if of_source("logical")
            .any(|coordinator| coordinator.state != "UP" && !is_current(&coordinator.nodename))
        {
            self.note_lost_coordinator();
        }
    }

    pub(super) fn note_lost_coordinator(&self) {
        self.has_lost_coordinator.store(true, Ordering::Relaxed);
    }

    /// Returns whether only a new client can find the coordinator of the group or of the transactions.
    pub(super) fn has_lost_coordinator(&self) -> bool {
        self.has_lost_coordinator.load(Ordering::Relaxed)
    }

    /// Gives the bootstrap addresses back to a client that is connected to no broker. It keeps trying
    /// the brokers that it knows, and drops these addresses again with the next metadata.
    ///
    /// All brokers can have changed their addresses. And a broker that has stalled for some seconds first
    /// responds with an empty list of brokers, after which librdkafka knows none (confluentinc/librdkafka#5301).
    pub(super) fn keep_brokers<C: ClientContext>(&self, client: &Client<C>) {
        if self.needs_bootstrap.swap(false, Ordering::Relaxed) {
            native::add_brokers(client, &self.bootstrap);
        }
    }

    /// Makes a request that librdkafka repeats until a broker responds, such as a commit. Blocks.
    ///
    /// The client is not polled meanwhile, so no statistics say whether it needs the bootstrap addresses.
    pub(super) fn keep_brokers_during<C: ClientContext, T>(
        &self,
        client: &Client<C>,
        request: impl FnOnce() -> T,
    ) -> T {
        thread::scope(|scope| {
            // The thread ends when this sender is dropped.
            let (_waiting, ended) = mpsc::channel::<()>();
            scope.spawn(move || {
                while ended.recv_timeout(BOOTSTRAP_INTERVAL) == Err(RecvTimeoutError::Timeout) {
                    native::add_brokers(client, &self.bootstrap);
                }
            });
            request()
        })
    }
}
