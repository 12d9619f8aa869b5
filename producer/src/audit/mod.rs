//! Audit: checks that topics, dead letters, bucket, ledger and limits fit together.
//!
//! These parts are configured in different systems. A mismatch often stays hidden until a replay
//! fails. Each check reports what it found and, if something is wrong or unknown, what to do.
//!
//! The audit writes small objects to test permissions, and deletes them. It changes nothing else,
//! unless `repair` marks damaged bodies.

mod bodies;
mod bucket;
mod claims;
mod topics;

use std::{path::PathBuf, sync::Arc, time::Duration};

use geoclaim_common::{
    Fault, Message, ToMessage,
    kafka::KafkaSettings,
    limits,
    retention::{ProtocolTiming, states},
    store::{Lifecycle, Store, StoreClock},
    task,
};
use serde::Serialize;

use crate::sweep::{ArchiveLog, ReferenceLog as _};
pub use bodies::{BodyCounters, BodySelection};

/// Status of a check.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Status {
    /// The check passed.
    Ok,
    /// The check failed.
    Wrong,
    /// The check could not be done, for example because a system did not answer.
    Unknown,
}

/// Result of a check.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Finding {
    /// Name of the check.
    pub check: &'static str,
    /// Status of the check.
    pub status: Status,
    /// What the check found, and what to do.
    pub detail: Message,
}

impl Finding {
    fn ok(check: &'static str, detail: impl ToMessage) -> Self {
        Self {
            check,
            status: Status::Ok,
            detail: detail.to_message(),
        }
    }

    fn wrong(check: &'static str, detail: impl ToMessage) -> Self {
        Self {
            check,
            status: Status::Wrong,
            detail: detail.to_message(),
        }
    }

    fn unknown(check: &'static str, detail: impl ToMessage) -> Self {
        Self {
            check,
            status: Status::Unknown,
            detail: detail.to_message(),
        }
    }

    /// Converts a fault to a finding: unknown if a system is unavailable, otherwise wrong.
    pub fn of(check: &'static str, fault: &Fault) -> Self {
        match fault.kind {
            geoclaim_common::FaultKind::Unavailable => Self::unknown(check, &fault.message),
            _ => Self::wrong(check, &fault.message),
        }
    }
}

/// Settings of an audit.
#[derive(Clone, Debug)]
pub struct AuditSettings {
    /// Connection settings for Kafka.
    pub kafka: KafkaSettings,
    /// Topics to check. The first one is the topic of the envelopes. The others are all further
    /// topics whose records refer to bodies in this store.
    pub topics: Vec<String>,
    /// Topics, each with the topic of its dead letters. A pair is checked only if `topics` has
    /// both. Default: none.
    pub dead_letters: Vec<(String, String)>,
    /// Files with envelopes that may be sent again. Default: none.
    pub archives: Vec<PathBuf>,
    /// The publishers' inline limit: maximum size of a record that contains its body, in bytes.
    /// Default: 262,144.
    pub inline_limit_bytes: usize,
    /// How long the consumers' ledgers keep events. Default (`None`): without limit.
    pub ledger_retention: Option<Duration>,
    /// Which bodies to fetch and verify. Default: those of the three oldest envelopes of each
    /// partition.
    pub choice: BodySelection,
    /// Whether to mark damaged bodies, so that the next publisher of such a body writes it again.
    /// Default: `false`.
    pub repair: bool,
    /// Maximum difference between two clocks. Default: 30 seconds.
    pub clock_tolerance: Duration,
    /// Timing of the protocol between publishers and the sweep.
    pub timing: ProtocolTiming,
}

impl AuditSettings {
    /// Creates settings with defaults for these topics.
    pub fn new(kafka: KafkaSettings, topics: Vec<String>) -> Self {
        Self {
            kafka,
            topics,
            dead_letters: Vec::new(),
            archives: Vec::new(),
            inline_limit_bytes: limits::INLINE_RECORD_BYTES,
            ledger_retention: None,
            choice: BodySelection::Oldest(3),
            repair: false,
            clock_tolerance: Duration::from_secs(30),
            timing: ProtocolTiming::default(),
        }
    }
}

/// An audit of one store and its topics.
#[derive(Clone, Debug)]
pub struct Audit {
    /// Settings of the audit.
    pub settings: AuditSettings,
    /// The store that contains the bodies.
    pub store: Store,
    /// When the bucket's lifecycle rules delete bodies.
    pub lifecycle: Lifecycle,
    /// Number of verified bodies, updated during the run.
    pub counters: Arc<BodyCounters>,
}

impl Audit {
    /// Runs all checks and returns their findings. A check whose system does not answer is
    /// `Unknown`.
    pub async fn run(&self) -> Vec<Finding> {
        let clock = StoreClock::new(self.store.clone());
        let mut findings = bucket::permissions(&self.store).await;
        findings.push(bucket::creates(&self.store).await);
        findings.push(bucket::clock(&clock, self.settings.clock_tolerance).await);

        let states = states(&self.store).await;
        findings.extend(
            states
                .as_ref()
                .err()
                .map(|fault| Finding::of("state", fault)),
        );
        let states = states.unwrap_or_default();
        let has_state = !states.is_empty();

        let settings = self.settings.clone();
        let (topics, archives) = task::spawn_blocking(move || {
            let topics = settings
                .topics
                .iter()
                .map(|name| topics::describe(&settings.kafka, name, states.contains(name)))
                .collect::<Vec<_>>();
            let archives: Vec<_> = settings
                .archives
                .into_iter()
                .map(|path| ArchiveLog::new(path).retention())
                .collect();
            (topics, archives)
        })
        .await
        .unwrap_or_default();
        for topic in &topics {
            findings.extend(topics::findings(topic, &self.settings));
        }
        for (name, letters) in &self.settings.dead_letters {
            findings.extend(topics::dead_letters(&topics, name, letters));
        }

        let now = clock.now().await.ok();
        findings.extend(topics::boundary(
            &topics,
            archives,
            now,
            &self.settings,
            &self.lifecycle,
            has_state,
        ));
        findings.extend(bodies::findings(self, &clock).await);
        findings
    }
}
