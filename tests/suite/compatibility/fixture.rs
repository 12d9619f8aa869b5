//! Copies of the files that a release wrote.

use std::{fs, path::PathBuf};

use geoclaim_common::stream::{EnvelopeWriter, FileTopic, OutgoingRecord};
use geoclaim_tests::{
    binary,
    components::{Kafka, Postgres, workspace},
};
use serde_json::Value;

use crate::support::files_below;

/// Commit of the latest release.
pub const LATEST_RELEASE: &str = "c741a407";

/// Commit of the first release with format 2. The tests in `tests/cases/datasets` continue its datasets.
pub const FORMAT_2_RELEASE: &str = "623e24a";

/// Commit of the first release whose topics have a state.
pub const RELEASE: &str = "2e0710a";

/// Commit of the last release whose topics were all plain.
pub const PLAIN_RELEASE: &str = "65f2631";

/// Commit of the release before that.
pub const EARLIER_RELEASE: &str = "af6bead";

/// Area of the consumers that wrote the fixtures.
pub const AREA: &str = "--aoi=8,47,9,48";

/// Areas of the output topics, of the clipped layer, and of the groups of `changes`.
pub const AREAS_FILE: &str = "input/areas.geojson";

/// Returns the path of a file in `tests/compatibility`.
pub fn path(name: &str) -> PathBuf {
    workspace().join("tests/compatibility").join(name)
}

/// Returns the lines of a file that was recorded from a release.
pub fn recorded(release: &str, name: &str) -> Vec<String> {
    let text = fs::read_to_string(path(release).join(name)).unwrap();
    assert!(!text.is_empty(), "{release}/{name} is empty");
    text.lines().map(str::to_owned).collect()
}

/// Fails with the list of what the program no longer has.
#[track_caller]
pub fn assert_none_lost(lost: &[String]) {
    assert!(
        lost.is_empty(),
        "a release had these, and the program does not:\n{}",
        lost.join("\n")
    );
}

/// Temporary folder in which the program runs. It has the input files in `input`.
pub struct Folder {
    folder: tempfile::TempDir,
    /// Environment variables of the program.
    env: Vec<(String, String)>,
}

impl Folder {
    /// Returns a folder with only the input files.
    pub fn new() -> Self {
        let folder = Self {
            folder: tempfile::tempdir().unwrap(),
            env: Vec::new(),
        };
        folder.copy("input", "input");
        folder
    }

    /// Returns a folder that also has the files of a release.
    pub fn of(release: &str) -> Self {
        let folder = Self::new();
        folder.copy(release, "");
        folder
    }

    fn copy(&self, from: &str, to: &str) {
        let from = path(from);
        for file in files_below(&from) {
            let name = file.strip_prefix(&from).unwrap().to_str().unwrap();
            let copy = self.join(to).join(name.replace("%3A", ":"));
            fs::create_dir_all(copy.parent().unwrap()).unwrap();
            fs::copy(&file, copy).unwrap();
        }
    }

    pub fn join(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    pub fn set(&mut self, variable: &str, value: &str) {
        self.env.push((variable.to_owned(), value.to_owned()));
    }

    /// Makes the program use a Kafka topic, a group of the same name, and the store `store`.
    pub fn with_kafka(mut self, kafka: &Kafka, topic: &str) -> Self {
        self.set("GEOCLAIM_BROKERS", kafka.bootstrap());
        self.set("GEOCLAIM_TOPIC", topic);
        self.set("GEOCLAIM_GROUP", topic);
        self.set("GEOCLAIM_STORE", "store");
        self
    }

    /// Starts the program with the words of `line`.
    pub fn start(&self, line: &str) -> binary::RunningProcess {
        let args: Vec<&str> = line.split_whitespace().collect();
        binary::start(&args, &self.env, Some(self.folder.path()))
    }

    /// Runs the program with the words of `line`.
    pub fn run(&self, line: &str) -> binary::FinishedRun {
        let mut running = self.start(line);
        running.close_input();
        running.wait()
    }

    /// Runs a command that must succeed, and returns its report.
    #[track_caller]
    pub fn report(&self, line: &str) -> Value {
        let run = self.run(&format!("{line} --report json"));
        assert_eq!(run.code(), 0, "{line}: {}", run.stderr);
        run.report()
    }

    /// Publishes the input file of a state, such as `first`.
    #[track_caller]
    pub fn publish(&self, state: &str, options: &str) -> Value {
        self.report(&format!(
            "publish input/{state}.geojsonl --inline-limit 4KiB {options}"
        ))
    }

    /// Pushes the input file of a state as a release.
    #[track_caller]
    pub fn push(&self, state: &str) {
        self.report(&format!(
            "push input/{state}.geojsonl --inline-limit 4KiB --allow-schema-change"
        ));
    }

    /// Creates a database with the tables of a dump. Returns its name.
    pub fn restore(&self, dump: &str, postgres: &Postgres) -> String {
        let database = postgres.create_database().unwrap();
        let tables = fs::read_to_string(self.join(dump)).unwrap();
        postgres.query(&database, &tables).unwrap();
        database
    }

    /// Consumes the area up to the end of the topic.
    #[track_caller]
    pub fn consume(&self, options: &str) -> Value {
        self.report(&format!("consume -e {AREA} {options}"))
    }

    /// Writes recorded envelopes to a topic.
    pub async fn send(&self, records: &str, writer: &dyn EnvelopeWriter) {
        let text = fs::read_to_string(self.join(records)).unwrap();
        for line in text.lines() {
            let envelope: Value = serde_json::from_str(line).unwrap();
            let key = envelope.get("feature_id").or(envelope.get("subject"));
            let record = OutgoingRecord {
                key: Some(key.unwrap().as_str().unwrap().to_owned().into()),
                value: Some(line.to_owned().into()),
                headers: Vec::new(),
            };
            writer.send(record).await.acknowledged().await.unwrap();
        }
    }

    /// Makes the program use the store of the release, and a local topic with recorded envelopes.
    pub async fn use_records(&mut self, records: &str) {
        fs::create_dir(self.join("data")).unwrap();
        let topic = FileTopic::create(self.join("data/features.topic")).unwrap();
        self.send(records, &topic.writer().unwrap()).await;
        self.set("GEOCLAIM_LOCAL", "data");
        self.set("GEOCLAIM_STORE", "store");
    }
}
