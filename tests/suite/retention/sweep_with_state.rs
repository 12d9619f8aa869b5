//! Sweep and audit of a Kafka topic with snapshots.

use std::{fs, ops::Range, path::PathBuf, sync::Arc, time::Duration};

use geoclaim::{Connection, Source};
use geoclaim_common::{
    kafka::{self, KafkaSettings, KafkaTopic},
    store::Lifecycle,
};
use geoclaim_producer::{
    Publisher,
    sweep::{Sweep, SweepSettings, TopicLog},
};
use geoclaim_tests::{
    binary::{self, FinishedRun},
    components::{Kafka, require},
};
use serde_json::Value;

use super::{
    local_cleaning::{key_of, sized, stored},
    maintenance_cli::SCALED,
};
use crate::support::{files_below, make_old, site::wait_until, writer_of};

const TWO_DAYS: Duration = Duration::from_secs(2 * 86_400);

/// Options with which a sweep deletes all that it may.
const THOROUGH: [&str; 3] = ["--delete", "--keep-events", "0s"];

/// Topic with one partition, and a store in a directory.
struct TopicWithState {
    kafka: KafkaSettings,
    topic: String,
    store: tempfile::TempDir,
}

impl TopicWithState {
    fn empty(name: &str, retention_ms: &str) -> Option<Self> {
        let broker = require("kafka", Kafka::shared())?;
        let topic = format!("{name}-{}", std::process::id());
        let settings = [("retention.ms", retention_ms)];
        broker.create_topic(&topic, 1, &settings).unwrap();
        Some(Self {
            kafka: KafkaSettings::new(broker.bootstrap()),
            topic,
            store: tempfile::tempdir().unwrap(),
        })
    }

    /// Snapshot 1 has `a` and release 1 of `b`, from two records. Snapshot 2 has release 2.
    async fn with_two_snapshots(name: &str, retention_ms: &str) -> Option<Self> {
        let scene = Self::empty(name, retention_ms)?;
        scene.publish(&[stored("a", 1), stored("b", 1)]).await;
        scene.connection().snapshot().await.unwrap();
        scene.publish(&[stored("b", 2)]).await;
        scene.connection().snapshot().await.unwrap();
        Some(scene)
    }

    fn connection(&self) -> Connection {
        let store = self.store.path().to_str().unwrap();
        Connection::kafka(self.kafka.clone(), &self.topic, store)
    }

    /// Publishes with the engine, which writes no snapshot.
    async fn publish(&self, features: &[String]) {
        let topic = KafkaTopic::new(self.kafka.clone(), &self.topic);
        let store = self.connection().writable_store().await.unwrap();
        let publisher = Publisher::builder(store, Arc::new(writer_of(&topic)));
        let input = [Source::bytes("test", features.join("\n"))];
        let report = publisher.build().unwrap().run(input).await.unwrap();
        assert!(!report.is_incomplete());
    }

    fn run(&self, args: &[&[&str]]) -> FinishedRun {
        let env = [
            ("GEOCLAIM_BROKERS", &*self.kafka.brokers),
            ("GEOCLAIM_TOPIC", &self.topic),
            ("GEOCLAIM_STORE", self.store.path().to_str().unwrap()),
        ];
        let env = env.map(|(name, value)| (name.into(), value.into()));
        binary::run(
            &[&args.concat()[..], &["--report", "json"]].concat(),
            &env,
            b"",
        )
    }

    fn sweep(&self, options: &[&str]) -> Value {
        let run = self.run(&[&["sweep"], &SCALED, options]);
        assert_eq!(run.code(), 0, "{}", run.stderr);
        run.report()
    }

    /// Asserts that a sweep refuses for this reason, and deletes no file and no record.
    fn refuses(&self, options: &[&str], words: &str) {
        let (files, offsets) = (self.files(), self.offsets());
        let run = self.run(&[&["sweep"], &SCALED, &THOROUGH, options]);
        assert_eq!(run.code(), 1, "{words}: {}", run.stderr);
        assert!(run.stderr.contains("nothing was deleted"), "{}", run.stderr);
        assert!(run.stderr.contains(words), "{words}: {}", run.stderr);
        assert!(files.iter().all(|file| file.exists()), "{words}");
        assert_eq!(self.offsets(), offsets, "{words}");
    }

