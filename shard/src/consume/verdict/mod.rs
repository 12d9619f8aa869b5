//! Answers why a copy has a feature, or lacks it.
//!
//! - `copy.rs`: what the sink has of the feature, and how far it has read.
//! - `topic.rs`: what the state and the dead letters of a topic have of it.
//!
//! The copy is read first, then its topic, and then the source of a router. So none of them seems
//! to be ahead of the one that feeds it.

mod copy;
mod topic;

use std::{sync::Arc, time::Duration};

use geoclaim_common::{Fault, FaultKind, FeatureFilter, ToMessage};
use geoclaim_consumer::{areas::AreaSet, ledger::LedgerKey};
use serde::Serialize;

use super::filter::FilterGuard;
use crate::{Connection, JobFuture, sink::SinkUrl};
use copy::CopiedFeature;
use topic::TopicFeature;

/// Longest wait for the copy. The lock that has stopped its consumer stops a reader too.
const SINK_TIMEOUT: Duration = Duration::from_secs(20);

/// What `geoclaim inspect --feature` asks.
#[derive(Debug)]
pub struct FeatureQuestion {
    /// Id of the feature.
    pub feature_id: String,
    /// The copy to look into, if any.
    pub sink: Option<SinkUrl>,
    /// Layer of that copy.
    pub layer: String,
    /// Chooses among several copies in the layer. Without a sink, it names a group.
    pub consumer: Option<String>,
    /// The areas of the consumer. A copy keeps only a digest of its areas and its filter.
    pub areas: Option<AreaSet>,
    /// The filter of the consumer.
    pub filter: Option<FeatureFilter>,
}

/// Answer to a [`FeatureQuestion`].
#[derive(Debug, Serialize)]
pub struct FeatureVerdict {
    /// Stable name in the JSON report.
    pub kind: &'static str,
    /// The verdict for people.
    pub message: String,
}

impl FeatureVerdict {
    fn new(kind: &'static str, message: impl ToMessage) -> Self {
        let message = message.to_message().sentence();
        Self { kind, message }
    }

    /// Returns the verdict for a last record of which `part` has a fault.
    fn unreadable(part: &str, fault: &Fault) -> Self {
        let cause = fault.one_line();
        let message = message!(
            "its last record cannot be read: {part}: {cause}; hint: publish the feature again"
        );
        Self::new("unreadable", message)
    }

    /// Returns the verdict for a body that is lost or invalid. A failure of the store stays an error.
    fn of_body(fault: Fault) -> Result<Self, Fault> {
        match fault.kind {
            FaultKind::Unavailable | FaultKind::Configuration => Err(fault),
            _ => Ok(Self::unreadable("the body", &fault)),
        }
    }

    /// Returns the verdict for a question that the evidence does not answer.
    pub fn unknown(why: impl ToMessage) -> Self {
        Self::new("unknown", message!("unknown: {why}"))
    }
}

impl FeatureQuestion {
    /// Finds the verdict, and changes nothing. An error says why it cannot be known.
    pub fn answer(self, connection: Connection) -> JobFuture<FeatureVerdict> {
        Box::pin(async move {
            let Some(sink) = &self.sink else {
                return self.judge_without_copy(&connection).await;
            };

            let reading = CopiedFeature::read(&self, sink, connection.clone());
            let Ok(copy) = tokio::time::timeout(SINK_TIMEOUT, reading).await else {
                let why = message!("the copy does not answer; hint: look for a lock on its table");
                return Ok(FeatureVerdict::unknown(why));
            };
            let copy = copy?;
            let mut verdict = self
                .judge(sink, &copy, connection)
                .await
                .unwrap_or_else(|fault| FeatureVerdict::unknown(&fault.message));
            if let Some(event) = &copy.row_event
                && verdict.kind != "in_copy"
            {
                verdict.message += &format!("; the copy has a row from event {event}");
            }
            Ok(verdict)
        })
    }

    /// Returns the areas of the question, with its filter in the form for the topic.
    async fn given_areas(&self, connection: &Connection) -> Result<Option<Arc<AreaSet>>, Fault> {
        let guard = FilterGuard::new(connection, &connection.readable_store().await?);
        let filter = guard.adopt(self.filter.clone()).await?;
        Ok(self
            .areas
            .as_ref()
            .map(|areas| Arc::new(areas.matching(filter.as_ref()))))
    }

