//! GeoPackage sink: writes one SQLite file that QGIS and GDAL can open.
//!
//! Features and ledger are in the same file and change in the same transaction, so an event is in
//! both or in neither. The file uses write-ahead logging with `synchronous=FULL`: acknowledged
//! changes have reached the disk. When the sink is idle, the file itself is complete, so that it
//! can be copied. A closed file has no write-ahead log.

mod bookmarks;
pub(crate) mod bounds;
pub(crate) mod boxes;
mod bulk;
pub(crate) mod check;
mod columns;
mod compare;
#[allow(missing_docs, reason = "public only for the crate of the copies")]
pub(crate) mod connection;
pub(crate) mod declaration;
pub(crate) mod functions;
mod geometry;
#[allow(missing_docs, reason = "public only for the crate of the copies")]
pub(crate) mod index;
mod journal;
mod layer;
mod ledger;
mod multi;
mod owners;
mod packed_tree;
mod parameter;
mod reading;
mod replica;
pub(crate) mod row;
pub(crate) mod schema;
mod settings;
mod shared;
mod status;
mod table;
mod values;
mod widen;
mod write;

use std::{
    cell::Cell,
    path::Path,
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use async_trait::async_trait;
use geoclaim_common::{Fault, Spool, sqlite::SqliteFile, telemetry};
use parking_lot::Mutex;
pub use rusqlite;
use rusqlite::Transaction;

use super::{
    Bookmark, BookmarkMove, Change, Effect, Features, MatchedEnvelope, OnLeft, OwnerKey, Replica,
    Sink,
    binding::{Binding, fenced},
    foreign::OtherOwners,
    overrule::WriteMode,
    tables::LayerTables,
    wkb,
};
use crate::feature_index::note_sizes::NoteSizes;
use connection::LayerConnection;
use settings::WriteSettings;
use shared::{GeoPackageLocks, OpenGeoPackage};

pub(crate) use connection::layer_names;

/// Name of the layer that contains the features, unless the caller names another.
pub(crate) const LAYER: &str = super::DEFAULT_LAYER;

/// Number of events up to which a batch goes ahead of the long work of other layers.
const SMALL_BATCH: usize = 100;

/// Statements that an embedding application adds to the transaction of each batch.
pub trait GeoPackageHook: Send + Sync + std::fmt::Debug {
    /// Runs after the features are written and before the commit, with the effect of each change.
    /// Must not commit. It can run more than once for a batch, but at most one of those
    /// transactions commits.
    ///
    /// # Errors
    /// The transaction is rolled back. If the file is busy, the consumer retries the batch. If the
    /// data causes the error, as a violated constraint does, the consumer writes a dead letter for
    /// the affected record. Any other error stops the consumer.
    fn run(
        &self,
        transaction: &Transaction<'_>,
        batch: &[Change],
        effects: &[Effect],
    ) -> rusqlite::Result<()>;
}

/// Sink that writes to a GeoPackage.
#[derive(Debug)]
pub struct GeoPackageSink {
    file: SqliteFile,
    locks: Arc<GeoPackageLocks>,
    /// `None` when the sink is closed.
    open: Mutex<Option<Arc<OpenGeoPackage>>>,
    tables: Arc<LayerTables>,
    settings: WriteSettings,
    binding: Mutex<Option<Binding>>,
    is_read_only: bool,
    note_sizes: Arc<NoteSizes>,
    /// Other owners whose rows a comparison counts as those of the bound one.
    read_as: Mutex<Vec<OwnerKey>>,
}

impl GeoPackageSink {
    /// Opens a GeoPackage, or creates it; the directory must exist. `consumer` is the name under
    /// which the ledger records events.
    ///
    /// # Errors
    /// [`geoclaim_common::FaultKind::Configuration`] if the file cannot be opened, or is not a
    /// GeoPackage of geoclaim.
    pub fn open(path: impl AsRef<Path>, consumer: impl Into<Arc<str>>) -> Result<Self, Fault> {
        Self::open_layer(path.as_ref(), LAYER, consumer.into(), &Spool::default())
    }

    /// Opens a layer of a GeoPackage like [`Self::open`]. Each layer has its own features, columns,
    /// ledger and bookmarks. Names that differ only in case are one layer. The sink uses the
    /// [spool](Self::spool) also to sort a missing spatial index.
    ///
    /// # Errors
    /// Also if the name is empty, reserved or longer than 63 bytes, or if another table has it.
    pub fn open_layer(
        path: &Path,
        layer: &str,
        consumer: Arc<str>,
        spool: &Spool,
    ) -> Result<Self, Fault> {
        // Checks the name before the file is created.
        let tables = Cell::new(Ok(LayerTables::of_gpkg(layer, &[])?));
        let file = SqliteFile::open_copy(path, schema::is_ours, |file| {
            tables.set(schema::prepare(file, layer, spool)?);
            Ok(())
        })?;
        Ok(
            Self::new(OpenGeoPackage::of(file), tables.into_inner()?, consumer)
                .spool(spool.clone()),
        )
    }

    /// Opens a layer like [`Self::open_layer`]. All sinks of the process that are opened in this way with
    /// one path share a connection.
    #[doc(hidden)]
    pub async fn open_shared(
        path: &Path,
        layer: &str,
        consumer: Arc<str>,
        spool: &Spool,
    ) -> Result<Self, Fault> {
        // Checks the name before the file is created.
        LayerTables::of_gpkg(layer, &[])?;
        let open = OpenGeoPackage::shared(path).await?;

        let guard = open.locks.connection.lock().await;
        let layer = layer.to_owned();
        let spool = spool.clone();
        let tables = open
            .file
            .with(move |file| schema::prepare(file, &layer, &spool))
            .await??;
        drop(guard);
        Ok(Self::new(open, tables, consumer))
    }

    /// Returns whether a sink of [`Self::open_shared`] has a file open.
    #[doc(hidden)]
    pub async fn is_open(path: &Path) -> bool {
        OpenGeoPackage::is_shared(path).await
    }

    /// Returns whether those sinks have a file open that was deleted or replaced.
    #[doc(hidden)]
    pub async fn is_lost(path: &Path) -> bool {
        OpenGeoPackage::is_lost(path).await
    }

    /// Opens an existing layer only to compare it. No byte of the file changes.
    ///
    /// # Errors
    /// Returns an error if the file lacks the layer, or if the layer must be migrated first.
    pub fn open_to_read(path: &Path, layer: &str, consumer: &str) -> Result<Self, Fault> {
        let (file, tables) = SqliteFile::open_to_read(path, |file| reading::prepare(file, layer))?;
        Ok(Self {
            is_read_only: true,
            ..Self::new(OpenGeoPackage::of(file), tables?, consumer.into())
        })
    }

    /// Checks that a file has this layer, or none of geoclaim. Changes nothing.
    ///
    /// # Errors
    /// Returns an error that names the layers of the file.
    pub fn check_layer(path: &Path, layer: &str) -> Result<(), Fault> {
        let (_, layers) = SqliteFile::open_to_read(path, reading::list_layers)?;
        if layers.is_empty() {
            return Ok(());
        }
        reading::find_layer(&layers, layer).map(drop)
    }

    /// Returns the layers of a file that consumers have created; with `only`, just that one. Changes nothing.
    ///
    /// # Errors
    /// Returns an error if the file cannot be read.
    pub fn layers(path: &Path, only: Option<&str>) -> Result<Vec<String>, Fault> {
        let (_, layers) = SqliteFile::open_to_read(path, reading::list_layers)?;
        let Some(only) = only else {
            return Ok(layers);
        };
        match reading::find_layer(&layers, only) {
            Ok(tables) => Ok(vec![tables.name().to_owned()]),
            Err(_) => Ok(Vec::new()),
        }
    }

    fn new(open: Arc<OpenGeoPackage>, tables: LayerTables, consumer: Arc<str>) -> Self {
        Self {
            file: open.file.clone(),
            locks: Arc::clone(&open.locks),
            open: Mutex::new(Some(open)),
            tables: Arc::new(tables),
            is_read_only: false,
            note_sizes: Arc::default(),
            binding: Mutex::default(),
            read_as: Mutex::default(),
            settings: WriteSettings {
                consumer,
                on_left: OnLeft::default(),
                hook: None,
                columns: Arc::default(),
                has_shrunk: Arc::default(),
                has_state: Arc::default(),
                spool: wkb::spool(Spool::default()),
            },
        }
    }

    /// Sets how the sink treats a feature that leaves the areas. [`OnLeft::Mark`] keeps the row and
    /// sets `left_at`. Default: [`OnLeft::Remove`].
    #[must_use]
    pub fn on_left(mut self, on_left: OnLeft) -> Self {
        self.settings.on_left = on_left;
        self
    }

    /// Adds statements to the transaction of each batch.
    #[must_use]
    pub fn with_statements(mut self, statements: Arc<dyn GeoPackageHook>) -> Self {
        self.settings.hook = Some(statements);
        self
    }

    /// Sets the directory for temporary files of large geometries and of sorting. Default: that of [`Spool`].
    #[must_use]
    pub fn spool(mut self, spool: Spool) -> Self {
        self.settings.spool = wkb::spool(spool);
        self
    }

    /// Runs `work` on the tables of the layer, on a blocking thread.
    async fn with<T: Send + 'static>(
        &self,
        work: impl FnOnce(LayerConnection<'_>) -> rusqlite::Result<T> + Send + 'static,
    ) -> Result<T, Fault> {
        let tables = Arc::clone(&self.tables);
        let _guard = self.locks.connection.lock().await;
        self.file
            .with(move |file| {
                work(LayerConnection {
                    file,
                    tables: &tables,
                })
            })
            .await
    }

    /// Runs `work` like [`Self::with`]. It also gets the name of the consumer.
    async fn with_consumer<T: Send + 'static>(
        &self,
        work: impl FnOnce(LayerConnection<'_>, &str) -> rusqlite::Result<T> + Send + 'static,
    ) -> Result<T, Fault> {
        let consumer = Arc::clone(&self.settings.consumer);
        self.with(move |connection| work(connection, &consumer))
            .await
    }

    /// Runs `work`, which only reads, like [`Self::with`]. It also gets the other owners.
    async fn with_others<T: Send + 'static>(
        &self,
        work: impl FnOnce(LayerConnection<'_>, &OtherOwners) -> rusqlite::Result<T> + Send + 'static,
    ) -> Result<T, Fault> {
        let binding = *self.binding.lock();
        let read_as = self.read_as.lock().clone();
        self.with_consumer(move |connection, consumer| {
            let mut others = owners::others(connection, consumer, binding)?;
            others.keys.retain(|key| !read_as.contains(key));
            work(connection, &others)
        })
        .await
    }

    async fn write(&self, batch: Arc<Vec<Change>>, mode: WriteMode) -> Result<Vec<Effect>, Fault> {
        let _guard = if mode == WriteMode::Overrule || batch.len() > SMALL_BATCH {
            Some(self.locks.long_work.lock().await)
        } else {
            None
        };

        let settings = self.settings.clone();
        let binding = *self.binding.lock();
        self.with(move |connection| {
            let apply = || write::apply(connection, &settings, binding, &batch, mode);
            if write::has_small_statements(&settings, &batch) {
                journal::in_memory(connection.file, apply)
            } else {
                apply()
            }
        })
        .await?
        .ok_or_else(fenced)
    }
}

#[async_trait]
impl Sink for GeoPackageSink {
    fn keeps_newest(&self) -> bool {
        true
    }

    /// Returns the memory for the encoded geometry. SQLite holds the whole row in memory. The sink
    /// also holds a small geometry in a buffer.
    fn memory_for(&self, length: u64, vertex_count: Option<u64>) -> u64 {
        let encoded = wkb::encoded_bytes(length, vertex_count);
        encoded.saturating_add(encoded.min(wkb::LARGE_BYTES))
    }

    async fn apply(&self, batch: Arc<Vec<Change>>) -> Result<Vec<Effect>, Fault> {
        self.write(batch, WriteMode::Apply).await
    }

    async fn has_applied(&self, events: Arc<Vec<MatchedEnvelope>>) -> Result<Vec<bool>, Fault> {
        let consumer = Arc::clone(&self.settings.consumer);
        self.with_others(move |connection, others| {
            events
                .iter()
                .map(|event| {
                    let foreign =
                        owners::foreign_entry(connection, others, &event.envelope.feature_id)?;
                    Ok(foreign.is_none() && ledger::has_applied(connection, &consumer, event)?)
                })
                .collect()
        })
        .await
    }

    async fn features(&self, cursor: u64) -> Result<Features, Fault> {
        self.with(move |connection| ledger::features(connection, cursor))
            .await
    }

    async fn store_discarded(&self, note: Vec<u8>, max_bytes: u64) -> Result<(), Fault> {
        let sizes = Arc::clone(&self.note_sizes);
        self.with_consumer(move |connection, consumer| {
            ledger::store_discarded(connection, consumer, &note, max_bytes, &sizes)
        })
        .await
    }

    async fn load_discarded(&self) -> Result<Vec<Vec<u8>>, Fault> {
        self.with_consumer(ledger::load_discarded)
            .await
            .inspect(|notes| self.note_sizes.load(notes))
    }

    async fn bookmarks(&self, topic: &str) -> Result<Option<Vec<Bookmark>>, Fault> {
        let topic = topic.to_owned();
        self.with_consumer(move |connection, consumer| {
            bookmarks::read(connection, consumer, &topic)
        })
        .await
        .map(Some)
    }

    async fn move_bookmarks(&self, topic: &str, moves: Vec<BookmarkMove>) -> Result<bool, Fault> {
        let topic = topic.to_owned();
        let binding = *self.binding.lock();
        self.with_consumer(move |connection, consumer| {
            bookmarks::store(connection, consumer, binding, &topic, &moves)
        })
        .await
    }

    fn replica(&self) -> Option<&dyn Replica> {
        Some(self)
    }

    async fn forget(&self, older_than: Duration, most: u32) -> Result<u64, Fault> {
        self.with_consumer(move |connection, consumer| {
            ledger::forget(connection, consumer, older_than, most)
        })
        .await
    }

    async fn close(&self) -> Result<(), Fault> {
        if self.settings.has_shrunk.swap(false, Ordering::Relaxed) {
            // Another program can use the file. The features are complete without this.
            if let Err(fault) = self.with(bounds::refresh).await {
                telemetry::minor_failure("update the bounds of the layer", &fault);
            }
        }
        let open = self.open.lock().take();
        match open {
            Some(open) => open.close(self.is_read_only).await,
            None => Ok(()),
        }
    }
}
