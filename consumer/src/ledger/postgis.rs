//! Reads the ledger of a PostGIS database.

use async_trait::async_trait;
use geoclaim_common::{Fault, Timestamp, plumbing::ReconnectingClient};
use tokio_postgres::{Error, Row, types::ToSql};

use super::{LedgerEntry, LedgerKey, LedgerReader, WriteLog};
use crate::sink::tables::LayerTables;

/// Read-only access to the ledger of a PostGIS database.
#[derive(Debug)]
pub struct PostgisLedger {
    client: ReconnectingClient,
    tables: LayerTables,
}

impl PostgisLedger {
    /// Connects to the database, for the layer `[SCHEMA.]TABLE`.
    ///
    /// # Errors
    /// - [`geoclaim_common::FaultKind::Configuration`] if the URL or the name of the layer is
    ///   invalid, or access is denied.
    /// - [`geoclaim_common::FaultKind::Unavailable`] if the server does not respond.
    pub async fn open(url: &str, layer: &str) -> Result<Self, Fault> {
        let tables = LayerTables::of_postgis(layer)?;
        let client = ReconnectingClient::open(url).await?;
        Ok(Self { client, tables })
    }

    /// Returns the source of all entries for a query: the ledger, and the last changes that stand for an
    /// entry because a load has stored them.
    async fn entries(&self) -> Result<String, Fault> {
        const HAS_LOADED: &str =
            "SELECT FROM pg_attribute WHERE attrelid = to_regclass($1) AND attname = 'loaded_at'
          AND has_table_privilege(attrelid, 'SELECT')";
        const WITH_LOADED: &str = "(SELECT consumer, event_id, feature_id, outcome, recorded_at FROM {geoclaim_ledger}
          UNION ALL SELECT consumer, event_id COLLATE \"C\", feature_id COLLATE \"default\", 'applied', loaded_at FROM {geoclaim_features} AS last
          WHERE loaded_at IS NOT NULL AND NOT EXISTS (SELECT FROM {geoclaim_ledger}
            WHERE (consumer, event_id, feature_id) = (last.consumer, last.event_id, last.feature_id))) AS entries";

        let changes = self.tables.table("geoclaim_features");
        let loaded_at = self
            .client
            .rows("read the ledger", HAS_LOADED, &[&changes], |_: &Row| Ok(()))
            .await?;
        if loaded_at.is_empty() {
            return Ok(self.tables.table("geoclaim_ledger"));
        }
        Ok(self.tables.sql(WITH_LOADED).to_string())
    }

    async fn read(
        &self,
        condition: &str,
        parameters: &[&(dyn ToSql + Sync)],
    ) -> Result<Vec<LedgerEntry>, Fault> {
        let ledger = self.entries().await?;
        let sql = format!(
            "SELECT consumer, event_id, feature_id, outcome, (extract(epoch FROM recorded_at) * 1000)::bigint
             FROM {ledger} WHERE {condition}"
        );
        self.client
            .rows("read the ledger", &sql, parameters, entry)
            .await
    }
}

fn entry(row: &Row) -> Result<LedgerEntry, Error> {
    Ok(LedgerEntry {
        consumer: row.try_get(0)?,
        event_id: row.try_get(1)?,
        feature_id: row.try_get(2)?,
        outcome: row.try_get(3)?,
        recorded_at: Timestamp::from_millis(row.try_get(4)?),
    })
}

#[async_trait]
impl LedgerReader for PostgisLedger {
    async fn events(
        &self,
        consumer: &str,
        event_ids: &[String],
    ) -> Result<Vec<LedgerEntry>, Fault> {
        let condition = "consumer = $1 AND event_id = ANY($2)";
        self.read(condition, &[&consumer, &event_ids]).await
    }

    async fn find(&self, sought: &LedgerKey) -> Result<Vec<LedgerEntry>, Fault> {
        let (condition, id) = match sought {
            LedgerKey::Event(id) => ("event_id = $1 ORDER BY recorded_at", id),
            LedgerKey::Feature(id) => ("feature_id = $1 ORDER BY recorded_at", id),
        };
        self.read(condition, &[id]).await
    }
}

/// Log of all writes of features in a PostGIS database.
#[derive(Debug)]
pub struct PostgisWrites {
    client: ReconnectingClient,
    table: String,
}

impl PostgisWrites {
    /// Adds a log to a database in which a sink has created its tables. Several logs with different
    /// names can exist.
    ///
    /// # Errors
    /// Returns an error if the database refuses, for example because the user does not own the
    /// table `features`.
    pub async fn install(url: &str, name: &str) -> Result<Self, Fault> {
        let client = ReconnectingClient::open(url).await?;
        let table = format!("geoclaim_writes_{name}");
        let sql = format!(
            "CREATE TABLE {table} (consumer text, event_id text, feature_id text);
             CREATE FUNCTION {table}() RETURNS trigger LANGUAGE plpgsql
               SECURITY DEFINER SET search_path FROM CURRENT AS $$
               BEGIN INSERT INTO {table} VALUES (NEW.consumer, NEW.event_id, NEW.feature_id); RETURN NEW; END $$;
             CREATE TRIGGER {table} AFTER INSERT OR UPDATE OF event_id ON features
               FOR EACH ROW EXECUTE FUNCTION {table}()"
        );
        client
            .execute("add a trigger to the table features", &sql)
            .await?;
        Ok(Self { client, table })
    }
}

#[async_trait]
impl WriteLog for PostgisWrites {
    async fn repeated(&self, consumer: &str) -> Result<Vec<(String, u64)>, Fault> {
        let sql = format!(
            "SELECT event_id, count(*) FROM {} WHERE consumer = $1
             GROUP BY event_id, feature_id HAVING count(*) > 1",
            self.table
        );
        self.client
            .rows("read the log of writes", &sql, &[&consumer], |row: &Row| {
                Ok((row.try_get(0)?, row.try_get::<_, i64>(1)?.unsigned_abs()))
            })
            .await
    }

    async fn remove(&self) -> Result<(), Fault> {
        let table = &self.table;
        let sql = format!(
            "DROP TRIGGER {table} ON features; DROP FUNCTION {table}(); DROP TABLE {table}"
        );
        self.client.execute("remove the log of writes", &sql).await
    }
}
