//! Works off the failed features beside the engine: passes on their last changes from the state.
//!
//! The first retry follows a takeover at once, and the later ones after doubling pauses.
//!
//! The engine goes on meanwhile, so a row can be outdated by the time of its call. It counts only if
//! the engine has admitted no later record of its feature, both when the row is announced and when
//! the sink gets it.

use std::{
    collections::{BTreeMap, BTreeSet},
    convert::Infallible,
    sync::Arc,
    time::Duration,
};

use geoclaim_common::{
    Fault, FaultKind,
    clock::{Stopwatch, new_run},
    telemetry,
};
use geoclaim_consumer::{RowPurpose, resolve::BodyBudgets};

use super::{outline::SelectionOutline, run::OrderedRun};
use crate::{
    StateProgress,
    base::{pause::DoublingPause, worker::Worker},
    parts::{FeatureRow, StateEntry},
    state::{
        LookupScope, Region,
        sender::{RowSender, apply_rows},
    },
};

/// Time between two polls of the lists of failed features, which needs no request.
const POLL_INTERVAL: Duration = Duration::from_secs(10);

/// When each failed feature gets its next attempt.
struct RetrySchedule {
    pauses: BTreeMap<String, DoublingPause>,
    last_retry: Stopwatch,
}

impl RetrySchedule {
    /// Begins a pause for each newly failed feature, and forgets the repaired ones.
    fn follow(&mut self, failed: Vec<String>) {
        let mut earlier = std::mem::take(&mut self.pauses);
        for id in failed {
            let pause = earlier.remove(&id);
            let pause = pause.unwrap_or_else(|| DoublingPause::after(None));
            self.pauses.insert(id, pause);
        }
    }

    /// Makes some features due at once.
    fn skip_pauses(&mut self, features: Vec<String>) {
        for id in features {
            self.pauses.insert(id, DoublingPause::none());
        }
    }

    /// Returns the features whose pause is over, if it is time for a retry.
    ///
    /// Each retry reads the state. So a feature causes one only if the last was half its pause ago.
    /// Otherwise, features that fail for good would keep the job reading, each at its own minute.
    fn due(&self) -> BTreeSet<String> {
        let mut due = BTreeSet::new();
        let mut is_time = false;
        for (id, pause) in &self.pauses {
            if !pause.lasts() {
                due.insert(id.clone());
                is_time |= self.last_retry.elapsed() >= pause.length / 2;
            }
        }
        if is_time { due } else { BTreeSet::new() }
    }

    fn retried(&mut self, features: &BTreeSet<String>) {
        self.last_retry = Stopwatch::start();
        for (id, pause) in &mut self.pauses {
            if features.contains(id) {
                *pause = DoublingPause::after(Some(*pause));
            }
        }
    }
}

impl OrderedRun {
    /// Retries the failed features whenever some are due. `budgets` are those of the engine.
    pub(super) async fn retry_failures(self: &Arc<Self>, budgets: &BodyBudgets) -> Infallible {
        let mut schedule = RetrySchedule {
            pauses: BTreeMap::new(),
            last_retry: Stopwatch::start(),
        };
        loop {
            let failed = self.state.lock().failed_features();
            schedule.follow(failed);
            let inherited = self.state.lock().retry_began();
            schedule.skip_pauses(inherited);

            let due = Arc::new(schedule.due());
            // A plain topic has no state to take the changes from.
            if due.is_empty() || !self.has_state {
                let _ = tokio::time::timeout(POLL_INTERVAL, self.taken_over.notified()).await;
                continue;
            }
            if let Err(fault) = self.retry(&due, budgets).await {
                tracing::warn!("cannot retry the failed features: {}", fault.one_line());
            }
            schedule.retried(&due);
        }
    }

    /// Reads the rows of some features that are near the selection.
    async fn read_rows(
        &self,
        features: &Arc<BTreeSet<String>>,
        progress: &StateProgress,
    ) -> Result<Region, Fault> {
        let context = &self.context;
        let now = context.current_state().await?;
        let areas = Arc::clone(&context.selection.areas);
        let scope = LookupScope {
            omits_histories: true,
            features: Some(Arc::clone(features)),
            ..LookupScope::default()
        };
        Region::read_with(now, Some(areas), scope, progress).await
    }

