//! Executes the steps of a consumer other than following the topic.

use std::{collections::BTreeMap, sync::atomic::Ordering, time::Duration};

use geoclaim_common::{Clock as _, Fault, FaultKind, clock::SystemClock, telemetry};
use geoclaim_consumer::sink::CopyPhase;

use super::{
    kind::JobKind,
    parts::JobParts,
    plan::{self, Facts, Standing, StateKind, Step},
    start::RunStart,
};
use crate::{
    CopyGap,
    copy::{CopyStamp, LoadEnd, LoadKind, RegionalCopy},
    state::CurrentState,
    topics::blocking,
};

/// Least age of a pruned event. Dead letters can be redriven for 30 days by default.
const LEDGER_AGE: Duration = Duration::from_secs(31 * DAY);

const DAY: u64 = 86_400;

/// Number of events that one transaction deletes from the ledger.
const PRUNED_AT_ONCE: u32 = 5_000;

/// Time for recording a clean end. Without that stamp, the next run compares the copy.
const LAST_WRITE: Duration = Duration::from_secs(5);

/// Pause after an outage that has ended a run.
pub(super) const RESTART_PAUSE: Duration = Duration::from_secs(1);

impl JobParts {
    /// Returns the step that follows from the facts. Stores and shows what they say about the sink.
    pub(super) async fn decide(&self, facts: &Facts) -> Result<Step, Fault> {
        let plan = plan::next(facts);
        if let JobKind::Copy(copy) = &self.kind
            && let Some(phase) = plan.new_phase
        {
            copy.lower(phase).await?;
        }
        match plan.standing {
            Standing::Unchanged => {}
            Standing::Right => self.status.show(None, false),
            Standing::Unchecked => self.status.show(None, true),
            Standing::Wrong(gap) => self.status.show(Some(gap), false),
        }
        Ok(plan.step)
    }

    /// Executes a step until `stop` completes.
    pub(super) async fn take(
        &self,
        step: Step,
        start: &RunStart,
        stop: impl Future<Output = ()>,
    ) -> Result<(), Fault> {
        let work = async {
            match (step, &self.kind, &start.bookmarks) {
                (Step::Wait, JobKind::Copy(copy), _) => {
                    copy.wait_for_load(&self.status.notices).await
                }
                (Step::Rewind, _, Some(bookmarks)) => {
                    let starts = start
                        .positions
                        .iter()
                        .map(|(id, position)| (*id, position.start..position.start));
                    bookmarks.set(starts.collect()).await
                }
                (Step::PassMissed, ..) => self.pass_missed(start).await,
                #[cfg(feature = "kafka")]
                (Step::Resync, JobKind::Output { output, .. }, _) => {
                    self.resync_output(output, start).await
                }
                _ => Ok(()),
            }
        };

        match (step, &self.kind) {
            // A load is not dropped at a stop, because it must release the copy for other consumers.
            (Step::Load(kind), JobKind::Copy(copy)) => self.load(copy, kind, stop).await,
            _ => tokio::select! {
                biased;
                () = stop => Ok(()),
                outcome = Box::pin(work) => outcome,
            },
        }
    }

    /// Returns whether a step has succeeded. Two failures only call for a restart, and are no error: an
    /// outage in a job without an end, and a load by another consumer.
    pub(super) async fn has_succeeded(&self, step: Result<(), Fault>) -> Result<bool, Fault> {
        self.context.progress.note_attempt(&step);
        match step {
            Err(fault) if self.is_fenced(&fault) => Ok(false),
            Err(fault) if fault.kind == FaultKind::Unavailable && !self.has_end() => {
                telemetry::retried("load the state", &fault, 1);
                tokio::time::sleep(RESTART_PAUSE).await;
                Ok(false)
            }
            step => step.map(|()| true),
        }
    }

    pub(super) fn is_fenced(&self, fault: &Fault) -> bool {
        fault.kind == FaultKind::Fenced && self.kind.is_copy()
    }

