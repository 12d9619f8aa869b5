//! Where a topic ends and begins: with busy producers, transactions, and after it was recreated.

use std::{
    ops::{ControlFlow, Range},
    sync::atomic::{AtomicBool, Ordering},
    thread,
    time::Duration,
};

use geoclaim::kafka::KafkaSettings;
use geoclaim_common::{Envelope, kafka::read_topic};
use geoclaim_tests::sample::{lines, point};
use rdkafka::{
    producer::{BaseRecord, Producer as _},
    util::Timeout,
};

use super::{producer, site_with_topic, write};
use crate::support::{
    feature_ids,
    site::{CONSUME, Site, wait_until},
    unread_records,
};

/// Time after which a command counts as endless.
const ENDLESS: Duration = Duration::from_secs(120);

/// Returns the number of offsets that the broker puts before the records of a transaction.
fn fences(site: &Site) -> i64 {
    let cluster = site.facts().unwrap().cluster;
    cluster.is_some_and(|id| id.starts_with("redpanda.")).into()
}

fn points(numbers: Range<usize>) -> Vec<String> {
    numbers.map(|n| point(&format!("p{n}"), 1.0, 1.0)).collect()
}

#[test]
fn commands_reach_the_end_of_a_topic_that_keeps_growing() {
    let Some((site, kafka)) = site_with_topic("ends-busy", &[]) else {
        return;
    };
    site.run(0, "publish -", &lines(&points(0..3)));
    let is_done = AtomicBool::new(false);
    let runs = thread::scope(|threads| {
        threads.spawn(|| {
            let producer = producer(kafka, &[]);
            let deletion = Envelope::deleted("other", "e").encode();
            while !is_done.load(Ordering::Relaxed) {
                let record = BaseRecord::to("ends-busy").key("other").payload(&deletion);
                producer.send(record).unwrap();
                producer.poll(Duration::from_millis(20));
            }
        });
        let run = |command| {
            // With this wait, each fetch finds a new record, however slow the machine is.
            let mut running = site.start(&format!("{command} -X fetch.wait.max.ms=10000"));
            threads.spawn(move || running.wait_for(ENDLESS))
        };
        let runs = ["inspect", "sweep", CONSUME].map(run).map(|run| run.join());
        is_done.store(true, Ordering::Relaxed);
        runs.map(Result::unwrap)
    });
    for run in &runs {
        assert_eq!(run.code(), 0, "{}", run.stderr);
    }
    assert!(runs[0].stdout.contains("p2"), "{}", runs[0].stdout);
    assert_eq!(feature_ids(&site.path("c.gpkg")), ["p0", "p1", "p2"]);
}

#[test]
fn a_member_without_a_partition_ends() {
    let Some((site, _)) = site_with_topic("ends-spare", &[]) else {
        return;
    };
    site.run(0, "publish -", &point("a", 1.0, 1.0));
    let consume = "consume --aoi=0,0,2,2 --sink stdout:";
    let first = site.start(consume);
    first.wait_until("it reads", || !first.stdout().is_empty());
    let second = site.start(&format!("{consume} -e")).wait_for(ENDLESS);
    assert_eq!((second.code(), &*second.stdout), (0, ""));
    assert!(
        second.stderr.contains("group ends-spare"),
        "{}",
        second.stderr
    );
}

#[test]
fn records_behind_an_open_transaction_are_waited_for() {
    let Some((site, kafka)) = site_with_topic("ends-open", &[]) else {
        return;
    };
    let source = "ends-open.source";
    kafka.create_topic(source, 1, &[]).unwrap();
    kafka.create_topic("ends-open.target", 1, &[]).unwrap();
    let other = producer(kafka, &[("transactional.id", "ends-open")]);
    other.init_transactions(Timeout::Never).unwrap();
    other.begin_transaction().unwrap();
    write(&other, "ends-open", points(9..10));
    write(&other, source, points(9..10));
    site.run(0, "publish -", &lines(&points(0..2)));
    write(&producer(kafka, &[]), source, points(0..2));

    let from = format!("publish --from {source} -e --topic ends-open.target --report json");
    let mut running = [CONSUME, &from].map(|command| site.start(command));
    // The notice counts offsets, which can include a fence.
    let notices = [3, 3 + fences(&site)]
        .map(|count| format!("open transaction of another producer, which hides {count} records"));
    for process in &running {
        process.wait_until(&notices[0], || {
            notices.iter().any(|it| process.stderr().contains(it))
        });
    }
    other.abort_transaction(Timeout::Never).unwrap();
    let [consumed, published] = running.each_mut().map(|it| it.wait_for(ENDLESS));
    assert_eq!(consumed.code(), 0, "{}", consumed.stderr);
    assert_eq!(feature_ids(&site.path("c.gpkg")), ["p0", "p1"]);
    assert_eq!(published.report()["published"], 2);
}

