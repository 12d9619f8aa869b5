//! Runs the work of one layer on the connections of its pool, one piece at a time.
//!
//! On a shared connection, work does not wait for a lock. It frees the connection, and begins again
//! after a pause. To its caller, that looks like the wait on a connection of its own.

use std::sync::Arc;

use geoclaim_common::{
    Fault, FaultKind,
    fault::{RetrySettings, pause},
    plumbing::TransactionClient,
    telemetry,
};
use tokio::sync::{Mutex, OwnedMutexGuard};
use tokio_postgres::{Error, error::SqlState};

use super::{
    pool::{PoolConnectionId, PoolWork, PostgisPool, TakenClient},
    reading,
    statements::{PreparedConnection, PreparedStatements},
};
use crate::{
    postgres::{fault_of, has_code},
    sink::tables::LayerTables,
};

/// Limits the wait of one repeated attempt at a time. Autovacuum gives way after a second, and the
/// batches of other members would never leave a gap for a short wait.
const LONG_LOCK_WAIT: &str = "SET LOCAL lock_timeout = '1200ms'";

/// Number of failures after which the pause stays at about three seconds, and the log names the layer.
const LAST_DOUBLING: u32 = 6;

/// The way of one layer to its database.
#[derive(Debug)]
pub(super) struct LayerAccess {
    pool: Arc<PostgisPool>,
    tables: Arc<LayerTables>,
    /// The tables with their schema, if the sink only reads. Its pool is not shared.
    pub(super) read_only: Option<LayerTables>,
    /// Held during each attempt.
    attempt_lock: Mutex<()>,
    statements: Arc<Mutex<Option<PreparedStatements>>>,
    /// The connection on which the statements are prepared.
    prepared_on: parking_lot::Mutex<Option<PoolConnectionId>>,
}

impl LayerAccess {
    pub(super) fn new(pool: Arc<PostgisPool>, tables: Arc<LayerTables>) -> Self {
        Self {
            pool,
            tables,
            read_only: None,
            attempt_lock: Mutex::default(),
            statements: Arc::default(),
            prepared_on: parking_lot::Mutex::default(),
        }
    }

    /// Runs short work like [`Self::with_client`].
    pub(super) async fn run<T, Work: Future<Output = Result<T, Error>>>(
        &self,
        work: impl Fn(TakenClient) -> Work,
    ) -> Result<T, Fault> {
        let work = &work;
        let attempt = |client, _| async move { work(client).await.map_err(fault_of) };
        self.repeat(PoolWork::Short, None, attempt).await
    }

    /// Runs `work` with any connection, as often as it meets a lock.
    pub(super) async fn with_client<T, Work: Future<Output = Result<T, Fault>>>(
        &self,
        kind: PoolWork,
        work: impl Fn(TakenClient) -> Work,
    ) -> Result<T, Fault> {
        self.repeat(kind, None, |client, _| work(client)).await
    }

    /// Runs `work` like [`Self::with_client`], with the prepared statements of the layer.
    pub(super) async fn with_statements<T, Work: Future<Output = Result<T, Fault>>>(
        &self,
        kind: PoolWork,
        work: impl Fn(PreparedConnection) -> Work,
    ) -> Result<T, Fault> {
        let work = &work;
        let attempt = |client, id| async move {
            let connection = self.prepare(client, id).await?;
            work(connection).await
        };
        let preferred = *self.prepared_on.lock();
        self.repeat(kind, preferred, attempt).await
    }

    /// Waits for the running work, and ends a connection that is not shared.
    pub(super) async fn close(&self) {
        let _guard = self.attempt_lock.lock().await;
        self.pool.close().await;
    }

    async fn repeat<T, Work: Future<Output = Result<T, Fault>>>(
        &self,
        kind: PoolWork,
        preferred: Option<PoolConnectionId>,
        attempt: impl Fn(TakenClient, PoolConnectionId) -> Work,
    ) -> Result<T, Fault> {
        let pool = &self.pool;
        let mut failures = 0;
        loop {
            // In this order, a heartbeat does not wait while a batch of its load waits for its permit.
            let permit_and_guard = (
                pool.wait_for_permit(kind).await,
                self.attempt_lock.lock().await,
            );
            let (mut client, id) = pool.take(preferred, self.connect()).await?;
            let mut waiting_permit = None;
            if failures > 0
                && let Ok(permit) = pool.waiting_permit.try_acquire()
            {
                client.lock_limit = LONG_LOCK_WAIT;
                waiting_permit = Some(permit);
            }

            let fault = match attempt(client, id).await {
                Ok(result) => return Ok(result),
                Err(fault) => fault,
            };
            if !(pool.is_shared() && has_code(&fault, &SqlState::LOCK_NOT_AVAILABLE)) {
                if self.needs_new_connection(&fault) {
                    pool.renew(id);
                }
                return Err(fault);
            }
            drop((permit_and_guard, waiting_permit));

            failures += 1;
            if failures == LAST_DOUBLING {
                let name = self.tables.name();
                let fault = Fault::unavailable(message!("another session has locked {name}"));
                telemetry::retried("use the layer", &fault, failures);
            }
            let settings = RetrySettings::default();
            tokio::time::sleep(pause(failures.min(LAST_DOUBLING), &settings)).await;
        }
    }

    /// After a failover, the old server still responds, but is read-only. Other errors of the server
    /// can be those of one layer, for which the others keep their connections.
    fn needs_new_connection(&self, fault: &Fault) -> bool {
        let is_of_connection = fault.sql_state().is_none() || reading::is_read_only(fault);
        fault.kind == FaultKind::Unavailable && (is_of_connection || !self.pool.is_shared())
    }

    async fn connect(&self) -> Result<TransactionClient, Fault> {
        let Some(tables) = &self.read_only else {
            return self.pool.connect().await;
        };
        let (client, prepared) = Box::pin(reading::connect(&self.pool.database, tables)).await?;
        *self.statements.lock().await = Some(prepared);
        Ok(client)
    }

    /// Prepares the statements on a connection, unless it has them. Only one connection does, so that
    /// the server's memory for a layer does not grow with the pool.
    async fn prepare(
        &self,
        mut client: TakenClient,
        id: PoolConnectionId,
    ) -> Result<PreparedConnection, Fault> {
        let mut statements = Arc::clone(&self.statements).lock_owned().await;
        let has_them = self.prepared_on.lock().replace(id) == Some(id) || self.read_only.is_some();
        let prepared = match statements.take() {
            Some(prepared) if has_them => prepared,
            earlier => {
                let mut prepared = PreparedStatements::new(&mut client, &self.tables).await?;
                // Otherwise, a batch would wait again for a column that the server has refused.
                if let Some(earlier) = earlier {
                    prepared.columns = prepared.columns.refusing_as(&earlier.columns);
                }
                prepared
            }
        };
        let prepared = OwnedMutexGuard::map(statements, |empty| empty.insert(prepared));
        Ok(PreparedConnection { client, prepared })
    }
}