    /// Returns the details of the findings of an audit that are not ok.
    fn audit(&self, options: &[&str]) -> String {
        let report = self.run(&[&["audit", "--all"], options]).report();
        let findings = report["findings"].as_array().unwrap();
        assert!(findings.iter().any(|finding| finding["check"] == "state"));
        let bad = findings.iter().filter(|finding| finding["status"] != "ok");
        bad.map(|finding| finding["detail"].to_string()).collect()
    }

    fn offsets(&self) -> Range<i64> {
        kafka::topic_extent(&self.kafka, &self.topic)
            .unwrap()
            .offsets[&0]
            .clone()
    }

    fn state(&self) -> PathBuf {
        self.store.path().join("state").join(&self.topic)
    }

    /// Returns the files of bodies and snapshots.
    fn files(&self) -> Vec<PathBuf> {
        let mut files = files_below(&self.store.path().join("geom"));
        files.extend(files_below(&self.state()));
        files
    }

    fn make_all_old(&self) {
        self.files()
            .iter()
            .for_each(|file| make_old(file, TWO_DAYS));
    }

    /// Returns the files of a snapshot: its parts in the order of their names, then its manifest.
    fn snapshot(&self, number: u32) -> Vec<PathBuf> {
        let start = format!("{}/{number}", self.state().display());
        let mut files = files_below(&self.state());
        files.retain(|file| file.to_str().unwrap().starts_with(&start));
        files.sort();
        files
    }

    fn body(&self, id: &str, release: u32) -> PathBuf {
        self.store.path().join(key_of(id, release))
    }
}

