//! A topic with its store and a copy, and what an operator or an accident can do to them.

use std::{
    collections::BTreeMap,
    fs,
    ops::Range,
    path::PathBuf,
    time::{Duration, Instant},
};

use futures_executor::block_on;
use geoclaim::{Connection, ConsumeJob, Consumed, DeleteLimit, PublishJob, Published};
use geoclaim_common::kafka::{TopicFacts, topic_extent, topic_facts};
use geoclaim_common::stream::FileTopic;
use geoclaim_tests::{
    binary::{self, FinishedRun, RunningProcess},
    components::{Kafka, require},
};
use rdkafka::{
    ClientConfig, Offset, TopicPartitionList,
    admin::{AdminClient, AdminOptions, NewPartitions},
    client::DefaultClientContext,
};
use serde_json::Value;

use super::{
    Components, files_below,
    release::{Release, Rows, WEST, area, gpkg_rows},
};

/// An offset for each partition.
pub type Offsets = BTreeMap<i32, i64>;

/// Command of the program that does what [`Site::copy`] does.
pub const CONSUME: &str = "consume --aoi=0,0,10,2 --sink c.gpkg -e";

/// Command that verifies the same copy.
pub const VERIFY: &str = "verify --aoi=0,0,10,2 --sink c.gpkg";

/// Temporary folder with the store `bodies` and the copy `c.gpkg`, and a topic there or in Kafka.
pub struct Site {
    pub data: Connection,
    /// Environment variables of the program.
    pub env: Vec<(String, String)>,
    /// Folder with the store and a local topic. It is the temporary folder, unless a test names another.
    pub directory: PathBuf,
    folder: tempfile::TempDir,
}

impl Site {
    pub fn local() -> Self {
        let folder = tempfile::tempdir().unwrap();
        Self {
            data: Connection::local(&folder),
            env: vec![("GEOCLAIM_LOCAL".into(), folder.path().display().to_string())],
            directory: folder.path().into(),
            folder,
        }
    }

    /// Returns a local site and one with a Kafka topic.
    pub fn local_and_kafka(topic: &str) -> Vec<Self> {
        let sites = [Some(Self::local()), Self::kafka(topic)];
        sites.into_iter().flatten().collect()
    }

    /// Returns a site whose Kafka topic does not exist yet; `None` without Kafka.
    pub fn kafka(topic: &str) -> Option<Self> {
        let brokers = require("kafka", Kafka::shared())?.bootstrap();
        let folder = tempfile::tempdir().unwrap();
        let store = format!("file://{}/bodies", folder.path().display());
        let env = [
            ("GEOCLAIM_BROKERS", brokers),
            ("GEOCLAIM_TOPIC", topic),
            ("GEOCLAIM_GROUP", topic),
            ("GEOCLAIM_STORE", &store),
        ];
        Some(Self {
            env: env.map(|(name, value)| (name.into(), value.into())).into(),
            data: Connection::kafka(brokers, topic, store),
            directory: folder.path().into(),
            folder,
        })
    }

