//! Run of a publish job, its progress and its result.

use std::{
    collections::BTreeSet,
    convert::Infallible,
    fmt,
    sync::{Arc, OnceLock, atomic::Ordering},
    time::Duration,
};

use futures_util::{FutureExt as _, future::Shared};
use geoclaim_common::{Fault, FaultKind, clock::Stopwatch};
use geoclaim_producer::{
    Problem, ProblemKind, PublishCounters, PublishReport, Publisher, PublisherBuilder,
    publish::feed::{FeedEvent, FeedInput},
    read::{InputNote, InputNotes},
};
use geoclaim_shard::plumbing::{
    CurrentState, InputSameness, NoticeList, Shutdown, SnapshotRule, Turn, Upkeep,
    run_until_refused,
};
use serde::Serialize;
use tokio::{sync::Semaphore, task::JoinSet};

use super::{
    ChangeCounts, SourceList,
    bases::BaseFinder,
    changes::ChangeGate,
    columns::TopicColumns,
    deletions::{DeletionTally, Deletions},
    upkeep::{confirm, keep_regularly},
    whole::WholeInput,
};
use crate::{JobFuture, Notice, StateProgress, base::ProblemHandler};

/// Time between two looks for new notes about an input that may never end.
const NOTE_INTERVAL: Duration = Duration::from_millis(250);

/// Opened input of a job.
pub(super) enum PublishWork {
    Sources(SourceList),
    /// The events, and the time for each if they are independent.
    Feed(tokio::sync::mpsc::Receiver<FeedEvent>, Option<Duration>),
    #[cfg(feature = "kafka")]
    Topic(Box<super::source_topic::OpenSourceTopic>),
}

/// What a job needs besides its publisher and its input.
pub(super) struct PublishParts {
    pub(super) deletions: Arc<Deletions>,
    pub(super) gate: Option<Arc<ChangeGate>>,
    /// `None` unless the job deletes missing features.
    pub(super) whole_input: Option<Arc<WholeInput>>,
    pub(super) columns: TopicColumns,
    /// What the gate reads. For a plain topic, its records stand in for a state.
    pub(super) compared_state: Option<CurrentState>,
    /// `None` if the job makes no patches.
    pub(super) finder: Option<BaseFinder>,
    /// Whether other publishers of the whole dataset must wait for this one.
    pub(super) takes_turn: bool,
}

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
    gate: Option<Arc<ChangeGate>>,
    progress: StateProgress,
    notices: NoticeList,
}

