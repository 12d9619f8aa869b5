//! Job that makes a release of a dataset.
//!
//! `input` finds the tables of the sources, and reads their rows into temporary files. `schema`
//! finds the shape and the ids of each. `draft` counts their changes and takes all tables together,
//! and `guards` judges them. Only then does `commit/write.rs` store anything. `announce.rs` brings
//! the topic to the release, if there is one. `commit/run.rs` takes these steps under the lease of the
//! dataset, and `input/restart.rs` lets it start over.
//!
//! A rollback takes its tables from `draft/rollback.rs`, and a push of changes from `changes`. Each
//! draft passes `draft/withhold.rs` and `guards/preconditions.rs`, and the ids of each input
//! `schema/ids.rs`.

mod announce;
#[warn(clippy::too_many_lines, clippy::match_bool)]
mod changes;
mod commit;
#[warn(clippy::too_many_lines, clippy::match_bool)]
mod draft;
#[warn(clippy::too_many_lines, clippy::match_bool)]
mod guards;
#[warn(clippy::too_many_lines, clippy::match_bool)]
pub(crate) mod input;
#[cfg(feature = "parquet")]
mod preview;
#[warn(clippy::too_many_lines, clippy::match_bool)]
mod schema;

use std::{fmt, sync::Arc};

use geoclaim_common::{Fault, InputNote};
use geoclaim_producer::{IdRule, Problem, PublishSettings};
use geoclaim_shard::{Connection, plumbing::DeleteLimit};
use parking_lot::Mutex;
use serde::Serialize;

use self::{
    draft::metadata::DescriptionRequest, guards::limits::Guards, input::tables::TableRequest,
};
use crate::{
    JobFuture, Notice, Source, StateProgress,
    base::PushProblemHandler,
    release::{
        DatasetDownload, DatasetSettings, DownloadFormat, GEOMETRY_LEVEL, KeepReleases, ReleaseDate,
    },
};

#[cfg(feature = "parquet")]
pub use preview::PushPreview;

/// Job that makes its sources the next release of a dataset: wholly, or not at all.
///
/// Made by [`Connection::push`](struct.Connection.html#method.push). To stop it, drop its future; that is as safe as a kill.
///
/// ```
/// # #[cfg(not(feature = "gpkg"))]
/// # fn main() {}
/// # #[cfg(feature = "gpkg")]
/// # #[tokio::main]
/// # async fn main() -> Result<(), geoclaim::Fault> {
/// use geoclaim::{Connection, Source};
///
/// # let folder = tempfile::tempdir().unwrap();
/// # std::env::set_current_dir(&folder).unwrap();
/// let towns = Connection::dataset("store", "towns");
/// let zurich = r#"{"type":"Feature","id":1,"properties":{"name":"Zurich"},"geometry":{"type":"Point","coordinates":[8.5,47.4]}}"#;
/// let pushed = towns.push([Source::bytes("example", zurich)]).message("first survey").await?;
///
/// let pulled = towns.pull("alps.gpkg").areas("5,45,11,48".parse()?).await?;
/// assert_eq!((pulled.release, pulled.added), (pushed.release, 1));
/// # Ok(())
/// # }
/// ```
#[must_use = "a job does nothing until it is awaited"]
pub struct PushJob {
    connection: Connection,
    /// The mutex makes the job `Sync`, which its futures need to be `Send`.
    sources: Mutex<Vec<Source>>,
    downloads: Mutex<input::conditional_download::DownloadFacts>,
    restart: Mutex<input::restart::PushRestart>,
    settings: PublishSettings,
    /// Of two for one table, the later one counts.
    id_rules: Vec<IdRule>,
    table_id_rules: Vec<(String, IdRule)>,
    tables: TableRequest,
    added_tables: Vec<String>,
    descriptions: DescriptionRequest,
    dataset_settings: DatasetSettings,
    message: String,
    date: Option<ReleaseDate>,
    guards: Guards,
    forgets_columns: bool,
    forgets_box: bool,
    accepts_row_security: bool,
    resends: bool,
    is_dry_run: bool,
    /// Whether each row of the input must be in a staged batch.
    stages_all: bool,
    /// Level of zstd for large geometries. The bodies of a topic have another default.
    geometry_level: i32,
    /// Number of the release that takes the place of the sources.
    restored: Option<u64>,
    /// `None` unless the sources are upserts.
    changes: Option<changes::DeletedLists>,
    /// Number of the release that must be the latest.
    parent: Option<u64>,
    expected_features: Option<u64>,
    new_partitions: Option<usize>,
    on_problem: Option<PushProblemHandler>,
    progress: StateProgress,
}

