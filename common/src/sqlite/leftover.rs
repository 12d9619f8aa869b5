//! Tells whether the write-ahead log that a killed process has left belongs to its file.
//!
//! SQLite lays any log over the file beside it, also over a backup that has replaced the file. Each
//! of these facts proves that a log is foreign:
//!
//! - The header of the file says that it uses no log. That is so for a closed GeoPackage.
//! - The log has *stamps*, and the file has none of them. Each transaction of [`begin`] replaces a
//!   random stamp, and keeps the earlier one beside it. So the log names the stamp that its file had
//!   at first, and each one that a checkpoint can have written since.
//! - The file is intact without the log, and damaged with it. This finds logs of other programs.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs::{self, File},
    io::{self, BufReader, Read as _},
    path::{Path, PathBuf},
    time::Duration,
};

use rusqlite::{
    Connection, ErrorCode, OpenFlags, Transaction, TransactionBehavior, config::DbConfig,
};

use super::rename_table;
use crate::{
    platform::{self, PathLock, connect},
    telemetry,
};

const TABLE: &str = "geoclaim_stamp";

/// Its name in a GeoPackage in which GDAL must not list it.
const HIDDEN_TABLE: &str = "gpkgext_geoclaim_stamp";

const COLUMNS: &str = "(one INTEGER PRIMARY KEY, mark TEXT, earlier BLOB, latest BLOB)";

/// Replaces the stamp. The only row of a table is at the end of its page.
const STAMP: &str = "VALUES (1, 'geoclaim stamp', zeroblob(8), randomblob(8))
  ON CONFLICT DO UPDATE SET mark = excluded.mark, earlier = latest, latest = excluded.latest";

/// Stamp of a file before its first transaction.
const NO_STAMP: Stamp = [0; 8];

/// Offset of the page that SQLite reserves for locks, and never writes.
const LOCK_PAGE_OFFSET: u64 = 1 << 30;

pub(super) type Stamp = [u8; 8];

/// Begins a transaction that writes, and ties its part of the log to the file.
///
/// # Errors
/// Returns an error if the file is busy or cannot be written.
pub fn begin(connection: &Connection) -> rusqlite::Result<Transaction<'_>> {
    let transaction = Transaction::new_unchecked(connection, TransactionBehavior::Immediate)?;
    let is_hidden = transaction.table_exists(None, HIDDEN_TABLE)?;
    let table = if is_hidden { HIDDEN_TABLE } else { TABLE };
    for statement in [
        format!("CREATE TABLE IF NOT EXISTS {table} {COLUMNS}"),
        format!("INSERT INTO {table} {STAMP}"),
    ] {
        transaction.prepare_cached(&statement)?.execute([])?;
    }
    Ok(transaction)
}

/// Gives the table of the stamp a name that GDAL does not list. It keeps its page.
///
/// # Errors
/// Returns an error if the file cannot be written.
pub fn hide_stamp(connection: &Connection) -> rusqlite::Result<()> {
    if connection.table_exists(None, HIDDEN_TABLE)? {
        Ok(())
    } else if connection.table_exists(None, TABLE)? {
        rename_table(connection, TABLE, HIDDEN_TABLE)
    } else {
        connection.execute_batch(&format!("CREATE TABLE {HIDDEN_TABLE} {COLUMNS}"))
    }
}

/// Returns the path of a file that SQLite keeps beside another. SQLite follows symbolic links.
pub(super) fn companion_of(path: &Path, ending: &str) -> PathBuf {
    let real = fs::canonicalize(path).unwrap_or_else(|_| path.to_owned());
    platform::with_ending(&real, ending)
}

/// Returns the path of the log of a file.
pub fn log_of(path: &Path) -> PathBuf {
    companion_of(path, "-wal")
}

/// Empties the log of a file if it is foreign.
///
/// # Errors
/// Returns an error if such a log cannot be written.
pub fn discard_if_foreign(path: &Path) -> io::Result<()> {
    if_foreign(path, || {
        let log = File::options().write(true).open(log_of(path))?;
        log.set_len(0)?;
        telemetry::foreign_log(path, "wal");
        log.sync_all()
    })?;
    Ok(())
}