    /// Returns such a site with a new bucket as its store, which only the program can reach.
    pub fn with_bucket(real: &Components, topic: &str) -> Self {
        let mut site = Self::kafka(topic).unwrap();
        real.store.create_bucket(topic).unwrap();
        site.env.extend(real.store.env());
        let store = format!("s3://{topic}/bodies");
        site.env.push(("GEOCLAIM_STORE".into(), store));
        site
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    /// Returns the job that publishes a whole dataset.
    pub fn whole(&self, release: &Release) -> PublishJob {
        let job = self.data.publish(release.sources());
        let job = job.create_topic(2).delete_missing();
        job.max_delete(DeleteLimit::Percent(100.0))
    }

    pub async fn publish(&self, release: &Release) -> Published {
        self.whole(release).await.unwrap()
    }

    /// Returns the job that follows the topic with [`WEST`] into a GeoPackage.
    pub fn job(&self, file: &str) -> ConsumeJob {
        let job = self.data.consume(self.path(file).to_str().unwrap());
        let job = job.areas(area(WEST).parse().unwrap());
        match self.data.place().is_local() {
            true => job,
            false => job.group(self.data.topic_name()),
        }
    }

    pub async fn copy(&self) -> Consumed {
        self.job("c.gpkg").until_end().await.unwrap()
    }

    pub fn rows(&self) -> Rows {
        gpkg_rows(&self.path("c.gpkg"))
    }

    /// Consumes, and checks that the copy is complete and has a release.
    pub async fn assert_copies(&self, release: &Release) -> Consumed {
        let consumed = self.copy().await;
        assert!(consumed.is_complete(), "{consumed:?}");
        assert_eq!(self.rows(), release.west());
        consumed
    }

    pub fn database(&self) -> rusqlite::Connection {
        rusqlite::Connection::open(self.path("c.gpkg")).unwrap()
    }

    pub fn lose_copy(&self) {
        for name in ["c.gpkg", "c.gpkg-wal", "c.gpkg-shm", "c.gpkg-journal"] {
            let _ = fs::remove_file(self.path(name));
        }
    }

    pub fn back_up(&self) {
        let backup = self.path("backup");
        let _ = fs::remove_file(&backup);
        let name = [backup.to_str().unwrap()];
        self.database().execute("VACUUM INTO ?1", name).unwrap();
    }

    pub fn restore(&self) {
        self.lose_copy();
        fs::copy(self.path("backup"), self.path("c.gpkg")).unwrap();
    }

    /// Starts the program in the folder, with the words of `line`.
    pub fn start(&self, line: &str) -> RunningProcess {
        let args: Vec<&str> = line.split_whitespace().collect();
        binary::start(&args, &self.env, Some(self.folder.path()))
    }

    /// Runs the program, and checks its exit code.
    #[track_caller]
    pub fn run(&self, code: i32, line: &str, input: &str) -> FinishedRun {
        let args: Vec<&str> = line.split_whitespace().collect();
        let folder = Some(self.folder.path());
        let run = binary::run_in(&args, &self.env, input.as_bytes(), folder);
        assert_eq!(run.code(), code, "{line}: {}{}", run.stdout, run.stderr);
        run
    }

    /// Returns the files of the snapshots whose paths contain `part`, sorted.
    pub fn snapshot_files(&self, part: &str) -> Vec<PathBuf> {
        let state = self.directory.join("bodies/state");
        let mut files = files_below(&state);
        files.retain(|file| {
            let name = file.strip_prefix(&state).unwrap();
            name.to_str().unwrap().contains(part)
        });
        files.sort();
        files
    }

    /// Returns the files of the manifests of the topic, the last snapshot first.
    pub fn manifest_files(&self) -> Vec<PathBuf> {
        let folder = match self.data.place().is_local() {
            true => format!("features.{}/", self.file_topic().id().unwrap()),
            false => format!("{}/", self.data.topic_name()),
        };
        let mut files = self.snapshot_files(&folder);
        let number = |file: &PathBuf| {
            let name = file.file_name()?.to_str()?;
            name.strip_suffix(".json")?.parse::<u64>().ok()
        };
        files.retain(|file| number(file).is_some());
        files.sort_by_key(|file| std::cmp::Reverse(number(file)));
        files
    }

    /// Returns the description of the last snapshot.
    pub fn manifest(&self) -> Value {
        let text = fs::read(&self.manifest_files()[0]).unwrap();
        serde_json::from_slice::<Value>(&text).unwrap()["snapshot"].take()
    }

    /// Returns the offsets before which the last snapshot has the records.
    pub fn covered(&self) -> Offsets {
        serde_json::from_value(self.manifest()["offsets"].take()).unwrap()
    }

    pub fn file_topic(&self) -> FileTopic {
        FileTopic::open(self.directory.join("features.topic")).unwrap()
    }

    /// Returns the settings of the Kafka topic, if it exists.
    pub fn facts(&self) -> Option<TopicFacts> {
        topic_facts(self.data.place().kafka().unwrap(), self.data.topic_name()).unwrap()
    }

    /// Returns the offsets that each partition has.
    pub fn extent(&self) -> BTreeMap<i32, Range<i64>> {
        if let Some(kafka) = self.data.place().kafka() {
            return topic_extent(kafka, self.data.topic_name()).unwrap().offsets;
        }
        [(0, self.file_topic().extent().unwrap().1)].into()
    }

    pub fn ends(&self) -> Offsets {
        let extent = self.extent().into_iter();
        extent.map(|(id, range)| (id, range.end)).collect()
    }

    /// Returns the number of records that were ever written.
    pub fn records(&self) -> i64 {
        self.ends().values().sum()
    }

    /// Deletes the records before some offsets. A local topic keeps its last record.
    pub fn trim(&self, before: &Offsets) {
        if let Some(admin) = self.admin() {
            return self.trim_kafka(&admin, before);
        }
        self.file_topic().trim(before[&0]).unwrap();
    }

    fn trim_kafka(&self, admin: &AdminClient<DefaultClientContext>, before: &Offsets) {
        let mut list = TopicPartitionList::new();
        for (partition, offset) in before {
            list.add_partition_offset(self.data.topic_name(), *partition, Offset::Offset(*offset))
                .unwrap();
        }
        let deleted = block_on(admin.delete_records(&list, &AdminOptions::new())).unwrap();
        for partition in deleted.elements() {
            partition.error().unwrap();
        }
    }

    /// Deletes all records, whether or not a snapshot has them.
    pub fn expire(&self) {
        self.trim(&self.ends());
    }

    /// Writes a snapshot, and deletes all records.
    pub async fn snapshot_and_trim(&self) {
        self.data.snapshot().await.unwrap();
        self.expire();
    }

    pub fn add_partitions(&self, count: usize) {
        let total = self.extent().len() + count;
        let more = NewPartitions::new(self.data.topic_name(), total);
        let admin = self.admin().unwrap();
        let added = block_on(admin.create_partitions([&more], &AdminOptions::new()));
        added.unwrap().remove(0).unwrap();
        let is_led = |facts: TopicFacts| facts.partitions == total && facts.leaderless.is_none();
        wait_until("the partitions exist", || self.facts().is_some_and(is_led));
    }

    pub fn delete_topic(&self) {
        if let Some(admin) = self.admin() {
            let deleted =
                block_on(admin.delete_topics(&[self.data.topic_name()], &AdminOptions::new()));
            deleted.unwrap().remove(0).unwrap();
            return wait_until("the topic is deleted", || self.facts().is_none());
        }
        for end in ["", "-wal", "-shm"] {
            let _ = fs::remove_file(self.directory.join(format!("features.topic{end}")));
        }
    }

    /// Deletes the offsets of a group, as Kafka does when it has been idle for long.
    pub fn delete_group(&self, group: &str) {
        let admin = self.admin().unwrap();
        wait_until("the group is empty, and deleted", || {
            let deleted = block_on(admin.delete_groups(&[group], &AdminOptions::new()));
            deleted.unwrap().remove(0).is_ok()
        });
    }

    fn admin(&self) -> Option<AdminClient<DefaultClientContext>> {
        let mut config = ClientConfig::new();
        config.set("bootstrap.servers", &self.data.place().kafka()?.brokers);
        Some(config.create().unwrap())
    }
}

/// Waits for a condition, for at most two minutes. A runtime without threads stands still meanwhile.
#[track_caller]
pub fn wait_until(what: &str, mut holds: impl FnMut() -> bool) {
    let since = Instant::now();
    while !holds() {
        let is_in_time = since.elapsed() < Duration::from_secs(120);
        assert!(is_in_time, "still waiting until {what}");
        let pause = || std::thread::sleep(Duration::from_millis(50));
        match tokio::runtime::Handle::try_current().map(|runtime| runtime.runtime_flavor()) {
            Ok(tokio::runtime::RuntimeFlavor::MultiThread) => tokio::task::block_in_place(pause),
            _ => pause(),
        }
    }
}
