//! Jobs that keep a regional copy up to date.
//!
//! `open.rs` opens a job, and `kind.rs` decides once how it keeps its sink right.
//!
//! The job then repeats three things: `facts.rs` reads the log, the manifest, the group and the sink; `plan.rs`
//! decides the next step from them; and `run.rs` takes that step, with `following.rs` and `steps.rs`.
//!
//! For a template, `tables.rs` runs such a job for each table, with the settings from `of_table.rs`.

mod catch_up;
mod comparing;
mod control;
mod doubts;
mod expired;
mod explain;
mod facts;
mod filter;
mod following;
mod gap_keeper;
mod gap_report;
mod input;
#[cfg(feature = "kafka")]
mod kafka_topics;
mod kind;
mod layers;
mod live;
mod loads;
mod names;
mod of_table;
mod open;
mod opened;
mod ordering;
mod parts;
mod permits;
mod plan;
mod questions;
mod replayed;
#[cfg(feature = "kafka")]
mod route_watch;
#[cfg(feature = "kafka")]
mod routing;
mod rows;
mod run;
#[cfg(feature = "http")]
mod service;
mod shared_group;
mod stall;
mod start;
mod status;
mod steps;
mod tables;
mod unfilled;
mod verdict;
mod verify;
mod verify_tables;
#[cfg(feature = "kafka")]
mod waiting;

use std::{collections::BTreeSet, path::PathBuf, sync::Arc};

use geoclaim_common::{Fault, stream::ReplayFrom};
use geoclaim_consumer::{
    ConsumeOrder, ConsumeSettings,
    areas::AreaSet,
    resolve::{BodyBudgets, BodyCache},
    sink::{IntoSink, LineSink, OnLeft, Sink},
};
use tokio::sync::Mutex;

use crate::{
    Connection, JobFuture, RegionEvent, SelectionHandle, SendHandler,
    changes::GroupTracker,
    handler::ChangeCall,
    order::UncommittedOffsets,
    sink::{SinkOptions, SinkUrl},
};
pub use layers::ConsumedLayer;
pub use opened::OpenConsume;
pub use rows::{HandlerTable, RowCollector, RowContents, VerifiedRows, VerifyRowsJob};
pub use status::{ConsumeStatus, Consumed};
pub use verdict::{FeatureQuestion, FeatureVerdict};
pub use verify::VerifyJob;

/// Job that applies the events of some areas to a sink. Await it, or [open](Self::open) it to watch
/// and stop it.
///
/// If the topic keeps a state, a GeoPackage or PostGIS sink ends equal to it within the areas, or the
/// result is not [complete](Consumed::is_complete). This holds also if the sink is new or restored,
/// the areas have changed, or the topic has deleted events. A handler or another [ordered](Self::ordered)
/// sink gets the changes that make it equal. Other sinks get the last change of each feature whose events they
/// have missed.
///
/// A record that cannot be applied goes to the topic for dead letters, which the job creates.
///
/// If the topic is a template, such as `agency.{table}`, the job serves each topic of the store that fits it, also
/// later ones. Each table has the Kafka group `GROUP.TABLE`, and a layer of its name. `{table}` can stand in the
/// [group](Self::group), the [name](Self::name), the [layer](Self::layer), the topic for dead letters and the URL of a
/// service. A table that fails stops no other, and is started again. Tables have no order among each other, so
/// their calls of a handler can overlap. A GeoPackage, PostGIS, a service, lines and a handler take a template.
///
/// Made by [`Connection::consume`], [`Connection::consume_with`] and [`Connection::consume_into`].
///
/// [`Connection::consume`]: struct.Connection.html#method.consume
/// [`Connection::consume_with`]: struct.Connection.html#method.consume_with
/// [`Connection::consume_into`]: struct.Connection.html#method.consume_into
#[derive(Clone, Debug)]
#[must_use = "a job does nothing until it is awaited"]
pub struct ConsumeJob {
    connection: Connection,
    sink: GivenSink,
    options: SinkOptions,
    is_clipping: bool,
    areas: Arc<AreaSet>,
    areas_file: Option<PathBuf>,
    areas_filter: Option<crate::FeatureFilter>,
    filter: Option<crate::FeatureFilter>,
    selection: Option<SelectionHandle>,
    /// Checks the filter. `None` until the store is open.
    guard: Option<Arc<filter::FilterGuard>>,
    group: Option<String>,
    name: Option<String>,
    until_end: bool,
    trusts_group: bool,
    accepts_expired: bool,
    starts_from_state: bool,
    /// The offsets of a job without a group.
    uncommitted: Option<Arc<UncommittedOffsets>>,
    replay: Option<ReplayFrom>,
    settings: ConsumeSettings,
    order: ConsumeOrder,
    cache: Option<BodyCache>,
    /// Whether the job applies the ordering rule for its sink; `None` if the caller has not chosen.
    is_ordered: Option<bool>,
    concurrent_calls: usize,
    token: Option<String>,
    /// The chosen tables of a template; `None` for all.
    tables: Option<BTreeSet<String>>,
    /// `None` unless the job serves one table of a template.
    assignment: Option<TableAssignment>,
    load_permits: permits::LoadPermits,
}

