//! Connection for single queries, which connects again after the server was restarted.
#![allow(deprecated)]

use crate::Fault;
use tokio::sync::{Mutex, MutexGuard};
use tokio_postgres::{Client, Row, types::ToSql};

use super::{Database, cannot};

/// Client that runs single queries.
#[deprecated(note = "its settings outlast their transaction; use a client of `tokio_postgres`")]
#[derive(Debug)]
pub struct QueryClient {
    database: Database,
    client: Mutex<Client>,
}

impl QueryClient {
    /// Connects to the database.
    ///
    /// # Errors
    /// - [`crate::FaultKind::Configuration`] if the URL is invalid or access is denied.
    /// - [`crate::FaultKind::Unavailable`] if the server does not answer.
    pub async fn open(url: &str) -> Result<Self, Fault> {
        let database = Database::parse(url)?;
        let client = Mutex::new(database.connect().await?);
        Ok(Self { database, client })
    }

    async fn client(&self) -> Result<MutexGuard<'_, Client>, Fault> {
        let mut client = self.client.lock().await;
        if client.is_closed() {
            *client = self.database.connect().await?;
        }
        Ok(client)
    }

    /// Returns the rows of a query. `what` describes the query in an error, such as "read the
    /// ledger".
    pub async fn rows<T>(
        &self,
        what: &str,
        sql: &str,
        parameters: &[&(dyn ToSql + Sync)],
        read: impl Fn(&Row) -> Result<T, tokio_postgres::Error>,
    ) -> Result<Vec<T>, Fault> {
        let rows = self.client().await?.query(sql, parameters).await;
        rows.and_then(|rows| rows.iter().map(read).collect())
            .map_err(|error| cannot(what, &error))
    }

    /// Runs statements without a result.
    pub async fn execute(&self, what: &str, sql: &str) -> Result<(), Fault> {
        self.client()
            .await?
            .batch_execute(sql)
            .await
            .map_err(|error| cannot(what, &error))
    }
}