/// Returns whether the log of a file is foreign. If so, runs `act` while no other program can use the
/// file. A log that a program still uses counts as belonging to the file.
pub(super) fn if_foreign(path: &Path, act: impl FnOnce() -> io::Result<()>) -> io::Result<bool> {
    let log_path = log_of(path);
    if !fs::metadata(&log_path).is_ok_and(|metadata| metadata.len() > 0) {
        return Ok(false);
    }

    // Otherwise, two processes that start together would take each other for users of the log.
    let _lock = match PathLock::wait(&log_path) {
        Ok(None) => return Ok(false),
        // A reader may be unable to create the lock.
        Err(error) if error.kind() == io::ErrorKind::PermissionDenied => None,
        Err(error) if error.kind() == io::ErrorKind::ReadOnlyFilesystem => None,
        lock => lock?,
    };
    let Some(with_log) = open_alone(path) else {
        return Ok(false);
    };

    // Closing a file ends all locks that the process has on it. So the file is opened only while no
    // other connection has it, and is closed before `with_log`.
    let file = File::open(path)?;
    let log = File::open(&log_path)?;
    let file_metadata = file.metadata()?;
    let log_metadata = log.metadata()?;
    let is_written_later = platform::may_be_newer(&file_metadata, &log_metadata);
    let is_foreign = log_metadata.len() > 0
        && (contradicts(&file, &log)? || (is_written_later && is_damaged_by_log(path, &with_log)));
    if is_foreign {
        act()?;
    }
    Ok(is_foreign)
}

fn is_damaged_by_log(path: &Path, with_log: &Connection) -> bool {
    !is_intact(with_log) && open_without_log(path).is_ok_and(|without_log| is_intact(&without_log))
}

/// Locks a file without changing it. Returns `None` if another connection has it open.
fn open_alone(path: &Path) -> Option<Connection> {
    let flags = OpenFlags::default() - OpenFlags::SQLITE_OPEN_CREATE;
    let connection = connect(path, flags).ok()?;
    let keeps_log = DbConfig::SQLITE_DBCONFIG_NO_CKPT_ON_CLOSE;
    connection.set_db_config(keeps_log, true).ok()?;
    connection.busy_timeout(Duration::ZERO).ok()?;
    let locked = connection.execute_batch("PRAGMA locking_mode = exclusive; PRAGMA schema_version");
    match locked.map_err(|error| error.sqlite_error_code()) {
        Ok(()) | Err(Some(ErrorCode::DatabaseCorrupt)) => Some(connection),
        Err(_) => None,
    }
}

/// Opens a file for reading, without its log and without locks.
pub(super) fn open_without_log(path: &Path) -> rusqlite::Result<Connection> {
    let url = fs::canonicalize(path)
        .ok()
        .and_then(|path| url::Url::from_file_path(path).ok())
        .ok_or_else(|| rusqlite::Error::InvalidPath(path.to_owned()))?;
    let flags = OpenFlags::SQLITE_OPEN_READ_ONLY | OpenFlags::SQLITE_OPEN_URI;
    // SQLite takes the server of a share only as a part of the path.
    let server = url
        .host_str()
        .map(|host| format!("//{host}"))
        .unwrap_or_default();
    connect(format!("file://{server}{}?immutable=1", url.path()), flags)
}

fn is_intact(connection: &Connection) -> bool {
    connection
        .query_row("PRAGMA integrity_check(1)", [], |row| {
            row.get::<_, String>(0)
        })
        .is_ok_and(|result| result == "ok")
}

/// Returns whether the header of a file says that it uses a log.
pub(super) fn uses_log(file: &File) -> io::Result<bool> {
    Ok(bytes_at(file, 18, 2)? == [2, 2])
}

