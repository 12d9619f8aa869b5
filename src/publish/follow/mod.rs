//! Job that keeps a topic equal to a table of PostGIS.
//!
//! It stores no position. A *round* asks the database whether anything has committed. If so, it lists the rows with
//! other marks, and publishes those that differ from the state. Without a [`TableView`], all rows are compared with
//! the state. So forgetting the view repairs whatever has happened.
//!
//! `open` has the refusals, this file the lease and the failures, and `round` the steps of a round. Those are in
//! `comparison`, `publisher`, `rows` and `gone`. `losses` has the deletions that wait. `tables` supervises one or several of
//! these jobs, and `shared` has what they have in common.

mod comparison;
mod gone;
mod losses;
mod open;
mod pace;
mod publisher;
mod round;
mod rows;
mod shared;
mod status;
mod tables;
mod view;

use std::{
    collections::{BTreeSet, HashMap},
    sync::Arc,
    time::Duration,
};

use futures_util::future::Shared;
use geoclaim_common::{Fault, FaultKind, clock::Stopwatch, telemetry::metrics};
use geoclaim_producer::plumbing::{FollowSetback, FollowedTable};
use geoclaim_shard::plumbing::{PublishLease, Shutdown, pause_after_failures};
use tokio::sync::Mutex;

use super::{PublishJob, topic::OpenTopic};
use crate::Notice;
use losses::WaitingLosses;
use pace::{RepeatPause, ScanBudget};
use shared::SharedResources;
pub use status::Followed;
use status::FollowerStatus;
pub use tables::TableFollower;
use view::TableView;

/// Pause between two attempts to get the lease. A second follower can wait for months, and each attempt takes
/// four requests to the store.
const LEASE_PAUSE: Duration = Duration::from_secs(5);

/// Time for which a shutdown waits for the round that it meets. Dropping that is as safe as a kill.
const LAST_ROUND: Duration = Duration::from_secs(10);

/// Longest pause after a failure.
const LONGEST_FAILURE_PAUSE: Duration = Duration::from_secs(10);

/// Number of failures in a row after which a follower offers its lease. Another one may reach what it does not.
const FAILURES_PER_LEASE: u32 = 10;

/// Keeps one topic equal to its table.
struct TableRounds {
    /// The options. Its input has become `table`.
    job: PublishJob,
    table: Arc<FollowedTable>,
    shared: Arc<SharedResources>,
    topic: OpenTopic,
    /// Id of the topic when it was opened.
    topic_id: String,
    /// `None` if the next round must compare the whole table. A listing holds the lock on another thread.
    view: Option<Arc<Mutex<TableView>>>,
    /// Why the last view was forgotten.
    comparison_cause: &'static str,
    comparison_pause: RepeatPause,
    /// Delays the next reading of the whole state.
    state_pause: RepeatPause,
    budget: Arc<parking_lot::Mutex<ScanBudget>>,
    /// Whether that is the budget of the small tables.
    is_small: bool,
    /// Number of rows that the last listing has found.
    row_count: u64,
    /// Time since a round has looked at the topic and at the deletions that wait.
    since_check: Stopwatch,
    /// The problem of each row that cannot be published, by its id. It outlasts the view, so that no problem is
    /// reported twice.
    rejected: HashMap<String, String>,
    /// The undecided columns that a notice has named.
    named_columns: Arc<parking_lot::Mutex<BTreeSet<String>>>,
    losses: WaitingLosses,
    status: FollowerStatus,
    /// Number of failures since the last round.
    failures: u32,
    /// Whether it has offered its lease for these failures.
    has_given_up: bool,
    /// Whether it has published a batch, or has waited for another follower. No failure of a round then ends it.
    has_started: bool,
    /// Each round holds this lock.
    round_lock: Arc<Mutex<()>>,
}

impl TableRounds {
    /// Runs rounds whenever it has the lease, until the shutdown, or until an error that no further round can mend.
    async fn run(&mut self, shutdown: Shared<Shutdown>) -> Result<(), Fault> {
        let topic_writer = self.topic.topic_writer.clone();
        tokio::select! {
            refusal = topic_writer.replaced() => Err(refusal),
            ended = self.lead_with_lease(shutdown) => ended,
        }
    }

