//! The settings of the Kafka topics that geoclaim creates, and of those that must keep a state.

use std::collections::BTreeMap;

use geoclaim_common::{
    Fault, Message,
    kafka::{
        KafkaSettings, NewTopic, TopicFacts, ensure_topic, own_settings_of_topic, settings_of_topic,
    },
};

/// Settings with which only geoclaim deletes records.
const KEPT_FOREVER: [(&str, &str); 3] = [
    ("retention.ms", "-1"),
    ("retention.bytes", "-1"),
    ("cleanup.policy", "delete"),
];

/// Age at which the broker closes a segment of a new topic: one day. It deletes only whole segments, so the
/// bytes of a deleted record stay for as long as its segment is open.
const SEGMENT_MS: &str = "86400000";

/// How long a new topic keeps its records.
#[derive(Clone, Copy, Debug)]
pub(crate) enum TopicRetention<'a> {
    BrokerDefault,
    Forever,
    /// This number of milliseconds, whatever their size.
    Millis(u64),
    /// The limits of age and size that this topic has.
    Like(&'a str),
}

/// A topic that a job needs.
#[derive(Clone, Copy, Debug)]
pub(crate) struct WantedTopic<'a> {
    pub(crate) name: &'a str,
    /// Name and facts of the topic from which its records come. A new topic is as durable as that one.
    pub(crate) source: Option<(&'a str, &'a TopicFacts)>,
    /// `max.message.bytes`; `None` for the default of the broker.
    pub(crate) record_bytes: Option<usize>,
    pub(crate) retention: TopicRetention<'a>,
}

impl WantedTopic<'_> {
    /// Returns the facts of the topic. Creates a missing one, and waits until the brokers know it.
    /// `partitions` is called only then, and returns an error to forbid that. Blocks.
    pub(crate) fn ensure(
        &self,
        kafka: &KafkaSettings,
        partitions: impl FnOnce() -> Result<usize, Fault>,
    ) -> Result<TopicFacts, Fault> {
        let replicas = self.source.map_or(1, |(_, facts)| facts.replicas);
        ensure_topic(kafka, self.name, replicas, || {
            Ok(NewTopic {
                partitions: partitions()?,
                settings: self.settings(kafka)?.into_iter().collect(),
            })
        })
    }

    fn settings(&self, kafka: &KafkaSettings) -> Result<BTreeMap<String, String>, Fault> {
        let forever = KEPT_FOREVER.map(|(name, value)| (name.to_owned(), value.to_owned()));
        let mut settings = BTreeMap::from(forever);
        match self.retention {
            TopicRetention::BrokerDefault => settings.clear(),
            TopicRetention::Forever => {}
            TopicRetention::Millis(time) => {
                settings.insert("retention.ms".to_owned(), time.to_string());
            }
            TopicRetention::Like(topic) => {
                settings = settings_of_topic(kafka, topic)?;
                settings.retain(|name, _| name == "retention.ms" || name == "retention.bytes");
            }
        }

        settings.insert("segment.ms".to_owned(), SEGMENT_MS.to_owned());
        if let Some(bytes) = self.record_bytes {
            settings.insert("max.message.bytes".to_owned(), bytes.to_string());
        }
        // A new topic gets a default of the brokers anyway, and some providers refuse this setting.
        if let Some((source, _)) = self.source {
            settings
                .extend(own_settings_of_topic(kafka, source)?.remove_entry("min.insync.replicas"));
        }
        Ok(settings)
    }
}

/// Returns `CAUSE; hint: WHAT TO DO` if the settings of a topic do not show that the broker keeps all
/// its records. Blocks.
pub(crate) fn unfit_settings(kafka: &KafkaSettings, topic: &str) -> Result<Option<Message>, Fault> {
    let settings = settings_of_topic(kafka, topic)?;
    if !settings.contains_key("retention.ms") {
        return Ok(Some(message!(
            "the broker does not tell whether it keeps all records; hint: grant DescribeConfigs for the topic {topic}, which needs retention.ms=-1 and retention.bytes=-1"
        )));
    }

    let mut actual = Vec::new();
    let mut needed = Vec::new();
    for (name, wanted) in KEPT_FOREVER {
        if let Some(value) = settings.get(name).filter(|value| *value != wanted) {
            actual.push(format!("{name}={value}"));
            needed.push(format!("{name}={wanted}"));
        }
    }

    let actual = actual.join(" and ");
    let needed = needed.join(" and ");
    let cause =
        message!("the broker deletes its records, because it has {actual}; hint: set {needed}");
    Ok((!actual.is_empty()).then_some(cause))
}
