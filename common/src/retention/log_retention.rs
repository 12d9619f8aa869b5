//! Retention of topics and archives, and the boundary that follows from it.

use std::time::Duration;

use super::ProtocolTiming;
use crate::{
    Fault, Message, Timestamp,
    kafka::{Cleanup, KafkaSettings, TopicFacts, bounds, facts_of_existing},
};

/// Retention of a topic or an archive.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogRetention {
    /// Name for messages, such as `topic features`.
    pub name: String,
    /// Configured retention.
    pub kept: Duration,
    /// Timestamp of the earliest record that can be read; `None` if there are no records.
    pub earliest: Option<Timestamp>,
}

impl LogRetention {
    /// Reads the settings of a topic and the first record of each partition. Blocks the thread.
    ///
    /// # Errors
    /// Returns an error if the topic does not exist or cannot be read, if its retention is unknown
    /// or unlimited, or if a first record has no timestamp.
    pub fn of_topic(settings: &KafkaSettings, topic: &str) -> Result<Self, Fault> {
        let facts = facts_of_existing(settings, topic)?;
        Self::with_records(settings, topic, configured_retention(topic, &facts)?)
    }

    /// Default time for which a sweep leaves the records in a topic with a state: 7 days.
    pub const KEPT_EVENTS: Duration = Duration::from_secs(7 * 86_400);

    /// Does the same as [`LogRetention::of_topic`] for a topic with a state. If the broker keeps its
    /// records forever, a sweep deletes them after the time `trimmed_after`.
    ///
    /// # Errors
    /// Returns the errors of [`LogRetention::of_topic`], but accepts an unlimited retention.
    pub fn of_topic_with_state(
        settings: &KafkaSettings,
        topic: &str,
        trimmed_after: Duration,
    ) -> Result<Self, Fault> {
        let facts = facts_of_existing(settings, topic)?;
        let kept = match (facts.cleanup, facts.retention_ms) {
            (Some(Cleanup::Delete), Some(..0)) => trimmed_after,
            _ => configured_retention(topic, &facts)?,
        };
        Self::with_records(settings, topic, kept)
    }

    fn with_records(settings: &KafkaSettings, topic: &str, kept: Duration) -> Result<Self, Fault> {
        let mut earliest: Option<Timestamp> = None;
        for (partition, bounds) in bounds(settings, topic)? {
            if bounds.has_records && bounds.earliest.is_none() {
                return Err(Fault::configuration(message!(
                    "cannot determine the age of topic {topic}: the first record of partition {partition} has no timestamp"
                )));
            }
            earliest = earliest.into_iter().chain(bounds.earliest).min();
        }
        Ok(Self {
            name: format!("topic {topic}"),
            kept,
            earliest,
        })
    }
}

/// Returns the configured retention of a topic, `retention.ms`.
fn configured_retention(topic: &str, facts: &TopicFacts) -> Result<Duration, Fault> {
    let cannot_limit = |why: Message| {
        Fault::configuration(message!("cannot limit the age of topic {topic}: {why}"))
    };
    match (facts.cleanup, facts.retention_ms) {
        (Some(Cleanup::Compact | Cleanup::CompactAndDelete), _) => Err(cannot_limit(message!(
            "it is compacted, so it keeps the last record of each key forever; hint: set cleanup.policy=delete"
        ))),
        (_, Some(retention)) if retention < 0 => Err(cannot_limit(message!(
            "it keeps records forever (retention.ms=-1); hint: set retention.ms"
        ))),
        (Some(Cleanup::Delete), Some(retention)) => {
            Ok(Duration::from_millis(retention.unsigned_abs()))
        }
        _ => Err(cannot_limit(message!(
            "the broker does not report its retention; hint: grant DescribeConfigs for this topic"
        ))),
    }
}

