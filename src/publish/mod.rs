//! Jobs that publish and delete features.

mod bases;
mod changes;
mod columns;
mod deletions;
mod feed;
#[cfg(feature = "kafka")]
mod feed_writer;
#[cfg(feature = "postgis")]
mod follow;
mod kind;
mod late_deletions;
#[cfg(feature = "listen")]
mod listen;
mod open;
mod plain;
mod run;
mod source_check;
#[cfg(feature = "kafka")]
mod source_topic;
mod tables;
mod topic;
mod upkeep;
mod whole;
pub(crate) mod writer;

use std::{fmt, sync::Arc, time::Duration};

use geoclaim_common::{Fault, columns::ColumnChoice};
use geoclaim_producer::{
    EventMetadata, EventOrder, EventProperties, IdRule, Problem, PublishSettings, Source,
    publish::feed::FeedEvent,
};
use geoclaim_shard::{Connection, plumbing::DeleteLimit};
use parking_lot::Mutex;

use crate::{JobFuture, base::ProblemHandler};
pub use changes::ChangeCounts;
pub use feed::{FeedReceipt, FeedSender};
#[cfg(feature = "postgis")]
pub use follow::{Followed, TableFollower};
#[cfg(feature = "listen")]
pub use listen::{FeedListener, ListenAccess};
pub use run::{OpenPublish, PublishStatus, Published};
#[cfg(feature = "kafka")]
pub use source_topic::SourceTopic;
pub use tables::{PublishTablesJob, PublishedTable};

/// Compression of stored bodies. A consumer that clips can fetch only a part of a compressed body.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum Compression {
    /// Zstandard in stores that are reached over a network, and none in a directory.
    #[default]
    Auto,
    /// No compression.
    None,
    /// Zstandard with this level, from 1 to 19. With 0, it has the settings of `Auto`, which suit
    /// coordinates.
    Zstd(i32),
}

/// Input of a job.
enum JobInput {
    Sources(SourceList),
    Feed(tokio::sync::mpsc::Receiver<FeedEvent>),
    /// The job only deletes.
    Nothing,
    #[cfg(feature = "kafka")]
    Topic(SourceTopic),
}

impl JobInput {
    /// Returns whether it is a feed or a topic, which may never end.
    fn is_endless(&self) -> bool {
        !matches!(self, Self::Sources(_) | Self::Nothing)
    }
}

/// Sources of a job. The mutex makes the job `Sync`, which its futures need to be `Send`.
struct SourceList(Mutex<Box<dyn Iterator<Item = Source> + Send>>);

impl SourceList {
    fn new(sources: impl Iterator<Item = Source> + Send + 'static) -> Self {
        Self(Mutex::new(Box::new(sources)))
    }
}

impl Iterator for SourceList {
    type Item = Source;

    fn next(&mut self) -> Option<Source> {
        self.0.get_mut().next()
    }
}

/// Job that publishes or deletes features. Await it, or [open](Self::open) it to watch and stop it.
///
/// Made by [`Connection::publish`](crate::Connection::publish), [`Connection::feed`](crate::Connection::feed)
/// and [`Connection::delete`](crate::Connection::delete).
#[must_use = "a job does nothing until it is awaited"]
pub struct PublishJob {
    connection: Connection,
    input: JobInput,
    settings: PublishSettings,
    order: EventOrder,
    is_independent: bool,
    event_timeout: Option<Duration>,
    /// The name that the caller has given. It can look like a generated one, which `settings` would not show.
    run: Option<String>,
    /// `settings` cannot tell [`Compression::None`] from the default.
    compression: Option<Compression>,
    new_partitions: Option<usize>,
    deleted: Vec<(String, EventMetadata)>,
    deletes_missing: bool,
    accepts_row_security: bool,
    allows_schema_change: bool,
    delete_limit: DeleteLimit,
    writer: Option<String>,
    /// `SCHEMA.TABLE`, if the only source is a whole table.
    table_name: Option<String>,
    /// Name of the database of that table.
    database_name: Option<String>,
    /// The choice for a feed or a topic. Sources have their own.
    columns: ColumnChoice,
    forgets_columns: bool,
    makes_patches: bool,
    resends: bool,
    is_dry_run: bool,
    on_problem: Option<ProblemHandler>,
}

