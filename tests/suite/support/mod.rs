//! Helpers shared by several test modules.

pub(crate) mod copy;
pub(crate) mod directory;
pub(crate) mod effects;
pub(crate) mod flow;
pub(crate) mod records;
pub(crate) mod release;
pub(crate) mod site;

use std::{
    fs::{self, File},
    path::{Path, PathBuf},
    sync::{
        Arc,
        atomic::{AtomicU32, Ordering},
    },
    time::{Duration, SystemTime},
};

use geoclaim_common::{
    Body, Clock, Timestamp,
    fault::RetrySettings,
    store::{self, Store},
    stream::{MemorySource, MemoryTopic, OutgoingRecord},
};
use geoclaim_common::{
    kafka::{GroupReader, KafkaSettings, KafkaTopic, KafkaWriter, facts_of_existing},
    stream::GroupProgress,
};
use geoclaim_consumer::{
    ConsumeReport, ConsumeSettings, Consumer, ConsumerBuilder, DeadLetters,
    sink::{IntoSink, gpkg::GeoPackageSink},
};
use geoclaim_producer::{
    IdRule, PublishReport, PublishSettings, Publisher, RunHistory, Source, identity::is_named,
};
use geoclaim_tests::components::{
    Azurite, FakeGcs,
    azurite::{ACCOUNT, KEY},
    fake_gcs::JsonPutConnector,
};
use geoclaim_tests::{
    components::{Kafka, SeaweedFs, install_crypto, ports, require},
    proxy::Proxy,
};
use object_store::ObjectStoreExt as _;

pub(crate) use geoclaim_tests::setting;

/// Broker timestamp of every record in memory.
pub const THEN: Timestamp = Timestamp::from_millis(1_700_000_000_000);

/// Clock that always shows the same time.
#[derive(Clone, Debug)]
pub struct FixedClock(pub Timestamp);

impl Clock for FixedClock {
    fn now(&self) -> Timestamp {
        self.0
    }
}

/// Returns a page of the manual. `tests/compatibility/check-manual.py` names a copy that has the
/// code of the latest release.
pub fn manual_page(name: &str) -> String {
    let root = match std::env::var_os("TEST_MANUAL") {
        Some(copy) => PathBuf::from(copy),
        None => geoclaim_tests::components::workspace().to_owned(),
    };
    fs::read_to_string(root.join(name)).unwrap()
}

/// Returns the seeds that `tests/long/histories` has drawn, or else the first `usual` numbers.
pub fn seeds(usual: usize) -> std::ops::Range<usize> {
    let Ok(drawn) = std::env::var("GEOCLAIM_HISTORY_SEEDS") else {
        return 0..usual;
    };
    let (first, end) = drawn.split_once("..").unwrap();
    first.parse().unwrap()..end.parse().unwrap()
}

/// Returns an empty in-memory store.
pub fn memory() -> Store {
    Arc::new(object_store::memory::InMemory::new())
}

/// Returns publish settings with this run name and a put deadline of two seconds.
pub fn run_named(run: &str) -> PublishSettings {
    PublishSettings {
        run: run.into(),
        put_timeout: Duration::from_secs(2),
        ..PublishSettings::default()
    }
}

/// Returns the history that the store has of a named run; an empty one if the store does not answer.
pub async fn history_of(store: &Store, settings: &PublishSettings) -> RunHistory {
    let opening = RunHistory::open(store, &settings.run, THEN);
    if is_named(&settings.run)
        && let Ok(Ok((history, _))) = tokio::time::timeout(settings.put_timeout, opening).await
    {
        return history;
    }
    RunHistory::new(&settings.run)
}

/// Opens a writer for a topic that exists, with the limits that the broker reports.
pub fn writer_of(topic: &KafkaTopic) -> KafkaWriter {
    let facts = facts_of_existing(topic.kafka(), topic.name()).unwrap();
    topic.writer_with(&facts).unwrap()
}

