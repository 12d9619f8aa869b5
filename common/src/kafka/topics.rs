//! Reads the configuration of topics and creates topics.

use std::{collections::BTreeMap, time::Duration};

use rdkafka::{
    consumer::{BaseConsumer, Consumer, ConsumerContext},
    error::KafkaError,
    metadata::{Metadata, MetadataTopic},
    types::RDKafkaErrorCode as Code,
};

use super::{
    KafkaSettings,
    client::{
        REQUEST_TIMEOUT, RETRY_PAUSE, note_created, retry_request, topic_gone, topic_metadata,
    },
    contact::{BROKER_TIMEOUT, MetadataClient, known_by_brokers, metadata_client, with_metadata},
    fault::{TopicAccess, cannot},
    native::{self, TopicSettings},
};
use crate::{Fault, FaultKind, clock::Stopwatch, telemetry};

/// Time in which all brokers learn of a new topic, as librdkafka assumes it.
const PROPAGATION_TIME: Duration = Duration::from_secs(30);

/// Partitions, replicas and settings of a topic. A setting is `None` if the broker does not report
/// it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TopicFacts {
    /// Number of partitions.
    pub partitions: usize,
    /// `max.message.bytes`: maximum size of a record batch, in bytes. The embedded broker does not
    /// report it.
    pub max_message_bytes: Option<usize>,
    /// `retention.ms`: how long records are kept, in milliseconds; -1 means without limit.
    pub retention_ms: Option<i64>,
    /// `segment.ms`: maximum time that one log segment spans, in milliseconds.
    pub segment_ms: Option<i64>,
    /// `cleanup.policy`.
    pub cleanup: Option<Cleanup>,
    /// `message.timestamp.type`.
    pub timestamps: Option<TimestampType>,
    /// `min.insync.replicas`: replicas that must store a record before it is acknowledged.
    pub min_insync_replicas: Option<usize>,
    /// Smallest number of replicas of any partition.
    pub replicas: usize,
    /// Number of brokers in the cluster.
    pub brokers: usize,
    /// Id of the cluster.
    pub cluster: Option<String>,
    /// A partition without a leader, if any. It can be neither read nor written.
    pub leaderless: Option<i32>,
}

/// How a topic removes old records (`cleanup.policy`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cleanup {
    /// Deletes old segments.
    Delete,
    /// Keeps the last record of each key without a time limit.
    Compact,
    /// Compacts, and deletes old segments.
    CompactAndDelete,
}

/// Who sets the timestamp of a record (`message.timestamp.type`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TimestampType {
    /// The producer.
    Create,
    /// The broker.
    LogAppend,
}

/// A topic to create.
#[derive(Clone, Debug, Default)]
pub struct NewTopic {
    /// Number of partitions.
    pub partitions: usize,
    /// Topic settings by name. All others, including the replication factor, use the broker's
    /// defaults.
    pub settings: Vec<(String, String)>,
}

/// Returns the facts of a topic as [`topic_facts`] does.
///
/// # Errors
/// Returns the errors of [`topic_facts`], and an error if the topic does not exist.
pub fn facts_of_existing(settings: &KafkaSettings, topic: &str) -> Result<TopicFacts, Fault> {
    topic_facts(settings, topic)?.ok_or_else(|| topic_missing(settings, topic))
}

/// Returns the error for a topic that does not exist.
pub(super) fn topic_missing(settings: &KafkaSettings, topic: &str) -> Fault {
    Fault::configuration(message!(
        "cannot read topic {topic}: it does not exist at {}; hint: check its name",
        settings.brokers
    ))
}

/// Asks a broker for the facts of a topic. Returns `None` if the topic does not exist. Blocks, up
/// to about 20 seconds.
///
/// # Errors
/// Returns an error if no broker answers or the broker refuses access.
pub fn topic_facts(settings: &KafkaSettings, topic: &str) -> Result<Option<TopicFacts>, Fault> {
    with_metadata(settings, topic, |client, metadata| {
        facts_in(client, metadata, topic)
    })
}