    async fn lead_with_lease(&mut self, shutdown: Shared<Shutdown>) -> Result<(), Fault> {
        loop {
            let lease = tokio::select! {
                biased;
                () = shutdown.clone() => return Ok(()),
                lease = self.wait_for_lease() => lease,
            };
            let round_lock = Arc::clone(&self.round_lock);
            let stopping = async {
                shutdown.clone().await;
                tokio::time::timeout(LAST_ROUND, round_lock.lock()).await
            };
            let leading = async {
                tokio::select! {
                    _ = stopping => Ok(()),
                    fault = Box::pin(self.lead()) => Err(fault),
                }
            };
            let Err(fault) = async { lease?.during(leading).await }.await else {
                return Ok(());
            };
            tokio::select! {
                biased;
                paused = self.pause_after(fault) => paused?,
                () = shutdown.clone() => return Ok(()),
            }
        }
    }

    async fn wait_for_lease(&mut self) -> Result<PublishLease, Fault> {
        let mut notice = Some(Notice::WaitingForPublisher);
        loop {
            match PublishLease::try_to_take(&self.job.connection, &self.topic.store).await? {
                Some(PublishLease::Free) => {
                    return Err(Fault::configuration(message!(
                        "cannot follow a table without a lease: two followers could undo each other's changes; hint: allow the folders leases/ and clock/ of the store"
                    )));
                }
                Some(lease) => {
                    self.status.followed.complete = false;
                    // Followers that fail one after the other must not look healthy.
                    if !self.has_given_up {
                        self.status.reset_age();
                    }
                    return Ok(lease);
                }
                // The rounds are the duty of the other one.
                None => self.status.followed.complete = true,
            }
            self.has_started = true;
            if let Some(notice) = notice.take() {
                self.topic.notices.give(notice);
            }
            tokio::time::sleep(LEASE_PAUSE).await;
        }
    }

    /// Runs rounds while it has the lease. Returns the failure with which it gives that up.
    async fn lead(&mut self) -> Fault {
        loop {
            let Err(setback) = self.run_rounds().await;
            let Some(fault) = self.failure_of(setback).await else {
                continue;
            };
            if (self.failures + 1).is_multiple_of(FAILURES_PER_LEASE) {
                self.has_given_up = true;
                return fault;
            }
            if let Err(fault) = self.pause_after(fault).await {
                return fault;
            }
        }
    }

    /// Forgets an outdated view. Returns the fault if the round counts as failed.
    async fn failure_of(&mut self, setback: FollowSetback) -> Option<Fault> {
        match setback {
            FollowSetback::Failed(fault) => return Some(fault),
            FollowSetback::Locked => {}
            FollowSetback::Outdated(cause) => self.forget(cause),
            FollowSetback::OtherServer => {
                let was_compared = match &self.view {
                    Some(view) => view.lock().await.comparison.is_none(),
                    None => false,
                };
                self.forget("the database has restarted, or another server has answered");
                if !was_compared {
                    return Some(Fault::unavailable(message!(
                        "cannot follow {}: another server has answered; hint: if several take turns, give the address of one server",
                        self.table.name()
                    )));
                }
            }
        }
        None
    }

    /// Lets the next round compare the whole table.
    fn forget(&mut self, cause: &'static str) {
        if self.view.take().is_some() && cause != view::ROUTINE {
            self.status.followed.complete = false;
            tracing::warn!("{cause}; the next round compares the whole table");
        }
        self.comparison_cause = cause;
    }

    /// Reports a failure, and waits. Returns the failure if it ends the job.
    async fn pause_after(&mut self, fault: Fault) -> Result<(), Fault> {
        self.status.followed.complete = false;
        let is_replaced = fault.is_of_other_writer();
        let is_first_error = !self.has_started && fault.kind != FaultKind::Unavailable;
        if is_replaced || is_first_error || self.shared.session.is_refused() {
            return Err(fault);
        }

        ::metrics::counter!(metrics::RETRIES, "operation" => "follow", "reason" => fault.kind.reason())
            .increment(1);
        tracing::warn!(cause = fault.one_line(), "the round has failed");
        self.failures += 1;
        pause_after_failures(self.failures, LONGEST_FAILURE_PAUSE).await;
        Ok(())
    }
}
