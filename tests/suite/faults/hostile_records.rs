//! Fills a topic with hostile records. No record may stop or delay a consumer: the next valid
//! record of its partition must be applied soon after.

use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    sync::{Arc, Mutex},
    time::{Duration, Instant},
};

use async_trait::async_trait;
use geoclaim_common::{
    Fault,
    fault::RetrySettings,
    kafka::{KafkaSettings, KafkaTopic, KafkaWriter, topic_facts},
    store::{Store, open},
    stream::PartitionProgress,
};
use geoclaim_consumer::{
    ConsumeReport, ConsumeSettings, Consumer, DeadLetters,
    areas::{Area, AreaSet, LiveAreas},
    sink::{
        Change, Effect, Features, Sink,
        gpkg::GeoPackageSink,
        kafka::{Emit, OutputTopic, TopicSink},
        lines::LineSink,
        object::{ClipParameters, Existing, ObjectSink},
        postgis::PostgisSink,
    },
};
use geoclaim_geometry::Bbox;
use geoclaim_tests::{
    components::{Postgres, require},
    hostile::{CODECS, HostileRecord, KINDS, damaged_body, damaged_claim, hostile},
    random::Random,
};
use object_store::ObjectStoreExt as _;
use rdkafka::{
    ClientConfig,
    message::{Header, OwnedHeaders},
    producer::{FutureProducer, FutureRecord},
};

use crate::{
    support::setting,
    support::{Components, assert_adds_up, s3},
};

/// Number of hostile records before each valid record.
const GROUP: usize = 4;

const PARTITIONS: usize = 2;

/// Writes records one at a time, each with its own compression codec.
pub(crate) struct CodecWriter {
    topic: String,
    producers: HashMap<&'static str, FutureProducer>,
}

impl CodecWriter {
    pub(crate) fn new(brokers: &str, topic: &str) -> Self {
        let producer = |codec: &'static str| {
            let mut config = ClientConfig::new();
            config
                .set("bootstrap.servers", brokers)
                .set("compression.codec", codec)
                .set("linger.ms", "0");
            config
                .set("message.max.bytes", "1000000000")
                .set("queue.buffering.max.kbytes", "2000000");
            (codec, config.create().unwrap())
        };
        Self {
            topic: topic.to_owned(),
            producers: CODECS.into_iter().map(producer).collect(),
        }
    }

    /// Writes a record and waits for the acknowledgement. Returns whether the broker accepted it.
    /// The broker refuses a record that is too large after compression.
    pub(crate) fn write(&self, partition: i32, record: &HostileRecord) -> bool {
        let HostileRecord {
            key,
            value,
            codec,
            headers,
            ahead_seconds,
            ..
        } = record;
        let producer = &self.producers[codec];
        let now = std::time::SystemTime::now()
            .duration_since(std::time::UNIX_EPOCH)
            .unwrap()
            .as_millis() as i64;
        let mut outgoing: FutureRecord<'_, [u8], [u8]> = FutureRecord::to(&self.topic)
            .partition(partition)
            .timestamp(now + ahead_seconds * 1_000);
        (outgoing.key, outgoing.payload) = (key.as_deref(), value.as_deref());
        let empty = OwnedHeaders::new();
        let headers = headers.iter().fold(empty, |all, (key, value)| {
            all.insert(Header {
                key,
                value: Some(value),
            })
        });
        futures_executor::block_on(
            producer.send(outgoing.headers(headers), Duration::from_secs(60)),
        )
        .is_ok()
    }
}

