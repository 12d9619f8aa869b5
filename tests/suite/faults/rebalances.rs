//! Two consumers of one group on Apache Kafka, with a rebalance every few seconds while body
//! fetches stall.
//!
//! No event may be lost or applied twice, and committed offsets must never decrease.

use std::{
    collections::BTreeMap,
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, Ordering},
    },
    time::{Duration, Instant},
};

use geoclaim_common::{
    kafka::{KafkaSettings, KafkaTopic, topic_facts},
    store::Store,
    stream::MemoryTopic,
};
use geoclaim_consumer::{
    ConsumeCounters, ConsumeReport, Consumer, DeadLetters,
    areas::{Area, AreaSet},
    sink::{
        Sink,
        kafka::{Emit, OutputTopic, TopicSink},
        postgis::PostgisSink,
    },
};
use geoclaim_geometry::Bbox;
use geoclaim_tests::{
    components::{Postgres, require},
    faulty::{Behaviour, FaultyStore, Operation},
    random::Random,
};
use tokio::sync::oneshot;

use crate::{
    support::effects::{ProgressSnapshot, TracedSink, check},
    support::{Components, assert_adds_up, s3},
    support::{
        flow::{Flow, PARTITIONS, committed, envelopes},
        setting,
    },
};

/// Maximum stall of a body fetch, in milliseconds. Long enough that each rebalance meets stalled
/// fetches.
const STALL_MS: u64 = 2_000;

/// Running consumer. It leaves the group when the test signals `leave`.
struct Member {
    leave: oneshot::Sender<()>,
    counters: Arc<ConsumeCounters>,
    running: tokio::task::JoinHandle<ConsumeReport>,
}

/// Settings that all members of the group share.
struct Group {
    store: Store,
}

impl Group {
    /// Returns a store that delays one body fetch in four.
    fn stalling(&self, seed: u64) -> Store {
        let random = Mutex::new(Random::new(seed));
        Arc::new(FaultyStore::new(
            Arc::clone(&self.store),
            move |op, _, _| {
                let mut random = random.lock().unwrap();
                if op == Operation::Get && random.one_in(4) {
                    Behaviour::Slow(Duration::from_millis(random.below(STALL_MS)))
                } else {
                    Behaviour::Pass
                }
            },
        ))
    }

    async fn member(&self, seed: u64, sink: Arc<dyn Sink>, topic: KafkaTopic) -> Member {
        let area = Area::from_bbox("area", &Bbox::new(0.0, 0.0, 10.0, 10.0).unwrap());
        let consumer = Consumer::builder(self.stalling(seed), sink)
            .areas(AreaSet::new(vec![area]))
            .dead_letters(DeadLetters::new(Arc::new(MemoryTopic::new())))
            .build()
            .unwrap();
        let (counters, (leave, left)) = (consumer.counters(), oneshot::channel());
        let running = tokio::spawn(async move {
            consumer
                .run_until(topic, async { drop(left.await) })
                .await
                .unwrap()
        });
        Member {
            leave,
            counters,
            running,
        }
    }
}

impl Member {
    /// Waits until the member has applied an event, for at most 14 seconds.
    async fn work(&self) {
        tokio::time::sleep(Duration::from_millis(1_500)).await;
        for _ in 0..60 {
            if self.counters.report(0.0).applied > 0 {
                return tokio::time::sleep(Duration::from_millis(500)).await;
            }
            tokio::time::sleep(Duration::from_millis(200)).await;
        }
    }

    async fn leave(self) -> ConsumeReport {
        self.leave.send(()).unwrap();
        self.running.await.unwrap()
    }
}

/// Thread that polls the committed offsets and records each decrease.
struct OffsetWatcher {
    is_over: Arc<AtomicBool>,
    thread: std::thread::JoinHandle<(u32, Vec<String>)>,
}

impl OffsetWatcher {
    fn start(brokers: &str, topic: &str) -> Self {
        let brokers = brokers.to_owned();
        let topic = topic.to_owned();
        let is_over = Arc::new(AtomicBool::new(false));
        let over = Arc::clone(&is_over);
        let thread = std::thread::spawn(move || {
            let mut looks = 0;
            let mut backwards = Vec::new();
            let mut last = BTreeMap::new();
            while !over.load(Ordering::SeqCst) {
                let now = committed(&brokers, &topic);
                for (partition, at) in &last {
                    if now.get(partition) < Some(at) {
                        backwards.push(format!("{partition}: {at} to {:?}", now.get(partition)));
                    }
                }
                (looks, last) = (looks + 1, now);
                std::thread::sleep(Duration::from_millis(200));
            }
            (looks, backwards)
        });
        Self { is_over, thread }
    }

    fn end(self) {
        self.is_over.store(true, Ordering::SeqCst);
        let (looks, backwards) = self.thread.join().unwrap();
        println!("read the committed offsets {looks} times");
        assert!(
            looks > 20 && backwards.is_empty(),
            "read the committed offsets {looks} times; decreases: {backwards:?}"
        );
    }
}