/// Returns the facts of a topic from its metadata and its settings; `None` if it does not exist.
fn facts_in(
    client: &MetadataClient,
    metadata: &Metadata,
    topic: &str,
) -> Result<Option<TopicFacts>, Fault> {
    // The client knows the id from the same response.
    let cluster = client.client().fetch_cluster_id(Duration::ZERO);
    let Some(entry) = topic_metadata(metadata, topic)? else {
        return Ok(None);
    };
    let partitions = entry.partitions();
    let facts = match topic_settings(client, metadata, topic) {
        Ok(settings) => facts_from_settings(&settings.all),
        // The topic was deleted after the metadata were fetched.
        Err(fault) if fault == topic_gone(topic) => return Ok(None),
        Err(fault) => return Err(fault),
    };

    let replicas = partitions
        .iter()
        .map(|partition| partition.replicas().len())
        .min()
        .unwrap_or(0);
    let leaderless = partitions
        .iter()
        .find(|partition| partition.leader() < 0)
        .map(|partition| partition.id());
    Ok(Some(TopicFacts {
        partitions: partitions.len(),
        replicas,
        leaderless,
        cluster,
        brokers: metadata.brokers().len(),
        ..facts
    }))
}

/// Returns the settings of a topic by name; none if the broker does not tell this client. Blocks.
///
/// # Errors
/// Returns the errors of [`facts_of_existing`].
pub fn settings_of_topic(
    settings: &KafkaSettings,
    topic: &str,
) -> Result<BTreeMap<String, String>, Fault> {
    with_metadata(settings, topic, |client, metadata| {
        Ok(topic_settings(client, metadata, topic)?.all)
    })
}

/// Returns those [settings](settings_of_topic) that are set on the topic itself. Blocks.
///
/// # Errors
/// Returns the errors of [`facts_of_existing`].
pub fn own_settings_of_topic(
    settings: &KafkaSettings,
    topic: &str,
) -> Result<BTreeMap<String, String>, Fault> {
    with_metadata(settings, topic, |client, metadata| {
        Ok(topic_settings(client, metadata, topic)?.own)
    })
}

/// Sends a request about a topic to the leader of one partition, then to the other brokers in turn,
/// until one responds. `request` receives the id of a broker and a timeout.
pub(super) fn request_in_turn<C: ConsumerContext, T>(
    client: &BaseConsumer<C>,
    metadata: &Metadata,
    topic: &str,
    request: impl Fn(i32, Duration) -> Result<T, Code>,
) -> Result<T, Fault> {
    let leader = metadata
        .topics()
        .iter()
        .flat_map(MetadataTopic::partitions)
        .map(|partition| partition.leader())
        .find(|id| *id >= 0);
    let others = metadata
        .brokers()
        .iter()
        .map(|broker| broker.id())
        .filter(|id| Some(*id) != leader);
    let mut brokers = leader.into_iter().chain(others).cycle();

    retry_request(client, TopicAccess::to("Describe", topic), || {
        brokers
            .next()
            .ok_or(Code::BrokerNotAvailable)
            .and_then(|broker| request(broker, BROKER_TIMEOUT))
            .map_err(KafkaError::AdminOp)
    })
}

/// Returns the settings of a topic by name. Returns none if the broker does not tell this client,
/// and logs a warning if a permission is missing for it.
pub(super) fn topic_settings<C: ConsumerContext>(
    client: &BaseConsumer<C>,
    metadata: &Metadata,
    topic: &str,
) -> Result<TopicSettings, Fault> {
    request_in_turn(
        client,
        metadata,
        topic,
        |broker, timeout| match native::topic_settings(client.client(), broker, topic, timeout) {
            Err(code @ (Code::TopicAuthorizationFailed | Code::ClusterAuthorizationFailed)) => {
                let access = TopicAccess::to("DescribeConfigs", topic);
                telemetry::topic_settings_denied(topic, &access.fault(&KafkaError::AdminOp(code)));
                Ok(TopicSettings::default())
            }
            Err(Code::UnsupportedFeature | Code::UnsupportedVersion | Code::InvalidRequest) => {
                Ok(TopicSettings::default())
            }
            response => response,
        },
    )
}

/// Returns the facts that follow from the settings of a topic.
fn facts_from_settings(settings: &BTreeMap<String, String>) -> TopicFacts {
    let value = |name: &str| settings.get(name).map(String::as_str);
    TopicFacts {
        max_message_bytes: value("max.message.bytes").and_then(|value| value.parse().ok()),
        retention_ms: value("retention.ms").and_then(|value| value.parse().ok()),
        segment_ms: value("segment.ms").and_then(|value| value.parse().ok()),
        cleanup: value("cleanup.policy").map(|policy| {
            match (policy.contains("compact"), policy.contains("delete")) {
                (false, _) => Cleanup::Delete,
                (true, false) => Cleanup::Compact,
                (true, true) => Cleanup::CompactAndDelete,
            }
        }),
        timestamps: value("message.timestamp.type").map(|kind| match kind {
            "LogAppendTime" => TimestampType::LogAppend,
            _ => TimestampType::Create,
        }),
        min_insync_replicas: value("min.insync.replicas").and_then(|value| value.parse().ok()),
        ..TopicFacts::default()
    }
}

