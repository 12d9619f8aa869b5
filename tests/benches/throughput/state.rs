//! Peak anonymous memory of `publish`, `snapshot` and `verify` for one and ten million features, and
//! the share of a snapshot that a new region downloads after Kafka has deleted every record.

use std::{
    fs::File,
    io::{BufWriter, Write as _},
    path::Path,
    time::Duration,
};

use geoclaim_tests::{
    binary::{self, FinishedRun},
    components::Kafka,
    random::Random,
};
use rdkafka::{
    ClientConfig, Offset, TopicPartitionList,
    admin::{AdminClient, AdminOptions},
    client::DefaultClientContext,
};

use crate::figures::at_most;

/// One hundredth of the square in which the features lie.
const REGION: &str = "--aoi=3.3,44.2,4.3,45.2";

const PARTITIONS: i32 = 6;

pub(crate) fn print() {
    let kafka = match Kafka::shared() {
        Ok(kafka) => kafka,
        Err(reason) => return println!("state: skipped: {reason}"),
    };
    for (name, features) in [("a million", 1_000_000), ("ten million", 10_000_000)] {
        let folder = tempfile::tempdir().unwrap();
        let bench = StateBenchmark {
            kafka,
            folder: folder.path(),
            topic: format!("state-{features}"),
        };
        bench.measure(name, features);
    }
}

struct StateBenchmark<'a> {
    kafka: &'a Kafka,
    folder: &'a Path,
    topic: String,
}

impl StateBenchmark<'_> {
    fn measure(&self, name: &str, features: u64) {
        let publish = ["publish", "in.json", "--create-topic", "--delete-missing"];
        self.write_input(features, 0);
        let first = self.run(&publish, 0);
        self.write_input(features, 1);
        let night = self.run(&publish, 0);
        assert_eq!(night.report()["published"], features / 100);
        let snapshot = self.run(&["snapshot"], 0);
        self.delete_all_records();
        let consumed = self.run(&["consume", REGION, "-e"], 0).report();
        let region = self.run(&["verify", REGION], 0).report();
        assert_eq!(consumed["applied"], region["equal"]);
        // The copy lacks all other features, and each of them is compared.
        let world = self.run(&["verify", "--aoi=-180,-90,180,90"], 1);
        for (command, bytes) in [
            ("publish", first.peak_bytes.max(night.peak_bytes)),
            ("snapshot", snapshot.peak_bytes),
            ("verify", world.peak_bytes),
        ] {
            let figure = format!("memory to {command} {name} features, MiB");
            at_most(figure, bytes as f64 / f64::from(1 << 20), 256.0);
        }
        let read = region["snapshot_bytes"].as_f64().unwrap();
        let share = 100.0 * read / snapshot.report()["bytes"].as_f64().unwrap();
        let figure = format!("share of the snapshot that 1 % of {name} features needs, %");
        at_most(figure, share, 3.0);
    }

    /// Writes triangles with random ids, in random order. One in a hundred has the height `night`.
    fn write_input(&self, features: u64, night: u64) {
        let mut file = BufWriter::new(File::create(self.folder.join("in.json")).unwrap());
        let mut random = Random::new(1);
        for at in 0..features {
            let (x, y) = (10.0 * random.unit(), 40.0 + 10.0 * random.unit());
            let (east, north) = (x + random.unit() / 1e3, y + random.unit() / 1e3);
            let height = if at % 100 == 0 { night } else { at % 90 };
            writeln!(
                file,
                r#"{{"type":"Feature","id":"{:016x}{:016x}","properties":{{"height":{height}}},"geometry":{{"type":"Polygon","coordinates":[[[{x:.7},{y:.7}],[{east:.7},{y:.7}],[{x:.7},{north:.7}],[{x:.7},{y:.7}]]]}}}}"#,
                random.number(),
                random.number()
            )
            .unwrap();
        }
        file.flush().unwrap();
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
