//! Checks the settings of topics, and whether bucket and ledger keep data long enough.

use std::{collections::BTreeSet, time::Duration};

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
        let is_unlimited = |facts: &TopicFacts| facts.retention_ms.is_some_and(i64::is_negative);
        self.has_state && self.facts.as_ref().is_ok_and(is_unlimited)
    }
}

/// Asks the brokers about each topic. `states` are the topics with a state. Blocks.
pub(super) fn ask(
    kafka: &KafkaSettings,
    topics: &[String],
    states: &BTreeSet<String>,
) -> Vec<Topic> {
    let ask = |name: &String| {
        let missing =
            || Fault::configuration(format!("topic {name} does not exist at {}", kafka.brokers));
        let facts = topic_facts(kafka, name).and_then(|facts| facts.ok_or_else(missing));
        let has_state = states.contains(name);
        let retention = facts.clone().and_then(|_| match has_state {
            true => LogRetention::of_topic_with_state(kafka, name, LogRetention::KEPT_EVENTS),
            false => LogRetention::of_topic(kafka, name),
        });
        Topic {
            has_state,
            name: name.clone(),
            facts,
            retention,
        }
    };
    topics.iter().map(ask).collect()
}

/// Checks the settings of one topic.
pub(super) fn findings(topic: &Topic, settings: &AuditSettings) -> Vec<Finding> {
    let name = &topic.name;
    let facts = match &topic.facts {
        Ok(facts) => facts,
        Err(fault) => return vec![Finding::of("topic", fault)],
    };
    let silent = |check, what: &str| {
        let detail = format!("the broker does not report {what} of {name}");
        Finding::unknown(check, detail)
    };
    let cleanup = match facts.cleanup {
        Some(Cleanup::Delete) => {
            Finding::ok("cleanup.policy", format!("{name}: old records are deleted"))
        }
        Some(_) => {
            let harm =
                "compaction drops earlier envelopes of a key, and never deletes the last one";
            let detail = format!("{name} is compacted: {harm}; set cleanup.policy=delete");
            Finding::wrong("cleanup.policy", detail)
        }
        None => silent("cleanup.policy", "cleanup.policy"),
    };
    let retention = match &topic.retention {
        Ok(LogRetention { kept, earliest, .. }) => {
            let earliest = earliest.map_or("no records".to_owned(), |earliest| {
                format!("first record from {}", earliest.to_rfc3339())
            });
            let kept = match topic.is_trimmed() {
                true => "until a snapshot has them and the sweep deletes them".to_owned(),
                false => format!("for {}", days(*kept)),
            };
            let detail = format!("{name} keeps records {kept}; {earliest}");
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
            let detail = format!("{name}: producers set the time of records; {better}");
            Finding::ok("message.timestamp.type", detail)
        }
        None => silent("message.timestamp.type", "message.timestamp.type"),
    };
    let sizes = match facts.max_message_bytes {
        Some(most) if settings.inline_limit_bytes + limits::RECORD_OVERHEAD_BYTES > most => {
            let detail = format!(
                "{name} accepts records of {most} bytes, but the inline limit of {} needs {}; raise max.message.bytes or lower the inline limit",
                settings.inline_limit_bytes,
                settings.inline_limit_bytes + limits::RECORD_OVERHEAD_BYTES
            );
            Finding::wrong("max.message.bytes", detail)
        }
        Some(most) => Finding::ok(
            "max.message.bytes",
            format!(
                "{name} accepts records of {most} bytes; the inline limit is {}",
                settings.inline_limit_bytes
            ),
        ),
        None => silent("max.message.bytes", "max.message.bytes"),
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
        let detail = format!("{name}: replicas {replicas}, brokers {brokers}");
        return Finding::ok("replication", detail);
    }
    let what = format!("{name} has {replicas} replicas on {brokers} brokers");
    let detail = format!("{what}; use {wanted} or more, or a broken disk can lose envelopes");
    Finding::wrong("replication", detail)
}