/// Returns how many records of a topic a group has not read.
pub fn unread_records(kafka: &KafkaSettings, topic: &str, group: &str) -> u64 {
    let reader = GroupReader::open(kafka, topic, group).unwrap();
    GroupProgress::of(reader.positions().unwrap().values()).unread
}

/// Publishes GeoJSON text to a store and an in-memory sink.
pub async fn publish_to(
    store: Store,
    sink: MemoryTopic,
    settings: PublishSettings,
    text: String,
) -> PublishReport {
    let history = history_of(&store, &settings).await;
    Publisher::builder(store, Arc::new(sink))
        .history(history)
        .settings(settings)
        .clock(FixedClock(THEN))
        .on_problem(|problem| println!("{problem}"))
        .build()
        .unwrap()
        .run([Source::bytes("text", text)])
        .await
        .unwrap()
}

/// Publishes GeoJSON text, with the `id` member as feature id. Returns the records.
pub async fn published(store: &Store, text: String) -> Vec<OutgoingRecord> {
    let sink = MemoryTopic::default();
    let settings = PublishSettings {
        id_rule: IdRule::Member,
        ..run_named("test")
    };
    publish_to(Arc::clone(store), sink.clone(), settings, text).await;
    sink.records()
}

/// Test setup for consumers that write to a GeoPackage in a temporary folder.
pub struct ConsumerFixture {
    pub folder: tempfile::TempDir,
    pub letters: MemoryTopic,
    pub clock: FixedClock,
    pub settings: ConsumeSettings,
}

impl ConsumerFixture {
    /// Creates the setup. Its clock is one hour after the timestamp of the records.
    pub fn new() -> Self {
        let clock = FixedClock(Timestamp::from_millis(THEN.as_millis() + 3_600_000));
        let retry = RetrySettings {
            first_pause: Duration::from_millis(1),
            max_pause: Duration::from_millis(20),
            ..RetrySettings::default()
        };
        let settings = ConsumeSettings {
            topic: "memory".into(),
            retry,
            ..ConsumeSettings::default()
        };
        Self {
            folder: tempfile::tempdir().unwrap(),
            letters: MemoryTopic::default(),
            clock,
            settings,
        }
    }

    /// Returns the path of the GeoPackage.
    pub fn gpkg(&self) -> PathBuf {
        self.folder.path().join("features.gpkg")
    }

    /// Returns the sink that writes to the GeoPackage.
    pub fn sink(&self) -> GeoPackageSink {
        GeoPackageSink::open(self.gpkg(), "test").unwrap()
    }

    /// Returns a consumer with these areas that writes to the GeoPackage.
    pub fn consumer(&self, areas: &str, store: Store) -> Consumer {
        self.builder(self.sink(), areas, store).build().unwrap()
    }

    /// Returns the builder of a consumer with these areas that writes to `sink`.
    pub fn builder(&self, sink: impl IntoSink, areas: &str, store: Store) -> ConsumerBuilder {
        Consumer::builder(store, sink)
            .settings(self.settings.clone())
            .areas(areas.parse().unwrap())
            .dead_letters(DeadLetters::new(Arc::new(self.letters.clone())))
            .clock(self.clock.clone())
    }

    /// Consumes all records. Returns the report and the acknowledged offset.
    pub async fn consume(
        &self,
        records: Vec<OutgoingRecord>,
        areas: &str,
        store: Store,
    ) -> (ConsumeReport, Option<i64>) {
        let consumer = self.consumer(areas, store);
        let source = MemorySource::new(records, THEN);
        let watermark = source.watermark();
        let report = consumer.run(source).await.unwrap();
        assert_adds_up(&report);
        let next = watermark.lock().next();
        (report, next)
    }

