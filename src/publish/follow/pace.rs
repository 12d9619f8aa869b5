//! Limits what a follower costs its servers.

use std::time::Duration;

use geoclaim_common::clock::Stopwatch;

/// Ratio of the time that passes to the work that the database may do in it.
const TIME_PER_WORK: u32 = 10;

/// Work of the database that a quiet time saves up.
const SAVED_WORK: Duration = Duration::from_secs(1);

/// Work that a round counts beside its scan, for its other statements.
const ROUND_WORK: Duration = Duration::from_millis(15);

/// Ratio of the pause before a repeated task to the cost of the last one.
const PAUSE_PER_COST: u32 = 2;

/// Longest such pause. It stays below the limit of the alert.
const LONGEST_PAUSE: Duration = Duration::from_secs(120);

/// Keeps the rounds within a tenth of a core of the database, while an edit after a quiet time never waits.
pub(super) struct ScanBudget {
    /// Time that had to pass for the work so far, when `since` started.
    debt: Duration,
    since: Stopwatch,
}

impl ScanBudget {
    pub(super) fn new() -> Self {
        Self {
            debt: Duration::ZERO,
            since: Stopwatch::start(),
        }
    }

    /// Counts a round, whose scan has taken the server this time.
    pub(super) fn spend(&mut self, scan_time: Duration) {
        self.debt = self.debt.saturating_sub(self.since.elapsed())
            + (scan_time + ROUND_WORK) * TIME_PER_WORK;
        self.since = Stopwatch::start();
    }

    /// Returns the time until the next round may begin.
    pub(super) fn pause(&self) -> Duration {
        self.debt
            .saturating_sub(self.since.elapsed() + SAVED_WORK * TIME_PER_WORK)
    }
}

/// Lets a costly task wait before it is repeated, in proportion to its cost.
pub(super) struct RepeatPause {
    cost: Duration,
    since: Stopwatch,
}

impl RepeatPause {
    pub(super) fn new() -> Self {
        Self {
            cost: Duration::ZERO,
            since: Stopwatch::start(),
        }
    }

    /// Counts a part of the task that has just ended.
    pub(super) fn add(&mut self, cost: Duration) {
        self.cost += cost;
        self.since = Stopwatch::start();
    }

    /// Waits until the task may begin again.
    pub(super) async fn wait(&mut self) {
        let pause = LONGEST_PAUSE.min(self.cost * PAUSE_PER_COST);
        tokio::time::sleep(pause.saturating_sub(self.since.elapsed())).await;
        self.cost = Duration::ZERO;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SCAN: Duration = Duration::from_millis(185);

    #[tokio::test(start_paused = true)]
    async fn steady_scans_take_a_tenth_of_the_time() {
        let mut budget = ScanBudget::new();
        let started = Stopwatch::start();

        for _ in 0..105 {
            budget.spend(SCAN);
            tokio::time::sleep(budget.pause()).await;
        }

        // Each round counts 0.2 s, and the first five were saved up.
        assert_eq!(started.elapsed().as_secs(), 200);
    }

    #[tokio::test(start_paused = true)]
    async fn a_scan_after_a_quiet_time_does_not_wait() {
        let mut budget = ScanBudget::new();
        budget.spend(20 * SCAN);
        assert!(budget.pause() > Duration::from_secs(20));

        tokio::time::sleep(Duration::from_secs(60)).await;
        budget.spend(SCAN);

        assert_eq!(budget.pause(), Duration::ZERO);
    }

    #[tokio::test(start_paused = true)]
    async fn a_repetition_waits_twice_the_cost_and_at_most_two_minutes() {
        for (cost, expected) in [(0, 0), (7, 14), (600, 120)] {
            let mut pause = RepeatPause::new();
            pause.add(Duration::from_secs(cost));
            let started = Stopwatch::start();

            pause.wait().await;

            assert_eq!(started.elapsed().as_secs(), expected);
        }
    }
}
