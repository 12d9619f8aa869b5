//! Outcomes of records, and their counters. Every finished record has exactly one of seven
//! outcomes.

use std::sync::{
    OnceLock,
    atomic::{AtomicBool, AtomicU64, Ordering},
};

use ::metrics::{Counter, counter};
use geoclaim_common::{
    Fault,
    telemetry::{metrics, topic_labels},
};
use serde::Serialize;

use crate::{
    omissions::{OmissionCounter, Omissions},
    patch_counts::{PatchCounter, PatchCounts},
    sink::Effect,
    waits::Awaited,
};

pub use crate::waits::InFlightEvents;

/// Outcome of a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Outcome {
    /// The feature meets no selected area, and the sink needs no change.
    Discarded,
    /// The sink has stored the change.
    Applied,
    /// The event had been applied before.
    Duplicate,
    /// A newer state of the feature is known.
    Stale,
    /// The sink rejected the change and recorded this.
    Rejected,
    /// The feature left the areas or was deleted.
    Left,
    /// The record was written to the dead-letter topic.
    DeadLettered,
}

impl Effect {
    pub(crate) fn outcome(&self) -> Outcome {
        match self {
            Self::Applied => Outcome::Applied,
            Self::Duplicate => Outcome::Duplicate,
            Self::Stale => Outcome::Stale,
            Self::Rejected(_) => Outcome::Rejected,
            Self::Left => Outcome::Left,
            Self::NotStored => Outcome::Discarded,
        }
    }
}

impl Outcome {
    /// All outcomes.
    pub const ALL: [Self; 7] = [
        Self::Discarded,
        Self::Applied,
        Self::Duplicate,
        Self::Stale,
        Self::Rejected,
        Self::Left,
        Self::DeadLettered,
    ];

    /// Returns the name of the outcome in reports, logs and metrics.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Discarded => "discarded",
            Self::Applied => "applied",
            Self::Duplicate => "duplicate",
            Self::Stale => "stale",
            Self::Rejected => "rejected",
            Self::Left => "left",
            Self::DeadLettered => "dead_lettered",
        }
    }
}

/// Counters of a consumer. Other tasks can read them while the consumer runs.
#[derive(Debug, Default)]
#[allow(missing_docs, reason = "the names are those of the report")]
pub struct ConsumeCounters {
    pub received: AtomicU64,
    pub unfinished: AtomicU64,
    outcomes: [AtomicU64; 7],
    pub fetched: AtomicU64,
    pub bytes_fetched: AtomicU64,
    pub bytes_not_fetched: AtomicU64,
    pub partly_fetched: AtomicU64,
    pub chunk_failures: AtomicU64,
    pub in_flight: InFlightEvents,
    pub(crate) omissions: OmissionCounter,
    pub(crate) patches: PatchCounter,
    /// Events of features of which the state may know more than the sink.
    pub(crate) unproven: AtomicU64,
    /// Whether a feature has entered the sink without a version. It can have had one elsewhere.
    pub may_lack_versions: AtomicBool,
    exported: OnceLock<ExportedCounters>,
}

/// The same counters as metrics. They are looked up once, because that takes longer than counting.
#[derive(Debug)]
struct ExportedCounters {
    outcomes: [Counter; 7],
    fetched_bodies: Counter,
    fetched_bytes: Counter,
    saved_bytes: Counter,
    partly_fetched_bodies: Counter,
    chunk_failures: Counter,
}

impl ExportedCounters {
    fn register() -> Self {
        let of_topic = |name: &'static str| counter!(name, topic_labels(&[]));
        Self {
            outcomes: Outcome::ALL.map(|outcome| {
                counter!(
                    metrics::EVENTS,
                    topic_labels(&[("outcome", outcome.name())])
                )
            }),
            fetched_bodies: of_topic(metrics::FETCHED_BODIES),
            fetched_bytes: of_topic(metrics::FETCHED_BYTES),
            saved_bytes: of_topic(metrics::SAVED_BYTES),
            partly_fetched_bodies: of_topic(metrics::PARTLY_FETCHED_BODIES),
            chunk_failures: of_topic(metrics::CHUNK_FAILURES),
        }
    }
}