    /// Gives each of some failed features one attempt. Waits through an outage before the first.
    async fn retry(
        self: &Arc<Self>,
        features: &Arc<BTreeSet<String>>,
        budgets: &BodyBudgets,
    ) -> Result<(), Fault> {
        // The steps of a retry are no progress of the job, which can be stuck meanwhile.
        let progress = StateProgress::default().in_spool(self.context.progress.spool());
        let mut failures = 0;
        let region = loop {
            match self.read_rows(features, &progress).await {
                Err(fault) if fault.kind == FaultKind::Unavailable && !fault.is_full_disk() => {
                    failures += 1;
                    telemetry::back_off("read the state of the topic", &fault, failures).await;
                }
                outcome => break outcome?,
            }
        };
        // An incomplete state can have an older change than the one that has failed.
        if !region.reader.is_complete() {
            return Ok(());
        }

        let engine = self.retry_engine().budgets(budgets.clone());
        let run = Arc::clone(self);
        let unsent = BTreeSet::clone(features);
        let send = move |rows: &mut RowSender, worker: &Worker| {
            run.send_last_changes(unsent, &region, rows, worker)
        };
        let ((), faults) = apply_rows(engine, RowPurpose::Retry, &progress, send).await?;
        // The engine has named the first ones.
        if faults.count > 1 {
            tracing::warn!(
                "the retry has failed for {} of {} features; the next one follows after a longer pause",
                faults.count,
                features.len()
            );
        }

        // The stored list must lose the repaired features, also if others stay.
        let partitions = self.state.lock().retry_ended();
        self.save(&partitions).await
    }

    /// Sends the row of each feature near the selection, and a removal for each other one. Blocks.
    fn send_last_changes(
        &self,
        mut features: BTreeSet<String>,
        region: &Region,
        sender: &mut RowSender,
        worker: &Worker,
    ) -> Result<(), Fault> {
        let outline = SelectionOutline::of(&self.context.selection);
        let ends = region.reader.state.span.ends();
        let mut send = |row: FeatureRow| {
            let is_near = outline.is_near(&row);
            if !self.state.lock().retried(&row.entry, is_near, &ends) {
                Ok(())
            } else if is_near {
                sender.feature(row)
            } else {
                sender.absence(row.entry.feature_id.clone(), Some(row.entry))
            }
        };

        region.each_row(worker, |row| {
            if features.remove(&row.entry.feature_id) {
                send(row)?;
            }
            Ok(())
        })?;

        let mut lookup = region.reader.lookup(worker);
        for id in features {
            // A complete state lacks a feature only if it has forgotten its deletion.
            let entry = lookup.entry(&id)?;
            send(
                entry
                    .unwrap_or_else(|| StateEntry::deleted(&id, new_run()))
                    .into(),
            )?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Lets a feature begin to fail for good at each of some minutes. Returns the minutes of the
    /// first feature's attempts, and those of all retries, within a day.
    async fn one_day(failures: impl Fn(u64) -> bool) -> (Vec<u64>, Vec<u64>) {
        let start = Stopwatch::start();
        let mut schedule = RetrySchedule {
            pauses: BTreeMap::new(),
            last_retry: start,
        };
        let mut attempts = Vec::new();
        let mut retries = Vec::new();
        let mut failed = BTreeSet::new();
        while start.elapsed().as_secs() < 86_400 {
            let minute = start.elapsed().as_secs() / 60;
            if failures(minute) {
                failed.insert(minute.to_string());
            }
            schedule.follow(failed.iter().cloned().collect());

            let due = schedule.due();
            if !due.is_empty() {
                attempts.extend(due.contains("0").then_some(minute));
                retries.push(minute);
                schedule.retried(&due);
            }
            tokio::time::advance(POLL_INTERVAL).await;
        }
        (attempts, retries)
    }

    #[tokio::test(start_paused = true)]
    async fn the_pauses_of_a_feature_double_from_a_minute_to_an_hour() {
        let (attempts, _) = one_day(|minute| minute == 0).await;
        assert_eq!(attempts[..8], [1, 3, 7, 15, 31, 63, 123, 183]);
        assert_eq!(attempts.len(), 28);
    }

    #[tokio::test(start_paused = true)]
    async fn many_features_that_fail_for_good_share_their_retries() {
        let (attempts, retries) = one_day(|minute| minute < 60).await;
        assert!((20..=28).contains(&attempts.len()), "{attempts:?}");
        let late_retries = retries.iter().filter(|minute| **minute >= 12 * 60);
        assert!(late_retries.count() <= 24, "{retries:?}");
    }
}
