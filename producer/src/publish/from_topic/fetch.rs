//! Downloads the bodies to which records refer.

use std::time::Duration;

use bytes::Bytes;
use geoclaim_common::{
    Fault, FaultKind, Timestamp,
    clock::Stopwatch,
    fault::{FaultAction, RetryState, action_after},
};

use super::TopicRun;
use crate::foreign::pointer::Pointer;

/// Maximum number of retries if the server does not answer.
const RETRIES: u32 = 5;

impl TopicRun {
    /// Downloads the body of a record, and repeats failed attempts like a consumer. A missing body
    /// may appear soon after its record, whose time is `record_time`.
    ///
    /// # Errors
    /// Returns [`FaultKind::Fenced`] if the publisher stops, and else the last error.
    pub(super) async fn fetch(
        &self,
        pointer: &Pointer,
        record_time: Option<Timestamp>,
    ) -> Result<Bytes, Fault> {
        let settings = &self.publisher.settings;
        let started = Stopwatch::start();
        let mut failures = 0;
        loop {
            let fault = match pointer.resolve(settings.body_bytes).await {
                Ok(body) => return Ok(body),
                Err(fault) => fault,
            };
            failures += 1;
            if fault.kind == FaultKind::Unavailable && failures > RETRIES {
                // End the batch, so that the records before this one are published.
                return Err(fault);
            }

            // The time of the record may lie in the future.
            let age =
                record_time.map_or(Duration::MAX, |time| self.publisher.clock.now().since(time));
            let state = RetryState {
                failures,
                age: age.max(started.elapsed()),
            };
            match action_after(fault.kind, state, &settings.retry) {
                FaultAction::Retry(pause) => self.sleep_unless_stopped(pause).await?,
                FaultAction::RetryNow => {}
                _ => return Err(fault),
            }
        }
    }

    /// Waits. Returns an error if the publisher stops meanwhile.
    async fn sleep_unless_stopped(&self, pause: Duration) -> Result<(), Fault> {
        let mut is_stopping = self.is_stopping.clone();
        tokio::select! {
            () = tokio::time::sleep(pause) => Ok(()),
            _ = is_stopping.wait_for(|is_stopping| *is_stopping) => {
                Err(Fault::new(FaultKind::Fenced, "the publisher stops"))
            }
        }
    }
}
