//! Run of a publish job, its progress and its result.

use std::{
    collections::BTreeSet,
    fmt,
    sync::{Arc, OnceLock, atomic::Ordering},
    time::Duration,
};

use futures_util::{FutureExt as _, future::Shared};
use geoclaim_common::{Fault, FaultKind, ToMessage, clock::Stopwatch};
use geoclaim_producer::{
    EventMetadata, Problem, ProblemKind, PublishCounters, PublishReport, Publisher,
    PublisherBuilder,
    publish::feed::FeedInput,
    read::{InputNote, InputNotes},
};
use geoclaim_shard::plumbing::{
    InputSameness, NoticeList, PublishLease, Shutdown, SnapshotRule, run_until_refused,
};
use serde::Serialize;
use tokio::{sync::Semaphore, task::JoinSet};

use super::{
    ChangeCounts, PublishJob,
    bases::BaseFinder,
    changes::StateFilter,
    columns::TopicColumns,
    deletions::{DeletionTally, delete_named},
    kind::PublishKind,
    topic::OpenTopic,
    upkeep::{confirm, keep_regularly},
};
use crate::{JobFuture, Notice, StateProgress};

/// Time between two polls for new notes about an input that may never end.
const NOTE_INTERVAL: Duration = Duration::from_millis(250);

/// Result of a publish job.
#[derive(Clone, Debug, PartialEq, Serialize)]
#[non_exhaustive]
pub struct Published {
    /// Numbers of features and bytes.
    #[serde(flatten)]
    pub report: PublishReport,
    /// How the input differs from the state; `None` for a feed, and for a plain topic.
    #[serde(flatten)]
    pub changes: Option<ChangeCounts>,
    /// Number of deletions that were published, or that a dry run would publish.
    pub deleted: u64,
    /// Ids of the first ten of them that [`delete_missing`](super::PublishJob::delete_missing) has caused.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub deleted_ids: Vec<String>,
    /// In a dry run, the ids of the first ten features that it would add.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub added_ids: Vec<String>,
    /// In a dry run, the ids of the first ten features that it would change.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub changed_ids: Vec<String>,
    /// What was changed or left out while the input was read.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub input_notes: Vec<InputNote>,
    /// Notices of the job, in order.
    #[serde(skip)]
    pub notices: Vec<Notice>,
}

impl Published {
    /// Returns whether the whole input was published.
    pub fn is_complete(&self) -> bool {
        !self.report.is_incomplete()
    }

    /// Returns whether the job has compared its input with the state, and has found no difference.
    pub fn is_unchanged(&self) -> bool {
        self.changes.is_some_and(|changes| {
            changes.added + changes.changed + changes.hidden + self.deleted == 0
        })
    }
}

/// Progress of a publish job. It stays readable after the job has ended, also with an error.
#[derive(Clone)]
pub struct PublishStatus(Arc<PublishState>);

struct PublishState {
    run: String,
    started: Stopwatch,
    counters: Arc<PublishCounters>,
    input_notes: InputNotes,
    /// Report of the publisher, once it has read its input.
    report: OnceLock<PublishReport>,
    deleted: DeletionTally,
    filter: Option<Arc<StateFilter>>,
    progress: StateProgress,
    notices: NoticeList,
}

impl PublishState {
    /// Gives the notes about the input, also after an error. Then logs and keeps the report.
    fn end_input(&self, report: Result<PublishReport, Fault>) -> Result<&PublishReport, Fault> {
        let counts = self.filter.as_ref().and_then(|filter| filter.counts());
        // If the input is the same as before, an earlier run has given its warnings.
        let is_same = report.as_ref().is_ok_and(|report| report.rejected == 0)
            && counts.is_some_and(|counts| {
                counts.unchanged > 0 && counts.added + counts.changed + counts.hidden == 0
            });
        let sameness = InputSameness {
            schema: is_same,
            features: is_same,
            missing_geometries: is_same,
        };
        sameness.give_notes(self.input_notes.all(), &self.notices.without_repetitions());

        let report = report?;
        tracing::info!(
            features = report.read,
            bytes = report.bytes_read,
            unchanged = counts.map(|counts| counts.unchanged),
            rejected = report.rejected,
            "read the input"
        );
        tracing::info!(
            events = report.published,
            bodies_stored = report.bodies_written,
            bytes_stored = report.bytes_stored,
            "published the events"
        );
        Ok(self.report.get_or_init(|| report))
    }
}

