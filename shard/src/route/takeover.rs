//! Takes assigned partitions over: reads which areas have each feature, and resyncs the topics that need it.
//!
//! The other partitions of the member are routed meanwhile, with their own table of routes. They wait only
//! for a resync, and if features can have changes in several partitions.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use geoclaim_common::{
    Fault,
    kafka::{CommittedOffset, PARTITION_NOTICE_TIME},
    stream::PositionKeeper,
};

use super::{
    assignment::RoutedPartitions,
    checkpoint::RouteCheckpoint,
    group::next_offsets,
    regions::{RegionNumber, RegionStates, for_topics},
    resync::RouterResync,
    router::RouterRun,
};
use crate::{
    base::worker::Worker,
    state::CurrentState,
    takeover_plan::{AssignmentFacts, LogPoint, TakeoverPlan, plan},
    topics::{blocking, wait_for_transactions},
};

/// Time in which the source reports all partitions of one assignment.
const ASSIGNMENT_TIME: Duration = Duration::from_millis(5);

/// For each partition whose checkpoint must change, the topics that it must resync.
type OutdatedTopics = BTreeMap<i32, BTreeSet<RegionNumber>>;

impl RouterRun {
    /// Makes the partitions of this member ready. Some can need a further takeover afterwards.
    ///
    /// The steps keep the [invariants](super) in this order. The areas are checked first (6), and then the
    /// offsets (4). A checkpoint drops its outdated topics before their resync, and lists them only after
    /// it (2). No partition is ready before that (3). After a failure, the caller repeats all steps.
    pub(super) async fn take_over(self: &Arc<Self>) -> Result<(), Fault> {
        if !self.assignment.is_busy() {
            // The last attempt has failed only at this step.
            return self.update_records(&self.first).await;
        }

        tokio::time::sleep(ASSIGNMENT_TIME).await;
        let router = Arc::clone(&self.router);
        // Connecting ends a transaction that an earlier attempt has left open.
        blocking(move || router.writer.ensure_connected()).await?;
        let mut owned = self.assignment.all();
        owned.retain(|_, partition| !partition.is_ready);

        // After the assignment, so that the areas are at least as new as those of the last owner.
        self.check_areas().await?;
        let committed = self.router.committed().await?;
        let mut current = self.unchanged_source().await?;
        let outdated = self.plan_takeover(&mut owned, &committed, &current).await?;
        if !outdated.is_empty() {
            self.check_records().await?;
        }
        // A snapshot of a repair, or of an earlier release, does not say whether partitions were added.
        if !current.is_log_enough() && owned.values().any(|partition| partition.skips_log) {
            // The resync must include all that writers still send to the old partition of a feature.
            tokio::time::sleep(PARTITION_NOTICE_TIME.saturating_sub(self.started.elapsed())).await;
        }
        let resynced: BTreeSet<_> = outdated.values().flatten().copied().collect();
        // A resync reads what its topics remember.
        if resynced.len() < self.regions.topics.len() {
            self.read_pasts(&current).await?;
        }

        // Only after partitions were added can the last change of one of our features lie in that of another member.
        // That includes the tail of a snapshot that was written before all writers had noticed them.
        let needs_all_partitions =
            !resynced.is_empty() || !current.is_log_enough() || self.needs_shared_routes();
        let mut routing_guard = None;
        let mut targets = RegionStates::new();
        if needs_all_partitions {
            routing_guard = Some(self.routing.lock().await);
            owned.extend(
                self.assignment
                    .all()
                    .into_iter()
                    .filter(|(_, partition)| partition.is_ready),
            );
            targets = self.states_of(resynced).await?;
            // The source must know each feature that has been written to the regional topics.
            current = self.unchanged_source().await?;
        }

        let mut offsets = current.span.ends();
        for (id, partition) in &mut owned {
            if partition.skips_log {
                partition.next = offsets.get(id).copied().unwrap_or(0);
            }
            offsets.insert(*id, partition.next);
        }
        // If the store has no snapshot before these offsets, a gap makes the next takeover resync.
        let Some(state) = current.before(&offsets).await? else {
            return self.mark_gaps(&owned, &current);
        };

        let snapshot = state.manifest.clone();
        let partitions = (!needs_all_partitions).then(|| owned.keys().copied().collect());
        let routed_offsets = next_offsets(&committed);
        let read = {
            let run = Arc::clone(self);
            let state = state.clone();
            let routed_offsets = routed_offsets.clone();
            move |worker: &Worker| run.read_routes(&state, partitions, &routed_offsets, worker)
        };
        let mut features = Worker::run(&self.router.progress, read).await?;
        // The read has found a change outside the partition of its key. The next takeover then
        // reads one table for all partitions.
        if self.needs_shared_routes() && !needs_all_partitions {
            self.assignment.drop_routes();
            return Ok(());
        }

        self.commit_starts(&owned, &committed).await?;
        self.save_checkpoints(&mut owned, &current, &outdated)
            .await?;
        if !targets.is_empty() {
            let resync = RouterResync::new(self, &owned, outdated.clone(), &current);
            features = resync.run(state, targets, features).await?;
            let none_outdated = outdated.keys().map(|id| (*id, BTreeSet::new()));
            self.save_checkpoints(&mut owned, &current, &none_outdated.collect())
                .await?;
        }
        self.pasts.lock().reach(&snapshot, &routed_offsets);

        // A job with an end must not get there before the records of its topics say what a resync has done.
        if !outdated.is_empty() {
            self.update_records(&current).await?;
        }
        self.assignment.make_ready(&owned, features);
        drop(routing_guard);
        if outdated.is_empty() {
            self.update_records(&current).await?;
        }
        Ok(())
    }

