//! Runs the comparisons for which the engine does not stop, one at a time.

use std::{future::pending, time::Duration};

use geoclaim_common::{Fault, FaultKind, clock::Stopwatch, telemetry};
use geoclaim_consumer::resolve::BodyBudgets;
use tokio::task::JoinSet;

use super::{kind::JobKind, parts::JobParts, start::RunStart};
use crate::{
    Notice,
    copy::{LiveCheckEnd, LoadKind},
    state::CurrentState,
};

/// First and longest pause after a comparison that has failed.
const FIRST_PAUSE: Duration = Duration::from_secs(5);
const LONGEST_PAUSE: Duration = Duration::from_secs(600);

/// Time for which the other members of a group leave a comparison to the one with the first partition.
const HEAD_START: Duration = Duration::from_secs(60);

/// Result of one comparison.
struct EndedComparison {
    kind: LoadKind,
    /// Number of events that the state may judge otherwise than the sink, before the state was read.
    unsure: u64,
    /// [Identity](CurrentState::identity) of the state.
    identity: String,
    end: Result<LiveCheckEnd, Fault>,
}

/// Comparisons beside one run of the engine. Dropping this value cancels the one that is running.
pub(super) struct LiveComparisons<'a> {
    parts: &'a JobParts,
    start: &'a RunStart,
    /// Those of the engine, so that both together stay within the memory budget.
    budgets: &'a BodyBudgets,
    running: JoinSet<EndedComparison>,
    /// Number of failures in a row.
    failures: u32,
    last_failure: Option<Stopwatch>,
    due_since: Option<Stopwatch>,
}

impl<'a> LiveComparisons<'a> {
    pub(super) fn new(parts: &'a JobParts, start: &'a RunStart, budgets: &'a BodyBudgets) -> Self {
        Self {
            parts,
            start,
            budgets,
            running: JoinSet::new(),
            failures: 0,
            last_failure: None,
            due_since: None,
        }
    }

    pub(super) fn note_none_due(&mut self) {
        self.due_since = None;
    }

    /// Begins a comparison that is due, unless one is running or it is too early.
    pub(super) fn begin(&mut self, kind: LoadKind, state: &CurrentState) {
        let parts = self.parts;
        let due_since = *self.due_since.get_or_insert_with(Stopwatch::start);
        if !self.running.is_empty()
            || self.is_backing_off()
            || (self.is_left_to_other(kind, state) && due_since.elapsed() < HEAD_START)
        {
            return;
        }
        let JobKind::Copy(copy) = &parts.kind else {
            return;
        };

        let copy = copy.clone();
        let context = parts
            .context
            .beside_engine(&parts.job.settings, self.budgets.clone());
        let unsure = parts.context.counters.unsure();
        let unclean_run = parts.loads.lock().unclean_run.clone();
        let run = parts.run.clone();
        let permits = parts.job.load_permits.clone();

        // After an upgrade of the brokers, only a load gives the bookmarks the new id of the topic.
        let has_new_id = state.span.id != self.start.state.span.id;
        let state = state.clone();

        let comparing = async move {
            let mut identity = state.identity();
            let checking = Box::pin(async {
                if has_new_id {
                    return Ok(LiveCheckEnd::Different);
                }
                // This state has the records of all unsure events that were counted.
                let latest_state = state.again().await?;
                identity = latest_state.identity();
                context
                    .check_live(&copy, &latest_state, kind, move |stamp| {
                        // The engine keeps writing, so this job replaces the one that did not end cleanly.
                        if unclean_run.is_some() && stamp.open_run == unclean_run {
                            stamp.open_run = Some(run.clone());
                        }
                    })
                    .await
            });
            let end = permits.take(&context.progress, checking).await;
            EndedComparison {
                kind,
                unsure,
                identity,
                end,
            }
        };
        self.running
            .spawn(telemetry::TopicScope::current().around(comparing));
    }

    fn is_backing_off(&self) -> bool {
        let factor = 2_u32.saturating_pow(self.failures.saturating_sub(1));
        let pause = FIRST_PAUSE.saturating_mul(factor).min(LONGEST_PAUSE);
        self.last_failure
            .is_some_and(|since| since.elapsed() < pause)
    }

    /// Returns whether another member has the first partition, and the same reason to compare.
    fn is_left_to_other(&self, kind: LoadKind, state: &CurrentState) -> bool {
        let bookmarks = self.start.bookmarks.as_deref();

        let first_assigned_index = state
            .span
            .offsets
            .keys()
            .position(|id| bookmarks.is_some_and(|marks| marks.is_assigned(*id)));
        kind == LoadKind::Routine
            && self.parts.loads.lock().unclean_run.is_none()
            && first_assigned_index > Some(0)
    }

    /// Waits until a comparison finds a difference. Returns the load that repairs it.
    pub(super) async fn difference(&mut self) -> LoadKind {
        loop {
            match self.running.join_next().await {
                Some(Ok(comparison)) if matches!(comparison.end, Ok(LiveCheckEnd::Different)) => {
                    return comparison.kind;
                }
                Some(Ok(comparison)) => self.note(comparison),
                Some(Err(error)) => self.note_failure(&Fault::unavailable(message!(
                    "cannot compare the copy: its task failed: {error}"
                ))),
                None => pending().await,
            }
        }
    }

    /// Records the result of a comparison that has ended.
    fn note(&mut self, comparison: EndedComparison) {
        let loads = &self.parts.loads;
        match comparison.end {
            Ok(LiveCheckEnd::Equal { is_whole }) => {
                // A comparison that has left out features settles none of the unsure events.
                let unsure = if is_whole { comparison.unsure } else { 0 };
                loads.lock().add_equal(comparison.kind, unsure);
                // An equal copy resets the backoff, and the time since a comparison is due.
                *self = Self::new(self.parts, self.start, self.budgets);
            }
            Ok(LiveCheckEnd::Unreadable) => {
                loads.lock().unreadable_state = Some(comparison.identity);
            }
            Ok(LiveCheckEnd::Different | LiveCheckEnd::Outdated) => {}
            Err(fault) if fault.kind == FaultKind::Corrupt => {
                self.report(&fault);
                loads.lock().unreadable_state = Some(comparison.identity);
            }
            // Another process loads the copy.
            Err(fault) if fault.kind == FaultKind::Fenced => {}
            Err(fault) => {
                if fault.kind != FaultKind::Unavailable {
                    self.report(&fault);
                }
                self.note_failure(&fault);
            }
        }
    }

    fn note_failure(&mut self, fault: &Fault) {
        self.failures += 1;
        self.last_failure = Some(Stopwatch::start());
        telemetry::retried("compare the copy with the state", fault, self.failures);
    }

    fn report(&self, fault: &Fault) {
        let cause = fault.one_line();
        self.parts
            .status
            .notices
            .give(Notice::NotCompared { cause });
    }
}
