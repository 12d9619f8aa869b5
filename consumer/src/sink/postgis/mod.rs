//! PostGIS sink: features and ledger in one PostgreSQL database, changed in the same transaction.
//!
//! ```text
//! features          fid, consumer, feature_id, geom (4326), geom_z, properties (jsonb),
//!                   areas (text[]), event_id, version, occurred_at, body_sha256, left_at,
//!                   clipped_to
//!                   unique (consumer, feature_id), GiST on geom
//! geoclaim_ledger   consumer, event_id, feature_id, outcome, recorded_at
//! geoclaim_features last change of every feature, including deletions
//! geoclaim_notes    notes about skipped events
//! geoclaim_areas    digests of the areas whose features each consumer has stored
//! geoclaim_copies   status of each consumer's copy of each dataset
//! geoclaim_columns  attribute column of each property
//! geoclaim_schema   one row: the version of these tables
//! ```
//!
//! Each consumer name has its own features and ledger. Regional consumers can therefore share a
//! database without changing each other's features. Another layer, such as `roads`, has the tables
//! `roads`, `geoclaim_roads_ledger` and so on. They are in the schema of the layer, or else in the
//! first schema of the search path.
//!
//! Each statement runs in a transaction that brings its own settings. So the sink works behind a pooler,
//! and the sinks of several layers can share a `pool` of connections.
//!
//! A batch is one transaction at READ COMMITTED. Serialisation failures, deadlocks and lost
//! connections are [`geoclaim_common::FaultKind::Unavailable`]: the consumer retries the whole
//! batch. If the response to a COMMIT is lost, the transaction may have been committed. The consumer
//! then commits no offsets and retries; the ledger shows which events were applied.
//!
//! A batch reaches its rows in these steps:
//!
//! 1. `columns` adds or widens the attribute columns that its properties need.
//! 2. `write` begins the transaction, passes the `fence`, and locks the last changes of its features.
//! 3. `decide` finds the effect of each change, without I/O.
//! 4. `rows` turns the decision into arrays, which `write` sends to the prepared `statements`.
//!
//! New features of a load or a large batch take `bulk` instead of locks and arrays.

mod access;
mod binary_rows;
mod bookmarks;
mod bulk;
mod check;
mod columns;
mod compare;
mod decide;
mod dependents;
mod fence;
mod index;
mod loaded;
mod lost_columns;
mod notes;
mod owners;
mod pipeline;
mod pool;
mod reading;
mod refill;
mod replica;
mod rows;
mod schema;
mod settings;
mod statements;
mod types;
mod upload;
mod write;

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use async_trait::async_trait;
use geoclaim_common::{Fault, FaultKind, Spool};
pub use tokio_postgres;
use tokio_postgres::Transaction;

use super::{
    Bookmark, BookmarkMove, Change, DEFAULT_LAYER, Effect, Features, MatchedEnvelope, OnLeft,
    Replica, Sink, binding::Binding, overrule::WriteMode, tables::LayerTables, wkb,
};
use crate::{
    feature_index::note_sizes::NoteSizes,
    postgres::{Database, fault_of},
};
use access::LayerAccess;
use notes::ConsumerBookkeeping;
use pool::{PoolWork, PostgisPool, TakenClient};
use refill::RefillTask;
use settings::BatchSettings;
use statements::PreparedConnection;
use write::WriteError;

/// Statements that an embedding application adds to the transaction of each batch.
#[async_trait]
pub trait PostgisHook: Send + Sync + std::fmt::Debug {
    /// Runs after the features are written and before COMMIT, with the effect of each change. Must
    /// not commit. It can run more than once for a batch, but at most one of those transactions
    /// commits.
    ///
    /// # Errors
    /// The transaction is rolled back. After [`FaultKind::Unavailable`], the consumer retries the
    /// batch. After [`FaultKind::Rejected`], the sink applies the changes in smaller batches and rejects
    /// those that fail. [`FaultKind::Configuration`] stops the consumer.
    async fn run(
        &self,
        transaction: &Transaction<'_>,
        batch: &[Change],
        effects: &[Effect],
    ) -> Result<(), Fault>;
}

