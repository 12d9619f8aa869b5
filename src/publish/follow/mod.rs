//! Job that keeps a topic equal to a table of PostGIS.
//!
//! It stores no position. A *round* lists the id and the mark of each row, and publishes what differs from the
//! last list. Without a last list, it compares the whole table with the state of the topic. So forgetting the
//! list repairs whatever has happened.
//!
//! `open` has the refusals, this file the turn and the failures, `round` the rounds, and `hold` the
//! deletions that wait.

mod hold;
mod open;
mod rejected;
mod round;
mod status;

use std::{collections::HashSet, fmt, sync::Arc, time::Duration};

use futures_util::{FutureExt as _, future::Shared};
use geoclaim_common::{Fault, FaultKind, Setting, telemetry::metrics};
use geoclaim_producer::{PublishSettings, plumbing::FollowedTable};
use geoclaim_shard::plumbing::{CurrentState, Shutdown, Turn, run_until_refused};

use super::{PublishJob, columns::TopicColumns, deletions::Deletions};
use crate::{JobFuture, Notice};
use hold::DeletionHold;
use rejected::RejectedRows;
pub use status::Followed;
use status::FollowerStatus;

/// Pause between two attempts to get the turn. A second follower can wait for months, and each attempt takes
/// four requests to the store.
const TURN_PAUSE: Duration = Duration::from_secs(5);

/// Time for which a shutdown waits for the round that it meets. Dropping that is as safe as a kill.
const LAST_ROUND: Duration = Duration::from_secs(10);

/// Pauses after failures in a row, in seconds. The last one is repeated.
const FAILURE_PAUSES: [u64; 4] = [1, 3, 5, 10];

/// Number of failures in a row after which a follower offers its turn. Another one may reach what it does not.
const FAILURES_PER_TURN: usize = 10;

/// Job that keeps a topic equal to a table. Made by [`PublishJob::follow`].
#[must_use = "a job does nothing until `run_until` is called"]
pub struct TableFollower {
    /// The options. Its input has become `table`.
    job: PublishJob,
    settings: PublishSettings,
    table: Arc<FollowedTable>,
    interval: Duration,
    /// It also has the connection, the store and the writer.
    deletions: Deletions,
    /// The state as the last comparison has found it.
    state: CurrentState,
    /// Number of records that the topic has ever had, if no other publisher has added one.
    expected_records: u64,
    rejected: RejectedRows,
    /// The columns since the last comparison of the whole table.
    columns: TopicColumns,
    /// `None` while no deletions wait.
    hold: Option<DeletionHold>,
    /// Ids of the rows that have lost their geometry, which counts as a deletion.
    lost_geometries: HashSet<String>,
    /// Those that the next round reads again, and sends.
    released_geometries: HashSet<String>,
    status: FollowerStatus,
    /// Number of failures since the last round.
    failures: usize,
    /// Whether it has had a round, or has waited for another follower. No failure of a round then ends it.
    has_started: bool,
    /// Each round holds this lock.
    round_lock: Arc<tokio::sync::Mutex<()>>,
}

impl TableFollower {
    /// Waits until no other follower of the topic is sending, and runs rounds until `shutdown` completes. A failed
    /// round is logged, and the next one compares the whole table.
    ///
    /// # Errors
    /// - An error before the end of the first round, unless it is an outage or the job has had to wait.
    /// - The refusal of a topic that was handed to another writer.
    /// - The refusal of brokers that have accepted no login for five minutes.
    pub async fn run_until(self, shutdown: impl Future<Output = ()>) -> Result<Followed, Fault> {
        let connection = self.job.connection.clone();
        run_until_refused(connection, shutdown, |shutdown| self.boxed_run(shutdown)).await
    }

    #[inline(never)]
    fn boxed_run(mut self, shutdown: Shutdown) -> JobFuture<Followed> {
        Box::pin(async move {
            let topic_writer = self.deletions.topic_writer.clone();
            tokio::select! {
                never = self.status.show_age() => match never {},
                refusal = topic_writer.replaced() => return Err(refusal),
                ended = self.take_turns(shutdown.shared()) => ended?,
            }
            Ok(self.status.followed.clone())
        })
    }

    async fn take_turns(&mut self, shutdown: Shared<Shutdown>) -> Result<(), Fault> {
        loop {
            let turn = tokio::select! {
                biased;
                () = shutdown.clone() => return Ok(()),
                turn = self.wait_for_turn() => turn,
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
            let Err(fault) = async { turn?.during(leading).await }.await else {
                return Ok(());
            };
            tokio::select! {
                biased;
                paused = self.pause_after(fault) => paused?,
                () = shutdown.clone() => return Ok(()),
            }
        }
    }

    async fn wait_for_turn(&mut self) -> Result<Turn, Fault> {
        let mut notice = Some(Notice::WaitingForPublisher);
        loop {
            match Turn::try_to_take(&self.job.connection, &self.deletions.store).await? {
                Some(Turn::Free) => {
                    return Err(Fault::configuration(
                        "cannot follow a table without a lease: two followers could undo each other's changes; hint: allow the folders leases/ and clock/ of the store",
                    ));
                }
                Some(turn) => {
                    self.status.followed.complete = false;
                    return Ok(turn);
                }
                // The rounds are the duty of the other one.
                None => self.status.followed.complete = true,
            }
            self.has_started = true;
            if let Some(notice) = notice.take() {
                self.deletions.notices.give(notice);
            }
            tokio::time::sleep(TURN_PAUSE).await;
        }
    }

    /// Runs rounds while it has the turn. Returns the failure with which it gives that up.
    async fn lead(&mut self) -> Fault {
        loop {
            let Err(fault) = self.follow_one_list().await else {
                continue;
            };
            if (self.failures + 1).is_multiple_of(FAILURES_PER_TURN) {
                return fault;
            }
            if let Err(fault) = self.pause_after(fault).await {
                return fault;
            }
        }
    }

    /// Reports a failure, and waits. Returns the failure if it ends the job.
    async fn pause_after(&mut self, fault: Fault) -> Result<(), Fault> {
        self.status.followed.complete = false;
        let is_replaced = fault.settings().contains(&Setting::Writer);
        if is_replaced || (!self.has_started && fault.kind != FaultKind::Unavailable) {
            return Err(fault);
        }

        ::metrics::counter!(metrics::RETRIES, "operation" => "follow", "reason" => fault.kind.reason())
            .increment(1);
        tracing::warn!(
            cause = fault.one_line(),
            "the round has failed; the next one compares the whole table"
        );
        let seconds = FAILURE_PAUSES[self.failures.min(FAILURE_PAUSES.len() - 1)];
        self.failures += 1;
        tokio::time::sleep(Duration::from_secs(seconds)).await;
        Ok(())
    }
}

impl fmt::Debug for TableFollower {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TableFollower")
            .field("table", &self.table.name())
            .finish_non_exhaustive()
    }
}
