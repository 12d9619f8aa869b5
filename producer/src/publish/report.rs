//! Counters and the report of a publisher.

use std::{
    fmt,
    sync::{
        OnceLock,
        atomic::{AtomicU64, Ordering},
    },
};

use ::metrics::counter;
use geoclaim_common::{Message, ToMessage, telemetry::metrics};
use geoclaim_sources::read::{ReadProblem, SourceLocation, at};
use serde::Serialize;

use super::patch::{PatchCounters, PatchReport};

/// Reason why a feature was not published.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Problem {
    /// Name of the source.
    pub source: String,
    /// Location in the source.
    pub place: SourceLocation,
    /// Description of the problem, and what to do.
    pub problem: Message,
    /// Kind of the problem.
    pub kind: ProblemKind,
}

/// Kind of a [`Problem`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ProblemKind {
    /// The feature is valid, but has no id.
    NoId,
    /// The input is invalid.
    Invalid,
    /// The store, the broker or a temporary file failed.
    Failed,
}

/// What has become of a row of a [batch](super::Publisher::publish_batch).
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RowOutcome {
    /// The broker has acknowledged its event.
    Published,
    /// The topic needs no event for it.
    Skipped,
    /// It changes its feature, but the change filter does not let that out yet.
    Deferred,
    /// It is invalid, or its event has failed.
    Unpublished(Problem),
}

impl Problem {
    /// Describes invalid input.
    pub(super) fn invalid(source: &str, location: SourceLocation, problem: impl ToMessage) -> Self {
        Self {
            source: source.to_owned(),
            place: location,
            problem: problem.to_message(),
            kind: ProblemKind::Invalid,
        }
    }

    /// Describes a body that cannot be read or prepared.
    pub(super) fn of_body(source: &str, cause: ReadProblem, has_no_id: bool) -> Self {
        let mut problem = Self::invalid(source, cause.place, cause.problem);
        if cause.is_failure {
            problem.kind = ProblemKind::Failed;
        } else if has_no_id {
            problem.kind = ProblemKind::NoId;
        }
        problem
    }

    /// Returns the location as `source:line:column, byte N, feature N`.
    pub fn at(&self) -> String {
        at(&self.source, &self.place)
    }
}

impl ToMessage for Problem {
    fn to_message(&self) -> Message {
        message!("{}: {}", self.at(), self.problem)
    }
}

impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.to_message().fmt(f)
    }
}

/// Live counters of a publisher. Other tasks can read them while it runs.
#[derive(Debug, Default)]
#[allow(missing_docs, reason = "the names are those of the report")]
pub struct PublishCounters {
    pub read: AtomicU64,
    pub rejected: AtomicU64,
    pub without_id: AtomicU64,
    pub open_rings: AtomicU64,
    pub long_edges: AtomicU64,
    pub repeated_ids: AtomicU64,
    pub repeated_id: OnceLock<String>,
    pub failed: AtomicU64,
    pub published: AtomicU64,
    pub inline: AtomicU64,
    pub stored: AtomicU64,
    pub bodies_written: AtomicU64,
    pub bodies_repaired: AtomicU64,
    pub bodies_renewed: AtomicU64,
    pub bytes_read: AtomicU64,
    pub bytes_stored: AtomicU64,
    pub bytes_saved: AtomicU64,
    pub(super) patches: Option<PatchCounters>,
}

/// Adds to a counter.
pub(super) fn add(counter: &AtomicU64, amount: u64) {
    counter.fetch_add(amount, Ordering::Relaxed);
}

/// Exports the events of each outcome as 0. A rate would miss the first event of a counter that begins with it.
pub(super) fn begin_metrics() {
    for outcome in ["inline", "stored", "rejected", "failed"] {
        counter!(metrics::PUBLISHED, "outcome" => outcome).increment(0);
    }
}

/// Result of a run. `read` is the sum of `published`, `rejected` and `failed`, and of the
/// features that a [change filter](super::ChangeFilter) has held back.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
pub struct PublishReport {
    /// Name of the run. Use it to repeat the run.
    pub run: String,
    /// Number of features or documents that were read.
    pub read: u64,
    /// Number of invalid features, including those without an id.
    pub rejected: u64,
    /// Number of features that are valid, but have no id.
    pub without_id: u64,
    /// Properties that would identify all features without an id, the best first.
    pub id_properties: Vec<String>,
    /// Whether all features without an id have the member `id`, which the id rule does not use.
    pub have_member_ids: bool,
    /// Number of published features with a ring that is not closed.
    pub open_rings: u64,
    /// Number of published features with an edge over 180 degrees of longitude, whose direction is
    /// unknown. They count as near every area at their latitudes.
    pub long_edges: u64,
    /// Number of features with the id of an earlier feature of the run. Each replaces the earlier
    /// one.
    pub repeated_ids: u64,
    /// The first of these ids.
    pub repeated_id: Option<String>,
    /// Number of features that could not be published because the store or the broker failed.
    pub failed: u64,
    /// Number of events that the broker has acknowledged.
    pub published: u64,
    /// Number of published events with an inline body.
    pub inline: u64,
    /// Number of published events with a claim check.
    pub stored: u64,
    /// Number of bodies that were created in the store.
    pub bodies_written: u64,
    /// Number of damaged or incomplete bodies in the store that were overwritten.
    pub bodies_repaired: u64,
    /// Number of old bodies in the store that were written again to reset their age.
    pub bodies_renewed: u64,
    /// Total size of the bodies that were read, in bytes.
    pub bytes_read: u64,
    /// Total size of the created objects, in bytes.
    pub bytes_stored: u64,
    /// Bytes that compression saved in the created objects.
    pub bytes_saved: u64,
    /// Numbers of the patches; `None` if the publisher makes none.
    #[serde(flatten)]
    pub patches: Option<PatchReport>,
    /// Whether a shutdown stopped the run. The rest of the input may not have been read.
    pub interrupted: bool,
    /// Duration of the run, in seconds.
    pub seconds: f64,
}

impl PublishReport {
    /// Returns whether any part of the input was not published.
    pub fn is_incomplete(&self) -> bool {
        self.interrupted || self.rejected + self.failed > 0
    }
}

impl PublishCounters {
    /// Counts the remaining events as failed. These were read but not finished when the run
    /// stopped. A change filter has held back `skipped` others.
    pub(super) fn count_unfinished(&self, skipped: u64) {
        let report = self.report("", 0.0);
        let finished = report.rejected + report.failed + report.published + skipped;
        add(&self.failed, report.read.saturating_sub(finished));
    }

    /// Returns a report of the counters so far.
    pub fn report(&self, run: &str, seconds: f64) -> PublishReport {
        let get = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
        PublishReport {
            run: run.to_owned(),
            read: get(&self.read),
            rejected: get(&self.rejected),
            without_id: get(&self.without_id),
            id_properties: Vec::new(),
            have_member_ids: false,
            open_rings: get(&self.open_rings),
            long_edges: get(&self.long_edges),
            repeated_ids: get(&self.repeated_ids),
            repeated_id: self.repeated_id.get().cloned(),
            failed: get(&self.failed),
            published: get(&self.published),
            inline: get(&self.inline),
            stored: get(&self.stored),
            bodies_written: get(&self.bodies_written),
            bodies_repaired: get(&self.bodies_repaired),
            bodies_renewed: get(&self.bodies_renewed),
            bytes_read: get(&self.bytes_read),
            bytes_stored: get(&self.bytes_stored),
            bytes_saved: get(&self.bytes_saved),
            patches: self.patches.as_ref().map(PatchCounters::report),
            interrupted: false,
            seconds,
        }
    }
}