    /// Reads the record of each regional topic once, and completes what another member has begun.
    async fn update_records(&self, current: &CurrentState) -> Result<(), Fault> {
        let growing = self.check_records().await?;
        self.router
            .source
            .record_enlargements(&self.regions, growing, current)
            .await
    }

    /// Reads the checkpoints of the new partitions, and asks for their plans. A partition that
    /// cannot continue skips the log.
    async fn plan_takeover(
        &self,
        owned: &mut RoutedPartitions,
        committed: &BTreeMap<i32, CommittedOffset>,
        current: &CurrentState,
    ) -> Result<OutdatedTopics, Fault> {
        let source = &self.router.source;
        let mut outdated_topics = OutdatedTopics::new();
        let mut has_foreign = false;
        let mut has_missed = false;
        for (id, partition) in owned.iter_mut() {
            let offset = committed.get(id);
            let is_foreign = offset.is_some_and(|offset| self.router.is_foreign(offset));
            has_foreign |= is_foreign;
            // The group has got another offset since the assignment.
            let has_moved = offset.is_some_and(|offset| offset.next != partition.next);
            let start = offset.map_or(LogPoint::Origin, |offset| LogPoint::At(offset.next));

            partition.checkpoint = source.checkpoint(*id).await?;
            let checkpoint = partition
                .checkpoint
                .as_ref()
                .filter(|checkpoint| checkpoint.is_of(current));
            let outdated = checkpoint
                .map(|checkpoint| checkpoint.outdated(&self.regions))
                .unwrap_or_default();
            let facts = AssignmentFacts {
                committed: partition.next,
                log: current.span.offsets.get(id).cloned().unwrap_or_default(),
                // No router commits an offset before its last resync.
                is_offset_foreign: is_foreign
                    || checkpoint.is_some_and(|checkpoint| start < checkpoint.from),
                // That includes a checkpoint for another number of partitions.
                is_output_unknown: checkpoint.is_none(),
                missed_from: (partition.has_gap || has_moved).then_some(start),
                has_other_selection: !outdated.is_empty(),
                ..AssignmentFacts::default()
            };
            let has_routed = !is_foreign
                && checkpoint.is_some_and(|checkpoint| checkpoint.from != LogPoint::Origin);
            has_missed |= has_routed && (partition.has_gap || facts.committed < facts.log.start);

            let can_stay = checkpoint.is_some_and(|checkpoint| checkpoint.can_stay(&self.regions));
            let topics = match plan(&facts) {
                TakeoverPlan::ResyncFrom(_) => {
                    partition.skips_log = true;
                    self.regions.numbers().collect()
                }
                TakeoverPlan::Continue if can_stay => continue,
                _ => outdated,
            };
            outdated_topics.insert(*id, topics);
        }

        if has_foreign {
            source.warn(format!(
                "another consumer or a reset has set the offsets of the group {}, so the router compares its topics with the source, and sends what is missing; let nothing else use that group",
                source.group
            ));
        }
        if has_missed {
            source.warn(format!(
                "the records or the snapshot at the offsets of the group {} are gone, so the router resyncs: the regions get the current features, but not each event; to allow a longer absence, raise --keep-events of the sweep",
                source.group
            ));
        }
        Ok(outdated_topics)
    }