    /// Returns the original offset and the reason of each dead letter, sorted by offset.
    pub fn reasons(&self) -> Vec<(i64, String)> {
        let header = |letter: &OutgoingRecord, name: &str| {
            let found = letter
                .headers
                .iter()
                .find(|(header, _)| header == name)
                .unwrap();
            String::from_utf8(found.1.clone().unwrap().to_vec()).unwrap()
        };
        let mut reasons: Vec<_> = self
            .letters
            .records()
            .iter()
            .map(|letter| {
                (
                    header(letter, "geoclaim.offset").parse().unwrap(),
                    header(letter, "geoclaim.reason"),
                )
            })
            .collect();
        reasons.sort();
        reasons
    }
}

/// Returns the feature ids in a GeoPackage, sorted.
pub fn feature_ids(gpkg: &Path) -> Vec<String> {
    let connection = rusqlite::Connection::open(gpkg).unwrap();
    let mut ids = connection
        .prepare("SELECT feature_id FROM features ORDER BY feature_id")
        .unwrap();
    let ids = ids.query_map([], |row| row.get(0)).unwrap();
    ids.collect::<Result<_, _>>().unwrap()
}

/// Checks that the outcomes add up to the consumed records, so that none was dropped silently.
pub fn assert_adds_up(report: &ConsumeReport) {
    let ConsumeReport {
        consumed,
        discarded,
        applied,
        duplicate,
        stale,
        rejected,
        left,
        dead_lettered,
        ..
    } = report;
    assert_eq!(
        *consumed,
        discarded + applied + duplicate + stale + rejected + left + dead_lettered,
        "{report:?}"
    );
}

/// Apache Kafka and SeaweedFS, shared by all tests of this run.
pub struct Components {
    pub kafka: &'static Kafka,
    pub store: &'static SeaweedFs,
}

impl Components {
    /// Returns both components, or `None` if one is unavailable. `tests/run` prints the reason at
    /// the end.
    pub fn get() -> Option<Self> {
        let kafka = require("kafka", Kafka::shared())?;
        let store = require("seaweedfs", SeaweedFs::shared())?;
        Some(Self { kafka, store })
    }

    /// Creates a topic and a bucket with the same new name. Returns the name and the environment
    /// variables that select them.
    pub fn place(&self, name: &str, partitions: usize) -> TopicAndBucket {
        static NUMBER: AtomicU32 = AtomicU32::new(0);
        let name = format!(
            "{name}-{}-{}",
            std::process::id(),
            NUMBER.fetch_add(1, Ordering::Relaxed)
        );
        self.kafka.create_topic(&name, partitions, &[]).unwrap();
        self.store.create_bucket(&name).unwrap();
        let mut env = self.store.env();
        env.push(("GEOCLAIM_BROKERS".into(), self.kafka.bootstrap().into()));
        env.push(("GEOCLAIM_TOPIC".into(), name.clone()));
        env.push(("GEOCLAIM_GROUP".into(), name.clone()));
        env.push(("GEOCLAIM_STORE".into(), format!("s3://{name}/bodies")));
        // Tests compare stored bodies with their GeoJSON.
        env.push(("GEOCLAIM_ENCODE".into(), "identity".into()));
        TopicAndBucket { name, env }
    }
}

/// Returns direct access to the bodies in a bucket, without the key prefix `bodies`.
pub fn s3(real: &Components, bucket: &str) -> Store {
    bodies_in(real.store, bucket)
}

/// Returns direct access to the bodies in a bucket of this store, without the key prefix `bodies`.
pub fn bodies_in(store: &SeaweedFs, bucket: &str) -> Store {
    Arc::new(object_store::prefix::PrefixStore::new(
        store.store(bucket),
        "bodies",
    ))
}

/// Returns a new container of Azurite, or `None` if Azurite is unavailable.
pub fn azure(name: &str) -> Option<Store> {
    let container = &format!("{name}-{}", std::process::id());
    let azurite = require("azurite", Azurite::shared())?;
    azurite.create_container(container).unwrap();
    install_crypto();
    let builder = object_store::azure::MicrosoftAzureBuilder::new()
        .with_container_name(container)
        .with_account(ACCOUNT);
    let builder = builder
        .with_access_key(KEY)
        .with_endpoint(azurite.endpoint())
        .with_allow_http(true);
    Some(Arc::new(builder.build().unwrap()))
}

