//! Reads the ledger of a GeoPackage.

use std::{path::Path, sync::Arc, time::Duration};

use async_trait::async_trait;
use geoclaim_common::{Fault, Timestamp, sqlite::connect, task};
use parking_lot::Mutex;
use rusqlite::{Connection, OpenFlags, Params, Row};

use super::{LedgerEntry, LedgerKey, LedgerReader, WriteLog};
use crate::sink::tables::LayerTables;

/// Maximum wait for a consumer that writes to the file.
const BUSY_TIMEOUT: Duration = Duration::from_secs(10);

/// Last changes that stand for an entry, because a load has stored them.
const LOADED: &str = "SELECT consumer, event_id, feature_id, 'applied', strftime('%Y-%m-%dT%H:%M:%fZ', loaded_at, 'unixepoch')
  FROM {geoclaim_features} AS last JOIN {geoclaim_copies} AS copy USING (dataset) WHERE loaded_at NOT NULL AND NOT EXISTS (
    SELECT 1 FROM {geoclaim_ledger} WHERE (consumer, event_id, feature_id) = (copy.consumer, last.event_id, last.feature_id))";

/// Read-only access to the ledger of a GeoPackage.
#[derive(Clone, Debug)]
pub struct GeoPackageLedger {
    connection: Arc<Mutex<Connection>>,
    tables: LayerTables,
}

impl GeoPackageLedger {
    /// Opens a layer of an existing file.
    ///
    /// # Errors
    /// [`geoclaim_common::FaultKind::Configuration`] if the file cannot be opened, or no
    /// layer can have this name.
    pub fn open(path: impl AsRef<Path>, layer: &str) -> Result<Self, Fault> {
        let tables = LayerTables::of_gpkg(layer, &[])?;
        let path = path.as_ref();
        let flags = OpenFlags::SQLITE_OPEN_READ_ONLY | OpenFlags::SQLITE_OPEN_NO_MUTEX;
        let connection = connect_with_timeout(path, flags).map_err(|error| {
            Fault::configuration(message!("cannot read {}: {error}", path.display()))
                .caused_by(&error)
        })?;
        Ok(Self {
            connection: Arc::new(Mutex::new(connection)),
            tables,
        })
    }

    /// Returns the entries that meet an SQL condition. A load writes no entries for its events, so
    /// the last changes that it has stored count as well.
    async fn read(
        &self,
        condition: &'static str,
        parameter: impl Params + Send + 'static,
    ) -> Result<Vec<LedgerEntry>, Fault> {
        let Self { connection, tables } = self.clone();
        blocking(move || {
            let connection = connection.lock();
            let changes = tables.name_of("geoclaim_features");
            let has_loaded = connection.column_exists(None, &*changes, "loaded_at");
            let loaded = if has_loaded == Ok(true) {
                format!(
                    "UNION ALL SELECT * FROM ({}) WHERE {condition}",
                    tables.sql(LOADED)
                )
            } else {
                String::new()
            };

            let ledger = tables.table("geoclaim_ledger");
            let mut statement = connection.prepare_cached(&format!(
                "SELECT consumer, event_id, feature_id, outcome, recorded_at FROM {ledger} WHERE {condition} {loaded}"
            ))?;
            statement.query_map(parameter, entry)?.collect()
        })
        .await
    }
}

fn connect_with_timeout(path: &Path, flags: OpenFlags) -> rusqlite::Result<Connection> {
    let connection = connect(path, flags)?;
    connection.busy_timeout(BUSY_TIMEOUT)?;
    Ok(connection)
}

/// Runs a query on a thread that may block.
async fn blocking<T: Send + 'static>(
    query: impl FnOnce() -> rusqlite::Result<T> + Send + 'static,
) -> Result<T, Fault> {
    task::blocking(move || Ok(query())).await?.map_err(|error| {
        Fault::unavailable(message!("cannot read the GeoPackage: {error}")).caused_by(&error)
    })
}

/// Log of all writes of features in a GeoPackage.
#[derive(Clone, Debug)]
pub struct GeoPackageWrites {
    connection: Arc<Mutex<Connection>>,
    table: String,
}

impl GeoPackageWrites {
    /// Adds a log to a GeoPackage that a sink has created. Several logs with different names can
    /// exist.
    ///
    /// # Errors
    /// Returns an error if the file cannot be changed.
    pub async fn install(path: impl AsRef<Path>, name: &str) -> Result<Self, Fault> {
        let path = path.as_ref().to_owned();
        let table = format!("geoclaim_writes_{name}");
        blocking(move || {
            let connection = connect_with_timeout(&path, OpenFlags::default())?;
            let trigger = |name: &str, event: &str| {
                format!("CREATE TRIGGER {table}_{name} AFTER {event} ON features
                       BEGIN INSERT INTO {table} VALUES (NEW.event_id, NEW.feature_id); END;")
            };
            connection.execute_batch(&format!(
                "BEGIN IMMEDIATE; CREATE TABLE {table} (event_id TEXT, feature_id TEXT); {} {} COMMIT;",
                trigger("new", "INSERT"),
                trigger("more", "UPDATE OF event_id"),
            ))?;
            Ok(Self {
                connection: Arc::new(Mutex::new(connection)),
                table,
            })
        })
        .await
    }
}

#[async_trait]
impl WriteLog for GeoPackageWrites {
    async fn repeated(&self, _consumer: &str) -> Result<Vec<(String, u64)>, Fault> {
        let log = self.clone();
        blocking(move || {
            let connection = log.connection.lock();
            let mut statement = connection.prepare(&format!(
                "SELECT event_id, count(*) FROM {} GROUP BY event_id, feature_id HAVING count(*) > 1",
                log.table
            ))?;
            statement
                .query_map([], |row| {
                    Ok((row.get(0)?, row.get::<_, i64>(1)?.unsigned_abs()))
                })?
                .collect()
        })
        .await
    }

    async fn remove(&self) -> Result<(), Fault> {
        let log = self.clone();
        blocking(move || {
            let connection = log.connection.lock();
            let table = &log.table;
            connection.execute_batch(&format!(
                "BEGIN IMMEDIATE; DROP TRIGGER {table}_new; DROP TRIGGER {table}_more; DROP TABLE {table}; COMMIT;"
            ))
        })
        .await
    }
}

fn entry(row: &Row<'_>) -> rusqlite::Result<LedgerEntry> {
    let recorded_at: String = row.get(4)?;
    Ok(LedgerEntry {
        consumer: row.get(0)?,
        event_id: row.get(1)?,
        feature_id: row.get(2)?,
        outcome: row.get(3)?,
        recorded_at: Timestamp::parse_rfc3339(&recorded_at).unwrap_or(Timestamp::from_millis(0)),
    })
}

#[async_trait]
impl LedgerReader for GeoPackageLedger {
    async fn events(
        &self,
        consumer: &str,
        event_ids: &[String],
    ) -> Result<Vec<LedgerEntry>, Fault> {
        let ids = serde_json::Value::from(event_ids).to_string();
        let condition = "consumer = ?1 AND event_id IN (SELECT value FROM json_each(?2))";
        self.read(condition, (consumer.to_owned(), ids)).await
    }

    async fn find(&self, sought: &LedgerKey) -> Result<Vec<LedgerEntry>, Fault> {
        let (condition, id) = match sought {
            LedgerKey::Event(id) => ("event_id = ?1", id),
            LedgerKey::Feature(id) => ("feature_id = ?1", id),
        };
        let mut entries = self.read(condition, (id.clone(),)).await?;
        entries.sort_by_key(|entry| entry.recorded_at);
        Ok(entries)
    }
}
