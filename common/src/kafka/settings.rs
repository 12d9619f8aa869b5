//! Connection settings and the librdkafka properties of each kind of client. The values follow
//! librdkafka's CONFIGURATION.md and measurements.

use std::{sync::Arc, time::Duration};

use rdkafka::{ClientConfig, config::RDKafkaLogLevel};

use super::{
    KafkaProperties, iam,
    logins::Logins,
    native,
    partitioner::refresh_often,
    pool::{ClientPool, PooledClient},
    security, statistics, token_file,
};
use crate::{Digest, Fault, Setting, Spool, limits};

/// Default delivery timeout of a record, in milliseconds.
const DELIVERY_MS: &str = "120000";

/// Default session timeout of a group member, in milliseconds. A crash delays its partitions so long.
const SESSION_MS: &str = "10000";

/// The same for brokers that refuse so short a session, and for a caller with a slow heartbeat.
const LONG_SESSION_MS: &str = "45000";

/// Default interval of the heartbeats, in milliseconds. A member learns of a rebalance from them.
const HEARTBEAT_MS: &str = "500";

/// Longest heartbeat interval that fits three times into the default session timeout.
const SLOW_HEARTBEAT: Duration = Duration::from_millis(3_333);

/// Default time that a group waits for a member that does not poll, in milliseconds.
const POLL_INTERVAL_MS: &str = "300000";

/// Smallest `message.max.bytes` that the client accepts. A topic can have any limit.
const MIN_MESSAGE_BYTES: usize = 1_000;

/// Largest `message.max.bytes` that the client accepts.
const MAX_MESSAGE_BYTES: usize = 1_000_000_000;

/// Size of a fetch of a reader of long ranges, in bytes. Other readers fetch as much from a topic
/// with the default number of partitions, so it needs no more memory than they do.
const RANGE_FETCH_BYTES: usize = 6 << 20;

/// Smallest size of a fetch, in bytes. The broker sends a larger batch nevertheless.
const MIN_FETCH_BYTES: usize = 64 << 10;

/// Connection settings for Kafka.
#[derive(Clone, Debug, Default)]
pub struct KafkaSettings {
    /// Addresses of one or more brokers, as `HOST:PORT`, separated by commas.
    pub brokers: String,
    /// Additional librdkafka properties, such as those for TLS and SASL. Default: none.
    pub properties: KafkaProperties,
    /// The clients of the job that has these settings; `None` outside a job.
    pool: Option<Arc<ClientPool>>,
    /// Whether the writers of all topics use one client of that pool.
    pub(super) shares_producers: bool,
    /// Size of what a member fetches ahead, in bytes, if its job is one of many in the process.
    pub(super) prefetch_bytes: Option<usize>,
}

impl<S: AsRef<str>> From<S> for KafkaSettings {
    /// Makes settings from a list of brokers.
    fn from(brokers: S) -> Self {
        Self::new(brokers.as_ref())
    }
}

impl KafkaSettings {
    /// Creates settings for these brokers, without additional properties.
    pub fn new(brokers: impl Into<String>) -> Self {
        Self {
            brokers: brokers.into(),
            ..Self::default()
        }
    }

    /// Checks that `brokers` is set and that no property is refused.
    ///
    /// # Errors
    /// [`crate::FaultKind::Configuration`]: names the property and the reason.
    pub fn validate(&self) -> Result<(), Fault> {
        if self.brokers.trim().is_empty() {
            return Err(Fault::configuration(message!(
                "cannot connect to Kafka: the list of brokers is empty; hint: name one as HOST:PORT"
            ))
            .about(Setting::Brokers));
        }
        self.properties.validate()?;
        iam::validate(&self.brokers, &self.properties)
    }

    /// Returns the delivery timeout of a producer (`message.timeout.ms`), rounded up to full
    /// seconds.
    ///
    /// # Errors
    /// [`crate::FaultKind::Configuration`]: the timeout is not a number, or is 0, which means no
    /// timeout.
    pub fn delivery_timeout(&self) -> Result<Duration, Fault> {
        let names = ["message.timeout.ms", "delivery.timeout.ms"];
        let given = names
            .iter()
            .find_map(|name| self.properties.get(name))
            .unwrap_or(DELIVERY_MS);
        match given.trim().parse::<u64>() {
            Ok(milliseconds) if milliseconds > 0 => {
                Ok(Duration::from_secs(milliseconds.div_ceil(1_000)))
            }
            _ => Err(Fault::configuration(message!(
                "cannot use message.timeout.ms={given}: a delivery needs a timeout; hint: set a number of milliseconds, such as 120000"
            ))),
        }
    }