/// What the job of a table gets from that of its template.
#[derive(Clone, Debug)]
struct TableAssignment {
    /// Its group at the brokers.
    group: String,
    budgets: BodyBudgets,
    /// Maximum size of its records in flight, in bytes.
    record_bytes: usize,
}

/// The sink of a job, as the caller has given it.
#[derive(Clone, Debug)]
enum GivenSink {
    /// A sink that the job opens.
    Url(SinkUrl),
    /// `stdout:` with the writer of [`Connection::consume_lines`].
    Lines(LineSink),
    /// A closure. A sink `http://…` becomes this when its job is opened, and keeps its URL.
    Handler(Arc<dyn ChangeCall>, Option<SinkUrl>),
    /// A sink of the caller.
    Own(Arc<dyn Sink>),
    /// The sink of [`Connection::changes`], and what the job shares with it.
    Batches(Arc<dyn Sink>, Arc<Mutex<GroupTracker>>),
}

impl Connection {
    /// Keeps the sink at this [URL](SinkUrl) up to date, such as `alps.gpkg` or
    /// `postgres://user@host/database`.
    ///
    /// With `kafka:PREFIX{area}`, the job is a *router*. It copies each envelope to the topic of each area that the
    /// feature may touch, and fetches no body. Several routers of one group share the work.
    ///
    /// With `http://HOST/PATH` or `https://…`, the job is an ordered [handler](Self::consume_with) whose call is a
    /// POST. It takes [`http`](ConsumeJob::http) and [`concurrent_calls`](ConsumeJob::concurrent_calls).
    pub fn consume(&self, sink: impl Into<SinkUrl>) -> ConsumeJob {
        ConsumeJob::new(self, GivenSink::Url(sink.into()))
    }

    /// Passes each change of the areas to an async closure, by default one at a time. The job is
    /// [ordered](ConsumeJob::ordered), so the closure only has to upsert and delete by feature id.
    ///
    /// A change counts as stored when the closure returns `Ok`. After a crash, the last changes come again in their
    /// order. The kind of an error decides what the job does, as for [`Sink::apply`].
    ///
    /// Each call uses a clone of the closure, so that an `async move` closure can own what it needs. Keep state
    /// that calls share in an `Arc`, or in a client that is cheap to clone.
    ///
    /// ```no_run
    /// # async fn shard(zones: geoclaim_shard::Connection) -> Result<(), geoclaim_shard::Fault> {
    /// let job = zones.consume_with(async |event: geoclaim_shard::RegionEvent| {
    ///     println!("{} {}", event.feature.id, event.feature.change.name());
    ///     Ok(())
    /// });
    /// job.group("alps").areas("5,45,11,48".parse()?).await?.check()
    /// # }
    /// ```
    pub fn consume_with(
        &self,
        handler: impl AsyncFn(RegionEvent) -> Result<(), Fault> + SendHandler,
    ) -> ConsumeJob {
        // `AsyncFn` refuses a closure that would change only its clone.
        ConsumeJob::of_handler(self, handler)
    }

    /// Keeps a sink of your own up to date. The job closes it at the end. By default, the job is
    /// [ordered](ConsumeJob::ordered), so the sink gets only the changes that win.
    pub fn consume_into(&self, sink: impl IntoSink) -> ConsumeJob {
        ConsumeJob::new(self, GivenSink::Own(sink.into_sink()))
    }

