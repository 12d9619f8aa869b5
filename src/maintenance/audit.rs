//! Audit of a store and its topics, with their snapshots.

use std::{collections::BTreeSet, sync::Arc};

use geoclaim_common::{
    Fault, Setting,
    retention::{listed_name, states, topics},
    store::StoreClock,
};
use geoclaim_producer::audit::{Audit, AuditSettings, Finding, Status};
use geoclaim_shard::{
    Connection,
    plumbing::{Snapshots, refilling},
};
use tokio::sync::mpsc;

use super::{
    Referrers,
    kept::{KeepRule, KeptSnapshots, SnapshotClaim},
    referrers::describe_topic,
};
use crate::StateProgress;

/// Name of the check of snapshots.
const CHECK: &str = "state";

/// Name of the check that a sweep would read all topics of the store.
const TOPICS_CHECK: &str = "topics of the store";

/// Audit whose store and topics are known. Made by [`Connection::audit`](crate::Connection::audit).
#[derive(Debug)]
#[must_use = "an audit does nothing until `run` is called"]
pub struct OpenAudit {
    /// The checks of store and topics. Change its settings if needed.
    pub audit: Audit,
    connection: Connection,
}

impl OpenAudit {
    pub(crate) async fn open(
        connection: &Connection,
        referrers: &Referrers,
    ) -> Result<Self, Fault> {
        let connection = connection.for_job();
        let kafka = connection.place().kafka_to("audit")?;
        let store = connection.readable_store().await?;
        let topics = referrers.topics(&connection, kafka, &store).await?;
        let own = match connection.template()? {
            Some(template) => topics
                .iter()
                .filter_map(|topic| Some(connection.for_table(template.table_of(topic)?)))
                .collect(),
            None => vec![connection.clone()],
        };
        let dead_letters = own
            .iter()
            .map(|own| (own.topic_name().to_owned(), own.dead_letter_topic_name()))
            .collect();
        let audit = Audit {
            settings: AuditSettings {
                dead_letters,
                archives: referrers.archives.clone(),
                ..AuditSettings::new(kafka.clone(), topics)
            },
            store,
            lifecycle: referrers.lifecycle(&connection).await?,
            counters: Arc::default(),
        };
        Ok(Self { audit, connection })
    }
}

impl OpenAudit {
    /// Runs all checks and returns their findings.
    pub async fn run(&self) -> Vec<Finding> {
        let mut findings = self.audit.run().await;
        // If the store does not list them, the audit has a finding for that.
        let states = states(&self.audit.store).await.unwrap_or_default();
        let topics = self.audit.settings.topics.iter();
        for topic in topics.filter(|topic| states.contains(*topic)) {
            match self.check_state(topic).await {
                Ok(state_findings) => findings.extend(state_findings),
                Err(fault) => findings.push(Finding::of(CHECK, &fault)),
            }
        }
        match self.check_topics(states).await {
            Ok(finding) => findings.extend(finding),
            Err(fault) => findings.push(Finding::of(TOPICS_CHECK, &fault)),
        }
        findings
    }

    /// Checks that the audit has all topics that are registered in the store or have a state there, as a sweep must.
    /// Returns no finding if none of its topics has used the store yet.
    async fn check_topics(&self, states: BTreeSet<String>) -> Result<Option<Finding>, Fault> {
        let settings = &self.audit.settings;
        let Some(first) = settings.topics.first() else {
            return Ok(None);
        };
        let Some(facts) = describe_topic(&settings.kafka, first).await? else {
            return Ok(None);
        };

        let mut unnamed = topics(&self.audit.store).await?;
        unnamed.extend(states);
        let count_before = unnamed.len();
        for topic in &settings.topics {
            // The store lists a topic by its name, or as `TOPIC@CLUSTER`.
            unnamed.remove(topic);
            unnamed.remove(&listed_name(topic, facts.cluster.as_deref()));
        }
        if unnamed.len() == count_before {
            return Ok(None);
        }

        if !unnamed.is_empty() {
            let unnamed = unnamed.into_iter().collect::<Vec<_>>().join(", ");
            let detail = message!(
                "further topics use the store: {unnamed}; a sweep with these settings does not trim them, and deletes nothing if one is gone; \
                 name them here and in the sweep, or let the sweep forget those that were deleted"
            );
            return Err(Fault::configuration(detail).about(Setting::AlsoTopics));
        }
        Ok(Some(Finding {
            check: TOPICS_CHECK,
            status: Status::Ok,
            detail: "a sweep with these settings reads all of them".into(),
        }))
    }

    /// Checks the kept snapshots of a topic, and that its log continues them. Returns one finding for the
    /// snapshots and one for their bodies; none for a topic without snapshots.
    async fn check_state(&self, topic: &str) -> Result<Vec<Finding>, Fault> {
        let store = &self.audit.store;
        let snapshots = Snapshots::of(store, topic, None);
        let now = StoreClock::new(store.clone()).ask().await?;
        let Some(kept) = KeptSnapshots::find(&snapshots, KeepRule::Recent(now)).await? else {
            return Ok(Vec::new());
        };

        let (sender, claims) = mpsc::channel(64);
        let read = async {
            kept.read(&StateProgress::default(), move |feature: SnapshotClaim| {
                let sender = sender.clone();
                async move {
                    // The receiver reads to the end, so sending cannot fail.
                    let label = format!("feature {}", feature.feature_id);
                    let _ = sender.send((label, feature.claim)).await;
                    Ok(())
                }
            })
            .await
        };
        let name = format!("snapshots of {topic}");
        let (read, bodies) = tokio::join!(read, self.audit.verify_claims(&name, claims));
        read?;
        kept.check_log(&self.connection.clone().topic(topic))
            .await?;

        let newest = kept.newest();
        let key = snapshots.key(newest.number);
        let status = if newest.complete {
            Status::Ok
        } else {
            Status::Wrong
        };
        let detail = if newest.complete {
            let features = newest.features();
            message!(
                "{topic}: {key} has {features} features, its parts are intact, and the topic continues it"
            )
        } else {
            message!(
                "{key} is incomplete: {topic} has lost records that no snapshot had; resend the whole dataset and delete missing features; {}",
                refilling()
            )
        };
        let state = Finding {
            check: CHECK,
            status,
            detail,
        };
        Ok(vec![state, bodies])
    }
}
