//! A topic of a Kafka cluster, with everything that is needed to write to it and to read it.

use std::time::Duration;

use super::{InputTopic, KafkaSettings, KafkaWriter, Membership, TopicFacts};
use crate::{
    Fault,
    limits::DEFAULT_MESSAGE_BYTES,
    stream::{SourceEnd, SourceSettings},
};

/// A topic of a Kafka cluster.
///
/// A publisher writes to its [writer](KafkaTopic::writer_with). A consumer reads it as a member of a
/// consumer group.
#[derive(Clone, Debug)]
pub struct KafkaTopic {
    kafka: KafkaSettings,
    name: String,
    source: SourceSettings,
    membership: Membership,
}

impl KafkaTopic {
    /// Creates a handle for a topic, without connecting to the cluster. `kafka` is a list of
    /// brokers, `HOST:PORT[,HOST:PORT…]`, or a [`KafkaSettings`].
    pub fn new(kafka: impl Into<KafkaSettings>, name: impl Into<String>) -> Self {
        Self {
            kafka: kafka.into(),
            name: name.into(),
            source: SourceSettings::default(),
            membership: Membership::default(),
        }
    }

    /// Sets the consumer group. Default: `geoclaim`.
    #[must_use]
    pub fn group(mut self, group: impl Into<String>) -> Self {
        self.source.group = group.into();
        self
    }

    /// Makes a consumer stop at the end of the topic. By default it waits for more records.
    #[must_use]
    pub fn until_end(mut self) -> Self {
        self.source.end = SourceEnd::EndOfTopic;
        self
    }

    /// Sets all settings of the source, among them the group.
    #[must_use]
    pub fn source_settings(mut self, source: SourceSettings) -> Self {
        self.source = source;
        self
    }

    /// Returns the topic for another member, whose offsets can have another label.
    #[must_use]
    pub fn with_new_membership(mut self) -> Self {
        self.membership = Membership::default();
        self
    }

    /// Returns the name of the topic.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Returns the settings of the cluster.
    pub fn kafka(&self) -> &KafkaSettings {
        &self.kafka
    }

    /// Returns the input for a writer that commits the consumer's progress in its own transactions.
    /// The writer must be opened before the consumer runs.
    pub fn input(&self) -> InputTopic {
        InputTopic {
            topic: self.name.clone(),
            membership: self.membership.clone(),
        }
    }

    /// Opens a writer for the topic, with limits that are already known.
    ///
    /// # Errors
    /// [`crate::FaultKind::Configuration`]: the settings are wrong.
    pub fn writer_with(&self, facts: &TopicFacts) -> Result<KafkaWriter, Fault> {
        let bytes = facts.max_message_bytes.unwrap_or(DEFAULT_MESSAGE_BYTES);
        Ok(KafkaWriter::open(&self.kafka, &self.name, bytes)?
            .with_cluster(facts.cluster.clone())
            .with_retention(facts.retention()))
    }

    pub(super) fn source(&self) -> &SourceSettings {
        &self.source
    }

    pub(super) fn membership(&self) -> &Membership {
        &self.membership
    }
}

impl TopicFacts {
    /// Returns how long the topic keeps a record: [`Duration::MAX`] if it never deletes one, `None`
    /// if unknown.
    pub fn retention(&self) -> Option<Duration> {
        let milliseconds = self.retention_ms?;
        Some(u64::try_from(milliseconds).map_or(Duration::MAX, Duration::from_millis))
    }
}
