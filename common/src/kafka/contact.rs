//! First request of each question to Kafka. If the connection fails, the error names the cause.
//!
//! librdkafka repeats a failed connection until the request times out, and then reports only the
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
    client::{REQUEST_TIMEOUT, RETRY_PAUSE, described, is_new, serve},
    fault::fault_of,
    iam::signs_tokens,
    native, security,
};
use crate::{Fault, FaultKind, clock::Stopwatch};

/// Maximum time for one connection.
const CONNECT: Duration = Duration::from_secs(2);

/// Maximum time for repeated attempts. A broker that is just starting refuses connections at first.
const PATIENCE: Duration = Duration::from_millis(1_500);

/// Pause between two attempts.
const PAUSE: Duration = Duration::from_millis(200);

/// Time for which a broker that is just starting can close connections.
const STARTING: Duration = Duration::from_secs(5);

/// Timeout of the first request. It doubles with each repetition.
const FIRST_ANSWER: Duration = Duration::from_millis(500);

/// Time after which another broker is asked.
pub(super) const ONE_BROKER: Duration = Duration::from_secs(5);

/// Client for the questions of a job that need no consumer group.
pub(super) type QuestionClient = BaseConsumer<KafkaErrorLog>;

/// Client context that keeps the reason why a broker refuses the connection.
#[derive(Default)]
pub(super) struct KafkaErrorLog {
    config: ClientConfig,
    reason: OnceLock<String>,
    /// Probable reason, from the first closed connection.
    guess: OnceLock<&'static str>,
    /// Why the server of the tokens cannot give one now.
    outage: OnceLock<String>,
    /// What a probe of the addresses has found. All threads that wait for this client share one.
    probe: OnceLock<Result<(), Fault>>,
    /// Whether a broker has answered. The other fields can then be about a failure that is over.
    has_answered: AtomicBool,
}

