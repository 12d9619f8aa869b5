//! Tests of a source whose client goes back in a partition. A seek takes the place of a truncation.

use std::{sync::Arc, time::Duration};

use rdkafka::{
    Offset, TopicPartitionList,
    consumer::{BaseConsumer, Consumer as _},
    mocking::MockCluster,
    producer::{BaseProducer, BaseRecord, Producer as _},
};
use tokio::sync::mpsc;

use super::{GroupContext, Membership, PartitionTable, poll_loop::poll_until_ended};
use crate::{
    clock::Stopwatch,
    kafka::KafkaSettings,
    stream::{IncomingRecord, PassThroughPrefilter, SourceEnd, SourceItem, SourceSettings},
};

const TIMEOUT: Duration = Duration::from_secs(60);

#[test]
fn a_repetition_of_the_latest_record_is_ignored() {
    assert_eq!(finished_after_going_back_to(3), ("abcde".into(), 0));
}

#[test]
fn records_in_flight_before_a_truncation_are_read_again() {
    assert_eq!(finished_after_going_back_to(2), ("abcde".into(), 3));
}

#[test]
fn a_recreated_topic_is_read_from_its_start() {
    assert_eq!(finished_after_going_back_to(0), ("aabcde".into(), 3));
}

/// Reads the keys `a` to `d`, finishes `a`, moves the client to `offset`, and appends `e`. Returns
/// the keys of all finished records, and the number of fenced records.
fn finished_after_going_back_to(offset: i64) -> (String, usize) {
    let cluster = MockCluster::new(1).unwrap();
    cluster.create_topic("t", 1, 1).unwrap();
    let kafka = KafkaSettings::new(cluster.bootstrap_servers());
    append(&kafka, &["a", "b", "c", "d"]);
    let (consumer, mut received) = client(&kafka);
    let polling = std::thread::spawn({
        let consumer = Arc::clone(&consumer);
        move || poll_until_ended(&consumer, &false.into())
    });
    let mut next = || match wait_for(|| received.try_recv().ok()) {
        SourceItem::Record(record) => record,
        _ => panic!("the source has failed"),
    };
    let mut finished = String::new();
    let mut finish = |record: IncomingRecord| {
        finished.push(record.key.unwrap()[0].into());
        record.ticket.finish();
    };

    finish(next());
    let mut records = vec![next(), next(), next()];
    consumer
        .seek("t", 0, Offset::Offset(offset), TIMEOUT)
        .unwrap();
    append(&kafka, &["e"]);
    while records.last().unwrap().key.as_deref() != Some(b"e") {
        records.push(next());
    }
    let (fenced, current): (Vec<_>, Vec<_>) = records
        .into_iter()
        .partition(|record| record.ticket.assignment().is_revoked());
    current.into_iter().for_each(finish);
    wait_for(|| polling.is_finished().then_some(()));
    polling.join().unwrap();
    (finished, fenced.len())
}

/// Repeats `attempt` until it returns a value.
fn wait_for<T>(mut attempt: impl FnMut() -> Option<T>) -> T {
    let waiting = Stopwatch::start();
    loop {
        if let Some(value) = attempt() {
            return value;
        }
        assert!(waiting.elapsed() < TIMEOUT, "the source hangs");
        std::thread::sleep(Duration::from_millis(10));
    }
}

fn append(kafka: &KafkaSettings, keys: &[&str]) {
    let producer: BaseProducer = kafka.client().create().unwrap();
    for &key in keys {
        let record = BaseRecord::to("t").key(key).payload(key);
        producer.send(record).unwrap();
    }
    producer.flush(TIMEOUT).unwrap();
}

/// Returns the client of a source that ends with the topic, and the channel of its records.
fn client(
    kafka: &KafkaSettings,
) -> (
    Arc<BaseConsumer<GroupContext>>,
    mpsc::UnboundedReceiver<SourceItem>,
) {
    let settings = SourceSettings {
        end: SourceEnd::EndOfTopic,
        end_linger: Duration::ZERO,
        ..SourceSettings::default()
    };
    let (events, received) = mpsc::unbounded_channel();
    let mut table = PartitionTable::new("t", 1, &settings, Arc::new(PassThroughPrefilter), events);
    table.assign(&[0]);
    let group = GroupContext::new(table, Membership::default(), kafka.clone(), Arc::default());

    let mut config = kafka.member("g");
    config.set("enable.partition.eof", "true");
    let consumer: BaseConsumer<_> = config.create_with_context(group).unwrap();
    let mut assignment = TopicPartitionList::new();
    assignment
        .add_partition_offset("t", 0, Offset::Beginning)
        .unwrap();
    consumer.assign(&assignment).unwrap();
    (Arc::new(consumer), received)
}
