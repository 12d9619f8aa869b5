//! Run of a consume job: takes one [planned](super::plan) step after the other.

use std::{
    convert::Infallible,
    future::pending,
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use futures_util::FutureExt as _;
use geoclaim_common::{Fault, FaultKind, Setting, clock::Stopwatch, fault::pause, telemetry};

use super::{
    control::RunControl,
    doubts,
    following::EngineRun,
    gap_report::GapReport,
    live::LiveSelection,
    parts::JobParts,
    plan::{Reading, Step},
    questions::QuestionsEnd,
    stall,
    start::RunStart,
    status::{ConsumeStatus, Consumed},
    unfilled,
};
use crate::{Notice, Shortfall, state::CurrentState};

/// Number of times in a row that the bookmarks may be lost, each within [`CONFLICT_WINDOW`] of the last start.
const MAX_LOSSES: u32 = 5;

/// Time after which a lost bookmark is not blamed on another consumer.
const CONFLICT_WINDOW: Duration = Duration::from_secs(60);

/// Time for which a job with an end outlives an outage between two runs.
const OUTAGE_TIME: Duration = Duration::from_secs(75);

/// An open job that applies its events to one sink.
pub(super) struct SinkJob {
    pub(super) parts: JobParts,
    start: RunStart,
    first_step: Step,
    _questions: QuestionsEnd,
}

/// Plans the first step of a run, and says what the sink lacks.
async fn prepare(parts: &JobParts, start: RunStart) -> Result<(RunStart, Step), Fault> {
    let step = parts.decide(&start.facts(parts).await?).await?;
    let step = parts.save_start(step).await;
    parts.note_expired(&start).await?;
    if matches!(step, Step::Follow | Step::PassMissed) {
        start.give_notices(parts).await?;
    }
    Ok((start, step))
}

impl SinkJob {
    /// Plans the first step of a job.
    pub(super) async fn new(parts: JobParts, state: CurrentState) -> Result<Self, Fault> {
        let start = RunStart::read(&parts, state).await?;
        if let Some(status) = &start.status {
            parts.loads.lock().begin(status);
        }
        let (start, first_step) = prepare(&parts, start).await?;
        Ok(Self {
            _questions: QuestionsEnd(parts.status.copy.questions.clone()),
            parts,
            start,
            first_step,
        })
    }

    pub(super) fn status(&self) -> ConsumeStatus {
        self.parts.status.clone()
    }

    /// Runs the job until it ends or `shutdown` completes. Then closes the sink, and returns the
    /// report.
    pub(super) async fn run_until(
        self,
        shutdown: impl Future<Output = ()>,
    ) -> Result<Consumed, Fault> {
        let job = &self.parts.job;
        let status = self.status();
        let sink = Arc::clone(&self.parts.context.sink);
        let calls = self.parts.context.calls.clone();
        let has_end = job.has_end();
        let types = self.parts.types.clone();
        // The tables of a template share their file, so the job of the template merges its log.
        let url = if job.assignment.is_none() {
            job.url().cloned()
        } else {
            None
        };
        #[cfg(feature = "kafka")]
        let route = Arc::clone(&self.parts.route);
        let control = RunControl::new(LiveSelection::of(job));
        let mut gap_report = GapReport::of(&self.parts, &self.start.state);

        status.copy.is_paused.store(true, Ordering::Relaxed);
        let stopping = async {
            shutdown.await;
            control.stop();
            pending::<Infallible>().await
        };
        // Without optimisation, each level above would copy the large future onto its stack.
        // With its type, the check for `Send` would come close to the recursion limit.
        let running = self.run_after_transactions(&control).boxed();
        let ending = async {
            let outcome = running.await;
            if let Some(calls) = &calls {
                doubts::wait_out(calls).await;
            }
            if let Some(types) = &types
                && outcome.is_ok()
                && !control.is_stopped()
            {
                return types.follow_now().boxed().await;
            }
            outcome
        };
        #[cfg(feature = "kafka")]
        let router_lag = route.follow_router();
        #[cfg(not(feature = "kafka"))]
        let router_lag = pending::<Infallible>();
        let following_types = async {
            match &types {
                Some(types) => types.watch().await,
                None => pending().await,
            }
        };
        let outcome = tokio::select! {
            outcome = ending => outcome,
            never = following_types.boxed(), if !has_end => match never {},
            never = stopping => match never {},
            never = Box::pin(control.selection.follow(&status.notices)) => match never {},
            never = stall::watch(&status).boxed() => match never {},
            never = gap_report.follow().boxed() => match never {},
            never = router_lag.boxed(), if !has_end => match never {},
            never = unfilled::watch(&*sink, &status).boxed(), if !has_end => match never {},
        };

        let outcome = outcome.and(unfilled::close(&*sink, &status).boxed().await);
        gap_report.save().boxed().await;
        #[cfg(feature = "kafka")]
        let outcome = match outcome {
            Ok(()) => Box::pin(route.close(&control.selection)).await,
            Err(fault) => Err(route.explain(fault).boxed().await),
        };
        status.copy.gauges.withdraw();
        outcome?;

        if let Some((feature_id, fault)) = status.counters.retried()
            && control.is_stopped()
        {
            let cause = fault.one_line();
            status
                .notices
                .give(Notice::StoppedInRetry { feature_id, cause });
        }
        let report = status.now().report;
        tracing::info!(
            events = report.consumed,
            applied = report.applied,
            outside = report.discarded,
            dead_letters = report.dead_lettered,
            bodies = report.fetched,
            body_bytes = report.bytes_fetched,
            "closed the sink"
        );

        let needs_log = has_end && status.note_remaining_log(url.as_ref()).await;
        Ok(Consumed {
            needs_log,
            interrupted: has_end && control.is_stopped(),
            ..status.now()
        })
    }

    /// Runs the job. One that ends with the topic first waits for its router and for open transactions,
    /// and fails at its end if they have stayed open.
    async fn run_after_transactions(self, control: &RunControl) -> Result<(), Fault> {
        #[cfg(feature = "kafka")]
        if let Some(topic) = &self.parts.input.kafka
            && self.parts.has_end()
        {
            let waiting = self.parts.route.wait_for_writers(topic.kafka());
            let open_transaction = tokio::select! {
                outcome = waiting => outcome?,
                () = control.stopped() => return Ok(()),
            };
            return self
                .run(control)
                .await
                .and(open_transaction.map_or(Ok(()), Err));
        }
        self.run(control).await
    }

    /// Runs the job, and records its end.
    async fn run(mut self, control: &RunControl) -> Result<(), Fault> {
        let outcome = Box::pin(self.take_steps(control)).await;
        // A run that fails has moved its group, too.
        self.parts.save_offsets().await;
        outcome?;
        self.parts.close_run(&self.start).await;
        Ok(())
    }

    /// Takes steps until the job is done or stopped.
    async fn take_steps(&mut self, control: &RunControl) -> Result<(), Fault> {
        let mut step = self.first_step;
        let mut losses = 0;
        let mut is_restarted = false;

        while step != Step::Done {
            tracing::info!("{}", step.in_words());
            *self.parts.status.copy.step.lock() = Some(step);
            step = match step {
                Step::Follow => {
                    let started = Stopwatch::start();
                    let interruption = EngineRun::new(&self.parts, &self.start, control)
                        .run(is_restarted)
                        .await?;
                    // Only bookmarks that are lost in quick succession point to a rival consumer.
                    if started.elapsed() >= CONFLICT_WINDOW {
                        losses = 0;
                    }

                    if control.is_stopped() {
                        Step::Done
                    } else if let Some(step) = interruption {
                        step
                    } else if self.has_lost_bookmarks() {
                        Step::Restart
                    } else {
                        let step = self.end(control).await?;
                        // The selection can change during the last check.
                        if step == Step::Done
                            && !control.is_stopped()
                            && (self.start.bookmarks.is_some() || self.parts.kind.is_ordered())
                            && control.has_other_areas(&self.parts)
                        {
                            Step::Restart
                        } else {
                            step
                        }
                    }
                }
                Step::Restart => {
                    is_restarted = true;
                    self.restart(control, &mut losses).await?
                }
                step => {
                    let outcome = self.parts.take(step, &self.start, control.stopped()).await;
                    let has_succeeded = self.parts.has_succeeded(outcome).await?;
                    if control.is_stopped() {
                        Step::Done
                    } else if has_succeeded && matches!(step, Step::PassMissed | Step::Resync) {
                        Step::Follow
                    } else {
                        Step::Restart
                    }
                }
            };
        }
        Ok(())
    }

    /// Reads all facts anew, for the latest areas. A running consumer outlives an outage meanwhile.
    async fn restart(&mut self, control: &RunControl, losses: &mut u32) -> Result<Step, Fault> {
        let is_lost = self.has_lost_bookmarks();
        let has_new_areas = control.has_other_areas(&self.parts);
        self.parts.context.selection.areas = control.selection.areas.now();
        let (mut start, step) = tokio::select! {
            biased;
            () = control.stopped() => return Ok(Step::Done),
            next_run = self.prepare_with_retries() => next_run?,
        };

        // A gap that no restart closes: the group is beyond the end of the topic, and must begin anew.
        if self.start.has_gap() && start.next() == self.start.next() {
            start.gaps = None;
        }

        // A load of another member is no loss, unless it has other areas.
        let token = |start: &RunStart| start.status.as_ref().map(|status| status.token);
        let is_contested = (is_lost && token(&start) == token(&self.start))
            || (start.cause == Some(Shortfall::NewAreas) && !has_new_areas);
        if is_contested {
            *losses += 1;
        }
        if *losses > MAX_LOSSES {
            let detail = message!(
                "cannot keep the position in the sink: another consumer with the name {} changes it; hint: give all members of one copy the same areas, and give each regional copy its own group and name",
                self.parts.status.name
            );
            return Err(Fault::configuration(detail).about(Setting::Group));
        }

        self.start = start;
        Ok(step)
    }

    fn has_lost_bookmarks(&self) -> bool {
        self.start
            .bookmarks
            .as_ref()
            .is_some_and(|bookmarks| bookmarks.is_lost())
    }

    /// Ends a run that has reached the end of the topic: makes the copy right, or says why it is not.
    async fn end(&self, control: &RunControl) -> Result<Step, Fault> {
        let Self { parts, start, .. } = self;
        if parts.job.replay.is_none() && parts.has_replaced_output().await? {
            return Ok(Step::Restart);
        }
        start.end(parts).await?;

        // A replay of a part makes no copy.
        let mut needs_check = parts.kind.is_copy() && parts.reading() != Reading::PartialReplay;
        let mut is_first = true;
        while needs_check {
            let poll = async {
                let state = if std::mem::take(&mut is_first) {
                    start.state.again().await?
                } else {
                    parts.context.current_state().await?
                };
                let state = parts.context.with_release(state).await?;
                let facts = start.later_facts(parts, &state, None).await?;
                Ok::<_, Fault>((parts.decide(&facts).await?, state))
            };
            let (step, state) = tokio::select! {
                biased;
                () = control.stopped() => return Ok(Step::Done),
                outcome = poll => outcome?,
            };

            match (step, state.damage.clone()) {
                (Step::Restart, _) => return Ok(step),
                (Step::Done, Some(damage)) if parts.status.gap_to_topic().is_some() => {
                    return Err(damage);
                }
                (Step::Done, _) => {
                    parts.prune_ledger(&state).await;
                    needs_check = false;
                }
                _ => parts.take(step, start, control.stopped()).await?,
            }
        }

        if let Some(notice) = start.notice_at_end(parts)
            && parts.job.until_end
        {
            parts.status.notices.give(notice);
        }
        Ok(Step::Done)
    }

    /// Prepares the next run.
    async fn prepare(&self) -> Result<(RunStart, Step), Fault> {
        let parts = &self.parts;
        let state = parts.context.current_state().await?;
        #[cfg(feature = "kafka")]
        parts
            .route
            .poll(&state, &parts.context.selection.areas)
            .await?;
        // The group may have committed its old offsets in the new topic.
        if !state.span.has_id(&self.start.state.span.id) {
            parts.commit(state.span.starts()).await;
        }
        prepare(parts, RunStart::read(parts, state).await?).await
    }

    /// Prepares the next run. A running consumer outlives an outage of the broker or the sink.
    async fn prepare_with_retries(&self) -> Result<(RunStart, Step), Fault> {
        let parts = &self.parts;
        let mut failures = 0;
        let waiting = Stopwatch::start();

        loop {
            match self.prepare().await {
                Err(fault)
                    if parts.has_end()
                        && (fault.is_full_disk() || waiting.elapsed() > OUTAGE_TIME) =>
                {
                    return Err(fault);
                }
                Err(fault) if fault.kind == FaultKind::Unavailable => {
                    failures += 1;
                    telemetry::retried("compare the sink with its group", &fault, failures);
                    tokio::time::sleep(pause(failures, &parts.job.settings.retry)).await;
                }
                next_run => return next_run,
            }
        }
    }
}