    /// Loads the state into the copy, and records and shows the result.
    async fn load(
        &self,
        copy: &RegionalCopy,
        kind: LoadKind,
        stop: impl Future<Output = ()>,
    ) -> Result<(), Fault> {
        // A job that waits for the loads of other tables is not stalled.
        let shown_step = &self.status.copy.step;
        let step = shown_step.lock().replace(Step::Wait);
        let loading = Box::pin(async {
            *shown_step.lock() = step;
            self.context.load(copy, kind, stop).await
        });
        let end = self
            .job
            .load_permits
            .take(&self.context.progress, loading)
            .await?;
        self.loads
            .lock()
            .add(kind, end.clone(), &self.context.counters);

        let LoadEnd::Compared { gap, has_changed } = end else {
            return Ok(());
        };
        if self.loads.lock().is_group_shared {
            // The next records go to the other sink again.
            return copy.lower(CopyPhase::Doubtful).await;
        }
        self.status.show(gap, false);

        // The cleaning of a local directory keeps the records that a group has not read.
        if has_changed && self.input.topic_id.is_some() && self.job.replay.is_none() {
            let state = self.context.current_state().await?;
            if let Some(bookmarks) = self.context.bookmarks(&state).await? {
                // A local topic has only the partition 0.
                self.commit([(0, bookmarks.reached(0))].into()).await;
            }
        }
        Ok(())
    }

    /// Resyncs the output topic, which includes the records that the group has missed.
    #[cfg(feature = "kafka")]
    async fn resync_output(
        &self,
        output: &crate::copy::Output,
        start: &RunStart,
    ) -> Result<(), Fault> {
        let mut next = output.resync(&self.context, start.next()).await?;
        next.retain(|id, next| {
            start
                .positions
                .get(id)
                .is_none_or(|position| crate::state::committed_offset(position) != *next)
        });
        self.commit(next).await;
        // Only an output of envelopes loses the features whose deletions have expired.
        if self.job.emits_envelopes() && self.status.has_side_gap(CopyGap::ExpiredRecords) {
            self.set_expired(start, Some(false)).await?;
        }
        Ok(())
    }

    /// Gives the sink what the state has of missed records, and moves its position past them.
    async fn pass_missed(&self, start: &RunStart) -> Result<(), Fault> {
        let missed = start.missed(self);
        let ends: BTreeMap<i32, i64> = missed.iter().map(|(id, range)| (*id, range.end)).collect();
        for (partition, range) in &missed {
            // A state gives the other sinks what they have missed, or their job says that it cannot.
            if range.start > 0
                && (start.bookmarks.is_some() || start.state_kind == StateKind::Plain)
            {
                telemetry::records_expired(&format!("offsets {range:?} of partition {partition}"));
            }
        }

        let is_complete = start.state_kind == StateKind::Complete;
        let has_past = start.earlier_offsets(self).await.is_some() && start.bookmarks.is_none();
        let written = match &self.kind {
            #[cfg(feature = "kafka")]
            JobKind::Output { output, .. } if self.job.replay.is_none() => {
                if !is_complete {
                    output.mark_incomplete(&self.context).await;
                    None
                } else if start.state.has_forgotten(&missed) {
                    Some(output.written(&self.context).await?)
                } else {
                    None
                }
            }
            _ => None,
        };

        if let Some(checkpoints) = self.kind.checkpoints() {
            // The member that takes a partition over passes them on. The offsets of the group tell it what is missing.
            if start.gaps.is_some() {
                return Ok(());
            }
            checkpoints
                .save_missed(&self.context.selection, &missed, &self.group_past().await)
                .await?;
        } else if start.state_kind.is_kept() {
            let state = match written {
                Some(_) => start.state.again().await?,
                None => start.state.clone(),
            };
            self.context
                .apply_missed(state, missed, written, has_past)
                .await?;
        }

        if self.job.replay.is_some() {
            return Ok(());
        }
        if let Some(bookmarks) = &start.bookmarks {
            let ranges = ends.iter().map(|(id, next)| (*id, *next..*next));
            // An older sink has read from a lower offset, and keeps that as its first.
            bookmarks.set(ranges.collect()).await?;
        } else if is_complete {
            self.commit(ends).await;
        }
        Ok(())
    }