impl PublishState {
    /// Gives the notes about the input, also after an error. Then logs and keeps the report.
    fn end_input(&self, report: Result<PublishReport, Fault>) -> Result<&PublishReport, Fault> {
        let counts = self.gate.as_ref().and_then(|gate| gate.counts());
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

    /// Gives a notice for each kind of note when it first arises.
    async fn give_new_notes(&self) -> Infallible {
        let mut reported_kinds = BTreeSet::new();
        loop {
            tokio::time::sleep(NOTE_INTERVAL).await;
            for note in self.input_notes.all() {
                if reported_kinds.insert(note.kind) {
                    self.notices.give(Notice::Input(note));
                }
            }
        }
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
        let gate = state.gate.as_ref();
        let first = gate.map(|gate| gate.first_changes.lock().clone());
        let first = first.unwrap_or_default();
        Published {
            report: PublishReport { seconds, ..report },
            changes: gate.and_then(|gate| gate.counts()),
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
    work: PublishWork,
    parts: PublishParts,
    status: PublishStatus,
    /// First problem, if the caller has no function for problems.
    unhandled: Arc<OnceLock<Problem>>,
}

impl OpenPublish {
    pub(super) fn new(
        publisher: PublisherBuilder,
        work: PublishWork,
        parts: PublishParts,
        on_problem: Option<ProblemHandler>,
    ) -> Result<Self, Fault> {
        let unhandled = Arc::new(OnceLock::new());
        let first = Arc::clone(&unhandled);
        let is_independent = matches!(work, PublishWork::Feed(_, Some(_)));
        let publisher = publisher
            .on_problem(move |problem| match &on_problem {
                Some(on_problem) => on_problem(problem),
                None => {
                    // A feed may never end, so its problems cannot wait for the result.
                    tracing::warn!("{}", Fault::malformed(problem.to_string()).one_line());
                    if !is_independent {
                        first.get_or_init(|| problem.clone());
                    }
                }
            })
            .build()?;

        let status = PublishStatus(Arc::new(PublishState {
            run: publisher.settings().run.clone(),
            started: Stopwatch::start(),
            counters: publisher.counters(),
            input_notes: publisher.notes(),
            report: OnceLock::new(),
            deleted: DeletionTally::default(),
            gate: parts.gate.clone(),
            progress: parts.deletions.progress.clone(),
            notices: parts.deletions.notices.clone(),
        }));
        Ok(Self {
            publisher,
            work,
            parts,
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
        let connection = self.parts.deletions.connection.clone();
        run_until_refused(connection, shutdown, |shutdown| self.boxed_run(shutdown)).await
    }

    #[inline(never)]
    fn boxed_run(self, shutdown: Shutdown) -> JobFuture<Published> {
        Box::pin(async move {
            let shutdown = shutdown.shared();
            let deletions = &self.parts.deletions;
            let turn = if self.parts.takes_turn {
                tokio::select! {
                    biased;
                    turn = Turn::take(&deletions.connection, &deletions.store, &deletions.notices) => turn?,
                    () = shutdown.clone() => return Ok(self.status.interrupted()),
                }
            } else {
                Turn::Free
            };
            // Without optimisation, each level above would copy the large future onto its stack.
            turn.during(Box::pin(self.run(shutdown))).await
        })
    }

    /// Reads the state, publishes the input and then the deletions, and writes a snapshot if one is
    /// due. The job of a whole dataset also checks that the state then equals its input.
    async fn run(mut self, shutdown: Shared<impl Future<Output = ()>>) -> Result<Published, Fault> {
        // Dropping the set aborts the task, also on an early return.
        let mut finder_task = JoinSet::new();
        if let Some(finder) = self.parts.finder.take() {
            finder_task.spawn(finder.run());
        }
        let parts = &self.parts;
        let status = &*self.status.0;
        let is_complete = tokio::select! {
            biased;
            opened = parts.open_gate() => opened?,
            () = shutdown.clone() => return Ok(self.status.interrupted()),
        };
        tracing::info!(
            topic = parts.deletions.connection.topic_name(),
            run = status.run,
            "reading the input"
        );

        let upkeep = parts.upkeep();
        let is_live = !matches!(self.work, PublishWork::Sources(_));
        let publishing = async {
            // A local directory must not be cleaned while new envelopes can refer to any body.
            #[cfg(feature = "gpkg")]
            let _publisher_lock = if parts.deletions.is_dry_run {
                None
            } else {
                geoclaim_shard::plumbing::PublisherLock::share(&parts.deletions.connection).await?
            };
            match self.work {
                PublishWork::Sources(sources) => {
                    self.publisher.run_until(sources, shutdown.clone()).await
                }
                PublishWork::Feed(events, event_timeout) => {
                    let feed = FeedInput {
                        events,
                        deleted: Arc::clone(&status.deleted.count),
                        has_histories: parts.deletions.state.is_none(),
                        event_timeout,
                    };
                    self.publisher.run_feed(feed, shutdown.clone()).await
                }
                #[cfg(feature = "kafka")]
                PublishWork::Topic(topic) => {
                    let notices = &parts.deletions.notices;
                    topic
                        .publish(self.publisher, notices, shutdown.clone())
                        .await
                }
            }
        };
        // The job of a whole dataset, which takes the turn, writes its snapshot only at the end.
        let snapshots = async {
            if !parts.takes_turn
                && let Some(upkeep) = &upkeep
            {
                keep_regularly(upkeep, SnapshotRule::Feed, &Semaphore::new(1)).await
            } else {
                std::future::pending().await
            }
        };
        let report = tokio::select! {
            report = publishing => report,
            never = snapshots => match never {},
            never = status.give_new_notes(), if is_live => match never {},
            never = parts.report_new_columns(), if parts.whole_input.is_none() => match never {},
            refusal = parts.deletions.topic_writer.replaced() => Err(refusal),
        };
        drop(finder_task);
        parts.columns.report(&status.notices);

        let report = status.end_input(report)?;
        let missing_pages = status.input_notes.missing_pages(report.repeated_ids);
        let gate = parts.gate.as_deref();
        if let Some(gate) = gate {
            gate.report_hidden().await;
        }

        let deletion_result = if let Some(input) = &parts.whole_input {
            input
                .publish_deletions(report, missing_pages, &status.deleted)
                .await
        } else {
            if let Some(cause) = missing_pages {
                status.notices.give(Notice::MissingPages { cause });
            }
            parts
                .deletions
                .delete_named(&status.deleted)
                .await
                .map(drop)
        };
        let deletions = status.deleted.count.load(Ordering::Relaxed);
        if deletions > 0 {
            tracing::info!(events = deletions, "published the deletions");
        }

        let upkeep = if deletion_result.is_ok() && !report.interrupted {
            upkeep
        } else {
            None
        };
        // Only the job of a whole dataset still needs its gate, to compare the state with the input.
        if !parts.takes_turn
            && let Some(gate) = gate
        {
            gate.close().await;
        }
        // A job that has sent nothing has just found the state equal to its input.
        let has_sent = report.published + status.deleted.count.load(Ordering::Relaxed) > 0;
        let upkeep_result = match (upkeep, gate) {
            (Some(upkeep), Some(gate)) if parts.takes_turn && (has_sent || !is_complete) => {
                tokio::select! {
                    result = Box::pin(confirm(&upkeep, gate, gate.mode.resends || !is_complete)) => result,
                    () = shutdown => return Ok(self.status.interrupted()),
                }
            }
            (Some(upkeep), _) => {
                if !is_complete {
                    status.notices.give(Notice::IncompleteState);
                }
                tokio::select! {
                    () = upkeep.keep() => Ok(()),
                    () = shutdown => Ok(()),
                }
            }
            (None, _) => Ok(()),
        };
        if parts.takes_turn
            && let Some(gate) = gate
        {
            gate.close().await;
        }
        upkeep_result?;
        let deletion_result = match gate {
            Some(gate) => deletion_result.and(gate.check_corrections().await),
            None => deletion_result,
        };

        // `Malformed` can merely say that not all was published, which the first problem explains.
        match (self.unhandled.get(), deletion_result) {
            (_, Err(fault)) if fault.kind != FaultKind::Malformed => Err(fault),
            (Some(problem), _) => Err(not_published(report, problem)),
            (None, result) => result.map(|()| self.status.now()),
        }
    }
}

impl PublishParts {
    /// Names each undecided column of an input that may never end, when it first comes.
    async fn report_new_columns(&self) -> Infallible {
        loop {
            tokio::time::sleep(NOTE_INTERVAL).await;
            self.columns.report(&self.deletions.notices);
        }
    }

    /// Lets the gate read the state. Returns `false` if it compares with an incomplete one.
    async fn open_gate(&self) -> Result<bool, Fault> {
        let Some(gate) = &self.gate else {
            return Ok(true);
        };
        let mut state = None;
        if let Some(earlier) = &self.compared_state {
            // The job may have waited since it was opened.
            let now = earlier.again().await?;
            // A lifecycle rule of the bucket may have deleted the snapshots of a plain topic.
            state = Some(if gate.mode.is_plain {
                now.without_snapshot()
            } else {
                now
            });
        }
        gate.open(state).await
    }

    fn upkeep(&self) -> Option<Upkeep> {
        let deletions = &self.deletions;
        if deletions.state.is_none() || deletions.is_dry_run {
            return None;
        }
        Some(deletions.upkeep())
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
        let detail = format!("cannot publish {}: {}", first.source, first.problem);
        return Fault::new(kind, detail);
    }
    let count = report.rejected + report.failed;
    let read = report.read;
    let detail = format!("cannot publish {count} of {read} features: {first}");
    Fault::new(kind, detail)
}

impl fmt::Debug for OpenPublish {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("OpenPublish")
            .field("status", &self.status)
            .finish_non_exhaustive()
    }
}
