//! Whether a router makes progress. Its source is polled by another thread, so polls do not show that.

use std::time::Duration;

use geoclaim_common::{Clock as _, Timestamp, clock::SystemClock};
use parking_lot::Mutex;

#[derive(Debug, Default)]
pub(crate) struct RouterPulse(Mutex<PulseState>);

#[derive(Debug, Default)]
struct PulseState {
    /// Whether the router has records to route, or partitions to take over.
    is_busy: bool,
    /// Whether it has made progress since the last update.
    has_advanced: bool,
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
        state.oldest = None;
    }

    /// Records an answer of the brokers, which is all the progress that an idle router can make.
    pub(super) fn note_answer(&self) {
        let mut state = self.0.lock();
        state.has_advanced |= !state.is_busy;
    }

    /// Returns whether the router has made progress since the last call.
    pub(crate) fn take_progress(&self) -> bool {
        std::mem::take(&mut self.0.lock().has_advanced)
    }

    /// Returns the age of the oldest record that the router has taken, and not yet committed.
    pub(crate) fn oldest_age(&self) -> Option<Duration> {
        self.0
            .lock()
            .oldest
            .map(|time| SystemClock.now().since(time))
    }
}
