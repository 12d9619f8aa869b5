//! Job that follows a list of tables. Each has its own rounds, and starts again after whatever has ended those, unless
//! all tables are refused. One table is a list of one.

use std::{
    fmt,
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use async_trait::async_trait;
use futures_util::{
    FutureExt as _,
    future::{Shared, try_join_all},
};
use geoclaim_common::{
    Fault, FaultKind,
    task::{blocking, in_task},
    telemetry::TopicScope,
};
use geoclaim_producer::plumbing::{FollowedTable, TableSession};
use geoclaim_shard::{
    Connection,
    plumbing::{Shutdown, TableJob, run_until_refused, supervise},
};

use super::{
    Followed, FollowerStatus, LONGEST_FAILURE_PAUSE, RepeatPause, SharedResources, TableRounds,
};
use crate::{
    JobFuture,
    publish::tables::{PublishTablesJob, TablePlan, about_tables},
};

/// Job that keeps the topics of one or several tables equal to them. Made by
/// [`PublishJob::follow`](crate::PublishJob::follow) and [`PublishTablesJob::follow`].
#[must_use = "a job does nothing until `run_until` is called"]
pub struct TableFollower {
    pub(super) connection: Connection,
    pub(super) shared: Arc<SharedResources>,
    pub(super) tables: Vec<TableStart>,
}

/// What the rounds of a table start from.
pub(super) enum TableStart {
    /// A single table is opened with its job, so that the caller gets its errors at once.
    Open(Box<TableRounds>),
    /// One of several tables is opened for each run, so that it delays no other.
    Planned(Box<TablePlan>),
}

/// One table of a follower, across its runs.
struct SupervisedTable {
    start: TableStart,
    shared: Arc<SharedResources>,
    shutdown: Shared<Shutdown>,
    status: FollowerStatus,
    failures: u32,
    /// What the last failure has added to the number of refused tables.
    refusals: usize,
    /// A run can have listed the whole table, and have read the whole state.
    repetition: RepeatPause,
}

impl PublishTablesJob {
    /// Opens a job that [follows](crate::PublishJob::follow) all tables, with at most four connections to their
    /// database. A table that is missing, locked or failing delays no other, and is tried again.
    ///
    /// # Errors
    /// [`FaultKind::Configuration`] if the options do not fit, and the errors of the database, the brokers and the store.
    pub async fn follow(self, interval: Duration) -> Result<TableFollower, Fault> {
        self.boxed_follow(interval).await
    }

    #[inline(never)]
    fn boxed_follow(self, interval: Duration) -> JobFuture<TableFollower> {
        Box::pin(async move {
            let (connection, mut plans) = self.plans()?;
            let tables = plans.len();
            let TablePlan { job, input, .. } = &mut plans[0];
            job.check_followable()?;
            let input = input.clone();
            let session = blocking(move || TableSession::open(&input, tables)).await?;
            // Otherwise a wrong address would look like an outage of each table.
            connection
                .place()
                .has_topic(job.connection.topic_name())
                .await?;
            connection.writable_store().await?;

            Ok(TableFollower {
                connection,
                shared: SharedResources::new(job, session, tables, interval),
                tables: plans
                    .into_iter()
                    .map(Box::new)
                    .map(TableStart::Planned)
                    .collect(),
            })
        })
    }
}

impl TableFollower {
    /// For each table, waits until no other follower of its topic is sending, and runs rounds until `shutdown`
    /// completes. A failed round is logged, and the next one continues its work.
    ///
    /// # Errors
    /// - The refusal of brokers, or of a database, that have accepted no login for five minutes.
    /// - If each table has one of these: an error before its first rows are published, unless it is an outage or the
    ///   job has had to wait; or the refusal of a topic that was handed to another writer.
    pub async fn run_until(self, shutdown: impl Future<Output = ()>) -> Result<Followed, Fault> {
        let connection = self.connection.clone();
        run_until_refused(connection, shutdown, |shutdown| self.boxed_run(shutdown)).await
    }

    #[inline(never)]
    fn boxed_run(self, shutdown: Shutdown) -> JobFuture<Followed> {
        Box::pin(async move {
            let shutdown = shutdown.shared();
            let tables = self
                .tables
                .into_iter()
                .map(|start| start.follow(&self.shared, &shutdown));
            tokio::select! {
                tables = try_join_all(tables) => Ok(Followed::of_tables(tables?)),
                never = self.shared.watch_commits(), if self.shared.tables > 1 => match never {},
            }
        })
    }
}

impl TableStart {
    /// Follows the table until the shutdown. Returns its result, and its name if it is one of several.
    fn follow(
        self,
        shared: &Arc<SharedResources>,
        shutdown: &Shared<Shutdown>,
    ) -> JobFuture<(Option<String>, Followed)> {
        let (job, name) = match &self {
            Self::Open(rounds) => (&rounds.job, None),
            Self::Planned(plan) => (&plan.job, Some(plan.table.clone())),
        };
        let topic = job.connection.topic_name();
        let scope = name.is_some().then(|| TopicScope::new(topic));
        let mut table = SupervisedTable {
            status: FollowerStatus::new(topic),
            start: self,
            shared: Arc::clone(shared),
            shutdown: shutdown.clone(),
            failures: 0,
            refusals: 0,
            repetition: RepeatPause::new(),
        };

        let shutdown = shutdown.clone();
        let following = Box::pin(async move {
            // The age also grows while the table cannot be opened.
            tokio::select! {
                never = table.status.show_age() => match never {},
                ended = supervise(&mut table, LONGEST_FAILURE_PAUSE, shutdown) => ended?,
            }
            Ok((name, table.status.followed))
        });
        match scope {
            Some(scope) => in_task(scope.around(following)),
            None => following,
        }
    }
}

#[async_trait]
impl TableJob for SupervisedTable {
    async fn run(&mut self) -> Result<(), Fault> {
        let rounds = match &mut self.start {
            TableStart::Open(rounds) => rounds,
            TableStart::Planned(plan) => &mut tokio::select! {
                biased;
                () = self.shutdown.clone() => return Ok(()),
                opened = open_planned(plan, &self.shared) => opened?,
            },
        };
        rounds.has_given_up = self.failures > 0;
        std::mem::swap(&mut rounds.status, &mut self.status);
        let ended = Box::pin(rounds.run(self.shutdown.clone())).await;
        std::mem::swap(&mut rounds.status, &mut self.status);
        ended
    }

    async fn fail(&mut self, fault: &Fault, run_time: Duration) -> Option<u32> {
        self.status.followed.complete = false;
        self.refusals = usize::from(fault.kind != FaultKind::Unavailable);
        let shared = &self.shared;
        let others = shared
            .refused_tables
            .fetch_add(self.refusals, Ordering::Relaxed);
        if others + self.refusals == shared.tables || shared.session.is_refused() {
            return None;
        }

        tracing::warn!(
            cause = fault.one_line(),
            "the table has failed; the others go on"
        );
        self.repetition.add(run_time);
        self.failures += 1;
        Some(self.failures)
    }

    async fn prepare_restart(&mut self) {
        self.repetition.wait().await;
        self.shared
            .refused_tables
            .fetch_sub(self.refusals, Ordering::Relaxed);
    }
}

/// Finds the table of a plan, and opens its topic.
async fn open_planned(
    plan: &TablePlan,
    shared: &Arc<SharedResources>,
) -> Result<Box<TableRounds>, Fault> {
    let _permit = shared.permits(0).acquire_owned().await;
    let mut job = plan.job.without_own_input();
    job.check_followable()?;
    let input = plan.input.clone();
    let id_rule = job.settings.id_rule.clone();
    let session = Arc::clone(&shared.session);
    let finding = blocking(move || FollowedTable::find(&input, &session, id_rule));
    let table = finding.await.map_err(about_tables)?;
    job.table_name = Some(table.qualified_name().to_owned());
    Box::pin(TableRounds::open(job, table, Arc::clone(shared))).await
}

impl fmt::Debug for TableFollower {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TableFollower")
            .field("connection", &self.connection)
            .finish_non_exhaustive()
    }
}
