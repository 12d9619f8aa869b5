//! The connection of a follower, and what it knows about the server behind that.

use std::{sync::Arc, time::Duration};

use geoclaim_common::{
    Fault, FaultKind,
    clock::{Stopwatch, TEST_SPEED},
    postgres::{Database, fault_of},
};
use parking_lot::Mutex;
use tokio_postgres::{Client, SimpleQueryMessage};

use super::{super::access::OpenTransaction, FollowSetback};

/// Time without a byte from the server after which a statement is abandoned.
pub(super) const SILENCE: Duration = Duration::from_secs(30);

/// A transaction holds the lock of the table while it waits for that of an index or a partition. It gives up well
/// before `deadlock_timeout`, so that no migration fails. The server ends it if its client stands still or is cut
/// off; Windows lacks the setting for the latter. The JIT compiler would take longer than the statements.
const LIMITS: &str = "SET LOCAL lock_timeout = '200ms'; SET LOCAL idle_in_transaction_session_timeout = '30s';
  SET LOCAL jit = off; SELECT set_config('tcp_user_timeout', '30s', true) WHERE version() !~* 'visual c|msvc|mingw|windows'";

/// The members of [`ServerState`]. A late commit can leave the snapshot of a standby as it was, but not its position.
/// The server sends the names of the columns each time, so they are short.
const SERVER_STATE: &str = "SELECT extract(epoch FROM pg_postmaster_start_time()) a, standby b, position c,
    CASE WHEN standby THEN position ELSE hashtextextended(txid_current_snapshot()::text, 0) END d
  FROM pg_is_in_recovery() standby,
    pg_wal_lsn_diff(CASE WHEN standby THEN pg_last_wal_replay_lsn() ELSE pg_current_wal_insert_lsn() END, '0/0') position";

/// Time for which refused logins count as an outage.
const REFUSAL_TIME: Duration = Duration::from_secs(300);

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

impl ServerState {
    /// Runs statements that have [`SERVER_STATE`] as their only query.
    async fn read(client: &Client, statements: &str) -> Result<Self, Fault> {
        let messages = client.simple_query(statements).await.map_err(fault_of)?;
        let state = messages.iter().find_map(|message| {
            let SimpleQueryMessage::Row(row) = message else {
                return None;
            };
            Some(Self {
                id: row.get(0)?.to_owned(),
                is_standby: row.get(1)? == "t",
                position: row.get(2)?.parse().ok()?,
                commits: row.get(3)?.to_owned(),
            })
        });
        state.ok_or_else(|| Fault::unavailable("the server does not tell its position in the log"))
    }
}

/// Keeps one connection between the steps of a follower.
pub(super) struct TableSession {
    database: Arc<Database>,
    memory: Mutex<SessionMemory>,
}

#[derive(Default)]
struct SessionMemory {
    /// The connection, unless a step is using it. A step that fails or is abandoned does not give it back.
    idle: Option<Arc<OpenTransaction>>,
    /// Position of the server in the last transaction. It outlasts the connection and the list of rows.
    position: u64,
    /// Time since the first of the refused logins in a row.
    refused: Option<Stopwatch>,
}

impl TableSession {
    pub(super) fn new(database: &Arc<Database>) -> Self {
        Self {
            database: Arc::clone(database),
            memory: Mutex::default(),
        }
    }

    /// Returns a connection to a server that has all that the follower has seen. Replaces one that was closed. Blocks.
    pub(super) fn take(&self) -> Result<(Arc<OpenTransaction>, ServerState), Fault> {
        let idle = self.memory.lock().idle.take();
        if let Some(connection) = idle
            && let Ok(server) = self.ask(&connection)
        {
            return Ok((connection, server));
        }

        let connected = OpenTransaction::connect(&self.database, Some(SILENCE));
        self.note_login(connected.as_ref().err());
        let connection = connected?;
        let server = self.ask(&connection)?;
        Ok((connection, server))
    }

    /// Keeps a connection that has no transaction for the next step.
    pub(super) fn keep(&self, connection: Arc<OpenTransaction>) {
        self.memory.lock().idle = Some(connection);
    }

    /// Closes the connection. A new one has none of the CRS definitions that PostGIS caches.
    pub(super) fn close(&self) {
        self.memory.lock().idle = None;
    }

    /// Runs `work` in a transaction that has locked a table on the server with this id. Blocks.
    pub(super) fn in_transaction<T>(
        &self,
        connection: Arc<OpenTransaction>,
        quoted_name: &str,
        server_id: &str,
        work: impl FnOnce(&Arc<OpenTransaction>) -> Result<T, FollowSetback>,
    ) -> Result<T, FollowSetback> {
        let result = self
            .begin(&connection, quoted_name, server_id)
            .and_then(|()| work(&connection));

        // The server may have ended the session while its last rows were on their way. They count all the same.
        if matches!(result, Ok(_) | Err(FollowSetback::Locked)) && connection.end().is_ok() {
            self.keep(connection);
        }
        result
    }

    fn begin(
        &self,
        connection: &Arc<OpenTransaction>,
        quoted_name: &str,
        server_id: &str,
    ) -> Result<(), FollowSetback> {
        connection.begin_locked(&[quoted_name], LIMITS)?;
        // A pooler can give each transaction to another server.
        let server =
            connection.run(async |client| ServerState::read(client, SERVER_STATE).await)?;
        self.check(&server)?;
        if server.id != server_id {
            return Err(FollowSetback::OtherServer);
        }
        self.memory.lock().position = server.position;
        Ok(())
    }

    fn ask(&self, connection: &OpenTransaction) -> Result<ServerState, Fault> {
        // A standby refuses the level SERIALIZABLE, which can be the default.
        let statements = format!("BEGIN ISOLATION LEVEL READ COMMITTED; {SERVER_STATE}; END");
        let server = connection.run(async |client| ServerState::read(client, &statements).await)?;
        self.check(&server)?;
        Ok(server)
    }

    /// Refuses a standby that would undo published edits. A primary is always believed, so a failover works.
    fn check(&self, server: &ServerState) -> Result<(), Fault> {
        if server.is_standby && server.position < self.memory.lock().position {
            return Err(Fault::unavailable(
                "the server is a standby that is behind the last round; hint: let it catch up, or connect with target_session_attrs=primary; after a restore, restart the job",
            ));
        }
        Ok(())
    }

    fn note_login(&self, failure: Option<&Fault>) {
        // The class 28 is that of logins, and a refused certificate has no code.
        let is_refused = failure.is_some_and(|fault| {
            fault.kind == FaultKind::Configuration
                && fault.sql_state().is_none_or(|code| code.starts_with("28"))
        });
        let refused = &mut self.memory.lock().refused;
        if is_refused {
            refused.get_or_insert_with(Stopwatch::start);
        } else {
            *refused = None;
        }
    }

    pub(super) fn is_refused(&self) -> bool {
        let refused = self.memory.lock().refused;
        refused.is_some_and(|since| since.elapsed() >= REFUSAL_TIME / *TEST_SPEED)
    }
}
