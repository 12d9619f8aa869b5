//! The way into the library: all methods of a connection. Each one only calls its job, which is in
//! `geoclaim-shard` for a consumer, in `geoclaim-datasets` for a dataset or a read, and in this crate otherwise.

use std::{fmt, num::NonZeroUsize};

#[cfg(feature = "kafka")]
use geoclaim_common::kafka::KafkaSettings;
use geoclaim_common::{Fault, store::Store};
use geoclaim_consumer::{areas::AreaSet, resolve::Resolver, sink::IntoSink};
use geoclaim_datasets::plumbing as datasets;
#[cfg(feature = "kafka")]
use geoclaim_producer::sweep::SweepSettings;
use geoclaim_producer::{EventMetadata, Source};
use geoclaim_shard::{
    self as shard,
    plumbing::{FeatureQuestion, FeatureVerdict},
};

use crate::{
    ChangeBatches, ConsumeJob, DatasetCheck, DatasetStatus, EraseJob, FaultKind, FeedSender,
    JobFuture, Notice, PublishJob, PullJob, PushJob, ReadJob, RegionEvent, ReleaseChoice,
    ReleaseSweep, SendHandler, SnapshotJob, StoreStatus, WriterEntry,
    base::areas_file::ALL_FORMATS,
    publish::writer,
    sink::SinkUrl,
    status::{status_of, tables_of},
    topics::TopicPlace,
};
#[cfg(feature = "kafka")]
use crate::{OpenAudit, OpenSweep, Referrers, SourceTopic};

/// A topic with its store: at Kafka brokers, or in a directory on this machine.
///
/// Creating a connection sends no request. Each job opens its own clients, so a connection is cheap
/// to clone and can run several jobs at the same time.
///
/// The methods are named after the commands of the program, and those of a job after the options.
/// These names differ:
///
/// | Method | Command |
/// | --- | --- |
/// | `delete(ids)`, `publish_topic(…)` | `publish --delete`, `publish --from` |
/// | `hand_over(name)`, `confirm_deletions()` | `writer --hand-over`, `writer --confirm-deletions` |
/// | `consume(URL).verify()`, `pull(URL).verify()`, `verify_dataset()` | `verify` |
/// | `consume_with(…).verify_rows(table_rows(…))` | `verify --rows` |
/// | `filter`, `read_area_set`, `everything` | `--where`, `--aoi-where`, `pull --all` |
/// | `PullJob::of_copy(URL)` | `pull`, `diff` and `status` of a copy |
/// | `read().diff(from, to)`, `read().log(id)`, `read().export(FILE)` | `diff`, `log`, `export` |
/// | `push(…).preview()` | `push --dry-run` |
/// | `StoreStatus::of(URL)` | `status` of a store |
/// | `sweep_releases()` | `sweep` without brokers |
#[derive(Clone)]
#[must_use]
pub struct Connection(shard::Connection);

impl Connection {
    /// Topic of a local directory, unless [`Connection::topic`] names another one.
    pub const LOCAL_TOPIC: &str = shard::Connection::LOCAL_TOPIC;

    /// Connects to a directory that has the topic and the store. The first publisher creates it.
    #[cfg(feature = "gpkg")]
    pub fn local(directory: impl AsRef<std::path::Path>) -> Self {
        Self::around(shard::Connection::local(directory))
    }

    /// Connects to a topic of Kafka or Redpanda, and to the store of its bodies.
    ///
    /// `brokers` is `HOST:PORT[,HOST:PORT…]`, or a [`KafkaSettings`] with properties for TLS and
    /// SASL. `store` is a URL for [`store::open`](crate::store::open), such as `s3://bucket/prefix`.
    #[cfg(feature = "kafka")]
    pub fn kafka(
        brokers: impl Into<KafkaSettings>,
        topic: impl Into<String>,
        store: impl Into<String>,
    ) -> Self {
        Self::around(shard::Connection::kafka(brokers, topic, store))
    }

    /// Connects as the program does, with its environment variables. Reads neither `geoclaim.toml` nor
    /// `geoclaim.env`.
    ///
    /// | Variable | Names |
    /// | --- | --- |
    /// | `GEOCLAIM_BROKERS` or `GEOCLAIM_LOCAL` | Kafka, or a local directory; with neither, a dataset has only its store |
    /// | `GEOCLAIM_TOPIC`, `GEOCLAIM_STORE` | the topic and the store; a local directory has defaults for both |
    /// | `GEOCLAIM_DEAD_LETTER_TOPIC` | the [topic for dead letters](Self::dead_letter_topic) |
    /// | `GEOCLAIM_KAFKA_CONFIG` | a file with properties of librdkafka, one `NAME=VALUE` in each line |
    /// | `GEOCLAIM_KAFKA_PROPERTIES` | further such lines, as for a password; they replace those of the file |
    ///
    /// # Errors
    /// Returns an error that names the variable if one is missing, empty or invalid, or needs a Cargo
    /// feature that is off.
    pub fn from_env() -> Result<Self, Fault> {
        Ok(Self::around(shard::Connection::from_env()?))
    }

