//! A consumer that kills itself (SIGKILL) when it reaches a given point for the NTH time.
//!
//! ```text
//! dies-at POINT NTH BROKERS TOPIC STORE SINK
//! ```
//!
//! If it does not reach the point that often, it ends at the end of the topic. Environment
//! variables:
//!
//! - `GEOCLAIM_SIGNAL`: the signal to send itself. Default: `KILL`. `STOP` freezes the process.
//! - `GEOCLAIM_LEASE`: duration of leases for a sink of copies, in seconds. Default: no leases.
//! - `GEOCLAIM_GROUP`: the consumer group. Default: the name of the topic.
//!
//! The points, in the order in which a record reaches them:
//!
//! | Point | State |
//! | --- | --- |
//! | `received` | a record is in the receive buffer |
//! | `fetch` | the consumer is about to fetch a body |
//! | `dead-letter` | the consumer is about to write a dead letter |
//! | `dead-letter-acknowledged` | the dead letter is durable, the offset is not committed |
//! | `apply` | the consumer is about to apply a batch |
//! | `transaction` | the effects are in an uncommitted transaction of the sink |
//! | `applied` | the effects are durable, the offsets are not committed |

use std::{
    env,
    error::Error,
    sync::{
        Arc,
        atomic::{AtomicU32, Ordering},
    },
    time::Duration,
};

use async_trait::async_trait;
use geoclaim_common::{
    Fault,
    fault::RetrySettings,
    kafka::{KafkaProperties, KafkaSettings, KafkaTopic, KafkaWriter, topic_facts},
    store::{self, Store},
    stream::{
        Decision, EnvelopeWriter, IntoSource, OutgoingRecord, PartitionProgress, PendingWrite,
        Prefilter, RecordView,
    },
};
use geoclaim_consumer::{
    ConsumeSettings, Consumer, DeadLetters,
    areas::{Area, AreaSet, LiveAreas},
    lease::StoreLeases,
    sink::{
        Change, Effect, Features, Sink,
        gpkg::{self, GeoPackageSink},
        kafka::{Emit, OutputTopic, TopicSink},
        object::{ClipParameters, Existing, ObjectSink},
        postgis::{self, PostgisSink},
    },
};
use geoclaim_geometry::Bbox;
use geoclaim_tests::faulty::{Behaviour, FaultyStore, Operation};

/// The point at which the process kills itself, and how many visits are left until then.
#[derive(Debug)]
struct KillPoint {
    point: String,
    left: AtomicU32,
}

impl KillPoint {
    /// Counts a visit to `point`, and sends the signal at the last one.
    fn at(&self, point: &str) {
        if self.point == point && self.left.fetch_sub(1, Ordering::SeqCst) == 1 {
            let signal = env::var("GEOCLAIM_SIGNAL").unwrap_or_else(|_| "KILL".to_owned());
            let _ = std::process::Command::new("kill")
                .args(["-s", &signal, &std::process::id().to_string()])
                .status();
            // Signals are asynchronous: this thread must not continue before the signal takes
            // effect.
            std::thread::sleep(if signal == "KILL" {
                Duration::from_secs(60)
            } else {
                Duration::from_millis(100)
            });
        }
    }
}

/// Wraps a prefilter or a sink and adds kill points to its calls.
#[derive(Debug)]
struct WithKillPoint<T: ?Sized>(Arc<KillPoint>, Arc<T>);

impl Prefilter for WithKillPoint<dyn Prefilter> {
    fn decide(&self, record: &RecordView<'_>) -> Decision {
        self.0.at("received");
        self.1.decide(record)
    }

    fn assigned(&self) {
        self.1.assigned();
    }
}

#[async_trait]
impl EnvelopeWriter for WithKillPoint<KafkaWriter> {
    async fn send(&self, record: OutgoingRecord) -> PendingWrite {
        self.0.at("dead-letter");
        let acknowledged = self.1.send(record).await.acknowledged().await;
        self.0.at("dead-letter-acknowledged");
        let (settle, receipt) = PendingWrite::new();
        let _ = settle.send(acknowledged);
        receipt
    }

    async fn flush(&self, within: Duration) -> Result<(), Fault> {
        self.1.flush(within).await
    }
}

#[async_trait]
impl Sink for WithKillPoint<dyn Sink> {
    async fn apply(&self, batch: Arc<Vec<Change>>) -> Result<Vec<Effect>, Fault> {
        self.1.apply(batch).await
    }

    async fn apply_with_progress(
        &self,
        batch: Arc<Vec<Change>>,
        progress: Vec<PartitionProgress>,
    ) -> Result<Vec<Effect>, Fault> {
        self.0.at("apply");
        let effects = self.1.apply_with_progress(batch, progress).await;
        self.0.at("applied");
        effects
    }

    async fn features(&self, mark: u64) -> Result<Features, Fault> {
        self.1.features(mark).await
    }

    async fn store_discarded(&self, note: Vec<u8>, max_bytes: u64) -> Result<(), Fault> {
        self.1.store_discarded(note, max_bytes).await
    }

    async fn load_discarded(&self) -> Result<Vec<Vec<u8>>, Fault> {
        self.1.load_discarded().await
    }

    async fn close(&self) -> Result<(), Fault> {
        self.1.close().await
    }
}

/// A hook that adds the point `transaction` inside the transaction of a sink.
#[derive(Debug)]
struct KillHook(Arc<KillPoint>);

