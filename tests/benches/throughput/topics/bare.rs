//! References for the Kafka sink: programs that use only the client library.
//!
//! Like geoclaim, they do not compress records.

use std::time::{Duration, Instant};

use geoclaim_common::stream::StoredRecord;
use rdkafka::{
    ClientConfig, Message as _,
    consumer::{BaseConsumer, CommitMode, Consumer as _},
    message::{Header, OwnedHeaders},
    producer::{BaseRecord, DefaultProducerContext, Producer as _, ThreadedProducer},
};

use super::Features;

const TIMEOUT: Duration = Duration::from_secs(60);

/// Returns a connected producer whose queue has room for all records.
fn producer(
    config: &mut ClientConfig,
    brokers: &str,
    output: &str,
) -> ThreadedProducer<DefaultProducerContext> {
    let producer: ThreadedProducer<_> = config
        .set("bootstrap.servers", brokers)
        .set("queue.buffering.max.messages", "1000000")
        .create()
        .unwrap();
    let client = producer.client();
    client.fetch_metadata(Some(output), TIMEOUT).unwrap();
    producer
}

/// Waits for the last acknowledgement. The library's `flush` notices it up to 100 ms late.
fn wait_for_deliveries(producer: &ThreadedProducer<DefaultProducerContext>) {
    while producer.in_flight_count() > 0 {
        std::thread::sleep(Duration::from_millis(1));
    }
}

/// Sends records, and waits for their acknowledgements.
fn deliver(
    producer: &ThreadedProducer<DefaultProducerContext>,
    records: &[StoredRecord],
    output: &str,
) {
    for record in records {
        let mut headers = OwnedHeaders::new_with_capacity(record.headers.len());
        for (key, value) in &record.headers {
            let value = value.as_deref();
            headers = headers.insert(Header { key, value });
        }
        let outgoing = BaseRecord::to(output)
            .key(record.key.as_deref().unwrap())
            .payload(record.value.as_deref().unwrap())
            .headers(headers);
        producer.send(outgoing).map_err(|(error, _)| error).unwrap();
    }
    wait_for_deliveries(producer);
}

/// Writes records at least once. Returns the seconds until the last acknowledgement.
pub(super) fn write(brokers: &str, records: &[StoredRecord], output: &str) -> f64 {
    let producer = producer(&mut ClientConfig::new(), brokers, output);
    let started = Instant::now();
    deliver(&producer, records, output);
    started.elapsed().as_secs_f64()
}

/// Writes each batch in one transaction, without offsets. Returns the seconds until the last commit.
pub(super) fn write_in_transactions<'a>(
    brokers: &str,
    batches: impl Iterator<Item = &'a [StoredRecord]>,
    output: &str,
) -> f64 {
    let producer = producer(
        ClientConfig::new()
            .set("transactional.id", output)
            .set("retry.backoff.ms", "10"),
        brokers,
        output,
    );
    producer.init_transactions(TIMEOUT).unwrap();
    let started = Instant::now();
    for batch in batches {
        producer.begin_transaction().unwrap();
        deliver(&producer, batch, output);
        producer.commit_transaction(TIMEOUT).unwrap();
    }
    started.elapsed().as_secs_f64()
}

/// Copies the envelopes without reading them. Returns the seconds from the first record to the
/// commit of the offsets.
pub(super) fn copy(brokers: &str, features: &Features, output: &str) -> f64 {
    let producer = producer(&mut ClientConfig::new(), brokers, output);
    let consumer: BaseConsumer = ClientConfig::new()
        .set("bootstrap.servers", brokers)
        .set("group.id", output)
        .set("auto.offset.reset", "earliest")
        .set("enable.auto.commit", "false")
        .set("check.crcs", "true")
        // By default, the client pauses for a second whenever its queue is full.
        .set("fetch.queue.backoff.ms", "20")
        .create()
        .unwrap();
    consumer.subscribe(&[features.topic]).unwrap();
    let mut started = None;
    for message in consumer.iter().take(features.count) {
        let message = message.unwrap();
        started.get_or_insert_with(Instant::now);
        let outgoing = BaseRecord::to(output)
            .key(message.key().unwrap())
            .payload(message.payload().unwrap());
        producer.send(outgoing).map_err(|(error, _)| error).unwrap();
    }
    wait_for_deliveries(&producer);
    consumer.commit_consumer_state(CommitMode::Sync).unwrap();
    started.unwrap().elapsed().as_secs_f64()
}
