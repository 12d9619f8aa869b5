//! What the tables of one follower share. A single table has all of it for itself.

use std::{
    convert::Infallible,
    sync::{
        Arc,
        atomic::{AtomicU64, AtomicUsize},
    },
    time::Duration,
};

use geoclaim_common::task::blocking;
use geoclaim_producer::{plumbing::TableSession, publish::MemoryBudgets};
use parking_lot::Mutex;
use tokio::sync::{Semaphore, watch};

use super::pace::ScanBudget;
use crate::publish::PublishJob;

/// Numbers of the small and of the large tables that do *long work* at the same time: they open their topics, read or
/// write their states, or publish long batches. That limits the memory, and the clients that read topics.
const LONG_TASKS: [usize; 2] = [3, 1];

/// Number of rows from which a table is large, so that no small one waits for it.
const LARGE_ROWS: u64 = 50_000;

/// Time between two checks of a table that does not change: of its shape, its topic and its deletions that wait.
pub(super) const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// What each table adds to the time between two checks, so that their cost does not grow with the number of tables.
const CHECK_TIME_PER_TABLE: Duration = Duration::from_millis(600);

/// Longest such time. It stays below the limit of the alert.
const LONGEST_CHECK_INTERVAL: Duration = Duration::from_secs(30);

/// Least pause between two questions whether anything has committed.
const LEAST_PAUSE: Duration = Duration::from_millis(10);

pub(super) struct SharedResources {
    pub(super) session: Arc<TableSession>,
    pub(super) tables: usize,
    /// Number of the tables that wait after an error which is no outage.
    pub(super) refused_tables: AtomicUsize,
    /// Pause between two questions whether anything has committed.
    pub(super) interval: Duration,
    /// The last answer, if there are several tables; `None` after a failure. A single one asks for itself.
    pub(super) commits: watch::Sender<Option<[String; 2]>>,
    /// Memory for the short batches. A long one has its own, because it can be stuck with all of it.
    pub(super) memory: Arc<MemoryBudgets>,
    long_tasks: [Arc<Semaphore>; 2],
    /// Sum of the weights of all budgets.
    weights: Arc<AtomicU64>,
    /// The one budget of all small tables. With a budget each, one listing would pause its table for seconds.
    small_budget: Arc<Mutex<ScanBudget>>,
}

impl SharedResources {
    pub(super) fn new(
        job: &PublishJob,
        session: Arc<TableSession>,
        tables: usize,
        interval: Duration,
    ) -> Arc<Self> {
        let weights = Arc::default();
        Arc::new(Self {
            session,
            tables,
            refused_tables: AtomicUsize::new(0),
            interval: interval.max(LEAST_PAUSE),
            commits: watch::Sender::default(),
            memory: MemoryBudgets::new(&job.settings, job.order),
            long_tasks: LONG_TASKS.map(|count| Arc::new(Semaphore::new(count))),
            small_budget: Arc::new(Mutex::new(ScanBudget::new(&weights, tables))),
            weights,
        })
    }

    /// Asks for all tables whether anything has committed, unless none has its lease.
    pub(super) async fn watch_commits(&self) -> Infallible {
        loop {
            tokio::time::sleep(self.interval).await;
            if !self.commits.is_closed() {
                let session = Arc::clone(&self.session);
                // The rounds report a failure.
                let answer = blocking(move || session.commits()).await.ok();
                self.commits
                    .send_if_modified(|last| std::mem::replace(last, answer) != *last);
            }
        }
    }

    /// Returns a budget for a table: the common one for a small table, or else a new one.
    pub(super) fn budget(&self, is_small: bool) -> Arc<Mutex<ScanBudget>> {
        if is_small {
            return Arc::clone(&self.small_budget);
        }
        Arc::new(Mutex::new(ScanBudget::new(&self.weights, 1)))
    }

    /// Returns the permits for the long work of a table with so many rows.
    pub(super) fn permits(&self, rows: u64) -> Arc<Semaphore> {
        Arc::clone(&self.long_tasks[usize::from(rows >= LARGE_ROWS)])
    }

    pub(super) fn check_interval(&self) -> Duration {
        (CHECK_TIME_PER_TABLE * self.tables as u32).clamp(CHECK_INTERVAL, LONGEST_CHECK_INTERVAL)
    }
}