    /// Writes lines of GeoJSON to `out`, as the sink `stdout:` does to standard output. With a
    /// local directory and without a [group](ConsumeJob::group), each job writes all events.
    pub fn consume_lines(&self, out: impl std::io::Write + Send + 'static) -> ConsumeJob {
        ConsumeJob::new(self, GivenSink::Lines(LineSink::new(out)))
    }
}

impl ConsumeJob {
    /// Makes the job of [`Connection::consume_with`].
    fn of_handler(connection: &Connection, handler: impl SendHandler) -> Self {
        let closure: Box<dyn SendHandler> = Box::new(handler);
        let handler = Arc::new(parking_lot::Mutex::new(closure));
        Self::new(connection, GivenSink::Handler(handler, None))
    }

    /// Makes the job of [`Connection::changes`].
    pub(crate) fn of_changes(
        connection: &Connection,
        sink: Arc<dyn Sink>,
        tracker: Arc<Mutex<GroupTracker>>,
    ) -> Self {
        Self::new(connection, GivenSink::Batches(sink, tracker))
    }

    fn new(connection: &Connection, sink: GivenSink) -> Self {
        Self {
            connection: connection.for_job(),
            sink,
            options: SinkOptions::default(),
            is_clipping: false,
            areas: Arc::new(AreaSet::world()),
            areas_file: None,
            areas_filter: None,
            filter: None,
            selection: None,
            guard: None,
            group: None,
            name: None,
            until_end: false,
            trusts_group: false,
            accepts_expired: false,
            starts_from_state: false,
            uncommitted: None,
            replay: None,
            settings: ConsumeSettings::default(),
            order: ConsumeOrder::default(),
            cache: None,
            is_ordered: None,
            concurrent_calls: 1,
            token: None,
            tables: None,
            assignment: None,
            load_permits: permits::LoadPermits::default(),
        }
    }

    /// Returns the kind and the address of the sink; `None` for a sink of the caller.
    fn url(&self) -> Option<&SinkUrl> {
        match &self.sink {
            GivenSink::Url(url) => Some(url),
            GivenSink::Lines(_) => Some(&SinkUrl::StandardOutput),
            GivenSink::Handler(_, url) => url.as_ref(),
            GivenSink::Own(_) | GivenSink::Batches(..) => None,
        }
    }

    /// Returns whether the sink is `stdout:`, also with another writer.
    fn writes_lines(&self) -> bool {
        self.url() == Some(&SinkUrl::StandardOutput)
    }

    /// Returns the budgets for the bodies of one run.
    fn budgets(&self) -> BodyBudgets {
        match &self.assignment {
            Some(assignment) => assignment.budgets.clone(),
            None => self.settings.budgets(),
        }
    }

    /// Takes only these tables of a template. Default: all.
    pub fn tables(mut self, tables: impl IntoIterator<Item = impl Into<String>>) -> Self {
        self.tables = Some(tables.into_iter().map(Into::into).collect());
        self
    }

    /// Sets the areas of interest. Default: the whole world.
    pub fn areas(mut self, areas: AreaSet) -> Self {
        self.areas = Arc::new(areas);
        self
    }

    /// Takes the areas from a handle instead of [`areas`](Self::areas), and follows its changes while the
    /// job runs. A GeoPackage, PostGIS or an [ordered](Self::ordered) sink then gains and loses the features that
    /// differ. Another sink without bookmarks gets only later events by the new selection. A replay keeps its first one, and
    /// [`Connection::changes`] refuses a handle.
    ///
    /// [`Connection::changes`]: struct.Connection.html#method.changes
    pub fn selection(mut self, handle: &SelectionHandle) -> Self {
        self.selection = Some(handle.clone());
        self
    }

    /// Begins with what the handle has now.
    fn read_selection(&mut self) {
        if let Some(selection) = self.selection.as_ref().map(SelectionHandle::now) {
            self.areas = selection.areas;
            self.filter = selection.filter.unwrap_or(self.filter.take());
        }
    }

    /// Sets whether the job applies the ordering rule for a sink of your own.
    ///
    /// With `true`, the sink gets only the changes that win, and the removals of features that it has had, also
    /// after a restart, a rebalance or a change of the areas. On a topic with a state, a sink that only upserts and
    /// deletes by feature id then ends equal to the source within its areas. With `false`, it also gets late and
    /// repeated events, as an archive needs them.
    ///
    /// Default: `true`, except in a [replay](Self::replay), and for lines on a plain topic.
    /// A sink `http://…` is ordered by default, also in a replay.
    /// The other built-in sinks have their own ledgers, and ignore this setting.
    ///
    /// [`Connection::consume_with`]: struct.Connection.html#method.consume_with
    pub fn ordered(mut self, is_ordered: bool) -> Self {
        self.is_ordered = Some(is_ordered);
        self
    }

