//! The transactions in which a source reads its database: one for each step, or one for several tables.

use std::{
    io,
    pin::pin,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use geoclaim_common::{
    Fault,
    postgres::{ConnectionTraffic, Database, fault_of},
};
use tokio::runtime::{Builder, Runtime};
use tokio_postgres::Client;

const MODE: &str = "REPEATABLE READ READ ONLY";

/// The server writes values in the same way whatever its settings are.
const SETTINGS: &str =
    "SET LOCAL TimeZone = 'UTC'; SET LOCAL DateStyle = 'ISO'; SET LOCAL IntervalStyle = 'iso_8601';
  SET LOCAL extra_float_digits = 3; SET LOCAL bytea_output = 'hex'; SET LOCAL row_security = on";

/// The locked relations that were created, truncated or rewritten after the snapshot. These would look empty.
const REPLACED: &str = "SELECT FROM pg_locks LEFT JOIN pg_class ON pg_class.oid = relation
  WHERE pid = pg_backend_pid() AND locktype = 'relation'
    AND (pg_class.oid IS NULL OR (relkind IN ('r', 'm') AND relfilenode NOT IN (0, pg_relation_filenode(relation))))";

/// Number of times that a transaction for several tables begins, while another session replaces them.
const ATTEMPTS: usize = 10;

/// Time between two polls of the traffic of a connection.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// A read-only transaction, with the runtime of its connection. Another one can follow it there.
pub(super) struct OpenTransaction {
    client: Client,
    runtime: DedicatedRuntime,
    traffic: ConnectionTraffic,
    /// Time without traffic after which a step fails.
    timeout: Option<Duration>,
    is_abandoned: AtomicBool,
}

/// A runtime that any thread can use and drop, also one of another runtime.
struct DedicatedRuntime(Option<Runtime>);

/// Whether each step has its own transaction, or all steps share one.
#[derive(Clone)]
pub(super) enum DatabaseAccess {
    Separate(Arc<Database>),
    Shared(Arc<OpenTransaction>),
}

impl DedicatedRuntime {
    fn new() -> Result<Self, Fault> {
        let runtime = Builder::new_current_thread()
            .enable_all()
            .build()
            .map_err(|error| Fault::unavailable(error.to_string()))?;
        Ok(Self(Some(runtime)))
    }

    fn run<T: Send>(
        &self,
        work: impl AsyncFnOnce() -> Result<T, Fault> + Send,
    ) -> Result<T, Fault> {
        let runtime = self
            .0
            .as_ref()
            .ok_or_else(|| Fault::unavailable("the connection has ended"))?;
        let joined = std::thread::scope(|scope| scope.spawn(|| runtime.block_on(work())).join());
        joined.unwrap_or_else(|panic| std::panic::resume_unwind(panic))
    }
}

impl Drop for DedicatedRuntime {
    fn drop(&mut self) {
        if let Some(runtime) = self.0.take() {
            runtime.shutdown_background();
        }
    }
}

impl OpenTransaction {
    fn begin(database: &Database, timeout: Option<Duration>) -> Result<Self, Fault> {
        let runtime = DedicatedRuntime::new()?;
        let (database, traffic) = database.with_traffic();
        // Connecting has its own time limits, for each of several servers.
        let beginning = async || database.begin(MODE, SETTINGS).await;
        Ok(Self {
            client: runtime.run(beginning)?,
            runtime,
            traffic,
            timeout,
            is_abandoned: AtomicBool::new(false),
        })
    }

    /// Connects, for [`Self::begin_locked`]. With a `timeout`, a step fails if the server is silent for so long.
    pub(super) fn connect(
        database: &Database,
        timeout: Option<Duration>,
    ) -> Result<Arc<Self>, Fault> {
        let transaction = Self::begin(database, timeout)?;
        transaction.end()?;
        Ok(Arc::new(transaction))
    }

    /// Begins the next transaction for some relations, which are named as in SQL. Until it ends, none of them
    /// can be truncated or altered. `limits` has further statements with `SET LOCAL`.
    pub(super) fn begin_locked(
        self: &Arc<Self>,
        relations: &[&str],
        limits: &str,
    ) -> Result<DatabaseAccess, Fault> {
        // Selecting no rows still locks each relation until the transaction ends.
        let locks: String = relations
            .iter()
            .map(|relation| format!("SELECT FROM {relation} LIMIT 0;"))
            .collect();
        let beginning = format!("{}; {limits}; {locks}", Database::beginning(MODE, SETTINGS));
        for _ in 0..ATTEMPTS {
            // A relation that was replaced between the snapshot and its lock would look empty, so
            // the transaction begins again.
            let replaced = self.run(async |client| {
                client.batch_execute(&beginning).await.map_err(fault_of)?;
                client.query_typed(REPLACED, &[]).await.map_err(fault_of)
            });
            if replaced?.is_empty() {
                return Ok(DatabaseAccess::Shared(Arc::clone(self)));
            }
            self.end()?;
        }
        Err(Fault::unavailable(message!(
            "another session keeps replacing its tables; hint: try again"
        )))
    }

    /// Ends the transaction, and keeps the connection.
    pub(super) fn end(&self) -> Result<(), Fault> {
        if self.is_abandoned.load(Ordering::Relaxed) {
            return Err(Fault::unavailable("the connection has ended"));
        }
        self.run(async |client| client.batch_execute("ROLLBACK").await.map_err(fault_of))
    }

    /// Lets [`Self::end`] fail, instead of waiting for the rest of a result that nobody reads.
    pub(super) fn abandon(&self) {
        self.is_abandoned.store(true, Ordering::Relaxed);
    }

    pub(super) fn run<T: Send>(
        &self,
        work: impl AsyncFnOnce(&Client) -> Result<T, Fault> + Send,
    ) -> Result<T, Fault> {
        self.run_within(self.timeout, work)
    }

    /// Runs a step with another timeout than that of the connection.
    pub(super) fn run_within<T: Send>(
        &self,
        timeout: Option<Duration>,
        work: impl AsyncFnOnce(&Client) -> Result<T, Fault> + Send,
    ) -> Result<T, Fault> {
        self.runtime
            .run(async || watch(work(&self.client), &self.traffic, timeout).await)
    }
}

/// Runs `work`, unless its connection has no traffic for the `timeout`. A large row on a slow line can take
/// any time.
async fn watch<T>(
    work: impl Future<Output = Result<T, Fault>>,
    traffic: &ConnectionTraffic,
    timeout: Option<Duration>,
) -> Result<T, Fault> {
    let Some(timeout) = timeout else {
        return work.await;
    };
    let mut work = pin!(work);
    let mut silence = Duration::ZERO;
    while silence < timeout {
        if let Ok(result) = tokio::time::timeout(POLL_INTERVAL, &mut work).await {
            return result;
        }
        silence += POLL_INTERVAL;
        if traffic.take() {
            silence = Duration::ZERO;
        }
    }
    Err(Fault::unavailable(message!(
        "the database has sent nothing for {} s; hint: check the server and the network",
        timeout.as_secs()
    )))
}

impl DatabaseAccess {
    /// Connects, and begins [one transaction](OpenTransaction::begin_locked) for some relations.
    pub(super) fn begin_shared(database: &Database, relations: &[&str]) -> Result<Self, Fault> {
        OpenTransaction::connect(database, None)?.begin_locked(relations, "")
    }

    /// Runs `work` in its own transaction, or in a savepoint of the shared one. That is rolled back
    /// afterwards, which undoes its settings and any statement that has failed within it.
    pub(super) fn run<T: Send>(
        &self,
        work: impl AsyncFnOnce(&Client) -> Result<T, Fault> + Send,
    ) -> Result<T, Fault> {
        match self {
            Self::Separate(database) => OpenTransaction::begin(database, None)?.run(work),
            Self::Shared(transaction) => transaction.run(async move |client| {
                client
                    .batch_execute("SAVEPOINT step")
                    .await
                    .map_err(fault_of)?;
                let result = work(client).await?;
                client
                    .batch_execute("ROLLBACK TO step; RELEASE step")
                    .await
                    .map_err(fault_of)?;
                Ok(result)
            }),
        }
    }
}

/// Number of rows in succession whose errors end the reading of a table. The cause is then hardly in their values.
pub(super) const FAILING_ROWS: usize = 100;

/// As for `pg_dump`, a query then fails if a policy could hide rows.
pub(super) const WITHOUT_POLICIES: &str = "SET LOCAL row_security = off";

pub(super) fn io_error(fault: Fault) -> io::Error {
    io::Error::other(fault.message)
}
