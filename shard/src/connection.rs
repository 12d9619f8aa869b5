//! The way into the library: a topic, its dead letters, and its store.

use std::{
    fmt,
    sync::{Arc, OnceLock},
};

#[cfg(feature = "kafka")]
use geoclaim_common::kafka::{KafkaProperties, KafkaSettings};
use geoclaim_common::{
    Fault, Message, Setting, Spool,
    clock::SystemClock,
    fault::RetrySettings,
    limits,
    store::{self, Bucket, Lifecycle, Store},
};
use geoclaim_consumer::resolve::{BodyBudgets, Resolver};

#[cfg(feature = "gpkg")]
use crate::topics::LocalDirectory;
use crate::{
    base::{area_reader::AreaReader, areas_file::GEOJSON_AND_WKT, boxed::BoxedJob, variables},
    datasets::{ReleaseReader, is_dataset},
    notice::{Notice, NoticeHandler, log},
    template::{TABLE_PLACEHOLDER, TopicTemplate},
    topics::{TopicPlace, default_dead_letters},
};

/// Cleans the local directory of a connection. The flag makes it check the bodies in any case.
pub(crate) type LocalCleaner = fn(&Connection, bool) -> BoxedJob<'_, ()>;

/// A topic with its store: at Kafka brokers, or in a directory on this machine.
///
/// Creating a connection sends no request. Each job opens its own clients, so a connection is cheap
/// to clone and can run several jobs at the same time.
#[derive(Clone)]
#[must_use]
pub struct Connection {
    place: TopicPlace,
    topic: String,
    dead_letter_topic: Option<String>,
    /// Table for which the topic was made from a template.
    table: Option<Arc<str>>,
    /// URL of the store. It is not printed, because a wrong one can contain a password.
    store: String,
    /// Store of `memory://`, which all jobs of the connection share.
    memory: Arc<OnceLock<Store>>,
    /// Client of the store that the jobs of several tables share, once one has opened it.
    shared_client: Option<Arc<OnceLock<Store>>>,
    /// Client of the caller, which is used instead of opening the URL.
    client: Option<Store>,
    on_notice: NoticeHandler,
    pub(crate) area_reader: AreaReader,
    releases: Option<&'static dyn ReleaseReader>,
    pub(crate) cleaner: Option<LocalCleaner>,
}

impl Connection {
    /// Topic of a local directory, unless [`Connection::topic`] names another one.
    pub const LOCAL_TOPIC: &str = "features";

    /// Connects to a directory that has the topic and the store. The first publisher creates it.
    #[cfg(feature = "gpkg")]
    pub fn local(directory: impl AsRef<std::path::Path>) -> Self {
        let directory = LocalDirectory::new(directory);
        let store = directory.store();
        Self::new(TopicPlace::Local(directory), Self::LOCAL_TOPIC, store)
    }

    /// Connects to a topic of Kafka or Redpanda, and to the store of its bodies.
    ///
    /// `brokers` is `HOST:PORT[,HOST:PORT…]`, or a [`KafkaSettings`] with properties for TLS and
    /// SASL. `store` is a URL for [`store::open`], such as `s3://bucket/prefix`.
    #[cfg(feature = "kafka")]
    pub fn kafka(
        brokers: impl Into<KafkaSettings>,
        topic: impl Into<String>,
        store: impl Into<String>,
    ) -> Self {
        Self::new(TopicPlace::Kafka(brokers.into()), topic, store)
    }

