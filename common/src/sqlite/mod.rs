//! Access to SQLite files, for the GeoPackage sink, for leases in SQLite and for file topics.

mod file;
mod journal;
mod leftover;

use std::{path::Path, time::Duration};

use rusqlite::{Connection, ErrorCode, OpenFlags};

use crate::{
    Fault, FaultKind, Message, ToMessage,
    clock::Stopwatch,
    platform::{self, peek},
    telemetry,
};
pub use file::SqliteFile;
pub use leftover::{begin, discard_if_foreign, hide_stamp, log_of};
pub use platform::connect;

/// Maximum wait for another process that uses the file.
const BUSY_TIMEOUT: Duration = Duration::from_secs(5);

/// Maximum wait for the end of a query on a file that does not use write-ahead logging.
const LONGEST_READER: Duration = Duration::from_secs(60);

/// Opens a file, or creates it; the directory must exist. `is_ours` refuses files of other
/// programs, before anything is changed. `prepare` creates the tables. The file uses write-ahead
/// logging, and committed changes have reached the disk. If a backup has replaced the file, a log
/// that is left from before is discarded.
///
/// # Errors
/// [`FaultKind::Configuration`] if the file cannot be opened or prepared.
pub fn open(
    path: &Path,
    is_ours: impl Fn(&Connection) -> rusqlite::Result<bool>,
    prepare: impl Fn(&mut Connection) -> rusqlite::Result<()>,
) -> Result<Connection, Fault> {
    open_as(FileRole::Shared, path, is_ours, prepare)
}

/// Opens a copy like [`open`]. On a network share, the file gets a rollback journal instead of the
/// log, whose shared memory other machines do not see.
///
/// # Errors
/// Returns the errors of [`open`].
pub fn open_copy(
    path: &Path,
    is_ours: impl Fn(&Connection) -> rusqlite::Result<bool>,
    prepare: impl Fn(&mut Connection) -> rusqlite::Result<()>,
) -> Result<Connection, Fault> {
    open_as(FileRole::Copy, path, is_ours, prepare)
}

#[derive(Clone, Copy, PartialEq)]
enum FileRole {
    /// A GeoPackage that people open.
    Copy,
    /// A topic or leases, whose readers must not stop a writer.
    Shared,
}

/// Opens or creates a file, and retries while it is busy. First discards a log or a journal that
/// belongs to an earlier file of this name.
fn open_as(
    role: FileRole,
    path: &Path,
    is_ours: impl Fn(&Connection) -> rusqlite::Result<bool>,
    prepare: impl Fn(&mut Connection) -> rusqlite::Result<()>,
) -> Result<Connection, Fault> {
    leftover::discard_if_foreign(path)
        .and_then(|()| journal::discard_if_foreign(path))
        .map_err(|error| cannot_open(path, &error, ""))?;

    let started = Stopwatch::start();
    loop {
        match try_open(role, path, &is_ours, &prepare) {
            // SQLite does not wait for other processes while it switches to write-ahead logging.
            Err(error) if is_busy(&error) && started.elapsed() < BUSY_TIMEOUT => {
                std::thread::sleep(Duration::from_millis(20));
            }
            opened => return opened.map_err(|error| open_fault(path, &error)),
        }
    }
}

/// Makes one attempt to open a file. `InvalidPath` means that another program has made it.
fn try_open(
    role: FileRole,
    path: &Path,
    is_ours: impl Fn(&Connection) -> rusqlite::Result<bool>,
    prepare: impl Fn(&mut Connection) -> rusqlite::Result<()>,
) -> rusqlite::Result<Connection> {
    let mut connection = connect_with_timeout(path, OpenFlags::default())?;
    if !is_ours(&connection)? {
        return Err(rusqlite::Error::InvalidPath(path.to_owned()));
    }

    // Only a new file takes it. Rows of features leave less of such a page unused than of 4 KiB.
    connection.pragma_update(None, "page_size", 8_192)?;
    match platform::network_of(path) {
        // Other machines do not see the shared memory of a write-ahead log on a network share.
        Some(_) if role == FileRole::Copy => {
            set_journal(&connection, "delete")?;
            // A commit needs a moment without readers.
            connection.busy_timeout(LONGEST_READER)?;
        }
        Some(network) => {
            telemetry::network_file(path, network);
            set_journal(&connection, "wal")?;
        }
        None => set_journal(&connection, "wal")?,
    }
    connection.pragma_update(None, "synchronous", "full")?;

    prepare(&mut connection)?;
    Ok(connection)
}

