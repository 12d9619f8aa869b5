//! The processes of an ingest service on Kafka and S3, and the table that its members share.

use std::{fs, path::Path};

use futures_util::TryStreamExt as _;
use geoclaim::{
    kafka::GroupReader,
    object_store::{ObjectStore as _, ObjectStoreExt as _},
    store::Store,
};
use geoclaim_tests::binary::{self, RunningProcess};
use serde_json::Value;

use crate::support::{
    Components,
    release::{Rows, Strip, area},
    s3, setting,
    site::{Site, wait_until},
};

pub struct IngestService {
    pub site: Site,
    store: Store,
    /// A kind of `tests/examples/ingest.rs`. For `lines`, the program runs with `--sink stdout:`.
    handler: &'static str,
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
            let state = geoclaim::kafka::group_state(kafka, data.topic_name());
            state
                .ok()
                .flatten()
                .is_some_and(|it| it.members == count && !it.is_rebalancing)
        });
    }

    pub fn wait_for_commits(&self) {
        let data = &self.site.data;
        let kafka = data.place().kafka().unwrap();
        let group = GroupReader::open(kafka, data.topic_name(), data.topic_name()).unwrap();
        wait_until("the group has committed all events", || {
            let positions = group.positions();
            positions.is_ok_and(|all| all.values().all(|it| it.next == it.end && it.missed == 0))
        });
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