    /// Connects as the program does, with its environment variables. Reads neither `geoclaim.toml` nor
    /// `geoclaim.env`.
    ///
    /// | Variable | Names |
    /// | --- | --- |
    /// | `GEOCLAIM_BROKERS` or `GEOCLAIM_LOCAL` | Kafka, or a local directory; with neither, a dataset has only its store |
    /// | `GEOCLAIM_TOPIC`, `GEOCLAIM_STORE` | the topic and the store; a local directory has defaults for both; [`topic`](Self::topic) can name the topic later |
    /// | `GEOCLAIM_DEAD_LETTER_TOPIC` | the [topic for dead letters](Self::dead_letter_topic) |
    /// | `GEOCLAIM_KAFKA_CONFIG` | a file with properties of librdkafka, one `NAME=VALUE` in each line |
    /// | `GEOCLAIM_KAFKA_PROPERTIES` | further such lines, as for a password; they replace those of the file |
    ///
    /// # Errors
    /// Returns an error that names the variable if one is missing, empty or invalid, or needs a Cargo
    /// feature that is off.
    pub fn from_env() -> Result<Self, Fault> {
        let mut topic = variables::text("GEOCLAIM_TOPIC")?;
        let mut store = variables::address("GEOCLAIM_STORE")?;
        let local = variables::path("GEOCLAIM_LOCAL")?;
        let refused = |why: Message| Fault::configuration(message!("cannot connect: {why}"));

        let place = match (local, variables::text("GEOCLAIM_BROKERS")?) {
            (Some(_), Some(_)) => {
                return Err(refused(message!(
                    "GEOCLAIM_LOCAL and GEOCLAIM_BROKERS are both set; hint: unset one of them"
                )));
            }
            (Some(directory), None) => {
                let local = local_of_variable(&directory)?;
                topic = topic.or(Some(local.topic));
                store = store.or(Some(local.store));
                local.place
            }
            (None, Some(brokers)) => kafka_of_variables(&brokers)?,
            (None, None) if store.is_some() => TopicPlace::Nowhere,
            (None, None) => {
                return Err(refused(message!(
                    "no brokers; hint: set GEOCLAIM_BROKERS, or GEOCLAIM_LOCAL to work without Kafka"
                )));
            }
        };
        let store = store.ok_or_else(|| refused(message!("no store; hint: set GEOCLAIM_STORE")))?;

        Ok(Self {
            dead_letter_topic: variables::text("GEOCLAIM_DEAD_LETTER_TOPIC")?,
            ..Self::new(place, topic.unwrap_or_default(), store)
        })
    }

    /// Connects to a topic in Kafka or in a directory, as the caller chooses at run time.
    pub fn new(place: TopicPlace, topic: impl Into<String>, store: impl Into<String>) -> Self {
        Self {
            place,
            topic: topic.into(),
            dead_letter_topic: None,
            table: None,
            store: store.into(),
            memory: Arc::default(),
            shared_client: None,
            client: None,
            on_notice: Arc::new(log),
            area_reader: GEOJSON_AND_WKT,
            releases: None,
            cleaner: None,
        }
    }

    /// Sets the topic of the envelopes. With `{table}` in it, the name is a *template*, which stands for a topic
    /// for each table.
    pub fn topic(mut self, topic: impl Into<String>) -> Self {
        self.topic = topic.into();
        self
    }

    /// Sets the URL of the store. Default with a local directory: its folder `bodies`. Replaces an
    /// earlier [`object_store`](Self::object_store).
    pub fn store(mut self, url: impl Into<String>) -> Self {
        self.store = url.into();
        self.client = None;
        self
    }

    /// Makes all jobs use this client for the store, with its own credentials, retries and layers. Keys
    /// are relative to its root, so put a `PrefixStore` around a bucket that has other content. It must
    /// support conditional creates.
    ///
    /// The URL of the connection is then never opened, and can be empty. Give the URL if other programs use
    /// the same store: a pulled copy remembers it, and pushes to a directory take turns by a lock in it.
    ///
    /// Such a client cannot tell the lifecycle rules of its bucket. So topics keep a state, for which the
    /// bucket must not delete objects.
    pub fn object_store(mut self, client: Store) -> Self {
        let is_address = self.store.contains("://") || std::path::Path::new(&self.store).is_dir();
        // A local directory deletes the unused bodies of its own store, but others can share this one.
        #[cfg(feature = "gpkg")]
        let is_address = is_address
            && !self
                .place
                .directory()
                .is_some_and(|directory| directory.owns(&self.store));
        // An invalid URL can have a password, which no copy and no message may get.
        if !is_address || store::is_remote(&self.store).is_err() {
            store::UNNAMED.clone_into(&mut self.store);
        }
        self.client = Some(client);
        self
    }

    /// Sets the topic for records that a consumer cannot apply. Default: `TOPIC.dead-letters`.
    pub fn dead_letter_topic(mut self, topic: impl Into<String>) -> Self {
        self.dead_letter_topic = Some(topic.into());
        self
    }

    /// Sets a function that receives each notice when it arises. Default: notices are logged with
    /// `tracing`. The result of a job has its notices in both cases.
    pub fn on_notice(mut self, on_notice: impl Fn(&Notice) + Send + Sync + 'static) -> Self {
        self.on_notice = Arc::new(on_notice);
        self
    }

    /// Returns where the topics are. Use it to read their records.
    pub fn place(&self) -> &TopicPlace {
        &self.place
    }

    /// Returns the name of the topic of the envelopes.
    pub fn topic_name(&self) -> &str {
        &self.topic
    }

    /// Returns the template, if the name of the topic is one.
    #[doc(hidden)]
    pub fn template(&self) -> Result<Option<TopicTemplate>, Fault> {
        TopicTemplate::of(&self.topic)
    }

