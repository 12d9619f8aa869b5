//! A batch waits for more events only on a busy stream. The clock of these tests is paused.

use std::{
    collections::VecDeque,
    sync::{Arc, Mutex},
    time::Duration,
};

use async_trait::async_trait;
use geoclaim::{
    Fault,
    sink::{Change, Effect, Sink},
};
use geoclaim_common::stream::{
    EnvelopeSource, IntoSource, MemorySource, MemoryTopic, Prefilter, SourceItem,
};
use tokio::time::{Instant, sleep_until};

use super::overlap::event;
use crate::support::{ConsumerFixture, THEN, memory, publish_to, release::id, run_named};

/// Source that gives each record at its time, and ends a second after the last one.
struct PacedSource {
    records: MemorySource,
    times: VecDeque<Instant>,
}

impl IntoSource for PacedSource {
    type Source = Self;

    fn into_source(self, prefilter: Arc<dyn Prefilter>) -> Result<Self, Fault> {
        let records = self.records.into_source(prefilter)?;
        Ok(Self { records, ..self })
    }
}

#[async_trait]
impl EnvelopeSource for PacedSource {
    async fn next(&mut self) -> Option<SourceItem> {
        if let Some(&time) = self.times.front() {
            sleep_until(time).await;
        }
        let item = self.records.next().await;
        self.times.pop_front();
        item
    }

    fn stop(&self) {
        self.records.stop();
    }

    async fn close(&mut self, within: Duration) {
        self.records.close(within).await;
    }
}

/// Sink that notes when it gets each batch.
#[derive(Clone, Debug, Default)]
struct TimingSink(Arc<Mutex<Vec<Instant>>>);

#[async_trait]
impl Sink for TimingSink {
    async fn apply(&self, batch: Arc<Vec<Change>>) -> Result<Vec<Effect>, Fault> {
        self.0.lock().unwrap().push(Instant::now());
        Ok(vec![Effect::Applied; batch.len()])
    }
}

/// Returns the times of the batches for events that arrive at these times, all in milliseconds.
async fn batches_for(arrivals: &[u64]) -> Vec<u64> {
    let topic = MemoryTopic::default();
    let text = (0..arrivals.len()).map(|n| event(&id(n), 0, false));
    let settings = run_named("batching");
    publish_to(memory(), topic.clone(), settings, text.collect::<String>()).await;

    tokio::time::pause();
    let start = Instant::now();
    let end = arrivals[arrivals.len() - 1] + 1_000;
    let times = arrivals.iter().chain([&end]);
    let source = PacedSource {
        records: MemorySource::new(topic.records(), THEN),
        times: times.map(|ms| start + Duration::from_millis(*ms)).collect(),
    };
    let sink = TimingSink::default();
    let consumer = ConsumerFixture::new().builder(sink.clone(), "[0,0,10,2]", memory());
    let report = consumer.build().unwrap().run(source).await.unwrap();
    assert_eq!(report.applied, arrivals.len() as u64);

    let batches = sink.0.lock().unwrap();
    let since_start = |time: &Instant| (*time - start).as_millis() as u64;
    batches.iter().map(since_start).collect()
}

#[tokio::test]
async fn a_lone_event_waits_for_no_other() {
    let arrivals = [0, 100, 200, 5_000];
    let batches = batches_for(&arrivals).await;
    assert_eq!(batches.len(), arrivals.len());
    for (batch, arrival) in batches.iter().zip(arrivals) {
        // A timer rounds up to the next millisecond.
        assert!(batch - arrival <= 2, "{batches:?}");
    }
}

#[tokio::test]
async fn ten_thousand_events_within_a_second_make_at_most_60_batches() {
    let arrivals: Vec<_> = (0..10_000).map(|n| n / 10).collect();
    let batches = batches_for(&arrivals).await;
    assert!(batches.len() <= 60, "{batches:?}");
}

#[tokio::test]
async fn each_fetch_of_a_busy_stream_makes_one_batch() {
    // 20 fetches, 50 ms apart. The events of each take 5 ms to arrive.
    let arrivals: Vec<_> = (0..2_000).map(|n| n / 100 * 50 + n % 100 / 20).collect();
    let batches = batches_for(&arrivals).await;
    assert!(batches.len() <= 21, "{batches:?}");
}
