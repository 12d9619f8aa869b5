//! The transaction of a pull, and its locks.

use std::time::Duration;

use geoclaim_common::{
    Fault, FaultKind,
    clock::Stopwatch,
    plumbing::{PREFER_LZ4, unshared},
    postgres::{Database, fault_of, has_code},
};
use tokio_postgres::{Client, Row, error::SqlState, types::ToSql};

use crate::{PostgisServer, TableChange};

const ISOLATION: &str = "READ COMMITTED";

/// Longest wait for a connection that has been idle. A firewall can have dropped it silently.
const RESUME_TIMEOUT: Duration = Duration::from_secs(5);

/// Values are sent as text, with their times in UTC. A writer that holds a row for long ends the pull, and so
/// does a policy that could hide a row. The last setting tells the triggers that the rows are no manual edits.
const SETTINGS: &str =
    "SET LOCAL timezone = 'UTC'; SET LOCAL extra_float_digits = 3; SET LOCAL jit = off; SET LOCAL row_security = off;
  SET LOCAL lock_timeout = '10min'; SET LOCAL synchronous_commit = on; SET LOCAL geoclaim.pull = 'on'";

/// One attempt to lock tables. Autovacuum gives way after one second.
const ATTEMPT: &str = "SAVEPOINT geoclaim_lock; SET LOCAL lock_timeout = '1200ms'";

/// Ends of an attempt that another session has caused. A reader can lock several tables in another order.
const BLOCKED: [SqlState; 2] = [
    SqlState::LOCK_NOT_AVAILABLE,
    SqlState::T_R_DEADLOCK_DETECTED,
];

/// Time between two attempts, in which readers can begin.
const RETRY_DELAY: Duration = Duration::from_secs(1);

/// Time after which the attempts end.
const LOCK_TIMEOUT: Duration = Duration::from_secs(600);

/// Other sessions that have locked one of the tables.
const HOLDERS: &str = "SELECT string_agg(DISTINCT concat('the session ', pid, ' of ' || usename, ' (' || nullif(application_name, '') || ')'), ', ')
  FROM pg_locks LEFT JOIN pg_stat_activity USING (pid)
  WHERE granted AND pid <> pg_backend_pid() AND relation = ANY (ARRAY(SELECT to_regclass(unnest($1::text[]))))
    AND database = (SELECT oid FROM pg_database WHERE datname = current_database())";

/// Converts an error. One that is no outage is a refusal of the database, and no wrong setting.
pub(super) fn pg_fault(error: tokio_postgres::Error) -> Fault {
    match fault_of(error) {
        fault if fault.kind == FaultKind::Unavailable => fault,
        fault => fault.with_kind(FaultKind::Rejected),
    }
}

/// Connection with one open transaction. Without a commit, it changes nothing.
pub(super) struct Session(pub(super) Client);

impl Session {
    /// Begins a transaction, after which the connection ends.
    pub(super) async fn begin(server: &PostgisServer) -> Result<Self, Fault> {
        let idle = server.idle.lock().await.take();
        let session = Self::resume(idle, &server.url).await?;
        // A role that may not read `pg_settings` keeps the default.
        let _refusal = session.in_savepoint(session.run(PREFER_LZ4)).await?;
        Ok(session)
    }

    /// Runs a transaction that only reads, and keeps the connection. Other readers wait for it.
    pub(super) async fn read<T>(
        server: &PostgisServer,
        work: impl AsyncFnOnce(&Self) -> Result<T, Fault>,
    ) -> Result<T, Fault> {
        let mut idle = server.idle.lock().await;
        let session = Self::resume(idle.take(), &server.url).await?;
        let result = work(&session).await?;
        session.run("ROLLBACK").await?;
        *idle = Some(session.0);
        Ok(result)
    }

    /// Begins a transaction on a connection that still works, or else on a new one.
    async fn resume(idle: Option<Client>, url: &str) -> Result<Self, Fault> {
        if let Some(client) = idle {
            let beginning = Database::beginning(ISOLATION, SETTINGS);
            let begun =
                tokio::time::timeout(RESUME_TIMEOUT, client.batch_execute(&beginning)).await;
            if matches!(begun, Ok(Ok(()))) {
                return Ok(Self(client));
            }
        }
        let database = Database::parse(url)?;
        Ok(Self(database.begin(ISOLATION, SETTINGS).await?))
    }

    pub(super) async fn commit(self) -> Result<(), Fault> {
        self.run("COMMIT").await
    }

    /// Ends a transaction that has only read, so that a pooler can keep its connection.
    pub(super) async fn rollback<T>(self, result: T) -> Result<T, Fault> {
        self.run("ROLLBACK").await.map(|()| result)
    }

