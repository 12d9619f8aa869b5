//! The offset that Redpanda puts before the records of each transaction, imitated in Apache Kafka.

use geoclaim::kafka::KafkaSettings;
use geoclaim_common::kafka::Follower;
use geoclaim_tests::{
    components::kafka::BROKERS_VARIABLE,
    kafka_proxy::{BrokerDisguise, KafkaProxy},
};
use rdkafka::{producer::Producer as _, util::Timeout};

use super::{producer, site_with_topic, write};
use crate::support::site::wait_until;
use FenceStep::{Fence, Foreign, Own, Read};

#[derive(Clone, Copy)]
enum FenceStep {
    /// An offset without a record.
    Fence,
    /// A transaction of the follower's owner, with one record.
    Own,
    /// A record of another producer.
    Foreign,
    /// The follower catches up, and must read these offsets.
    Read(&'static [i64]),
}

fn follow(topic: &str, disguise: Option<BrokerDisguise>, steps: &[FenceStep]) {
    if std::env::var_os(BROKERS_VARIABLE).is_some() {
        return;
    }
    let Some((site, kafka)) = site_with_topic(topic, &[("max.message.bytes", "1000")]) else {
        return;
    };
    let proxy = disguise.map(|it| KafkaProxy::before(kafka.bootstrap(), it).unwrap().address());
    let settings = KafkaSettings::new(proxy.as_deref().unwrap_or(kafka.bootstrap()));
    let mut follower = Follower::open(&settings, topic, 1).unwrap();
    let own = producer(kafka, &[("transactional.id", topic)]);
    own.init_transactions(Timeout::Never).unwrap();
    let mut end = 0;
    for step in steps {
        match step {
            // The broker refuses the record for its size, and writes only a marker.
            Fence => {
                let refused = producer(kafka, &[("transactional.id", &format!("{topic}.{end}"))]);
                refused.init_transactions(Timeout::Never).unwrap();
                refused.begin_transaction().unwrap();
                write(&refused, topic, ["x".repeat(2_000)]);
                refused.abort_transaction(Timeout::Never).unwrap();
                end += 1;
            }
            Own => {
                own.begin_transaction().unwrap();
                write(&own, topic, ["own".into()]);
                own.commit_transaction(Timeout::Never).unwrap();
                follower.skip_own(&[Some((0, end))]);
                end += 2;
            }
            Foreign => {
                write(&producer(kafka, &[]), topic, ["foreign".into()]);
                end += 1;
            }
            Read(expected) => {
                let mut read = Vec::new();
                follower
                    .catch_up(|record| read.push(record.offset))
                    .unwrap();
                assert_eq!(read, *expected);
            }
        }
        wait_until("the step has its offsets", || site.records() == end);
    }
}

#[test]
fn own_records_behind_fences_are_not_read_back_and_those_of_others_are_read() {
    let alone = [Fence, Own, Fence, Own, Read(&[]), Fence, Own, Read(&[])];
    let shared = [Fence, Foreign, Own, Read(&[10, 11]), Fence, Own, Read(&[])];
    follow(
        "fences",
        Some(BrokerDisguise::Redpanda),
        &[&alone[..], &shared].concat(),
    );
}

#[test]
fn a_record_in_the_place_of_a_fence_is_read() {
    follow(
        "fences-none",
        Some(BrokerDisguise::Redpanda),
        &[Foreign, Own, Read(&[0, 1])],
    );
}

#[test]
fn a_marker_in_apache_kafka_is_not_taken_for_a_fence() {
    follow(
        "fences-kafka",
        None,
        &[Fence, Own, Read(&[1]), Foreign, Own, Read(&[3, 4])],
    );
}
