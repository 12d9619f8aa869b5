//! Rate of the Kafka sink, which writes in transactions, compared with a bare client that delivers
//! at least once.
//!
//! - The sink alone is compared with a producer that writes the same keys, values and headers.
//!   The same producer also runs with transactions of the same size.
//! - A whole consumer with the sink is compared with a client that copies the envelopes unread.

mod bare;
mod sink;

use std::{f64::consts::TAU, ops::ControlFlow, sync::Arc};

use geoclaim_common::{
    kafka::{KafkaSettings, KafkaWriter, bounds, read_topic},
    store,
    stream::StoredRecord,
};
use geoclaim_producer::{PublishSettings, Publisher, Source};
use geoclaim_tests::{
    components::Kafka,
    sample::{feature, point},
    timing::median,
};
use tokio::runtime::Runtime;

use crate::figures::add;

const RUNS: usize = 7;

/// Input topic of the sink alone.
const EMPTY_TOPIC: &str = "copied-nothing";

/// Features of one topic.
struct Features {
    name: &'static str,
    topic: &'static str,
    count: usize,
    /// Number of positions of each feature.
    positions: usize,
}

/// Points, and polygons a little larger than the median of real features.
const FEATURES: [Features; 2] = [
    Features {
        name: "points",
        topic: "copied-points",
        count: 100_000,
        positions: 1,
    },
    Features {
        name: "features of 4.5 kB",
        topic: "copied-polygons",
        count: 50_000,
        positions: 106,
    },
];

pub(crate) fn print() {
    let kafka = match Kafka::shared() {
        Ok(kafka) => kafka,
        Err(reason) => return println!("topics: Kafka is unavailable: {reason}"),
    };
    let runtime = Runtime::new().unwrap();
    kafka.create_topic(EMPTY_TOPIC, 1, &[]).unwrap();
    for features in &FEATURES {
        kafka.create_topic(features.topic, 1, &[]).unwrap();
        compare(&runtime, kafka, features);
    }
}

fn compare(runtime: &Runtime, kafka: &Kafka, features: &Features) {
    let settings = KafkaSettings::new(kafka.bootstrap());
    runtime.block_on(fill(&settings, features));
    // Returns the seconds of a run that writes all features to a new topic.
    let measure = |name: &str, run: usize, write: &dyn Fn(&str) -> f64| {
        let output = format!("{}-{name}-{run}", features.topic);
        kafka.create_topic(&output, 1, &[]).unwrap();
        let seconds = write(&output);
        assert!(bounds(&settings, &output).unwrap()[&0].end >= features.count as i64);
        seconds
    };
    let changes = runtime.block_on(sink::changes(&settings, features));
    let write = |output: &str| runtime.block_on(sink::write(&settings, &changes, output));
    measure("sample", 0, &write);
    let records = records_of(&settings, &format!("{}-sample-0", features.topic));
    assert_eq!(records.len(), features.count);

    let brokers = kafka.bootstrap();
    let batches = records.chunks(sink::batch_events(&changes));
    let bare_write = |output: &str| bare::write(brokers, &records, output);
    let bare_transactions =
        |output: &str| bare::write_in_transactions(brokers, batches.clone(), output);
    let bare_copy = |output: &str| bare::copy(brokers, features, output);
    let copy = |output: &str| runtime.block_on(sink::copy(&settings, features, output));
    let measure_all = |run| {
        [
            measure("bare-write", run, &bare_write),
            measure("bare-transactions", run, &bare_transactions),
            measure("write", run, &write),
            measure("bare-copy", run, &bare_copy),
            measure("copy", run, &copy),
        ]
    };
    let runs: Vec<_> = (0..RUNS).map(measure_all).collect();
    let [bare_write, bare_transactions, write, bare_copy, copy] = std::array::from_fn(|kind| {
        features.count as f64 / median(runs.iter().map(|run| run[kind]).collect())
    });
    let name = features.name;
    println!(
        "{name} per second: Kafka sink {write:.0}, bare producer {bare_write:.0}, \
         bare producer with transactions {bare_transactions:.0}; \
         whole consumer {copy:.0}, bare copy {bare_copy:.0}"
    );
    add(
        format!("Kafka sink, {name}, × the time of a bare transactional producer"),
        bare_transactions / write,
    );
    add(
        format!("whole consumer with Kafka sink, {name}, × the time of a bare copy of the topic"),
        bare_copy / copy,
    );
}

fn records_of(settings: &KafkaSettings, topic: &str) -> Vec<StoredRecord> {
    let mut records = Vec::new();
    let keep = |record| {
        records.push(record);
        ControlFlow::Continue(())
    };
    read_topic(settings, topic, keep).unwrap();
    records
}

async fn fill(settings: &KafkaSettings, features: &Features) {
    let sink = KafkaWriter::open(settings, features.topic, 1 << 20).unwrap();
    let lines: String = (0..features.count)
        .map(|n| {
            let [x, y] = [(n % 360) as f64 - 180.0, (n % 170) as f64 - 85.0];
            one(&format!("f{n}"), [x, y], features.positions) + "\n"
        })
        .collect();
    let publisher = Publisher::builder(store::open("memory://").unwrap(), Arc::new(sink));
    let publisher = publisher
        .settings(PublishSettings::default())
        .build()
        .unwrap();
    let report = publisher
        .run([Source::bytes(features.name, lines)])
        .await
        .unwrap();
    assert_eq!(report.published, features.count as u64);
}

/// Returns a point, or a round polygon with this number of positions.
fn one(id: &str, [x, y]: [f64; 2], positions: usize) -> String {
    if positions == 1 {
        return point(id, x, y);
    }
    let angle = |n: usize| (n % (positions - 1)) as f64 / (positions - 1) as f64 * TAU;
    let ring = (0..positions).map(|n| [x + angle(n).cos() / 9.0, y + angle(n).sin() / 9.0]);
    let ring: Vec<[f64; 2]> = ring.collect();
    feature(
        id,
        &format!(r#"{{"type":"Polygon","coordinates":[{ring:?}]}}"#),
    )
}