/// Result of a [`PushJob`].
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
#[non_exhaustive]
pub struct Pushed {
    /// In one of [`Self::tables`], the name of the table.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub table: Option<String>,
    /// Whether only the release before has that table.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_dropped: bool,
    /// Number of the latest release. After a dry run, that of the release that would be made.
    pub release: u64,
    /// Whether the input makes a release. One without changes does not.
    pub is_new: bool,
    /// Number of features in the release.
    pub features: u64,
    /// Features that the release before lacked.
    pub added: u64,
    /// Features that it had with other values.
    pub changed: u64,
    /// Features that it had, and the input lacks or deletes.
    pub deleted: u64,
    /// Features that it had with the same values.
    pub unchanged: u64,
    /// For a push of [changes](PushJob::changes), the number of deleted ids that the release before lacked.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub unknown_deletions: Option<u64>,
    /// Number of envelopes that were sent to the topic.
    pub sent: u64,
    /// Bytes of parts and bodies that were written to the store.
    pub bytes_stored: u64,
    /// What was changed or left out while the input was read.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub input_notes: Vec<InputNote>,
    /// The counts of each table, if the tables have names. The counts above are their sums.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub tables: Vec<Pushed>,
    /// Path of the web page of the dataset below the URL of the store, if it has one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub page: Option<String>,
    /// The plain files that the dataset offers, those of the newest release first.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub downloads: Vec<DatasetDownload>,
    /// Notices of the job, in order.
    #[serde(skip)]
    pub notices: Vec<Notice>,
    /// Duration of the job, in seconds.
    pub seconds: f64,
}

/// Makes the job of `Connection::push`.
pub fn push_job(connection: &Connection, sources: impl IntoIterator<Item = Source>) -> PushJob {
    PushJob {
        connection: connection.for_job(),
        sources: Mutex::new(Source::of_one_dataset(sources.into_iter().collect())),
        downloads: Mutex::default(),
        restart: Mutex::default(),
        settings: PublishSettings::default(),
        id_rules: Vec::new(),
        table_id_rules: Vec::new(),
        tables: TableRequest::default(),
        added_tables: Vec::new(),
        descriptions: DescriptionRequest::default(),
        dataset_settings: DatasetSettings::default(),
        message: String::new(),
        date: None,
        guards: Guards::default(),
        forgets_columns: false,
        forgets_box: false,
        accepts_row_security: false,
        resends: false,
        is_dry_run: false,
        stages_all: false,
        geometry_level: GEOMETRY_LEVEL,
        restored: None,
        changes: None,
        parent: None,
        expected_features: None,
        new_partitions: None,
        on_problem: None,
        progress: StateProgress::default(),
    }
}

/// Makes the job of `Connection::rollback`.
pub fn rollback_job(connection: &Connection, number: u64) -> PushJob {
    let job = push_job(connection, []).message(format!("rollback to release {number}"));
    PushJob {
        restored: Some(number),
        ..job
            .allow_schema_change()
            .max_delete(DeleteLimit::Percent(100.0))
    }
}

impl PushJob {
    /// Sets a text that describes the release. Default: none.
    pub fn message(mut self, message: impl Into<String>) -> Self {
        self.message = message.into();
        self
    }

