//! Retries and timeouts for the server of an input. They apply whether the status or the body of a
//! response names the failure.

use std::{pin::pin, time::Duration};

use super::{
    request::WebInput,
    setback::{Setback, WebFailure},
};
use crate::{
    Fault,
    clock::{Stopwatch, TEST_SPEED},
    fault::{RetrySettings, pause},
};

/// Maximum time from the first failure of a request to its last attempt.
const LONGEST_WAIT: Duration = Duration::from_secs(900);

/// Maximum time for which a server may fail without saying that it is busy.
const LONGEST_OUTAGE: Duration = Duration::from_secs(180);

/// Maximum time until a response begins.
pub(super) const FIRST_BYTE: Duration = Duration::from_secs(600);

/// Time in which a response that has begun must make progress.
pub(super) const STALL: Duration = Duration::from_secs(120);

/// Time after which a warning names a silent server.
const LONG_SILENCE: Duration = Duration::from_secs(30);

/// Length from which a pause gets a warning.
const LONG_PAUSE: Duration = Duration::from_secs(5);

/// Time after which a further pause gets a warning.
const REMINDER: Duration = Duration::from_secs(60);

const FIRST_PAUSE: Duration = Duration::from_millis(500);
const MAX_PAUSE: Duration = Duration::from_secs(30);

/// Number of retries while the server has never responded. The URL is probably wrong.
const RETRIES_WITHOUT_RESPONSE: u32 = 3;

/// Returns the real length of a timeout. Even in a test, a busy machine must not reach it.
pub(super) fn real_timeout(timeout: Duration) -> Duration {
    (timeout / *TEST_SPEED).max(Duration::from_secs(5))
}

/// The failures of one request so far.
#[derive(Debug, Default)]
struct Attempts {
    failures: u32,
    /// Time from the first failure to the last one that was [`Setback::Busy`], with its pause.
    busy_until: Duration,
}

impl Attempts {
    /// Returns the pause before the next attempt, or `None` to give up. `waited` counts from the first failure.
    fn pause_after(&mut self, setback: Setback, waited: Duration) -> Option<Duration> {
        self.failures += 1;
        let settings = RetrySettings {
            first_pause: FIRST_PAUSE,
            max_pause: MAX_PAUSE,
            ..RetrySettings::default()
        };
        let backoff = pause(self.failures, &settings);

        let pause = match setback {
            Setback::Final | Setback::Silent | Setback::TooLong => return None,
            Setback::Busy(retry_after) => {
                let pause = retry_after
                    .filter(|wait| !wait.is_zero())
                    .unwrap_or(backoff);
                self.busy_until = waited.saturating_add(pause);
                pause
            }
            Setback::Outage | Setback::Failed => {
                // The time for which the server was only busy does not count as an outage.
                if waited.saturating_sub(self.busy_until) > LONGEST_OUTAGE {
                    return None;
                }
                backoff
            }
        };
        (waited.saturating_add(pause) <= LONGEST_WAIT).then_some(pause)
    }
}

/// The retries of one request. After a success, the next request gets a new one.
pub struct RequestRetries<'a> {
    input: &'a WebInput,
    attempts: Attempts,
    first_failure: Option<Stopwatch>,
    /// Time that a test has left out of the pauses.
    skipped: Duration,
    /// Time of the last warning, counted from the first failure.
    last_warning: Option<Duration>,
}