/// Returns a new bucket of fake-gcs-server, or `None` if the server is unavailable.
pub fn gcs(name: &str) -> Option<Store> {
    let bucket = &format!("{name}-{}", std::process::id());
    let server = require("fake-gcs-server", FakeGcs::shared())?;
    server.create_bucket(bucket).unwrap();
    install_crypto();
    let builder = object_store::gcp::GoogleCloudStorageBuilder::new().with_bucket_name(bucket);
    let options = object_store::ClientOptions::new().with_allow_http(true);
    Some(Arc::new(
        builder
            .with_service_account_key(server.service_account())
            .with_client_options(options)
            .with_http_connector(JsonPutConnector)
            .build()
            .unwrap(),
    ))
}

/// Local store in which a test can set the age of bodies.
pub struct AgedStore {
    pub folder: tempfile::TempDir,
    pub store: Store,
}

impl AgedStore {
    pub fn new() -> Self {
        let folder = tempfile::tempdir().unwrap();
        let store = store::open(folder.path().to_str().unwrap()).unwrap();
        Self { folder, store }
    }

    pub async fn put(&self, body: &Body, age: Duration) {
        self.store
            .put(&body.claim().key(), body.stored().clone().into())
            .await
            .unwrap();
        self.make_old(body, age);
    }

    pub fn path(&self, body: &Body) -> PathBuf {
        self.folder.path().join(body.claim().key().as_ref())
    }

    pub fn make_old(&self, body: &Body, age: Duration) {
        make_old(&self.path(body), age);
    }

    pub fn age(&self, body: &Body) -> Duration {
        let modified = self.path(body).metadata().unwrap().modified().unwrap();
        SystemTime::now()
            .duration_since(modified)
            .unwrap_or_default()
    }

    pub fn has(&self, body: &Body) -> bool {
        self.path(body).exists()
    }
}

/// Sets the modification time of a file to `age` before now.
pub fn make_old(path: &Path, age: Duration) {
    File::options()
        .write(true)
        .open(path)
        .unwrap()
        .set_modified(SystemTime::now() - age)
        .unwrap();
}

/// Topic and bucket of one test.
pub struct TopicAndBucket {
    pub name: String,
    pub env: Vec<(String, String)>,
}

/// Starts a broker that its clients reach only through a proxy. Returns both, and the address of
/// the proxy.
pub fn kafka_behind_a_proxy() -> Option<(Kafka, Proxy, String)> {
    let port = ports::free(1).unwrap()[0];
    let address = format!("127.0.0.1:{port}");
    let listener = format!("PLAINTEXT://{address}");
    let kafka = require(
        "kafka",
        Kafka::start_with(&[("advertised.listeners", &listener)]),
    )?;
    let of_broker = kafka.bootstrap().rsplit(':').next().unwrap();
    let proxy = Proxy::before_on(port, of_broker.parse().unwrap()).unwrap();
    Some((kafka, proxy, address))
}

/// Returns whether a client sends a Produce request, whose API key is 0. It can follow other
/// requests.
pub fn produces(mut sent: &[u8]) -> bool {
    while let [a, b, c, d, key @ ..] = sent {
        if key.starts_with(&[0, 0]) {
            return true;
        }
        let length = u32::from_be_bytes([*a, *b, *c, *d]) as usize;
        sent = key.get(length..).unwrap_or_default();
    }
    false
}

/// Returns the files in a folder and its subfolders.
pub fn files_below(folder: &Path) -> Vec<PathBuf> {
    let Ok(entries) = fs::read_dir(folder) else {
        return Vec::new();
    };
    entries
        .flatten()
        .flat_map(|entry| {
            if entry.path().is_dir() {
                files_below(&entry.path())
            } else {
                vec![entry.path()]
            }
        })
        .collect()
}