    /// Connects to a dataset that has no topic, for `push`, `pull` and `read`.
    ///
    /// `store` is a directory or a bucket. A reader can also name the folder on a web server.
    pub fn dataset(store: impl Into<String>, name: impl Into<String>) -> Self {
        Self::new(TopicPlace::Nowhere, name, store)
    }

    /// Connects to a topic at a place that the caller chooses at run time.
    pub fn new(place: TopicPlace, topic: impl Into<String>, store: impl Into<String>) -> Self {
        Self::around(shard::Connection::new(place, topic, store))
    }

    /// Adds what the connection of a shard lacks: readers of datasets and of areas in each format, and the cleaning.
    fn around(connection: shard::Connection) -> Self {
        #[cfg(feature = "gpkg")]
        let connection = shard::plumbing::with_cleaner(connection, crate::maintenance::boxed_clean);
        Self(connection.with_readers(ALL_FORMATS, &datasets::StoredReleases))
    }

    /// Sets the topic of the envelopes.
    pub fn topic(self, topic: impl Into<String>) -> Self {
        Self(self.0.topic(topic))
    }

    /// Sets the URL of the store. Default with a local directory: its folder `bodies`. Replaces an
    /// earlier [`object_store`](Self::object_store).
    pub fn store(self, url: impl Into<String>) -> Self {
        Self(self.0.store(url))
    }

    /// Makes all jobs use this client for the store, with its own credentials, retries and layers. Keys
    /// are relative to its root, so put a `PrefixStore` around a bucket that has other content. It must
    /// support conditional creates.
    ///
    /// The URL of the connection is then never opened, and can be empty. Give the URL if other programs use
    /// the same store: a pulled copy remembers it, and pushes to a directory exclude each other by a lock in it.
    ///
    /// Such a client cannot tell the lifecycle rules of its bucket. So topics keep a state, for which the
    /// bucket must not delete objects, and a sweep of Kafka needs `Referrers::lifecycle`.
    ///
    /// Before you build a client for a cloud, call `common::tls::install_provider`, unless your
    /// program has chosen a provider for rustls.
    ///
    /// ```
    /// use std::sync::Arc;
    /// use geoclaim::{Connection, object_store::memory::InMemory};
    ///
    /// let parcels = Connection::dataset("", "parcels").object_store(Arc::new(InMemory::new()));
    /// ```
    pub fn object_store(self, client: Store) -> Self {
        Self(self.0.object_store(client))
    }

    /// Sets the topic for records that a consumer cannot apply. Default: `TOPIC.dead-letters`.
    pub fn dead_letter_topic(self, topic: impl Into<String>) -> Self {
        Self(self.0.dead_letter_topic(topic))
    }

    /// Sets a function that receives each notice when it arises. Default: notices are logged with
    /// `tracing`. The result of a job has its notices in both cases.
    pub fn on_notice(self, on_notice: impl Fn(&Notice) + Send + Sync + 'static) -> Self {
        Self(self.0.on_notice(on_notice))
    }

    /// Returns where the topics are. Use it to read their records.
    pub fn place(&self) -> &TopicPlace {
        self.0.place()
    }

    /// Returns the name of the topic of the envelopes.
    pub fn topic_name(&self) -> &str {
        self.0.topic_name()
    }

    /// Returns the name of the topic for dead letters.
    pub fn dead_letter_topic_name(&self) -> String {
        self.0.dead_letter_topic_name()
    }

    /// Returns a resolver that fetches and verifies the bodies of the store.
    ///
    /// # Errors
    /// Returns an error if the store does not exist or does not answer.
    pub async fn resolver(&self) -> Result<Resolver, Fault> {
        self.0.resolver().await
    }

    /// Opens the store, and checks that it answers and creates objects only once. Creates a local
    /// directory if it is missing.
    ///
    /// # Errors
    /// Returns an error if the URL is wrong or a check fails.
    pub async fn writable_store(&self) -> Result<Store, Fault> {
        self.0.writable_store().await
    }

    /// Opens an existing store, and checks that it answers.
    ///
    /// # Errors
    /// Returns an error if the URL is wrong or the check fails.
    pub async fn readable_store(&self) -> Result<Store, Fault> {
        self.0.readable_store().await
    }
}