impl PublishJob {
    pub(crate) fn of_sources<S>(connection: &Connection, sources: S) -> Self
    where
        S: IntoIterator<Item = Source, IntoIter: Send + 'static>,
    {
        let mut sources = sources.into_iter().peekable();
        // An iterator of unknown length may wait for its first source.
        let mut job = Self::without_input(connection);
        if sources.size_hint().1 == Some(1)
            && let Some(source) = sources.peek()
        {
            job.take_names(source);
        }
        job.input = JobInput::Sources(SourceList::new(sources));
        job
    }

    /// Notes the names of the only source, if that is a table.
    fn take_names(&mut self, source: &Source) {
        let (database, table) = source.database_table().unzip();
        self.database_name = database.map(str::to_owned);
        self.table_name = table.map(str::to_owned);
    }

    pub(crate) fn without_input(connection: &Connection) -> Self {
        Self::new(connection, JobInput::Nothing)
    }

    fn new(connection: &Connection, input: JobInput) -> Self {
        Self {
            connection: connection.for_job(),
            input,
            settings: PublishSettings::default(),
            order: EventOrder::default(),
            is_independent: false,
            event_timeout: None,
            run: None,
            compression: None,
            new_partitions: None,
            deleted: Vec::new(),
            deletes_missing: false,
            accepts_row_security: false,
            allows_schema_change: false,
            delete_limit: DeleteLimit::default(),
            writer: None,
            table_name: None,
            database_name: None,
            columns: ColumnChoice::default(),
            forgets_columns: false,
            makes_patches: false,
            resends: false,
            is_dry_run: false,
            on_problem: None,
        }
    }

    /// Names the run, which declares that a dataset is published again. Only its changes are then
    /// sent, as always with a local directory or [`delete_missing`](Self::delete_missing). In a plain
    /// topic, everything is sent, and consumers skip what is unchanged under the same name. Default: a
    /// new name with Kafka, and always the same name with a local directory.
    pub fn run_name(mut self, name: impl Into<String>) -> Self {
        self.run = Some(name.into());
        self
    }

    /// Takes the id of each feature from a property. Default: its member `id`.
    pub fn id_property(self, name: impl Into<String>) -> Self {
        self.id_rule(IdRule::Property(name.into()))
    }

    /// Takes the id of each feature from these properties together, as [`IdRule::Properties`] describes.
    pub fn id_columns(self, names: impl IntoIterator<Item = impl Into<String>>) -> Self {
        self.id_rule(IdRule::of_columns(names))
    }

    /// Sets the source of a feature's id. Default: its member `id`.
    pub fn id_rule(mut self, id_rule: IdRule) -> Self {
        self.settings.id_rule = id_rule;
        self
    }

    /// Takes the id of each event from a property, a string or a number. An event that comes again with
    /// the same id for the same feature changes nothing. Default: the job makes the ids.
    pub fn event_id_property(mut self, name: impl Into<String>) -> Self {
        self.settings.event_properties.id = Some(name.into());
        self
    }

    /// Takes the version of each feature from a property that grows with each change: an integer, or a
    /// time in RFC 3339 that is at most a day ahead. Default: no versions.
    pub fn version_property(mut self, name: impl Into<String>) -> Self {
        self.settings.version_property = Some(name.into());
        self
    }

    /// Takes the time of each event from a property: RFC 3339 with an offset, or seconds or
    /// milliseconds since 1970. Default: the time of publishing.
    pub fn time_property(mut self, name: impl Into<String>) -> Self {
        self.settings.event_properties.time = Some(name.into());
        self
    }

    /// Creates the Kafka topic with this number of partitions if it does not exist. A local topic
    /// is always created. A new topic keeps a state, unless the bucket has a lifecycle rule.
    pub fn create_topic(mut self, partitions: usize) -> Self {
        self.new_partitions = Some(partitions);
        self
    }

    /// Deletes the features with these ids, after the sources are published.
    pub fn delete(self, ids: impl IntoIterator<Item = impl Into<String>>) -> Self {
        self.delete_with(ids, EventMetadata::new())
    }

    /// Does the same, and gives each deletion this event id, version or time. If the version is not above
    /// that of a feature, the feature stays, and the job gives a notice.
    pub fn delete_with(
        mut self,
        ids: impl IntoIterator<Item = impl Into<String>>,
        metadata: EventMetadata,
    ) -> Self {
        let ids = ids.into_iter().map(Into::into);
        self.deleted.extend(ids.zip(std::iter::repeat(metadata)));
        self
    }

    /// Declares that the sources are the whole topic, and deletes all features that they do not have.
    ///
    /// The job reads all sources before it sends anything, and keeps the changes in the spool. It refuses them if
    /// they exceed the [limit](Self::max_delete), if they look like [another source](Self::allow_schema_change), or if
    /// one id has two contents and neither versions nor event ids decide. A rejected feature whose id is known stays as
    /// it was. If any other is not published, the job deletes none. Such jobs of one topic wait for each other.
    pub fn delete_missing(mut self) -> Self {
        self.deletes_missing = true;
        self
    }

