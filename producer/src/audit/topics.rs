//! Checks the settings of topics, and whether bucket and ledger keep data long enough.

use std::time::Duration;

use geoclaim_common::{
    Fault, Setting, Timestamp,
    kafka::{Cleanup, KafkaSettings, TimestampType, TopicFacts, topic_facts},
    limits,
    retention::{self, LogRetention, body_lifetime, readable_for},
    store::Lifecycle,
};

use super::{AuditSettings, Finding};

/// What the brokers report about a topic.
#[derive(Debug)]
pub(super) struct Topic {
    name: String,
    has_state: bool,
    facts: Result<TopicFacts, Fault>,
    retention: Result<LogRetention, Fault>,
}

impl Topic {
    /// Returns whether the sweep deletes the records, and not the broker.
    fn is_trimmed(&self) -> bool {
        self.has_state
            && self
                .facts
                .as_ref()
                .is_ok_and(|facts| facts.retention_ms.is_some_and(i64::is_negative))
    }
}

/// Asks the brokers about a topic. Blocks.
pub(super) fn describe(kafka: &KafkaSettings, name: &str, has_state: bool) -> Topic {
    let facts = topic_facts(kafka, name).and_then(|facts| {
        facts.ok_or_else(|| {
            Fault::configuration(message!("topic {name} does not exist at {}", kafka.brokers))
        })
    });
    let retention = facts.clone().and_then(|_| {
        if has_state {
            LogRetention::of_topic_with_state(kafka, name, LogRetention::KEPT_EVENTS)
        } else {
            LogRetention::of_topic(kafka, name)
        }
    });

    Topic {
        has_state,
        name: name.to_owned(),
        facts,
        retention,
    }
}

fn unreported(setting: &'static str, topic: &str) -> Finding {
    Finding::unknown(
        setting,
        format!("the broker does not report {setting} of {topic}"),
    )
}

/// Checks the settings of one topic.
pub(super) fn findings(topic: &Topic, settings: &AuditSettings) -> Vec<Finding> {
    let name = &topic.name;
    let facts = match &topic.facts {
        Ok(facts) => facts,
        Err(fault) => return vec![Finding::of("topic", fault)],
    };

    let cleanup = match facts.cleanup {
        Some(Cleanup::Delete) => {
            Finding::ok("cleanup.policy", format!("{name}: old records are deleted"))
        }
        Some(_) => {
            let harm =
                "compaction drops earlier envelopes of a key, and never deletes the last one";
            let detail = message!("{name} is compacted: {harm}; set cleanup.policy=delete");
            Finding::wrong("cleanup.policy", detail)
        }
        None => unreported("cleanup.policy", name),
    };

    let retention = match &topic.retention {
        Ok(LogRetention { kept, earliest, .. }) => {
            let earliest = earliest.map_or("no records".to_owned(), |earliest| {
                format!("first record from {}", earliest.to_rfc3339())
            });
            let period = if topic.is_trimmed() {
                "until a snapshot has them and the sweep deletes them".to_owned()
            } else {
                format!("for {}", days(*kept))
            };
            let detail = message!("{name} keeps records {period}; {earliest}");
            Finding::ok("retention", detail)
        }
        Err(fault) => Finding::of("retention", fault),
    };

    let timestamps = match facts.timestamps {
        Some(TimestampType::LogAppend) => Finding::ok(
            "message.timestamp.type",
            format!("{name}: the broker sets the time of records"),
        ),
        Some(TimestampType::Create) => {
            let better = "prefer LogAppendTime, which does not depend on producers' clocks";
            let detail = message!("{name}: producers set the time of records; {better}");
            Finding::ok("message.timestamp.type", detail)
        }
        None => unreported("message.timestamp.type", name),
    };

    let needed_bytes = settings.inline_limit_bytes + limits::RECORD_OVERHEAD_BYTES;
    let sizes = match facts.max_message_bytes {
        Some(max_bytes) if needed_bytes > max_bytes => {
            let detail = message!(
                "{name} accepts records of {max_bytes} bytes, but the inline limit of {} needs {needed_bytes}; raise max.message.bytes or lower the inline limit",
                settings.inline_limit_bytes
            );
            Finding::wrong("max.message.bytes", detail)
        }
        Some(max_bytes) => Finding::ok(
            "max.message.bytes",
            format!(
                "{name} accepts records of {max_bytes} bytes; the inline limit is {}",
                settings.inline_limit_bytes
            ),
        ),
        None => unreported("max.message.bytes", name),
    };

    vec![
        cleanup,
        retention,
        timestamps,
        sizes,
        replicas(name, facts),
        in_sync(name, facts),
    ]
}