#[test]
fn a_reader_ends_after_aborted_records_whose_marker_is_beyond_its_range() {
    let Some((site, kafka)) = site_with_topic("ends-aborted", &[]) else {
        return;
    };
    write(&producer(kafka, &[]), "ends-aborted", points(0..2));
    let [aborted, _open] = ["ends-aborted.1", "ends-aborted.2"].map(|id| {
        let producer = producer(kafka, &[("transactional.id", id)]);
        producer.init_transactions(Timeout::Never).unwrap();
        producer.begin_transaction().unwrap();
        write(&producer, "ends-aborted", points(2..4));
        producer
    });
    aborted.abort_transaction(Timeout::Never).unwrap();
    wait_until("the range ends at the open transaction", || {
        site.records() >= 4 + fences(&site)
    });
    let mut offsets = Vec::new();
    let settings = KafkaSettings::new(kafka.bootstrap());
    read_topic(&settings, "ends-aborted", |record| {
        offsets.push(record.offset);
        ControlFlow::Continue(())
    })
    .unwrap();
    assert_eq!(offsets, [0, 1]);
}

#[test]
fn the_marker_of_a_transaction_is_no_lost_record() {
    let Some((site, kafka)) = site_with_topic("ends-marker", &[]) else {
        return;
    };
    kafka.create_topic("ends-marker.source", 1, &[]).unwrap();
    write(&producer(kafka, &[]), "ends-marker.source", points(0..2));
    site.run(0, "publish --from ends-marker.source -e", "");
    wait_until("the marker is written", || {
        site.records() > 2 + fences(&site)
    });
    let mut consumer = site.start(CONSUME.trim_end_matches(" -e"));
    let settings = KafkaSettings::new(kafka.bootstrap());
    let unread = || unread_records(&settings, "ends-marker", "ends-marker");
    consumer.wait_until("it commits the end", || unread() == 0);
    consumer.signal("TERM");
    consumer.wait();
    site.expire();
    let again = site.run(0, CONSUME, "");
    assert!(!again.stderr.contains("deleted"), "{}", again.stderr);
    assert_eq!(feature_ids(&site.path("c.gpkg")), ["p0", "p1"]);
}

#[test]
fn a_running_publisher_gets_the_start_of_a_recreated_source() {
    let Some((site, kafka)) = site_with_topic("ends-recreated", &[]) else {
        return;
    };
    let source = "ends-recreated.source";
    let fill = |numbers| {
        kafka.create_topic(source, 1, &[]).unwrap();
        write(&producer(kafka, &[]), source, points(numbers));
    };
    let published = || {
        let mut ids = Vec::new();
        let settings = KafkaSettings::new(kafka.bootstrap());
        read_topic(&settings, "ends-recreated", |record| {
            ids.push(Envelope::decode(&record.value.unwrap()).unwrap().feature_id);
            ControlFlow::Continue(())
        })
        .unwrap();
        ids
    };
    fill(0..3);
    let publisher = site.start(&format!("publish --from {source}"));
    // The second topic ends behind the offset of the publisher, and the third one exactly at it.
    for (old, new) in [(3, 8), (8, 13)] {
        let last = format!("p{}", old - 1);
        publisher.wait_until(&last, || published().contains(&last));
        publisher.signal("STOP");
        Site::kafka(source).unwrap().delete_topic();
        fill(old..new);
        publisher.signal("CONT");
    }
    publisher.wait_until("p12", || published().len() >= 13);
    let expected: Vec<_> = (0..13).map(|n| format!("p{n}")).collect();
    assert_eq!(published(), expected);
}
