//! What the clients of one job know about their logins.

use std::{
    collections::HashMap,
    sync::atomic::{AtomicBool, Ordering},
};

use parking_lot::Mutex;
use rdkafka::metadata::Metadata;

/// State that the clients of a job share.
#[derive(Debug, Default)]
pub(super) struct Logins {
    has_succeeded: AtomicBool,
    has_failed: AtomicBool,
    /// Addresses of the brokers in the last metadata, each after a comma, by their bootstrap addresses.
    known_brokers: Mutex<HashMap<String, String>>,
}

impl Logins {
    pub(super) fn note_success(&self) {
        self.has_succeeded.store(true, Ordering::Relaxed);
    }

    /// Returns whether the settings of the job have worked once. A refusal can then be one that passes.
    pub(super) fn has_succeeded(&self) -> bool {
        self.has_succeeded.load(Ordering::Relaxed)
    }

    pub(super) fn note_brokers(&self, bootstrap: &str, metadata: &Metadata) {
        let addresses = metadata.brokers().iter().map(|broker| match broker.host() {
            host if host.contains(':') => format!(",[{host}]:{}", broker.port()),
            host => format!(",{host}:{}", broker.port()),
        });
        self.known_brokers
            .lock()
            .insert(bootstrap.to_owned(), addresses.collect());
    }

    /// Returns where a new client can log in, also while the bootstrap addresses are down.
    pub(super) fn addresses(&self, bootstrap: &str) -> String {
        let known = self.known_brokers.lock().get(bootstrap).cloned();
        bootstrap.to_owned() + &known.unwrap_or_default()
    }

    pub(super) fn note_failure(&self) {
        self.has_failed.store(true, Ordering::Relaxed);
    }

    /// Returns whether a login has failed since the last call.
    pub(super) fn take_failure(&self) -> bool {
        self.has_failed.swap(false, Ordering::Relaxed)
    }
}