fn replicas(
    name: &str,
    TopicFacts {
        replicas, brokers, ..
    }: &TopicFacts,
) -> Finding {
    let wanted = (*brokers).min(3);
    if *replicas >= wanted {
        let detail = message!("{name}: replicas {replicas}, brokers {brokers}");
        return Finding::ok("replication", detail);
    }

    let what = format!("{name} has {replicas} replicas on {brokers} brokers");
    let detail = message!("{what}; use {wanted} or more, or a broken disk can lose envelopes");
    Finding::wrong("replication", detail)
}

fn in_sync(name: &str, facts: &TopicFacts) -> Finding {
    let check = "min.insync.replicas";
    // With fewer than three replicas, a minimum of two would stop writes when one broker fails.
    let wanted = if facts.replicas >= 3 { 2 } else { 1 };
    let is_redpanda = facts
        .cluster
        .as_ref()
        .is_some_and(|cluster| cluster.starts_with("redpanda."));

    match facts.min_insync_replicas {
        None if is_redpanda => Finding::ok(
            check,
            format!(
                "{name}: Redpanda has no such setting, and waits for a majority of the replicas"
            ),
        ),
        None => unreported(check, name),
        Some(min_replicas) if min_replicas > facts.replicas => Finding::wrong(
            check,
            format!(
                "{name} requires {min_replicas} replicas in sync but has {}, so it rejects all writes; lower {check}",
                facts.replicas
            ),
        ),
        Some(min_replicas) if min_replicas < wanted => {
            let harm = "an acknowledged envelope may be on only one disk";
            let detail = message!(
                "{name}: {min_replicas} of {} replicas: {harm}; set it to {wanted}",
                facts.replicas
            );
            Finding::wrong(check, detail)
        }
        Some(min_replicas) => Finding::ok(
            check,
            format!("{name}: {min_replicas} of {} replicas", facts.replicas),
        ),
    }
}

/// Checks that the topic `letters` keeps dead letters at least as long as the topic `name` keeps its
/// envelopes. A topic that the sweep trims has no retention to compare.
pub(super) fn dead_letters(topics: &[Topic], name: &str, letters: &str) -> Option<Finding> {
    let Topic { facts, .. } = topics
        .iter()
        .find(|topic| topic.name == name && !topic.is_trimmed())?;
    let letter_topic = topics.iter().find(|topic| topic.name == letters)?;
    let envelopes_ms = retention_ms(facts.as_ref().ok()?);
    let letters_ms = retention_ms(letter_topic.facts.as_ref().ok()?);

    let check = "retention of dead letters";
    Some(match (envelopes_ms, letters_ms) {
        (Some(envelopes_ms), Some(letters_ms)) if letters_ms < envelopes_ms => {
            let harm = "a dead letter can expire before its envelope; lengthen retention.ms";
            let detail = message!("{letters} keeps records for a shorter time than {name}: {harm}");
            Finding::wrong(check, detail)
        }
        (Some(_), Some(_)) => Finding::ok(
            check,
            format!("{letters} keeps records at least as long as {name}"),
        ),
        _ => Finding::unknown(
            check,
            format!("the broker does not report retention.ms of {letters}"),
        ),
    })
}

/// Returns the retention of a topic, with `i64::MAX` for an unlimited one.
fn retention_ms(facts: &TopicFacts) -> Option<i64> {
    facts
        .retention_ms
        .map(|millis| if millis < 0 { i64::MAX } else { millis })
}

