//! Notices that a run is outdated. The next run opens all topics again, and its takeovers resync them.
//!
//! The polls of each regional topic ask only the brokers, so the store gets no more requests for more areas.

use std::{collections::BTreeSet, future::pending, sync::Arc, time::Duration};

use geoclaim_common::{Fault, FaultKind, kafka::layout_of, telemetry};
use object_store::ObjectStoreExt as _;

use super::{
    regions::{RegionNumber, RegionalTopic, for_topics},
    router::RouterRun,
};
use crate::{
    state::{CurrentState, StateWatch},
    topics::{LogSpan, blocking},
};

/// Time between two polls of the brokers. All members must stop routing within the time that the
/// first one waits for the writers after partitions were added.
const BROKER_INTERVAL: Duration = Duration::from_secs(3);

/// What each regional topic adds to the time between two polls of all of them.
const TIME_PER_TOPIC: Duration = Duration::from_millis(100);

/// Time between two polls of the stored areas. No poll of the brokers is rarer.
const STORE_INTERVAL: Duration = Duration::from_secs(20);

/// Returns whether a poll has found a change. Leaves a failure to the next poll.
fn is_changed(result: Result<bool, Fault>) -> bool {
    result
        .inspect_err(|fault| telemetry::minor_failure("poll the topic", fault))
        .unwrap_or(false)
}

impl RouterRun {
    /// Completes when the run is outdated.
    pub(super) async fn outdated(self: &Arc<Self>) {
        tokio::select! {
            () = self.source_changed() => {}
            () = self.partitions_added() => {}
            () = self.topic_changed() => {}
            () = self.areas_changed() => {}
            () = self.found_outdated.notified() => {}
        }
    }

    /// Ends the run as outdated. Never completes.
    async fn start_over(&self) {
        self.found_outdated.notify_one();
        pending().await
    }

    /// Returns the state of the source, or ends the run if that has outdated it.
    pub(super) async fn unchanged_source(&self) -> Result<CurrentState, Fault> {
        let state = self.router.source_state(Some(&self.first)).await?;
        if !self.is_of(&state) {
            self.start_over().await;
        }
        Ok(state)
    }

    fn is_of(&self, source: &CurrentState) -> bool {
        source.has_resync_basis(&self.first.resync_basis())
    }

    async fn partitions_added(&self) {
        loop {
            tokio::time::sleep(BROKER_INTERVAL).await;
            if is_changed(self.has_more_partitions().await) {
                return;
            }
        }
    }

    pub(super) async fn has_more_partitions(&self) -> Result<bool, Fault> {
        let source = &self.router.source;
        let topic = source.connection.topic_name();
        let span = source.span_without_settings(topic).await?;
        self.router.pulse.note_answer();
        Ok(span.offsets.len() > self.first.span.offsets.len())
    }

    /// Completes when the records alone no longer lead to the state, as after a recreation.
    /// Meanwhile keeps up with what the source forgets, so that no takeover has to.
    async fn source_changed(self: &Arc<Self>) {
        let mut source = StateWatch::new(self.first.clone());
        while self.is_of(&source.state) {
            if self.assignment.is_routing()
                && let Err(fault) = self.read_pasts(&source.state).await
            {
                telemetry::minor_failure("read the state of the topic", &fault);
            }
            tokio::time::sleep(STORE_INTERVAL / 2).await;
            source.poll().await;
        }
    }

    /// Completes when the store has other areas. Their file can be large, so it is read only after a change.
    async fn areas_changed(&self) {
        let source = &self.router.source;
        let mut compared_version = None;
        loop {
            let _ = tokio::time::timeout(STORE_INTERVAL, self.assignment.released.notified()).await;
            let version = source.store.head(&source.areas_key()).await.ok();
            if version != compared_version {
                match self.other_areas().await {
                    Ok(Some(_)) => return,
                    Ok(None) => compared_version = version,
                    Err(fault) => telemetry::minor_failure("read the routed area", &fault),
                }
            }
        }
    }

    /// Ends the run unless the store has its areas.
    pub(super) async fn check_areas(&self) -> Result<(), Fault> {
        if self.other_areas().await?.is_some() {
            self.start_over().await;
        }
        Ok(())
    }

    /// Ends the run unless the store has the records of just its topics. Another member can have written a
    /// record late, or before it has failed. Returns the topics that still lack features of their areas.
    pub(super) async fn check_records(&self) -> Result<BTreeSet<RegionNumber>, Fault> {
        let mut stored = self.router.source.records().await?;
        stored.retain(|_, record| !record.is_retired);
        let topics = &self.regions.topics;
        let are_all_stored = topics.iter().all(|topic| {
            stored
                .get(&topic.name)
                .is_some_and(|record| record.has_same_route(&topic.record))
        });
        if stored.len() != topics.len() || !are_all_stored {
            self.start_over().await;
        }

        Ok(self
            .regions
            .numbers()
            .filter(|number| stored[self.regions.name(*number)].is_growing())
            .collect())
    }

    async fn topic_changed(&self) {
        let interval = BROKER_INTERVAL + TIME_PER_TOPIC * self.regions.topics.len() as u32;
        loop {
            tokio::time::sleep(interval.min(STORE_INTERVAL)).await;
            if is_changed(self.has_changed_topic().await) {
                return;
            }
        }
    }

    /// Returns whether a regional topic was deleted, recreated or given more partitions, and warns of that.
    pub(super) async fn has_changed_topic(&self) -> Result<bool, Fault> {
        let checks = self
            .regions
            .topics
            .iter()
            .map(|topic| self.has_changed(topic))
            .collect();
        Ok(for_topics(checks).await?.contains(&true))
    }

    /// Returns whether a regional topic was deleted, recreated or given more partitions, and warns
    /// if so.
    async fn has_changed(&self, topic: &RegionalTopic) -> Result<bool, Fault> {
        let source = &self.router.source;
        let name = &topic.name;

        // A span takes more requests, and needs a leader for each partition.
        let kafka = source.kafka.clone();
        let topic_name = name.clone();
        let cluster = source.facts.cluster.clone();
        if let Ok((id, partitions)) = blocking(move || layout_of(&kafka, &topic_name)).await
            && topic.span.has_id(&LogSpan::kafka_id(cluster, id))
            && partitions == topic.span.offsets.len()
        {
            return Ok(false);
        }

        let change = match source.span_without_settings(name).await {
            Ok(span) if !span.has_id(&topic.span.id) => "was recreated",
            Ok(span) if span.offsets.len() > topic.span.offsets.len() => "has more partitions",
            Ok(_) => return Ok(false),
            Err(fault) => {
                if fault.kind == FaultKind::Unavailable
                    || source.connection.place().has_topic(name).await?
                {
                    return Err(fault);
                }
                "was deleted"
            }
        };
        source.warn(format!("topic {name} {change}, so the router compares it with the source, and sends what is missing"));
        Ok(true)
    }
}
