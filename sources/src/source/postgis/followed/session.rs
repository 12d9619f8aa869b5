//! The transactions of a follower, and what it knows about the server behind its connections.

use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use geoclaim_common::{
    Fault,
    postgres::{Database, fault_of},
};
use tokio_postgres::{Client, SimpleQueryMessage, SimpleQueryRow};

use super::{
    super::access::OpenTransaction,
    FollowSetback,
    pool::{ReaderPool, TakenReader},
};

/// A transaction holds the lock of the table while it waits for that of an index or a partition. It gives up well
/// before `deadlock_timeout`, so that no migration fails. The tables of a follower divide this time, in
/// milliseconds, so that locked ones cannot occupy its connections.
const LOCK_WAIT_MS: usize = 200;

/// The server ends a transaction if its client stands still or is cut off; Windows lacks the setting for the latter.
/// The JIT compiler would take longer than the statements.
const LIMITS: &str = "SET LOCAL idle_in_transaction_session_timeout = '30s';
  SET LOCAL jit = off; SELECT set_config('tcp_user_timeout', '30s', true) WHERE version() !~* 'visual c|msvc|mingw|windows'";

/// A standby refuses the level SERIALIZABLE, which can be the default.
const BEGIN: &str = "BEGIN ISOLATION LEVEL READ COMMITTED";

/// The members of [`ServerState`]. A late commit can leave the snapshot of a standby as it was, but not its position.
/// The server sends the names of the columns each time, so they are short.
const SERVER_STATE: &str = "SELECT extract(epoch FROM pg_postmaster_start_time()) a, standby b, position c,
    CASE WHEN standby THEN position ELSE hashtextextended(txid_current_snapshot()::text, 0) END d
  FROM pg_is_in_recovery() standby,
    pg_wal_lsn_diff(CASE WHEN standby THEN pg_last_wal_replay_lsn() ELSE pg_current_wal_insert_lsn() END, '0/0') position";

/// What a server says about itself.
pub(super) struct ServerState {
    /// Time of its start. Transaction ids can repeat on another server, and after a restore.
    pub(super) id: String,
    is_standby: bool,
    /// Offset in the write-ahead log up to which it has written or replayed.
    position: u64,
    /// A value that changes with each commit.
    pub(super) commits: String,
}

/// Runs some statements in one message, and reads the first row that they return.
fn first_row<T>(
    connection: &OpenTransaction,
    statements: &str,
    read: impl Fn(&SimpleQueryRow) -> Option<T>,
) -> Result<T, Fault> {
    let messages =
        connection.run(async |client| client.simple_query(statements).await.map_err(fault_of))?;
    let row = messages.iter().find_map(|message| match message {
        SimpleQueryMessage::Row(row) => read(row),
        _ => None,
    });
    row.ok_or_else(|| Fault::unavailable("the server has left out a value of its answer"))
}

impl ServerState {
    /// Reads a row of [`SERVER_STATE`].
    fn of(row: &SimpleQueryRow) -> Option<Self> {
        Some(Self {
            id: row.get(0)?.to_owned(),
            is_standby: row.get(1)? == "t",
            position: row.get(2)?.parse().ok()?,
            commits: row.get(3)?.to_owned(),
        })
    }
}

/// The way of a follower to its database, for one table or for several.
pub struct TableSession {
    pub(super) pool: ReaderPool,
    /// The statement that limits the wait for a lock.
    lock_limit: String,
    /// Position of the server in the last transaction. It outlasts the connections and the lists of rows.
    position: AtomicU64,
}

impl TableSession {
    pub(super) fn new(database: &Arc<Database>, tables: usize) -> Arc<Self> {
        Arc::new(Self {
            pool: ReaderPool::new(database),
            lock_limit: format!("SET LOCAL lock_timeout = {}", LOCK_WAIT_MS.div_ceil(tables)),
            position: AtomicU64::new(0),
        })
    }

    pub(super) fn database(&self) -> Arc<Database> {
        Arc::clone(&self.pool.database)
    }

    /// Returns whether each connection for five minutes has failed at the password or at a certificate.
    pub fn is_refused(&self) -> bool {
        self.pool.is_refused()
    }

