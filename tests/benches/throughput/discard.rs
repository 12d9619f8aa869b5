//! Rate at which the consumer discards envelopes, compared with a plain `BaseConsumer` loop on the
//! same topic.

use geoclaim_instructions::{northern_areas, southern_envelope};
use std::{
    fs,
    path::{Path, PathBuf},
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::{Duration, Instant},
};

use geoclaim_common::{
    kafka::{KafkaSettings, KafkaTopic, KafkaWriter},
    store,
    stream::{EnvelopeWriter, OutgoingRecord},
};
use geoclaim_consumer::{
    ConsumeCounters, Consumer,
    areas::{AreaSet, LiveAreas},
    sink::lines::LineSink,
};
use geoclaim_tests::{components::Kafka, timing::median};
use rdkafka::{
    ClientConfig,
    consumer::{BaseConsumer, Consumer as _},
    error::KafkaError,
};

use crate::figures::add;

const ENVELOPES: usize = 1_000_000;
const PARTITIONS: usize = 4;
const RUNS: usize = 11;
const SAMPLE_INTERVAL: Duration = Duration::from_millis(5);
const TOPIC: &str = "discards";

pub(crate) fn print() {
    let kafka = match Kafka::shared() {
        Ok(kafka) => kafka,
        Err(reason) => return println!("discarded envelopes: Kafka is unavailable: {reason}"),
    };
    kafka.create_topic(TOPIC, PARTITIONS, &[]).unwrap();
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let settings = KafkaSettings::new(kafka.bootstrap());
    runtime.block_on(fill(&settings));
    let index = Arc::new(LiveAreas::new(AreaSet::new(northern_areas(10_000))));
    let million = Arc::new(LiveAreas::new(AreaSet::new(northern_areas(1_000_000))));
    let mut bare = Vec::new();
    let mut ours = Vec::new();
    let mut of_million = Vec::new();
    for run in 0..RUNS {
        let seen = AtomicU64::new(0);
        bare.push(watched("bare", &seen, || {
            bare_loop(kafka.bootstrap(), &format!("bare-{run}"), &seen)
        }));
        let counters = Arc::<ConsumeCounters>::default();
        let work = || {
            runtime.block_on(consume(
                &settings,
                &index,
                &counters,
                &format!("ours-{run}"),
            ))
        };
        ours.push(watched("geoclaim-source", &counters.received, work));
        let counters = Arc::<ConsumeCounters>::default();
        let group = format!("million-{run}");
        let work = || runtime.block_on(consume(&settings, &million, &counters, &group));
        of_million.push(watched("geoclaim-source", &counters.received, work));
    }
    println!(
        "discarded envelopes: {ENVELOPES} envelopes that meet none of 10,000 areas, medians of {RUNS} alternating runs"
    );
    let of =
        |all: &[(f64, f64)], pick: fn(&(f64, f64)) -> f64| median(all.iter().map(pick).collect());
    let [bare_wall, ours_wall] = [of(&bare, |run| run.0), of(&ours, |run| run.0)];
    let [bare_cpu, ours_cpu] = [of(&bare, |run| run.1), of(&ours, |run| run.1)];
    println!(
        "envelopes per second: plain BaseConsumer {:.0}, geoclaim {:.0}, ratio {:.2}",
        1.0 / bare_wall,
        1.0 / ours_wall,
        bare_wall / ours_wall
    );
    let million_wall = of(&of_million, |run| run.0);
    add(
        "discarded envelopes, 10,000 areas, × the time of a bare consumer",
        ours_wall / bare_wall,
    );
    add(
        "discarded envelopes, a million areas, × the time of a bare consumer",
        million_wall / bare_wall,
    );
    let nanoseconds = |seconds: f64| seconds * 1e9;
    println!(
        "CPU time of the application thread, ns per envelope: plain {:.0}, geoclaim {:.0}, ratio {:.2}",
        nanoseconds(bare_cpu),
        nanoseconds(ours_cpu),
        ours_cpu / bare_cpu
    );
}

