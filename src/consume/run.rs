//! Run of a consume job. It starts its engine again whenever the sink needs earlier records.

use std::{
    collections::BTreeSet,
    convert::Infallible,
    fmt,
    future::pending,
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use futures_util::future::OptionFuture;
use geoclaim_common::{
    Fault, FaultKind, Setting, clock::Stopwatch, fault::pause, stream::ReplayFrom, telemetry,
};
use geoclaim_consumer::{
    Bookmarks, ConsumerBuilder, DeadLetters,
    areas::{AreaSet, LiveAreas},
};
use parking_lot::Mutex;
use tokio::sync::{Notify, OnceCell, watch};

use super::{
    ConsumeJob, ConsumeStatus, Consumed,
    catch_up::commit,
    gaps::GapWatch,
    input::ConsumerInput,
    standing::{Interruption, LoadHistory},
    start::{Preparation, RunStart},
};
use crate::{
    Notice, Shortfall,
    copy::{CopyContext, DoubtingWriter, LoadKind, RegionalCopy},
    state::CurrentState,
};

/// Number of times in a row that the bookmarks may be lost, each within [`CALM`] of the last start.
const MAX_LOSSES: u32 = 5;

/// Time after which a lost bookmark is not blamed on another consumer.
const CALM: Duration = Duration::from_secs(60);

/// Pause after an outage that has ended a run.
const RESTART_PAUSE: Duration = Duration::from_secs(1);

/// Consume job whose topics, store and sink are open. Made by
/// [`ConsumeJob::open`](super::ConsumeJob::open).
#[must_use = "a job does nothing until `run_until` is called"]
pub struct OpenConsume {
    pub(super) parts: JobParts,
    pub(super) start: RunStart,
}

/// What the runs of a job share.
pub(super) struct JobParts {
    pub(super) job: ConsumeJob,
    pub(super) input: ConsumerInput,
    pub(super) context: CopyContext,
    /// `None` if the sink is no replica.
    pub(super) copy: Option<RegionalCopy>,
    /// `None` if the sink is no topic.
    #[cfg(feature = "kafka")]
    pub(super) output: Option<crate::copy::Output>,
    pub(super) status: ConsumeStatus,
    pub(super) loads: Mutex<LoadHistory>,
    /// Whether the bucket has a lifecycle rule.
    pub(super) lifecycle: OnceCell<bool>,
}

impl JobParts {
    /// Returns whether the job is a replay of the whole topic, for all its areas.
    pub(super) fn replays_all(&self) -> bool {
        let areas = &self.context.areas;
        let has_all_areas = areas.selected_digests().count() == areas.digests().len();
        matches!(self.job.replay, Some(ReplayFrom::Start)) && has_all_areas
    }

    fn has_end(&self) -> bool {
        self.job.until_end || self.job.replay.is_some()
    }
}

/// What can end a run from outside.
struct RunControl {
    is_stopped: watch::Sender<bool>,
    /// Latest areas of the file.
    areas: Arc<LiveAreas>,
    reloaded: Notify,
}

impl RunControl {
    async fn stopped(&self) {
        let _ = self
            .is_stopped
            .subscribe()
            .wait_for(|stopped| *stopped)
            .await;
    }
}

impl OpenConsume {
    /// Returns a handle for progress and health, which other tasks can read.
    pub fn status(&self) -> ConsumeStatus {
        self.parts.status.clone()
    }

    /// Consumes until `shutdown` completes or, if the job says so, to the end of the topic. Then
    /// finishes the records in flight, commits their offsets, and closes the sink.
    ///
    /// # Errors
    /// The errors of [`Consumer::run_until`](crate::Consumer::run_until).
    pub async fn run_until(self, shutdown: impl Future<Output = ()>) -> Result<Consumed, Fault> {
        let (job, status) = (&self.parts.job, self.status());
        let (sink, has_end) = (Arc::clone(&self.parts.context.sink), self.parts.has_end());
        let file = job.areas_file.clone().filter(|_| job.replay.is_none());
        let control = RunControl {
            is_stopped: watch::Sender::new(false),
            areas: Arc::new(LiveAreas::sharing(Arc::clone(&job.areas))),
            reloaded: Notify::new(),
        };
        let stopping = async {
            shutdown.await;
            control.is_stopped.send_replace(true);
            pending::<Infallible>().await
        };
        let reloading = async {
            let Some(file) = &file else {
                return pending().await;
            };
            let report = |reload| {
                status.notices.give(Notice::of_reload(file, reload));
                control.reloaded.notify_one();
            };
            crate::reload_areas(file, Arc::clone(&control.areas), report).await
        };
        let ended = tokio::select! {
            ended = self.run_to_true_end(&control) => ended,
            never = stopping => match never {},
            never = reloading => match never {},
        };
        let closed = sink.close().await;
        ended.and(closed).map(|()| Consumed {
            interrupted: has_end && *control.is_stopped.borrow(),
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

    /// Runs the engine, and again after a load, other areas, another topic or lost bookmarks.
    async fn run(mut self, control: &RunControl) -> Result<(), Fault> {
        let mut losses = 0;
        let mut is_restarted = false;
        loop {
            let interruption = match self.start.first.take() {
                None => {
                    let started = Stopwatch::start();
                    let interruption = self.run_engine(control, is_restarted).await?;
                    losses *= u32::from(started.elapsed() < CALM);
                    interruption
                }
                Some(Preparation::Load) => Some(Interruption::Load(LoadKind::Fill)),
                Some(first) => {
                    let is_last = !matches!(first, Preparation::Wait);
                    let prepared = tokio::select! {
                        prepared = self.prepare_for(first) => prepared,
                        () = control.stopped() => return Ok(()),
                    };
                    if self.outlive(prepared).await? && is_last {
                        continue;
                    }
                    Some(Interruption::Restart)
                }
            };
            is_restarted = true;
            if *control.is_stopped.borrow() {
                return Ok(());
            }
            let bookmarks = self.start.bookmarks.as_ref();
            let is_lost = bookmarks.is_some_and(|marks| marks.is_lost());
            match (interruption, &self.parts.copy) {
                (None, _) if !is_lost && !self.end(control).await? => return Ok(()),
                (Some(Interruption::Load(kind)), Some(copy)) => {
                    let loaded = self.parts.load(copy, kind, control.stopped()).await;
                    self.outlive(loaded).await?;
                }
                _ => {}
            }
            let has_new_areas = self.has_other_areas(control);
            self.parts.context.areas = control.areas.now();
            let mut start = tokio::select! {
                biased;
                () = control.stopped() => return Ok(()),
                start = self.prepare_patiently() => start?,
            };
            // A gap that no restart closes: the group is beyond the end of the topic, and must begin anew.
            if self.start.has_gap() && start.next() == self.start.next() {
                start.gaps = None;
            }
            // A load of another member is no loss, unless it has other areas.
            let token = |start: &RunStart| start.status.as_ref().map(|status| status.token);
            let is_contested = (is_lost && token(&start) == token(&self.start))
                || (start.cause == Some(Shortfall::NewAreas) && !has_new_areas);
            losses += u32::from(is_contested);
            if losses > MAX_LOSSES {
                let detail = format!(
                    "cannot keep the position in the sink: another consumer with the name {} changes it; give each regional copy its own group and name",
                    self.parts.status.name
                );
                return Err(Fault::configuration(detail).about(Setting::Group));
            }
            self.start = start;
        }
    }

    /// Waits for another load, or applies missed changes.
    async fn prepare_for(&self, first: Preparation) -> Result<(), Fault> {
        match (first, &self.parts.copy) {
            (Preparation::Missed(missed), _) => self.start.pass_missed(&self.parts, missed).await,
            #[cfg(feature = "kafka")]
            (Preparation::Renew, _) => self.start.renew_output(&self.parts).await,
            (_, Some(copy)) => copy.wait_for_load(&self.parts.status.notices).await,
            (_, None) => Ok(()),
        }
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

    /// Ends a run that has reached the end of the topic. Returns whether another one must follow.
    async fn end(&self, control: &RunControl) -> Result<bool, Fault> {
        self.start.end(&self.parts).await?;
        // A replay of a part makes no copy.
        let makes_copy = self.parts.job.replay.is_none() || self.parts.replays_all();
        let is_unfinished =
            makes_copy && self.parts.settle(&self.start, || control.stopped()).await?;
        let notice = self.start.notice_at_end(&self.parts);
        if let Some(notice) = notice.filter(|_| self.parts.job.until_end && !is_unfinished) {
            self.parts.status.notices.give(notice);
        }
        Ok(is_unfinished)
    }

    /// Returns the engine for the records of the topic.
    fn engine(&self, control: &RunControl) -> ConsumerBuilder {
        let JobParts { context, input, .. } = &self.parts;
        let mut engine = context.engine_of(Arc::clone(&context.sink));
        if let Some(copy) = self
            .parts
            .copy
            .clone()
            .filter(|_| self.start.state.is_kept())
        {
            let letters = DeadLetters::new(DoubtingWriter(copy, Arc::clone(&input.dead_letters)));
            engine = engine.dead_letters(letters.of_consumer(&*self.parts.status.name));
        }
        match &self.start.bookmarks {
            Some(bookmarks) => engine.bookmarks(Arc::clone(bookmarks)),
            None if self.start.watches_output => engine,
            None => engine.live_areas(Arc::clone(&control.areas)),
        }
    }

    /// Runs the engine until its source ends, the job is stopped, or the bookmarks no longer fit.
    /// Returns why it must run again, if not for lost bookmarks.
    async fn run_engine(
        &self,
        control: &RunControl,
        is_restarted: bool,
    ) -> Result<Option<Interruption>, Fault> {
        let status = &self.parts.status;
        let outdated = async {
            let bookmarks = self.start.bookmarks.as_deref();
            if bookmarks.is_none() && !self.start.watches_output {
                return pending().await;
            }
            while !self.has_other_areas(control) {
                tokio::select! {
                    Some(()) = OptionFuture::from(bookmarks.map(Bookmarks::lost)) => return,
                    () = control.reloaded.notified() => {}
                }
            }
        };
        let waiting = async {
            #[cfg(feature = "kafka")]
            super::waiting::explain(status).await;
            pending::<Infallible>().await
        };
        let gap = OptionFuture::from(self.start.gaps.as_deref().map(GapWatch::gap));
        let mut interruption = None;
        let stop = async {
            tokio::select! {
                () = control.stopped() => {}
                Some(()) = gap => interruption = Some(Interruption::Restart),
                () = outdated => interruption = Some(Interruption::Restart),
                found = self.parts.watch(&self.start), if !self.parts.has_end() => interruption = Some(found),
                never = waiting => match never {},
            }
        };
        let consumed = || status.now().report.consumed;
        let before = consumed();
        let engine = self.engine(control).build()?;
        status.copy.is_paused.store(false, Ordering::Relaxed);
        let source = self.parts.input.source.watched_by(self.start.gaps.clone());
        let ended = engine.run_until(source, stop).await;
        status.copy.is_paused.store(true, Ordering::Relaxed);
        match ended {
            Ok(_) if self.start.has_gap() => Ok(Some(Interruption::Restart)),
            Err(fault) if self.is_fenced(&fault) => Ok(Some(Interruption::Restart)),
            // An outage between two runs must not end a service that outlives all others.
            Err(fault)
                if fault.kind == FaultKind::Unavailable
                    && (interruption.is_some() || is_restarted && consumed() == before) =>
            {
                telemetry::retried("start the consumer again", &fault, 1);
                tokio::time::sleep(RESTART_PAUSE).await;
                Ok(Some(Interruption::Restart))
            }
            ended => ended.map(|_| interruption),
        }
    }

    /// Returns whether the file has other areas than the engine.
    fn has_other_areas(&self, control: &RunControl) -> bool {
        let (latest, used) = (control.areas.now(), &self.parts.context.areas);
        let digests = |areas: &AreaSet| BTreeSet::from_iter(areas.digests().iter().copied());
        !Arc::ptr_eq(&latest, used) && digests(&latest) != digests(used)
    }

    /// Prepares the next run.
    async fn prepare(&self) -> Result<RunStart, Fault> {
        let parts = &self.parts;
        let state = CurrentState::find(&parts.job.connection, &parts.context.store).await?;
        // The group may have committed its old offsets in the new topic.
        if state.span.id != self.start.state.span.id {
            commit(parts, state.span.starts()).await;
        }
        RunStart::prepare(parts, state).await
    }

    /// Prepares the next run. A running consumer outlives an outage of the broker or the sink.
    async fn prepare_patiently(&self) -> Result<RunStart, Fault> {
        let (parts, mut failures) = (&self.parts, 0);
        loop {
            match self.prepare().await {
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

impl fmt::Debug for OpenConsume {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("OpenConsume")
            .field("status", &self.parts.status)
            .finish_non_exhaustive()
    }
}