/// Adds to a counter.
pub(crate) fn add(counter: &AtomicU64, amount: u64) {
    counter.fetch_add(amount, Ordering::Relaxed);
}

impl ConsumeCounters {
    /// Returns the feature and the fault of the last attempt at a batch, if a retry was to follow.
    pub fn retried(&self) -> Option<(String, Fault)> {
        self.in_flight.retried()
    }

    /// Returns a number that changes when the first unfinished event ends, and what that event
    /// waits for, if there is one.
    pub fn first_wait(&self) -> (u64, Option<String>) {
        let (number, wait) = self.in_flight.first_wait();
        let cause = wait.map(|(id, awaited)| match (awaited, self.retried()) {
            (Awaited::Sink, Some((id, fault))) => format!(
                "the feature {id:?} waits for the sink: {}",
                fault.one_line()
            ),
            (Awaited::Sink, None) => format!("the feature {id:?} waits for the sink"),
            (Awaited::Body, _) => format!("the feature {id:?} waits for its body from the store"),
            (Awaited::DeadLetter, _) => {
                format!("the feature {id:?} waits for its dead letter to be written")
            }
        });
        (number, cause)
    }

    /// Counts the outcome of one record.
    pub fn count(&self, outcome: Outcome) {
        self.count_all(outcome, 1);
    }

    /// Counts the same outcome for several records.
    pub(crate) fn count_all(&self, outcome: Outcome, records: u64) {
        add(self.of(outcome), records);
        self.exported().outcomes[outcome as usize].increment(records);
    }

    /// Counts a fetched body with its size.
    pub(crate) fn count_fetched(&self, bytes: u64) {
        add(&self.fetched, 1);
        self.exported().fetched_bodies.increment(1);
        self.count_fetched_bytes(bytes);
    }

    /// Counts bytes that were fetched, without a body.
    pub(crate) fn count_fetched_bytes(&self, bytes: u64) {
        add(&self.bytes_fetched, bytes);
        self.exported().fetched_bytes.increment(bytes);
    }

    /// Counts a body of which only a part was fetched, with the sizes of the part and of the stored
    /// body.
    pub(crate) fn count_partly_fetched(&self, part: u64, stored: u64) {
        self.count_fetched(part);
        self.count_saved(stored.saturating_sub(part));
        add(&self.partly_fetched, 1);
        self.exported().partly_fetched_bodies.increment(1);
    }

    /// Counts a body that was made from a patch, with the bytes that this has saved. The caller
    /// counts the bytes of the patch.
    pub(crate) fn count_patched(&self, saved_bytes: u64) {
        self.count_fetched(0);
        self.count_saved(saved_bytes);
        self.patches.count_applied(saved_bytes);
    }

    /// Counts a body whose chunks could not be used, so that the whole body was fetched.
    pub(crate) fn count_chunk_failure(&self) {
        add(&self.chunk_failures, 1);
        self.exported().chunk_failures.increment(1);
    }

    /// Counts the stored size of bodies that need not be fetched.
    pub fn count_saved(&self, bytes: u64) {
        add(&self.bytes_not_fetched, bytes);
        self.exported().saved_bytes.increment(bytes);
    }

    /// Returns the number of events that the state of the topic may judge otherwise than the sink did,
    /// because it remembers more or less of their features.
    pub fn unsure(&self) -> u64 {
        self.unproven.load(Ordering::Relaxed) + self.get(Outcome::Stale)
    }

    /// Returns the number of records with an outcome.
    pub fn get(&self, outcome: Outcome) -> u64 {
        self.of(outcome).load(Ordering::Relaxed)
    }

    fn of(&self, outcome: Outcome) -> &AtomicU64 {
        &self.outcomes[outcome as usize]
    }

    fn exported(&self) -> &ExportedCounters {
        self.exported.get_or_init(ExportedCounters::register)
    }

