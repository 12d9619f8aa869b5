//! Run of a consume job. It starts its engine again whenever the sink needs earlier records.

use std::{convert::Infallible, fmt, future::pending, sync::Arc, time::Duration};

use geoclaim_common::{Fault, FaultKind, Setting, clock::Stopwatch, fault::pause, telemetry};
use geoclaim_consumer::{
    ConsumerBuilder,
    areas::{LiveAreas, watch::watch},
    sink::Sink,
};
use tokio::sync::{Notify, watch};

use super::{
    ConsumeJob, ConsumeStatus, Consumed,
    input::ConsumerInput,
    start::{RunStart, digests},
};
use crate::Notice;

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
    pub(super) sink: Arc<dyn Sink>,
    /// Engine without its areas and bookmarks.
    pub(super) engine: ConsumerBuilder,
    pub(super) status: ConsumeStatus,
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
        let (job, status, sink) = (&self.parts.job, self.status(), Arc::clone(&self.parts.sink));
        let has_end = job.until_end || job.replay.is_some();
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
            watch(file, Arc::clone(&control.areas), report).await
        };
        let waiting = async {
            #[cfg(feature = "kafka")]
            super::waiting::explain(&status).await;
            pending::<Infallible>().await
        };
        let ended = tokio::select! {
            ended = self.run(&control) => ended,
            never = stopping => match never {},
            never = reloading => match never {},
            never = waiting => match never {},
        };
        let closed = sink.close().await;
        ended.and(closed).map(|()| Consumed {
            interrupted: has_end && *control.is_stopped.borrow(),
            ..status.now()
        })
    }

    /// Runs the engine, and again after other areas or lost bookmarks.
    async fn run(mut self, control: &RunControl) -> Result<(), Fault> {
        let mut losses = 0;
        let mut is_restarted = false;
        loop {
            let started = Stopwatch::start();
            let is_outdated = self.run_engine(control, is_restarted).await?;
            is_restarted = true;
            if *control.is_stopped.borrow() {
                return Ok(());
            }
            let bookmarks = self.start.bookmarks.as_ref();
            let is_lost = bookmarks.is_some_and(|marks| marks.is_lost());
            if !is_lost && !is_outdated {
                let report = self.parts.status.now().report;
                return self.start.end(&self.parts, &report).await;
            }
            losses = if is_lost && started.elapsed() < CALM {
                losses + 1
            } else {
                0
            };
            if losses > MAX_LOSSES {
                let detail = format!(
                    "cannot keep the position in the sink: another consumer with the name {} changes it; give each regional copy its own group and name",
                    self.parts.status.name
                );
                return Err(Fault::configuration(detail).about(Setting::Group));
            }
            self.parts.job.areas = control.areas.now();
            self.start = tokio::select! {
                start = self.prepare_patiently() => start?,
                () = control.stopped() => return Ok(()),
            };
        }
    }

    /// Runs the engine until its source ends, the job is stopped, or the bookmarks no longer fit.
    /// Returns whether it must run again.
    async fn run_engine(&self, control: &RunControl, is_restarted: bool) -> Result<bool, Fault> {
        let engine = self.parts.engine.clone();
        let engine = match &self.start.bookmarks {
            Some(bookmarks) => {
                let areas = LiveAreas::sharing(Arc::clone(&self.parts.job.areas));
                engine
                    .bookmarks(Arc::clone(bookmarks))
                    .live_areas(Arc::new(areas))
            }
            None => engine.live_areas(Arc::clone(&control.areas)),
        };
        let outdated = async {
            let Some(bookmarks) = &self.start.bookmarks else {
                return pending().await;
            };
            while !self.has_other_areas(control) {
                tokio::select! {
                    () = bookmarks.lost() => return,
                    () = control.reloaded.notified() => {}
                }
            }
        };
        let mut is_outdated = false;
        let stop = async {
            tokio::select! {
                () = control.stopped() => {}
                () = outdated => is_outdated = true,
            }
        };
        let consumed = || self.parts.status.now().report.consumed;
        let before = consumed();
        match engine
            .build()?
            .run_until(self.parts.input.source.clone(), stop)
            .await
        {
            // An outage between two runs must not end a service that outlives all others.
            Err(fault)
                if fault.kind == FaultKind::Unavailable
                    && (is_outdated || is_restarted && consumed() == before) =>
            {
                telemetry::retried("start the consumer again", &fault, 1);
                tokio::time::sleep(RESTART_PAUSE).await;
                Ok(true)
            }
            ended => ended.map(|_| is_outdated),
        }
    }

    /// Returns whether the file has other areas than the engine.
    fn has_other_areas(&self, control: &RunControl) -> bool {
        let (latest, used) = (control.areas.now(), &self.parts.job.areas);
        !Arc::ptr_eq(&latest, used) && digests(&latest, false) != digests(used, false)
    }

    /// Prepares the next run. A running consumer outlives an outage of the broker or the sink.
    async fn prepare_patiently(&self) -> Result<RunStart, Fault> {
        let mut failures = 0;
        loop {
            match RunStart::prepare(&self.parts).await {
                Err(fault) if fault.kind == FaultKind::Unavailable => {
                    failures += 1;
                    telemetry::retried("compare the sink with its group", &fault, failures);
                    tokio::time::sleep(pause(failures, &self.parts.job.settings.retry)).await;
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
