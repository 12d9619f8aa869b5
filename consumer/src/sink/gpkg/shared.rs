//! The connection to a GeoPackage that the sinks of its layers can share.
//!
//! SQLite has one writer at a time. With connections of their own, layers would poll for its lock, and
//! each would have a cache.

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
    sync::{Arc, Weak},
};

use geoclaim_common::{
    Fault,
    sqlite::{SqliteFile, end_logging},
    task::blocking,
    telemetry,
};
use tokio::sync::Mutex;

use super::schema;

/// The shared files, by their path. Locked while one is opened or closed.
static FILES: Mutex<BTreeMap<PathBuf, Weak<OpenGeoPackage>>> = Mutex::const_new(BTreeMap::new());

/// The order in which sinks use a file. They wait here, and not each on a blocking thread.
#[derive(Debug, Default)]
pub(super) struct GeoPackageLocks {
    pub(super) connection: Mutex<()>,
    /// Taken first by a load, a backlog or an index, so that edits and heartbeats wait for one batch at most.
    pub(super) long_work: Mutex<()>,
}

/// A file, which stays open until the last of its sinks closes.
#[derive(Debug)]
pub(super) struct OpenGeoPackage {
    pub(super) file: SqliteFile,
    pub(super) locks: Arc<GeoPackageLocks>,
}

impl OpenGeoPackage {
    pub(super) fn of(file: SqliteFile) -> Arc<Self> {
        Arc::new(Self {
            file,
            locks: Arc::default(),
        })
    }

    /// Returns the connection that this process shares for a file. Opens or creates that if necessary.
    pub(super) async fn shared(path: &Path) -> Result<Arc<Self>, Fault> {
        let mut files = FILES.lock().await;
        if let Some(open) = files.get(path).and_then(Weak::upgrade) {
            return Ok(open);
        }
        let owned = path.to_owned();
        let file = blocking(move || SqliteFile::open_copy(&owned, schema::is_ours, |_| Ok(())));
        let open = Self::of(file.await?);
        files.insert(path.to_owned(), Arc::downgrade(&open));
        Ok(open)
    }

    /// Returns whether a sink of this process shares the connection to a file.
    pub(super) async fn is_shared(path: &Path) -> bool {
        let files = FILES.lock().await;
        files.get(path).is_some_and(|open| open.strong_count() > 0)
    }

    /// Returns whether the shared file of this path was deleted or replaced.
    pub(super) async fn is_lost(path: &Path) -> bool {
        let files = FILES.lock().await;
        match files.get(path).and_then(Weak::upgrade) {
            Some(open) => open.file.with(|_| Ok(())).await.is_err(),
            None => false,
        }
    }

    /// Closes the file, unless another sink still has it.
    pub(super) async fn close(self: Arc<Self>, is_read_only: bool) -> Result<(), Fault> {
        let _files = FILES.lock().await;
        let Some(Self { file, .. }) = Arc::into_inner(self) else {
            return Ok(());
        };
        if !is_read_only && let Err(fault) = file.with(|file| end_logging(file)).await {
            telemetry::minor_failure("end write-ahead logging", &fault);
        }
        file.close().await
    }
}
