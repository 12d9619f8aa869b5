//! Tables of a topic in an SQLite file.

use std::{
    ops::{ControlFlow, Range},
    path::Path,
};

use rusqlite::{Connection, OptionalExtension as _, params};

use super::block::unpack;
use crate::{Digest, Fault, sqlite, stream::StoredRecord};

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

/// Offset and digest of the last record that was deleted. Earlier releases neither write nor read it.
const LAST_DELETED: &str =
    "CREATE TABLE IF NOT EXISTS geoclaim_last_deleted (record_offset INTEGER, digest TEXT);
  DELETE FROM geoclaim_last_deleted";

/// Selects the [rows](super::block) that have the records from an offset on.
pub(super) const SELECT: &str =
    "SELECT record_offset, time, key, value, headers FROM geoclaim_records
  WHERE record_offset >= ?1 ORDER BY record_offset";

/// Inserts a block without records, whose frame is empty. The next offset is derived from the last row,
/// so a topic that has lost all records needs one.
const INSERT_EMPTY_BLOCK: &str =
    "INSERT INTO geoclaim_records VALUES (?1, unixepoch() * 1000, 0, x'28b52ffd2000010000', '')";

/// Size of the values after which one read ends, in bytes.
const READ_BYTES: usize = 8 << 20;

/// Offset of the first record of a row.
const FIRST: &str = "record_offset - iif(typeof(key) = 'integer', key - 1, 0)";

pub(super) fn connect(path: &Path) -> Result<Connection, Fault> {
    sqlite::open(path, is_ours, |connection| {
        if is_topic(connection)? {
            return Ok(());
        }
        let transaction = sqlite::begin(connection)?;
        // Another process may have created the tables meanwhile.
        if !is_topic(&transaction)? {
            transaction.execute_batch(TABLES)?;
            transaction.pragma_update(None, "application_id", APPLICATION_ID)?;
            transaction.pragma_update(None, "user_version", VERSION)?;
        }
        transaction.commit()
    })
}

/// Returns whether a file is empty, or has the table of records.
fn is_ours(connection: &Connection) -> rusqlite::Result<bool> {
    sqlite::is_empty_or_has(connection, "geoclaim_records")
}

/// Returns whether a file has the tables of a topic in the current version.
fn is_topic(connection: &Connection) -> rusqlite::Result<bool> {
    let pragma = |name| connection.pragma_query_value(None, name, |row| row.get::<_, i32>(0));
    let application_id = pragma("application_id")?;
    let version = pragma("user_version")?;
    Ok(application_id == APPLICATION_ID && version == VERSION)
}

/// Returns the offset after the last record.
pub(super) fn end(connection: &Connection) -> rusqlite::Result<i64> {
    let sql = "SELECT coalesce(max(record_offset) + 1, 0) FROM geoclaim_records";
    connection.query_row(sql, [], |row| row.get(0))
}

/// Returns the first offset, and the offset after the last record.
pub(super) fn offsets(connection: &Connection) -> rusqlite::Result<Range<i64>> {
    let sql = format!(
        "SELECT coalesce((SELECT {FIRST} FROM geoclaim_records ORDER BY record_offset LIMIT 1), 0),
          coalesce((SELECT max(record_offset) FROM geoclaim_records) + 1, 0)"
    );
    connection.query_row(&sql, [], |row| Ok(row.get(0)?..row.get(1)?))
}

/// Returns the offset of the first record at or after a time.
pub(super) fn first_since(connection: &Connection, millis: i64) -> rusqlite::Result<Option<i64>> {
    let sql = format!(
        "SELECT {FIRST} FROM geoclaim_records
         WHERE record_offset = (SELECT min(record_offset) FROM geoclaim_records WHERE time >= ?1)"
    );
    connection
        .query_row(&sql, [millis], |row| row.get(0))
        .optional()
}

/// Deletes the records before an offset. Returns their number.
pub(super) fn delete_before(connection: &mut Connection, before: i64) -> rusqlite::Result<u64> {
    let transaction = sqlite::begin(connection)?;
    let Range { start, end } = offsets(&transaction)?;
    let before = before.min(end);
    if before <= start {
        return Ok(0);
    }

    // The digest of the last deleted record lets a reader check later that it has read this log.
    if let Some(last) = records_from(&transaction, before - 1, 1)?.pop() {
        let digest = Digest::of(&last.value.or(last.key).unwrap_or_default());
        transaction.execute_batch(LAST_DELETED)?;
        let insert = "INSERT INTO geoclaim_last_deleted VALUES (?1, ?2)";
        transaction.execute(insert, params![last.offset, digest.to_string()])?;
    }

    let delete = "DELETE FROM geoclaim_records WHERE record_offset < ?1";
    transaction.execute(delete, [before])?;
    // A block that is deleted in part keeps its frame, and counts fewer of its records.
    let shorten = format!(
        "UPDATE geoclaim_records SET key = record_offset - ?1 + 1
         WHERE record_offset = (SELECT min(record_offset) FROM geoclaim_records) AND {FIRST} < ?1"
    );
    transaction.execute(&shorten, [before])?;
    if before == end {
        transaction.execute(INSERT_EMPTY_BLOCK, [end - 1])?;
    }
    transaction.commit()?;
    Ok(before.abs_diff(start))
}

/// Returns the digest of the record at an offset, if that was the last to be deleted.
pub(super) fn deleted_digest(
    connection: &Connection,
    offset: i64,
) -> rusqlite::Result<Option<Digest>> {
    if !connection.table_exists(None, "geoclaim_last_deleted")? {
        return Ok(None);
    }
    let sql = "SELECT digest FROM geoclaim_last_deleted WHERE record_offset = ?1";
    let digest: Option<String> = connection
        .query_row(sql, [offset], |row| row.get(0))
        .optional()?;
    Ok(digest.and_then(|text| text.parse().ok()))
}

/// Returns the committed offset of a group.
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
    let sql = "INSERT INTO geoclaim_groups VALUES (?1, ?2) ON CONFLICT (name) DO UPDATE SET next_offset = excluded.next_offset";
    let transaction = sqlite::begin(connection)?;
    transaction
        .prepare_cached(sql)?
        .execute(params![group, next])?;
    transaction.commit()
}

/// Passes the records from an offset on to `visit`, until it breaks. Returns the value of the break.
pub(super) fn each_record<B>(
    connection: &Connection,
    offset: i64,
    mut visit: impl FnMut(StoredRecord) -> ControlFlow<B>,
) -> rusqlite::Result<Option<B>> {
    let mut statement = connection.prepare_cached(SELECT)?;
    let mut rows = statement.query([offset])?;
    while let Some(row) = rows.next()? {
        for record in unpack(row, offset)? {
            if let ControlFlow::Break(value) = visit(record) {
                return Ok(Some(value));
            }
        }
    }
    Ok(None)
}

/// Returns the records from an offset on, at most `max_records` and about [`READ_BYTES`].
pub(super) fn records_from(
    connection: &Connection,
    offset: i64,
    max_records: usize,
) -> rusqlite::Result<Vec<StoredRecord>> {
    let mut records = Vec::new();
    let mut bytes = 0;
    each_record(connection, offset, |record| {
        bytes += record.value.as_ref().map_or(0, |value| value.len());
        records.push(record);
        if records.len() < max_records && bytes < READ_BYTES {
            ControlFlow::Continue(())
        } else {
            ControlFlow::Break(())
        }
    })?;
    Ok(records)
}
