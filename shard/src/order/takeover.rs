//! The work beside the engine: takes assigned partitions over, and reads the parts of the index that records need.

use std::{
    collections::BTreeMap,
    convert::Infallible,
    future::pending,
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use geoclaim_common::{Fault, FaultKind, telemetry};
use geoclaim_consumer::resolve::BodyBudgets;

use super::{
    Offsets,
    baseline::Baseline,
    offset_of,
    partition::{MemberPartition, PlannedPartition},
    resync::HandlerResync,
    run::OrderedRun,
    state::{Halt, OrderState},
};
use crate::{
    base::worker::Worker,
    state::{CurrentState, starts_of},
    takeover_plan::TakeoverPlan,
};

/// Time in which the source reports all partitions of one assignment.
const ASSIGNMENT_TIME: Duration = Duration::from_millis(5);

/// Size of the journal from which it begins anew with a later snapshot, in bytes.
const JOURNAL_BYTES: u64 = 1 << 30;

/// What each feature of the snapshot adds to that size. The next journal can need its whole index again.
const JOURNAL_BYTES_PER_FEATURE: u64 = 256;

/// The snapshots with a missing or damaged part, by their numbers.
type DamagedSnapshots = BTreeMap<u64, Fault>;

impl OrderedRun {
    /// Works beside an engine until that has ended. The engine must stop at a [failure](Self::failure).
    /// `stopped` completes when the whole job is stopped. `budgets` are those of the engine.
    pub(crate) async fn accompany<T>(
        self: &Arc<Self>,
        engine: impl Future<Output = Result<T, Fault>>,
        stopped: impl Future<Output = ()>,
        budgets: &BodyBudgets,
    ) -> Result<T, Fault> {
        let stopping = async {
            stopped.await;
            self.state.lock().stopped();
            pending::<Infallible>().await
        };
        let working = async {
            let outcome = self.work_beside(engine, budgets).await;
            self.save_late_calls().await;
            outcome
        };
        tokio::select! {
            biased;
            never = stopping => match never {},
            outcome = working => outcome,
        }
    }

    /// Returns when the engine has ended and its partitions are released. That cancels the calls of
    /// a resync or a retry which have outlasted the release.
    async fn work_beside<T>(
        self: &Arc<Self>,
        engine: impl Future<Output = Result<T, Fault>>,
        budgets: &BodyBudgets,
    ) -> Result<T, Fault> {
        let mut running = std::pin::pin!(async {
            let outcome = engine.await;
            self.close().await;
            outcome
        });

        let fault = tokio::select! {
            outcome = &mut running => return outcome,
            fault = self.serve() => fault,
            never = Box::pin(self.keep_up()) => match never {},
            never = Box::pin(self.watch_checkpoints()) => match never {},
            never = Box::pin(self.retry_failures(budgets)) => match never {},
        };
        // This signal stops the engine. If that fails too, its own error is returned.
        self.failed.notify_one();
        running.await.and(Err(fault))
    }

    /// Completes when no further record can be judged.
    pub(crate) async fn failure(&self) {
        self.failed.notified().await;
    }

    /// Does the work that records wait for. Returns only with a fault that no retry removes.
    async fn serve(self: &Arc<Self>) -> Fault {
        let mut failures = 0;
        let mut damaged = BTreeMap::new();
        loop {
            // After a failure, the work is retried without a new signal.
            if failures == 0 {
                self.is_working.store(false, Ordering::Relaxed);
                self.work.notified().await;
                self.is_working.store(true, Ordering::Relaxed);
            }

            // A takeover also lists the snapshots. Without a new partition, it then only catches up
            // with the records that the other members have read.
            let lacks_histories = self.state.lock().lacks_histories();
            let outcome = if lacks_histories || self.is_busy() {
                Box::pin(self.take_over(&mut damaged)).await
            } else {
                self.read_wanted_parts(&mut damaged).await
            };

            self.context.progress.note_attempt(&outcome);
            match outcome {
                Ok(()) => failures = 0,
                Err(fault) if self.halt() == Some(Halt::EngineFailed) => return fault,
                Err(fault) if fault.kind == FaultKind::Unavailable && !fault.is_full_disk() => {
                    failures += 1;
                    telemetry::back_off("read the state of the topic", &fault, failures).await;
                }
                Err(fault) => return fault,
            }
        }
    }

    /// Learns of the current snapshot, and begins anew with it if the journal has become large.
    pub(crate) fn observe(&self, now: &CurrentState) {
        let mut state = self.state.lock();
        // A skipped record can be judged months later, when a sweep has deleted this manifest.
        if self.has_state {
            state.snapshot_seen(now);
        }
        let Some(baseline) = state.lookups().baseline() else {
            return;
        };

        let is_passed = state
            .reached()
            .into_iter()
            .all(|(id, next)| now.manifest.offset(id) <= next);
        let has_later = is_passed && baseline.state.list.numbers.last() < now.list.numbers.last();
        // A plain topic has no snapshots, but deletes its records.
        let sum = |offsets: &Offsets| offsets.values().sum::<i64>();
        // The journal has expired once the topic has deleted more than half of its records.
        let middle = sum(&baseline.histories.tail).midpoint(sum(&baseline.reached));
        let has_expired = !self.has_state && sum(&now.span.starts()) > middle;

        let most_bytes = JOURNAL_BYTES + JOURNAL_BYTES_PER_FEATURE * now.manifest.features();
        if (has_later || has_expired) && baseline.histories.journal.bytes() > most_bytes {
            state.histories_outdated();
        }
    }

    /// Adds parts of the index to the histories. If one is gone or damaged, records the number of its snapshot in
    /// `damaged`, and drops the histories.
    async fn read_wanted_parts(
        self: &Arc<Self>,
        damaged: &mut DamagedSnapshots,
    ) -> Result<(), Fault> {
        let Some((parts, source)) = self.state.lock().lookups().wanted() else {
            return Ok(());
        };
        let number = source.manifest.number;
        let run = Arc::clone(self);
        let outcome = Worker::run(&self.context.progress, move |worker| {
            for (part, entries) in parts.iter().zip(source.index_parts(&parts, worker)) {
                let entries = entries?;
                run.state.lock().part_read(*part, &entries)?;
            }
            Ok(())
        })
        .await;

        match outcome {
            Err(fault) if fault.kind == FaultKind::Corrupt => {
                damaged.insert(number, fault);
                self.state.lock().histories_outdated();
                Ok(())
            }
            outcome => outcome,
        }
    }

    /// Brings the histories and the sink to the offsets at which the new partitions start.
    pub(super) async fn take_over(
        self: &Arc<Self>,
        damaged: &mut DamagedSnapshots,
    ) -> Result<(), Fault> {
        tokio::time::sleep(ASSIGNMENT_TIME).await;
        // A released partition can be assigned again. Its last checkpoint comes first, or its write
        // would take this takeover for that of another member.
        self.save_releases().await?;
        let (earlier, new_partitions) = self.state.lock().takeover_began();
        let context = &self.context;
        let (group, mut now) = self.check_topic().await?;
        now.list
            .numbers
            .retain(|number| !damaged.contains_key(number));
        self.acquire(&new_partitions, &group, &now).await?;
        if is_plan_trimmed(&self.state.lock(), &now) {
            self.end_with(Halt::Trimmed);
            return Ok(());
        }

        let (starts, ends) = history_range(&self.state.lock(), starts_of(&group), &now);
        let resyncs = to_resync(&self.state.lock());

        let earlier =
            earlier.filter(|baseline| resyncs.is_empty() && baseline.leads_to(&now, &ends));
        // Earlier histories are still right for the partitions that this member had before.
        let (mut baseline, affected) = match earlier {
            Some(earlier) => (earlier, new_partitions.clone()),
            None => {
                let all = starts.keys().copied().collect();
                (Baseline::read(context, &now, &starts).await?, all)
            }
        };
        if let Some(fault) = damaged.get(&baseline.state.manifest.number) {
            return Err(fault.clone());
        }
        if self.has_state {
            baseline.list_snapshots(&now).await?;
        }
        let covered = self
            .state
            .lock()
            .baseline_read(affected, &baseline, &now, &ends);

        // This write fences the last owners before the sink gets any change (invariant 3).
        self.save(&new_partitions).await?;
        self.check_moves()?;
        let baseline = Worker::run(&context.progress, move |worker| {
            baseline.add_records(&covered, worker)?;
            baseline.catch_up(&ends, worker)?;
            Ok(baseline)
        })
        .await?;

        if !resyncs.is_empty() {
            let resync = HandlerResync::open(self, now, resyncs).await?;
            match resync.run(&baseline.state).await {
                Err(fault) if fault.kind == FaultKind::Corrupt => {
                    damaged.insert(baseline.state.manifest.number, fault);
                    // This starts another takeover, which leaves out the damaged snapshot.
                    self.work.notify_one();
                    return Ok(());
                }
                outcome => outcome?,
            }
        }
        self.state.lock().takeover_ended(baseline);
        self.taken_over.notify_one();
        Ok(())
    }

    /// Refuses a move that the store does not record, because no later run could undo it (invariant 2).
    fn check_moves(&self) -> Result<(), Fault> {
        for (_, owned) in self.state.lock().all_owned() {
            if let Some(refusal) = owned.refused_move() {
                return Err(Fault::configuration(message!(
                    "cannot change the areas, the filter or the clipping of the group: its checkpoint cannot be stored ({}); hint: allow this client to create and replace files in the folder topics/, or fill a new table with a new group",
                    refusal.one_line()
                )));
            }
        }
        Ok(())
    }
}

/// Returns whether an earlier attempt has planned a partition from a record that is gone. Only the
/// next run plans it anew.
fn is_plan_trimmed(state: &OrderState, now: &CurrentState) -> bool {
    let starts = now.span.starts();
    state.partitions().iter().any(|(id, partition)| {
        matches!(partition, MemberPartition::Acquired(_))
            && partition.done() < offset_of(&starts, *id)
    })
}

/// Returns the offsets for which the histories are read, and those that they must reach. `starts`
/// are the offsets of the group.
fn history_range(
    state: &OrderState,
    mut starts: Offsets,
    now: &CurrentState,
) -> (Offsets, Offsets) {
    for (id, partition) in state.partitions() {
        starts.insert(*id, partition.done());
    }
    let mut ends = starts.clone();
    for (id, end) in &mut ends {
        *end = state.passed(*id).unwrap_or(*end);
    }
    // Any record from before partitions were added can belong to a feature of this member.
    for (id, end) in &state.topic().repartitioned_at {
        ends.insert(*id, offset_of(&ends, *id).max(*end));
    }

    for (id, next) in starts.iter_mut().chain(&mut ends) {
        let log = now.span.offsets.get(id).cloned().unwrap_or_default();
        *next = log.start.max(log.end.min(*next));
    }
    (starts, ends)
}

/// Returns the partitions whose takeover has something to pass on from the state.
fn to_resync(state: &OrderState) -> BTreeMap<i32, PlannedPartition> {
    let mut resyncs = BTreeMap::new();
    for (id, partition) in state.partitions() {
        if let MemberPartition::Acquired(owned) = partition
            && owned.planned().plan != TakeoverPlan::Continue
        {
            resyncs.insert(*id, owned.planned().clone());
        }
    }
    resyncs
}

#[cfg(all(test, feature = "kafka", feature = "gpkg"))]
mod tests;