/// The jobs that a shard has too.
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
        self.0.consume(sink)
    }

    /// Passes each change of the areas to an async closure, by default one at a time. The job is
    /// [ordered](ConsumeJob::ordered), so the closure only has to upsert and delete by feature id.
    ///
    /// A change counts as stored when the closure returns `Ok`. After a crash, the last changes come again in their
    /// order. The kind of an error decides what the job does, as for [`Sink::apply`](crate::sink::Sink::apply).
    ///
    /// Each call uses a clone of the closure, so that an `async move` closure can own what it needs. Keep state
    /// that calls share in an `Arc`, or in a client that is cheap to clone.
    ///
    /// ```no_run
    /// # async fn shard(zones: geoclaim::Connection) -> Result<(), geoclaim::Fault> {
    /// let job = zones.consume_with(async |event: geoclaim::RegionEvent| {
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
        self.0.consume_with(handler)
    }

    /// Keeps a sink of your own up to date. The job closes it at the end. Choose with
    /// [`ordered`](ConsumeJob::ordered) whether the sink gets only the changes that win.
    pub fn consume_into(&self, sink: impl IntoSink) -> ConsumeJob {
        self.0.consume_into(sink)
    }

    /// Writes lines of GeoJSON to `out`, as the sink `stdout:` does to standard output. With a
    /// local directory and without a [group](ConsumeJob::group), each job writes all events.
    pub fn consume_lines(&self, out: impl std::io::Write + Send + 'static) -> ConsumeJob {
        self.0.consume_lines(out)
    }

    /// Follows the changes in some areas, from the position of a consumer group on. A new group first
    /// gets all features of the areas. Run the job while you take its batches, and leave its areas and its
    /// group as they are.
    ///
    /// The caller keeps no state: the job finds out from the state of the topic which features the
    /// group has had, and so which ones have left. If it cannot tell, it also reports a feature that the
    /// group never had.
    /// Repeated events and late versions are ignored, as by the state.
    ///
    /// The job records a new group in the store. It refuses that group for other areas, other clipping, or a
    /// recreated topic.
    pub fn changes(&self, group: &str, areas: AreaSet) -> (ConsumeJob, ChangeBatches) {
        self.0.changes(group, areas)
    }

    /// Does the same with at most `batch_size` changes in a batch, instead of 10,000. A rebalance
    /// waits for the open batch, so a slow caller should take small ones.
    pub fn changes_in_batches_of(
        &self,
        group: &str,
        areas: AreaSet,
        batch_size: NonZeroUsize,
    ) -> (ConsumeJob, ChangeBatches) {
        self.0.changes_in_batches_of(group, areas, batch_size)
    }

    /// Writes a snapshot: the latest envelope of each feature. With it, a new regional copy needs
    /// none of the earlier records.
    pub fn snapshot(&self) -> SnapshotJob {
        self.0.snapshot()
    }

    /// Checks the dead letters of the topic, and can send their records again.
    #[cfg(feature = "kafka")]
    pub fn redrive(&self) -> crate::dead_letters::RedriveJob {
        self.0.redrive()
    }
}

/// Publishing.
impl Connection {
    /// Publishes the features of these sources.
    ///
    /// The next source is taken only when the last one is read. The iterator can wait for it, because
    /// it runs on a thread of its own. For events from async code, use [`Connection::feed`].
    pub fn publish<S>(&self, sources: S) -> PublishJob
    where
        S: IntoIterator<Item = Source, IntoIter: Send + 'static>,
    {
        PublishJob::of_sources(&self.0, sources)
    }

    /// Deletes the features with these ids. Consumers remove them from their sinks.
    pub fn delete(&self, ids: impl IntoIterator<Item = impl Into<String>>) -> PublishJob {
        PublishJob::without_input(&self.0).delete(ids)
    }

    /// Does the same, and gives each deletion this event id, version or time. See
    /// [`PublishJob::delete_with`].
    pub fn delete_with(
        &self,
        ids: impl IntoIterator<Item = impl Into<String>>,
        metadata: EventMetadata,
    ) -> PublishJob {
        PublishJob::without_input(&self.0).delete_with(ids, metadata)
    }