/// Returns a valid record with a distinct geometry, which every sink applies.
pub(crate) fn valid(number: usize) -> HostileRecord {
    let id = format!("ok-{number}");
    let x = 5.0 + number as f64 / 1e6;
    let point = format!(r#"{{"type":"Point","coordinates":[{x},5]}}"#);
    let value = format!(
        r#"{{"feature_id":"{id}","event_id":"{id}","bbox":[{x},5,{x},5],"geometry":{point}}}"#
    );
    let key = Some(id.as_bytes().to_vec());
    let value = Some(value.into_bytes());
    HostileRecord {
        kind: "valid",
        key,
        value,
        codec: "none",
        headers: Vec::new(),
        ahead_seconds: 0,
    }
}

/// Sink that forwards batches and records when each valid record was applied.
#[derive(Debug)]
struct TimingSink {
    sink: Arc<dyn Sink>,
    applied: Mutex<Vec<(String, Instant)>>,
}

impl TimingSink {
    fn note(&self, batch: &[Change], effects: &[Effect]) {
        let applied = batch
            .iter()
            .zip(effects)
            .filter(|(_, effect)| **effect == Effect::Applied);
        let valid = applied.filter(|(change, _)| change.feature_id.starts_with("ok-"));
        self.applied
            .lock()
            .unwrap()
            .extend(valid.map(|(change, _)| (change.feature_id.clone(), Instant::now())));
    }
}

#[async_trait]
impl Sink for TimingSink {
    async fn apply(&self, batch: Arc<Vec<Change>>) -> Result<Vec<Effect>, Fault> {
        self.apply_with_progress(batch, Vec::new()).await
    }

    async fn apply_with_progress(
        &self,
        batch: Arc<Vec<Change>>,
        progress: Vec<PartitionProgress>,
    ) -> Result<Vec<Effect>, Fault> {
        let effects = self
            .sink
            .apply_with_progress(Arc::clone(&batch), progress)
            .await?;
        self.note(&batch, &effects);
        Ok(effects)
    }

    fn keeps_newest(&self) -> bool {
        self.sink.keeps_newest()
    }

    fn memory_for(&self, length: u64, vertex_count: Option<u64>) -> u64 {
        self.sink.memory_for(length, vertex_count)
    }

    async fn features(&self, mark: u64) -> Result<Features, Fault> {
        self.sink.features(mark).await
    }

    async fn close(&self) -> Result<(), Fault> {
        self.sink.close().await
    }
}

fn areas() -> Arc<LiveAreas> {
    Arc::new(LiveAreas::new(AreaSet::new(vec![Area::from_bbox(
        "area",
        &Bbox::new(0.0, 0.0, 6.0, 6.0).unwrap(),
    )])))
}

/// Consumes the topic to its end into a sink. Returns the report, and the time at which each valid
/// record was applied.
async fn consume(
    kafka: &KafkaSettings,
    topic: KafkaTopic,
    name: &str,
    store: Store,
    sink: Arc<dyn Sink>,
) -> (ConsumeReport, Vec<(String, Instant)>) {
    let timed = Arc::new(TimingSink {
        sink,
        applied: Mutex::default(),
    });
    let letters = KafkaWriter::open_compressing(
        kafka,
        &format!("{}.dead-letters", topic.name()),
        1_048_588 + (64 << 10),
    )
    .unwrap();
    let retry = RetrySettings {
        fresh_window: Duration::from_secs(5),
        ..RetrySettings::default()
    };
    let consumer = Consumer::builder(store, Arc::clone(&timed) as Arc<dyn Sink>)
        .settings(ConsumeSettings {
            topic: topic.name().to_owned(),
            retry,
            ..ConsumeSettings::default()
        })
        .live_areas(areas())
        .dead_letters(DeadLetters::new(Arc::new(letters)).of_consumer(name))
        .build()
        .unwrap();
    let running = tokio::time::timeout(Duration::from_secs(900), consumer.run(topic)).await;
    let report = running
        .unwrap_or_else(|_| panic!("{name}: still running after 15 minutes"))
        .unwrap();
    let applied = timed.applied.lock().unwrap().clone();
    (report, applied)
}

/// Returns a random size in bytes. Most are below 2 kB; one in forty is between 1 and 25 MB.
fn size(random: &mut Random) -> usize {
    match random.below(40) {
        0 => 1_000_000 + random.below(24_000_000) as usize,
        1..10 => 1_000 + random.below(100_000) as usize,
        _ => 1 + random.below(2_000) as usize,
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn whatever_record_is_in_the_topic_the_next_valid_one_is_applied_in_every_sink() {
    let Some(real) = Components::get() else {
        return;
    };
    let Some(postgres) = require("postgres", Postgres::shared()) else {
        return;
    };
    let place = real.place("hostile", PARTITIONS);
    let topic = place.name.clone();
    let letters = format!("{topic}.dead-letters");
    let output = format!("{topic}-output");
    real.kafka
        .create_topic(
            &letters,
            PARTITIONS,
            &[("max.message.bytes", &(1_048_588 + (64 << 10)).to_string())],
        )
        .unwrap();
    real.kafka.create_topic(&output, PARTITIONS, &[]).unwrap();
    let store = s3(&real, &topic);
    for number in 0..8 {
        store
            .put(&damaged_claim(number).key(), damaged_body(number).into())
            .await
            .unwrap();
    }
    let count = setting("GEOCLAIM_HOSTILE_RECORDS", 150);
    let seed = setting("GEOCLAIM_SEED", Random::seed() as usize) as u64;
    println!("{count} records, GEOCLAIM_SEED={seed}");
    let written = tokio::task::spawn_blocking({
        let brokers = real.kafka.bootstrap().to_owned();
        let topic = topic.clone();
        move || write(&brokers, &topic, count, &mut Random::new(seed))
    });
    let (kinds, refused) = written.await.unwrap();
    println!(
        "{} kinds of records; the broker refused {refused} records: {kinds:?}",
        kinds.len()
    );

    let kafka = KafkaSettings::new(real.kafka.bootstrap());
    let folder = tempfile::tempdir().unwrap();
    let copies = open(folder.path().join("copies").to_str().unwrap()).unwrap();
    let topic_of = |name: &str| {
        KafkaTopic::new(kafka.clone(), &topic)
            .group(format!("{topic}-{name}"))
            .until_end()
    };
    let input_of_topic = topic_of("topic");
    let into_topic = {
        let kafka = kafka.clone();
        let input = input_of_topic.input();
        let open = move || {
            let partitions = topic_facts(&kafka, &output).unwrap().unwrap().partitions;
            let output = OutputTopic {
                topic: output.clone(),
                partitions,
                message_bytes: 1_048_588,
                emit: Emit::Envelope,
            };
            TopicSink::open(&kafka, &output, input, "hostile", &output.topic).unwrap()
        };
        tokio::task::spawn_blocking(open).await.unwrap()
    };
    let parameters = ClipParameters {
        simplify_degrees: Some(1e-3),
        generation: None,
    };
    let database = postgres.create_database().unwrap();
    let sinks: [(&str, Arc<dyn Sink>, KafkaTopic); 5] = [
        (
            "lines",
            Arc::new(LineSink::new(std::io::sink())),
            topic_of("lines"),
        ),
        (
            "geopackage",
            Arc::new(GeoPackageSink::open(folder.path().join("f.gpkg"), "c").unwrap()),
            topic_of("geopackage"),
        ),
        (
            "postgis",
            Arc::new(
                PostgisSink::open(&postgres.url(&database), "c")
                    .await
                    .unwrap(),
            ),
            topic_of("postgis"),
        ),
        (
            "copies",
            Arc::new(
                ObjectSink::open(copies, "s3://bodies", parameters, Existing::Skip)
                    .await
                    .unwrap(),
            ),
            topic_of("copies"),
        ),
        ("topic", Arc::new(into_topic), input_of_topic),
    ];
    println!(
        "{:<12} {:>8} {:>8} {:>8} {:>14} {:>14}",
        "sink", "applied", "rejected", "letters", "longest stall", "behind"
    );
    // Runs all sinks in parallel, because each waits most of the time.
    let all = sinks.map(|(name, sink, input)| {
        let kafka = kafka.clone();
        let store = Arc::clone(&store);
        tokio::spawn(async move { (name, consume(&kafka, input, name, store, sink).await) })
    });
    for ended in futures_util::future::join_all(all).await {
        let (name, (report, applied)) = ended.unwrap();
        assert_adds_up(&report);
        assert!(
            report.dead_lettered > 0,
            "{name}: no hostile record arrived"
        );
        let valid: BTreeSet<_> = applied.iter().map(|(id, _)| id.clone()).collect();
        let missing: Vec<_> = (0..count / GROUP)
            .map(|n| format!("ok-{n}"))
            .filter(|id| !valid.contains(id))
            .collect();
        assert!(
            missing.is_empty(),
            "{name}: {} valid records were not applied: {:?}",
            missing.len(),
            missing.first()
        );
        let gaps = applied
            .windows(2)
            .map(|pair| (pair[1].1 - pair[0].1, pair[1].0.clone()));
        let (stall, behind) = gaps.max().unwrap_or_default();
        println!(
            "{name:<12} {:>8} {:>8} {:>8} {:>12.2} s {behind:>14}",
            report.applied,
            report.rejected,
            report.dead_lettered,
            stall.as_secs_f64()
        );
    }
}

/// Writes groups of hostile records, each followed by a valid record. Returns the number of records
/// of each kind, and how many the broker refused.
fn write(
    brokers: &str,
    topic: &str,
    count: usize,
    random: &mut Random,
) -> (BTreeMap<&'static str, u32>, u32) {
    let writer = CodecWriter::new(brokers, topic);
    let mut kinds = BTreeMap::new();
    let mut refused = 0;
    for group in 0..count / GROUP {
        let partition = (group % PARTITIONS) as i32;
        for _ in 0..GROUP {
            let kind = KINDS[random.below(KINDS.len() as u64) as usize];
            let bytes = size(random);
            let record = hostile(kind, bytes, random);
            *kinds.entry(kind).or_default() += 1;
            refused += u32::from(!writer.write(partition, &record));
        }
        assert!(writer.write(partition, &valid(group)));
    }
    (kinds, refused)
}
