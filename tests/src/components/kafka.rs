//! Apache Kafka as a single node that is both broker and controller (KRaft), from the cached jars.
//!
//! Its settings suit tests: topics are not created automatically, a group forms without delay, and
//! internal topics are small. All other settings, such as message timestamps, have Kafka's
//! defaults.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::OnceLock;
use std::thread;
use std::time::{Duration, Instant};

use super::broker::{
    BrokerPlace, Listener, QUICK_COMPILER, QUICK_RETURN, format_storage, java_command,
    write_settings,
};
use super::folder::Folder;
use super::process::Signal;
use super::service::{Service, start_on_free_ports};
use super::{Unavailable, cache, shared, wire};

/// Environment variable with `HOST:PORT` of a running broker, which replaces the shared one. The
/// broker must be new, because tests leave their topics, and must not demand TLS or SASL.
pub const BROKERS_VARIABLE: &str = "GEOCLAIM_TEST_BROKERS";

/// Settings of the brokers of a cluster.
const REPLICATED: [(&str, &str); 6] = [
    QUICK_RETURN,
    ("default.replication.factor", "3"),
    ("min.insync.replicas", "2"),
    ("offsets.topic.replication.factor", "3"),
    ("transaction.state.log.replication.factor", "3"),
    ("transaction.state.log.min.isr", "2"),
];

/// A running broker.
///
/// It is killed and its data is removed when this value is dropped or the process ends.
#[derive(Debug)]
pub struct Kafka {
    /// `None` for a broker of another process. In this order, the broker ends before its data goes.
    own: Option<(Service, Folder)>,
    bootstrap: String,
}

/// Why a test cannot stop a broker, or read its files.
const NOT_OWN: &str = "this process has not started this broker";