/// Returns the retention boundary of the given topics and archives.
///
/// # Errors
/// Returns an error if `retention` is empty, or if a record is later than `now` by more than the
/// margin.
pub fn boundary(
    retention: &[LogRetention],
    now: Timestamp,
    timing: &ProtocolTiming,
) -> Result<Duration, Fault> {
    let margin = timing.margin;
    let mut longest = None;
    for LogRetention {
        name,
        kept,
        earliest,
    } in retention
    {
        let age = earliest.map_or(Duration::ZERO, |earliest| now.since(earliest));
        if earliest.is_some_and(|earliest| earliest.since(now) > margin) {
            let what = format!(
                "cannot determine the age of {name}: its earliest record is in the future by more than the margin"
            );
            return Err(Fault::configuration(message!(
                "{what}; hint: correct the clocks of producers, brokers and store"
            )));
        }
        longest = longest.max(Some(age.max(*kept)));
    }

    let longest = longest.ok_or_else(|| {
        Fault::configuration("cannot determine the retention boundary: no topic was given")
    })?;
    Ok(longest.saturating_add(timing.slack()))
}

/// Returns the maximum age at which a record of these topics can be read, from their settings, plus
/// the margin.
///
/// Kafka deletes whole segments. A record can therefore stay longer than the retention, by the time
/// span of a segment.
///
/// # Errors
/// [`crate::FaultKind::Configuration`] with the topic whose retention is unlimited or unknown.
pub fn readable_for(
    topics: &[(&str, &TopicFacts)],
    timing: &ProtocolTiming,
) -> Result<Duration, Fault> {
    let mut longest = Duration::ZERO;
    for (name, facts) in topics {
        let segment = facts.segment_ms.map_or(Duration::ZERO, |segment| {
            Duration::from_millis(segment.unsigned_abs())
        });
        longest = longest.max(configured_retention(name, facts)?.saturating_add(segment));
    }
    Ok(longest.saturating_add(timing.margin))
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR: Duration = Duration::from_secs(3_600);
    const NOW: Timestamp = Timestamp::from_millis(1_000 * 3_600_000);

    fn facts(retention_ms: i64) -> TopicFacts {
        let cleanup = Some(Cleanup::Delete);
        TopicFacts {
            retention_ms: Some(retention_ms),
            segment_ms: Some(3_600_000),
            cleanup,
            ..TopicFacts::default()
        }
    }

    fn retention(kept: Duration, age: Option<Duration>) -> LogRetention {
        LogRetention {
            name: "topic t".into(),
            kept,
            earliest: age.map(|age| {
                Timestamp::from_millis(NOW.as_millis() - i64::try_from(age.as_millis()).unwrap())
            }),
        }
    }

    #[test]
    fn the_boundary_is_the_age_of_what_can_really_be_read_and_no_less_than_what_is_set() {
        let timing = ProtocolTiming::default();
        let bound = |retention: &[LogRetention]| boundary(retention, NOW, &timing).unwrap();
        assert_eq!(
            bound(&[retention(5 * HOUR, Some(9 * HOUR))]),
            9 * HOUR + timing.slack()
        );
        assert_eq!(
            bound(&[retention(5 * HOUR, Some(HOUR)), retention(7 * HOUR, None)]),
            7 * HOUR + timing.slack()
        );
        let ahead = LogRetention {
            earliest: Some(NOW.after(25 * HOUR)),
            ..retention(HOUR, None)
        };
        assert!(
            boundary(&[ahead], NOW, &timing)
                .unwrap_err()
                .to_string()
                .contains("its earliest record is in the future")
        );
        assert!(boundary(&[], NOW, &timing).is_err());
    }

    #[test]
    fn the_longest_of_all_counts_and_what_is_not_known_is_no_bound() {
        let timing = ProtocolTiming::default();
        let longest = readable_for(
            &[("a", &facts(3_600_000)), ("b", &facts(3 * 3_600_000))],
            &timing,
        )
        .unwrap();
        assert_eq!(longest, 4 * HOUR + 24 * HOUR);
        let compacted = TopicFacts {
            cleanup: Some(Cleanup::Compact),
            ..facts(1)
        };
        for bad in [
            facts(-1),
            TopicFacts {
                retention_ms: None,
                ..facts(1)
            },
            compacted,
        ] {
            let fault = readable_for(&[("a", &facts(1)), ("bad", &bad)], &timing).unwrap_err();
            assert!(fault.to_string().contains("topic bad"));
        }
    }
}
