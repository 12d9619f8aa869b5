//! Tables of a topic in an SQLite file.

use std::{ops::Range, path::Path};

use base64::{Engine as _, engine::general_purpose::STANDARD_NO_PAD as BASE64};
use bytes::Bytes;
use rusqlite::{Connection, OptionalExtension as _, Row, TransactionBehavior, params};

use super::PARTITION;
use crate::{
    Fault, Timestamp, sqlite,
    stream::{Header, StoredRecord},
};

/// "GCTP", the SQLite application id of a topic.
const APPLICATION_ID: i32 = 0x4743_5450;

/// Version of the tables.
const VERSION: i32 = 2;

const TABLES: &str = "
CREATE TABLE IF NOT EXISTS geoclaim_records (
  record_offset INTEGER PRIMARY KEY, time INTEGER NOT NULL, key BLOB, value BLOB, headers TEXT NOT NULL);
CREATE INDEX IF NOT EXISTS geoclaim_records_by_time ON geoclaim_records (time);
CREATE TABLE IF NOT EXISTS geoclaim_groups (name TEXT PRIMARY KEY, next_offset INTEGER NOT NULL) WITHOUT ROWID;
CREATE TABLE IF NOT EXISTS geoclaim_topic AS SELECT lower(hex(randomblob(8))) AS id;
";

pub(super) const SELECT: &str = "SELECT record_offset, time, key, value, headers FROM geoclaim_records WHERE record_offset >= ?1";

pub(super) fn connect(path: &Path) -> Result<Connection, Fault> {
    let is_ours = |connection: &Connection| sqlite::is_empty_or_has(connection, "geoclaim_records");
    sqlite::open(path, is_ours, |connection| {
        if is_topic(connection)? {
            return Ok(());
        }
        let transaction = connection.transaction_with_behavior(TransactionBehavior::Immediate)?;
        // Another process may have created the tables meanwhile.
        if !is_topic(&transaction)? {
            transaction.execute_batch(TABLES)?;
            transaction.pragma_update(None, "application_id", APPLICATION_ID)?;
            transaction.pragma_update(None, "user_version", VERSION)?;
        }
        transaction.commit()
    })
}

fn is_topic(connection: &Connection) -> rusqlite::Result<bool> {
    let number = |name| connection.pragma_query_value(None, name, |row| row.get::<_, i32>(0));
    Ok((number("application_id")?, number("user_version")?) == (APPLICATION_ID, VERSION))
}

pub(super) fn end(connection: &Connection) -> rusqlite::Result<i64> {
    let last = "SELECT coalesce(max(record_offset) + 1, 0) FROM geoclaim_records";
    connection.query_row(last, [], |row| row.get(0))
}

/// Returns the first offset, and the offset after the last record.
pub(super) fn offsets(connection: &Connection) -> rusqlite::Result<Range<i64>> {
    // SQLite reads only one row for a single `min` or `max`.
    let both = "SELECT coalesce((SELECT min(record_offset) FROM geoclaim_records), 0),
        coalesce((SELECT max(record_offset) FROM geoclaim_records) + 1, 0)";
    connection.query_row(both, [], |row| Ok(row.get(0)?..row.get(1)?))
}

pub(super) fn position(connection: &Connection, group: &str) -> rusqlite::Result<Option<i64>> {
    connection
        .query_row(
            "SELECT next_offset FROM geoclaim_groups WHERE name = ?1",
            [group],
            |row| row.get(0),
        )
        .optional()
}

pub(super) fn commit(connection: &Connection, group: &str, next: i64) -> rusqlite::Result<()> {
    let set = "INSERT INTO geoclaim_groups VALUES (?1, ?2) ON CONFLICT (name) DO UPDATE SET next_offset = excluded.next_offset";
    connection
        .prepare_cached(set)?
        .execute(params![group, next])
        .map(drop)
}

/// Returns the records from an offset on, at most `most`.
pub(super) fn records_from(
    connection: &Connection,
    offset: i64,
    most: usize,
) -> rusqlite::Result<Vec<StoredRecord>> {
    let sql = format!("{SELECT} ORDER BY record_offset LIMIT {most}");
    let mut statement = connection.prepare_cached(&sql)?;
    let records = statement.query_map([offset], stored)?;
    records.collect()
}

pub(super) fn stored(row: &Row<'_>) -> rusqlite::Result<StoredRecord> {
    let bytes =
        |column| Ok::<_, rusqlite::Error>(row.get::<_, Option<Vec<u8>>>(column)?.map(Bytes::from));
    Ok(StoredRecord {
        partition: PARTITION,
        offset: row.get(0)?,
        timestamp: Some(Timestamp::from_millis(row.get(1)?)),
        key: bytes(2)?,
        value: bytes(3)?,
        headers: headers_of(row.get_ref(4)?.as_str()?),
    })
}

/// Header as JSON: name, and the value in base64.
type HeaderText = (String, Option<String>);

pub(super) fn headers_text(headers: &[Header]) -> String {
    let texts: Vec<HeaderText> = headers
        .iter()
        .map(|(name, value)| {
            (
                name.clone(),
                value.as_ref().map(|value| BASE64.encode(value)),
            )
        })
        .collect();
    serde_json::to_string(&texts).unwrap_or_default()
}

fn headers_of(text: &str) -> Vec<Header> {
    let texts: Vec<HeaderText> = serde_json::from_str(text).unwrap_or_default();
    texts
        .into_iter()
        .map(|(name, value)| {
            (
                name,
                value
                    .and_then(|value| BASE64.decode(value).ok())
                    .map(Bytes::from),
            )
        })
        .collect()
}
