//! Keeps the state of a topic current for a running job, with few requests to the store.
//!
//! Snapshots and routes mostly change just after the log, and a question to the broker is free. So
//! the store is listed at once after a change of the log, and ever more rarely in silence.

use std::time::Duration;

use geoclaim_common::{clock::Stopwatch, telemetry};

use super::{CurrentState, span};

/// First and longest pause between two listings. Each is three times the one before, so no minute
/// of silence has more than three listings, and none has less than one.
const FIRST_PAUSE: Duration = Duration::from_secs(5);
const LONGEST_PAUSE: Duration = Duration::from_secs(45);

#[derive(Debug)]
pub(crate) struct StateWatch {
    pub(crate) state: CurrentState,
    listed: Stopwatch,
    pause: Duration,
}

impl StateWatch {
    pub(crate) fn new(state: CurrentState) -> Self {
        Self {
            state,
            listed: Stopwatch::start(),
            pause: FIRST_PAUSE,
        }
    }

    /// Reads the state again if the log has changed, or the pause is over. Returns whether it has
    /// tried that.
    pub(crate) async fn poll(&mut self) -> bool {
        let is_silent = self.listed.elapsed() < self.pause
            && span(&self.state.connection).await.as_ref().ok() == Some(&self.state.span);
        if !is_silent {
            self.refresh().await;
        }
        !is_silent
    }

    /// Reads the state again. Leaves an outage to the next poll, because the job reports that.
    pub(crate) async fn refresh(&mut self) {
        match self.state.again().await {
            Ok(now) if now.span == self.state.span => {
                self.state = now;
                self.listed = Stopwatch::start();
                self.pause = LONGEST_PAUSE.min(3 * self.pause);
            }
            Ok(now) => *self = Self::new(now),
            Err(fault) => telemetry::minor_failure("poll the topic", &fault),
        }
    }
}