    /// Judges for a handler, whose table only its service can read.
    async fn judge_without_copy(&self, connection: &Connection) -> Result<FeatureVerdict, Fault> {
        let areas = self.given_areas(connection).await?;
        let (feature, routed) =
            TopicFeature::with_source(connection, &self.feature_id, areas).await?;
        let source = routed.as_ref().map_or(&feature, |routed| &routed.source);

        if let Some(routed) = &routed
            && let Some(verdict) = routed.obstacle(&feature).await?
        {
            return Ok(verdict);
        }
        if let Some(group) = &self.consumer
            && let Some(verdict) = feature.obstacle_of_group(group).await?
        {
            return Ok(verdict);
        }
        if let Some(verdict) = source.undecodable() {
            return Ok(verdict);
        }
        if let Some(exclusion) = source.exclusion().await.transpose() {
            return exclusion.or_else(FeatureVerdict::of_body);
        }

        let topic = source.connection.topic_name();
        let hint = if self.areas.is_some() {
            "for a copy, give --sink; for a handler, read its log"
        } else {
            "to learn whether the consumer selects it, give its --aoi and --where; for a copy, also --sink"
        };
        let message = message!("in topic {topic}; hint: {hint}");
        Ok(FeatureVerdict::new("in_topic", message))
    }

    /// Finds out why a copy has or lacks the last change of the feature. Follows the way of that
    /// change: the router, the offsets, the dead letters, the ledger and the selection.
    async fn judge(
        &self,
        sink: &SinkUrl,
        copy: &CopiedFeature,
        asked_connection: Connection,
    ) -> Result<FeatureVerdict, Fault> {
        let id = &self.feature_id;
        let topic = copy.connection.topic_name();
        // The given areas explain nothing if the copy was filled with others.
        let areas = self
            .given_areas(&copy.connection)
            .await?
            .filter(|areas| copy.has_areas(areas));

        let (feature, routed) =
            TopicFeature::with_source(&copy.connection, id, areas.clone()).await?;
        let source = routed.as_ref().map_or(&feature, |routed| &routed.source);
        if ![topic, source.connection.topic_name()].contains(&asked_connection.topic_name()) {
            let why = message!("the layer is a copy of topic {topic}; hint: inspect that topic");
            return Ok(FeatureVerdict::unknown(&why));
        }
        if copy.stamp.has_state && !feature.state.is_kept() {
            let why = message!(
                "cannot find the snapshots of the topic; hint: check the store, and the right to list it"
            );
            return Ok(FeatureVerdict::unknown(why));
        }

        if let Some(routed) = &routed
            && let Some(verdict) = routed.obstacle(&feature).await?
        {
            return Ok(verdict);
        }

        // What the copy has can agree with the last change: its row, or no row for a reason. A failure
        // to read the body is reported last, because a dead letter explains more.
        let is_routed = feature.content() == source.content();
        let last_event = feature.last.as_ref().map(|last| &last.event_id);
        let agreement = match &copy.row_event {
            None => source.exclusion().await,
            Some(event) if is_routed && Some(event) == last_event => {
                let message = "in the copy, with its last change";
                Ok(Some(FeatureVerdict::new("in_copy", message)))
            }
            Some(_) => Ok(None),
        };
        let agrees = matches!(agreement, Ok(Some(_)));
        if !agrees && let Some(verdict) = feature.unread("copy", &copy.offsets) {
            return Ok(verdict);
        }
        let has_failed = !agrees && !copy.is_current;
        if let Some(verdict) = feature
            .dead_letter("copy", &copy.consumer, Some(has_failed))
            .await?
        {
            return Ok(verdict);
        }
        if let Ok(Some(verdict)) = agreement {
            return Ok(verdict);
        }

        let ledger_key = LedgerKey::Feature(id.clone());
        for entry in sink.ledger_entries(&self.layer, &ledger_key).await? {
            let is_last = entry.consumer == copy.consumer && Some(&entry.event_id) == last_event;
            if is_last && entry.outcome == "rejected" {
                let message =
                    message!("refused by the sink; hint: the log of the consumer has the reason");
                return Ok(FeatureVerdict::new("rejected", message));
            }
        }

        // With an older row, the body has not been read yet.
        let reading = if copy.row_event.is_some() {
            source.exclusion().await
        } else {
            agreement
        };
        if let Err(fault) = reading {
            return FeatureVerdict::of_body(fault);
        }
        if !is_routed {
            let why = "the router has read its last change, but the regional topic lacks that";
            return Ok(FeatureVerdict::unknown(why));
        }
        if areas.is_some() || copy.is_held || copy.row_event.is_some() {
            let why = message!(
                "no record says why the copy lacks its last change; hint: with --clip, a feature that only touches an area has no row; hint: otherwise run geoclaim verify"
            );
            return Ok(FeatureVerdict::unknown(why));
        }

        let hint = if self.areas.is_some() {
            "it was filled with other areas or another filter than the given ones"
        } else {
            "for the cause, give the --aoi and --where of its consumer"
        };
        let facts = format!("the copy has read its last change, and has no row; {hint}");
        if copy.is_current && feature.state.has_basis(&copy.stamp.basis) {
            let message = format!("not selected: {facts}");
            return Ok(FeatureVerdict::new("not_selected", message));
        }
        Ok(FeatureVerdict::unknown(&facts))
    }
}