    /// Publishes the events that a program sends one by one. Run the job while you send.
    ///
    /// Each event is published, without a comparison with the state. When the job is
    /// [stopped](crate::OpenPublish::run_until), it accepts no more events, and finishes the others.
    ///
    /// ```no_run
    /// # async fn ships(ships: geoclaim::Connection) -> Result<(), Box<dyn std::error::Error>> {
    /// use geoclaim::{NewFeature, geo_types::Point};
    ///
    /// let (job, feed) = ships.feed();
    /// let job = tokio::spawn(job.into_future());
    /// let receipt = feed.send(NewFeature::new("ferry", &Point::new(8.5, 47.3), ())?).await?;
    /// receipt.durable().await?;
    /// drop(feed);
    /// job.await??;
    /// # Ok(())
    /// # }
    /// ```
    pub fn feed(&self) -> (PublishJob, FeedSender) {
        PublishJob::of_feed(&self.0)
    }

    /// Publishes each record of another topic exactly once. The job runs until it is stopped,
    /// unless the source is read [until its end](SourceTopic::until_end).
    #[cfg(feature = "kafka")]
    pub fn publish_topic(&self, source: SourceTopic) -> PublishJob {
        PublishJob::of_topic(&self.0, source)
    }
}

/// Reading and maintenance.
impl Connection {
    /// Reads the features that the topic has now.
    pub fn read(&self) -> ReadJob {
        datasets::read_job(&self.0)
    }

    /// Describes the dataset with its kept releases, or the stream, and the consumer groups of its topic. Changes
    /// nothing. To count the features of a stream, it reads the records after the last snapshot, and its index.
    ///
    /// # Errors
    /// Returns an error if there is neither a dataset nor a topic of this name, or one cannot be read.
    pub async fn status(&self) -> Result<DatasetStatus, Fault> {
        status_of(&self.0.for_job()).await
    }

    /// Returns a connection to the topic of each table that the store lists for a template, such as `agency.{table}`.
    /// Any other topic stands only for itself.
    ///
    /// # Errors
    /// Returns an error if the store cannot be listed, or has no such table.
    pub async fn each_table(&self) -> Result<Vec<Self>, Fault> {
        let tables = tables_of(self.0.for_job()).await?;
        Ok(tables.into_iter().map(Self).collect())
    }

    /// Returns the name of the topic's one [writer](PublishJob::writer), and the deletions that it holds back.
    pub fn writer(&self) -> JobFuture<WriterEntry> {
        Box::pin(writer::writer_of(self.0.for_job()))
    }

    /// Makes another [writer](PublishJob::writer) that of the topic. Stop the old one first. If it still runs, it
    /// ends with an error within 30 seconds.
    pub fn hand_over(&self, name: impl Into<String>) -> JobFuture<WriterEntry> {
        Box::pin(writer::hand_over(self.0.for_job(), name.into()))
    }

    /// Lets the follower of the topic send as many deletions as it holds back now, and up to ten more. Returns
    /// without waiting for that, and fails if none are waiting.
    pub fn confirm_deletions(&self) -> JobFuture<WriterEntry> {
        Box::pin(writer::confirm_deletions(self.0.for_job()))
    }

    /// Says why a copy has or lacks a feature.
    #[doc(hidden)]
    pub fn verdict(&self, question: FeatureQuestion) -> JobFuture<FeatureVerdict> {
        question.answer(self.0.clone())
    }

    /// Prepares a sweep of the store, which reads the topic, its dead letters and all `referrers`,
    /// with their snapshots. A topic with `{table}` stands for those of all tables. Start it with
    /// [`OpenSweep::run`].
    ///
    /// # Errors
    /// [`FaultKind::Configuration`](crate::FaultKind::Configuration) for a local directory or a
    /// wrong setting, and the errors of the store and the broker.
    #[cfg(feature = "kafka")]
    pub async fn sweep(
        &self,
        settings: SweepSettings,
        referrers: &Referrers,
    ) -> Result<OpenSweep, Fault> {
        OpenSweep::open(&self.0, settings, referrers).await
    }

    /// Finds all that is not the present state of the topic: earlier records, snapshots, bodies and dead
    /// letters. With [`EraseJob::delete`], deletes it.
    pub fn erase(&self) -> EraseJob {
        EraseJob::new(&self.0)
    }

    /// Prepares an audit of the topic, its dead letters, all `referrers`, their snapshots and the
    /// store. Start it with [`OpenAudit::run`].
    ///
    /// # Errors
    /// [`FaultKind::Configuration`](crate::FaultKind::Configuration) for a local directory, and the
    /// errors of the store and the broker.
    #[cfg(feature = "kafka")]
    pub async fn audit(&self, referrers: &Referrers) -> Result<OpenAudit, Fault> {
        OpenAudit::open(&self.0, referrers).await
    }
}

