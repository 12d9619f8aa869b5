//! Result and gauges of a follower.

use std::{collections::BTreeMap, convert::Infallible, sync::Arc, time::Duration};

use ::metrics::{Gauge, gauge};
use geoclaim_common::{Fault, clock::Stopwatch, telemetry::metrics};
use parking_lot::Mutex;
use serde::Serialize;

/// Time between two updates of the age of the last complete round.
const AGE_INTERVAL: Duration = Duration::from_millis(500);

/// Result of a [`TableFollower`](super::TableFollower), or the sum of those of several tables.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct Followed {
    /// Number of rounds that have not failed.
    pub rounds: u64,
    /// Number of changes that they have published.
    pub published: u64,
    /// Number of deletions that they have published.
    pub deleted: u64,
    /// Number of rows that cannot be published as they are now.
    pub rejected: u64,
    /// Whether the last round was complete and has left no row rejected, or the job was waiting for another follower.
    pub complete: bool,
    /// The result of each table of a follower of several tables.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub tables: BTreeMap<String, Self>,
}

impl Followed {
    /// Sums the results of tables. A single table has no name, and so no entry of its own.
    pub(super) fn of_tables(tables: Vec<(Option<String>, Self)>) -> Self {
        let sum = |count: fn(&Self) -> u64| tables.iter().map(|(_, table)| count(table)).sum();
        Self {
            rounds: sum(|table| table.rounds),
            published: sum(|table| table.published),
            deleted: sum(|table| table.deleted),
            rejected: sum(|table| table.rejected),
            complete: tables.iter().all(|(_, table)| table.complete),
            tables: tables
                .into_iter()
                .filter_map(|(name, table)| Some((name?, table)))
                .collect(),
        }
    }
}

/// Sets its gauges to 0 when it is dropped.
struct ShownGauges([Gauge; 2]);

pub(super) struct FollowerStatus {
    pub(super) followed: Followed,
    since_complete: Arc<Mutex<Stopwatch>>,
    /// Why the deletions of the last round wait.
    refusal: Option<Fault>,
    age: Gauge,
    rejected_rows: Gauge,
}

impl FollowerStatus {
    pub(super) fn new(topic: &str) -> Self {
        Self {
            followed: Followed::default(),
            since_complete: Arc::new(Mutex::new(Stopwatch::start())),
            refusal: None,
            age: gauge!(metrics::ROUND_AGE, "topic" => topic.to_owned()),
            rejected_rows: gauge!(metrics::REJECTED_ROWS, "topic" => topic.to_owned()),
        }
    }

    /// Returns a future that keeps the age current, also while a round is stuck. Dropping it resets the gauges.
    pub(super) fn show_age(&self) -> impl Future<Output = Infallible> + use<> {
        let age = self.age.clone();
        let since_complete = Arc::clone(&self.since_complete);
        let shown = ShownGauges([age.clone(), self.rejected_rows.clone()]);
        async move {
            let _shown = shown;
            loop {
                age.set(since_complete.lock().elapsed());
                tokio::time::sleep(AGE_INTERVAL).await;
            }
        }
    }

    pub(super) fn reset_age(&self) {
        *self.since_complete.lock() = Stopwatch::start();
    }

    /// Counts a round. It is incomplete if deletions are `waiting`, but overdue only if they exceed the limit.
    pub(super) fn end_round(&mut self, rejected_rows: usize, waiting: Option<(Fault, bool)>) {
        let (refusal, exceeds_limit) = waiting.unzip();
        self.followed.rounds += 1;
        self.followed.rejected = rejected_rows as u64;
        self.followed.complete = refusal.is_none() && rejected_rows == 0;
        self.rejected_rows.set(rejected_rows as f64);
        if exceeds_limit != Some(true) {
            self.reset_age();
        }
        match &refusal {
            same if *same == self.refusal => {}
            // The command at its end needs a line of its own.
            Some(fault) => tracing::warn!("{}", fault.message.sentence()),
            None => tracing::warn!("no deletions wait any more"),
        }
        self.refusal = refusal;
    }
}

impl Drop for ShownGauges {
    fn drop(&mut self) {
        for gauge in &self.0 {
            gauge.set(0);
        }
    }
}
