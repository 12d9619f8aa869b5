//! The processes of an ingest service on Kafka and S3, and the table that its members share.

use std::{collections::BTreeMap, fs, path::Path};

use futures_util::TryStreamExt as _;
use geoclaim::{
    object_store::{ObjectStore as _, ObjectStoreExt as _},
    store::Store,
};
use geoclaim_common::kafka::{CommitReader, CommittedOffset, GroupReader};
use geoclaim_tests::binary::{self, FinishedRun, RunningProcess};
use rdkafka::{
    ClientConfig, Offset, TopicPartitionList,
    consumer::{BaseConsumer, CommitMode, Consumer as _},
};
use serde_json::Value;

use crate::support::{
    Components,
    release::{Rows, Strip, area},
    s3, setting,
    site::{Site, wait_until},
};

type GroupOffsets = BTreeMap<i32, CommittedOffset>;

pub struct IngestService {
    pub site: Site,
    store: Store,
    /// A kind of `tests/examples/ingest.rs`. For `lines`, the program runs with `--sink stdout:`.
    handler: &'static str,
    pub group: String,
}

impl IngestService {
    pub fn new(real: &Components, handler: &'static str, topic: &str) -> Self {
        let mut site = Site::with_bucket(real, topic);
        let store = s3(real, topic);
        site.data = site.data.object_store(store.clone());
        fs::write(site.path("table"), "").unwrap();
        Self {
            site,
            store,
            handler,
            group: topic.to_owned(),
        }
    }

    fn start(&self, program: &Path, args: &[&str]) -> RunningProcess {
        binary::start_program(program, args, &self.site.env, Some(&self.site.directory))
    }

    /// Starts a publisher, which then waits for further events.
    pub fn source(&self, events: &[Value]) -> RunningProcess {
        let mut source = self.start(binary::example("ingest"), &["source"]);
        events
            .iter()
            .for_each(|event| source.write(format!("{event}\n").as_bytes()));
        source
    }

    pub fn publish(&self, events: &[Value]) {
        let mut source = self.source(events);
        source.close_input();
        let run = source.wait();
        assert_eq!(run.code(), 0, "{}", run.stderr);
    }

    /// Sets the areas of a member, also of one that runs.
    pub fn select(&self, member: usize, strip: Strip) {
        fs::write(self.site.path("next"), format!("[[{}]]", area(strip))).unwrap();
        fs::rename(
            self.site.path("next"),
            self.site.path(&format!("{member}.json")),
        )
        .unwrap();
    }

    /// Starts a member of the group. With `GEOCLAIM_UNORDERED=1`, it runs without the ordering rule.
    pub fn member(&self, member: usize, options: &str) -> RunningProcess {
        let is_unordered = setting("GEOCLAIM_UNORDERED", 0) == 1;
        if self.handler == "lines" && !is_unordered {
            let line = format!(
                r#"exec "$0" consume --aoi {member}.json --sink stdout: {options} -X session.timeout.ms=6000 -X heartbeat.interval.ms=300 >>table"#
            );
            return self.start(
                "/bin/sh".as_ref(),
                &["-c", &line, binary::path().to_str().unwrap()],
            );
        }
        let line = format!("{} {member}.json {options}", self.handler);
        let mut args = Vec::from_iter(line.split_whitespace());
        args.extend(is_unordered.then_some("--unordered"));
        self.start(binary::example("ingest"), &args)
    }

    /// Starts a member, and waits until it hangs in its handler after some changes.
    pub fn hanging_member(&self, member: usize, changes: u64) -> RunningProcess {
        let areas = format!("{member}.json");
        let option = format!("--hang-after={changes}");
        let running = self.start(binary::example("ingest"), &[self.handler, &areas, &option]);
        running.wait_until("the handler hangs", || running.stdout().contains("hangs"));
        running
    }

    pub fn wait_for_members(&self, count: usize) {
        let data = &self.site.data;
        let kafka = data.place().kafka().unwrap();
        wait_until(&format!("the group has {count} members"), || {
            // Each look opens a connection.
            std::thread::sleep(std::time::Duration::from_millis(200));
            let state = geoclaim_common::kafka::group_state(kafka, &self.group);
            state
                .ok()
                .flatten()
                .is_some_and(|it| it.members == count && !it.is_rebalancing)
        });
    }

    pub fn wait_for_commits(&self) {
        let data = &self.site.data;
        let kafka = data.place().kafka().unwrap();
        let group = GroupReader::open(kafka, data.topic_name(), &self.group).unwrap();
        wait_until("the group has committed all events", || {
            // Each look costs several requests, and a member commits only once a second.
            std::thread::sleep(std::time::Duration::from_millis(150));
            let positions = group.positions();
            positions.is_ok_and(|all| all.values().all(|it| it.next == it.end && it.missed == 0))
        });
    }