/// Datasets.
impl Connection {
    /// Makes these sources the next release of the dataset: as one table, or as [several](PushJob::all_tables).
    ///
    /// With a topic, the job then sends an envelope for each change. The first push turns a topic without another
    /// [writer](PublishJob::writer) into a dataset, which [`Connection::publish`] refuses from then on.
    pub fn push(&self, sources: impl IntoIterator<Item = Source>) -> PushJob {
        datasets::push_job(&self.0, sources)
    }

    /// Makes a new release with the features and the schema of a kept one. Copies and consumers follow it like any
    /// other. No guard applies unless it is set. What the dataset withholds stays withheld.
    pub fn rollback(&self, number: u64) -> PushJob {
        datasets::rollback_job(&self.0, number)
    }

    /// Pulls the dataset into a copy, such as `alps.gpkg` or `postgres://user@host/database`. That needs no
    /// broker, and only the right to read objects.
    pub fn pull(&self, copy: impl Into<SinkUrl>) -> PullJob {
        datasets::pull_job(&self.0, copy)
    }

    /// Returns the number of a kept release, such as the one of a date for a [rollback](Self::rollback).
    ///
    /// # Errors
    /// Returns an error if the dataset cannot be read, or does not keep such a release.
    pub async fn find_release(&self, choice: ReleaseChoice) -> Result<u64, Fault> {
        datasets::find_release(&self.0, choice).await
    }

    /// Checks the dataset in its store, which can be a web server. Damage is no error, but part of the result.
    pub fn verify_dataset(&self) -> DatasetCheck {
        datasets::check_job(&self.0)
    }

    /// Finds the old releases of the dataset, with the store alone. If the store has no topics, also finds
    /// the bodies that no dataset needs. With Kafka, `Connection::sweep` does both.
    pub fn sweep_releases(&self) -> ReleaseSweep {
        datasets::sweep_job(&self.0)
    }
}

impl StoreStatus {
    /// Adds the details of the streams, if a connection to the same store is local.
    ///
    /// # Errors
    /// Returns an error if a topic cannot be read.
    pub async fn with_streams(mut self, connection: Option<Connection>) -> Result<Self, Fault> {
        let Some(local) = connection.filter(|connection| connection.place().is_local()) else {
            return Ok(self);
        };
        for name in &self.streams {
            let stream = local.clone().topic(name);
            match stream.status().await {
                // The store can also serve the topics of other directories.
                Err(fault) if fault.kind == FaultKind::Configuration => {}
                details => self.stream_details.push(details?),
            }
        }
        Ok(self)
    }
}

impl fmt::Debug for Connection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

#[cfg(all(test, feature = "gpkg"))]
mod tests {
    use std::sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    };

    use geo_types::Point;

    use super::*;
    use crate::NewFeature;

    // The runtime has one thread, so the subscriber of this thread gets all that the engine logs.
    #[tokio::test]
    async fn a_call_runs_in_the_span_of_its_event_and_a_warning_names_the_failing_feature() {
        let folder = tempfile::tempdir().unwrap();
        let ships = Connection::local(folder.path().join("ships"));
        let ship = |id| NewFeature::new(id, &Point::new(8.5, 54.0), ()).unwrap();
        ships
            .publish([NewFeature::source(["ferry", "tug"].map(ship))])
            .await
            .unwrap();
        ships.snapshot().await.unwrap();

        // With a single subscriber, `tracing` would cache that the threads of other tests want no log.
        let _second = tracing::Dispatch::new(tracing_subscriber::registry());
        for start in ["log", "state"] {
            let path = folder.path().join(start);
            let file = std::fs::File::create(&path).unwrap();
            let log = tracing_subscriber::fmt().with_ansi(false).with_writer(file);
            let _default = tracing::subscriber::set_default(log.finish());

            let failures = Arc::new(AtomicUsize::new(0));
            let job = ships.consume_with(async move |event: RegionEvent| {
                tokio::task::yield_now().await;
                if event.feature.id == "tug" && failures.fetch_add(1, Ordering::Relaxed) < 4 {
                    return Err(Fault::unavailable("the table is away"));
                }
                tracing::info!("has stored {}", event.feature.id);
                Ok(())
            });
            let job = if start == "log" {
                job.group("log")
            } else {
                job.without_group()
            };
            job.concurrent_calls(2)
                .until_end()
                .await
                .unwrap()
                .check()
                .unwrap();

            let log = std::fs::read_to_string(path).unwrap();
            for (words, id) in [
                ("has stored ferry", "ferry"),
                ("has stored tug", "tug"),
                ("the table is away", "tug"),
            ] {
                let line = log.lines().find(|line| line.contains(words)).expect(&log);
                assert!(line.contains(&format!("feature_id={id:?}")), "{line}");
            }
        }
    }
}
