//! Run of a consume job.

use std::{
    convert::Infallible,
    fmt,
    future::pending,
    path::PathBuf,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};

use geoclaim_common::{Fault, telemetry};
use geoclaim_consumer::{
    Consumer,
    areas::{
        LiveAreas,
        watch::{Reload, watch},
    },
    sink::Sink,
};
use tokio::sync::mpsc;

use super::{ConsumeStatus, Consumed, filled_areas::FilledAreas, input::AnyTopic, start::RunStart};
use crate::{Notice, notice::NoticeList};

/// Consume job whose topics, store and sink are open. Made by
/// [`ConsumeJob::open`](super::ConsumeJob::open).
#[must_use = "a job does nothing until `run_until` is called"]
pub struct OpenConsume {
    pub(super) consumer: Consumer,
    pub(super) source: AnyTopic,
    pub(super) sink: Arc<dyn Sink>,
    pub(super) start: RunStart,
    pub(super) reload: Option<AreaReload>,
    pub(super) status: ConsumeStatus,
}

impl OpenConsume {
    /// Returns a handle for progress and health, which other tasks can read.
    pub fn status(&self) -> ConsumeStatus {
        self.status.clone()
    }

    /// Consumes until `shutdown` completes or, if the job says so, to the end of the topic. Then
    /// finishes the records in flight, commits their offsets, and closes the sink.
    ///
    /// # Errors
    /// The errors of [`Consumer::run_until`].
    pub async fn run_until(self, shutdown: impl Future<Output = ()>) -> Result<Consumed, Fault> {
        let (sink, status) = (&self.sink, &self.status);
        let is_stopped = AtomicBool::new(false);
        let shutdown = async {
            shutdown.await;
            is_stopped.store(true, Ordering::Relaxed);
        };
        let reloading = async {
            match &self.reload {
                Some(reload) => reload.run(sink, &status.notices).await,
                None => pending().await,
            }
        };
        let waiting = async {
            #[cfg(feature = "kafka")]
            super::waiting::explain(status).await;
            pending::<Infallible>().await
        };
        let mut ended = tokio::select! {
                   ended = self.consumer.run_until(self.source, shutdown) => ended,
                   never = reloading => match never {},
        never = waiting => match never {},
               };
        let is_stopped = is_stopped.into_inner();
        let interrupted = is_stopped && self.start.has_end;
        if let (Ok(report), false) = (&ended, is_stopped)
            && let Err(fault) = self.start.end(sink, report, &status.notices).await
        {
            ended = Err(fault);
        }
        let closed = sink.close().await;
        let report = ended?;
        closed.map(|()| Consumed {
            report,
            interrupted,
            notices: status.notices.all(),
        })
    }
}

impl fmt::Debug for OpenConsume {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("OpenConsume")
            .field("status", &self.status)
            .finish_non_exhaustive()
    }
}

/// File from which a running consumer takes new areas.
pub(super) struct AreaReload {
    pub(super) file: PathBuf,
    pub(super) areas: Arc<LiveAreas>,
    pub(super) is_clipping: bool,
    /// Whether the topic is local, so that the next start fills new areas.
    pub(super) is_local: bool,
}

impl AreaReload {
    /// Replaces the areas whenever the file changes, and records in the sink that it lacks earlier
    /// features of new areas.
    async fn run(&self, sink: &Arc<dyn Sink>, notices: &NoticeList) -> Infallible {
        let (loaded, mut sets) = mpsc::unbounded_channel();
        let report = |reload| {
            if matches!(reload, Reload::Loaded(_)) {
                let _ = loaded.send(self.areas.now());
            }
            notices.give(Notice::of_reload(&self.file, reload));
        };
        let record = async {
            while let Some(areas) = sets.recv().await {
                match FilledAreas::reload(sink, &areas, self.is_clipping).await {
                    Ok(true) => notices.give(Notice::AreasNotFilled {
                        until_restart: self.is_local,
                    }),
                    Ok(false) => {}
                    Err(fault) => telemetry::minor_failure("record the new areas", &fault),
                }
            }
            pending().await
        };
        tokio::select! {
            never = watch(&self.file, Arc::clone(&self.areas), report) => never,
            never = record => never,
        }
    }
}
