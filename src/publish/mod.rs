//! Jobs that publish and delete features.

mod deletions;
mod history;
mod limit;
mod run;
#[cfg(feature = "kafka")]
mod source_topic;

use std::{fmt, sync::Arc};

use geoclaim_common::{
    Fault, Setting,
    encoding::LEVEL,
    envelope::check_id,
    limits,
    retention::{add_topic, listed_name},
    store,
};
use geoclaim_producer::{
    IdRule, Problem, PublishSettings, Publisher, RunHistory, Source,
    identity::{is_named, new_run},
};

use crate::{Connection, JobFuture, Notice, notice::NoticeList};
use deletions::Deletions;
pub use limit::DeleteLimit;
pub use run::{OpenPublish, PublishStatus, Published};
use run::{ProblemHandler, PublishWork};
#[cfg(feature = "kafka")]
pub use source_topic::SourceTopic;

/// Compression of stored bodies. A consumer that clips can fetch only a part of a compressed body.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum Compression {
    /// Zstandard in stores that are reached over a network, and none in a directory.
    #[default]
    Auto,
    /// No compression.
    None,
    /// Zstandard with this level, from 1 to 19.
    Zstd(i32),
}

/// Input of a job.
enum JobInput {
    Sources(SourceList),
    /// The job only deletes.
    Nothing,
    #[cfg(feature = "kafka")]
    Topic(SourceTopic),
}

/// Sources of a job. With a bare `Box<dyn …>`, the compiler cannot prove that the job is `Send`.
struct SourceList(Box<dyn Iterator<Item = Source> + Send>);

impl Iterator for SourceList {
    type Item = Source;

    fn next(&mut self) -> Option<Source> {
        self.0.next()
    }
}

/// Job that publishes or deletes features. Await it, or [open](Self::open) it to watch and stop it.
///
/// Made by [`Connection::publish`] and [`Connection::delete`].
#[must_use = "a job does nothing until it is awaited"]
pub struct PublishJob {
    connection: Connection,
    input: JobInput,
    settings: PublishSettings,
    run: Option<String>,
    id_rule: Option<IdRule>,
    compression: Option<Compression>,
    new_partitions: Option<usize>,
    deleted: Vec<String>,
    deletes_missing: bool,
    delete_limit: Option<DeleteLimit>,
    on_problem: Option<ProblemHandler>,
}

impl Connection {
    /// Publishes the features of these sources.
    ///
    /// The next source is taken only when the last one is read. For a continuous feed, pass an
    /// iterator that waits for the next feature; it runs on a thread of its own.
    pub fn publish<S>(&self, sources: S) -> PublishJob
    where
        S: IntoIterator<Item = Source, IntoIter: Send + 'static>,
    {
        PublishJob::new(
            self,
            JobInput::Sources(SourceList(Box::new(sources.into_iter()))),
        )
    }

    /// Deletes the features with these ids. Consumers remove them from their sinks.
    pub fn delete(&self, ids: impl IntoIterator<Item = impl Into<String>>) -> PublishJob {
        PublishJob::new(self, JobInput::Nothing).delete(ids)
    }
}

impl PublishJob {
    fn new(connection: &Connection, input: JobInput) -> Self {
        Self {
            connection: connection.clone(),
            input,
            settings: PublishSettings::default(),
            run: None,
            id_rule: None,
            compression: None,
            new_partitions: None,
            deleted: Vec::new(),
            deletes_missing: false,
            delete_limit: None,
            on_problem: None,
        }
    }

    /// Names the run. Consumers skip a feature that is published again unchanged under the same
    /// name. Default: a new name with Kafka, and always the same name with a local directory.
    pub fn run(mut self, name: impl Into<String>) -> Self {
        self.run = Some(name.into());
        self
    }

    /// Takes the id of each feature from a property. Default: its member `id`.
    pub fn id_property(self, name: impl Into<String>) -> Self {
        self.id_rule(IdRule::Property(name.into()))
    }

    /// Sets the source of a feature's id. Default: its member `id`.
    pub fn id_rule(mut self, id_rule: IdRule) -> Self {
        self.id_rule = Some(id_rule);
        self
    }

    /// Creates the Kafka topic with this number of partitions if it does not exist. A local topic
    /// is always created.
    pub fn create_topic(mut self, partitions: usize) -> Self {
        self.new_partitions = Some(partitions);
        self
    }

    /// Deletes the features with these ids, after the sources are published.
    pub fn delete(mut self, ids: impl IntoIterator<Item = impl Into<String>>) -> Self {
        self.deleted.extend(ids.into_iter().map(Into::into));
        self
    }

    /// Deletes all features of the topic that the sources do not have. If the sources are empty, or
    /// a feature is not published, the job deletes none of them and ends with an error.
    pub fn delete_missing(mut self) -> Self {
        self.deletes_missing = true;
        self
    }

    /// Refuses to delete more [missing](Self::delete_missing) features than this. The job then
    /// publishes its sources, deletes none of them, and ends with an error. Default: no limit, and a
    /// notice if more than half of the features are deleted.
    pub fn max_delete(mut self, limit: DeleteLimit) -> Self {
        self.delete_limit = Some(limit);
        self
    }

