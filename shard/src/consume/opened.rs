//! A consume job that is ready to run.

use std::{fmt, sync::Arc};

use geoclaim_common::Fault;

use super::{
    run::SinkJob,
    status::{ConsumeStatus, Consumed},
    tables::TableJobs,
};
use crate::{
    JobFuture,
    base::{boxed::Shutdown, refusal::run_until_refused},
};

/// Consume job whose topics, store and sink are open. Made by
/// [`ConsumeJob::open`](super::ConsumeJob::open).
#[must_use = "a job does nothing until `run_until` is called"]
pub struct OpenConsume(pub(super) OpenJob);

pub(super) enum OpenJob {
    Sink(Box<SinkJob>),
    Tables(Arc<TableJobs>),
    #[cfg(feature = "kafka")]
    Router(Box<super::routing::OpenRouter>),
}

impl OpenConsume {
    /// Returns a handle for progress and health, which other tasks can read.
    pub fn status(&self) -> ConsumeStatus {
        match &self.0 {
            OpenJob::Sink(job) => job.status(),
            OpenJob::Tables(jobs) => jobs.status.clone(),
            #[cfg(feature = "kafka")]
            OpenJob::Router(job) => job.status.clone(),
        }
    }

    /// Consumes until `shutdown` completes or, if the job says so, to the end of the topic. Then
    /// finishes the records in flight, commits their offsets, and closes the sink.
    ///
    /// # Errors
    /// The errors of [`Consumer::run_until`](geoclaim_consumer::Consumer::run_until). For a template, the
    /// [failure](Consumed::failure) of a table, after the others have ended.
    pub async fn run_until(self, shutdown: impl Future<Output = ()>) -> Result<Consumed, Fault> {
        let connection = self.status().connection;
        run_until_refused(connection, shutdown, |shutdown| self.boxed_run(shutdown)).await
    }

    #[inline(never)]
    pub(super) fn boxed_run(self, shutdown: Shutdown) -> JobFuture<Consumed> {
        match self.0 {
            OpenJob::Sink(job) => Box::pin(job.run_until(shutdown)),
            OpenJob::Tables(jobs) => Box::pin(jobs.run_until(shutdown)),
            #[cfg(feature = "kafka")]
            OpenJob::Router(job) => Box::pin(job.run_until(shutdown)),
        }
    }
}

impl fmt::Debug for OpenConsume {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("OpenConsume")
            .field("status", &self.status())
            .finish_non_exhaustive()
    }
}