impl Kafka {
    /// Returns the broker that all tests of this run share. The first call starts it, unless
    /// [`BROKERS_VARIABLE`] names one.
    ///
    /// Each test must use its own names for topics and groups.
    ///
    /// # Errors
    ///
    /// If Java or the jars are missing, or if the broker does not start. Later calls return the
    /// same result and do not try again.
    pub fn shared() -> Result<&'static Self, Unavailable> {
        static SHARED: OnceLock<Result<Kafka, Unavailable>> = OnceLock::new();
        SHARED
            .get_or_init(|| match shared::variable_of("kafka", "TEST_BROKERS")? {
                Some(bootstrap) => Self::running_at(bootstrap),
                None => Self::start_shared(),
            })
            .as_ref()
            .map_err(Clone::clone)
    }

    pub(super) fn start_shared() -> Result<Self, Unavailable> {
        match std::env::var(BROKERS_VARIABLE) {
            Ok(bootstrap) => Self::running_at(bootstrap),
            Err(_) => Self::start_with(&[super::broker::RARE_HEARTBEATS]),
        }
    }

    fn running_at(bootstrap: String) -> Result<Self, Unavailable> {
        if !wire::answers(&bootstrap) {
            return Err(Unavailable(format!("kafka: no answer from {bootstrap}")));
        }
        Ok(Self {
            own: None,
            bootstrap,
        })
    }

    /// Starts a separate broker, which the test may stop.
    ///
    /// # Errors
    ///
    /// As [`Kafka::shared`].
    pub fn start() -> Result<Self, Unavailable> {
        Self::start_with(&[QUICK_RETURN])
    }

    /// Starts a separate broker with additional settings. They override the settings for tests.
    ///
    /// # Errors
    ///
    /// As [`Kafka::shared`].
    pub fn start_with(settings: &[(&str, &str)]) -> Result<Self, Unavailable> {
        Self::start_with_listeners(&[], settings)
    }

    /// As [`Kafka::start_with`], with additional listeners.
    ///
    /// # Errors
    ///
    /// As [`Kafka::shared`].
    pub fn start_with_listeners(
        listeners: &[Listener],
        settings: &[(&str, &str)],
    ) -> Result<Self, Unavailable> {
        start_on_free_ports(|| {
            let mut places = BrokerPlace::for_cluster(1)
                .map_err(|error| Unavailable::because("kafka", &error))?;
            let mut place = places.remove(0);
            place.more = listeners.to_vec();
            Self::start_at(&place, settings)
        })
    }

    /// Starts a broker at this place. Brokers of a cluster must start at the same time, because
    /// they wait for each other.
    fn start_at(place: &BrokerPlace, settings: &[(&str, &str)]) -> Result<Self, Unavailable> {
        let java = cache::java()?;
        let jars = cache::kafka_jars()?;
        let folder = Folder::create_in_memory("kafka");
        let folder = folder.map_err(|error| Unavailable::because("kafka: no folder", &error))?;
        let path = folder.path();
        let bootstrap = place.address();
        write_settings(path, place, settings)
            .map_err(|error| Unavailable::because("kafka: cannot write its settings", &error))?;
        format_storage(path, place, &jars)
            .map_err(|error| Unavailable::because("kafka: cannot format its storage", &error))?;

        let log = path.join("server.log");
        let mut command = java_command(&java, &jars, path);
        // `tests/run` sets this only for the process that starts the shared servers.
        if std::env::var_os("TEST_SERVERS_RUN_LONG").is_none() {
            command.arg(QUICK_COMPILER);
        }
        let keys = "sasl.oauthbearer.jwks.endpoint.url";
        if let Some((_, url)) = settings.iter().find(|(name, _)| *name == keys) {
            command.arg(format!(
                "-Dorg.apache.kafka.{}={url}",
                "sasl.oauthbearer.allowed.urls"
            ));
        }
        command
            .arg("kafka.Kafka")
            .arg(path.join("server.properties"));
        let mut service = Service::new("kafka", command, log, vec![path.to_owned()]);

        service.start(|| wire::answers(&bootstrap))?;
        Ok(Self {
            own: Some((service, folder)),
            bootstrap,
        })
    }

    /// Starts a cluster of three brokers. Each topic has three replicas, and accepts records while
    /// two are available.
    ///
    /// # Errors
    ///
    /// As [`Kafka::shared`].
    pub fn start_cluster() -> Result<Vec<Self>, Unavailable> {
        Self::start_cluster_with(&[&REPLICATED[..]; 3])
    }

    /// Starts a cluster with one broker for each list of additional settings. Their ids begin at 1.
    ///
    /// # Errors
    ///
    /// As [`Kafka::shared`].
    pub fn start_cluster_with(settings: &[&[(&str, &str)]]) -> Result<Vec<Self>, Unavailable> {
        let places = BrokerPlace::for_cluster(settings.len());
        let places = places.map_err(|error| Unavailable::because("kafka", &error))?;
        thread::scope(|threads| {
            let start = |(place, own)| threads.spawn(move || Self::start_at(place, own));
            let brokers = places.iter().zip(settings.iter().copied());
            let starting: Vec<_> = brokers.map(start).collect();
            let failed = |_| {
                Err(Unavailable(
                    "kafka: the thread that starts it failed".into(),
                ))
            };
            let started = starting
                .into_iter()
                .map(|broker| broker.join().unwrap_or_else(failed));
            started.collect()
        })
    }

    /// Returns `127.0.0.1:PORT`, the same across restarts.
    pub fn bootstrap(&self) -> &str {
        &self.bootstrap
    }

    /// Returns that address if this process has started the broker, and so owns its topics.
    pub fn own_bootstrap(&self) -> Option<String> {
        self.own.as_ref().map(|_| self.bootstrap.clone())
    }

    /// Returns the broker's log file, which continues across restarts.
    pub fn log(&self) -> &Path {
        self.own.as_ref().expect(NOT_OWN).0.log()
    }

    /// Returns the broker's data folder, which has one folder per partition.
    pub fn data(&self) -> PathBuf {
        self.own.as_ref().expect(NOT_OWN).1.path().join("data")
    }

    /// Creates a topic and waits until every partition has a leader, so that clients can use it.
    ///
    /// `configs` are topic settings, such as `("retention.ms", "60000")`.
    ///
    /// # Errors
    ///
    /// If the broker refuses, for example because the topic exists or a setting is unknown.
    pub fn create_topic(
        &self,
        name: &str,
        partitions: usize,
        configs: &[(&str, &str)],
    ) -> io::Result<()> {
        self.create_replicated_topic(name, partitions, 1, configs)
    }

    /// As [`Kafka::create_topic`], with a number of partitions and replicas.
    ///
    /// # Errors
    ///
    /// As [`Kafka::create_topic`].
    pub fn create_replicated_topic(
        &self,
        name: &str,
        partitions: usize,
        replicas: i16,
        configs: &[(&str, &str)],
    ) -> io::Result<()> {
        let count = i32::try_from(partitions).map_err(io::Error::other)?;
        wire::create_topic(&self.bootstrap, name, count, replicas, configs)?;
        let deadline = Instant::now() + Duration::from_secs(120);
        while wire::partitions_with_leader(&self.bootstrap, name)? < partitions {
            if Instant::now() > deadline {
                return Err(io::Error::other(format!(
                    "topic {name}: some partitions have no leader after 120 s"
                )));
            }
            thread::sleep(Duration::from_millis(10));
        }
        Ok(())
    }

    /// Deletes all groups and topics.
    ///
    /// # Errors
    ///
    /// If another process has started the broker, or if a group still has members.
    pub fn empty(&self) -> io::Result<()> {
        self.own.as_ref().ok_or(io::Error::other(NOT_OWN))?;
        wire::delete_groups(&self.bootstrap, &wire::groups(&self.bootstrap)?)?;
        let topics = Vec::from_iter(wire::topics(&self.bootstrap, None)?.into_keys());
        wire::delete_topics(&self.bootstrap, &topics)?;
        let deadline = Instant::now() + Duration::from_secs(10);
        while !wire::topics(&self.bootstrap, None)?.is_empty() {
            if Instant::now() > deadline {
                return Err(io::Error::other("deleted topics still exist after 10 s"));
            }
            thread::sleep(Duration::from_millis(10));
        }
        Ok(())
    }

    fn service(&mut self) -> &mut Service {
        &mut self.own.as_mut().expect(NOT_OWN).0
    }

    /// Kills the broker (SIGKILL) and keeps its data. Does nothing if it is not running.
    pub fn stop_hard(&mut self) {
        self.service().stop_hard();
    }

    /// Restarts the broker with the same data and port, and waits until it responds. Kills it first
    /// if it is running.
    ///
    /// # Errors
    ///
    /// If the broker does not start.
    pub fn restart(&mut self) -> Result<(), Unavailable> {
        let bootstrap = self.bootstrap.clone();
        self.service().start(|| wire::answers(&bootstrap))
    }

    /// Freezes the broker (SIGSTOP): connections stay open, but it does not respond.
    ///
    /// # Errors
    ///
    /// If the broker is not running.
    pub fn pause(&mut self) -> io::Result<()> {
        self.service().signal(Signal::Stop)
    }

    /// Resumes a frozen broker (SIGCONT).
    ///
    /// # Errors
    ///
    /// If the broker is not running.
    pub fn resume(&mut self) -> io::Result<()> {
        self.service().signal(Signal::Continue)
    }
}
