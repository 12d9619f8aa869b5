//! The action after each kind of fault, and the pause before a retry.

use std::time::Duration;

use super::FaultKind;

/// Retry settings of publishers and consumers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RetrySettings {
    /// Maximum pause before the first retry. The maximum doubles with each further retry. The
    /// actual pause is random, between half of the maximum and the maximum. Default: 100 ms.
    pub first_pause: Duration,
    /// Maximum pause between two attempts. Default: 10 s.
    pub max_pause: Duration,
    /// Maximum number of retries for a truncated or lengthened body. Default: 3.
    pub damaged_retries: u32,
    /// Age of an envelope up to which a missing body is retried. The store may show the body later
    /// than Kafka delivers the envelope. Default: 60 s.
    pub fresh_window: Duration,
}

impl Default for RetrySettings {
    fn default() -> Self {
        Self {
            first_pause: Duration::from_millis(100),
            max_pause: Duration::from_secs(10),
            damaged_retries: 3,
            fresh_window: Duration::from_secs(60),
        }
    }
}

/// Attempts so far for one event.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RetryState {
    /// Number of attempts that failed with the same kind, including the last one.
    pub failures: u32,
    /// Age of the envelope, counted from its Kafka timestamp.
    pub age: Duration,
}

/// Action after a fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FaultAction {
    /// Retry after this pause.
    Retry(Duration),
    /// Retry once, without a pause.
    RetryNow,
    /// Write a dead letter with the reason.
    DeadLetter,
    /// Do not retry. The consumer divides the batch, and writes a dead letter for each change that
    /// fails alone.
    DivideBatch,
    /// Drop the work without a commit. The new owner of the lease or partition repeats the work.
    Drop,
    /// Stop the program with an error.
    Stop,
}

/// Returns the action after a fault.
pub fn action_after(kind: FaultKind, attempt: RetryState, settings: &RetrySettings) -> FaultAction {
    let retry = FaultAction::Retry(pause(attempt.failures, settings));
    match kind {
        FaultKind::Unavailable => retry,
        FaultKind::Missing if attempt.age < settings.fresh_window => retry,
        FaultKind::Missing => FaultAction::DeadLetter,
        FaultKind::Truncated | FaultKind::Lengthened
            if attempt.failures <= settings.damaged_retries =>
        {
            retry
        }
        FaultKind::Truncated | FaultKind::Lengthened => FaultAction::DeadLetter,
        FaultKind::Corrupt if attempt.failures <= 1 => FaultAction::RetryNow,
        FaultKind::Corrupt => FaultAction::DeadLetter,
        FaultKind::Malformed | FaultKind::TooLarge | FaultKind::Hostile | FaultKind::Mismatch => {
            FaultAction::DeadLetter
        }
        FaultKind::Rejected => FaultAction::DivideBatch,
        FaultKind::Fenced => FaultAction::Drop,
        FaultKind::Configuration => FaultAction::Stop,
    }
}

/// Returns the pause before the next attempt. It doubles with each failure, up to the maximum.
///
/// The pause is shortened at random, by up to one half. Otherwise, all consumers would repeat their
/// requests at the same moment after an outage.
pub fn pause(failures: u32, settings: &RetrySettings) -> Duration {
    let doubled = settings
        .first_pause
        .saturating_mul(1 << failures.saturating_sub(1).min(20));
    let longest = doubled.min(settings.max_pause);
    longest.mul_f64(1.0 - fastrand::f64() / 2.0)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    const FRESH: Duration = Duration::from_secs(1);
    const OLD: Duration = Duration::from_secs(3_600);

    fn step(kind: FaultKind, failures: u32, age: Duration) -> FaultAction {
        action_after(
            kind,
            RetryState { failures, age },
            &RetrySettings::default(),
        )
    }

    #[test]
    fn an_outage_never_becomes_a_dead_letter() {
        for failures in [1, 10, 1_000_000] {
            assert!(matches!(
                step(FaultKind::Unavailable, failures, OLD),
                FaultAction::Retry(_)
            ));
        }
    }

    #[test]
    fn a_missing_body_is_waited_for_only_while_its_envelope_is_fresh() {
        assert!(matches!(
            step(FaultKind::Missing, 9, FRESH),
            FaultAction::Retry(_)
        ));
        assert_eq!(step(FaultKind::Missing, 1, OLD), FaultAction::DeadLetter);
    }

    #[test]
    fn a_damaged_body_is_retried_a_bounded_number_of_times() {
        assert!(matches!(
            step(FaultKind::Truncated, 3, OLD),
            FaultAction::Retry(_)
        ));
        assert_eq!(step(FaultKind::Truncated, 4, OLD), FaultAction::DeadLetter);
        assert_eq!(step(FaultKind::Corrupt, 1, OLD), FaultAction::RetryNow);
        assert_eq!(step(FaultKind::Corrupt, 2, OLD), FaultAction::DeadLetter);
    }

    #[test]
    fn hostile_input_is_set_aside_at_once_and_a_bad_setting_stops() {
        for kind in [
            FaultKind::Malformed,
            FaultKind::TooLarge,
            FaultKind::Hostile,
            FaultKind::Mismatch,
        ] {
            assert_eq!(step(kind, 1, FRESH), FaultAction::DeadLetter);
        }
        assert_eq!(
            step(FaultKind::Rejected, 1, FRESH),
            FaultAction::DivideBatch
        );
        assert_eq!(step(FaultKind::Fenced, 1, FRESH), FaultAction::Drop);
        assert_eq!(step(FaultKind::Configuration, 1, FRESH), FaultAction::Stop);
    }

    #[test]
    fn pauses_double_up_to_the_longest() {
        let settings = RetrySettings::default();
        for (failures, longest) in [(1, 100), (3, 400), (u32::MAX, 10_000)] {
            let pauses: BTreeSet<Duration> = (0..50).map(|_| pause(failures, &settings)).collect();
            let longest = Duration::from_millis(longest);
            assert!(
                pauses
                    .iter()
                    .all(|pause| (longest / 2..=longest).contains(pause))
            );
            assert!(pauses.len() > 40, "pauses must differ: {pauses:?}");
        }
    }
}
