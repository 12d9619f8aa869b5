//! One read transaction of a GeoPackage, which its tables use in turn.

use std::{ops::Deref, path::Path, sync::Arc};

use parking_lot::{Condvar, Mutex};
use rusqlite::Connection;

use super::connect;

/// A file as it was when this was made.
#[derive(Debug)]
pub(in crate::source) struct FileMoment {
    idle: Mutex<Option<Connection>>,
    is_back: Condvar,
}

/// The connection of a [`FileMoment`], until this is dropped.
#[derive(Debug)]
pub(in crate::source) struct LentConnection {
    connection: Option<Connection>,
    owner: Arc<FileMoment>,
}

impl FileMoment {
    pub(in crate::source) fn of(file: &Path) -> Result<Arc<Self>, String> {
        Ok(Arc::new(Self {
            idle: Mutex::new(Some(connect(file)?)),
            is_back: Condvar::new(),
        }))
    }

    /// Waits until the thread that has read the table before has ended.
    pub(in crate::source) fn lend(self: &Arc<Self>) -> LentConnection {
        let mut idle = self.idle.lock();
        self.is_back.wait_while(&mut idle, |it| it.is_none());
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
        self.owner.is_back.notify_one();
    }
}