    /// Sets the compression of stored bodies. Default: [`Compression::Auto`].
    pub fn compression(mut self, compression: Compression) -> Self {
        self.compression = Some(compression);
        self
    }

    /// Sets limits, timing and how features are read. The other methods take precedence over the
    /// fields `run`, `id_rule` and `zstd_level`. Default: [`PublishSettings::default`].
    pub fn settings(mut self, settings: PublishSettings) -> Self {
        self.settings = settings;
        self
    }

    /// Sets a function that is called for each feature that is not published.
    ///
    /// The job publishes all other features in any case. Without this function, it then ends with an
    /// error that names the first problem.
    pub fn on_problem(mut self, on_problem: impl Fn(&Problem) + Send + Sync + 'static) -> Self {
        self.on_problem = Some(Arc::new(on_problem));
        self
    }

    /// Checks the settings, and opens the topic and the store. Publishes nothing yet.
    ///
    /// # Errors
    /// [`FaultKind::Configuration`](crate::FaultKind::Configuration) if a setting is wrong, and
    /// [`FaultKind::Unavailable`](crate::FaultKind::Unavailable) if the broker or the store does not
    /// answer.
    pub async fn open(self) -> Result<OpenPublish, Fault> {
        self.check()?;
        let mut settings = self.resolved_settings()?;
        settings.validate(None)?;
        let connection = &self.connection;
        let (place, topic) = (connection.place(), connection.topic_name());
        let notices = NoticeList::new(connection.notice_handler());
        if !place.is_local() && !connection.store_url().contains("://") {
            let directory = connection.store_url().to_owned();
            notices.give(Notice::LocalStore { directory });
        }
        let writer = place.writer(topic, self.new_partitions).await?;
        let properties = writer.topic();
        settings.validate(properties.max_record_bytes)?;
        let store = connection.writable_store().await?;
        // Before the history, which marks the run as started.
        if let Some(name) = &properties.name {
            add_topic(&store, &listed_name(name, properties.cluster.as_deref())).await?;
        }
        let named = history::name(connection, self.run, &self.settings.run);
        let (work, run) = match self.input {
            JobInput::Sources(sources) => (PublishWork::Sources(sources), named.await?),
            JobInput::Nothing => {
                let sources = SourceList(Box::new(std::iter::empty()));
                (PublishWork::Sources(sources), named.await?)
            }
            #[cfg(feature = "kafka")]
            JobInput::Topic(source) => {
                let opened = source.open(connection, properties.max_record_bytes).await?;
                (PublishWork::Topic(Box::new(opened)), None)
            }
        };
        let history = match &run {
            Some(run) => history::open(connection, &store, run).await?,
            None => RunHistory::new(&settings.run),
        };
        settings.run = run.unwrap_or(settings.run);
        let deletions = Deletions {
            connection: connection.clone(),
            store: Arc::clone(&store),
            writer: deletions::SentFeatures::new(writer, self.deletes_missing),
            form: settings.form,
            named: self.deleted,
            limit: self.delete_limit,
            notices: notices.clone(),
        };
        let publisher = Publisher::builder(store, Arc::clone(&deletions.writer))
            .settings(settings)
            .history(history)
            .without_registration();
        OpenPublish::new(publisher, work, deletions, notices, self.on_problem)
    }

    /// Checks that the settings fit together, before any request.
    fn check(&self) -> Result<(), Fault> {
        self.connection.place().validate()?;
        for id in &self.deleted {
            check_id(
                "the id of a feature to delete",
                id,
                limits::FEATURE_ID_BYTES,
            )
            .map_err(|fault| fault.about(Setting::Delete))?;
        }
        match &self.input {
            JobInput::Nothing if self.deletes_missing => Err(Fault::configuration(
                "cannot delete missing features without input: they are those that the input does not have; name the input",
            )
            .about(Setting::DeleteMissing)),
            #[cfg(feature = "kafka")]
            JobInput::Topic(source) => source.check(self),
            _ => Ok(()),
        }
    }

    /// Returns the settings with those of the methods and of the connection.
    fn resolved_settings(&self) -> Result<PublishSettings, Fault> {
        let mut settings = self.settings.clone();
        settings.run = match &self.run {
            Some(run) => run.clone(),
            None if is_named(&settings.run) => settings.run,
            // Two jobs with a copy of the same settings are two runs.
            None => new_run(),
        };
        settings.id_rule = self.id_rule.clone().unwrap_or(settings.id_rule);
        let of_settings = settings.zstd_level.map(Compression::Zstd);
        settings.zstd_level = match self.compression.or(of_settings).unwrap_or_default() {
            Compression::Auto => store::is_remote(self.connection.store_url())?.then_some(LEVEL),
            Compression::None => None,
            Compression::Zstd(level) => Some(level),
        };
        #[cfg(feature = "kafka")]
        if let Some(kafka) = self.connection.place().kafka() {
            settings.delivery_timeout = Some(kafka.delivery_timeout()?);
        }
        Ok(settings)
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
