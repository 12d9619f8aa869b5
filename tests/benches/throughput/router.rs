//! Time and memory of a router with 200 areas. The reference is a transactional copy to as many
//! topics, which uses only the client library and does not read the envelopes.

use std::{
    fs,
    path::Path,
    time::{Duration, Instant},
};

use geoclaim_tests::{
    binary::{self, FinishedRun},
    components::Kafka,
    sample::{feature, lines, point},
    timing::timed,
};
use rdkafka::{
    ClientConfig, Message as _,
    consumer::{BaseConsumer, Consumer as _},
    producer::{BaseRecord, DefaultProducerContext, Producer as _, ThreadedProducer},
};

use crate::figures::add;

const SOURCE: &str = "routed";
const AREAS: usize = 200;
const FEATURES: usize = 30_000;

/// Number of changes of each feature after the first.
const ROUNDS: usize = 10;

/// Number of records in a transaction, as in a router.
const TRANSACTION_RECORDS: usize = 10_000;

const TIMEOUT: Duration = Duration::from_secs(60);

pub(crate) fn print() {
    let kafka = match Kafka::shared() {
        Ok(kafka) => kafka,
        Err(reason) => return println!("router: Kafka is unavailable: {reason}"),
    };
    let folder = tempfile::tempdir().unwrap();
    let bench = RouterBenchmark {
        brokers: kafka.bootstrap(),
        folder: folder.path(),
    };
    let areas = Vec::from_iter((0..AREAS).map(area));
    fs::write(folder.path().join("areas.geojson"), collection(&areas)).unwrap();
    let copies = Vec::from_iter((0..AREAS).map(|it| format!("unrouted.{it}")));
    for topic in &copies {
        kafka.create_topic(topic, 1, &[]).unwrap();
    }

    bench.publish(0);
    let first = bench.route(FEATURES);
    copy(bench.brokers, &copies, FEATURES);
    (1..=ROUNDS).for_each(|round| bench.publish(round));
    let events = ROUNDS * FEATURES;
    let (later, whole) = timed(|| bench.route(events));
    let (_, start) = timed(|| bench.route(0));
    let plain = copy(bench.brokers, &copies, events);
    println!(
        "{events} events: router {whole:.1} s, and {start:.1} s without an event; plain copy {plain:.1} s"
    );
    add(
        "router with 200 areas, without its start, × the time of a plain transactional copy",
        (whole - start) / plain,
    );
    add("the same with its start", whole / plain);
    add(
        "its peak memory with ten times the events for the same features, × that with one event each",
        later.peak_bytes as f64 / first.peak_bytes as f64,
    );
}

/// The broker and the working folder of the runs.
struct RouterBenchmark<'a> {
    brokers: &'a str,
    folder: &'a Path,
}

impl RouterBenchmark<'_> {
    /// Moves each feature a little within its area.
    fn publish(&self, round: usize) {
        let moved = |number: usize| {
            let [west, south] = corner(number % AREAS);
            let x = west + 1.0 + round as f64 / 10.0;
            let y = south + 1.0 + (number / AREAS) as f64 / 100.0;
            point(&number.to_string(), x, y)
        };
        let features = Vec::from_iter((0..FEATURES).map(moved));
        fs::write(self.folder.join("points.geojsonl"), lines(&features)).unwrap();
        self.run("publish points.geojsonl --create-topic --partitions 1");
    }

    fn route(&self, events: usize) -> FinishedRun {
        let run = self.run("consume --aoi areas.geojson --sink kafka:routed.{area} --until-end");
        assert_eq!(run.report()["applied"], events, "{}", run.stdout);
        run
    }

    fn run(&self, line: &str) -> FinishedRun {
        let place = ["--brokers", self.brokers, "--topic", SOURCE];
        let others = ["--store", "store", "--report", "json"];
        let args = Vec::from_iter(line.split(' ').chain(place).chain(others));
        let run = binary::run_in(&args, &[], b"", Some(self.folder));
        assert_eq!(run.code(), 0, "{line}: {}", run.stderr);
        run
    }
}

/// Returns the south-western corner of an area.
fn corner(number: usize) -> [f64; 2] {
    [(number % 20 * 5) as f64, (number / 20 * 5) as f64]
}

fn area(number: usize) -> String {
    let [x, y] = corner(number);
    let ring = [[0.0, 0.0], [5.0, 0.0], [5.0, 5.0], [0.0, 5.0], [0.0, 0.0]];
    let ring = ring.map(|[east, north]| [x + east, y + north]);
    let polygon = format!(r#"{{"type":"Polygon","coordinates":[{ring:?}]}}"#);
    feature(&format!("a{number}"), &polygon)
}

fn collection(features: &[String]) -> String {
    let features = features.join(",");
    format!(r#"{{"type":"FeatureCollection","features":[{features}]}}"#)
}

/// Copies the next records to the topics of their keys. Returns the seconds from the first record
/// to the last commit.
fn copy(brokers: &str, topics: &[String], events: usize) -> f64 {
    let producer: ThreadedProducer<DefaultProducerContext> = ClientConfig::new()
        .set("bootstrap.servers", brokers)
        .set("transactional.id", "unrouted")
        .set("compression.codec", "zstd")
        .set("retry.backoff.ms", "10")
        .create()
        .unwrap();
    producer.init_transactions(TIMEOUT).unwrap();
    let consumer: BaseConsumer = ClientConfig::new()
        .set("bootstrap.servers", brokers)
        .set("group.id", "unrouted")
        .set("auto.offset.reset", "earliest")
        .set("enable.auto.commit", "false")
        .set("check.crcs", "true")
        // By default, the client pauses for a second whenever its queue is full.
        .set("fetch.queue.backoff.ms", "20")
        .create()
        .unwrap();
    consumer.subscribe(&[SOURCE]).unwrap();
    let mut started = None;
    for _ in 0..events / TRANSACTION_RECORDS {
        producer.begin_transaction().unwrap();
        for message in consumer.iter().take(TRANSACTION_RECORDS) {
            let message = message.unwrap();
            started.get_or_insert_with(Instant::now);
            let key = message.key_view::<str>().unwrap().unwrap();
            let outgoing = BaseRecord::to(&topics[key.parse::<usize>().unwrap() % AREAS])
                .key(key)
                .payload(message.payload().unwrap());
            producer.send(outgoing).map_err(|(error, _)| error).unwrap();
        }
        // The library's `flush` notices the last acknowledgement up to 100 ms late.
        while producer.in_flight_count() > 0 {
            std::thread::sleep(Duration::from_millis(1));
        }
        let group = consumer.group_metadata().unwrap();
        producer
            .send_offsets_to_transaction(&consumer.position().unwrap(), &group, TIMEOUT)
            .unwrap();
        producer.commit_transaction(TIMEOUT).unwrap();
    }
    started.unwrap().elapsed().as_secs_f64()
}
