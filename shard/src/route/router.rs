//! What a routing job has, and what one of its runs has. A run has one set of areas.

use std::{
    collections::BTreeSet,
    sync::{Arc, atomic::AtomicBool},
};

use geoclaim_common::{
    Digest, Envelope, Fault, FaultKind, Setting,
    clock::Stopwatch,
    kafka::{CommitReader, KafkaTopic, TransactionRecord, TransactionalWriter},
    limits::{CLAIM_RECORD_BYTES, EVENT_ID_BYTES},
    patch::PatchCheck,
    stream::{OutgoingRecord, PartitionProgress},
};
use geoclaim_consumer::{ConsumeCounters, DeadLetters, areas::AreaSet};
use tokio::sync::Notify;

use super::{
    areas::RoutedAreas,
    assignment::RouterAssignment,
    checkpoint::RouteCheckpoint,
    past::{RegionalPasts, SharedPasts},
    pulse::RouterPulse,
    regions::{RegionNumber, RegionalTopics, RouteSource},
};
use crate::{
    StateProgress,
    state::{CurrentState, route::check_areas},
    takeover_plan::LogPoint,
};

/// Size of the records of one transaction, in bytes. It must end well before its timeout.
pub(super) const TRANSACTION_BYTES: usize = 16 << 20;

/// Number of failures in a row after which a job with an end gives up.
const ATTEMPTS: u32 = 8;

/// A record for the topic of an area.
pub(super) type RegionalRecord = (RegionNumber, OutgoingRecord);

#[derive(Debug)]
pub(crate) struct Router {
    pub(crate) source: RouteSource,
    pub(crate) input: KafkaTopic,
    pub(crate) writer: Arc<TransactionalWriter>,
    pub(crate) commits: CommitReader,
    pub(crate) dead_letters: DeadLetters,
    pub(crate) counters: Arc<ConsumeCounters>,
    pub(crate) progress: StateProgress,
    pub(crate) pulse: RouterPulse,
    /// Whether it has warned of a record in an unexpected partition.
    pub(crate) has_warned_of_partition: AtomicBool,
    pub(crate) has_end: bool,
}

#[derive(Debug)]
pub(crate) struct RouterRun {
    pub(super) router: Arc<Router>,
    areas: RoutedAreas,
    pub(super) regions: RegionalTopics,
    pub(super) assignment: Arc<RouterAssignment>,
    pub(super) pasts: SharedPasts,
    /// See [`Self::needs_shared_routes`].
    pub(super) needs_shared_routes: AtomicBool,
    /// Held while a batch is routed, and by a takeover that replaces the routes of all partitions.
    pub(super) routing: tokio::sync::Mutex<()>,
    /// The state of the source at the start.
    pub(crate) first: CurrentState,
    /// Whether the run has ended. A transaction that fails is then not repeated.
    pub(super) has_ended: AtomicBool,
    /// Signals that a takeover has found the run outdated.
    pub(super) found_outdated: Notify,
    pub(super) started: Stopwatch,
}

impl Router {
    /// Opens the topics of some areas, and makes those the areas of all routers of the sink.
    pub(crate) async fn set_areas(
        self: &Arc<Self>,
        areas: &AreaSet,
    ) -> Result<Arc<RouterRun>, Fault> {
        let source = &self.source;
        let routed = RoutedAreas::new(&source.group, areas);
        if routed.numbered().next().is_some() {
            let old_areas: Vec<_> = source
                .records()
                .await?
                .into_values()
                .map(|record| (record.area, record.polygons))
                .collect();
            routed.check_numbers(&old_areas)?;
            source.warn("the ids of areas are their positions in the file, and name their topics; unless you have chosen these numbers, give each area the property id or name, so that an edit cannot renumber it".to_owned());
        }

        let run = self.prepare(routed).await?;
        // Only now, so that areas that cannot be routed stop no other member.
        source
            .areas_file()
            .update(|stored| Ok((stored.as_ref() != Some(&run.areas)).then(|| run.areas.clone())))
            .await??;
        Ok(run)
    }

    /// Opens the topics of the stored areas, for the run after the `last` one. `own` are the areas of this member.
    pub(crate) async fn adopt_areas(
        self: &Arc<Self>,
        last: &RouterRun,
        own: &AreaSet,
    ) -> Result<Arc<RouterRun>, Fault> {
        let source = &self.source;
        let Some(other) = last.other_areas().await? else {
            return self.prepare(last.areas.clone()).await;
        };
        other.check_group(&source.group)?;
        if other != RoutedAreas::new(&source.group, own) {
            source.warn("another router has started or reloaded with other areas, so this one adopts them; give all routers the same areas, or restart this one to set its own again".to_owned());
        }
        self.prepare(other).await
    }

