//! One read transaction of a GeoPackage, which its tables use in turn.

use std::{ops::Deref, path::Path, sync::Arc};

use geoclaim_common::Message;
use parking_lot::{Condvar, Mutex};
use rusqlite::Connection;
use tempfile::TempDir;

use super::connect;

/// A read transaction, which sees a file as it was when the transaction began.
#[derive(Debug)]
pub(in crate::source) struct GpkgSnapshot {
    idle: Mutex<Option<Connection>>,
    returned: Condvar,
    /// Temporary folder of the file. It is dropped after the connection.
    _folder: Option<TempDir>,
}

/// The connection of a [`GpkgSnapshot`], until this is dropped.
#[derive(Debug)]
pub(in crate::source) struct LentConnection {
    connection: Option<Connection>,
    owner: Arc<GpkgSnapshot>,
}

impl GpkgSnapshot {
    pub(in crate::source) fn open(file: &Path) -> Result<Arc<Self>, Message> {
        Ok(Self::with(connect(file)?, None))
    }

    /// Opens a file, and removes its folder at once, so that a killed process leaves nothing. Where
    /// the operating system cannot remove an open file, the folder is removed at the end.
    pub(in crate::source) fn open_temporary(
        file: &Path,
        folder: TempDir,
    ) -> Result<Arc<Self>, Message> {
        let connection = connect(file)?;
        let _ = std::fs::remove_dir_all(folder.path());
        Ok(Self::with(connection, Some(folder)))
    }

    fn with(connection: Connection, folder: Option<TempDir>) -> Arc<Self> {
        Arc::new(Self {
            idle: Mutex::new(Some(connection)),
            returned: Condvar::new(),
            _folder: folder,
        })
    }

    /// Lends the connection. Waits until its previous borrower has dropped it.
    pub(in crate::source) fn lend(self: &Arc<Self>) -> LentConnection {
        let mut idle = self.idle.lock();
        self.returned
            .wait_while(&mut idle, |connection| connection.is_none());
        LentConnection {
            connection: idle.take(),
            owner: Arc::clone(self),
        }
    }
}

impl Deref for LentConnection {
    type Target = Connection;

    fn deref(&self) -> &Connection {
        match &self.connection {
            Some(connection) => connection,
            None => unreachable!("only `drop` takes the connection"),
        }
    }
}

impl Drop for LentConnection {
    fn drop(&mut self) {
        *self.owner.idle.lock() = self.connection.take();
        self.owner.returned.notify_one();
    }
}
