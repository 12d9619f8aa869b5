//! Readers that fetch from a follower in their rack, which learns of new records after its leader.

use std::{
    fs,
    sync::atomic::{AtomicBool, Ordering},
    thread,
    time::Duration,
};

use futures_executor::block_on;
use geoclaim::kafka::KafkaSettings;
use geoclaim_common::kafka::readable_partitions;
use geoclaim_tests::{
    binary::FinishedRun,
    components::{Kafka, require},
};
use rdkafka::{
    ClientConfig,
    admin::{AdminClient, AdminOptions, NewTopic, TopicReplication},
    client::DefaultClientContext,
};
use serde_json::Value;

use super::{producer, set, write};
use crate::support::{
    release::Release,
    site::{CONSUME, Site, wait_until},
};

const TOPIC: &str = "racks";

/// Topic whose records end the fetch of the follower.
const WAKE: &str = "wake";

/// Returns the settings of a broker. A follower learns that records are committed only with the answer
/// to its next fetch. Here that takes ten minutes, unless another record arrives.
fn in_rack(rack: &str) -> [(&str, &str); 5] {
    let selector = "org.apache.kafka.common.replica.RackAwareReplicaSelector";
    [
        ("broker.rack", rack),
        ("replica.selector.class", selector),
        ("replica.fetch.wait.max.ms", "600000"),
        ("replica.lag.time.max.ms", "900000"),
        ("replica.socket.timeout.ms", "900000"),
    ]
}

/// Creates both topics, with the leader in the rack `a` and the follower in `b`.
fn create_topics(leader: &Kafka) {
    let mut config = ClientConfig::new();
    config.set("bootstrap.servers", leader.bootstrap());
    let admin: AdminClient<DefaultClientContext> = config.create().unwrap();
    // The first one comes first, because the follower adds a topic only to its next fetch.
    for name in [WAKE, TOPIC] {
        let topic = NewTopic::new(name, 1, TopicReplication::Variable(&[&[1, 2]]));
        let topic = topic.set("retention.ms", "-1");
        wait_until("both brokers take the topic", || {
            let created = block_on(admin.create_topics([&topic], &AdminOptions::new()));
            created.unwrap()[0].is_ok()
        });
        let settings = KafkaSettings::new(leader.bootstrap());
        wait_until("it has a leader", || {
            readable_partitions(&settings, name).is_ok()
        });
    }
}

/// Runs `work` while the follower keeps up with its leader.
fn awake<T>(leader: &Kafka, work: impl FnOnce() -> T + Send) -> T
where
    T: Send,
{
    let (producer, is_done) = (producer(leader, &[("acks", "1")]), AtomicBool::new(false));
    thread::scope(|threads| {
        threads.spawn(|| {
            while !is_done.load(Ordering::Relaxed) {
                write(&producer, WAKE, [String::new()]);
                thread::sleep(Duration::from_millis(50));
            }
        });
        let done = threads.spawn(work).join();
        is_done.store(true, Ordering::Relaxed);
        done.unwrap()
    })
}

/// Runs a command in the rack of the follower. That stays behind until the command has met its end.
fn run_behind(site: &Site, leader: &Kafka, line: &str) -> FinishedRun {
    let mut running = site.start(&format!("{line} -X client.rack=b --report json"));
    let waits = |log: &str| log.contains("the replica that answers is behind");
    running.wait_until("it waits for the follower, or reports", || {
        waits(&running.stderr()) || running.stdout().contains("\"seconds\"")
    });
    let run = awake(leader, || running.wait());
    assert_eq!(run.code(), 0, "{line}: {}", run.stderr);
    run
}

#[test]
fn snapshots_and_copies_wait_for_the_last_records_of_a_follower() {
    let cluster = Kafka::start_cluster_with(&[&in_rack("a"), &in_rack("b")]);
    let (Some(cluster), Some(mut site)) = (require("kafka", cluster), Site::kafka(TOPIC)) else {
        return;
    };
    let leader = &cluster[0];
    set(&mut site, "GEOCLAIM_BROKERS", leader.bootstrap());
    set(&mut site, "GEOCLAIM_LOG", "geoclaim_common=debug");
    create_topics(leader);
    let publish = "publish - --delete-missing --create-topic";
    let first = Release::of(4);
    awake(leader, || site.run(0, publish, &first.text()));

    let second = Release::of(300);
    fs::write(site.path("second.geojsonl"), second.text()).unwrap();
    let published = run_behind(&site, leader, "publish second.geojsonl --delete-missing");
    assert_eq!(site.manifest()["offsets"]["0"], 300, "a snapshot is due");
    site.run(0, "export all.geojsonl", "");
    let features = |text: String| -> Vec<Value> {
        let mut all: Vec<Value> = text.lines().map(|line| line.parse().unwrap()).collect();
        all.sort_by_key(|feature| feature["id"].to_string());
        all.iter().map(|feature| feature["id"].clone()).collect()
    };
    let exported = features(fs::read_to_string(site.path("all.geojsonl")).unwrap());
    assert_eq!(exported, features(second.text()));

    awake(leader, || site.run(0, CONSUME, ""));
    let third = second.edited([0, 2]).without([4]);
    site.run(0, publish, &third.text());
    let consumed = run_behind(&site, leader, CONSUME);
    assert_eq!(site.rows(), third.west());
    for run in [published, consumed] {
        assert!(run.stderr.contains("is behind"), "{}", run.stderr);
    }
}