fn counts<const N: usize>(report: &Value, names: [&str; N]) -> [u64; N] {
    names.map(|name| report[name].as_u64().unwrap())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_sweep_deletes_only_what_no_kept_snapshot_needs() {
    let Some(scene) = TopicWithState::with_two_snapshots("trimmed", "-1").await else {
        return;
    };
    scene.publish(&[sized("c", 1, 0)]).await;
    for body in files_below(&scene.store.path().join("geom")) {
        make_old(&body, TWO_DAYS);
    }
    let names = [
        "snapshots_written",
        "snapshots_deleted",
        "records_deleted",
        "candidates",
    ];
    assert_eq!(counts(&scene.sweep(&["--delete"]), names), [1, 0, 0, 0]);
    // Snapshot 1 was replaced only just now.
    assert_eq!(counts(&scene.sweep(&THOROUGH), names), [0, 0, 2, 0]);
    assert_eq!(scene.offsets(), 2..4);

    // Parts of a writer that has lost, of one that has just lost, and of one that is still at work.
    let stray = ["3-00000000000a", "3-00000000000b", "4-00000000000c"].map(|folder| {
        fs::create_dir(scene.state().join(folder)).unwrap();
        let part = scene.state().join(folder).join("index-00000.parquet");
        fs::write(&part, "").map(|()| part).unwrap()
    });
    scene.make_all_old();
    make_old(&stray[1], Duration::ZERO);
    assert_eq!(counts(&scene.sweep(&THOROUGH[1..]), names), [0, 0, 0, 1]);
    assert!(!scene.snapshot(1).is_empty());
    wait_until("the grace period is over", || {
        scene.sweep(&THOROUGH[1..])["deletable"] == 1
    });
    let report = scene.sweep(&THOROUGH);
    assert_eq!(counts(&report, names), [0, 1, 1, 1]);
    assert_eq!(report["deleted"], 1);
    assert!(scene.snapshot(1).is_empty() && !scene.body("b", 1).exists());
    assert_eq!(stray.map(|part| part.exists()), [false, true, true]);
    assert_eq!(scene.offsets(), 3..4);
    assert_eq!(scene.audit(&[]), "");

    // Only snapshots refer to this body.
    fs::remove_file(scene.body("a", 1)).unwrap();
    assert!(scene.audit(&[]).contains("feature a"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_damaged_snapshot_or_a_gap_stops_the_sweep() {
    let Some(scene) = TopicWithState::with_two_snapshots("damaged", "-1").await else {
        return;
    };
    scene.make_all_old();
    let newest = scene.snapshot(2);
    assert_eq!(newest.len(), 3, "a part, an index and a manifest");
    for (file, words) in [
        (&newest[0], "its digest is wrong"),
        (&newest[1], "its digest is wrong"),
        (&scene.state().join("1.json"), "so delete state/"),
    ] {
        let intact = fs::read(file).unwrap();
        fs::write(file, "damaged").unwrap();
        scene.refuses(&[], words);
        fs::write(file, intact).unwrap();
    }
    let aside = scene.store.path().join("aside");
    fs::rename(&newest[0], &aside).unwrap();
    scene.refuses(&[], "it is missing");
    assert!(scene.audit(&[]).contains("it is missing"));
    fs::rename(&aside, &newest[0]).unwrap();

    let lifecycle = ["--body-lifecycle", "900d"];
    scene.refuses(&lifecycle, "remove the rule");
    assert!(scene.audit(&lifecycle).contains("remove the rule"));

    let announced = scene.store.path().join("sweep/boundary.json");
    fs::remove_file(announced).unwrap();
    scene.publish(&[sized("c", 1, 0)]).await;
    kafka::delete_records(&scene.kafka, &scene.topic, &[(0, 4)].into()).unwrap();
    scene.refuses(&[], "has deleted records that no snapshot has");

    for number in [1, 2] {
        fs::remove_file(scene.state().join(format!("{number}.json"))).unwrap();
    }
    scene.refuses(&[], "there is no manifest");
    assert!(!scene.connection().snapshot().await.unwrap().complete);
    scene.refuses(&[], "they have no manifest");
}

#[tokio::test(flavor = "multi_thread")]
async fn records_stay_behind_an_incomplete_snapshot_and_in_a_topic_with_a_retention() {
    let Some(limited) = TopicWithState::with_two_snapshots("limited", "86400000").await else {
        return;
    };
    assert_eq!(limited.sweep(&THOROUGH)["records_deleted"], 0);
    assert_eq!(limited.offsets(), 0..3);

    let scene = TopicWithState::empty("incomplete", "-1").unwrap();
    scene.publish(&[stored("a", 1), stored("b", 1)]).await;
    kafka::delete_records(&scene.kafka, &scene.topic, &[(0, 1)].into()).unwrap();
    assert!(!scene.connection().snapshot().await.unwrap().complete);
    assert_eq!(scene.sweep(&THOROUGH)["records_deleted"], 0);
    assert_eq!(scene.offsets(), 1..2);
    assert!(scene.audit(&[]).contains("1.json is incomplete"));
}

#[tokio::test(flavor = "multi_thread")]
async fn snapshots_that_a_sweep_does_not_read_stop_it_until_their_topic_is_forgotten() {
    let Some(scene) = TopicWithState::with_two_snapshots("unread", "86400000").await else {
        return;
    };
    let store = scene.connection().readable_store().await.unwrap();
    let by_hand = Sweep {
        settings: SweepSettings::default(),
        deleter: Arc::clone(&store),
        store,
        lifecycle: Lifecycle::Never,
        logs: vec![Arc::new(TopicLog {
            kafka: scene.kafka.clone(),
            topic: scene.topic.clone(),
        })],
        spool_directory: None,
        counters: Arc::default(),
    };
    let report = by_hand.run(std::future::pending()).await.unwrap();
    assert!(
        report
            .refused
            .unwrap()
            .to_string()
            .contains("have snapshots")
    );

    let deleted = scene.store.path().join("state/deleted-topic");
    fs::create_dir(&deleted).unwrap();
    fs::copy(scene.state().join("1.json"), deleted.join("1.json")).unwrap();
    scene.refuses(&[], "cannot read them: deleted-topic");
    let in_old_cluster = format!("{}@old", scene.topic);
    scene.sweep(&[
        "--forget-topic",
        "deleted-topic",
        "--forget-topic",
        &in_old_cluster,
    ]);
    assert!(!deleted.exists() && scene.state().join("2.json").exists());
}