    /// Returns the connection for the job of a template. The jobs of its tables share their clients.
    #[doc(hidden)]
    pub fn for_tables(&self) -> Self {
        let mut connection = self.clone();
        connection.shared_client.get_or_insert_default();
        #[cfg(feature = "kafka")]
        if let TopicPlace::Kafka(kafka) = &mut connection.place {
            *kafka = kafka.for_topics();
        }
        connection
    }

    /// Returns the connection of one table: its name replaces `{table}` in both topics. Its notices name
    /// the topic.
    #[doc(hidden)]
    pub fn for_table(&self, table: &str) -> Self {
        let filled = |topic: &String| topic.replace(TABLE_PLACEHOLDER, table);
        let topic = filled(&self.topic);
        let on_notice = self.notice_handler();
        Self {
            topic: topic.clone(),
            on_notice: Arc::new(move |notice: &Notice| {
                on_notice(&Notice::OfTopic {
                    topic: topic.clone(),
                    notice: Box::new(notice.clone()),
                });
            }),
            dead_letter_topic: self.dead_letter_topic.as_ref().map(filled),
            table: Some(table.into()),
            ..self.clone()
        }
    }

    /// Returns the connection for one of many consumers, which fetches this number of bytes ahead from Kafka.
    #[cfg_attr(not(feature = "kafka"), allow(unused_variables, unused_mut))]
    pub(crate) fn fetching_ahead(mut self, bytes: usize) -> Self {
        #[cfg(feature = "kafka")]
        if let TopicPlace::Kafka(kafka) = &mut self.place {
            *kafka = kafka.for_one_of_many(bytes);
        }
        self
    }

    /// Checks that the connection has a topic, and valid settings for the brokers. Sends no request.
    #[doc(hidden)]
    pub fn validate(&self) -> Result<(), Fault> {
        if self.topic.is_empty() {
            let detail =
                message!("cannot connect: no topic; hint: set GEOCLAIM_TOPIC, or name one");
            return Err(Fault::configuration(detail).about(Setting::Topic));
        }
        self.place.validate()
    }

    /// Returns the table of a connection that was made [for one](Self::for_table).
    #[doc(hidden)]
    pub fn table(&self) -> Option<&Arc<str>> {
        self.table.as_ref()
    }

    /// Returns the name of the topic for dead letters.
    pub fn dead_letter_topic_name(&self) -> String {
        self.dead_letter_topic
            .clone()
            .unwrap_or_else(|| default_dead_letters(&self.topic))
    }

    /// Returns a resolver that fetches and verifies the bodies of the store.
    ///
    /// # Errors
    /// Returns an error if the store does not exist or does not answer.
    pub async fn resolver(&self) -> Result<Resolver, Fault> {
        let budgets = BodyBudgets::new(
            limits::BODY_BYTES,
            limits::CONSUME_IN_FLIGHT_BYTES,
            Spool::default(),
        );
        Ok(Resolver::new(
            self.readable_store().await?,
            Arc::new(SystemClock),
            RetrySettings::default(),
            budgets,
            Arc::default(),
        ))
    }

    /// Opens the store, and checks that it answers and creates objects only once. Creates a local
    /// directory if it is missing.
    ///
    /// # Errors
    /// Returns an error if the URL is wrong or a check fails.
    pub async fn writable_store(&self) -> Result<Store, Fault> {
        let store = self.open_store(store::open)?;
        store::check(&store).await?;
        store::check_creates(&store).await?;
        Ok(store)
    }

    /// Opens an existing store, and checks that it answers.
    ///
    /// # Errors
    /// Returns an error if the URL is wrong, the check fails, or `push` feeds the topic.
    pub async fn readable_store(&self) -> Result<Store, Fault> {
        let store = self.open_store(store::open_existing)?;
        store::check(&store).await?;
        // Each job opens its store here, so this refuses an unreadable dataset for all of them.
        self.releases(&store).await?;
        Ok(store)
    }

    /// Gives the connection the readers of the crate `geoclaim`.
    #[doc(hidden)]
    pub fn with_readers(mut self, areas: AreaReader, releases: &'static dyn ReleaseReader) -> Self {
        self.area_reader = areas;
        self.releases = Some(releases);
        self
    }

    /// Returns the reader of releases. Without one, refuses a topic that needs it.
    pub(crate) async fn releases(
        &self,
        store: &Store,
    ) -> Result<Option<&dyn ReleaseReader>, Fault> {
        if self.releases.is_none() && is_dataset(store, &self.topic).await? {
            return Err(Fault::configuration(message!(
                "cannot read topic {}: `push` feeds it, and the crate geoclaim-shard does not read the releases of a \
                 dataset; hint: use the crate `geoclaim`, which has the same methods",
                self.topic
            )));
        }
        Ok(self.releases)
    }

