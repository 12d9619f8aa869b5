//! One and ten million buildings on Kafka, in one run each: peak anonymous memory of the commands, growth
//! of the time of `consume`, and the share of a snapshot that a new region downloads after Kafka has
//! deleted every record.

use std::{path::Path, time::Duration};

use geoclaim_tests::{
    binary::{self, FinishedRun},
    components::Kafka,
};
use rdkafka::{
    ClientConfig, Offset, TopicPartitionList,
    admin::{AdminClient, AdminOptions},
    client::DefaultClientContext,
};

use crate::{
    buildings::input::{self, REGION, WORLD},
    figures::add,
};

const PARTITIONS: i32 = 6;

pub(crate) fn print() {
    let kafka = match Kafka::shared() {
        Ok(kafka) => kafka,
        Err(reason) => return println!("state: skipped: {reason}"),
    };
    let [few, many] =
        [("a million", 1_000_000), ("ten million", 10_000_000)].map(|(name, features)| {
            let folder = tempfile::tempdir().unwrap();
            let bench = StateBenchmark {
                kafka,
                folder: folder.path(),
                topic: format!("state-{features}"),
            };
            bench.measure(name, features) / features as f64
        });
    add(
        "time for each feature in `consume`, ten million × a million",
        many / few,
    );
}

struct StateBenchmark<'a> {
    kafka: &'a Kafka,
    folder: &'a Path,
    topic: String,
}

impl StateBenchmark<'_> {
    /// Returns the seconds of a first `consume` of all features.
    fn measure(&self, name: &str, features: u64) -> f64 {
        let publish = ["publish", "in.json", "--create-topic", "--delete-missing"];
        let input = self.folder.join("in.json");
        input::write(&input, features, 0);
        let first = self.run(&publish, 0);
        self.delete_all_records();
        let all = self.run(
            &[
                "consume", WORLD, "-e", "--sink", "all.gpkg", "--group", "all",
            ],
            0,
        );
        assert_eq!(all.report()["applied"], features);
        std::fs::remove_file(self.folder.join("all.gpkg")).unwrap();
        input::write(&input, features, 1);
        let night = self.run(&publish, 0);
        assert_eq!(night.report()["published"], features / 100);
        let snapshot = self.run(&["snapshot"], 0);
        self.delete_all_records();
        let consumed = self.run(&["consume", REGION, "-e"], 0).report();
        let region = self.run(&["verify", REGION], 0).report();
        assert_eq!(consumed["applied"], region["equal"]);
        // The copy lacks all other features, and each of them is compared.
        let world = self.run(&["verify", WORLD], 1);
        for (command, bytes) in [
            ("publish", first.peak_bytes.max(night.peak_bytes)),
            ("consume", all.peak_bytes),
            ("snapshot", snapshot.peak_bytes),
            ("verify", world.peak_bytes),
        ] {
            let figure = format!("memory of `{command}` for {name} buildings, MiB");
            add(figure, bytes as f64 / f64::from(1 << 20));
        }
        let read = region["snapshot_bytes"].as_f64().unwrap();
        let share = 100.0 * read / snapshot.report()["bytes"].as_f64().unwrap();
        add(
            format!("share of the snapshot that 1 % of {name} buildings needs, %"),
            share,
        );
        all.report()["seconds"].as_f64().unwrap()
    }

    fn delete_all_records(&self) {
        let admin: AdminClient<DefaultClientContext> = ClientConfig::new()
            .set("bootstrap.servers", self.kafka.bootstrap())
            .create()
            .unwrap();
        let mut ends = TopicPartitionList::new();
        ends.add_partition_range(&self.topic, 0, PARTITIONS - 1);
        ends.set_all_offsets(Offset::End).unwrap();
        let deleted = admin.delete_records(&ends, &AdminOptions::new());
        let runtime = tokio::runtime::Runtime::new().unwrap();
        let starts = runtime.block_on(deleted).unwrap();
        assert!(starts.elements().iter().all(|it| it.error().is_ok()));
    }

    fn run(&self, args: &[&str], status: i32) -> FinishedRun {
        let env = [
            ("GEOCLAIM_BROKERS", self.kafka.bootstrap()),
            ("GEOCLAIM_TOPIC", &self.topic),
            ("GEOCLAIM_STORE", "bodies"),
        ];
        let env = env.map(|(name, value)| (name.to_owned(), value.to_owned()));
        let args = [args, &["--report", "json"]].concat();
        let mut process = binary::start(&args, &env, Some(self.folder));
        let run = process.wait_for(Duration::from_secs(3_600));
        assert_eq!(run.code(), status, "{}", run.stderr);
        let (seconds, peak) = (&run.report()["seconds"], run.peak_bytes >> 20);
        println!(
            "{}: {}: {seconds} s, {peak} MiB",
            self.topic,
            args.join(" ")
        );
        run
    }
}
