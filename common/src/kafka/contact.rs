//! The metadata request that precedes other requests. If the connection fails, the error names the
//! cause.
//!
//! librdkafka retries a failed connection until the request times out, and then reports only the
//! timeout. The functions of this module return earlier, and report the cause.

use std::{
    io,
    net::{TcpStream, ToSocketAddrs as _},
    sync::{
        Arc, OnceLock,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use rdkafka::{
    ClientConfig, ClientContext,
    config::RDKafkaLogLevel,
    consumer::{BaseConsumer, Consumer as _, ConsumerContext},
    error::KafkaError,
    metadata::Metadata,
    types::RDKafkaErrorCode as Code,
};

use super::{
    KafkaSettings,
    client::{REQUEST_TIMEOUT, RETRY_PAUSE, is_new, serve_events, topic_metadata},
    fault::fault_of,
    iam::signs_tokens,
    native,
    reach::BrokerReach,
    security,
};
use crate::{Fault, FaultKind, Message, clock::Stopwatch};

/// Maximum time for one connection.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);

/// Maximum time for repeated attempts. A broker that is just starting refuses connections at first.
const PROBE_TIME: Duration = Duration::from_millis(1_500);

/// Pause between two attempts.
const PROBE_PAUSE: Duration = Duration::from_millis(200);

/// Time for which a broker that is just starting can close connections.
const STARTUP_TIME: Duration = Duration::from_secs(5);

/// Timeout of the first request. It doubles with each retry.
const FIRST_TIMEOUT: Duration = Duration::from_millis(500);

/// Timeout of a request to one broker, after which the client tries another.
pub(super) const BROKER_TIMEOUT: Duration = Duration::from_secs(5);

/// Client for the requests of a job that need no consumer group.
pub(super) type MetadataClient = BaseConsumer<KafkaErrorLog>;

/// Client context that keeps the reason why a broker refuses the connection.
pub(super) struct KafkaErrorLog {
    config: ClientConfig,
    reach: BrokerReach,
    reason: OnceLock<Message>,
    /// Probable reason, from the first closed connection.
    guess: OnceLock<Message>,
    /// Why the broker or the token server cannot serve a login now.
    outage: OnceLock<Message>,
    /// Result of the probe of the brokers. All threads that wait for this client share one probe.
    probe: OnceLock<Result<(), Fault>>,
    /// Whether a broker has responded. The other fields can then describe a failure that is over.
    has_responded: AtomicBool,
}

impl KafkaErrorLog {
    /// Keeps what a message of librdkafka says about the cause of a failed connection.
    fn keep(&self, message: &str) {
        if let Some(outage) = security::login_outage(message) {
            let _ = self.outage.set(outage);
        }

        // The error about a missing token follows the line about its cause.
        let is_outage = self.outage.get().is_some() && message.contains(security::NO_TOKEN);
        if self.reason.get().is_none()
            && !is_outage
            && let Some(reason) = security::explain(message, &self.config)
        {
            let _ = self.reason.set(reason);
        }

        if let Some(guess) = security::guess(message) {
            let _ = self.guess.set(guess);
        }
    }
}

impl ClientContext for KafkaErrorLog {
    signs_tokens!();

    fn log(&self, _level: RDKafkaLogLevel, _facility: &str, message: &str) {
        self.keep(message);
    }

    fn error(&self, error: KafkaError, reason: &str) {
        self.reach.note_error(&error, reason);
        self.keep(reason);
    }
}

impl ConsumerContext for KafkaErrorLog {}

/// Returns the job's client for metadata and admin requests, without waiting for a connection.
pub(super) fn metadata_client(settings: &KafkaSettings) -> Result<Arc<MetadataClient>, Fault> {
    let client: Arc<MetadataClient> = settings.pooled_client("questions", || {
        let mut config = settings.finish(settings.client());
        // Some reasons are only in messages of the level INFO.
        config.set("log_level", "6");
        let context = KafkaErrorLog {
            config: config.clone(),
            reach: BrokerReach::of(settings),
            reason: OnceLock::new(),
            guess: OnceLock::new(),
            outage: OnceLock::new(),
            probe: OnceLock::new(),
            has_responded: AtomicBool::new(false),
        };
        Ok(config.create_with_context(context)?)
    })?;
    serve_events(&client);
    Ok(client)
}

/// Fetches the brokers of a cluster and the partitions of a topic, and passes the client and these
/// metadata to `requests`. Blocks for up to about 20 seconds before that.
///
/// # Errors
/// - [`crate::FaultKind::Configuration`]: the brokers refuse the first connection of a job, or the
///   settings are wrong.
/// - [`crate::FaultKind::Unavailable`]: no broker answers, or they refuse a later connection.
pub(super) fn with_metadata<T>(
    settings: &KafkaSettings,
    topic: &str,
    requests: impl FnOnce(&MetadataClient, &Metadata) -> Result<T, Fault>,
) -> Result<T, Fault> {
    let started = Stopwatch::start();
    loop {
        // A wrong address is reported before a wrong property.
        let client = metadata_client(settings)
            .map_err(|fault| probe_brokers(settings).err().unwrap_or(fault))?;
        let metadata = if client.context().has_responded.load(Ordering::Relaxed) {
            let Ok(metadata) = client.fetch_metadata(Some(topic), BROKER_TIMEOUT) else {
                // A new client finds another broker, or the present cause.
                settings.discard(&client);
                continue;
            };
            metadata
        } else {
            first_metadata(settings, &client, topic).inspect_err(|_| settings.discard(&client))?
        };
        settings.logins().note_brokers(&settings.brokers, &metadata);

        // The brokers can disagree on a new topic for a while, or have no leaders for it yet.
        if !is_unsettled(&client, &metadata, topic) || started.elapsed() >= REQUEST_TIMEOUT {
            return requests(&client, &metadata).inspect_err(|fault| {
                if fault.kind == FaultKind::Unavailable {
                    settings.discard(&client);
                }
            });
        }
        std::thread::sleep(RETRY_PAUSE);
    }
}

/// Returns whether the metadata of a topic are about to change, so that a retry is worthwhile. Blocks.
fn is_unsettled(client: &MetadataClient, metadata: &Metadata, topic: &str) -> bool {
    match topic_metadata(metadata, topic) {
        Ok(Some(_)) => false,
        // The brokers learn of a new topic one after the other.
        Ok(None) => is_new(topic) || known_by_brokers(client, metadata, topic).contains(&true),
        // Such as a topic whose leaders are not elected yet.
        Err(fault) => fault.kind == FaultKind::Unavailable,
    }
}

/// Returns for each broker that responds whether it knows a topic. Blocks.
pub(super) fn known_by_brokers(
    client: &MetadataClient,
    metadata: &Metadata,
    topic: &str,
) -> Vec<bool> {
    let mut known = Vec::new();
    for broker in metadata.brokers() {
        match native::topic_id(client.client(), broker.id(), topic, BROKER_TIMEOUT) {
            Ok(_) => known.push(true),
            Err(Code::UnknownTopicOrPartition | Code::UnknownTopic) => known.push(false),
            Err(_) => {}
        }
    }
    known
}

/// Waits until a new client gets metadata, or until it is clear why it gets none.
fn first_metadata(
    settings: &KafkaSettings,
    client: &MetadataClient,
    topic: &str,
) -> Result<Metadata, Fault> {
    let log = client.context();
    let cannot_connect =
        |why: &Message| message!("cannot connect to Kafka at {}: {why}", settings.brokers);
    let started = Stopwatch::start();
    let mut timeout = FIRST_TIMEOUT;
    // For a running job, `login_check` decides when a refusal has lasted too long.
    let is_starting = !log.reach.logins.has_succeeded();
    let mut was_serving = false;

    loop {
        let response = client.fetch_metadata(Some(topic), timeout);
        timeout = (2 * timeout).min(REQUEST_TIMEOUT / 2);
        // The reasons of failed connections are in the queue of the client.
        serve_events(client);
        // Decided before the probes, so that one more request follows a slow probe.
        let is_late = started.elapsed() >= REQUEST_TIMEOUT;
        let error = match response {
            Ok(metadata) => {
                log.has_responded.store(true, Ordering::Relaxed);
                log.reach.logins.note_success();
                return Ok(metadata);
            }
            Err(error) => error,
        };

        if is_starting && let Some(reason) = log.reason.get() {
            return Err(Fault::configuration(cannot_connect(reason)));
        }

        // Only a request to a connected broker times out.
        if error != KafkaError::MetadataFetch(Code::OperationTimedOut) {
            let probe = log.probe.get_or_init(|| {
                probe_brokers(settings)?;
                if is_starting && security::lacks_tls(&log.config) {
                    return Err(Fault::configuration(cannot_connect(
                        &message!("the broker demands TLS on this port; hint: set security.protocol to SSL or SASL_SSL"),
                    )));
                }
                Ok(())
            });
            probe.clone()?;
        }

        // A closed connection suggests wrong security settings only if the broker was up for a whole
        // attempt. A broker that is starting closes connections too, and so does a gateway without its broker.
        if is_starting
            && log.outage.get().is_none()
            && let Some(guess) = log.guess.get()
        {
            if was_serving && started.elapsed() >= STARTUP_TIME {
                return Err(Fault::configuration(cannot_connect(guess)));
            }
            was_serving = security::is_serving(&log.config);
        }
        if is_late {
            let fault = fault_of(&error);
            let why = log
                .reason
                .get()
                .or(log.outage.get())
                .unwrap_or(&fault.message);
            return Err(Fault::new(fault.kind, cannot_connect(why)));
        }
    }
}

/// Checks that at least one broker accepts connections. Blocks for up to about 3 seconds.
///
/// # Errors
/// Returns an error with the reason of the first broker.
fn probe_brokers(settings: &KafkaSettings) -> Result<(), Fault> {
    let started = Stopwatch::start();
    loop {
        let attempts = connect_to_each(&settings.addresses());
        if attempts.iter().any(Result::is_ok) {
            return Ok(());
        }

        if started.elapsed() + PROBE_PAUSE >= PROBE_TIME {
            let reason = attempts
                .into_iter()
                .find_map(Result::err)
                .map_or_else(String::new, |error| error.to_string());
            return Err(Fault::unavailable(message!(
                "cannot reach a broker at {}: {reason}; hint: check the address, and that the broker runs",
                settings.brokers
            )));
        }
        std::thread::sleep(PROBE_PAUSE);
    }
}

/// Connects to all brokers of a list at once, and returns the result for each.
fn connect_to_each(brokers: &str) -> Vec<io::Result<()>> {
    std::thread::scope(|scope| {
        let threads: Vec<_> = brokers
            .split(',')
            .map(|broker| scope.spawn(|| connect(broker.trim())))
            .collect();
        threads
            .into_iter()
            .map(|thread| thread.join().unwrap_or(Ok(())))
            .collect()
    })
}

/// Connects to a broker.
fn connect(broker: &str) -> io::Result<()> {
    let addresses = security::address_of(broker).to_socket_addrs()?;
    let mut last_error = io::Error::other("the name has no address");
    for address in addresses {
        match TcpStream::connect_timeout(&address, CONNECT_TIMEOUT) {
            Ok(_) => return Ok(()),
            Err(error) => last_error = error,
        }
    }
    Err(last_error)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_broker_that_accepts_is_enough_and_a_refusal_names_the_reason() {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let port = listener.local_addr().unwrap().port();
        probe_brokers(&KafkaSettings::new(format!(
            "127.0.0.1:1, PLAINTEXT://127.0.0.1:{port}"
        )))
        .unwrap();
        let fault = probe_brokers(&KafkaSettings::new("127.0.0.1:1")).unwrap_err();
        assert!(fault.to_string().contains("refused"), "{fault}");
    }
}