    /// Returns the connection for one job, whose questions to Kafka share their clients. A job
    /// within another one uses the clients of that.
    #[doc(hidden)]
    pub fn for_job(&self) -> Self {
        #[cfg(feature = "kafka")]
        if let Some(kafka) = self.place.kafka() {
            return Self {
                place: TopicPlace::Kafka(kafka.for_job()),
                ..self.clone()
            };
        }
        self.clone()
    }

    #[doc(hidden)]
    pub fn open_store(&self, open: fn(&str) -> Result<Store, Fault>) -> Result<Store, Fault> {
        // Some jobs work on a whole store.
        if self.topic.is_empty() && !self.place.is_nowhere() {
            self.validate()?;
        }
        if let Some(client) = &self.client {
            return Ok(Arc::clone(client));
        }
        if self.store.is_empty() {
            let detail = message!(
                "cannot open the store: its URL is empty; hint: name a directory or a bucket"
            );
            return Err(Fault::configuration(detail).about(Setting::Store));
        }

        let shared = if self.store.starts_with("memory://") {
            Some(&self.memory)
        } else {
            self.shared_client.as_ref()
        };
        let Some(shared) = shared else {
            return open(&self.store);
        };
        if let Some(store) = shared.get() {
            return Ok(Arc::clone(store));
        }
        let store = open(&self.store)?;
        Ok(Arc::clone(shared.get_or_init(|| store)))
    }

    /// Returns the store if its URL does not open it: that of the caller, or of `memory://`.
    #[doc(hidden)]
    pub fn held_store(&self) -> Option<Store> {
        if self.client.is_some() || self.store.starts_with("memory://") {
            self.open_store(store::open).ok()
        } else {
            None
        }
    }

    /// Returns whether the store can be behind a network.
    pub fn has_remote_store(&self) -> Result<bool, Fault> {
        Ok(self.store == store::UNNAMED || store::is_remote(&self.store)?)
    }

    /// Returns the rule by which the bucket deletes bodies.
    pub async fn lifecycle(&self) -> Result<Lifecycle, Fault> {
        if self.client.is_some() && self.has_remote_store()? {
            let why = "a client that the program has passed does not report it";
            return Ok(Lifecycle::Unknown(why.to_owned()));
        }
        Ok(Bucket::open(&self.store)?.lifecycle().await)
    }

    #[doc(hidden)]
    pub fn store_url(&self) -> &str {
        &self.store
    }

    /// Returns whether the caller has named the topic for dead letters.
    #[cfg(feature = "kafka")]
    #[doc(hidden)]
    pub fn names_dead_letters(&self) -> bool {
        self.dead_letter_topic.is_some()
    }

    #[doc(hidden)]
    pub fn notice_handler(&self) -> NoticeHandler {
        Arc::clone(&self.on_notice)
    }
}

/// Returns the directory of a store; `None` for any other. Opens no client of a cloud.
pub fn directory_of(url: &str) -> Option<std::path::PathBuf> {
    if store::is_remote(url).ok()? {
        return None;
    }
    Some(Bucket::open(url).ok()?.directory()?.to_owned())
}

#[cfg(feature = "gpkg")]
fn local_of_variable(directory: &std::path::Path) -> Result<Connection, Fault> {
    Ok(Connection::local(directory))
}

#[cfg(not(feature = "gpkg"))]
fn local_of_variable(_: &std::path::Path) -> Result<Connection, Fault> {
    Err(without_feature("GEOCLAIM_LOCAL", "gpkg"))
}

#[cfg(feature = "kafka")]
fn kafka_of_variables(brokers: &str) -> Result<TopicPlace, Fault> {
    let file = variables::path("GEOCLAIM_KAFKA_CONFIG")?;
    variables::kafka_settings(brokers, file.as_deref(), KafkaProperties::default())
        .map(TopicPlace::Kafka)
        .map_err(|fault| {
            fault.advising("check GEOCLAIM_KAFKA_CONFIG and GEOCLAIM_KAFKA_PROPERTIES")
        })
}

#[cfg(not(feature = "kafka"))]
fn kafka_of_variables(_: &str) -> Result<TopicPlace, Fault> {
    Err(without_feature("GEOCLAIM_BROKERS", "kafka"))
}

#[cfg(not(all(feature = "gpkg", feature = "kafka")))]
fn without_feature(variable: &str, feature: &str) -> Fault {
    let detail = message!(
        "cannot use {variable}: it is not compiled in; hint: build with the Cargo feature {feature}"
    );
    Fault::configuration(detail).about(Setting::CargoFeatures)
}

impl fmt::Debug for Connection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Connection")
            .field("place", &self.place)
            .field("topic", &self.topic)
            .finish_non_exhaustive()
    }
}