/// Checks the bucket's lifecycle and the ledger against the retention boundary.
pub(super) fn boundary(
    topics: &[Topic],
    archives: Vec<Result<LogRetention, Fault>>,
    now: Option<Timestamp>,
    settings: &AuditSettings,
    lifecycle: &Lifecycle,
    has_state: bool,
) -> Vec<Finding> {
    let retention = topics
        .iter()
        .map(|topic| topic.retention.clone())
        .chain(archives)
        .collect::<Result<Vec<_>, Fault>>();
    let now = now.ok_or_else(|| Fault::unavailable("the store does not report its time"));
    let boundary =
        retention.and_then(|retention| retention::boundary(&retention, now?, &settings.timing));
    let boundary = match boundary {
        Ok(boundary) => boundary,
        Err(fault) => {
            let detail = message!("the retention boundary is unknown: {}", fault.message);
            return [
                "retention boundary",
                "lifecycle of the bucket",
                "retention of the ledger",
            ]
            .map(|check| Finding::unknown(check, &detail))
            .into();
        }
    };

    vec![
        Finding::ok(
            "retention boundary",
            format!("envelopes can refer to a body for {}", days(boundary)),
        ),
        expires(lifecycle, boundary, has_state),
        ledger(topics, boundary, settings),
    ]
}

/// Checks that the bucket keeps bodies long enough.
fn expires(lifecycle: &Lifecycle, boundary: Duration, has_state: bool) -> Finding {
    let check = "lifecycle of the bucket";
    let needed = body_lifetime(boundary);

    match lifecycle {
        Lifecycle::Never => Finding::ok(check, "it deletes no bodies"),
        Lifecycle::After(after) if has_state => Finding::wrong(
            check,
            format!(
                "it deletes bodies after {}, but a snapshot needs them for as long as their features exist; remove the rule",
                days(*after)
            ),
        ),
        Lifecycle::After(after) if *after >= needed => Finding::ok(
            check,
            format!(
                "it deletes bodies after {}; they are needed for {}",
                days(*after),
                days(needed)
            ),
        ),
        Lifecycle::After(after) => Finding::wrong(
            check,
            format!(
                "it deletes bodies after {}, but envelopes can refer to them for {}; lengthen the \
                 lifecycle to {} or more",
                days(*after),
                days(needed),
                days(needed)
            ),
        ),
        Lifecycle::Wrong(why) => Finding::wrong(check, why),
        Lifecycle::Unknown(why) => Finding::unknown(
            check,
            Setting::Lifecycle.after(message!("the lifecycle is unknown ({why}); say after which time the bucket deletes bodies, or never")),
        ),
    }
}

/// Checks that the ledger keeps events for as long as their records can be read. Considers both the
/// existing records and the topics' settings.
fn ledger(topics: &[Topic], boundary: Duration, settings: &AuditSettings) -> Finding {
    let check = "retention of the ledger";
    let Some(retention) = settings.ledger_retention else {
        return Finding::ok(check, "no limit is set for the ledgers");
    };

    let readable = topics
        .iter()
        .map(|topic| Ok((&*topic.name, topic.facts.as_ref().map_err(Fault::clone)?)))
        .collect::<Result<Vec<_>, Fault>>()
        .and_then(|facts| readable_for(&facts, &settings.timing));

    match readable.map(|readable| readable.max(boundary)) {
        Ok(needed) if retention >= needed => Finding::ok(
            check,
            format!(
                "it keeps events for {}; they are needed for {}",
                days(retention),
                days(needed)
            ),
        ),
        Ok(needed) => Finding::wrong(
            check,
            format!(
                "it deletes events after {}, but they can be delivered again for {} and would be applied twice; keep them longer",
                days(retention),
                days(needed)
            ),
        ),
        Err(fault) => Finding::unknown(check, fault.message),
    }
}

fn days(duration: Duration) -> String {
    format!("{:.1} days", duration.as_secs_f64() / 86_400.0)
}
