//! A connection that async code shares.

use std::{
    path::{Path, PathBuf},
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::Duration,
};

use parking_lot::Mutex;
use rusqlite::Connection;

use super::{cannot_open, fault_of, file_number, merge_log, open, open_copy, open_copy_to_read};
use crate::{Fault, FaultKind, task::blocking};

/// Time without a change after which the write-ahead log is merged into the file.
const IDLE: Duration = Duration::from_millis(500);

/// Open SQLite file for async code: runs its statements on blocking threads. Clones share its
/// connection.
#[derive(Clone, Debug)]
pub struct SqliteFile {
    path: PathBuf,
    /// Value of [`file_number`] when the file was opened.
    number: Option<u64>,
    connection: Arc<Mutex<Option<Connection>>>,
    merge: Arc<LogMerge>,
}

/// State of [`SqliteFile::merge_log_when_idle`].
#[derive(Debug, Default)]
struct LogMerge {
    /// Number of calls so far.
    calls: AtomicU64,
    is_scheduled: AtomicBool,
}

impl SqliteFile {
    /// Opens a file like [`open`].
    ///
    /// # Errors
    /// Returns the errors of [`open`].
    pub fn open(
        path: &Path,
        is_ours: impl Fn(&Connection) -> rusqlite::Result<bool>,
        prepare: impl Fn(&mut Connection) -> rusqlite::Result<()>,
    ) -> Result<Self, Fault> {
        Ok(Self::of(path, open(path, is_ours, prepare)?))
    }

    /// Opens a file like [`open_copy`].
    ///
    /// # Errors
    /// Returns the errors of [`open`].
    pub fn open_copy(
        path: &Path,
        is_ours: impl Fn(&Connection) -> rusqlite::Result<bool>,
        prepare: impl Fn(&mut Connection) -> rusqlite::Result<()>,
    ) -> Result<Self, Fault> {
        Ok(Self::of(path, open_copy(path, is_ours, prepare)?))
    }

    /// Opens an existing file only to read it. `prepare` may create temporary tables.
    ///
    /// # Errors
    /// [`FaultKind::Configuration`] if the file cannot be read.
    pub fn open_to_read<T>(
        path: &Path,
        prepare: impl FnOnce(&Connection) -> rusqlite::Result<T>,
    ) -> Result<(Self, T), Fault> {
        let connection = open_copy_to_read(path).map_err(|error| cannot_open(path, &*error, ""))?;
        let unusable = |error| fault_of(path, &error);
        let prepared = prepare(&connection).map_err(unusable)?;
        connection
            .pragma_update(None, "query_only", true)
            .map_err(unusable)?;
        Ok((Self::of(path, connection), prepared))
    }

    fn of(path: &Path, connection: Connection) -> Self {
        Self {
            path: path.to_owned(),
            number: file_number(path),
            connection: Arc::new(Mutex::new(Some(connection))),
            merge: Arc::default(),
        }
    }

    /// Returns the path of the file.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Runs `work` on the connection, on a blocking thread. If it writes, the log is
    /// [merged later](Self::merge_log_when_idle).
    ///
    /// # Errors
    /// Returns the error of `work`, classified by [`fault_of`]. Also returns an error if the file
    /// was deleted, because SQLite would continue without it.
    pub async fn with<T: Send + 'static>(
        &self,
        work: impl FnOnce(&mut Connection) -> rusqlite::Result<T> + Send + 'static,
    ) -> Result<T, Fault> {
        let file = self.clone();
        blocking(move || file.run_blocking(work)).await
    }

    /// Runs `work` with the connection, and schedules a merge of the write-ahead log if it has
    /// changed rows. Fails if the file was closed, deleted or replaced.
    fn run_blocking<T>(
        &self,
        work: impl FnOnce(&mut Connection) -> rusqlite::Result<T>,
    ) -> Result<T, Fault> {
        let mut connection = self.connection.lock();
        let Some(connection) = connection.as_mut() else {
            let detail = message!("cannot use {}: the file is closed", self.path.display());
            return Err(Fault::new(FaultKind::Fenced, detail));
        };
        if file_number(&self.path) != self.number {
            return Err(Fault::configuration(message!(
                "cannot use {}: the file was deleted or replaced; hint: start the program again",
                self.path.display()
            )));
        }

        let changes_before = connection.total_changes();
        let result = work(connection);
        if connection.total_changes() != changes_before {
            self.merge_log_when_idle();
        }
        result.map_err(|error| fault_of(&self.path, &error))
    }

    /// Merges the write-ahead log into the file when this method was not called for half a second.
    /// The log is then empty, and the file can be copied.
    pub fn merge_log_when_idle(&self) {
        self.merge.calls.fetch_add(1, Ordering::Relaxed);
        if self.merge.is_scheduled.swap(true, Ordering::AcqRel) {
            return;
        }

        let file = self.clone();
        tokio::spawn(async move {
            let calls = || file.merge.calls.load(Ordering::Relaxed);
            let mut seen_calls = 0;
            loop {
                while seen_calls != calls() {
                    seen_calls = calls();
                    tokio::time::sleep(IDLE).await;
                }

                // Fails if the file was closed, which merges the log, too.
                if let Ok(false) = file.with(|connection| merge_log(connection)).await {
                    // Another program still reads older data.
                    tokio::time::sleep(IDLE).await;
                    continue;
                }

                file.merge.is_scheduled.store(false, Ordering::Release);
                // A call since the last poll has not scheduled a merge, so this task goes on.
                if seen_calls == calls() || file.merge.is_scheduled.swap(true, Ordering::AcqRel) {
                    return;
                }
            }
        });
    }

    /// Closes the connection. When the last connection closes, SQLite merges the write-ahead log
    /// into the file.
    ///
    /// # Errors
    /// Returns an error if the log cannot be merged. Nothing is lost.
    pub async fn close(&self) -> Result<(), Fault> {
        let connection = self.connection.lock().take();
        let path = self.path.clone();
        blocking(move || match connection {
            Some(connection) => connection
                .close()
                .map_err(|(_, error)| fault_of(&path, &error)),
            None => Ok(()),
        })
        .await
    }
}
