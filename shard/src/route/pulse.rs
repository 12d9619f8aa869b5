//! Whether a router makes progress. Its source is polled by another thread, so polls do not show that.

use std::{convert::Infallible, time::Duration};

use geoclaim_common::{
    Clock as _, Timestamp,
    clock::{Stopwatch, SystemClock},
    telemetry::{JobGauges, metrics::OLDEST_EVENT_AGE},
};
use parking_lot::Mutex;

use crate::StateProgress;

/// Time without progress from which a router counts as stalled.
const STALL_TIME: Duration = Duration::from_secs(30);

const UPDATE_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Debug, Default)]
pub(crate) struct RouterPulse(Mutex<PulseState>);

#[derive(Debug, Default)]
struct PulseState {
    /// Whether the router has records to route, or partitions to take over.
    is_busy: bool,
    /// Whether it has made progress since the last update.
    has_advanced: bool,
    /// Whether its work has failed. The steps of further attempts are then no progress.
    is_retrying: bool,
    /// Timestamp of the oldest record that it has taken, and not yet committed.
    oldest: Option<Timestamp>,
}

impl RouterPulse {
    pub(super) fn begin_work(&self, oldest: Option<Timestamp>) {
        let mut state = self.0.lock();
        state.is_busy = true;
        state.oldest = oldest;
    }

    pub(super) fn end_work(&self, has_advanced: bool) {
        let mut state = self.0.lock();
        state.is_busy = false;
        state.has_advanced |= has_advanced;
        state.is_retrying = false;
        state.oldest = None;
    }

    pub(super) fn note_failure(&self) {
        self.0.lock().is_retrying = true;
    }

    /// Records an answer of the brokers, which is all the progress that an idle router can make.
    pub(super) fn note_answer(&self) {
        let mut state = self.0.lock();
        state.has_advanced |= !state.is_busy;
    }

    /// Keeps the gauge up to date, and tells `show` for how long the router has stalled, if it has.
    /// The `steps` of a long takeover count as progress.
    pub(crate) async fn follow(
        &self,
        steps: &StateProgress,
        mut show: impl FnMut(Option<Duration>),
    ) -> Infallible {
        let gauges = JobGauges::default();
        let mut silence = Stopwatch::start();
        let mut step = None;
        loop {
            let last_step = std::mem::replace(&mut step, steps.step());
            let has_stepped = step != last_step && !self.0.lock().is_retrying;
            if std::mem::take(&mut self.0.lock().has_advanced) || has_stepped {
                silence = Stopwatch::start();
            }
            let stall = Some(silence.elapsed()).filter(|it| *it >= STALL_TIME);
            let age = self.0.lock().oldest.map(|it| SystemClock.now().since(it));
            // A stalled router can have records waiting that it has not even taken.
            let age = age.max(stall).unwrap_or_default();
            gauges.set_in_max(OLDEST_EVENT_AGE, age.as_secs_f64());
            show(stall);
            tokio::time::sleep(UPDATE_INTERVAL).await;
        }
    }
}