    /// Opens the source and the regional topics of some areas, and returns a run that has not
    /// joined its group yet.
    async fn prepare(self: &Arc<Self>, areas: RoutedAreas) -> Result<Arc<RouterRun>, Fault> {
        let source = &self.source;
        let first = self.source_state(None).await?;
        check_areas(&first, &areas.to_set()).await?;
        let regions = RegionalTopics::open(source, &areas).await?;
        let are_topics_empty = regions.topics.iter().all(|topic| topic.is_empty);

        // Empty topics have all that precedes the first record, so the regions get the whole log.
        if first.is_log_enough() && are_topics_empty {
            let checkpoint =
                RouteCheckpoint::new(&first, LogPoint::Origin, &regions, &BTreeSet::new());
            let committed = self.committed().await?;
            for id in first.span.offsets.keys() {
                if committed.get(id).is_none_or(|offset| offset.next == 0) {
                    checkpoint
                        .replace(None, &source.checkpoint_file(*id))
                        .await?;
                }
            }
        }

        let growing = regions
            .numbers()
            .filter(|number| regions.topic(*number).record.is_growing())
            .collect();
        source
            .record_enlargements(&regions, growing, &first)
            .await?;

        let run = Arc::new(RouterRun {
            router: Arc::clone(self),
            areas,
            regions,
            assignment: Arc::new(RouterAssignment::new(Arc::clone(&self.writer))),
            pasts: RegionalPasts::new(self.progress.spool())?,
            needs_shared_routes: AtomicBool::new(!first.is_log_enough()),
            routing: Default::default(),
            first,
            has_ended: AtomicBool::new(false),
            found_outdated: Notify::new(),
            started: Stopwatch::start(),
        });
        // Before the member joins its group, so that no rebalance waits for it.
        if !are_topics_empty {
            run.read_pasts(&run.first).await?;
        }
        Ok(run)
    }

    /// Returns the state of the source. Only a complete one tells which areas have a feature.
    /// If nothing has changed since an `earlier` state, no record is fetched.
    pub(super) async fn source_state(
        &self,
        earlier: Option<&CurrentState>,
    ) -> Result<CurrentState, Fault> {
        let source = &self.source;
        let topic = source.connection.topic_name();
        let state = CurrentState::find(&source.connection, &source.store).await?;
        let state = state
            .begin()
            .await?
            .with_comparison_of(earlier)
            .compare_with_log()
            .await?;

        if let Some(damage) = state.damage {
            return Err(damage);
        }
        if !state.is_kept() {
            return Err(Fault::configuration(message!(
                "cannot route topic {topic}: it keeps no state in this store, so the router cannot know which areas have a feature; hint: check the store, or run geoclaim snapshot once"
            )));
        }
        if !state.is_complete() {
            let detail = message!(
                "cannot route topic {topic}: its state may lack features, because it was recreated or has lost records; hint: publish the whole table, and delete the missing features"
            );
            return Err(Fault::unavailable(detail).about(Setting::DeleteMissing));
        }
        Ok(state)
    }

    /// Returns whether the job goes on after a fault. One without an end outlives each outage.
    pub(crate) fn outlives(&self, fault: &Fault, failures: u32) -> bool {
        fault.kind == FaultKind::Unavailable && !(self.has_end && failures >= ATTEMPTS)
    }
}

impl RouterRun {
    /// Returns whether these are the areas both of this run and of the store.
    pub(crate) async fn has_areas(&self, areas: &AreaSet) -> bool {
        self.areas == RoutedAreas::new(&self.areas.group, areas)
            && self.other_areas().await == Ok(None)
    }

    /// Returns the areas in the store, if it has others than this run.
    pub(super) async fn other_areas(&self) -> Result<Option<RoutedAreas>, Fault> {
        let stored = self.router.source.areas_file().read().await?.intact()?;
        Ok(stored.filter(|areas| *areas != self.areas))
    }

    pub(crate) fn topic_names(&self) -> Vec<String> {
        self.regions
            .topics
            .iter()
            .map(|topic| topic.name.clone())
            .collect()
    }

    /// Commits records together with the offsets of the group. Blocks.
    pub(super) fn write<'a>(
        &'a self,
        records: impl Iterator<Item = &'a RegionalRecord>,
        progress: &[PartitionProgress],
    ) -> Result<(), Fault> {
        let addressed = records.map(|(number, record)| {
            TransactionRecord::from(record).for_topic(self.regions.name(*number))
        });
        self.router.writer.write(addressed, progress).map(drop)
    }
}

/// Returns the record of an envelope that the router has made. It keeps the patch of its body,
/// unless a longer event id leaves no room for that.
pub(super) fn record_of(envelope: &Envelope) -> OutgoingRecord {
    let record = OutgoingRecord {
        key: Some(envelope.feature_id.clone().into()),
        value: Some(envelope.encode().into()),
        headers: Vec::new(),
    };
    if record.bytes() < CLAIM_RECORD_BYTES || PatchCheck::of(envelope).is_none() {
        return record;
    }

    let mut shorter = envelope.clone();
    PatchCheck::remove_from(&mut shorter);
    record_of(&shorter)
}

/// Returns an event id with a suffix, within the length that an envelope allows.
pub(super) fn derived_id(event_id: &str, suffix: &str) -> String {
    let id = format!("{event_id}@{suffix}");
    if id.len() <= EVENT_ID_BYTES {
        return id;
    }
    format!("{}@{suffix}", Digest::of(event_id.as_bytes()))
}