impl RequestRetries<'_> {
    /// Waits until the next attempt is due.
    ///
    /// # Errors
    /// Returns the fault of the failure if there is no further attempt.
    pub async fn wait(&mut self, failure: WebFailure) -> Result<(), Fault> {
        let WebFailure { fault, setback } = failure;
        let first_failure = self.first_failure.get_or_insert_with(Stopwatch::start);
        let waited = first_failure.elapsed() + self.skipped;

        // If the server has never responded, the URL is probably wrong.
        if !self.input.has_responded() && self.attempts.failures == RETRIES_WITHOUT_RESPONSE {
            return Err(fault);
        }
        let Some(pause) = self.attempts.pause_after(setback, waited) else {
            return Err(self.give_up(fault, setback, waited));
        };

        let is_warning_due = match self.last_warning {
            Some(warned_at) => waited + pause >= warned_at + REMINDER,
            None => waited + pause >= LONG_PAUSE,
        };
        if is_warning_due {
            self.last_warning = Some(waited);
            let seconds = pause.as_secs().max(1);
            tracing::warn!("{}; asking again in {seconds} s", fault.message.statement());
        }

        // Only tests shorten the pauses. The time that they skip still counts as waited.
        let real_pause = pause / *TEST_SPEED;
        self.skipped += pause - real_pause;
        tokio::time::sleep(real_pause).await;
        Ok(())
    }

    fn give_up(&self, fault: Fault, setback: Setback, waited: Duration) -> Fault {
        let cause = fault.message.statement();
        match setback {
            Setback::Final | Setback::Silent | Setback::TooLong => fault,
            Setback::Busy(Some(wait)) if wait > MAX_PAUSE => {
                let seconds = wait.as_secs();
                let detail =
                    message!("{cause}, and asks to wait {seconds} s more; hint: try again then");
                self.input.dismiss(Fault::new(fault.kind, detail))
            }
            Setback::Busy(_) | Setback::Outage | Setback::Failed => {
                let minutes = (waited.as_secs() + 30) / 60;
                fault.adding(message!("geoclaim has tried for {minutes} minutes"))
            }
        }
    }
}

impl WebInput {
    /// Returns the retries of one request.
    pub fn retries(&self) -> RequestRetries<'_> {
        RequestRetries {
            input: self,
            attempts: Attempts::default(),
            first_failure: None,
            skipped: Duration::ZERO,
            last_warning: None,
        }
    }

    /// Waits for the start of a response.
    pub(super) async fn first_byte<T>(
        &self,
        start: impl Future<Output = T>,
    ) -> Result<T, WebFailure> {
        let mut start = pin!(start);
        let until_warning = LONG_SILENCE / *TEST_SPEED;
        if let Ok(started) = tokio::time::timeout(until_warning, &mut start).await {
            return Ok(started);
        }

        let minutes = FIRST_BYTE.as_secs() / 60;
        tracing::warn!(
            "{} has not answered for {} s; waiting up to {minutes} minutes",
            self.shown(),
            LONG_SILENCE.as_secs()
        );
        let remaining = real_timeout(FIRST_BYTE.saturating_sub(LONG_SILENCE));
        tokio::time::timeout(remaining, start).await.map_err(|_| {
            let cause = message!(
                "the server has sent nothing for {minutes} minutes; hint: try again later"
            );
            self.failure(Setback::Silent, cause)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const QUOTA: Setback = Setback::Busy(Some(Duration::from_secs(60)));

    /// Returns the seconds after which these failures end the attempts, if they do.
    fn end_of(setbacks: impl IntoIterator<Item = Setback>) -> Option<u64> {
        let mut attempts = Attempts::default();
        let mut waited = Duration::ZERO;
        for setback in setbacks.into_iter().take(10_000) {
            match attempts.pause_after(setback, waited) {
                Some(pause) => waited += pause,
                None => return Some(waited.as_secs()),
            }
        }
        None
    }

    #[test]
    fn each_kind_of_waiting_ends_at_its_limit() {
        let end = |setback| end_of(std::iter::repeat(setback)).unwrap();
        assert_eq!(end(QUOTA), 900);
        assert!((870..=900).contains(&end(Setback::Busy(None))));
        assert!((870..=900).contains(&end(Setback::Busy(Some(Duration::ZERO)))));
        assert!((180..=210).contains(&end(Setback::Outage)));
        assert_eq!(end(Setback::Busy(Some(Duration::MAX))), 0);
        assert_eq!(end(Setback::Silent), 0);
    }

    #[test]
    fn a_quota_does_not_use_up_the_time_for_an_outage() {
        let setbacks = [[QUOTA; 5], [Setback::Failed; 5]];
        assert_eq!(end_of(setbacks.concat()), None);
    }
}