/// Returns the [`TopicFacts`] of a topic. Creates the topic if it does not exist.
///
/// `new` is called only for a missing topic. It returns the settings of the new topic, or an error
/// if the topic must not be created. Waits until each broker that answers knows a new topic.
/// Blocks for up to about a minute.
///
/// If `replicas` is above 1, a new topic gets this number of replicas instead of the broker's
/// default, which is 1 in Redpanda.
///
/// # Errors
/// Returns an error of `new`, or an error if the broker refuses or does not answer.
pub fn ensure_topic(
    settings: &KafkaSettings,
    name: &str,
    replicas: usize,
    new: impl FnOnce() -> Result<NewTopic, Fault>,
) -> Result<TopicFacts, Fault> {
    let settings = &settings.for_job();
    if let Some(facts) = topic_facts(settings, name)? {
        return Ok(facts);
    }

    create_topic(settings, name, replicas, &new()?)?;
    note_created(name);

    // The brokers learn of a new topic one after the other, so this waits until none denies it.
    let waiting = Stopwatch::start();
    while waiting.elapsed() < PROPAGATION_TIME {
        let facts = with_metadata(settings, name, |client, metadata| {
            if known_by_brokers(client, metadata, name).contains(&false) {
                return Ok(None);
            }
            facts_in(client, metadata, name)
        })?;
        if let Some(facts) = facts.filter(|facts| facts.partitions > 0) {
            if facts.replicas < facts.brokers.min(3) {
                telemetry::few_replicas(name, facts.replicas, facts.brokers);
            }
            return Ok(facts);
        }
        std::thread::sleep(RETRY_PAUSE);
    }
    Err(Fault::unavailable(message!(
        "cannot see the new topic {name} after {} s; hint: try again",
        PROPAGATION_TIME.as_secs()
    )))
}

/// Creates a topic. Leaves an existing topic unchanged. Blocks for up to 15 seconds.
///
/// # Errors
/// Returns an error if the broker refuses or does not answer.
fn create_topic(
    settings: &KafkaSettings,
    name: &str,
    replicas: usize,
    topic: &NewTopic,
) -> Result<(), Fault> {
    let client = metadata_client(settings)?;
    let partitions = i32::try_from(topic.partitions).unwrap_or(i32::MAX);
    let replicas = i32::try_from(replicas).ok().filter(|count| *count > 1);
    let mut reason = None;
    let code = match native::create_topic(
        client.client(),
        name,
        partitions,
        // With -1, the broker takes its default number of replicas.
        replicas.unwrap_or(-1),
        &topic.settings,
        REQUEST_TIMEOUT,
        &mut reason,
    ) {
        Ok(()) | Err(Code::TopicAlreadyExists) => return Ok(()),
        Err(code) => code,
    };

    let mut fault = TopicAccess::to("Create", name).fault(&KafkaError::AdminOp(code));
    if let Some(reason) = reason {
        fault.message = message!("the broker says {reason:?}: {fault}");
    }
    let fault = match code {
        // Another topic has as many replicas, so brokers are down.
        Code::InvalidReplicationFactor if replicas.is_some() => {
            fault.with_kind(FaultKind::Unavailable)
        }
        Code::InvalidRequest => fault.with_kind(FaultKind::Configuration),
        Code::UnsupportedFeature => Fault::configuration(message!(
            "the broker has no request CreateTopics; hint: create the topic with the tools of its provider"
        )),
        _ => fault,
    };
    Err(cannot_create(name, topic, &fault))
}

/// Returns the error for a refused topic. A configuration error lists the settings that it needs.
fn cannot_create(name: &str, topic: &NewTopic, cause: &Fault) -> Fault {
    let fault = cannot(&format!("create topic {name}"), cause);
    if fault.kind != FaultKind::Configuration || topic.settings.is_empty() {
        return fault;
    }

    let pairs: Vec<_> = topic
        .settings
        .iter()
        .map(|(name, value)| format!("{name}={value}"))
        .collect();
    fault.adding(message!("the topic needs {}", pairs.join(", ")))
}