    /// Sets the date of the release, to import an archive. It must not be in the future, or before
    /// that of the latest release. Retention still counts from the push. Default: the time of the push.
    pub fn date(mut self, date: impl Into<ReleaseDate>) -> Self {
        self.date = Some(date.into());
        self
    }

    /// Takes the id of each feature from a property. With several tables, `TABLE.COLUMN` names that of one, and
    /// each call adds a rule. Default: as in [`PushJob::id_rule`].
    pub fn id_property(self, name: impl Into<String>) -> Self {
        self.id_rule(IdRule::Property(name.into()))
    }

    /// Sets the source of a feature's id. Default: that of the release before, or else the member `id`.
    pub fn id_rule(mut self, id_rule: IdRule) -> Self {
        self.id_rules.push(id_rule);
        self
    }

    /// Takes the id of each feature from these columns together. With several tables, each is `TABLE.COLUMN`.
    pub fn id_columns(self, names: impl IntoIterator<Item = impl Into<String>>) -> Self {
        self.id_rule(IdRule::of_columns(names))
    }

    /// Sets the source of the ids of one named table. Unlike [`PushJob::id_rule`], it replaces a remembered one.
    pub fn table_id_rule(mut self, table: impl Into<String>, id_rule: IdRule) -> Self {
        self.table_id_rules.push((table.into(), id_rule));
        self
    }

    /// Releases all tables of the sources, which are those of [`Source::file`] and [`Source::tables`]. A dataset that has
    /// named tables keeps to them, and follows a renaming if the job [allows a change of the schema](Self::allow_schema_change).
    ///
    /// A choice of columns then names them as `TABLE.COLUMN`.
    pub fn all_tables(mut self) -> Self {
        self.tables = TableRequest::All;
        self
    }

    /// Releases these tables of the sources. Default: those of the release before.
    pub fn tables(mut self, names: impl IntoIterator<Item = impl Into<String>>) -> Self {
        self.tables = TableRequest::Named(names.into_iter().map(Into::into).collect());
        self
    }

    /// Releases these tables beside the others.
    pub fn add_tables(mut self, names: impl IntoIterator<Item = impl Into<String>>) -> Self {
        self.added_tables.extend(names.into_iter().map(Into::into));
        self
    }

    /// Sets whether the release has the descriptions of its sources: titles, licence, aliases, comments, coded values
    /// and QGIS styles. `false` also forgets the texts that earlier jobs have set. Default: as in the release before.
    pub fn describe(mut self, describes: bool) -> Self {
        self.descriptions.describes = Some(describes);
        self
    }

    /// Sets the title of the dataset, instead of that of its source. The dataset remembers it, until an empty one is set.
    pub fn title(self, text: impl Into<String>) -> Self {
        self.with_text(0, text.into())
    }

    /// Does the same for the description.
    pub fn description(self, text: impl Into<String>) -> Self {
        self.with_text(1, text.into())
    }

    /// Does the same for the licence, which applies to each table.
    pub fn licence(self, text: impl Into<String>) -> Self {
        self.with_text(2, text.into())
    }

    /// Does the same for the attribution, which applies to each table.
    pub fn attribution(self, text: impl Into<String>) -> Self {
        self.with_text(3, text.into())
    }

    fn with_text(mut self, index: usize, text: String) -> Self {
        self.descriptions.texts[index] = Some(text);
        self
    }

    /// Sets whether the dataset has a web page in the store, and is on the page and the list of the store.
    ///
    /// The dataset remembers this and the next two settings, also after a rollback. They make no release.
    pub fn pages(mut self, has_pages: bool) -> Self {
        self.dataset_settings.pages = Some(has_pages);
        self
    }

    /// Sets the format in which the store offers the last two releases as plain files. Needs the feature `parquet`.
    pub fn download(mut self, format: DownloadFormat) -> Self {
        self.dataset_settings.download = Some(format);
        self
    }

