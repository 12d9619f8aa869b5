//! Run of a consume job: takes one [planned](super::plan) step after the other.

use std::{
    convert::Infallible,
    future::pending,
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use futures_util::future::OptionFuture;
use geoclaim_common::{
    Fault, FaultKind, Setting, Timestamp, clock::Stopwatch, fault::pause, telemetry,
};
use geoclaim_consumer::{Bookmarks, ConsumerBuilder, DeadLetters};
use tokio::sync::watch;

use super::{
    catch_up,
    comparing::LiveComparisons,
    live::LiveSelection,
    parts::JobParts,
    plan::{Reading, StateKind, Step},
    questions::QuestionsEnd,
    shared_group::OtherBookmarks,
    start::RunStart,
    status::{ConsumeStatus, Consumed},
};
use crate::{
    Shortfall,
    state::CurrentState,
    stream::{
        copy::{CopyStamp, DoubtingWriter},
        order::{OrderedRun, Resumption},
    },
};

/// Number of times in a row that the bookmarks may be lost, each within [`CALM`] of the last start.
const MAX_LOSSES: u32 = 5;

/// Time after which a lost bookmark is not blamed on another consumer.
const CALM: Duration = Duration::from_secs(60);

/// Pause after an outage that has ended a run.
const RESTART_PAUSE: Duration = Duration::from_secs(1);

/// Time between two looks of a running consumer at its topic.
const LOOK_INTERVAL: Duration = Duration::from_secs(5);

/// Time between two notes of the offsets of a running job, which may be killed before its last one.
const NOTING_INTERVAL: Duration = Duration::from_secs(30);

/// Time between two prunings of the ledger.
const PRUNING_INTERVAL: Duration = Duration::from_secs(3_600);

/// An open job that applies its events to one sink.
pub(super) struct SinkJob {
    parts: JobParts,
    start: RunStart,
    first: Step,
    _questions: QuestionsEnd,
}

/// What can end a run from outside.
struct RunControl {
    is_stopped: watch::Sender<bool>,
    selection: LiveSelection,
}

impl RunControl {
    fn is_stopped(&self) -> bool {
        *self.is_stopped.borrow()
    }

    async fn stopped(&self) {
        let _ = self
            .is_stopped
            .subscribe()
            .wait_for(|stopped| *stopped)
            .await;
    }
}

/// Plans the first step of a run, and says what the sink lacks.
async fn prepare(parts: &JobParts, start: RunStart) -> Result<(RunStart, Step), Fault> {
    let step = parts.decide(&start.facts(parts).await?).await?;
    let step = parts.note_start(step).await;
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
        let (start, first) = prepare(&parts, start).await?;
        Ok(Self {
            _questions: QuestionsEnd(parts.status.copy.questions.clone()),
            parts,
            start,
            first,
        })
    }

    pub(super) fn status(&self) -> ConsumeStatus {
        self.parts.status.clone()
    }

    pub(super) async fn run_until(
        self,
        shutdown: impl Future<Output = ()>,
    ) -> Result<Consumed, Fault> {
        let (job, status) = (&self.parts.job, self.status());
        let (sink, has_end) = (Arc::clone(&self.parts.context.sink), self.parts.has_end());
        #[cfg(feature = "gpkg")]
        let url = job.url.clone();
        let control = RunControl {
            is_stopped: watch::Sender::new(false),
            selection: LiveSelection::of(job),
        };
        let stopping = async {
            shutdown.await;
            control.is_stopped.send_replace(true);
            pending::<Infallible>().await
        };
        let ended = tokio::select! {
            // Without optimisation, each level above would copy the large future onto its stack.
            ended = Box::pin(self.run_to_true_end(&control)) => ended,
            never = stopping => match never {},
            never = Box::pin(control.selection.follow(&status.notices)) => match never {},
        };
        status.copy.gauges.withdraw();
        let closed = sink.close().await;
        ended.and(closed)?;
        #[cfg(feature = "gpkg")]
        let log = match url.filter(|_| has_end) {
            Some(url) => url.remaining_log().await,
            None => None,
        };
        #[cfg(not(feature = "gpkg"))]
        let log = None;
        let needs_log = log.map(|notice| status.notices.give(notice)).is_some();
        Ok(Consumed {
            needs_log,
            interrupted: has_end && control.is_stopped(),
            ..status.now()
        })
    }

    /// Runs the job. One that ends with the topic first waits for open transactions, and fails at its
    /// end if they have stayed open.
    async fn run_to_true_end(self, control: &RunControl) -> Result<(), Fault> {
        #[cfg(feature = "kafka")]
        if let Some(topic) = self
            .parts
            .input
            .kafka
            .as_ref()
            .filter(|_| self.parts.has_end())
        {
            let notices = &self.parts.status.notices;
            let open = tokio::select! {
                open = crate::topics::wait_for_transactions(topic.kafka(), topic.name(), notices) => open?,
                () = control.stopped() => return Ok(()),
            };
            return self.run(control).await.and(open.map_or(Ok(()), Err));
        }
        self.run(control).await
    }

    /// Runs the job, and notes its end.
    async fn run(mut self, control: &RunControl) -> Result<(), Fault> {
        let ended = Box::pin(self.take_steps(control)).await;
        // A run that fails has moved its group, too.
        self.parts.note_offsets().await;
        ended?;
        self.parts.close_run(&self.start).await;
        Ok(())
    }

    /// Takes steps until the job is done or stopped.
    async fn take_steps(&mut self, control: &RunControl) -> Result<(), Fault> {
        let (mut step, mut losses, mut is_restarted) = (self.first, 0, false);
        while step != Step::Done {
            step = match step {
                Step::Follow => {
                    let started = Stopwatch::start();
                    let interruption = self.run_engine(control, is_restarted).await?;
                    losses *= u32::from(started.elapsed() < CALM);
                    match interruption {
                        _ if control.is_stopped() => Step::Done,
                        Some(step) => step,
                        None if self.has_lost_bookmarks() => Step::Restart,
                        None => match self.end(control).await? {
                            // The selection can change during the last check.
                            Step::Done
                                if !control.is_stopped()
                                    && (self.start.bookmarks.is_some()
                                        || self.parts.notes.is_some())
                                    && self.has_other_areas(control) =>
                            {
                                Step::Restart
                            }
                            step => step,
                        },
                    }
                }
                Step::Restart => {
                    is_restarted = true;
                    self.restart(control, &mut losses).await?
                }
                step => {
                    let taken = self.parts.take(step, &self.start, control.stopped()).await;
                    let leads_on = matches!(step, Step::PassMissed | Step::Renew);
                    match self.outlive(taken).await? {
                        _ if control.is_stopped() => Step::Done,
                        true if leads_on => Step::Follow,
                        _ => Step::Restart,
                    }
                }
            };
        }
        Ok(())
    }

    /// Reads all facts anew, for the latest areas. A running consumer outlives an outage meanwhile.
    async fn restart(&mut self, control: &RunControl, losses: &mut u32) -> Result<Step, Fault> {
        let (is_lost, has_new_areas) = (self.has_lost_bookmarks(), self.has_other_areas(control));
        self.parts.context.selection.areas = control.selection.areas.now();
        let (mut start, step) = tokio::select! {
            biased;
            () = control.stopped() => return Ok(Step::Done),
            prepared = self.prepare_patiently() => prepared?,
        };
        // A gap that no restart closes: the group is beyond the end of the topic, and must begin anew.
        if self.start.has_gap() && start.next() == self.start.next() {
            start.gaps = None;
        }
        // A load of another member is no loss, unless it has other areas.
        let token = |start: &RunStart| start.status.as_ref().map(|status| status.token);
        let is_contested = (is_lost && token(&start) == token(&self.start))
            || (start.cause == Some(Shortfall::NewAreas) && !has_new_areas);
        *losses += u32::from(is_contested);
        if *losses > MAX_LOSSES {
            let detail = format!(
                "cannot keep the position in the sink: another consumer with the name {} changes it; give each regional copy its own group and name",
                self.parts.status.name
            );
            return Err(Fault::configuration(detail).about(Setting::Group));
        }
        self.start = start;
        Ok(step)
    }

    fn has_lost_bookmarks(&self) -> bool {
        self.start.bookmarks.as_ref().is_some_and(|it| it.is_lost())
    }

    /// Returns whether a step has succeeded. A running consumer outlives an outage, and any consumer
    /// the load of another one.
    async fn outlive(&self, step: Result<(), Fault>) -> Result<bool, Fault> {
        match step {
            Err(fault) if self.is_fenced(&fault) => Ok(false),
            Err(fault) if fault.kind == FaultKind::Unavailable && !self.parts.has_end() => {
                telemetry::retried("load the state", &fault, 1);
                tokio::time::sleep(RESTART_PAUSE).await;
                Ok(false)
            }
            step => step.map(|()| true),
        }
    }

    fn is_fenced(&self, fault: &Fault) -> bool {
        fault.kind == FaultKind::Fenced && self.parts.copy.is_some()
    }

    /// Ends a run that has reached the end of the topic: makes the copy right, or says why it is not.
    async fn end(&self, control: &RunControl) -> Result<Step, Fault> {
        let (parts, start) = (&self.parts, &self.start);
        start.end(parts).await?;
        // A replay of a part makes no copy.
        let mut is_open = parts.copy.is_some() && parts.reading() != Reading::PartialReplay;
        let mut is_first = true;
        while is_open {
            let look = async {
                let state = match std::mem::take(&mut is_first) {
                    true => start.state.again().await?,
                    false => {
                        CurrentState::find(&parts.job.connection, &parts.context.store).await?
                    }
                };
                let state = parts.context.with_release(state).await?;
                let facts = start.later_facts(parts, &state, None).await?;
                Ok::<_, Fault>((parts.decide(&facts).await?, state))
            };
            let (step, state) = tokio::select! {
                biased;
                () = control.stopped() => return Ok(Step::Done),
                looked = look => looked?,
            };
            match (step, state.damage.clone()) {
                (Step::Restart, _) => return Ok(step),
                (Step::Done, Some(damage)) if parts.status.now().gap.is_some() => {
                    return Err(damage);
                }
                (Step::Done, _) => {
                    parts.prune_ledger(&state).await;
                    is_open = false;
                }
                _ => parts.take(step, start, control.stopped()).await?,
            }
        }
        if let Some(notice) = start.notice_at_end(parts).filter(|_| parts.job.until_end) {
            parts.status.notices.give(notice);
        }
        Ok(Step::Done)
    }

    /// Looks at the topic and the copy beside a running engine. Returns the step for which it must stop.
    async fn watch(&self, order: Option<&OrderedRun>) -> Step {
        let (parts, start) = (&self.parts, &self.start);
        let (mut state, mut others) = (start.state.clone(), OtherBookmarks::new());
        let (mut pruned, mut noted) = (None::<Stopwatch>, Stopwatch::start());
        let mut comparisons = LiveComparisons::new(parts, start);
        loop {
            let look = async {
                // Another member removes its note when it ends.
                if start.is_noted(parts) {
                    parts.open_run().await?;
                }
                let facts = start.later_facts(parts, &state, Some(&mut others)).await?;
                parts.decide(&facts).await
            };
            match look.await {
                Ok(Step::Follow) => comparisons.note_none_due(),
                Ok(Step::Compare(kind)) => comparisons.begin(kind, &state),
                Ok(step) => return step,
                Err(fault) => telemetry::minor_failure("read the status of the copy", &fault),
            }
            if let Some(order) = order {
                order.forget_released();
                order.limit_journal(&state);
                parts.show_gap_of(order);
            }
            if pruned.is_none_or(|since| since.elapsed() > PRUNING_INTERVAL) {
                parts.prune_ledger(&state).await;
                pruned = Some(Stopwatch::start());
            }
            if noted.elapsed() > NOTING_INTERVAL {
                parts.note_offsets().await;
                noted = Stopwatch::start();
            }
            tokio::select! {
                kind = comparisons.difference() => return Step::Load(kind),
                () = tokio::time::sleep(LOOK_INTERVAL) => {}
            }
            match state.again().await {
                Ok(now) => state = now,
                // The engine outlives an outage, and reports it.
                Err(fault) => telemetry::minor_failure("look at the topic", &fault),
            }
        }
    }

    /// Returns the engine for the records of the topic.
    fn engine(&self, control: &RunControl, order: Option<&Arc<OrderedRun>>) -> ConsumerBuilder {
        let JobParts { context, input, .. } = &self.parts;
        let stamp = self
            .start
            .status
            .as_ref()
            .map(|it| CopyStamp::of(&it.basis));
        let known_since = stamp.and_then(|stamp| stamp.known_since_ms);
        let mut engine = order
            .map_or_else(
                || context.engine_of(Arc::clone(&context.sink)),
                OrderedRun::engine,
            )
            .knowing_since(known_since.map(Timestamp::from_millis));
        // Also in a topic that looks plain, which it does with a wrong store.
        if let Some(copy) = self.parts.copy.clone() {
            let letters = DeadLetters::new(DoubtingWriter(copy, Arc::clone(&input.dead_letters)));
            engine = engine.dead_letters(letters.of_consumer(&*self.parts.status.name));
        }
        match &self.start.bookmarks {
            Some(bookmarks) => engine.bookmarks(Arc::clone(bookmarks)),
            None if order.is_some() || self.start.watches_output(&self.parts) => engine,
            None => engine.live_areas(Arc::clone(&control.selection.areas)),
        }
    }

    /// Runs the engine until its source ends, the job is stopped, or the bookmarks no longer fit.
    /// Returns why it must run again, if not for lost bookmarks.
    async fn run_engine(
        &self,
        control: &RunControl,
        is_restarted: bool,
    ) -> Result<Option<Step>, Fault> {
        let status = &self.parts.status;
        let has_records = self.start.positions.values().any(|at| at.next < at.end);
        if has_records
            && self.start.is_noted(&self.parts)
            && !self.outlive(self.parts.open_run().await).await?
        {
            return Ok(Some(Step::Restart));
        }
        let order = self
            .parts
            .ordered_run(self.start.kind != StateKind::Plain)
            .await;
        let outdated = async {
            let bookmarks = self.start.bookmarks.as_deref();
            if bookmarks.is_none() && order.is_none() && !self.start.watches_output(&self.parts) {
                return pending().await;
            }
            while !self.has_other_areas(control) {
                tokio::select! {
                    Some(()) = OptionFuture::from(bookmarks.map(Bookmarks::lost)) => return,
                    () = control.selection.changed.notified() => {}
                }
            }
        };
        let waiting = async {
            #[cfg(feature = "kafka")]
            super::waiting::explain(status).await;
            pending::<Infallible>().await
        };
        let gap = OptionFuture::from(self.start.gaps.as_deref().map(Resumption::gap));
        let answering = Box::pin(catch_up::answer(
            &self.parts,
            &self.start,
            &control.selection,
            order.as_deref(),
        ));
        let failing = OptionFuture::from(order.as_ref().map(|it| it.failure()));
        let mut interruption = None;
        let stop = async {
            tokio::select! {
                () = control.stopped() => {}
                Some(()) = failing => {}
                Some(()) = gap => interruption = Some(Step::Restart),
                () = outdated => interruption = Some(Step::Restart),
                found = self.watch(order.as_deref()), if !self.parts.has_end() => interruption = Some(found),
                found = answering, if !self.parts.has_end() => interruption = Some(found),
                never = waiting => match never {},
            }
        };
        let consumed = || status.now().report.consumed;
        let before = consumed();
        let engine = self.engine(control, order.as_ref()).build()?;
        status.copy.is_paused.store(false, Ordering::Relaxed);
        let source = self
            .parts
            .input
            .source
            .watched_by(order.clone(), self.start.gaps.clone());
        let running = Box::pin(engine.run_until(source, stop));
        let ended = match &order {
            Some(order) => Box::pin(order.accompany(running)).await,
            None => running.await,
        };
        status.copy.is_paused.store(true, Ordering::Relaxed);
        if let Some(order) = &order {
            self.parts.show_gap_of(order);
        }
        match ended {
            Ok(_) if self.start.has_gap() => Ok(Some(Step::Restart)),
            Err(fault) if self.is_fenced(&fault) => Ok(Some(Step::Restart)),
            Err(fault) if fault.is_full_disk() && self.parts.has_end() => Err(fault),
            // An outage between two runs must not end a service that outlives all others.
            Err(fault)
                if fault.kind == FaultKind::Unavailable
                    && (interruption.is_some() || is_restarted && consumed() == before) =>
            {
                telemetry::retried("start the consumer again", &fault, 1);
                tokio::time::sleep(RESTART_PAUSE).await;
                Ok(Some(Step::Restart))
            }
            ended => ended.map(|_| interruption),
        }
    }

    /// Returns whether the job has another selection than the engine.
    fn has_other_areas(&self, control: &RunControl) -> bool {
        let used = &self.parts.context.selection.areas;
        control.selection.differs_from(used)
    }

    /// Prepares the next run.
    async fn prepare(&self) -> Result<(RunStart, Step), Fault> {
        let parts = &self.parts;
        let state = CurrentState::find(&parts.job.connection, &parts.context.store).await?;
        #[cfg(feature = "kafka")]
        crate::state::route::check_areas(
            &state,
            &parts.context.selection.areas,
            &parts.status.notices,
        )
        .await?;
        // The group may have committed its old offsets in the new topic.
        if !state.span.has_id(&self.start.state.span.id) {
            parts.commit(state.span.starts()).await;
        }
        prepare(parts, RunStart::read(parts, state).await?).await
    }

    /// Prepares the next run. A running consumer outlives an outage of the broker or the sink.
    async fn prepare_patiently(&self) -> Result<(RunStart, Step), Fault> {
        let (parts, mut failures) = (&self.parts, 0);
        loop {
            match self.prepare().await {
                Err(fault) if fault.is_full_disk() && parts.has_end() => return Err(fault),
                Err(fault) if fault.kind == FaultKind::Unavailable => {
                    failures += 1;
                    telemetry::retried("compare the sink with its group", &fault, failures);
                    tokio::time::sleep(pause(failures, &parts.job.settings.retry)).await;
                }
                prepared => return prepared,
            }
        }
    }
}