    /// Allows a [handler][`Connection::consume_with`] or a service this number of calls at once, from 1 to 1,024. It never gets
    /// two for one feature, but different features lose their order. Other jobs refuse it. Default: 1.
    ///
    /// The calls share one task, so they overlap only while they await. A call that is slow or fails holds up
    /// only the later changes of its feature, until 10,000 others have passed it. It keeps its place while it awaits
    /// its repeat. Large features get as many calls as [`ConsumeSettings::budget_bytes`] has room for.
    ///
    /// [`Connection::consume_with`]: struct.Connection.html#method.consume_with
    pub fn concurrent_calls(mut self, calls: usize) -> Self {
        self.concurrent_calls = calls;
        self
    }

    /// For [`Connection::changes`], names the [token](crate::ChangeBatch::token) of the last batch that
    /// the caller has applied. The job then refuses a topic that no longer has that batch, because it
    /// was recreated or restored from a backup. Other jobs refuse it.
    ///
    /// [`Connection::changes`]: struct.Connection.html#method.changes
    pub fn after(mut self, token: impl Into<String>) -> Self {
        self.token = Some(token.into());
        self
    }

    /// Reads the areas of interest from a [file](crate::read_areas), and again whenever the file changes while
    /// the job runs. A replay keeps its first areas.
    ///
    /// # Errors
    /// [`FaultKind::Configuration`](crate::FaultKind::Configuration) if the file cannot be read or
    /// has no valid areas.
    pub fn areas_file(self, path: impl Into<PathBuf>) -> Result<Self, Fault> {
        let path = path.into();
        let areas = (self.connection.area_reader.read)(&path, None, true)?.into_set();
        Ok(self.areas(areas).reload_areas(path))
    }

    /// Replaces the [areas](Self::areas) by those of a file whenever it changes while the job runs.
    pub fn reload_areas(mut self, path: impl Into<PathBuf>) -> Self {
        self.areas_file = Some(path.into());
        self
    }

    /// Takes only the areas that match a filter when their file is [reloaded](Self::reload_areas).
    pub fn reload_areas_where(mut self, filter: crate::FeatureFilter) -> Self {
        self.areas_filter = Some(filter);
        self
    }

    /// Takes only the features that match a filter. One that stops matching leaves the sink, and a copy follows
    /// another filter as it follows other areas. For a dataset, an unknown column or a wrong type is an error.
    pub fn filter(mut self, filter: crate::FeatureFilter) -> Self {
        self.filter = Some(filter);
        self
    }

    /// Sets the consumer group. Consumers of a group share the events, so each sink needs its own.
    ///
    /// With a local directory, each sink URL has a default of its own, and so has a router. A GeoPackage and PostGIS
    /// on Kafka have the default `geoclaim`, which they can share, because they store their own position. Any other
    /// job needs a group, [`without_group`](Self::without_group) or a [replay](Self::replay).
    pub fn group(mut self, group: impl Into<String>) -> Self {
        self.group = Some(group.into());
        self
    }

    /// Sets the name of the consumer in the ledger. Default: the [group](Self::group); without it
    /// `geoclaim`, or with a local directory a name made from the topic.
    ///
    /// In PostGIS, each name has its own rows. So the job refuses a new default name if the layer has the same
    /// topic and selection under another.
    pub fn name(mut self, name: impl Into<String>) -> Self {
        self.name = Some(name.into());
        self
    }

    /// Stops at the end of the topic. By default, the job waits for more events.
    pub fn until_end(mut self) -> Self {
        self.until_end = true;
        self
    }

    /// Declares that a sink without bookmarks needs none of the events that the group has read. By
    /// default, the job reads them again.
    pub fn trust_group(mut self) -> Self {
        self.trusts_group = true;
        self
    }

    /// Accepts that a plain topic has deleted records before the sink got them, also in earlier runs. By
    /// default, the sink is then incomplete.
    pub fn accept_expired(mut self) -> Self {
        self.accepts_expired = true;
        self
    }