    /// Returns a connection to a server that has all that the follower has seen. Blocks.
    pub(super) fn take(&self) -> Result<(TakenReader<'_>, ServerState), Fault> {
        let statements = format!("{BEGIN}; {SERVER_STATE}; END");
        self.pool
            .take(|connection| self.server_state(connection, &statements))
    }

    /// Returns a value that changes with each commit, and with the server. Blocks.
    ///
    /// # Errors
    /// Returns an error if the database does not answer.
    pub fn commits(&self) -> Result<[String; 2], Fault> {
        let (connection, server) = self.take()?;
        connection.keep();
        Ok([server.id, server.commits])
    }

    /// Runs queries that lock no table. Blocks.
    pub(super) fn query<T: Send>(
        &self,
        work: impl AsyncFnOnce(&Client) -> Result<T, Fault> + Send,
    ) -> Result<T, Fault> {
        let (connection, _) = self.take()?;
        let access = connection.begin_locked(&[], LIMITS)?;
        let result = access.run(work);
        connection.end()?;
        connection.keep();
        result
    }

    /// Returns the value of an aggregate over a table, and the time that the server has taken. Sends one message,
    /// and checks neither the server nor the shape. Blocks.
    pub(super) fn probe(
        &self,
        connection: TakenReader<'_>,
        quoted_name: &str,
        aggregate: &str,
    ) -> Result<(i64, Duration), FollowSetback> {
        let statements = format!(
            "{BEGIN}; {}; SELECT coalesce({aggregate}, 0) a, date_part('epoch', clock_timestamp() - statement_timestamp()) b
              FROM {quoted_name}; END",
            self.lock_limit
        );
        let result = first_row(&connection, &statements, |row| {
            let time = Duration::try_from_secs_f64(row.get(1)?.parse().ok()?);
            Some((row.get(0)?.parse().ok()?, time.unwrap_or_default()))
        });
        let result = result.map_err(FollowSetback::from);
        if result.is_ok()
            || (matches!(result, Err(FollowSetback::Locked)) && connection.end().is_ok())
        {
            connection.keep();
        }
        result
    }

    /// Runs `work` in a transaction that has locked a table on the server with this id. Blocks.
    pub(super) fn in_transaction<T>(
        &self,
        connection: TakenReader<'_>,
        quoted_name: &str,
        server_id: &str,
        work: impl FnOnce(&Arc<OpenTransaction>) -> Result<T, FollowSetback>,
    ) -> Result<T, FollowSetback> {
        let result = self
            .begin(&connection, quoted_name, server_id)
            .and_then(|()| work(&connection));

        // The server may have ended the session while its last rows were on their way. They count all the same.
        if matches!(result, Ok(_) | Err(FollowSetback::Locked)) && connection.end().is_ok() {
            connection.keep();
        }
        result
    }

    fn begin(
        &self,
        connection: &Arc<OpenTransaction>,
        quoted_name: &str,
        server_id: &str,
    ) -> Result<(), FollowSetback> {
        connection.begin_locked(&[quoted_name], &format!("{}; {LIMITS}", self.lock_limit))?;
        // A pooler can give each transaction to another server.
        let server = self.server_state(connection, SERVER_STATE)?;
        if server.id != server_id {
            return Err(FollowSetback::OtherServer);
        }
        self.position.store(server.position, Ordering::Relaxed);
        Ok(())
    }

    /// Runs statements that have [`SERVER_STATE`] as their only query. Refuses a standby that would undo published
    /// edits. A primary is always believed, so a failover works.
    fn server_state(
        &self,
        connection: &OpenTransaction,
        statements: &str,
    ) -> Result<ServerState, Fault> {
        // First, because the round of another table can go further meanwhile.
        let last_position = self.position.load(Ordering::Relaxed);
        let server = first_row(connection, statements, ServerState::of)?;
        if server.is_standby && server.position < last_position {
            return Err(Fault::unavailable(message!(
                "the server is a standby that is behind the last round; hint: let it catch up, or connect with target_session_attrs=primary; after a restore, restart the job"
            )));
        }
        Ok(server)
    }
}