    pub(super) async fn run(&self, sql: &str) -> Result<(), Fault> {
        self.0.batch_execute(sql).await.map_err(pg_fault)
    }

    pub(super) async fn query(
        &self,
        sql: &str,
        values: &[&(dyn ToSql + Sync)],
    ) -> Result<Vec<Row>, Fault> {
        self.0.query(&unshared(sql), values).await.map_err(pg_fault)
    }

    pub(super) async fn has_row(
        &self,
        sql: &str,
        values: &[&(dyn ToSql + Sync)],
    ) -> Result<bool, Fault> {
        Ok(!self.query(sql, values).await?.is_empty())
    }

    /// Returns the first column of a result, without the nulls that the catalog has for what is dropped meanwhile.
    pub(super) async fn texts(
        &self,
        sql: &str,
        values: &[&(dyn ToSql + Sync)],
    ) -> Result<Vec<String>, Fault> {
        let rows = self.query(sql, values).await?;
        Ok(rows.iter().filter_map(|row| row.get(0)).collect())
    }

    /// Runs some work, and undoes it if the server refuses. The inner error is that refusal, after
    /// which the transaction continues.
    pub(super) async fn in_savepoint<T>(
        &self,
        work: impl Future<Output = Result<T, Fault>>,
    ) -> Result<Result<T, Fault>, Fault> {
        self.run("SAVEPOINT geoclaim_trial").await?;
        let result = work.await;
        let end = match &result {
            Ok(_) => "RELEASE geoclaim_trial",
            // An outage becomes the outer error, but a lock timeout counts as a refusal.
            Err(fault)
                if fault.kind == FaultKind::Unavailable
                    && !has_code(fault, &SqlState::LOCK_NOT_AVAILABLE) =>
            {
                return result.map(Ok);
            }
            Err(_) => "ROLLBACK TO geoclaim_trial; RELEASE geoclaim_trial",
        };
        self.run(end).await?;
        Ok(result)
    }

    /// Runs `work` like [`Self::in_savepoint`], but waits at most five seconds for a lock.
    pub(super) async fn try_briefly(
        &self,
        work: impl Future<Output = Result<(), Fault>>,
    ) -> Result<Result<(), Fault>, Fault> {
        self.in_savepoint(async {
            self.run("SET LOCAL lock_timeout = '5s'").await?;
            work.await?;
            self.run("SET LOCAL lock_timeout = '10min'").await
        })
        .await
    }

    /// Runs work on a table from a listing. Returns `None` if another session has dropped it since.
    pub(super) async fn unless_dropped<T>(
        &self,
        work: impl Future<Output = Result<T, Fault>>,
    ) -> Result<Option<T>, Fault> {
        let absences = [SqlState::UNDEFINED_TABLE, SqlState::INVALID_SCHEMA_NAME];
        match self.in_savepoint(work).await? {
            Err(fault) if absences.iter().any(|code| has_code(&fault, code)) => Ok(None),
            result => result.map(Some),
        }
    }

    /// Returns whether the server runs a query without an error. The transaction goes on in any case.
    pub(super) async fn accepts(&self, sql: &str) -> Result<bool, Fault> {
        Ok(self.in_savepoint(self.run(sql)).await?.is_ok())
    }

    /// Locks tables for a change of their definitions. New readers queue behind a request for that lock, so
    /// each request is short.
    pub(super) async fn lock(
        &self,
        tables: &[String],
        change: &TableChange<'_>,
    ) -> Result<(), Fault> {
        let names = tables.join(", ");
        let attempt = format!(
            "{ATTEMPT}; LOCK {names}; RELEASE geoclaim_lock; SET LOCAL lock_timeout = '10min'"
        );

        let started = Stopwatch::start();
        loop {
            match self.run(&attempt).await {
                Err(fault) if BLOCKED.iter().any(|code| has_code(&fault, code)) => {}
                result => return result,
            }
            // A transaction caches its view of other sessions, and the next query needs a fresh
            // one.
            self.run(
                "ROLLBACK TO geoclaim_lock; RELEASE geoclaim_lock; SELECT pg_stat_clear_snapshot()",
            )
            .await?;

            let holders = self
                .query(HOLDERS, &[&tables])
                .await?
                .first()
                .and_then(|row| row.get::<_, Option<String>>(0))
                .unwrap_or_else(|| "another session".to_owned());
            if started.elapsed() > LOCK_TIMEOUT {
                return Err(Fault::unavailable(message!(
                    "cannot change the table {names}: {holders} has used it for ten minutes; hint: end that transaction, and pull again"
                )));
            }
            (change.on_wait)(&holders)?;
            tokio::time::sleep(RETRY_DELAY).await;
        }
    }
}
