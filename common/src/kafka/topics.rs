//! Reads the configuration of topics and creates topics.

use std::time::Duration;

use rdkafka::{
    admin::{
        AdminClient, AdminOptions, NewTopic as AdminTopic, ResourceSpecifier, TopicReplication,
    },
    client::DefaultClientContext,
    consumer::{BaseConsumer, Consumer, ConsumerContext},
    metadata::{Metadata, MetadataTopic},
    types::RDKafkaErrorCode as Code,
};

use super::{
    KafkaSettings,
    contact::{REQUEST_TIMEOUT, metadata},
    fault::right_for,
};
use crate::{Fault, clock::Stopwatch};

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
    topic_facts(settings, topic)?.ok_or_else(|| missing(settings, topic))
}

/// Returns the error for a topic that does not exist.
pub(super) fn missing(settings: &KafkaSettings, topic: &str) -> Fault {
    Fault::configuration(format!(
        "cannot read topic {topic}: it does not exist at {}; check its name",
        settings.brokers
    ))
}

/// Asks a broker for the facts of a topic. Returns `None` if the topic does not exist. Blocks, up
/// to about 20 seconds.
///
/// # Errors
/// Returns an error if no broker answers or the broker refuses access.
pub fn topic_facts(settings: &KafkaSettings, topic: &str) -> Result<Option<TopicFacts>, Fault> {
    let (metadata, cluster) = metadata(settings, topic)?;
    let Some(found) = described(&metadata, topic)? else {
        return Ok(None);
    };
    let partitions = found.partitions();
    let facts = configured(settings, topic).unwrap_or_default();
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

/// Returns what the metadata say about a topic; `None` if it does not exist.
pub(super) fn described<'a>(
    metadata: &'a Metadata,
    topic: &str,
) -> Result<Option<&'a MetadataTopic>, Fault> {
    let Some(found) = metadata.topics().iter().find(|found| found.name() == topic) else {
        return Ok(None);
    };
    match found.error().map(Code::from) {
        None => {}
        Some(Code::UnknownTopicOrPartition | Code::UnknownTopic) => return Ok(None),
        Some(code) => {
            let why = match right_for(code) {
                Some(right) => format!("the user has no access; {right}"),
                None => code.to_string(),
            };
            return Err(Fault::configuration(format!(
                "cannot use topic {topic}: {why}"
            )));
        }
    }
    Ok(Some(found))
}

/// Returns the first offset of a partition and the offset after its last record. Retries for a new
/// topic until the client knows the partition.
pub(super) fn watermarks<C: ConsumerContext>(
    client: &BaseConsumer<C>,
    topic: &str,
    partition: i32,
) -> Result<(i64, i64), Fault> {
    let waiting = Stopwatch::start();
    loop {
        match client.fetch_watermarks(topic, partition, REQUEST_TIMEOUT) {
            Err(error)
                if error.rdkafka_error_code() == Some(Code::UnknownPartition)
                    && waiting.elapsed() < REQUEST_TIMEOUT =>
            {
                std::thread::sleep(Duration::from_millis(100));
            }
            found => return found.map_err(Fault::from),
        }
    }
}

/// Returns a topic's settings, or `None` if the broker does not report them.
fn configured(settings: &KafkaSettings, topic: &str) -> Option<TopicFacts> {
    let admin = admin(settings).ok()?;
    let options = AdminOptions::new().request_timeout(Some(Duration::from_secs(5)));
    let answers = futures_executor::block_on(
        admin.describe_configs(&[ResourceSpecifier::Topic(topic)], &options),
    )
    .ok()?;
    let config = answers.into_iter().next()?.ok()?;
    let entries = config.entry_map();
    let value = |name: &str| entries.get(name)?.value.as_deref();
    Some(TopicFacts {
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
    })
}

/// Returns the [`TopicFacts`] of a topic. Creates the topic if it does not exist.
///
/// `new` is called only for a missing topic. It returns the settings of the new topic, or an error
/// if the topic must not be created. Waits until the brokers know a new topic. Blocks for up to 30
/// seconds.
///
/// # Errors
/// Returns an error of `new`, or an error if the broker refuses or does not answer.
pub fn ensure_topic(
    settings: &KafkaSettings,
    name: &str,
    new: impl FnOnce() -> Result<NewTopic, Fault>,
) -> Result<TopicFacts, Fault> {
    if let Some(facts) = topic_facts(settings, name)? {
        return Ok(facts);
    }
    create_topic(settings, name, &new()?)?;
    let waiting = Stopwatch::start();
    while waiting.elapsed() < REQUEST_TIMEOUT {
        if let Some(facts) = topic_facts(settings, name)?.filter(|facts| facts.partitions > 0) {
            return Ok(facts);
        }
        std::thread::sleep(Duration::from_millis(100));
    }
    Err(Fault::unavailable(format!(
        "cannot see the new topic {name} after {} s; try again",
        REQUEST_TIMEOUT.as_secs()
    )))
}

/// Creates a topic. Leaves an existing topic unchanged. Blocks for up to 15 seconds.
///
/// # Errors
/// Returns an error if the broker refuses or does not answer.
fn create_topic(settings: &KafkaSettings, name: &str, topic: &NewTopic) -> Result<(), Fault> {
    let admin = admin(settings)?;
    let partitions = i32::try_from(topic.partitions).map_err(|_| {
        Fault::configuration(format!(
            "cannot create topic {name}: it has too many partitions; use fewer"
        ))
    })?;
    let mut wanted = AdminTopic::new(name, partitions, TopicReplication::Fixed(-1));
    for (name, value) in &topic.settings {
        wanted = wanted.set(name, value);
    }
    let options = AdminOptions::new()
        .operation_timeout(Some(REQUEST_TIMEOUT))
        .request_timeout(Some(REQUEST_TIMEOUT));
    let answers = futures_executor::block_on(admin.create_topics([&wanted], &options))?;
    match answers.into_iter().next() {
        Some(Err((name, code))) if code != Code::TopicAlreadyExists => Err(Fault::configuration(
            format!("cannot create topic {name}: {code}"),
        )),
        _ => Ok(()),
    }
}

pub(super) fn admin(settings: &KafkaSettings) -> Result<AdminClient<DefaultClientContext>, Fault> {
    settings
        .finish(settings.client())
        .create()
        .map_err(Fault::from)
}