    /// Lets [`delete_missing`](Self::delete_missing) delete the rows that row-level security hides from the
    /// role. By default, such a table is refused.
    pub fn accept_row_security(mut self) -> Self {
        self.accepts_row_security = true;
        self
    }

    /// Accepts a [whole](Self::delete_missing) file that lacks a property which each published feature had. By default,
    /// a topic with more than ten features refuses that.
    pub fn allow_schema_change(mut self) -> Self {
        self.allows_schema_change = true;
        self
    }

    /// Sets how many features may be [missing](Self::delete_missing), or lose their geometry. Beyond that, the
    /// job sends nothing and ends with an error, and a follower holds its deletions back. The limit also applies to all changes of a
    /// table that comes from a database of another name. Default:
    /// [`DeleteLimit::Standard`].
    pub fn max_delete(mut self, limit: DeleteLimit) -> Self {
        self.delete_limit = limit;
        self
    }

    /// Names the job as the writer of its topic, which says that jobs with that name are one source. A topic has
    /// one writer, and refuses any other.
    ///
    /// Default: with [`delete_missing`](Self::delete_missing), `SCHEMA.TABLE` for a table, and else `files`;
    /// `changes` for a feed and a source topic. Other sources have no name. They cannot add features if the
    /// writer is another than `changes`.
    pub fn writer(mut self, name: impl Into<String>) -> Self {
        self.writer = Some(name.into());
        self
    }

    /// Also sends the features that the state of the topic has unchanged.
    pub fn resend(mut self) -> Self {
        self.resends = true;
        self
    }

    /// Only compares the sources with the state of the topic. Sends, stores and creates nothing.
    pub fn dry_run(mut self) -> Self {
        self.is_dry_run = true;
        self
    }

    /// Sets the order in which events are sent. With [`EventOrder::Feature`], a small event does not wait for
    /// the upload of another feature; a job that reads a topic refuses that. Default: [`EventOrder::Input`].
    pub fn order(mut self, order: EventOrder) -> Self {
        self.order = order;
        self
    }

    /// Sets the compression of stored bodies. Default: [`Compression::Auto`].
    pub fn compression(mut self, compression: Compression) -> Self {
        self.compression = Some(compression);
        self
    }

    /// Also stores a patch from the last stored body of a feature to its new one, if that is below a
    /// quarter of the new stored size. A consumer with the earlier body in its cache then fetches only
    /// the patch. The job reads the topic and the earlier bodies for this, but a failure to make a patch
    /// fails no event. Default: no patches.
    pub fn patches(mut self) -> Self {
        self.makes_patches = true;
        self
    }

    /// Sets limits, timing and how features are read. Default: [`PublishSettings::default`].
    ///
    /// The fields `id_rule`, `version_property` and `event_properties` keep the values that an earlier
    /// call has set. [`run_name`](Self::run_name) and [`compression`](Self::compression) take precedence over `run`
    /// and `zstd_level`.
    pub fn settings(mut self, settings: PublishSettings) -> Self {
        let earlier = self.settings;
        self.settings = PublishSettings {
            version_property: earlier.version_property.or(settings.version_property),
            event_properties: EventProperties {
                id: earlier.event_properties.id.or(settings.event_properties.id),
                time: earlier
                    .event_properties
                    .time
                    .or(settings.event_properties.time),
            },
            ..settings
        };
        if earlier.id_rule != IdRule::default() {
            self.settings.id_rule = earlier.id_rule;
        }
        self
    }

    /// Sets a function that is called for each feature that is not published.
    ///
    /// The job publishes all other features in any case. Without this function, it then ends with an
    /// error that names the first problem, unless it is an [independent](Self::independent) feed.
    pub fn on_problem(mut self, on_problem: impl Fn(&Problem) + Send + Sync + 'static) -> Self {
        self.on_problem = Some(Arc::new(on_problem));
        self
    }
}

impl IntoFuture for PublishJob {
    type Output = Result<Published, Fault>;
    type IntoFuture = JobFuture<Published>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(async { self.open().await?.run_until(std::future::pending()).await })
    }
}

impl fmt::Debug for PublishJob {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("PublishJob")
            .field("connection", &self.connection)
            .field("run", &self.run)
            .finish_non_exhaustive()
    }
}