/// Converts the last error of [`try_open`].
fn open_fault(path: &Path, error: &rusqlite::Error) -> Fault {
    if is_busy(error) {
        return fault_of(path, error);
    }
    if let rusqlite::Error::InvalidPath(_) = error {
        return Fault::configuration(message!(
            "cannot use {}: another program has made it; hint: name a new file",
            path.display()
        ));
    }

    let advice = match error.sqlite_error_code() {
        Some(ErrorCode::CannotOpen | ErrorCode::ReadOnly) => {
            message!("; the file and its directory must be writable, also for reading")
        }
        _ => advice_for(error).unwrap_or_default(),
    };
    with_disk_failure(cannot_open(path, error, advice), error)
}

/// Opens a connection that waits for other processes.
fn connect_with_timeout(path: &Path, flags: OpenFlags) -> rusqlite::Result<Connection> {
    let connection = connect(path, flags)?;
    connection.busy_timeout(BUSY_TIMEOUT)?;
    Ok(connection)
}

fn cannot_open(
    path: &Path,
    error: &(dyn std::error::Error + 'static),
    advice: impl ToMessage,
) -> Fault {
    Fault::configuration(message!("cannot open {}: {error}{advice}", path.display()))
        .caused_by(error)
}

/// Opens an existing file so that neither it nor its log changes, and no other file is left.
pub fn open_unchanged(path: &Path) -> Result<Connection, Box<dyn std::error::Error>> {
    // SQLite would apply the log or the journal of an earlier file to this one.
    if leftover::if_foreign(path, || Ok(()))? || journal::is_foreign(path)? {
        return Ok(leftover::open_without_log(path)?);
    }
    if log_of(path).exists() || !peek(path, leftover::uses_log)? {
        return Ok(connect_with_timeout(
            path,
            OpenFlags::SQLITE_OPEN_READ_ONLY,
        )?);
    }

    // The file is the backup of an idle one. SQLite creates a log for it, and removes that again only
    // if it may write.
    let connection = connect_with_timeout(path, OpenFlags::SQLITE_OPEN_READ_WRITE)?;
    // The query makes SQLite read the file, for which it must be able to create the log.
    let has_log = !connection.is_readonly(rusqlite::MAIN_DB)?
        && connection.execute_batch("PRAGMA schema_version").is_ok();
    if has_log {
        Ok(connection)
    } else {
        Ok(leftover::open_without_log(path)?)
    }
}

/// Opens a copy like [`open_unchanged`], but first plays back the rollback journal of a killed
/// writer. No one can read the file before that.
pub fn open_copy_to_read(path: &Path) -> Result<Connection, Box<dyn std::error::Error>> {
    let has_own_journal = journal::journal_of(path).exists()
        && !leftover::if_foreign(path, || Ok(()))?
        && !journal::is_foreign(path)?;
    if has_own_journal {
        let writer = connect_with_timeout(path, OpenFlags::SQLITE_OPEN_READ_WRITE)?;
        writer.execute_batch("PRAGMA schema_version")?;
    }
    open_unchanged(path)
}

/// Switches between write-ahead logging and a rollback journal, which needs a moment without readers.
fn set_journal(connection: &Connection, mode: &str) -> rusqlite::Result<()> {
    let started = Stopwatch::start();
    loop {
        // While SQLite waits, no new reader can begin.
        connection.busy_timeout(Duration::ZERO)?;
        let switched = connection.pragma_update_and_check(None, "journal_mode", mode, |_| Ok(()));
        connection.busy_timeout(BUSY_TIMEOUT)?;
        match switched {
            Err(error) if is_busy(&error) && started.elapsed() < LONGEST_READER => {
                // Fails if the other program is a writer.
                connection.execute_batch("BEGIN IMMEDIATE; ROLLBACK")?;
                std::thread::sleep(Duration::from_millis(20));
            }
            switched => return switched,
        }
    }
}

/// Ends write-ahead logging, unless another connection has the file open. Only then can a program
/// read the file in a folder that it cannot write to.
///
/// # Errors
/// Returns an error if the file cannot be written.
pub fn end_logging(connection: &Connection) -> rusqlite::Result<()> {
    connection.busy_timeout(Duration::ZERO)?;
    match connection.pragma_update_and_check(None, "journal_mode", "delete", |_| Ok(())) {
        Err(error) if is_busy(&error) => Ok(()),
        ended => ended,
    }
}

/// Returns whether a file is empty or has this table.
///
/// # Errors
/// Returns an error if the file is no SQLite file.
pub fn is_empty_or_has(connection: &Connection, table: &str) -> rusqlite::Result<bool> {
    let sql = "SELECT count(*) = 0 OR coalesce(max(name = ?1), 0) FROM sqlite_schema";
    connection.query_row(sql, [table], |row| row.get(0))
}

/// Returns the names of the tables and views of a GeoPackage in lower case, without those of the format
/// itself. A missing file has none, and neither has one that is no database.
///
/// # Errors
/// Returns an error if the file cannot be read.
pub fn content_tables(path: &Path) -> Result<Vec<String>, Fault> {
    // QGIS and GDAL also use tables that `gpkg_contents` does not list.
    const NAMES: &str = "SELECT lower(name) FROM sqlite_schema WHERE type IN ('table', 'view')
      AND name NOT GLOB 'gpkg*' AND name NOT GLOB 'rtree_*' AND name NOT GLOB 'sqlite_*' ORDER BY 1";

    if !path.exists() {
        return Ok(Vec::new());
    }
    let file = open_copy_to_read(path).map_err(|error| cannot_open(path, &*error, ""))?;
    let names = file
        .prepare(NAMES)
        .and_then(|mut names| names.query_map([], |row| row.get(0))?.collect());
    match names {
        Err(error) if error.sqlite_error_code() == Some(ErrorCode::NotADatabase) => Ok(Vec::new()),
        names => names.map_err(|error| fault_of(path, &error)),
    }
}

/// Merges the write-ahead log into the file, as far as no other connection still reads older data.
/// Returns whether the file is complete, and the log empty.
///
/// # Errors
/// Returns an error if the file cannot be written.
pub fn merge_log(connection: &Connection) -> rusqlite::Result<bool> {
    let journal_mode: String =
        connection.pragma_query_value(None, "journal_mode", |row| row.get(0))?;
    if journal_mode != "wal" {
        return Ok(true);
    }

    // While SQLite waits for a reader, it would stop all writers.
    connection.busy_timeout(Duration::ZERO)?;
    let is_busy = connection.query_row("PRAGMA wal_checkpoint(TRUNCATE)", [], |row| row.get(0));
    connection.busy_timeout(BUSY_TIMEOUT)?;
    is_busy.map(|is_busy: bool| !is_busy)
}

/// Merges the log that a writer has left beside a file, and waits a little for readers of older data.
///
/// # Errors
/// Returns the cause and the remedy if the file is not whole without its log.
pub fn make_whole(path: &Path) -> Result<(), Message> {
    if std::fs::metadata(log_of(path)).map_or(true, |log| log.len() == 0) {
        return Ok(());
    }
    match merge_left_log(path) {
        Ok(true) => Ok(()),
        Ok(false) => Err(message!(
            "another program still reads older data; hint: let it finish"
        )),
        Err(error) => Err(match advice_for(&error) {
            Some(advice) => message!("{error}{advice}"),
            None => message!("{error}; hint: check the permissions of both files"),
        }),
    }
}

/// Merges the log into the file. Returns `false` if a reader of older data does not end in time.
fn merge_left_log(path: &Path) -> rusqlite::Result<bool> {
    let connection = connect_with_timeout(path, OpenFlags::SQLITE_OPEN_READ_WRITE)?;
    connection.execute_batch("PRAGMA schema_version")?;

    let started = Stopwatch::start();
    loop {
        // A reader of the latest data keeps the log from being emptied, but not from being merged.
        let (is_busy, frames, merged): (bool, i64, i64) =
            connection.query_row("PRAGMA wal_checkpoint(PASSIVE)", [], |row| row.try_into())?;
        if !is_busy && frames == merged {
            let _ = merge_log(&connection).and_then(|_| end_logging(&connection));
            return Ok(true);
        }
        if started.elapsed() > BUSY_TIMEOUT {
            return Ok(false);
        }
        std::thread::sleep(Duration::from_millis(50));
    }
}

/// Gives a finished file a name, and removes what SQLite has left beside an earlier file of that name. Blocks.
///
/// # Errors
/// Returns the error of the system.
pub fn replace_file(draft: &Path, path: &Path) -> std::io::Result<()> {
    // SQLite would lay these over the new file. The earlier one needs them if it cannot be replaced.
    let mut moved = Vec::new();
    for ending in ["-wal", "-shm", "-journal"] {
        let name = platform::with_ending(path, ending);
        let aside = platform::with_ending(path, &format!("{ending}.replaced"));
        if std::fs::rename(&name, &aside).is_ok() {
            moved.push((name, aside));
        }
    }

    let replaced = platform::replace(draft, path);
    for (name, aside) in moved {
        let _ = if replaced.is_ok() {
            std::fs::remove_file(aside)
        } else {
            std::fs::rename(aside, name)
        };
    }
    replaced?;
    platform::sync_name(path)
}

/// Returns the number of a file in its file system; `None` if the file does not exist.
pub fn file_number(path: &Path) -> Option<u64> {
    platform::file_number(path)
}

/// Returns whether another process uses the file.
pub fn is_busy(error: &rusqlite::Error) -> bool {
    matches!(
        error.sqlite_error_code(),
        Some(ErrorCode::DatabaseBusy | ErrorCode::DatabaseLocked)
    )
}

/// Returns the fault for an error of SQLite.
pub fn fault_of(path: &Path, error: &rusqlite::Error) -> Fault {
    let kind = match error.sqlite_error_code() {
        Some(
            ErrorCode::DatabaseBusy
            | ErrorCode::DatabaseLocked
            | ErrorCode::DiskFull
            | ErrorCode::SystemIoFailure
            | ErrorCode::OutOfMemory,
        ) => FaultKind::Unavailable,
        // The data of a record does not fit.
        Some(
            ErrorCode::TooBig
            | ErrorCode::ConstraintViolation
            | ErrorCode::TypeMismatch
            | ErrorCode::ParameterOutOfRange,
        ) => FaultKind::Rejected,
        _ => FaultKind::Configuration,
    };
    let advice = advice_for(error).unwrap_or_default();
    let detail = message!("cannot use {}: {error}{advice}", path.display());
    with_disk_failure(Fault::new(kind, detail).caused_by(error), error)
}

/// Counts an I/O error as a full disk. SQLite reports one if its shared memory cannot grow, or a
/// quota is reached.
fn with_disk_failure(fault: Fault, error: &rusqlite::Error) -> Fault {
    match error.sqlite_error_code() {
        Some(ErrorCode::SystemIoFailure) => fault.of_full_disk(),
        _ => fault,
    }
}

fn advice_for(error: &rusqlite::Error) -> Option<Message> {
    if is_busy(error) {
        return Some(message!(
            "; another program, such as QGIS, is changing the file; hint: save or close it there"
        ));
    }
    match error.sqlite_error_code()? {
        ErrorCode::DiskFull => Some(message!("; hint: make room on the disk of this file")),
        ErrorCode::SystemIoFailure => Some(message!(
            "; its disk is full or fails; hint: make room, or check the disk"
        )),
        _ => None,
    }
}

/// Renames a table, even if the file has a broken view. The names must be quoted where SQL needs that.
///
/// # Errors
/// Returns an error if the file cannot be written.
pub fn rename_table(connection: &Connection, old: &str, new: &str) -> rusqlite::Result<()> {
    connection.pragma_update(None, "writable_schema", true)?;
    let renamed = connection.execute_batch(&format!("ALTER TABLE {old} RENAME TO {new}"));
    connection.pragma_update(None, "writable_schema", false)?;
    renamed
}