/// Returns whether the header or the stamp of a file shows that a log is foreign.
fn contradicts(file: &File, log: &File) -> io::Result<bool> {
    if !uses_log(file)? {
        return Ok(true);
    }
    let log = LoggedPages::read(log)?;
    // `VACUUM`, `auto_vacuum` and a restore by SQLite can move the stamp, or bring another one.
    if log.stamps.is_empty() || log.is_whole() || moves_pages(file)? {
        return Ok(false);
    }

    for (number, stamps) in &log.stamps {
        let page = bytes_at(file, (number - 1) * log.page_bytes, log.page_bytes)?;
        let is_known = stamps_of(&page).is_some_and(|[_, latest]| stamps.contains(&latest));
        // A log that has created the table does not know what the file had there.
        if is_known || stamps.contains(&NO_STAMP) {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Returns whether a file has `auto_vacuum`.
pub(super) fn moves_pages(file: &File) -> io::Result<bool> {
    Ok(bytes_at(file, 52, 4)? != [0; 4])
}

/// Reads a big-endian number of four bytes.
pub(super) fn number_at(bytes: &[u8], at: usize) -> u64 {
    bytes[at..at + 4]
        .iter()
        .fold(0, |number, byte| number << 8 | u64::from(*byte))
}

/// Reads a part of a file. Beyond its end, the bytes are zero.
pub(super) fn bytes_at(file: &File, offset: u64, length: u64) -> io::Result<Vec<u8>> {
    let mut bytes = vec![0; length as usize];
    match platform::read_at(file, &mut bytes, offset) {
        Err(error) if error.kind() != io::ErrorKind::UnexpectedEof => Err(error),
        _ => Ok(bytes),
    }
}

/// Returns the earlier and the latest stamp, if a page is that of their table.
pub(super) fn stamps_of(page: &[u8]) -> Option<[Stamp; 2]> {
    let (rest, latest) = page.split_last_chunk()?;
    let (rest, earlier) = rest.split_last_chunk()?;
    let is_leaf_with_one_row = matches!(rest, [13, _, _, 0, 1, ..]);
    (is_leaf_with_one_row && rest.ends_with(b"geoclaim stamp")).then_some([*earlier, *latest])
}

/// What the committed transactions of a log have written. The format is described at
/// <https://sqlite.org/fileformat2.html#walformat>.
#[derive(Default)]
struct LoggedPages {
    page_bytes: u64,
    /// Number of pages that the file has after the last transaction.
    file_pages: u64,
    numbers: BTreeSet<u64>,
    /// Stamps by the number of their page.
    stamps: BTreeMap<u64, Vec<Stamp>>,
}

impl LoggedPages {
    /// Reads which pages and stamps the committed transactions of a write-ahead log have written.
    fn read(log: &File) -> io::Result<Self> {
        let mut log = BufReader::new(log);
        let mut header = [0; 32];
        let mut pages = Self::default();
        if !read_whole(&mut log, &mut header)? {
            return Ok(pages);
        }
        pages.page_bytes = number_at(&header, 8).clamp(512, 65_536);

        // A frame has a header of 24 bytes, and then a page. Its header begins with the page
        // number, the pages of the file if the frame ends a transaction or else 0, and the salts.
        let mut frame = vec![0; 24 + pages.page_bytes as usize];
        // The pages of a transaction that has not committed yet.
        let mut pending = Vec::new();
        // Frames with other salts are left from before the log started anew.
        while read_whole(&mut log, &mut frame)? && frame[8..16] == header[16..24] {
            pending.push((number_at(&frame, 0).max(1), stamps_of(&frame[24..])));
            let file_pages_at_commit = number_at(&frame, 4);
            if file_pages_at_commit == 0 {
                continue;
            }
            pages.file_pages = file_pages_at_commit;
            for (number, stamps) in pending.drain(..) {
                pages.numbers.insert(number);
                if let Some(stamps) = stamps {
                    pages.stamps.entry(number).or_default().extend(stamps);
                }
            }
        }
        Ok(pages)
    }

    /// Returns whether the log has all pages, so that nothing of the file shows through.
    fn is_whole(&self) -> bool {
        let lock_page = LOCK_PAGE_OFFSET / self.page_bytes + 1;
        (1..=self.file_pages).all(|number| self.numbers.contains(&number) || number == lock_page)
    }
}

/// Fills a buffer. Returns `false` if the input ends before that.
fn read_whole(input: &mut BufReader<&File>, buffer: &mut [u8]) -> io::Result<bool> {
    match input.read_exact(buffer) {
        Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => Ok(false),
        read => read.map(|()| true),
    }
}