/// Sink that writes to a PostgreSQL database with PostGIS.
#[derive(Debug)]
pub struct PostgisSink {
    access: LayerAccess,
    tables: Arc<LayerTables>,
    consumer: String,
    on_left: OnLeft,
    hook: Option<Arc<dyn PostgisHook>>,
    spool: Spool,
    refill: RefillTask,
    note_sizes: NoteSizes,
    binding: parking_lot::Mutex<Option<Binding>>,
    /// Whether the topic has a complete state.
    has_state: parking_lot::Mutex<bool>,
    /// Properties for which a comparison has seen a decimal number with an exponent.
    decimals: parking_lot::Mutex<BTreeSet<String>>,
}

impl PostgisSink {
    /// Connects, and creates or migrates the tables. `consumer` is the name under which features
    /// and ledger are kept.
    ///
    /// # Errors
    /// [`FaultKind::Configuration`] if the URL, the permissions or the extension are wrong, or if a
    /// newer geoclaim has migrated the tables. [`FaultKind::Unavailable`] if the server does not
    /// respond.
    pub async fn open(url: &str, consumer: impl Into<String>) -> Result<Self, Fault> {
        Self::open_layer(url, DEFAULT_LAYER, consumer).await
    }

    /// Opens the table `[SCHEMA.]TABLE` like [`Self::open`], and creates a missing schema. Each table
    /// has its own features, columns, ledger and bookmarks. Upper and lower case differ.
    ///
    /// # Errors
    /// Also if a name is empty, reserved or longer than 63 bytes, or if another table has it.
    pub async fn open_layer(
        url: &str,
        layer: &str,
        consumer: impl Into<String>,
    ) -> Result<Self, Fault> {
        let tables = LayerTables::of_postgis(layer)?;
        let pool = PostgisPool::single(Database::parse(url)?);
        Self::open_in(pool, tables, consumer.into()).await
    }

    /// Opens a table like [`Self::open_layer`]. All sinks of the process that are opened in this way with
    /// one URL share a few connections.
    #[doc(hidden)]
    pub async fn open_shared(url: &str, layer: &str, consumer: &str) -> Result<Self, Fault> {
        let tables = LayerTables::of_postgis(layer)?;
        Self::open_in(PostgisPool::shared(url)?, tables, consumer.to_owned()).await
    }

    async fn open_in(
        pool: Arc<PostgisPool>,
        tables: LayerTables,
        consumer: String,
    ) -> Result<Self, Fault> {
        let sink = Self::new(Arc::clone(&pool), tables, consumer);
        let Self {
            access,
            tables,
            consumer,
            ..
        } = &sink;
        let pool = &pool;

        access
            .with_client(PoolWork::Opening, async |mut client| {
                schema::prepare(&mut client, tables, consumer).await?;
                schema::hide_heights(&mut client, tables).await
            })
            .await?;
        let refill = access
            .with_client(PoolWork::Long, async |mut client| {
                RefillTask::start(&mut client, pool, tables).await
            })
            .await?;
        // Preparing the statements shows whether the tables can be used.
        access
            .with_statements(PoolWork::Long, async |mut connection| {
                index::complete_if_idle(&mut connection.client, tables).await
            })
            .await?;
        Ok(Self { refill, ..sink })
    }

    /// Opens an existing table only to compare it. The role needs only `SELECT`.
    ///
    /// # Errors
    /// Returns an error if the database lacks the table, or if that must be migrated first.
    pub async fn open_to_read(url: &str, layer: &str, consumer: &str) -> Result<Self, Fault> {
        let requested = LayerTables::of_postgis(layer)?;
        let database = Database::parse(url)?;
        let layers = reading::list_layers(&database).await?;
        let tables = reading::find_layer(layers, &requested)?;

        let bare = tables.clone().in_schema(None);
        let mut sink = Self::new(PostgisPool::single(database), bare, consumer.to_owned());
        sink.access.read_only = Some(tables);
        // Connecting shows whether the tables can be read.
        sink.access.run(async |_| Ok(())).await?;
        Ok(sink)
    }

    /// Checks that a database has this table, or none of geoclaim. Changes nothing.
    ///
    /// # Errors
    /// Returns an error that names the tables of the database.
    pub async fn check_layer(url: &str, layer: &str) -> Result<(), Fault> {
        let requested = LayerTables::of_postgis(layer)?;
        let database = Database::parse(url)?;
        let layers = reading::list_layers(&database).await?;
        if layers.is_empty() {
            return Ok(());
        }
        reading::find_layer(layers, &requested).map(drop)
    }

