//! Clients that keep no state in their session, so that a pooler can give each of their transactions
//! another connection to the server.

use futures_util::FutureExt as _;
use tokio::sync::{Mutex, MutexGuard};
use tokio_postgres::{
    Client, Error, IsolationLevel, Row, SimpleQueryMessage, Transaction, types::ToSql,
};

use super::{Database, FIND_POSTGIS_LOCALLY, cannot};
use crate::Fault;

/// Settings of each transaction. Its commit is durable, whatever the server's default is. It is ended when
/// it is idle for 60 seconds, so that a stalled owner releases its locks. The JIT compiler would compile the
/// statements of each large batch anew.
const SETTINGS: &str = "SET LOCAL synchronous_commit = on; SET LOCAL idle_in_transaction_session_timeout = '60s';
  SET LOCAL client_min_messages = warning; SET LOCAL standard_conforming_strings = on; SET LOCAL jit = off";

/// Compresses large values with `lz4` until the transaction ends, which takes the server far less time than its
/// default. Has no effect and no row if the server lacks `lz4`, or if somebody has chosen a method.
pub const PREFER_LZ4: &str = "SELECT set_config(name, 'lz4', true) FROM pg_settings
  WHERE name = 'default_toast_compression' AND 'lz4' = ANY (enumvals) AND source = 'default'";

type Parameters<'a> = &'a [&'a (dyn ToSql + Sync)];

/// Client whose statements all run in transactions at READ COMMITTED, in which PostGIS is found.
#[derive(Debug)]
pub struct TransactionClient {
    client: Client,
    /// The first statements of each transaction.
    beginning: String,
    /// Whether the caller has added some, whose error it must see.
    has_own_beginning: bool,
    /// Statement that limits the waits of each later transaction for locks. Default: none.
    pub lock_limit: &'static str,
}

impl TransactionClient {
    /// Connects to the database.
    pub async fn connect(database: &Database) -> Result<Self, Fault> {
        // A pooler can accept the login, and report a wrong database only for the first statement.
        let client = database.connect_with("SELECT").await?;
        let mut beginning = format!("{SETTINGS}; {FIND_POSTGIS_LOCALLY}");
        // `pg_settings` is too slow for each transaction. A role that may not read it keeps the default.
        let answer = client.simple_query(PREFER_LZ4).await.unwrap_or_default();
        if answer
            .iter()
            .any(|message| matches!(message, SimpleQueryMessage::Row(_)))
        {
            beginning += "; SET LOCAL default_toast_compression = lz4";
        }
        Ok(Self {
            client,
            beginning,
            has_own_beginning: false,
            lock_limit: "",
        })
    }

    /// Begins each later transaction with these statements too. Their effect must end with it.
    pub fn begin_with(&mut self, statements: &str) {
        self.beginning = format!("{}; {statements}", self.beginning);
        self.has_own_beginning = true;
    }

    /// Returns whether the connection has ended.
    pub fn is_closed(&self) -> bool {
        self.client.is_closed()
    }

    /// Begins a transaction, in one round trip.
    pub async fn transaction(&mut self) -> Result<Transaction<'_>, Error> {
        let builder = self.client.build_transaction();
        let transaction = builder
            .isolation_level(IsolationLevel::ReadCommitted)
            .start()
            .await?;
        let statements = format!("{}; {}", self.beginning, self.lock_limit);
        let beginning = transaction.batch_execute(&statements);
        if self.has_own_beginning {
            beginning.await?;
        } else {
            // The first poll sends the statements, ahead of all later ones. If they fail, so do those.
            beginning.now_or_never().transpose()?;
        }
        Ok(transaction)
    }

    /// Runs statements without a result in a transaction of their own.
    pub async fn batch_execute(&mut self, sql: &str) -> Result<(), Error> {
        let transaction = self.transaction().await?;
        transaction.batch_execute(sql).await?;
        transaction.commit().await
    }

    /// Runs a statement in a transaction of its own, and returns the number of rows that it has changed.
    pub async fn execute(&mut self, sql: &str, parameters: Parameters<'_>) -> Result<u64, Error> {
        let transaction = self.transaction().await?;
        let changed_rows = transaction.execute(sql, parameters).await?;
        transaction.commit().await.map(|()| changed_rows)
    }

    /// Runs a query in a transaction of its own.
    pub async fn query(
        &mut self,
        sql: &str,
        parameters: Parameters<'_>,
    ) -> Result<Vec<Row>, Error> {
        let transaction = self.transaction().await?;
        let rows = transaction.query(sql, parameters).await?;
        transaction.commit().await.map(|()| rows)
    }

    /// Runs a query for exactly one row in a transaction of its own.
    pub async fn query_one(&mut self, sql: &str, parameters: Parameters<'_>) -> Result<Row, Error> {
        let transaction = self.transaction().await?;
        let row = transaction.query_one(sql, parameters).await?;
        transaction.commit().await.map(|()| row)
    }
}

/// [`TransactionClient`] that tasks share, and that connects again after the server was restarted.
#[derive(Debug)]
pub struct ReconnectingClient {
    database: Database,
    client: Mutex<TransactionClient>,
}

impl ReconnectingClient {
    /// Connects to the database.
    pub async fn open(url: &str) -> Result<Self, Fault> {
        let database = Database::parse(url)?;
        let client = Mutex::new(TransactionClient::connect(&database).await?);
        Ok(Self { database, client })
    }

    /// Waits until no other task uses the client, and returns it.
    pub async fn lock(&self) -> Result<MutexGuard<'_, TransactionClient>, Fault> {
        let mut client = self.client.lock().await;
        if client.is_closed() {
            *client = TransactionClient::connect(&self.database).await?;
        }
        Ok(client)
    }

    /// Returns the rows of a query. `what` describes the query in an error, such as "read the ledger".
    pub async fn rows<T>(
        &self,
        what: &str,
        sql: &str,
        parameters: Parameters<'_>,
        read: impl Fn(&Row) -> Result<T, Error>,
    ) -> Result<Vec<T>, Fault> {
        let rows = self.lock().await?.query(sql, parameters).await;
        rows.and_then(|rows| rows.iter().map(read).collect())
            .map_err(|error| cannot(what, &error))
    }

    /// Runs statements without a result.
    pub async fn execute(&self, what: &str, sql: &str) -> Result<(), Fault> {
        let executed = self.lock().await?.batch_execute(sql).await;
        executed.map_err(|error| cannot(what, &error))
    }
}

/// Returns a query with a text that no other has. A pooler shares the prepared statement of equal texts, and
/// PostgreSQL refuses that statement once a column of its result has another type.
pub fn unshared(sql: &str) -> String {
    format!("{sql}\n-- {}", uuid::Uuid::now_v7())
}