    /// Sets the offsets of the group. This fails while it has members, which commit their own.
    pub(super) async fn commit(&self, offsets: BTreeMap<i32, i64>) {
        if let Some(uncommitted) = &self.job.uncommitted {
            return uncommitted.set(offsets);
        }
        if offsets.is_empty() {
            return;
        }

        let connection = self.job.connection.clone();
        let group = self.status.group.clone();
        if let Err(fault) = blocking(move || {
            let host = connection.place().host()?;
            host.commit(connection.topic_name(), &group, &offsets)
        })
        .await
        {
            telemetry::minor_failure("set the offsets of the group", &fault);
        }
    }

    /// Records in the copy that this job writes, unless the stamp of another job is still there.
    pub(super) async fn open_run(&self) -> Result<(), Fault> {
        let JobKind::Copy(copy) = &self.kind else {
            return Ok(());
        };
        copy.restamp(|stamp| {
            stamp.open_run.get_or_insert_with(|| self.run.clone());
        })
        .await
    }

    /// Keeps in the checkpoint of the group what later runs must know of this one, and shows what earlier runs have
    /// missed. Returns the step to take.
    pub(super) async fn save_start(&self, step: Step) -> Step {
        let Some(tracker) = self.kind.sink_tracker() else {
            return step;
        };
        let mut tracker = tracker.lock().await;
        let deletion_gap = Some(CopyGap::ForgottenDeletions);
        if self.status.gap_to_topic() == deletion_gap && !tracker.save_loss().await {
            // The group stays where it is, so that each run says so.
            return Step::Done;
        }
        if tracker.has_loss() {
            self.status.show(deletion_gap, false);
        }
        tracker.save_first_batch().await;
        step
    }

    /// Records the offsets of the group in the store, unless the sink is a copy.
    pub(super) async fn save_offsets(&self) {
        let save = async {
            if let Some(tracker) = self.kind.tracker() {
                tracker.lock().await.save_offsets().await;
            }
        };
        // The sink can wait for the lock meanwhile. With older offsets, a run can only report too many lost deletions.
        drop(tokio::time::timeout(LAST_WRITE, save).await);
    }

    /// Records in the copy that this job has ended cleanly, and after which record.
    pub(super) async fn close_run(&self, start: &RunStart) {
        let JobKind::Copy(copy) = &self.kind else {
            return;
        };
        if !start.is_stamped(self) {
            return;
        }

        let close = async {
            let is_unsure = self.loads.lock().is_unsure(&self.context.counters);
            let last_record = self.context.last_record().await?;
            copy.restamp(|stamp| {
                if stamp.open_run.as_ref() == Some(&self.run) {
                    stamp.open_run = None;
                }
                // The next run must compare the copy, whichever other job ends meanwhile.
                if is_unsure {
                    stamp.compared.snapshot = CopyStamp::UNSURE.to_owned();
                    stamp.compared.unsure_run = Some(self.run.clone());
                }

                stamp.may_lack_versions |= self
                    .context
                    .counters
                    .may_lack_versions
                    .load(Ordering::Relaxed);
                stamp.last_record = last_record.or(stamp.last_record);
            })
            .await
        };
        if let Ok(Err(fault)) = tokio::time::timeout(LAST_WRITE, close).await {
            telemetry::minor_failure("record the end of the run", &fault);
        }
    }

    /// Deletes the events from the ledger whose records the topic no longer has.
    pub(super) async fn prune_ledger(&self, state: &CurrentState) {
        let retention = self.job.settings.ledger_retention;
        if !(state.is_kept()
            && state.span.is_trimmed()
            && (self.kind.is_copy() || retention.is_some()))
        {
            return;
        }

        let pruning = async {
            let connection = self.job.connection.clone();
            let age =
                blocking(move || connection.place().host()?.earliest(connection.topic_name()))
                    .await?
                    .map(|time| SystemClock.now().since(time));
            // An event can come again while the topic has its record, or as a redriven dead letter.
            let min_age = age.unwrap_or_default().max(LEDGER_AGE) + Duration::from_secs(DAY);
            let age = min_age.max(retention.unwrap_or_default());
            // After a full batch, more old events can be left.
            while self.context.sink.forget(age, PRUNED_AT_ONCE).await? >= PRUNED_AT_ONCE.into() {}
            Ok::<_, Fault>(())
        };
        if let Err(fault) = pruning.await {
            telemetry::minor_failure("delete old events from the ledger", &fault);
        }
    }
}