impl KafkaErrorLog {
    fn keep(&self, message: &str) {
        if let Some(outage) = security::token_outage(message) {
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

    fn error(&self, _error: KafkaError, reason: &str) {
        self.keep(reason);
    }
}

impl ConsumerContext for KafkaErrorLog {}

/// Returns the job's client for questions, without waiting for a connection.
pub(super) fn question_client(settings: &KafkaSettings) -> Result<Arc<QuestionClient>, Fault> {
    let client: Arc<QuestionClient> = settings.lasting("questions", || {
        let mut config = settings.finish(settings.client());
        // Some reasons are only in messages of the level INFO.
        config.set("log_level", "6");
        let context = KafkaErrorLog {
            config: config.clone(),
            ..KafkaErrorLog::default()
        };
        Ok(config.create_with_context(context)?)
    })?;
    serve(&client);
    Ok(client)
}

/// Asks a cluster for its brokers and the partitions of a topic, and passes the answer and the
/// client to `question`. Blocks for up to about 20 seconds before that.
///
/// # Errors
/// - [`crate::FaultKind::Configuration`]: the brokers refuse the connection, or the settings are
///   wrong.
/// - [`crate::FaultKind::Unavailable`]: no broker answers.
pub(super) fn contact<T>(
    settings: &KafkaSettings,
    topic: &str,
    question: impl FnOnce(&QuestionClient, &Metadata) -> Result<T, Fault>,
) -> Result<T, Fault> {
    let started = Stopwatch::start();
    loop {
        // A wrong address is reported before a wrong property.
        let client = question_client(settings).or_else(|fault| reach(settings).and(Err(fault)))?;
        let metadata = if client.context().has_answered.load(Ordering::Relaxed) {
            let Ok(metadata) = client.fetch_metadata(Some(topic), ONE_BROKER) else {
                // A new client finds another broker, or the present cause.
                settings.discard(&client);
                continue;
            };
            metadata
        } else {
            first_answer(settings, &client, topic).inspect_err(|_| settings.discard(&client))?
        };
        let is_unsettled = match described(&metadata, topic) {
            Ok(Some(_)) => false,
            // The brokers learn of a new topic one after the other.
            Ok(None) => {
                is_new(topic) || known_by_brokers(&client, &metadata, topic).contains(&true)
            }
            // Such as a topic whose leaders are not elected yet.
            Err(fault) => fault.kind == FaultKind::Unavailable,
        };
        if !is_unsettled || started.elapsed() >= REQUEST_TIMEOUT {
            return question(&client, &metadata).inspect_err(|fault| {
                if fault.kind == FaultKind::Unavailable {
                    settings.discard(&client);
                }
            });
        }
        std::thread::sleep(RETRY_PAUSE);
    }
}

/// Returns for each broker that answers whether it knows a topic. Blocks.
pub(super) fn known_by_brokers(
    client: &QuestionClient,
    metadata: &Metadata,
    topic: &str,
) -> Vec<bool> {
    let knows = |broker| match native::topic_id(client.client(), broker, topic, ONE_BROKER) {
        Ok(_) => Some(true),
        Err(Code::UnknownTopicOrPartition | Code::UnknownTopic) => Some(false),
        Err(_) => None,
    };
    metadata
        .brokers()
        .iter()
        .filter_map(|broker| knows(broker.id()))
        .collect()
}

/// Waits until a new client gets metadata, or until it is clear why it gets none.
fn first_answer(
    settings: &KafkaSettings,
    client: &QuestionClient,
    topic: &str,
) -> Result<Metadata, Fault> {
    let log = client.context();
    let cannot = |why: &str| format!("cannot connect to Kafka at {}: {why}", settings.brokers);
    let started = Stopwatch::start();
    let mut timeout = FIRST_ANSWER;
    loop {
        let answer = client.fetch_metadata(Some(topic), timeout);
        timeout = (2 * timeout).min(REQUEST_TIMEOUT / 2);
        // The reasons of failed connections are in the queue of the client.
        serve(client);
        // Before the probes, so that a request follows a slow one.
        let is_late = started.elapsed() >= REQUEST_TIMEOUT;
        let error = match answer {
            Ok(found) => {
                log.has_answered.store(true, Ordering::Relaxed);
                return Ok(found);
            }
            Err(error) => error,
        };
        if let Some(reason) = log.reason.get() {
            return Err(Fault::configuration(cannot(reason)));
        }
        // Only a request to a connected broker times out.
        if error != KafkaError::MetadataFetch(Code::OperationTimedOut) {
            let probe = log.probe.get_or_init(|| {
                reach(settings)?;
                if security::lacks_tls(&log.config) {
                    return Err(Fault::configuration(cannot(
                        "the broker demands TLS on this port; hint: set security.protocol to SSL or SASL_SSL",
                    )));
                }
                Ok(())
            });
            probe.clone()?;
        }
        if let Some(guess) = log.guess.get()
            && started.elapsed() >= STARTING
            && security::is_serving(&log.config)
        {
            return Err(Fault::configuration(cannot(guess)));
        }
        if is_late {
            let fault = fault_of(&error);
            let why = log.outage.get().unwrap_or(&fault.detail);
            return Err(Fault::new(fault.kind, cannot(why)));
        }
    }
}

/// Checks that at least one broker accepts connections. Blocks for up to about 3 seconds.
///
/// # Errors
/// Returns an error with the reason of the first broker.
fn reach(settings: &KafkaSettings) -> Result<(), Fault> {
    let started = Stopwatch::start();
    loop {
        let brokers = settings.brokers.split(',').map(str::trim);
        let attempts = std::thread::scope(|scope| {
            let threads: Vec<_> = brokers
                .map(|broker| scope.spawn(|| connect(broker)))
                .collect();
            let ended = threads.into_iter().map(|thread| thread.join());
            ended
                .map(|ended| ended.unwrap_or(Ok(())))
                .collect::<Vec<_>>()
        });
        if attempts.iter().any(Result::is_ok) {
            return Ok(());
        }
        if started.elapsed() + PAUSE >= PATIENCE {
            let reason = attempts.into_iter().find_map(Result::err);
            let reason = reason.map_or_else(String::new, |error| error.to_string());
            return Err(Fault::unavailable(format!(
                "cannot reach a broker at {}: {reason}; hint: check the address, and that the broker runs",
                settings.brokers
            )));
        }
        std::thread::sleep(PAUSE);
    }
}

/// Connects to a broker.
fn connect(broker: &str) -> io::Result<()> {
    let found = security::address_of(broker).to_socket_addrs()?;
    let mut last = io::Error::other("the name has no address");
    for address in found {
        match TcpStream::connect_timeout(&address, CONNECT) {
            Ok(_) => return Ok(()),
            Err(error) => last = error,
        }
    }
    Err(last)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_broker_that_accepts_is_enough_and_a_refusal_names_the_reason() {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let port = listener.local_addr().unwrap().port();
        reach(&KafkaSettings::new(format!(
            "127.0.0.1:1, PLAINTEXT://127.0.0.1:{port}"
        )))
        .unwrap();
        let fault = reach(&KafkaSettings::new("127.0.0.1:1")).unwrap_err();
        assert!(fault.detail.contains("refused"), "{fault}");
    }
}