    /// Returns a client in the name of the group, as a tool for its offsets has it.
    fn tool(&self) -> BaseConsumer {
        let brokers = &self.site.data.place().kafka().unwrap().brokers;
        let mut config = ClientConfig::new();
        config.set("bootstrap.servers", brokers);
        config.set("group.id", &self.group).create().unwrap()
    }

    pub fn offsets(&self) -> GroupOffsets {
        let data = &self.site.data;
        let kafka = data.place().kafka().unwrap();
        let reader = CommitReader::new(kafka, data.topic_name(), &self.group);
        reader.unwrap().offsets().unwrap()
    }

    /// Returns the number of resyncs of each partition, with which the label of its offset ends.
    pub fn resyncs(&self) -> BTreeMap<i32, u64> {
        let count = |label: &str| label.rsplit(' ').next().unwrap().parse().unwrap_or(0);
        let offsets = self.offsets().into_iter();
        offsets.map(|(id, it)| (id, count(&it.label))).collect()
    }

    /// Sets the offsets when the group has no member any more. Some tools copy their metadata.
    pub fn set_offsets(&self, offsets: &GroupOffsets, copies_labels: bool) {
        let mut list = TopicPartitionList::new();
        for (id, offset) in offsets {
            let mut element = list.add_partition(self.site.data.topic_name(), *id);
            element.set_offset(Offset::Offset(offset.next)).unwrap();
            if copies_labels && !offset.label.is_empty() {
                element.set_metadata(&offset.label);
            }
        }
        self.wait_for_members(0);
        self.tool().commit(&list, CommitMode::Sync).unwrap();
    }

    /// Replaces the table. A side effect then asks the table which events it has had.
    pub fn restore(&self, table: &[u8]) {
        fs::write(self.site.path("table"), table).unwrap();
        for end in ["", "-wal", "-shm"] {
            let _ = fs::remove_file(self.site.path(&format!("intents.db{end}")));
        }
    }

    /// Follows the remedy of an incomplete job: a new group, and an empty table.
    pub fn begin_anew(&mut self) {
        self.restore(b"");
        self.group.push_str("-anew");
        let variable = ("GEOCLAIM_GROUP".to_owned(), self.group.clone());
        self.site.env.retain(|(name, _)| *name != variable.0);
        self.site.env.push(variable);
    }

    /// Runs a router to its end, with one area for all features. Returns its topic.
    pub fn route(&self) -> String {
        let ring = "[[-1,-9],[50,-9],[50,9],[-1,9],[-1,-9]]";
        let geometry = format!(r#"{{"type":"Polygon","coordinates":[{ring}]}}"#);
        let feature =
            format!(r#"{{"type":"Feature","id":"all","properties":{{}},"geometry":{geometry}}}"#);
        fs::write(self.site.path("routed.geojson"), feature).unwrap();
        let topic = self.site.data.topic_name();
        let line = format!(
            "consume -e --aoi routed.geojson --sink kafka:{topic}.{{area}} --group {topic}-router"
        );
        self.site.run(0, &line, "");
        format!("{topic}.all")
    }

    /// Runs a member on another topic, to its end.
    pub fn run_on(&mut self, topic: String) -> FinishedRun {
        self.site.env.push(("GEOCLAIM_TOPIC".to_owned(), topic));
        let run = self.member(0, "--until-end").wait();
        self.site.env.pop();
        run
    }

    /// Writes a snapshot and deletes all others, as the sweep does a day later.
    pub async fn sweep_snapshots(&self) {
        let list = async || -> Vec<_> {
            let files = self
                .store
                .list(Some(&"state".into()))
                .map_ok(|it| it.location);
            files.try_collect().await.unwrap()
        };
        let older = list().await;
        self.site.data.snapshot().await.unwrap();
        if list().await != older {
            for file in older {
                self.store.delete(&file).await.unwrap();
            }
        }
    }

    /// Returns all that the handlers have done, in its order.
    pub fn changes(&self) -> Vec<Value> {
        let text = fs::read_to_string(self.site.path("table")).unwrap();
        let lines = text.split_inclusive('\n').filter(|it| it.ends_with('\n'));
        lines.map(|line| line.parse().unwrap()).collect()
    }

    pub fn rows(&self) -> Rows {
        let mut rows = Rows::new();
        for change in self.changes() {
            let id = change["id"].as_str().unwrap().to_owned();
            let edit = &change["properties"]["edit"];
            match change["geometry"]["coordinates"][0][0].as_f64() {
                Some(west) => rows.insert(id, format!("{west}..{} #{edit}", west + 4.0)),
                None => rows.remove(&id),
            };
        }
        rows
    }
}