    /// Gives an offset to the partitions that are routed from their first record. A partition that
    /// lacks one later has lost it, and must not be routed again.
    async fn commit_starts(
        self: &Arc<Self>,
        owned: &RoutedPartitions,
        committed: &BTreeMap<i32, CommittedOffset>,
    ) -> Result<(), Fault> {
        let progress: Vec<_> = owned
            .iter()
            .filter(|(id, partition)| {
                !(partition.is_ready || partition.skips_log || committed.contains_key(id))
            })
            .map(|(id, partition)| partition.progress(*id))
            .collect();
        if progress.is_empty() {
            return Ok(());
        }
        let run = Arc::clone(self);
        blocking(move || run.write(std::iter::empty(), &progress)).await
    }

    /// Returns the states of some topics, with all that the last owners of the partitions have written.
    async fn states_of(&self, numbers: BTreeSet<RegionNumber>) -> Result<RegionStates, Fault> {
        let source = &self.router.source;
        let reads = numbers.into_iter().map(|number| async move {
            let topic = self.regions.topic(number);
            match wait_for_transactions(&source.kafka, &topic.name, &source.notices).await? {
                Some(fault) => Err(fault),
                None => Ok((number, source.state_again(topic).await?)),
            }
        });
        Ok(for_topics(reads.collect()).await?.into_iter().collect())
    }

    /// Gives a gap to the partitions that are behind the snapshot, if the store has no earlier one.
    fn mark_gaps(&self, owned: &RoutedPartitions, current: &CurrentState) -> Result<(), Fault> {
        let is_behind = |id| {
            owned
                .get(&id)
                .is_some_and(|partition| partition.next < current.manifest.offset(id))
        };
        if !owned.keys().copied().any(is_behind) {
            return Err(Fault::unavailable(message!(
                "cannot read the state at the offsets of the router: its snapshot has changed meanwhile; hint: try again"
            )));
        }
        self.assignment.mark_gap(is_behind);
        Ok(())
    }

    /// Stores a checkpoint for each partition in `outdated`. It lists the topics that need no resync.
    async fn save_checkpoints(
        &self,
        owned: &mut RoutedPartitions,
        current: &CurrentState,
        outdated: &OutdatedTopics,
    ) -> Result<(), Fault> {
        for (id, partition) in owned {
            let Some(topics) = outdated.get(id) else {
                continue;
            };

            let from = LogPoint::At(partition.next);
            let new = RouteCheckpoint::new(current, from, &self.regions, topics);
            let previous = partition.checkpoint.replace(new.clone());
            let file = self.router.source.checkpoint_file(*id);
            if partition.assignment.is_revoked() || !new.replace(previous.as_ref(), &file).await? {
                return Err(Fault::unavailable(message!(
                    "cannot take partition {id} over: another member has it by now"
                )));
            }
        }
        Ok(())
    }
}