fn in_sync(name: &str, facts: &TopicFacts) -> Finding {
    let check = "min.insync.replicas";
    let wanted = if facts.replicas >= 3 { 2 } else { 1 };
    let is_redpanda = |cluster: &String| cluster.starts_with("redpanda.");
    match facts.min_insync_replicas {
        None if facts.cluster.as_ref().is_some_and(is_redpanda) => Finding::ok(
            check,
            format!(
                "{name}: Redpanda has no such setting, and waits for a majority of the replicas"
            ),
        ),
        None => Finding::unknown(
            check,
            format!("the broker does not report {check} of {name}"),
        ),
        Some(least) if least > facts.replicas => Finding::wrong(
            check,
            format!(
                "{name} requires {least} replicas in sync but has {}, so it rejects all writes; lower {check}",
                facts.replicas
            ),
        ),
        Some(least) if least < wanted => {
            let harm = "an acknowledged envelope may be on only one disk";
            let detail = format!(
                "{name}: {least} of {} replicas: {harm}; set it to {wanted}",
                facts.replicas
            );
            Finding::wrong(check, detail)
        }
        Some(least) => Finding::ok(
            check,
            format!("{name}: {least} of {} replicas", facts.replicas),
        ),
    }
}

/// Checks that the topic `letters` keeps dead letters at least as long as the first topic keeps its
/// envelopes. A topic that the sweep trims has no retention to compare.
pub(super) fn dead_letters(topics: &[Topic], letters: &str) -> Option<Finding> {
    let Topic { name, facts, .. } = topics.first().filter(|topic| !topic.is_trimmed())?;
    let of_letters = topics.iter().find(|topic| topic.name == letters)?;
    let (Ok(facts), Ok(of_letters)) = (facts, &of_letters.facts) else {
        return None;
    };
    let check = "retention of dead letters";
    let kept = |retention_ms: i64| {
        if retention_ms < 0 {
            i64::MAX
        } else {
            retention_ms
        }
    };
    Some(
        match (
            facts.retention_ms.map(kept),
            of_letters.retention_ms.map(kept),
        ) {
            (Some(topic), Some(kept)) if kept < topic => {
                let harm = "a dead letter can expire before its envelope; lengthen retention.ms";
                let detail =
                    format!("{letters} keeps records for a shorter time than {name}: {harm}");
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
        },
    )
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
    let timing = &settings.timing;
    let retention = topics
        .iter()
        .map(|topic| topic.retention.clone())
        .chain(archives)
        .collect::<Result<Vec<_>, Fault>>();
    let now = now.ok_or_else(|| Fault::unavailable("the store does not report its time"));
    let boundary = retention.and_then(|retention| retention::boundary(&retention, now?, timing));
    let boundary = match boundary {
        Ok(boundary) => boundary,
        Err(fault) => {
            let detail = format!("the retention boundary is unknown: {}", fault.detail);
            return [
                "retention boundary",
                "lifecycle of the bucket",
                "retention of the ledger",
            ]
            .map(|check| Finding::unknown(check, &*detail))
            .into();
        }
    };
    let mut findings = vec![Finding::ok(
        "retention boundary",
        format!("envelopes can refer to a body for {}", days(boundary)),
    )];
    findings.push(expires(lifecycle, boundary, has_state));
    findings.push(ledger(topics, boundary, settings));
    findings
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
        Lifecycle::Wrong(why) => Finding::wrong(check, &**why),
        Lifecycle::Unknown(why) => Finding::unknown(
            check,
            Setting::Lifecycle.after(format!("the lifecycle is unknown ({why}); say after which time the bucket deletes bodies, or never")),
        ),
    }
}

/// Checks that the ledger keeps events for as long as their records can be read. Considers both the
/// existing records and the topics' settings.
fn ledger(topics: &[Topic], boundary: Duration, settings: &AuditSettings) -> Finding {
    let check = "retention of the ledger";
    let Some(kept) = settings.ledger_retention else {
        return Finding::ok(check, "no limit is set for the ledgers");
    };
    let facts = topics
        .iter()
        .map(|topic| Ok((&*topic.name, topic.facts.as_ref().map_err(Fault::clone)?)));
    let readable = facts
        .collect::<Result<Vec<_>, Fault>>()
        .and_then(|facts| readable_for(&facts, &settings.timing));
    match readable.map(|readable| readable.max(boundary)) {
        Ok(needed) if kept >= needed => Finding::ok(
            check,
            format!(
                "it keeps events for {}; they are needed for {}",
                days(kept),
                days(needed)
            ),
        ),
        Ok(needed) => Finding::wrong(
            check,
            format!(
                "it deletes events after {}, but they can be delivered again for {} and would be applied twice; keep them longer",
                days(kept),
                days(needed)
            ),
        ),
        Err(fault) => Finding::unknown(check, fault.detail),
    }
}

fn days(duration: Duration) -> String {
    format!("{:.1} days", duration.as_secs_f64() / 86_400.0)
}
