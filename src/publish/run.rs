//! Run of a publish job, its progress and its result.

use std::{
    fmt,
    sync::{
        Arc, OnceLock,
        atomic::{AtomicU64, Ordering},
    },
};

use geoclaim_common::{Fault, FaultKind, clock::Stopwatch};
use geoclaim_producer::{
    Problem, ProblemKind, PublishCounters, PublishReport, Publisher, PublisherBuilder,
};
use serde::Serialize;

use super::{SourceList, deletions::Deletions};
use crate::{Notice, notice::NoticeList};

/// Function that receives each feature that is not published.
pub(super) type ProblemHandler = Arc<dyn Fn(&Problem) + Send + Sync>;

/// Opened input of a job.
pub(super) enum PublishWork {
    Sources(SourceList),
    #[cfg(feature = "kafka")]
    Topic(Box<super::source_topic::OpenSourceTopic>),
}

/// Result of a publish job.
#[derive(Clone, Debug, PartialEq, Serialize)]
#[non_exhaustive]
pub struct Published {
    /// Numbers of features and bytes.
    #[serde(flatten)]
    pub report: PublishReport,
    /// Number of deletions that were published.
    pub deleted: u64,
    /// Notices of the job, in order.
    #[serde(skip)]
    pub notices: Vec<Notice>,
}

impl Published {
    /// Returns whether the whole input was published.
    pub fn is_complete(&self) -> bool {
        !self.report.is_incomplete()
    }
}

/// Progress of a publish job. It stays readable after the job has ended, also with an error.
#[derive(Clone, Debug)]
pub struct PublishStatus(Arc<PublishState>);

#[derive(Debug)]
struct PublishState {
    run: String,
    started: Stopwatch,
    counters: Arc<PublishCounters>,
    /// Report of the publisher, once it has read its input.
    report: OnceLock<PublishReport>,
    deleted: AtomicU64,
    notices: NoticeList,
}

impl PublishStatus {
    /// Returns what the job has done so far.
    pub fn now(&self) -> Published {
        let state = &*self.0;
        let seconds = state.started.elapsed().as_secs_f64();
        let counted = || state.counters.report(&state.run, seconds);
        Published {
            report: state.report.get().cloned().unwrap_or_else(counted),
            deleted: state.deleted.load(Ordering::Relaxed),
            notices: state.notices.all(),
        }
    }

    /// Returns whether the publisher has ended without an error. Only deletions can still fail.
    pub fn has_read_input(&self) -> bool {
        self.0.report.get().is_some()
    }
}

/// Publish job whose topic and store are open. Made by [`PublishJob::open`](super::PublishJob::open).
#[must_use = "a job does nothing until `run_until` is called"]
pub struct OpenPublish {
    publisher: Publisher,
    work: PublishWork,
    deletions: Deletions,
    status: PublishStatus,
    /// First problem, if the caller has no function for problems.
    unhandled: Arc<OnceLock<Problem>>,
}

impl OpenPublish {
    pub(super) fn new(
        publisher: PublisherBuilder,
        work: PublishWork,
        deletions: Deletions,
        notices: NoticeList,
        on_problem: Option<ProblemHandler>,
    ) -> Result<Self, Fault> {
        let unhandled = Arc::new(OnceLock::new());
        let first = Arc::clone(&unhandled);
        let publisher = publisher
            .on_problem(move |problem| match &on_problem {
                Some(on_problem) => on_problem(problem),
                None => {
                    // A feed may never end, so its problems cannot wait for the result.
                    tracing::warn!("{}", Fault::malformed(problem.to_string()).one_line());
                    first.get_or_init(|| problem.clone());
                }
            })
            .build()?;
        let status = PublishStatus(Arc::new(PublishState {
            run: publisher.settings().run.clone(),
            started: Stopwatch::start(),
            counters: publisher.counters(),
            report: OnceLock::new(),
            deleted: AtomicU64::new(0),
            notices,
        }));
        Ok(Self {
            publisher,
            work,
            deletions,
            status,
            unhandled,
        })
    }

    /// Returns a handle for the progress, which other tasks can read.
    pub fn status(&self) -> PublishStatus {
        self.status.clone()
    }

    /// Publishes the input, then the deletions. When `shutdown` completes, reads no more input and
    /// finishes the events in flight.
    ///
    /// # Errors
    /// - The errors of [`Publisher::run_until`].
    /// - An error with the first [`Problem`], unless the job has
    ///   [`on_problem`](super::PublishJob::on_problem).
    /// - [`FaultKind::Malformed`] if missing features are not deleted, because the input is empty,
    ///   not all of it was published, or they exceed the limit.
    pub async fn run_until(self, shutdown: impl Future<Output = ()>) -> Result<Published, Fault> {
        let report = match self.work {
            PublishWork::Sources(sources) => self.publisher.run_until(sources, shutdown).await?,
            #[cfg(feature = "kafka")]
            PublishWork::Topic(topic) => {
                let publisher = self.publisher;
                publisher
                    .run_topic(topic.input, topic.output, shutdown)
                    .await?
            }
        };
        let state = &*self.status.0;
        let report = state.report.get_or_init(|| report);
        let count = |deleted| state.deleted.store(deleted, Ordering::Relaxed);
        let deleted = self.deletions.publish(report, count).await;
        match (self.unhandled.get(), deleted) {
            (_, Err(fault)) if fault.kind != FaultKind::Malformed => Err(fault),
            (Some(problem), _) => Err(not_published(report, problem)),
            (None, deleted) => deleted.map(|()| self.status.now()),
        }
    }
}

/// Returns the error for a run with problems that the caller has not seen.
fn not_published(report: &PublishReport, first: &Problem) -> Fault {
    let kind = match first.kind {
        ProblemKind::Failed => FaultKind::Unavailable,
        ProblemKind::NoId | ProblemKind::Invalid => FaultKind::Malformed,
    };
    // A source that cannot be opened has no place.
    if first.place == Default::default() {
        return Fault::new(
            kind,
            format!("cannot publish {}: {}", first.source, first.problem),
        );
    }
    let count = report.rejected + report.failed;
    let read = report.read;
    Fault::new(
        kind,
        format!("cannot publish {count} of {read} features: {first}"),
    )
}

impl fmt::Debug for OpenPublish {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("OpenPublish")
            .field("status", &self.status)
            .finish_non_exhaustive()
    }
}