/// Runs `work`, which counts envelopes in `seen`. Returns seconds and CPU seconds per envelope.
///
/// The CPU time is that of the thread named `thread`. Measurement starts with the first envelope
/// and ends with the last, so that joining the consumer group does not count.
fn watched(thread: &str, seen: &AtomicU64, work: impl FnOnce() + Send) -> (f64, f64) {
    std::thread::scope(|scope| {
        let named = std::thread::Builder::new().name("bare".to_owned());
        let working = named.spawn_scoped(scope, work).unwrap();
        let count = || seen.load(Ordering::Relaxed);
        while count() == 0 && !working.is_finished() {
            std::thread::sleep(SAMPLE_INTERVAL);
        }
        // Searching for the thread with each sample would take much of a core from the consumer.
        let folder = folder_of(thread).expect("the thread is running");
        let sample = || Some((count(), Instant::now(), cpu_seconds(&folder)?));
        let first = sample().expect("the thread is running");
        let mut last = first;
        while last.0 < ENVELOPES as u64
            && let Some(next) = sample()
        {
            last = next;
            std::thread::sleep(SAMPLE_INTERVAL);
        }
        let envelopes = (last.0 - first.0) as f64;
        let seconds = (last.1 - first.1).as_secs_f64();
        (seconds / envelopes, (last.2 - first.2) / envelopes)
    })
}

/// Returns the folder in `/proc` of the thread with this name.
fn folder_of(thread: &str) -> Option<PathBuf> {
    let tasks = fs::read_dir("/proc/self/task").ok()?;
    let mut folders = tasks.filter_map(|task| Some(task.ok()?.path()));
    folders
        .find(|task| fs::read_to_string(task.join("comm")).is_ok_and(|name| name.trim() == thread))
}

/// Returns the CPU time of a thread, or `None` if it has ended.
fn cpu_seconds(folder: &Path) -> Option<f64> {
    let text = fs::read_to_string(folder.join("schedstat")).ok()?;
    let nanoseconds: f64 = text.split_whitespace().next()?.parse().ok()?;
    Some(nanoseconds / 1e9)
}

/// Publishes the envelopes to the topic.
async fn fill(settings: &KafkaSettings) {
    let sink = KafkaWriter::open(settings, TOPIC, 1 << 20).unwrap();
    let mut last = None;
    for n in 0..ENVELOPES {
        let envelope = southern_envelope(n);
        let record = OutgoingRecord {
            key: Some(envelope.feature_id.clone().into()),
            value: Some(envelope.encode().into()),
            headers: Vec::new(),
        };
        last = Some(sink.send(record).await);
    }
    last.unwrap().acknowledged().await.unwrap();
    sink.flush(Duration::from_secs(60)).await.unwrap();
}

/// Polls the whole topic with a plain consumer.
///
/// Its fetch settings equal those of geoclaim's consumer, so that only the application thread
/// differs.
fn bare_loop(brokers: &str, group: &str, seen: &AtomicU64) {
    let consumer: BaseConsumer = ClientConfig::new()
        .set("partition.assignment.strategy", "cooperative-sticky")
        .set("isolation.level", "read_committed")
        .set("queued.min.messages", "100000")
        .set("queued.max.messages.kbytes", "16384")
        .set("fetch.queue.backoff.ms", "20")
        .set("fetch.message.max.bytes", "1048576")
        .set("fetch.max.bytes", "16777216")
        .set("fetch.wait.max.ms", "100")
        .set("bootstrap.servers", brokers)
        .set("group.id", group)
        .set("auto.offset.reset", "earliest")
        .set("enable.partition.eof", "true")
        .set("enable.auto.offset.store", "false")
        .set("check.crcs", "true")
        .create()
        .unwrap();
    consumer.subscribe(&[TOPIC]).unwrap();
    let mut count = 0;
    let mut ended = 0;
    let mut bytes = 0;
    while ended < PARTITIONS {
        match consumer.poll(Duration::from_secs(1)) {
            Some(Ok(message)) => {
                bytes += message.payload_len();
                count += 1;
                seen.store(count, Ordering::Relaxed);
            }
            Some(Err(KafkaError::PartitionEOF(_))) => ended += 1,
            Some(Err(error)) => panic!("{error}"),
            None => {}
        }
    }
    std::hint::black_box(bytes);
}

async fn consume(
    settings: &KafkaSettings,
    index: &Arc<LiveAreas>,
    counters: &Arc<ConsumeCounters>,
    group: &str,
) {
    let store = store::open("memory://").unwrap();
    let consumer = Consumer::builder(store, LineSink::new(std::io::sink()))
        .live_areas(Arc::clone(index))
        .counters(Arc::clone(counters))
        .build()
        .unwrap();
    let topic = KafkaTopic::new(settings.clone(), TOPIC)
        .group(group)
        .until_end();
    let report = consumer.run(topic).await.unwrap();
    assert_eq!(report.discarded, ENVELOPES as u64);
}
