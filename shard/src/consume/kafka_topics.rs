//! Settings of the Kafka topics that a consumer reads and writes.

use std::time::Duration;

use geoclaim_common::{
    Clock as _, Fault, FaultKind, Setting,
    clock::{SystemClock, short_duration},
    kafka::{DEFAULT_MESSAGE_BYTES, KafkaSettings, TopicFacts, facts_of_existing},
    limits,
    retention::{LogRetention, ProtocolTiming, boundary, readable_for},
};

use crate::{
    Notice,
    notice::NoticeList,
    topics::{TopicRetention, WantedTopic, blocking},
};

/// Additional record size of a new topic for dead letters, for their headers.
const LETTER_OVERHEAD_BYTES: usize = 64 << 10;

/// Retention of a new topic for dead letters: 30 days.
const LETTER_RETENTION_MS: u64 = 30 * 24 * 3_600 * 1_000;

/// Kafka topics of a consumer with their settings.
pub(super) struct KafkaTopics {
    /// Largest record that the topic for dead letters accepts.
    pub(super) letter_bytes: usize,
    facts: [(String, TopicFacts); 2],
}

impl KafkaTopics {
    /// Reads the settings of both topics. Creates the topic for dead letters if it does not exist.
    pub(super) async fn open(
        kafka: &KafkaSettings,
        topic: &str,
        letters: &str,
        notices: NoticeList,
    ) -> Result<Self, Fault> {
        let kafka = kafka.clone();
        let topic = topic.to_owned();
        let letters = letters.to_owned();

        blocking(move || {
            let facts = facts_of_existing(&kafka, &topic)?;
            let record_bytes = facts
                .max_message_bytes
                .unwrap_or(DEFAULT_MESSAGE_BYTES)
                // The consumer reads no larger record, and brokers refuse very high limits.
                .min(kafka.receive_bytes());
            let wanted_bytes = record_bytes + LETTER_OVERHEAD_BYTES;

            let letter_topic = WantedTopic {
                name: &letters,
                source: Some((&topic, &facts)),
                record_bytes: Some(wanted_bytes),
                retention: TopicRetention::Millis(LETTER_RETENTION_MS),
            };
            let letter_facts = letter_topic
                .ensure(&kafka, || Ok(facts.partitions))
                .map_err(|fault| match fault.kind {
                    FaultKind::Configuration => fault
                        .advising("create the topic, or name another one")
                        .about(Setting::DeadLetterTopic),
                    _ => fault,
                })?;

            let letter_bytes = letter_facts.max_message_bytes.unwrap_or(wanted_bytes);
            if letter_bytes < record_bytes + limits::LETTER_HEADER_BYTES {
                notices.give(Notice::SmallDeadLetterTopic {
                    topic: letters.clone(),
                    bytes: letter_bytes,
                    needed_bytes: wanted_bytes,
                });
            }

            Ok(Self {
                letter_bytes,
                facts: [(topic, facts), (letters, letter_facts)],
            })
        })
        .await
    }

    /// Returns the id of the Kafka cluster, if it has one.
    pub(super) fn cluster(&self) -> Option<String> {
        let [(_, facts), _] = &self.facts;
        facts.cluster.clone()
    }

    /// Checks that the ledger keeps an event for longer than a topic can deliver it again.
    /// Considers the settings of the topics and their oldest records.
    pub(super) async fn check_ledger(
        &self,
        kafka: &KafkaSettings,
        retention: Option<Duration>,
    ) -> Result<(), Fault> {
        let Some(retention) = retention else {
            return Ok(());
        };

        let kafka = kafka.clone();
        let facts = self.facts.clone();
        let [(topic, _), (letters, _)] = &self.facts;
        let needed = blocking(move || {
            deliverable_for(&kafka, &facts).map_err(|fault| {
                fault
                    .offering("or set no retention of the ledger, so that it keeps every event")
                    .about(Setting::LedgerRetention)
            })
        })
        .await?;
        if retention >= needed {
            return Ok(());
        }

        // Rounded up to hours, or beyond two days to days, so that the value is short.
        let unit = if needed.as_secs() <= 172_800 {
            3_600
        } else {
            86_400
        };
        let needed = Duration::from_secs(needed.as_secs().next_multiple_of(unit));
        let retention = short_duration(retention);
        let needed = short_duration(needed);
        Err(Fault::configuration(message!(
            "cannot delete events from the ledger after {retention}: {topic} or {letters} can deliver them again for {needed}, \
             and they would be applied twice; hint: keep them for {needed} or more, or set no retention"
        )).about(Setting::LedgerRetention))
    }
}

/// Returns how long any of the topics can deliver an event again. Blocks.
fn deliverable_for(
    kafka: &KafkaSettings,
    topics: &[(String, TopicFacts)],
) -> Result<Duration, Fault> {
    let timing = ProtocolTiming::default();
    let facts_by_name: Vec<_> = topics
        .iter()
        .map(|(name, facts)| (&**name, facts))
        .collect();
    let configured_time = readable_for(&facts_by_name, &timing)?;
    let logs = topics
        .iter()
        .map(|(name, _)| LogRetention::of_topic(kafka, name))
        .collect::<Result<Vec<_>, Fault>>()?;
    Ok(configured_time.max(boundary(&logs, SystemClock.now(), &timing)?))
}
