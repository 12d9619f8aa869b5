//! Limits what a follower costs its servers.

use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use geoclaim_common::clock::Stopwatch;
use geoclaim_producer::plumbing::Listing;

/// Ratio of the time that passes to the work that the database may do in it.
const TIME_PER_WORK: u32 = 10;

/// Work of the database that a quiet time saves up.
const SAVED_WORK: Duration = Duration::from_secs(1);

/// Work that a round counts beside its scan, for its other statements.
const ROUND_WORK: Duration = Duration::from_millis(15);

/// The same for a round that only probes its table.
const PROBE_WORK: Duration = Duration::from_micros(300);

/// Ratio of the pause before a repeated task to the cost of the last one.
const PAUSE_PER_COST: u32 = 2;

/// Longest such pause. It stays below the limit of the alert.
const LONGEST_PAUSE: Duration = Duration::from_secs(120);

/// Keeps the rounds within a tenth of a core of the database, while an edit after a quiet time never waits.
///
/// Several budgets divide that tenth by their *weights*. A table weighs the square root of the work of its round, which
/// gives the shortest mean delay. So a large table is scanned less often than a small one, and cannot use up its budget.
pub(super) struct ScanBudget {
    /// Time that had to pass for the work so far, when `since` started.
    debt: Duration,
    since: Stopwatch,
    weight: u64,
    /// Sum of the weights of all budgets.
    weights: Arc<AtomicU64>,
    /// Number of the tables that spend it.
    tables: u64,
}

impl ScanBudget {
    pub(super) fn new(weights: &Arc<AtomicU64>, tables: usize) -> Self {
        Self {
            debt: Duration::ZERO,
            since: Stopwatch::start(),
            weight: 0,
            weights: Arc::clone(weights),
            tables: tables as u64,
        }
    }

    /// Counts a round.
    pub(super) fn spend(&mut self, listing: &Listing) {
        let work = match *listing {
            Listing::Needless => return,
            Listing::Probed(time) => time + PROBE_WORK,
            Listing::Scanned(time) => time + ROUND_WORK,
        };
        let weight = (work.as_micros() as u64).isqrt() * self.tables;
        let others = self.weights.fetch_add(weight, Ordering::Relaxed) - self.weight;
        self.weights.fetch_sub(self.weight, Ordering::Relaxed);
        self.weight = weight;

        let fraction = weight as f64 / (weight + others) as f64;
        self.debt = self.debt.saturating_sub(self.since.elapsed())
            + (work * TIME_PER_WORK).div_f64(fraction);
        self.since = Stopwatch::start();
    }

    /// Returns the time until the next round may begin.
    pub(super) fn pause(&self) -> Duration {
        self.debt
            .saturating_sub(self.since.elapsed() + SAVED_WORK * TIME_PER_WORK)
    }
}

impl Drop for ScanBudget {
    fn drop(&mut self) {
        self.weights.fetch_sub(self.weight, Ordering::Relaxed);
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
        let mut budget = ScanBudget::new(&Arc::default(), 1);
        let started = Stopwatch::start();

        for _ in 0..105 {
            budget.spend(&Listing::Scanned(SCAN));
            tokio::time::sleep(budget.pause()).await;
        }

        // Each round counts 0.2 s, and the first five were saved up.
        assert_eq!(started.elapsed().as_secs(), 200);
    }

    #[tokio::test(start_paused = true)]
    async fn tables_share_the_tenth_and_a_large_one_leaves_the_small_ones_their_rounds() {
        const SMALL: Duration = Duration::from_micros(700);
        let weights = Arc::default();
        let mut listings = vec![Listing::Scanned(SCAN)];
        listings.extend((0..9).map(|_| Listing::Probed(SMALL)));

        let tables = listings.iter().map(async |listing| {
            let mut budget = ScanBudget::new(&weights, 1);
            let started = Stopwatch::start();
            let mut rounds = 0;
            while started.elapsed().as_secs() < 1_000 {
                budget.spend(listing);
                tokio::time::sleep(budget.pause()).await;
                rounds += 1;
            }
            rounds
        });
        let rounds = futures_util::future::join_all(tables).await;

        let small_rounds: u32 = rounds[1..].iter().sum();
        let work = (SCAN + ROUND_WORK) * rounds[0] + (SMALL + PROBE_WORK) * small_rounds;
        assert!((99..=103).contains(&work.as_secs()), "{work:?}");
        assert!(rounds[1] > 10 * rounds[0], "{rounds:?}");
    }

    #[tokio::test(start_paused = true)]
    async fn a_scan_after_a_quiet_time_does_not_wait() {
        let mut budget = ScanBudget::new(&Arc::default(), 1);
        budget.spend(&Listing::Scanned(20 * SCAN));
        assert!(budget.pause() > Duration::from_secs(20));

        tokio::time::sleep(Duration::from_secs(60)).await;
        budget.spend(&Listing::Scanned(SCAN));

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