#[async_trait]
impl postgis::PostgisHook for KillHook {
    async fn run(
        &self,
        _: &postgis::tokio_postgres::Transaction<'_>,
        _: &[Change],
        _: &[Effect],
    ) -> Result<(), Fault> {
        self.0.at("transaction");
        Ok(())
    }
}

impl gpkg::GeoPackageHook for KillHook {
    fn run(
        &self,
        _: &rusqlite::Transaction<'_>,
        _: &[Change],
        _: &[Effect],
    ) -> rusqlite::Result<()> {
        self.0.at("transaction");
        Ok(())
    }
}

/// Settings that the sinks need.
struct SinkContext {
    kafka: KafkaSettings,
    topic: KafkaTopic,
    store: String,
}

/// Opens the sink for a URL, with the point `transaction` inside.
async fn sink(
    url: &str,
    place: &SinkContext,
    death: &Arc<KillPoint>,
) -> Result<Arc<dyn Sink>, Box<dyn Error>> {
    let within = || Arc::new(KillHook(Arc::clone(death)));
    if url.starts_with("postgres:") {
        return Ok(Arc::new(
            PostgisSink::open(url, "c").await?.with_statements(within()),
        ));
    }
    if let Some(file) = url.strip_prefix("gpkg:") {
        return Ok(Arc::new(
            GeoPackageSink::open(file, "c")?.with_statements(within()),
        ));
    }
    if let Some(topic) = url.strip_prefix("kafka:") {
        let kafka = place.kafka.clone();
        let topic = topic.to_owned();
        let input = place.topic.input();
        let open = move || {
            let partitions = topic_facts(&kafka, &topic)?.map_or(0, |facts| facts.partitions);
            let id = format!("geoclaim.{topic}");
            TopicSink::open(
                &kafka,
                &OutputTopic {
                    topic,
                    partitions,
                    message_bytes: 1 << 20,
                    emit: Emit::Envelope,
                },
                input,
                "c",
                &id,
            )
        };
        return Ok(Arc::new(tokio::task::spawn_blocking(open).await??));
    }
    let copies = dying(store::open(url)?, death, Operation::Create, "transaction");
    let sink = ObjectSink::open(
        Arc::clone(&copies),
        &*place.store,
        ClipParameters::default(),
        Existing::Skip,
    )
    .await?;
    Ok(Arc::new(match env::var("GEOCLAIM_LEASE") {
        Ok(seconds) => sink.with_leases(Arc::new(StoreLeases::new(
            copies,
            Duration::from_secs(seconds.parse()?),
        ))),
        Err(_) => sink,
    }))
}

/// Wraps a store and adds a kill point before each call of one kind on bodies and jobs.
fn dying(store: Store, death: &Arc<KillPoint>, on: Operation, point: &'static str) -> Store {
    let death = Arc::clone(death);
    let is_ours = |key: &str| key.starts_with("geom/") || key.starts_with("jobs/");
    Arc::new(FaultyStore::new(store, move |op, key, _| {
        if op == on && is_ours(key) {
            death.at(point);
        }
        Behaviour::Pass
    }))
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let args: Vec<String> = env::args().skip(1).collect();
    let [point, nth, brokers, topic, store, url] = &args[..] else {
        return Err("usage: dies-at POINT NTH BROKERS TOPIC STORE SINK".into());
    };
    let death = Arc::new(KillPoint {
        point: point.clone(),
        left: AtomicU32::new(nth.parse()?),
    });
    let mut kafka = KafkaSettings::new(brokers);
    // A restarted static member gets its partitions back without waiting for the session timeout.
    kafka.properties.set("group.instance.id", "one");
    kafka.properties.set("auto.commit.interval.ms", "100");
    let mut producers = kafka.clone();
    producers.properties = KafkaProperties::default();
    let area = Area::from_bbox("area", &Bbox::new(0.0, 0.0, 10.0, 10.0)?);
    let areas = Arc::new(LiveAreas::new(AreaSet::new(vec![area])));
    let input = KafkaTopic::new(kafka, topic)
        .group(env::var("GEOCLAIM_GROUP").unwrap_or_else(|_| topic.clone()))
        .until_end();
    let place = SinkContext {
        kafka: producers.clone(),
        topic: input.clone(),
        store: store.clone(),
    };
    let letters = Arc::new(KafkaWriter::open(
        &producers,
        &format!("{topic}.dead-letters"),
        1 << 20,
    )?);
    let retry = RetrySettings {
        fresh_window: Duration::from_secs(0),
        ..RetrySettings::default()
    };
    let bodies = dying(
        store::open_existing(store)?,
        &death,
        Operation::Get,
        "fetch",
    );
    let sink = sink(url, &place, &death).await?;
    let consumer = Consumer::builder(bodies, WithKillPoint(Arc::clone(&death), sink))
        .settings(ConsumeSettings {
            topic: topic.clone(),
            batch_events: 10,
            retry,
            ..ConsumeSettings::default()
        })
        .live_areas(areas)
        .dead_letters(DeadLetters::new(Arc::new(WithKillPoint(
            Arc::clone(&death),
            letters,
        ))))
        .build()?;
    let report = consumer
        .run(|prefilter| input.into_source(Arc::new(WithKillPoint(death, prefilter))))
        .await?;
    println!("{}", serde_json::to_string(&report)?);
    Ok(())
}
