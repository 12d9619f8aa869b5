//! Progress of a job for a template: the sum of its tables, and the health of the worst.

use std::{collections::BTreeMap, time::Duration};

use geoclaim_common::{
    Fault, FaultKind,
    clock::Stopwatch,
    telemetry::{JobGauges, metrics},
};

use super::{ConsumeStatus, Consumed};

/// The tables of a job, by their names.
pub(in crate::consume) type TableStatuses = BTreeMap<String, TableJobStatus>;

/// What is known of one table, through all the runs of its job.
#[derive(Debug, Default)]
pub(in crate::consume) struct TableJobStatus {
    pub(in crate::consume) running: Option<ConsumeStatus>,
    /// Result of the runs that have ended; `None` if none has.
    ended: Option<Consumed>,
    failure: Option<TableFailure>,
    /// Whether the store no longer lists the topic, so that its job need not run.
    pub(in crate::consume) is_forgotten: bool,
}

/// Failures of a table in a row.
#[derive(Debug)]
struct TableFailure {
    last: Fault,
    count: u32,
    since: Stopwatch,
    gauges: JobGauges,
}

impl TableJobStatus {
    fn now(&self) -> Consumed {
        let ended = self.ended.clone().unwrap_or_default();
        let mut now = ended.clone();
        if let Some(running) = &self.running {
            now = running.now();
            now.add_counts(&ended);
        }
        if self.is_forgotten {
            now.gap = None;
        }
        now.failure = self.fault();
        now
    }

    pub(in crate::consume) fn end_run(&mut self) {
        self.ended = Some(self.now());
        self.running = None;
    }

    /// Notes a failure, and returns its number. Call it in the scope of the topic, whose gauges it sets.
    pub(in crate::consume) fn fail(&mut self, fault: &Fault) -> u32 {
        let failure = self.failure.get_or_insert_with(|| TableFailure {
            last: fault.clone(),
            count: 0,
            since: Stopwatch::start(),
            gauges: JobGauges::default(),
        });
        failure.last = fault.clone();
        failure.count += 1;

        let seconds = failure.since.elapsed().as_secs();
        failure.gauges.set_in_max(metrics::STALLED, seconds as f64);
        failure.gauges.set_in_max(metrics::COPY_INCOMPLETE, 1.0);
        failure.count
    }

    pub(in crate::consume) fn end_failure(&mut self) {
        self.failure = None;
    }

    pub(in crate::consume) fn fault(&self) -> Option<Fault> {
        Some(self.failure.as_ref()?.last.clone())
    }

    /// Returns whether the job has failed without ever having opened.
    pub(in crate::consume) fn cannot_start(&self) -> bool {
        self.failure.is_some() && self.ended.is_none() && self.running.is_none()
    }

    pub(super) fn has_joined(&self) -> bool {
        self.is_forgotten || self.running.as_ref().is_some_and(ConsumeStatus::has_joined)
    }

    /// Returns for how long the job has failed or been stalled, and why.
    pub(super) fn stall(&self) -> Option<(Duration, String)> {
        match &self.failure {
            Some(failure) => Some((failure.since.elapsed(), failure.last.one_line())),
            None => self.running.as_ref()?.copy.stall.lock().clone(),
        }
    }
}

impl Consumed {
    fn add_counts(&mut self, other: &Self) {
        self.report.add(&other.report);
        self.listed_letters += other.listed_letters;
    }

    /// Adds the result of a table. A wrong setting is worse than another failure, because it needs a person.
    pub(super) fn add_table(&mut self, table: &str, status: &TableJobStatus) {
        let part = status.now();
        self.add_counts(&part);
        self.gap = self.gap.or(part.gap);
        let failures = part.failure.clone().into_iter().chain(self.failure.take());
        self.failure = failures.max_by_key(|fault| fault.kind == FaultKind::Configuration);
        self.tables.insert(table.to_owned(), part);
    }
}