impl PublishStatus {
    /// Returns what the job has done so far.
    pub fn now(&self) -> Published {
        let state = &*self.0;
        let seconds = state.started.elapsed().as_secs_f64();
        let report = state
            .report
            .get()
            .cloned()
            .unwrap_or_else(|| state.counters.report(&state.run, seconds));
        let deleted_ids = state.deleted.first_missing.get();
        let filter = state.filter.as_ref();
        let first = filter.map(|filter| filter.first_changes.lock().clone());
        let first = first.unwrap_or_default();
        Published {
            report: PublishReport { seconds, ..report },
            changes: filter.and_then(|filter| filter.counts()),
            deleted: state.deleted.count.load(Ordering::Relaxed),
            deleted_ids: deleted_ids.cloned().unwrap_or_default(),
            added_ids: first.added,
            changed_ids: first.changed,
            input_notes: state.input_notes.all(),
            notices: state.notices.all(),
        }
    }

    /// Returns the progress of reading the state before the input, and of the snapshot after it.
    pub fn state(&self) -> &StateProgress {
        &self.0.progress
    }

    /// Returns whether the publisher has ended without an error. Only deletions can still fail.
    pub fn has_read_input(&self) -> bool {
        self.0.report.get().is_some()
    }

    /// Returns the result of a job that a shutdown has stopped while it used the state.
    fn interrupted(&self) -> Published {
        let mut published = self.now();
        published.report.interrupted = true;
        published
    }
}

/// Publish job whose topic and store are open. Made by [`PublishJob::open`](super::PublishJob::open).
#[must_use = "a job does nothing until `run_until` is called"]
pub struct OpenPublish {
    publisher: Publisher,
    pub(super) kind: PublishKind,
    topic: Arc<OpenTopic>,
    columns: TopicColumns,
    named_deletions: Vec<(String, EventMetadata)>,
    /// `None` if the job makes no patches.
    finder: Option<BaseFinder>,
    status: PublishStatus,
    /// First problem, if the caller has no function for problems.
    unhandled: Arc<OnceLock<Problem>>,
}

impl OpenPublish {
    pub(super) fn new(
        publisher: PublisherBuilder,
        kind: PublishKind,
        topic: Arc<OpenTopic>,
        columns: TopicColumns,
        finder: Option<BaseFinder>,
        job: PublishJob,
    ) -> Result<Self, Fault> {
        let unhandled = Arc::new(OnceLock::new());
        let first = Arc::clone(&unhandled);
        let is_independent = job.is_independent;
        let publisher = publisher
            .on_problem(move |problem| match &job.on_problem {
                Some(on_problem) => on_problem(problem),
                None => {
                    // A feed may never end, so its problems cannot wait for the result.
                    tracing::warn!("{}", problem.to_message().one_line());
                    if !is_independent {
                        first.get_or_init(|| problem.clone());
                    }
                }
            })
            .build()?;

        let status = PublishStatus(Arc::new(PublishState {
            run: topic.settings.run.clone(),
            started: Stopwatch::start(),
            counters: publisher.counters(),
            input_notes: publisher.notes(),
            report: OnceLock::new(),
            deleted: DeletionTally::default(),
            filter: kind.filter(),
            progress: topic.progress.clone(),
            notices: topic.notices.clone(),
        }));
        Ok(Self {
            publisher,
            kind,
            topic,
            columns,
            named_deletions: job.deleted,
            finder,
            status,
            unhandled,
        })
    }

    /// Returns a handle for the progress, which other tasks can read.
    pub fn status(&self) -> PublishStatus {
        self.status.clone()
    }