    /// Exports the counters of alerts with the value 0. Otherwise the first dead letter would not
    /// count as an increase.
    pub(crate) fn announce(&self) {
        for outcome in Outcome::ALL {
            self.count_all(outcome, 0);
        }
        counter!(metrics::EXPIRED, topic_labels(&[])).increment(0);
        PatchCounter::announce();
    }

    /// Returns a report of the current counts. `seconds` is the running time.
    pub fn report(&self, seconds: f64) -> ConsumeReport {
        let get = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
        ConsumeReport {
            consumed: get(&self.received).saturating_sub(get(&self.unfinished)),
            discarded: self.get(Outcome::Discarded),
            applied: self.get(Outcome::Applied),
            duplicate: self.get(Outcome::Duplicate),
            stale: self.get(Outcome::Stale),
            rejected: self.get(Outcome::Rejected),
            left: self.get(Outcome::Left),
            dead_lettered: self.get(Outcome::DeadLettered),
            fetched: get(&self.fetched),
            bytes_fetched: get(&self.bytes_fetched),
            bytes_not_fetched: get(&self.bytes_not_fetched),
            partly_fetched: get(&self.partly_fetched),
            chunk_failures: get(&self.chunk_failures),
            omissions: self.omissions.now(),
            patches: self.patches.now(),
            seconds,
        }
    }
}

/// Result of a run.
///
/// `consumed` equals the sum of the seven outcomes. The two are counted separately: `consumed` when
/// a record arrives, less the unfinished records, and the outcome when the record ends.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
pub struct ConsumeReport {
    /// Finished records.
    pub consumed: u64,
    /// Records with the outcome [`Outcome::Discarded`].
    pub discarded: u64,
    /// Records with the outcome [`Outcome::Applied`].
    pub applied: u64,
    /// Records with the outcome [`Outcome::Duplicate`].
    pub duplicate: u64,
    /// Records with the outcome [`Outcome::Stale`].
    pub stale: u64,
    /// Records with the outcome [`Outcome::Rejected`].
    pub rejected: u64,
    /// Records with the outcome [`Outcome::Left`].
    pub left: u64,
    /// Records with the outcome [`Outcome::DeadLettered`].
    pub dead_lettered: u64,
    /// Bodies fetched from the store.
    pub fetched: u64,
    /// Bytes fetched from the store.
    pub bytes_fetched: u64,
    /// Bytes of stored bodies that were not fetched: they are outside the selected areas, were
    /// applied before, came from the cache, or were saved by a patch.
    pub bytes_not_fetched: u64,
    /// Bodies of which only the part near the areas was fetched. They are also in `fetched`.
    pub partly_fetched: u64,
    /// Bodies whose chunks were missing or damaged, so that the whole body was fetched.
    pub chunk_failures: u64,
    /// Features that the sink lacks, or has in another form than they were published. Not serialized.
    #[serde(skip)]
    pub omissions: Omissions,
    /// Patches that were applied, and those that could not be used. Not serialized.
    #[serde(skip)]
    pub patches: PatchCounts,
    /// Running time in seconds.
    pub seconds: f64,
}

impl ConsumeReport {
    /// Adds the counts of another run, but not its time.
    #[doc(hidden)]
    pub fn add(&mut self, other: &Self) {
        macro_rules! add {
            ($($($field:ident).+),*) => { $(self.$($field).+ += other.$($field).+;)* };
        }
        add!(
            consumed,
            discarded,
            applied,
            duplicate,
            stale,
            rejected,
            left,
            dead_lettered
        );
        add!(
            fetched,
            bytes_fetched,
            bytes_not_fetched,
            partly_fetched,
            chunk_failures
        );
        add!(
            omissions.without_geometry,
            omissions.measures,
            omissions.nul_characters,
            omissions.closed_rings
        );
        add!(
            patches.applied,
            patches.bytes_saved,
            patches.without_base,
            patches.failed
        );
    }
}