    /// Sets which releases a [sweep](struct.Connection.html#method.sweep_releases) keeps. At first, it keeps those of 30 days.
    pub fn keep_releases(mut self, rule: KeepReleases) -> Self {
        self.dataset_settings.keep_releases = Some(rule);
        self
    }

    /// Refuses a release that deletes more features than this. A feature that loses its geometry
    /// counts as deleted. Default: [`DeleteLimit::Standard`].
    pub fn max_delete(mut self, limit: DeleteLimit) -> Self {
        self.guards.max_delete = limit;
        self
    }

    /// Refuses a release that adds, changes and deletes more features than this. Default: no limit.
    pub fn max_change(mut self, limit: DeleteLimit) -> Self {
        self.guards.max_change = Some(limit);
        self
    }

    /// Gives one table a limit of its own, instead of [`Self::max_delete`]. An unknown table is an error.
    pub fn table_max_delete(mut self, table: impl Into<String>, limit: DeleteLimit) -> Self {
        self.guards.of_table(table.into()).max_delete = Some(limit);
        self
    }

    /// Does the same for [`Self::max_change`].
    pub fn table_max_change(mut self, table: impl Into<String>, limit: DeleteLimit) -> Self {
        self.guards.of_table(table.into()).max_change = Some(limit);
        self
    }

    /// Accepts a release that loses a table or a column, gives a column another type, or has another CRS.
    pub fn allow_schema_change(mut self) -> Self {
        self.guards.allows_schema_change = true;
        self
    }

    /// Takes the rows that row-level security shows to the role as the whole table. By default, such a table is
    /// refused. The dataset remembers this.
    pub fn accept_row_security(mut self) -> Self {
        self.accepts_row_security = true;
        self
    }

    /// Takes all columns that the sources do not leave out. By default, those that the dataset withholds stay withheld.
    pub fn all_columns(mut self) -> Self {
        self.forgets_columns = true;
        self
    }

    /// Takes the features of all places. By default, sources without a box of their own, as that of
    /// [`Source::parquet`], have the box of the release before, and those that cannot have one are refused.
    pub fn no_bbox(mut self) -> Self {
        self.forgets_box = true;
        self
    }

    /// Makes a release in any case, and writes all its files anew. That mends a damaged store.
    pub fn resend(mut self) -> Self {
        self.resends = true;
        self
    }

    /// Only compares the sources with the latest release, and applies the guards. Writes nothing.
    pub fn dry_run(mut self) -> Self {
        self.is_dry_run = true;
        self
    }

    /// Creates the Kafka topic with this number of partitions if it does not exist.
    pub fn create_topic(mut self, partitions: usize) -> Self {
        self.new_partitions = Some(partitions);
        self
    }

    /// Sets limits, and how features are read. A release has no run and no versions, and its large
    /// bodies are always compressed. Default: [`PublishSettings::default`].
    pub fn settings(mut self, settings: PublishSettings) -> Self {
        self.progress = self.progress.in_spool(&settings.spool);
        self.settings = settings;
        self
    }

    /// Sets a function that is called for each faulty feature. The job fails in any case, and its error
    /// names the first one.
    pub fn on_problem(mut self, on_problem: impl Fn(&Problem) + Send + Sync + 'static) -> Self {
        self.on_problem = Some(Arc::new(on_problem));
        self
    }

    /// Returns a handle for the progress, which other tasks can read.
    pub fn progress(&self) -> StateProgress {
        self.progress.clone()
    }

    fn has_topic(&self) -> bool {
        !self.connection.place().is_nowhere()
    }
}

impl IntoFuture for PushJob {
    type Output = Result<Pushed, Fault>;
    type IntoFuture = JobFuture<Pushed>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(self.run())
    }
}

impl fmt::Debug for PushJob {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("PushJob")
            .field("connection", &self.connection)
            .finish_non_exhaustive()
    }
}