    /// Publishes the input, then the deletions, then a snapshot if one is due. When `shutdown` completes, reads no more input and
    /// finishes the events in flight.
    ///
    /// # Errors
    /// - The errors of [`Publisher::run_until`].
    /// - An error with the first [`Problem`], unless the job has
    ///   [`on_problem`](super::PublishJob::on_problem) or is [independent](super::PublishJob::independent).
    /// - [`FaultKind::Malformed`] if a whole input is refused, or if missing features are not deleted because
    ///   not all of it was published.
    /// - [`FaultKind::Configuration`] if the topic has another writer by now.
    /// - [`FaultKind::Mismatch`] if the state of the topic differs from a whole dataset at the end.
    pub async fn run_until(self, shutdown: impl Future<Output = ()>) -> Result<Published, Fault> {
        let connection = self.topic.connection.clone();
        run_until_refused(connection, shutdown, |shutdown| self.boxed_run(shutdown)).await
    }

    #[inline(never)]
    fn boxed_run(self, shutdown: Shutdown) -> JobFuture<Published> {
        Box::pin(async move {
            let shutdown = shutdown.shared();
            let topic = &self.topic;
            // Publishers of the whole topic wait for each other.
            let lease = if matches!(self.kind, PublishKind::Whole(..)) && !topic.is_dry_run {
                tokio::select! {
                    biased;
                    lease = PublishLease::take(&topic.connection, &topic.store, &topic.notices) => lease?,
                    () = shutdown.clone() => return Ok(self.status.interrupted()),
                }
            } else {
                PublishLease::Free
            };
            // Without optimisation, each level above would copy the large future onto its stack.
            lease.during(Box::pin(self.run(shutdown))).await
        })
    }