    /// Returns the tables of a database that consumers have created; with `only`, just that one. Changes
    /// nothing.
    ///
    /// # Errors
    /// Returns an error if the database cannot be read.
    pub async fn layers(url: &str, only: Option<&str>) -> Result<Vec<String>, Fault> {
        reading::layer_names(&Database::parse(url)?, only).await
    }

    fn new(pool: Arc<PostgisPool>, tables: LayerTables, consumer: String) -> Self {
        let tables = Arc::new(tables);
        Self {
            access: LayerAccess::new(pool, Arc::clone(&tables)),
            tables,
            consumer,
            on_left: OnLeft::default(),
            hook: None,
            spool: wkb::spool(Spool::default()),
            refill: RefillTask::default(),
            binding: parking_lot::Mutex::default(),
            has_state: parking_lot::Mutex::default(),
            decimals: parking_lot::Mutex::default(),
            note_sizes: NoteSizes::default(),
        }
    }

    /// Sets how the sink treats a feature that leaves the areas. [`OnLeft::Mark`] keeps the row and
    /// sets `left_at`. Default: [`OnLeft::Remove`].
    #[must_use]
    pub fn on_left(self, on_left: OnLeft) -> Self {
        Self { on_left, ..self }
    }

    /// Adds statements to the transaction of each batch.
    #[must_use]
    pub fn with_statements(mut self, statements: Arc<dyn PostgisHook>) -> Self {
        self.hook = Some(statements);
        self
    }

    /// Sets the directory for temporary files of large geometries. Default: that of [`Spool`].
    #[must_use]
    pub fn spool(mut self, spool: Spool) -> Self {
        self.spool = wkb::spool(spool);
        self
    }

    fn settings<'a>(&'a self, refused: Option<&'a str>) -> BatchSettings<'a> {
        BatchSettings {
            consumer: &self.consumer,
            on_left: self.on_left,
            hook: self.hook.as_deref(),
            spool: &self.spool,
            refused,
            binding: *self.binding.lock(),
            has_state: *self.has_state.lock(),
        }
    }

    /// Writes a batch. If PostgreSQL refuses it, writes its halves, until the refused change is alone.
    /// That change is recorded as rejected, with PostgreSQL's message.
    async fn write(&self, batch: &[Change], mode: WriteMode) -> Result<Vec<Effect>, Fault> {
        let kind = match mode {
            WriteMode::Apply => PoolWork::Short,
            WriteMode::Overrule => PoolWork::Long,
        };
        in_halves(batch, |part, refused| async move {
            let refused = refused.as_deref();
            self.access
                .with_statements(kind, |connection| {
                    self.apply_once(connection, part, mode, refused)
                })
                .await
        })
        .await
    }

    /// Writes a batch in one transaction. Starts it again if the columns have changed meanwhile, or
    /// without the bulk path if that has failed.
    async fn apply_once(
        &self,
        mut connection: PreparedConnection,
        batch: &[Change],
        mode: WriteMode,
        refused: Option<&str>,
    ) -> Result<Vec<Effect>, Fault> {
        let mut candidates = mode.bulk_candidates(batch, bulk::BODY_BYTES);

        // Ends, because consumers only add and widen a limited number of columns.
        loop {
            let refused_columns = connection.fit(batch).await?;
            let (client, prepared) = (&mut connection.client, &connection.prepared);
            let settings = self.settings(refused);
            let applied = write::apply(client, prepared, &settings, batch, mode, &candidates).await;
            if let Some(refused_columns) = refused_columns {
                self.refill.wake(refused_columns);
            }

            let fault = match applied {
                Ok(effects) => break Ok(effects),
                Err(WriteError::StaleColumns) => continue,
                Err(WriteError::NotCopied) => {
                    candidates.clear();
                    continue;
                }
                Err(WriteError::Failed(fault)) => fault,
            };

            // A value can also fail because a repair has narrowed its column meanwhile.
            let is_stale = fault.kind != FaultKind::Unavailable
                && columns::load_alone(client, &self.tables)
                    .await
                    .is_ok_and(|columns| !columns.is_same(&prepared.columns));
            if !is_stale {
                break Err(fault);
            }
        }
    }

