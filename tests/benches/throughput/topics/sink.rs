//! Runs of the Kafka sink: alone, and in a whole consumer.

use std::{
    sync::{Arc, atomic::Ordering},
    time::{Duration, Instant},
};

use async_trait::async_trait;
use geoclaim_common::{
    Fault,
    kafka::{KafkaSettings, KafkaTopic},
    store,
    stream::{EnvelopeSource as _, IntoSource as _, PartitionProgress, PassThroughPrefilter},
};
use geoclaim_consumer::{
    ConsumeSettings, Consumer, Outcome,
    sink::{
        Change, Effect, Sink,
        kafka::{Emit, MAX_EVENTS, OutputTopic, TopicSink},
    },
};
use parking_lot::Mutex;

use super::{EMPTY_TOPIC, Features};

/// Sink that keeps all changes in memory.
#[derive(Clone, Debug, Default)]
struct ChangeList(Arc<Mutex<Vec<Change>>>);

#[async_trait]
impl Sink for ChangeList {
    async fn apply(&self, batch: Arc<Vec<Change>>) -> Result<Vec<Effect>, Fault> {
        self.0.lock().extend_from_slice(&batch);
        Ok(vec![Effect::Applied; batch.len()])
    }
}

fn consumer(sink: impl Sink + 'static) -> Consumer {
    let store = store::open("memory://").unwrap();
    Consumer::builder(store, sink).build().unwrap()
}

fn open(settings: &KafkaSettings, input: &KafkaTopic, output: &str) -> TopicSink {
    let topic = OutputTopic {
        topic: output.to_owned(),
        partitions: 1,
        message_bytes: 1 << 20,
        emit: Emit::Feature,
    };
    TopicSink::open(settings, &topic, input.input(), "copy", output).unwrap()
}

/// Waits until a condition is true, and returns the time.
async fn time_when(is_reached: impl Fn() -> bool) -> Instant {
    while !is_reached() {
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
    Instant::now()
}

/// Returns the changes that a consumer of the features passes to its sink.
pub(super) async fn changes(settings: &KafkaSettings, features: &Features) -> Vec<Change> {
    let list = ChangeList::default();
    let source = KafkaTopic::new(settings.clone(), features.topic).group(features.topic);
    let run = consumer(list.clone()).run(source.until_end());
    run.await.unwrap();
    std::mem::take(&mut list.0.lock())
}

/// Returns how many of these changes a consumer applies in one transaction.
pub(super) fn batch_events(changes: &[Change]) -> usize {
    let bytes = changes.iter().map(Change::body_bytes).sum::<u64>() / changes.len() as u64;
    let fitting = ConsumeSettings::default().batch_bytes / bytes;
    MAX_EVENTS.min(fitting as usize)
}

/// Applies changes from memory, in batches as large as those of a consumer. Each transaction also
/// commits an offset. Returns the seconds until the last commit.
pub(super) async fn write(settings: &KafkaSettings, changes: &[Change], output: &str) -> f64 {
    // Only a member of a group can commit offsets.
    let input = KafkaTopic::new(settings.clone(), EMPTY_TOPIC).group(output);
    let sink = open(settings, &input, output);
    let membership = input.input().membership;
    let mut source = input.into_source(Arc::new(PassThroughPrefilter)).unwrap();
    time_when(|| membership.assignments() > 0).await;

    let batches = changes.chunks(batch_events(changes));
    let batches: Vec<_> = batches.map(|batch| Arc::new(batch.to_vec())).collect();
    let progress = PartitionProgress {
        partition: 0,
        next: 0,
        assignment: Arc::default(),
    };
    // The first transaction of an assignment also reads the ledger.
    let first = sink.apply_with_progress(Arc::default(), vec![progress.clone()]);
    first.await.unwrap();
    let started = Instant::now();
    for batch in &batches {
        let applying = sink.apply_with_progress(Arc::clone(batch), vec![progress.clone()]);
        let effects = applying.await.unwrap();
        assert!(effects.iter().all(|effect| *effect == Effect::Applied));
    }
    let seconds = started.elapsed().as_secs_f64();
    source.close(Duration::from_secs(5)).await;
    seconds
}

/// Copies the features with a whole consumer. Returns the seconds from the first record to the last
/// commit.
pub(super) async fn copy(settings: &KafkaSettings, features: &Features, output: &str) -> f64 {
    let input = KafkaTopic::new(settings.clone(), features.topic).group(output);
    let consumer = consumer(open(settings, &input, output));
    let counters = consumer.counters();
    let count = features.count as u64;
    let watching = async {
        let first = time_when(|| counters.received.load(Ordering::Relaxed) > 0).await;
        let last = time_when(|| counters.get(Outcome::Applied) == count).await;
        (last - first).as_secs_f64()
    };
    let running = async {
        let report = consumer.run(input.until_end()).await.unwrap();
        assert_eq!(report.applied, count);
    };
    tokio::join!(running, watching).1
}