    /// Reads the state, publishes the input and then the deletions, and writes a snapshot if one is
    /// due. The job of a whole dataset also checks that the state then equals its input.
    async fn run(mut self, shutdown: Shared<impl Future<Output = ()>>) -> Result<Published, Fault> {
        // Dropping the set aborts the task, also on an early return.
        let mut finder_task = JoinSet::new();
        if let Some(finder) = self.finder.take() {
            finder_task.spawn(finder.run());
        }
        let topic = &*self.topic;
        let status = &*self.status.0;
        let mut is_complete = true;
        if let Some(filter) = &status.filter {
            is_complete = tokio::select! {
                biased;
                is_complete = filter.read_state_of(topic) => is_complete?,
                () = shutdown.clone() => return Ok(self.status.interrupted()),
            };
        }
        tracing::info!(
            topic = topic.connection.topic_name(),
            run = status.run,
            "reading the input"
        );

        let upkeep = (!topic.is_plain && !topic.is_dry_run).then(|| topic.upkeep());
        let whole_input = self.kind.whole_input();
        let is_endless = self.kind.is_endless();
        let publishing = async {
            // A local directory must not be cleaned while new envelopes can refer to any body.
            #[cfg(feature = "gpkg")]
            let _publisher_lock = if topic.is_dry_run {
                None
            } else {
                geoclaim_shard::plumbing::PublisherLock::share(&topic.connection).await?
            };
            match self.kind {
                PublishKind::Unfiltered(sources)
                | PublishKind::Part(sources, _)
                | PublishKind::Whole(sources, _) => {
                    self.publisher.run_until(sources, shutdown.clone()).await
                }
                PublishKind::Feed(events, event_timeout) => {
                    let feed = FeedInput {
                        events,
                        deleted: Arc::clone(&status.deleted.count),
                        has_histories: topic.is_plain,
                        event_timeout,
                    };
                    self.publisher.run_feed(feed, shutdown.clone()).await
                }
                #[cfg(feature = "kafka")]
                PublishKind::FromTopic(source) => {
                    source
                        .publish(self.publisher, &topic.notices, shutdown.clone())
                        .await
                }
            }
        };
        // A whole input gets its snapshot only at the end.
        let snapshots = async {
            match (&upkeep, &whole_input) {
                (Some(upkeep), None) => {
                    keep_regularly(upkeep, SnapshotRule::Feed, &Semaphore::new(1)).await
                }
                _ => std::future::pending().await,
            }
        };
        // An input that may never end names each undecided column and each kind of note when it first comes.
        let reporting = async {
            let mut reported_kinds = BTreeSet::new();
            loop {
                tokio::time::sleep(NOTE_INTERVAL).await;
                self.columns.report(&status.notices);
                for note in status.input_notes.all() {
                    if is_endless && reported_kinds.insert(note.kind) {
                        status.notices.give(Notice::Input(note));
                    }
                }
            }
        };
        let report = tokio::select! {
            report = publishing => report,
            never = snapshots => match never {},
            never = reporting, if whole_input.is_none() => never,
            refusal = topic.topic_writer.replaced() => Err(refusal),
        };
        drop(finder_task);
        self.columns.report(&status.notices);

        let report = status.end_input(report)?;
        let missing_pages = status.input_notes.missing_pages(report.repeated_ids);
        if let Some(filter) = &status.filter {
            filter.report_hidden().await;
        }

        let mut deletion_result = if let Some(input) = &whole_input {
            input
                .publish_deletions(report, missing_pages, &status.deleted)
                .await
        } else {
            if let Some(cause) = missing_pages {
                status.notices.give(Notice::MissingPages { cause });
            }
            delete_named(topic, &self.named_deletions, &status.deleted)
                .await
                .map(drop)
        };
        let deletions = status.deleted.count.load(Ordering::Relaxed);
        if deletions > 0 {
            tracing::info!(events = deletions, "published the deletions");
        }

        let upkeep = upkeep.filter(|_| deletion_result.is_ok() && !report.interrupted);
        // A job that has sent nothing has just found the state equal to its input.
        let is_confirmed = is_complete && report.published + deletions == 0;
        // With rejected rows, not all features were sent, and so an incomplete state must stay so.
        if !is_confirmed
            && report.rejected == 0
            && let Some(input) = &whole_input
            && let Some(upkeep) = &upkeep
        {
            let has_sent_all = input.filter.resends || !is_complete;
            let result = tokio::select! {
                result = Box::pin(confirm(upkeep, &input.filter, has_sent_all)) => result,
                () = shutdown => return Ok(self.status.interrupted()),
            };
            input.filter.close().await;
            result?;
        } else {
            if let Some(filter) = &status.filter {
                filter.close().await;
            }
            if let Some(upkeep) = &upkeep {
                if !is_complete {
                    status.notices.give(Notice::IncompleteState);
                }
                tokio::select! {
                    () = upkeep.keep() => {}
                    () = shutdown => {}
                }
            }
        }
        if let Some(input) = &whole_input {
            deletion_result = deletion_result.and(input.filter.check_corrections().await);
        }

        // `Malformed` can merely say that not all was published, which the first problem explains.
        match (self.unhandled.get(), deletion_result) {
            (_, Err(fault)) if fault.kind != FaultKind::Malformed => Err(fault),
            (Some(problem), _) => Err(not_published(report, problem)),
            (None, result) => result.map(|()| self.status.now()),
        }
    }
}

impl fmt::Debug for PublishStatus {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("PublishStatus").field(&self.now()).finish()
    }
}

/// Returns the error for a run with problems that the caller has not seen.
fn not_published(report: &PublishReport, first: &Problem) -> Fault {
    let kind = match first.kind {
        ProblemKind::Failed => FaultKind::Unavailable,
        ProblemKind::NoId | ProblemKind::Invalid => FaultKind::Malformed,
    };
    // A source that cannot be opened has no location.
    if first.place == Default::default() {
        let detail = message!("cannot publish {}: {}", first.source, first.problem);
        return Fault::new(kind, detail);
    }
    let count = report.rejected + report.failed;
    let read = report.read;
    let detail = message!("cannot publish {count} of {read} features: {first}");
    Fault::new(kind, detail)
}

impl fmt::Debug for OpenPublish {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("OpenPublish")
            .field("status", &self.status)
            .finish_non_exhaustive()
    }
}
