//! Job that follows several tables. Each has its own rounds, and is opened again after whatever would end a single one.

use std::{
    convert::Infallible,
    fmt,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};

use futures_util::{
    FutureExt as _,
    future::{Shared, join, try_join_all},
};
use geoclaim_common::{
    Fault, FaultKind,
    clock::Stopwatch,
    task::{blocking, in_task},
    telemetry::TopicScope,
};
use geoclaim_producer::plumbing::{FollowedTable, TableSession};
use geoclaim_shard::{
    Connection,
    plumbing::{Shutdown, run_until_refused},
};

use super::{Followed, FollowerShare, FollowerStatus, RepeatPause, TableFollower, failure_pause};
use crate::{
    JobFuture,
    publish::tables::{PublishTablesJob, TablePlan, about_tables},
};

/// Job that keeps the topics of several tables equal to them. Made by [`PublishTablesJob::follow`].
#[must_use = "a job does nothing until `run_until` is called"]
pub struct TablesFollower {
    connection: Connection,
    plans: Vec<TablePlan>,
    database: Arc<FollowedDatabase>,
}

struct FollowedDatabase {
    session: Arc<TableSession>,
    share: Arc<FollowerShare>,
    /// Number of the tables that wait after an error which is no outage.
    refused_tables: AtomicUsize,
}

impl PublishTablesJob {
    /// Opens a job that [follows](crate::PublishJob::follow) all tables, with at most four connections to their
    /// database. A table that is missing, locked or failing delays no other, and is tried again.
    ///
    /// # Errors
    /// [`FaultKind::Configuration`] if the options do not fit, and the errors of the database, the brokers and the store.
    pub async fn follow(self, interval: Duration) -> Result<TablesFollower, Fault> {
        self.boxed_follow(interval).await
    }

    #[inline(never)]
    fn boxed_follow(self, interval: Duration) -> JobFuture<TablesFollower> {
        Box::pin(async move {
            let (connection, plans) = self.plans()?;
            let TablePlan { job, input, .. } = &plans[0];
            let settings = job.followable_settings()?;
            let input = input.clone();
            let tables = plans.len();
            let session = blocking(move || TableSession::open(&input, tables)).await?;
            // Otherwise a wrong address would look like an outage of each table.
            connection
                .place()
                .has_topic(job.connection.topic_name())
                .await?;
            connection.writable_store().await?;

            let database = Arc::new(FollowedDatabase {
                session,
                share: FollowerShare::new(tables, interval, &settings, job.order),
                refused_tables: AtomicUsize::new(0),
            });
            Ok(TablesFollower {
                connection,
                plans,
                database,
            })
        })
    }
}

impl TablesFollower {
    /// Runs the rounds of each table, as [`TableFollower::run_until`] does, until `shutdown` completes.
    ///
    /// # Errors
    /// - The error of a table that would end its own follower, if all tables have one.
    /// - The refusal of brokers, or of a database, that have accepted no login for five minutes.
    pub async fn run_until(self, shutdown: impl Future<Output = ()>) -> Result<Followed, Fault> {
        let connection = self.connection.clone();
        run_until_refused(connection, shutdown, |shutdown| self.boxed_run(shutdown)).await
    }

    #[inline(never)]
    fn boxed_run(self, shutdown: Shutdown) -> JobFuture<Followed> {
        Box::pin(async move {
            let shutdown = shutdown.shared();
            let tables = self.plans.into_iter().map(|plan| {
                let scope = TopicScope::new(plan.job.connection.topic_name());
                let following = Arc::clone(&self.database).follow(plan, shutdown.clone());
                in_task(scope.around(following))
            });
            tokio::select! {
                tables = try_join_all(tables) => Ok(Followed::of_tables(tables?)),
                never = self.database.watch_commits() => match never {},
            }
        })
    }
}

impl FollowedDatabase {
    /// Asks for all tables whether anything has committed, unless none has its turn.
    async fn watch_commits(&self) -> Infallible {
        let commits = &self.share.commits;
        loop {
            tokio::time::sleep(self.share.interval).await;
            if self.share.tables > 1 && !commits.is_closed() {
                let session = Arc::clone(&self.session);
                // The rounds report a failure.
                let answer = blocking(move || session.commits()).await.ok();
                commits.send_if_modified(|last| std::mem::replace(last, answer) != *last);
            }
        }
    }

    /// Follows one table until the shutdown. Returns its name and its result.
    fn follow(
        self: Arc<Self>,
        plan: TablePlan,
        shutdown: Shared<Shutdown>,
    ) -> JobFuture<(String, Followed)> {
        Box::pin(async move {
            // The age also grows while the table cannot be opened.
            let mut status = FollowerStatus::new(plan.job.connection.topic_name());
            tokio::select! {
                never = status.show_age() => match never {},
                ended = self.keep_following(&plan, &mut status, shutdown) => ended?,
            }
            Ok((plan.table, status.followed))
        })
    }

    async fn keep_following(
        &self,
        plan: &TablePlan,
        status: &mut FollowerStatus,
        shutdown: Shared<Shutdown>,
    ) -> Result<(), Fault> {
        for failures in 0.. {
            let started = Stopwatch::start();
            let following = self.follow_once(plan, status, failures > 0, &shutdown);
            let Err(fault) = following.await else {
                break;
            };
            status.followed.complete = false;
            let refusals = usize::from(fault.kind != FaultKind::Unavailable);
            let refused = self.refused_tables.fetch_add(refusals, Ordering::Relaxed) + refusals;
            if refused == self.share.tables || self.session.is_refused() {
                return Err(fault);
            }
            tracing::warn!(
                cause = fault.one_line(),
                "the table has failed; the others go on"
            );

            // An attempt can have listed the whole table, and have read the whole state.
            let mut repetition = RepeatPause::new();
            repetition.add(started.elapsed());
            let pause = join(
                tokio::time::sleep(failure_pause(failures)),
                repetition.wait(),
            );
            tokio::select! {
                _ = pause => {}
                () = shutdown.clone() => break,
            }
            self.refused_tables.fetch_sub(refusals, Ordering::Relaxed);
        }
        Ok(())
    }

    /// Opens a table, and runs its rounds until the shutdown, or until an error ends them.
    async fn follow_once(
        &self,
        plan: &TablePlan,
        status: &mut FollowerStatus,
        has_failed: bool,
        shutdown: &Shared<Shutdown>,
    ) -> Result<(), Fault> {
        let mut follower = tokio::select! {
            biased;
            () = shutdown.clone() => return Ok(()),
            opened = self.open(plan) => opened?,
        };
        follower.has_given_up = has_failed;
        std::mem::swap(&mut follower.status, status);
        let ended = Box::pin(follower.run(shutdown.clone())).await;
        *status = follower.status;
        ended
    }

    async fn open(&self, plan: &TablePlan) -> Result<TableFollower, Fault> {
        let _permit = self.share.permits(0).acquire_owned().await;
        let mut job = plan.job.without_own_input();
        let settings = job.followable_settings()?;
        let input = plan.input.clone();
        let id_rule = settings.id_rule.clone();
        let session = Arc::clone(&self.session);
        let finding = blocking(move || FollowedTable::find(&input, &session, id_rule));
        let table = finding.await.map_err(about_tables)?;
        job.table_name = Some(table.qualified_name().to_owned());
        Box::pin(TableFollower::open(
            job,
            settings,
            table,
            Arc::clone(&self.share),
        ))
        .await
    }
}

impl fmt::Debug for TablesFollower {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TablesFollower")
            .field("connection", &self.connection)
            .finish_non_exhaustive()
    }
}