/// Keeps one member running while another joins and leaves repeatedly. Then checks the result.
async fn rebalanced(
    real: &Components,
    name: &str,
    target: impl AsyncFn(u32, &KafkaTopic) -> Arc<dyn Sink>,
    result: impl FnOnce(&str) -> TracedSink,
) {
    let rounds = setting("GEOCLAIM_REBALANCES", 6) as u64 / 2;
    let count = setting("GEOCLAIM_CRASH_EVENTS", 4_000);
    let place = real.place(name, PARTITIONS);
    let mut settings = KafkaSettings::new(real.kafka.bootstrap());
    // Limits how long a rebalance waits for a member that has disappeared.
    settings.properties.set("session.timeout.ms", "10000");
    let records = envelopes(real, &place, count).await;
    let group = Group {
        store: s3(real, &place.name),
    };
    let topic = || KafkaTopic::new(settings.clone(), &place.name).group(&place.name);
    let topics = [topic(), topic()];
    let sinks = [target(0, &topics[0]).await, target(1, &topics[1]).await];
    // Spreads the events over the time in which members join and leave.
    let flow = Flow::start(
        &KafkaSettings::new(real.kafka.bootstrap()),
        &place.name,
        records,
        Duration::from_millis(rounds * 10_000 / (count as u64 / 20).max(1)),
    );
    let watch = OffsetWatcher::start(real.kafka.bootstrap(), &place.name);
    let steady = group
        .member(1, Arc::clone(&sinks[0]), topics[0].clone())
        .await;
    let mut reports = Vec::new();
    for round in 0..rounds {
        let guest = group
            .member(2 + round, Arc::clone(&sinks[1]), topics[1].clone())
            .await;
        let since = Instant::now();
        guest.work().await;
        let worked = since.elapsed();
        reports.push(guest.leave().await);
        println!(
            "{name}: the second member worked for {worked:?} and took {:?} to leave",
            since.elapsed() - worked
        );
        tokio::time::sleep(Duration::from_millis(1_000)).await;
    }
    flow.task.await.unwrap();
    let end = read_to_the_end(&settings, real.kafka.bootstrap(), &place.name);
    tokio::time::timeout(Duration::from_secs(180), end)
        .await
        .expect("the group must commit all records within 180 s");
    reports.push(steady.leave().await);
    watch.end();
    reports.iter().for_each(assert_adds_up);
    let sums = |count: fn(&ConsumeReport) -> u64| reports.iter().map(count).sum::<u64>();
    let by_guests: u64 = reports[..reports.len() - 1]
        .iter()
        .map(|report| report.applied)
        .sum();
    println!(
        "{name}: {} applied, {by_guests} of them by the second member, {} duplicate, {} stale",
        sums(|report| report.applied),
        sums(|report| report.duplicate),
        sums(|report| report.stale)
    );
    assert!(by_guests > 0, "the second member must apply some events");
    let target = result(&place.name);
    let look = ProgressSnapshot(
        committed(real.kafka.bootstrap(), &place.name),
        target.ledger(),
    );
    check(&target, &settings, &place.name, &[look]);
}

/// Waits until the group has committed all records of the topic.
async fn read_to_the_end(settings: &KafkaSettings, brokers: &str, topic: &str) {
    let all = crate::support::flow::wanted(settings, topic);
    let end = |partition: i32| {
        all.keys()
            .filter(|(of, _)| *of == partition)
            .map(|(_, offset)| offset + 1)
            .max()
            .unwrap_or(0)
    };
    while !(0..PARTITIONS as i32).all(|partition| {
        committed(brokers, topic)
            .get(&partition)
            .copied()
            .unwrap_or(0)
            >= end(partition)
    }) {
        tokio::time::sleep(Duration::from_millis(300)).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn everything_is_applied_once_to_postgis_while_members_join_and_leave() {
    let Some(real) = Components::get() else {
        return;
    };
    let Some(postgres) = require("postgres", Postgres::start()) else {
        return;
    };
    let database = postgres.create_database().unwrap();
    let url = postgres.url(&database);
    drop(PostgisSink::open(&url, "crash").await.unwrap());
    postgres
        .query(&database, crate::support::effects::POSTGIS_TRIGGER)
        .unwrap();
    let open = async |_: u32, _: &KafkaTopic| {
        Arc::new(PostgisSink::open(&url, "crash").await.unwrap()) as Arc<dyn Sink>
    };
    rebalanced(&real, "rebalances-postgis", open, |_| {
        TracedSink::Postgis(Arc::new(postgres), database.clone())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn everything_is_written_once_to_a_topic_while_members_join_and_leave() {
    let Some(real) = Components::get() else {
        return;
    };
    let settings = KafkaSettings::new(real.kafka.bootstrap());
    let output = real.place("rebalances-output", PARTITIONS).name;
    let open = async |n: u32, topic: &KafkaTopic| {
        let settings = settings.clone();
        let output = output.clone();
        let input = topic.input();
        let open = move || {
            let partitions = topic_facts(&settings, &output).unwrap().unwrap().partitions;
            let id = format!("{output}-{n}");
            let output = OutputTopic {
                topic: output,
                partitions,
                message_bytes: 1 << 20,
                emit: Emit::Envelope,
            };
            TopicSink::open(&settings, &output, input, "crash", &id).unwrap()
        };
        Arc::new(tokio::task::spawn_blocking(open).await.unwrap()) as Arc<dyn Sink>
    };
    rebalanced(&real, "rebalances-topic", open, |_| {
        TracedSink::Topic(settings.clone(), output.clone())
    })
    .await;
}