    fn consumer_bookkeeping(&self, client: TakenClient) -> ConsumerBookkeeping<'_> {
        ConsumerBookkeeping {
            client,
            tables: &self.tables,
            consumer: &self.consumer,
            note_sizes: &self.note_sizes,
        }
    }
}

/// Runs `work` on a batch, and on the halves of each part that PostgreSQL refuses. For a state that
/// it refuses alone, `work` runs once more, with the reason.
async fn in_halves<'b, T, Work: Future<Output = Result<Vec<T>, Fault>>>(
    batch: &'b [Change],
    work: impl Fn(&'b [Change], Option<String>) -> Work,
) -> Result<Vec<T>, Fault> {
    let is_rejected = |fault: &Fault| fault.kind == FaultKind::Rejected;
    let mut results = Vec::with_capacity(batch.len());
    let mut parts = vec![batch];
    while let Some(part) = parts.pop() {
        let result = work(part, None).await;
        match (result, part) {
            (Err(fault), [change]) if is_rejected(&fault) && change.state().is_some() => {
                let refused = work(part, Some(fault.one_line())).await?;
                results.extend(refused);
            }
            (Err(fault), [_, _, ..]) if is_rejected(&fault) => {
                let (first, second) = part.split_at(part.len() / 2);
                parts.extend([second, first]);
            }
            (result, _) => results.extend(result?),
        }
    }
    Ok(results)
}

#[async_trait]
impl Sink for PostgisSink {
    fn keeps_newest(&self) -> bool {
        true
    }

    /// Returns the memory for the encoded geometry and its copies in the database client. Large
    /// geometries are sent in pieces.
    fn memory_for(&self, length: u64, vertex_count: Option<u64>) -> u64 {
        3 * wkb::encoded_bytes(length, vertex_count).min(wkb::LARGE_BYTES)
    }

    async fn apply(&self, batch: Arc<Vec<Change>>) -> Result<Vec<Effect>, Fault> {
        self.write(&batch, WriteMode::Apply).await
    }

    async fn has_applied(&self, events: Arc<Vec<MatchedEnvelope>>) -> Result<Vec<bool>, Fault> {
        self.access
            .with_statements(PoolWork::Short, async |mut connection| {
                let binding = *self.binding.lock();
                write::has_applied(&mut connection, &self.consumer, binding, &events)
                    .await
                    .map_err(fault_of)
            })
            .await
    }

    async fn features(&self, cursor: u64) -> Result<Features, Fault> {
        self.access
            .run(|client| self.consumer_bookkeeping(client).features(cursor))
            .await
    }

    async fn store_discarded(&self, note: Vec<u8>, max_bytes: u64) -> Result<(), Fault> {
        self.access
            .run(|client| {
                self.consumer_bookkeeping(client)
                    .store_discarded(&note, max_bytes)
            })
            .await
    }

    async fn load_discarded(&self) -> Result<Vec<Vec<u8>>, Fault> {
        self.access
            .run(|client| self.consumer_bookkeeping(client).load_discarded())
            .await
    }

    async fn bookmarks(&self, topic: &str) -> Result<Option<Vec<Bookmark>>, Fault> {
        self.access
            .run(async |mut client| {
                bookmarks::read(&mut client, &self.tables, &self.consumer, topic).await
            })
            .await
            .map(Some)
    }

    async fn move_bookmarks(&self, topic: &str, moves: Vec<BookmarkMove>) -> Result<bool, Fault> {
        self.access
            .with_statements(PoolWork::Short, async |mut connection| {
                let binding = *self.binding.lock();
                bookmarks::store(&mut connection, &self.consumer, binding, topic, &moves)
                    .await
                    .map_err(fault_of)
            })
            .await
    }

    fn replica(&self) -> Option<&dyn Replica> {
        Some(self)
    }

    async fn forget(&self, older_than: Duration, most: u32) -> Result<u64, Fault> {
        self.access
            .run(|client| self.consumer_bookkeeping(client).forget(older_than, most))
            .await
    }

    async fn close(&self) -> Result<(), Fault> {
        self.access.close().await;
        self.refill.finish().await;
        Ok(())
    }
}