    /// Leaves the coordinates of whole features as they were published, and names their CRS in the member
    /// `crs`. Only lines, a service, and a topic of features take this. Default: WGS 84.
    pub fn keep_crs(mut self) -> Self {
        self.options.keeps_crs = true;
        self
    }

    /// Lets a new group get its areas from the snapshot, with one upsert for each feature, and then the later
    /// changes. By default, it gets each change that the log still has. A group with offsets or a checkpoint
    /// continues, so the call can stay in the program.
    ///
    /// It makes a sink of your own [ordered](Self::ordered), and lets a new GeoPackage or PostGIS copy load the state.
    /// A [replay](Self::replay) and the other sinks refuse it. Without a complete state, the job reads the log.
    #[allow(clippy::wrong_self_convention, reason = "named after its option")]
    pub fn from_state(mut self) -> Self {
        self.starts_from_state = true;
        self
    }

    /// Starts [from the state](Self::from_state) each time, for a table in memory, which is empty at each start.
    ///
    /// The job reads all partitions, and leaves neither offsets nor checkpoints. With Kafka, it joins the temporary
    /// group `GROUP.from-state.ID`. A GeoPackage and PostGIS refuse it.
    pub fn without_group(mut self) -> Self {
        self.uncommitted = Some(Arc::default());
        self.from_state()
    }

    /// Reads the topic again from this position to its end. The group keeps its offsets, and a sink
    /// with a ledger skips the events that it has applied.
    pub fn replay(mut self, from: ReplayFrom) -> Self {
        self.replay = Some(from);
        self
    }

    /// Stores only the part of each feature that lies in the areas. Of a large compressed feature,
    /// only that part is downloaded.
    #[cfg(feature = "objects")]
    pub fn clip(mut self) -> Self {
        self.is_clipping = true;
        self
    }

    /// Sets how a GeoPackage or PostGIS treats a feature that leaves all areas. Default: it is
    /// removed.
    pub fn on_left(mut self, on_left: OnLeft) -> Self {
        self.options.on_left = on_left;
        self
    }

    /// Sets the layer of a GeoPackage, or the `[SCHEMA.]TABLE` of PostGIS. Each layer has its own ids,
    /// columns and ledger. Other sinks refuse it. Default: `features`, and `{table}` for a template.
    pub fn layer(mut self, layer: impl Into<String>) -> Self {
        self.options.layer = Some(layer.into());
        self
    }

    /// Sets the options of a sink `http://…` or `https://…`. Other sinks refuse them.
    pub fn http(mut self, options: crate::sink::HttpOptions) -> Self {
        self.options.http = Some(options);
        self
    }

    /// Sets the options of a sink with clipped copies. Other sinks refuse them.
    #[cfg(feature = "objects")]
    pub fn copies(mut self, options: crate::sink::CopyOptions) -> Self {
        self.options.copies = Some(options);
        self
    }

    /// Returns whether a sink `kafka:TOPIC` writes envelopes, from which its features can be listed.
    #[cfg(feature = "kafka")]
    fn emits_envelopes(&self) -> bool {
        self.options.output().emit == crate::sink::Emit::Envelope
    }

    /// Sets the options of a sink `kafka:TOPIC`. Other sinks refuse them.
    #[cfg(feature = "kafka")]
    pub fn output(mut self, options: crate::sink::OutputOptions) -> Self {
        self.options.output = Some(options);
        self
    }

    /// Sets limits, batching, retries and the retention of the ledger. Default:
    /// [`ConsumeSettings::default`].
    pub fn settings(mut self, settings: ConsumeSettings) -> Self {
        self.settings = settings;
        self
    }

    /// Sets the order in which the sink gets the events of a partition. With [`ConsumeOrder::Feature`], an event does
    /// not wait for the download of another feature; [`Connection::changes`] refuses that. Default:
    /// [`ConsumeOrder::Partition`].
    ///
    /// [`Connection::changes`]: struct.Connection.html#method.changes
    pub fn order(mut self, order: ConsumeOrder) -> Self {
        self.order = order;
        self
    }

    /// Sets a cache of fetched bodies. Default: none.
    pub fn cache(mut self, cache: BodyCache) -> Self {
        self.cache = Some(cache);
        self
    }
}

impl IntoFuture for ConsumeJob {
    type Output = Result<Consumed, Fault>;
    type IntoFuture = JobFuture<Consumed>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(async { self.open().await?.run_until(std::future::pending()).await })
    }
}
