//! Delay of small events between a feed and a handler, with Kafka and a store that answers after 50 ms.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use geoclaim::{Connection, ConsumeOrder, EventOrder, NewFeature, RegionEvent, geo_types::Point};
use geoclaim_tests::{
    components::Kafka,
    faulty::{Behaviour, FaultyStore},
};
use serde_json::json;
use tokio::sync::{mpsc, oneshot};

use crate::figures::add;

const LATENCY: Duration = Duration::from_millis(50);

/// Number of events of a run, and the time between two.
const EVENTS: u32 = 1_500;
const INTERVAL: Duration = Duration::from_millis(5);

/// Which events a run has.
#[derive(Clone, Copy, PartialEq, Eq)]
enum EventSizes {
    Small,
    Mixed,
}

/// In a mix, one event in this many is large.
const LARGE: u32 = 75;
const LARGE_BYTES: usize = 300_000;

pub(crate) fn print() {
    let kafka = match Kafka::shared() {
        Ok(kafka) => kafka,
        Err(why) => return println!("delays: skipped: {why}"),
    };
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let run = |topic: &str, sizes, order| {
        let measuring = measure(kafka.bootstrap(), topic, sizes, order);
        let limited = async { tokio::time::timeout(Duration::from_secs(120), measuring).await };
        runtime.block_on(limited).expect("all events arrive")
    };
    let alone = run("delays-small", EventSizes::Small, ConsumeOrder::Feature);
    let by_feature = run("delays-feature", EventSizes::Mixed, ConsumeOrder::Feature);
    let in_order = run(
        "delays-partition",
        EventSizes::Mixed,
        ConsumeOrder::Partition,
    );
    add(
        "delay of 99 % of the events without large features, ms",
        alone,
    );
    add(
        "the same for the small events of a mix with `consume --order feature`, × that run",
        by_feature / alone,
    );
    add(
        "the same in the order of the partition, × that run",
        in_order / alone,
    );
}

fn point(number: u32, bytes: usize) -> NewFeature {
    let properties = json!({"text": "x".repeat(bytes)});
    NewFeature::new(number.to_string(), &Point::new(1.0, 1.0), properties).unwrap()
}

/// Returns the delay of 99 % of the small events, from the time at which they are due, in milliseconds.
async fn measure(brokers: &str, topic: &str, sizes: EventSizes, order: ConsumeOrder) -> f64 {
    let folder = tempfile::tempdir().unwrap();
    let url = format!("file://{}", folder.path().display());
    let near = geoclaim::store::open(&url).unwrap();
    let distant = FaultyStore::new(near, |_, _, _| Behaviour::Slow(LATENCY));
    let connection = Connection::kafka(brokers, topic, url).object_store(Arc::new(distant));

    let (job, feed) = connection.feed();
    let job = job.order(EventOrder::Feature).create_topic(1);
    let publisher = tokio::spawn(job.into_future());
    // The run begins when this event has arrived, because the consumer has then joined its group.
    let first = feed.send(point(EVENTS, 0)).await.unwrap();
    first.durable().await.unwrap();
    let (arrivals, mut arrived) = mpsc::unbounded_channel();
    let job = connection.consume_with(async move |event: RegionEvent| {
        let number: u32 = event.feature.id.parse().unwrap();
        let _ = arrivals.send((number, Instant::now()));
        Ok(())
    });
    let job = job.group(topic).order(order).open().await.unwrap();
    let (stop, stopped) = oneshot::channel::<()>();
    let consumer = tokio::spawn(job.run_until(async { stopped.await.unwrap_or(()) }));
    arrived.recv().await.unwrap();

    let is_large = |number: u32| sizes == EventSizes::Mixed && number.is_multiple_of(LARGE);
    let began = Instant::now();
    let due = |number: u32| began + INTERVAL * number;
    for number in 0..EVENTS {
        let bytes = if is_large(number) { LARGE_BYTES } else { 0 };
        let feature = point(number, bytes);
        tokio::time::sleep_until(due(number).into()).await;
        feed.send(feature).await.unwrap();
    }
    let mut delays = Vec::new();
    for _ in 0..EVENTS {
        let (number, time) = arrived.recv().await.unwrap();
        if !is_large(number) {
            delays.push(time.duration_since(due(number)));
        }
    }
    drop(feed);
    drop(stop);
    publisher.await.unwrap().unwrap();
    drop(consumer.await.unwrap().unwrap());
    delays.sort();
    delays[delays.len() * 99 / 100].as_secs_f64() * 1e3
}
