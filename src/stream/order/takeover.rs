//! The work beside the engine: takes assigned partitions over, and reads the parts of the index that records need.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use geoclaim_common::{
    Fault, FaultKind,
    fault::{RetrySettings, pause},
    telemetry,
};

use super::{
    Offsets,
    baseline::Baseline,
    offset_of,
    resync::HandlerResync,
    run::{OrderedRun, TakeoverPhase},
};
use crate::{base::worker::Worker, state::CurrentState, stream::takeover_plan::TakeoverPlan};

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
    pub(crate) async fn accompany<T>(
        self: &Arc<Self>,
        engine: impl Future<Output = Result<T, Fault>>,
    ) -> Result<T, Fault> {
        let mut running = std::pin::pin!(async {
            let ended = engine.await;
            self.close().await;
            ended
        });
        let fault = tokio::select! {
            ended = &mut running => return ended,
            fault = self.serve() => fault,
            never = Box::pin(self.keep_up()) => match never {},
        };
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
            if failures == 0 {
                self.work.notified().await;
            }
            // A takeover also lists the snapshots. Without a new partition, it then only catches up
            // with the records that the other members have read.
            let lacks_histories = self.state.lock().lacks_histories();
            let done = if lacks_histories || self.is_busy() {
                Box::pin(self.take_over(&mut damaged)).await
            } else {
                self.read_wanted_parts(&mut damaged).await
            };
            match done {
                Ok(()) => failures = 0,
                Err(fault) if self.state.lock().has_engine_failed => return fault,
                Err(fault) if fault.kind == FaultKind::Unavailable && !fault.is_full_disk() => {
                    failures += 1;
                    telemetry::retried("read the state of the topic", &fault, failures);
                    tokio::time::sleep(pause(failures, &RetrySettings::default())).await;
                }
                Err(fault) => return fault,
            }
        }
    }

    /// Learns of the current snapshot, and begins anew with it if the journal has become large.
    pub(crate) fn observe(&self, now: &CurrentState) {
        // A skipped record can be judged months later, when a sweep has deleted this manifest.
        if self.has_state
            && let Some(baseline) = &mut self.state.lock().baseline
        {
            baseline.histories.forgotten.add(&now.manifest);
        }
        let most_bytes = JOURNAL_BYTES + JOURNAL_BYTES_PER_FEATURE * now.manifest.features();
        let mut reached = self.reached().into_iter();
        let is_passed = reached.all(|(id, next)| now.manifest.offset(id) <= next);
        let sum = |offsets: &Offsets| offsets.values().sum::<i64>();
        let is_due = |it: &mut Baseline| {
            let has_later = is_passed && it.state.list.numbers.last() < now.list.numbers.last();
            // A plain topic has no snapshots, but deletes its records.
            let middle = sum(&it.histories.tail).midpoint(sum(&it.reached));
            let has_expired = !self.has_state && sum(&now.span.starts()) > middle;
            (has_later || has_expired) && it.histories.journal.bytes() > most_bytes
        };
        if self.state.lock().baseline.take_if(is_due).is_some() {
            self.work.notify_one();
        }
    }

    /// Adds parts of the index to the histories. If one is gone or damaged, records the number of its snapshot in
    /// `damaged`, and drops the histories.
    async fn read_wanted_parts(
        self: &Arc<Self>,
        damaged: &mut DamagedSnapshots,
    ) -> Result<(), Fault> {
        let wanted = self.state.lock().wanted_parts.clone();
        let source = match &self.state.lock().baseline {
            Some(baseline) if !wanted.is_empty() => baseline.state.clone(),
            _ => return Ok(()),
        };
        let number = source.manifest.number;
        let run = Arc::clone(self);
        let read = move |worker: &Worker| {
            for (part, entries) in wanted.iter().zip(source.index_parts(&wanted, worker)) {
                let entries = entries?;
                let mut state = run.state.lock();
                state.wanted_parts.remove(part);
                let Some(baseline) = &mut state.baseline else {
                    break;
                };
                baseline.histories.add_index_part(*part, &entries)?;
            }
            Ok(())
        };
        match Worker::run(&self.context.progress, read).await {
            Err(fault) if fault.kind == FaultKind::Corrupt => {
                damaged.insert(number, fault);
                self.state.lock().baseline = None;
                self.work.notify_one();
                Ok(())
            }
            read => read,
        }
    }

    /// Brings the histories and the sink to the offsets at which the new partitions start.
    async fn take_over(self: &Arc<Self>, damaged: &mut DamagedSnapshots) -> Result<(), Fault> {
        tokio::time::sleep(ASSIGNMENT_TIME).await;
        let (earlier, taken) = self.begin_takeover();
        let context = &self.context;
        let (mut starts, mut now) = self.check_topic().await?;
        now.list.numbers.retain(|it| !damaged.contains_key(it));
        self.acquire(&taken, &now).await?;

        let owned = self.state.lock().partitions.clone();
        starts.extend(owned.iter().map(|(id, it)| (*id, it.done)));
        let mut ends = starts.clone();
        // The histories must have the records that were skipped beyond an unfinished one.
        let running = owned.iter().filter(|(_, it)| it.is_ready());
        ends.extend(running.map(|(id, it)| (*id, it.polled.max(it.done))));
        // Any of the mixed records can belong to a feature of this member.
        for (id, mixed) in self.state.lock().topic.mixed_before.clone() {
            ends.insert(id, mixed.max(offset_of(&ends, id)));
        }
        for (id, next) in starts.iter_mut().chain(&mut ends) {
            let log = now.span.offsets.get(id).cloned().unwrap_or_default();
            *next = log.start.max(log.end.min(*next));
        }
        let mut lacking = owned;
        lacking.retain(|_, it| !it.is_ready() && it.plan != TakeoverPlan::Continue);

        let earlier = earlier.filter(|it| lacking.is_empty() && it.leads_to(&now, &ends));
        let is_anew = earlier.is_none();
        let mut baseline = match earlier {
            Some(earlier) => earlier,
            None => Baseline::read(context, &now, &starts).await?,
        };
        if let Some(fault) = damaged.get(&baseline.state.manifest.number) {
            return Err(fault.clone());
        }
        if self.has_state {
            baseline.list_snapshots(&now).await?;
        }
        let covered = self.set_unknown_ranges(&baseline, &now, &ends, is_anew);
        // From here on, the last owners are fenced. The sink has had nothing of this one yet.
        self.save(&taken).await?;
        self.check_moves()?;
        let catch_up = move |worker: &Worker| {
            baseline.add_records(&covered, worker)?;
            baseline.catch_up(&ends, worker).map(|()| baseline)
        };
        let baseline = Worker::run(&context.progress, catch_up).await?;
        if !lacking.is_empty() {
            let resync = HandlerResync::open(self, now, lacking).await?;
            match resync.run(&baseline.state).await {
                Err(fault) if fault.kind == FaultKind::Corrupt => {
                    damaged.insert(baseline.state.manifest.number, fault);
                    self.work.notify_one();
                    return Ok(());
                }
                resynced => resynced?,
            }
        }
        self.end_takeover(baseline);
        Ok(())
    }

    /// Refuses a move that the store does not record, because no later run could undo it.
    fn check_moves(&self) -> Result<(), Fault> {
        let state = self.state.lock();
        let mut moving = state
            .partitions
            .values()
            .filter(|it| it.checkpoint.is_moving());
        match moving.find_map(|it| it.refusal.as_ref()) {
            Some(refusal) => Err(Fault::configuration(format!(
                "cannot change the areas, the filter or the clipping of the group: its checkpoint cannot be stored ({}); hint: allow this client to create and replace files in the folder topics/, or fill a new table with a new group",
                refusal.one_line()
            ))),
            None => Ok(()),
        }
    }

    /// Takes the histories, so that all records wait. Also returns the partitions to take over.
    pub(super) fn begin_takeover(&self) -> (Option<Baseline>, Vec<i32>) {
        let mut state = self.state.lock();
        let mut taken = Vec::new();
        for (id, partition) in &mut state.partitions {
            if !partition.is_ready() {
                partition.phase = TakeoverPhase::Running;
                taken.push(*id);
            }
        }
        (state.baseline.take(), taken)
    }

    pub(super) fn end_takeover(&self, baseline: Baseline) {
        let mut state = self.state.lock();
        for partition in state.partitions.values_mut() {
            partition.skips_from = partition.polled;
            if partition.phase == TakeoverPhase::Running {
                partition.phase = TakeoverPhase::Done;
            }
        }
        state.is_incomplete = !baseline.histories.is_complete;
        state.wanted_parts.clear();
        state.baseline = Some(baseline);
        for (id, fresh_since) in std::mem::take(&mut state.upcoming) {
            self.read_ahead(&mut state, &id, fresh_since);
        }
    }

    /// Sets where the histories cannot tell which features the sink has. That is before a snapshot that is ahead,
    /// unless the group has begun with it. Returns the records that tell it then.
    pub(super) fn set_unknown_ranges(
        &self,
        baseline: &Baseline,
        now: &CurrentState,
        ends: &Offsets,
        is_anew: bool,
    ) -> BTreeMap<i32, std::ops::Range<i64>> {
        let log = now.span.starts();
        let mut covered = BTreeMap::new();
        for (id, partition) in &mut self.state.lock().partitions {
            if !is_anew && partition.phase != TakeoverPhase::Running {
                continue;
            }
            let tail = offset_of(&baseline.histories.tail, *id);
            let delivered = &mut partition.checkpoint.delivered;
            if std::mem::take(&mut partition.is_new) {
                delivered.first_snapshot = Some(tail);
            }
            let is_known =
                delivered.first_snapshot == Some(tail) && offset_of(&log, *id) <= delivered.began;
            let read = delivered.began..tail.min(offset_of(ends, *id));
            if is_known && partition.done < tail && !read.is_empty() {
                covered.insert(*id, read);
            }
            partition.unknown_before = if is_known {
                0
            } else if baseline.histories.is_complete {
                tail
            } else {
                i64::MAX
            };
        }

        covered
    }
}

#[cfg(all(test, feature = "kafka", feature = "gpkg"))]
mod tests;