    /// Returns the time after which a consumer group removes a member that was killed
    /// (`session.timeout.ms`).
    pub fn session_timeout(&self) -> Duration {
        self.duration("session.timeout.ms", self.default_session_ms())
    }

    fn default_session_ms(&self) -> &'static str {
        if self.duration("heartbeat.interval.ms", HEARTBEAT_MS) > SLOW_HEARTBEAT {
            LONG_SESSION_MS
        } else {
            SESSION_MS
        }
    }

    /// Returns the settings for brokers that refuse the default session, unless the caller has chosen one.
    pub(super) fn with_long_session(&self) -> Option<Self> {
        if self.properties.get("session.timeout.ms").is_some() {
            return None;
        }
        let mut settings = self.clone();
        settings
            .properties
            .set("session.timeout.ms", LONG_SESSION_MS);
        Some(settings)
    }

    /// Returns the time for which a member can hold up a rebalance (`max.poll.interval.ms`).
    pub(super) fn poll_interval(&self) -> Duration {
        self.duration("max.poll.interval.ms", POLL_INTERVAL_MS)
    }

    /// Returns whether a member keeps its partitions through a restart (`group.instance.id`).
    pub(super) fn is_static(&self) -> bool {
        self.properties.get("group.instance.id").is_some()
    }

    /// Returns the value of a property in milliseconds. A value that is not a number counts as 0.
    pub(super) fn duration(&self, name: &str, default_ms: &str) -> Duration {
        let milliseconds = self.properties.get(name).unwrap_or(default_ms);
        Duration::from_millis(milliseconds.trim().parse().unwrap_or(0))
    }

    /// Returns the maximum size of a broker's response, in bytes. The same limit applies to the
    /// unpacked size of a batch.
    pub fn receive_bytes(&self) -> usize {
        self.bytes("receive.message.max.bytes")
            .unwrap_or(limits::RECEIVE_BYTES)
    }

    /// Returns the value of a property in bytes, if the caller has set it to a number.
    fn bytes(&self, name: &str) -> Option<usize> {
        self.properties.get(name)?.trim().parse().ok()
    }

    /// Returns settings whose requests reuse their clients, until the last clone is dropped.
    #[doc(hidden)]
    #[must_use]
    pub fn for_job(&self) -> Self {
        let mut settings = self.clone();
        settings.pool = Some(self.pool().cloned().unwrap_or_else(ClientPool::new));
        settings
    }

    /// Returns the settings for a job with many topics, whose writers also share their client.
    #[doc(hidden)]
    #[must_use]
    pub fn for_topics(&self) -> Self {
        Self {
            shares_producers: true,
            ..self.for_job()
        }
    }

    /// Returns the settings for one of many consumers that share their clients. Its member fetches this
    /// number of bytes ahead, and it has no other client of its own.
    #[doc(hidden)]
    #[must_use]
    pub fn for_one_of_many(&self, prefetch_bytes: usize) -> Self {
        Self {
            prefetch_bytes: Some(prefetch_bytes),
            ..self.clone()
        }
    }

    /// Lets the job keep what it writes to a topic. If that was empty, its next read takes the records from temporary files.
    #[doc(hidden)]
    pub fn keep_own_records(&self, topic: &str, spool: &Spool) {
        if let Some(pool) = self.pool() {
            pool.own_records.keep(topic, spool);
        }
    }

    /// Returns the settings as a job has them before its start, with the brokers that it knows now.
    pub(super) fn without_job(&self) -> Self {
        let mut settings = self.clone();
        settings.brokers = self.addresses();
        settings.pool = None;
        settings
    }

    /// Returns the bootstrap addresses, and then those of the brokers that the job knows.
    pub(super) fn addresses(&self) -> String {
        self.logins().addresses(&self.brokers)
    }

    /// Returns the logins of the job. Outside a job, each client has its own.
    pub(super) fn logins(&self) -> Arc<Logins> {
        self.pool()
            .map(|pool| Arc::clone(&pool.logins))
            .unwrap_or_default()
    }

    pub(super) fn pool(&self) -> Option<&Arc<ClientPool>> {
        self.pool.as_ref().filter(|pool| !pool.is_inherited())
    }

    /// Returns the job's client for a purpose, or a new one from `create`. A clone with other
    /// brokers or properties has other clients.
    pub(super) fn pooled_client<C: PooledClient>(
        &self,
        purpose: &str,
        create: impl FnOnce() -> Result<C, Fault>,
    ) -> Result<Arc<C>, Fault> {
        let Some(pool) = self.pool() else {
            return create().map(Arc::new);
        };
        let properties: Vec<_> = self.properties.iter().collect();
        let key = format!("{purpose:?} {:?} {properties:?}", self.brokers);
        pool.get(Digest::of(key.as_bytes()), create)
    }

    /// Lets a new client take the place of this one.
    pub(super) fn discard<C>(&self, client: &Arc<C>) {
        if let Some(pool) = self.pool() {
            pool.discard(client);
        }
    }

    /// Returns the configuration of a client that neither produces nor joins a group.
    pub(super) fn client(&self) -> ClientConfig {
        // If librdkafka initialises OpenSSL, that frees its state at the exit of the process, while
        // the threads of a pooled client can still use it. This call registers no such handler.
        openssl::init();

        let mut config = ClientConfig::new();
        config
            .set("bootstrap.servers", self.addresses())
            .set("client.id", "geoclaim")
            // Gateways and cloud services drop idle connections silently.
            .set("socket.keepalive.enable", "true")
            // Also a client without a group compares it with the caller's `max.poll.interval.ms`.
            .set("session.timeout.ms", self.default_session_ms())
            .set("allow.auto.create.topics", "false");
        // Log only errors. The client also returns each error to the caller, so more log lines
        // would repeat them.
        config
            .set("log_level", "3")
            .set("broker.address.ttl", "30000")
            // When all brokers are down, librdkafka would forget them with their back-off, and depend on
            // the bootstrap addresses (confluentinc/librdkafka#5600). `BrokerReach` adds those instead.
            .set("metadata.recovery.strategy", "none")
            .set("reconnect.backoff.max.ms", "2000");
        config
    }

    /// Returns the configuration of a producer whose topic takes records of `message_bytes`.
    pub(super) fn producer(&self, message_bytes: usize) -> ClientConfig {
        let message_bytes = message_bytes.clamp(MIN_MESSAGE_BYTES, MAX_MESSAGE_BYTES);
        // A record that is larger than the queue would wait for room forever.
        let queue_kbytes = message_bytes.div_ceil(1_024).max(65_536);

        let mut config = self.client();
        config
            // librdkafka disables idempotence by default. It requires acks=all, unlimited retries
            // and at most five requests in flight.
            .set("enable.idempotence", "true")
            .set("message.timeout.ms", DELIVERY_MS)
            .set("queue.buffering.max.messages", "10000")
            .set("queue.buffering.max.kbytes", queue_kbytes.to_string())
            // An idempotent client has one request per partition in flight
            // (confluentinc/librdkafka#4989). While other records wait for longer than this, its
            // thread polls without pause. Most brokers acknowledge a request within 20 ms.
            .set("linger.ms", "20")
            .set("statistics.interval.ms", statistics::INTERVAL_MS)
            .set("message.max.bytes", message_bytes.to_string())
            // The partitioner of Java producers, so that all producers send a key to the same
            // partition.
            .set("partitioner", "murmur2_random");
        self.finish(config)
    }

    /// Returns the configuration of a compressing producer. Its records may exceed `message_bytes`
    /// before compression, because the topic's limit applies to compressed records.
    pub(super) fn compressing_producer(&self, message_bytes: usize) -> ClientConfig {
        let mut config = self.producer(self.receive_bytes().max(message_bytes));
        // A small batch size, so that records which do not fit together are sent one by one.
        config
            .set("compression.codec", "zstd")
            // Callers wait for each dead letter.
            .set("linger.ms", "5")
            .set(
                "batch.size",
                message_bytes.min(MAX_MESSAGE_BYTES).to_string(),
            );
        self.finish(config)
    }

    /// Returns the configuration of a member of `group`.
    pub(super) fn member(&self, group: &str) -> ClientConfig {
        let mut config = self.reader();
        config
            // One of the warnings says that records were deleted before they were read.
            .set_log_level(RDKafkaLogLevel::Warning)
            .set("group.id", group)
            .set("enable.auto.offset.store", "false")
            .set("enable.auto.commit", "true")
            .set("auto.commit.interval.ms", "1000")
            .set("auto.offset.reset", "earliest")
            .set("statistics.interval.ms", statistics::INTERVAL_MS)
            .set("heartbeat.interval.ms", HEARTBEAT_MS)
            .set("max.poll.interval.ms", POLL_INTERVAL_MS)
            .set("partition.assignment.strategy", "cooperative-sticky");
        // Writers use an added partition within seconds, and its records would wait for minutes.
        refresh_often(&mut config);

        // Let the broker collect records. Otherwise it responds to the consumer of each region after
        // each write, which costs much processor time. If the caller has set a wait or a size for
        // fetches, collecting could stall the consumer.
        let tunes_fetches = self
            .properties
            .iter()
            .any(|(name, _)| name.contains("fetch"));
        if let Some(bytes) = self.prefetch_bytes {
            // One half is for the queue, and one for the fetch that fills it. The client refuses a
            // fetch size below its maximum size of a message, which limits only what it sends.
            let half = (bytes / 2).clamp(MIN_FETCH_BYTES, RANGE_FETCH_BYTES);
            let fetch_bytes = half.max(self.bytes("message.max.bytes").unwrap_or(0));
            config
                .set("queued.max.messages.kbytes", (half >> 10).to_string())
                .set("message.max.bytes", half.to_string())
                .set("fetch.max.bytes", fetch_bytes.to_string())
                // Most tables are idle. So a fetch waits long, and ends with the first record.
                .set("fetch.wait.max.ms", "500");
        } else if !tunes_fetches {
            config
                .set("fetch.min.bytes", "262144")
                .set("fetch.wait.max.ms", "50");
        }
        self.finish(config)
    }

    /// Returns the configuration of a reader that assigns its partitions itself.
    pub(super) fn reader(&self) -> ClientConfig {
        // The limit on the unpacked size of a gzip batch is shared by all clients of the process.
        native::allow_unpacked(self.receive_bytes() as u64);
        let mut config = self.client();
        config
            .set("isolation.level", "read_committed")
            .set("check.crcs", "true")
            // Limit the prefetch queue by bytes. With a low message limit, the queue would empty
            // quickly, and the next fetch would wait for the back-off (1 s by default).
            .set("queued.min.messages", "100000")
            .set("queued.max.messages.kbytes", "16384")
            .set("fetch.queue.backoff.ms", "20")
            .set("fetch.message.max.bytes", "1048576")
            .set("fetch.max.bytes", "16777216")
            .set(
                "receive.message.max.bytes",
                limits::RECEIVE_BYTES.to_string(),
            )
            .set("fetch.wait.max.ms", "100");
        self.finish(config)
    }

    /// Returns the configuration of a reader that joins no group. The client requires a group name
    /// for manual assignment; nothing is committed under that name.
    pub(super) fn reader_without_group(&self) -> ClientConfig {
        let mut config = self.reader();
        config
            .set("group.id", "geoclaim-reader")
            .set("enable.auto.commit", "false")
            .set("enable.partition.eof", "true")
            // If retention deletes the next record during the read, continue with the first
            // remaining one.
            .set("auto.offset.reset", "earliest");
        config
    }

    /// Returns the configuration of a reader of long ranges, which joins no group.
    ///
    /// The broker cuts off the last batch of each partition that reaches its limit, and sends that
    /// batch again with the next fetch. If one partition may fill a fetch, that happens only once.
    pub(super) fn range_reader(&self) -> ClientConfig {
        // The client refuses a fetch size below its maximum size of a message.
        let fetch_bytes = RANGE_FETCH_BYTES.max(self.bytes("message.max.bytes").unwrap_or(0));
        let mut config = self.reader_without_group();
        config
            .set("fetch.message.max.bytes", fetch_bytes.to_string())
            .set("fetch.max.bytes", fetch_bytes.to_string());
        self.finish(config)
    }

    /// Applies the caller's properties over the defaults.
    pub(super) fn finish(&self, mut config: ClientConfig) -> ClientConfig {
        for (name, value) in self.properties.iter() {
            // Only its statistics show a client that its brokers have moved.
            if name != "statistics.interval.ms" || value != "0" {
                config.set(name, value);
            }
        }
        iam::complete(&self.brokers, &self.properties, &mut config);
        token_file::complete(&mut config);
        security::complete(&mut config);
        config
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kafka::{
        closing::wait_for_closed_clients,
        properties::{REFUSED_PROPERTIES, REPLACED_PROPERTIES},
    };

    fn with(name: &str, value: &str) -> KafkaSettings {
        KafkaSettings {
            properties: [(name, value)].into(),
            ..KafkaSettings::new("localhost:9092")
        }
    }

    #[test]
    fn a_property_that_would_break_a_promise_is_refused_and_others_pass_through() {
        let replaced = REPLACED_PROPERTIES.map(|(name, ..)| name);
        for name in REFUSED_PROPERTIES
            .iter()
            .map(|(name, _)| *name)
            .chain(replaced)
        {
            assert!(
                with(name, "x")
                    .validate()
                    .unwrap_err()
                    .to_string()
                    .contains(name)
            );
        }
        let settings = with("linger.ms", "50");
        settings.validate().unwrap();
        assert_eq!(settings.producer(1_000_000).get("linger.ms"), Some("50"));
        assert_eq!(
            settings.producer(1_000_000).get("enable.idempotence"),
            Some("true")
        );
    }

    /// Returns whether a member lets the broker collect records if the caller sets this property.
    fn collects(name: &str) -> bool {
        with(name, "9000")
            .member("g")
            .get("fetch.min.bytes")
            .is_some()
    }

    #[test]
    fn a_member_lets_the_broker_collect_records_unless_the_caller_tunes_its_fetches() {
        assert!(collects("session.timeout.ms"));
        assert!(!collects("fetch.wait.max.ms") && !collects("max.partition.fetch.bytes"));
    }

    struct Unconnected;

    impl PooledClient for Unconnected {}

    fn client_of(settings: &KafkaSettings) -> Arc<Unconnected> {
        settings.pooled_client("test", || Ok(Unconnected)).unwrap()
    }

    #[test]
    fn only_unchanged_clones_of_a_job_share_a_client_which_ends_with_the_last() {
        let plain = with("sasl.password", "one");
        let job = plain.for_job();
        let client = client_of(&job);
        assert!(Arc::ptr_eq(&client, &client_of(&job.for_job())));

        let mut other_password = job.clone();
        other_password.properties.set("sasl.password", "two");
        let mut other_brokers = job.clone();
        other_brokers.brokers = "localhost:9093".to_owned();
        for other in [other_password, other_brokers, plain.for_job(), plain] {
            assert!(!Arc::ptr_eq(&client, &client_of(&other)));
        }
        drop(job);
        wait_for_closed_clients(Duration::from_secs(30));
        assert_eq!(Arc::strong_count(&client), 1);
    }

    #[test]
    fn the_session_is_short_unless_the_caller_has_chosen_it_or_a_slow_heartbeat() {
        for (name, value, session) in [
            ("client.id", "a", 10_000),
            ("heartbeat.interval.ms", "3000", 10_000),
            ("heartbeat.interval.ms", "15000", 45_000),
            ("session.timeout.ms", "6000", 6_000),
        ] {
            let settings = with(name, value);
            let set = settings
                .member("g")
                .get("session.timeout.ms")
                .unwrap()
                .parse();
            assert_eq!(set, Ok(session), "{name}={value}");
            assert_eq!(settings.session_timeout().as_millis(), session);
        }
    }

    #[test]
    fn idle_connections_are_kept_alive() {
        let settings = KafkaSettings::new("localhost:9092");
        for config in [settings.producer(1_000), settings.member("g")] {
            assert_eq!(config.get("socket.keepalive.enable"), Some("true"));
        }
    }
}
