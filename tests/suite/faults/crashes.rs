//! Kills a consumer repeatedly at random moments, on Apache Kafka and a real sink. The result must
//! equal that of one undisturbed run.
//!
//! `tests/long/crash-matrix KILLS EVENTS` runs this with more kills and events.

use std::{
    collections::BTreeSet,
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use geoclaim_common::kafka::KafkaSettings;
use geoclaim_tests::{
    binary,
    components::{Kafka, Postgres, require},
    proxy::{Proxy, ProxyMode},
    random::Random,
};

use crate::{
    support::effects::{MEMBER, POSTGIS_TRIGGER, ProgressSnapshot, TracedSink, check, consume},
    support::{Components, TopicAndBucket},
    support::{
        flow::{Flow, PARTITIONS, committed, envelopes, wanted},
        setting,
    },
};

fn finish(target: &TracedSink, place: &TopicAndBucket) {
    let sink = target.url();
    let run = binary::run(
        &consume(&sink, &[&MEMBER[..], &["--until-end"]].concat()),
        &place.env,
        b"",
    );
    assert_eq!(run.code(), 0, "{}", run.stderr);
    assert_eq!(run.report()["dead_lettered"], 0, "{}", run.stderr);
}

/// Kills the consumer at random moments while events arrive. Then checks the result.
async fn killed(real: &Components, target: TracedSink, name: &str) {
    let kills = setting("GEOCLAIM_CRASH_KILLS", 40);
    let count = setting("GEOCLAIM_CRASH_EVENTS", 4_000);
    let seed = Random::seed();
    println!("{name}: {kills} kills, {count} events, seed {seed}");
    let place = real.place(name, PARTITIONS);
    let settings = KafkaSettings::new(real.kafka.bootstrap());
    target.prepare(&place);
    let records = envelopes(real, &place, count).await;
    // Spreads the events over the whole test, so that the last kills still interrupt work.
    let pause = Duration::from_millis((kills as u64 * 550).max(1) / (count as u64 / 20).max(1));
    let flow = Flow::start(&settings, &place.name, records, pause);
    let mut random = Random::new(seed);
    let mut looks = Vec::new();
    let mut advanced = 0;
    for kill in 0..kills {
        let sink = target.url();
        let mut child = binary::start(&consume(&sink, &MEMBER), &place.env, None);
        // On a slow machine, all kills could otherwise come before the consumer has started.
        if kill % 10 == 0 {
            child.wait_until("the consumer must apply events", || {
                target.ledger().len() > advanced
                    || (advanced > 0 && flow.is_done.load(Ordering::SeqCst))
            });
        }
        tokio::time::sleep(Duration::from_millis(150 + random.below(800))).await;
        child.signal("KILL");
        let run = child.wait();
        assert_eq!(run.code(), -1, "only the kill may end it: {}", run.stderr);
        if kill % 5 == 0 {
            let committed = committed(real.kafka.bootstrap(), &place.name);
            looks.push(ProgressSnapshot(committed, target.ledger()));
        }
        advanced = advanced.max(target.ledger().len());
    }
    flow.task.await.unwrap();
    assert!(flow.is_done.load(Ordering::SeqCst));
    finish(&target, &place);
    looks.push(ProgressSnapshot(
        committed(real.kafka.bootstrap(), &place.name),
        target.ledger(),
    ));
    check(&target, &settings, &place.name, &looks);
    let records = flow.sent.load(Ordering::SeqCst);
    println!(
        "{name}: {records} records acknowledged, {advanced} events in the ledger after the last kill"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_consumer_of_postgis_that_is_killed_at_any_moment_ends_as_one_clean_run() {
    let Some(real) = Components::get() else {
        return;
    };
    let Some(postgres) = require("postgres", Postgres::start()) else {
        return;
    };
    let database = postgres.create_database().unwrap();
    killed(
        &real,
        TracedSink::Postgis(Arc::new(postgres), database),
        "crash-postgis",
    )
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_consumer_of_a_geopackage_that_is_killed_at_any_moment_ends_as_one_clean_run() {
    let Some(real) = Components::get() else {
        return;
    };
    killed(
        &real,
        TracedSink::GeoPackage(tempfile::tempdir().unwrap()),
        "crash-gpkg",
    )
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_consumer_into_a_topic_that_is_killed_at_any_moment_ends_as_one_clean_run() {
    let Some(real) = Components::get() else {
        return;
    };
    let output = format!("crash-output-{}", std::process::id());
    killed(
        &real,
        TracedSink::Topic(KafkaSettings::new(real.kafka.bootstrap()), output),
        "crash-topic",
    )
    .await;
}

/// Kills and restarts the broker, stops and restarts the database, and lets the store answer 503
/// for ten seconds. One consumer must survive all of this without a restart.
#[tokio::test(flavor = "multi_thread")]
async fn a_consumer_outlives_its_broker_its_database_and_its_store() {
    let Some(real) = Components::get() else {
        return;
    };
    let Some(mut kafka) = require("kafka", Kafka::start()) else {
        return;
    };
    let Some(mut postgres) = require("postgres", Postgres::start()) else {
        return;
    };
    let proxy = Proxy::before(
        real.store
            .endpoint()
            .rsplit(':')
            .next()
            .unwrap()
            .parse()
            .unwrap(),
    )
    .unwrap();
    let count = setting("GEOCLAIM_CRASH_EVENTS", 4_000);
    let mut place = real.place("outlives", PARTITIONS);
    kafka.create_topic(&place.name, PARTITIONS, &[]).unwrap();
    let endpoint = format!("http://127.0.0.1:{}", proxy.port());
    place.env.extend([
        ("GEOCLAIM_BROKERS".to_owned(), kafka.bootstrap().to_owned()),
        ("AWS_ENDPOINT".into(), endpoint),
    ]);
    let settings = KafkaSettings::new(kafka.bootstrap());
    let database = postgres.create_database().unwrap();
    let url = postgres.url(&database);
    let run = binary::run(
        &consume(&url, &["--group", "nobody", "--until-end"]),
        &place.env,
        b"",
    );
    assert_eq!(run.code(), 0, "{}", run.stderr);
    postgres.query(&database, POSTGIS_TRIGGER).unwrap();
    let records = envelopes(&real, &place, count).await;
    // Not a static member: this consumer is never restarted, and a restarted broker can fence one.
    let member = [&MEMBER[..2], &MEMBER[4..]].concat();
    let mut child = binary::start(&consume(&url, &member), &place.env, None);
    // Each outage has its own third of the events, so that a slow test cannot find all of them applied before it.
    let pause = Duration::from_millis(30_000 / (count as u64 / 20));
    let mut thirds = records.chunks(records.len().div_ceil(3));
    let mut next_flow = || {
        Flow::start(
            &settings,
            &place.name,
            thirds.next().unwrap().to_vec(),
            pause,
        )
    };
    // Not `effects`: a consumer that is far behind writes a row once for both of its events.
    let ledger = |postgres: &Postgres| -> BTreeSet<String> {
        let ids = postgres.query(&database, "SELECT event_id FROM geoclaim_ledger");
        ids.unwrap().lines().map(str::to_owned).collect()
    };
    let catch_up =
        async |child: &mut binary::RunningProcess, flow: Flow, postgres: &Postgres, why: &str| {
            flow.task.await.unwrap();
            let all = wanted(&settings, &place.name);
            let all: BTreeSet<&String> = all
                .values()
                .filter(|(_, wanted)| *wanted)
                .map(|(event, _)| event)
                .collect();
            child.wait_until(why, || {
                let found = ledger(postgres);
                all.iter().all(|event| found.contains(*event))
            });
        };

    let flow = next_flow();
    child.wait_until("the consumer must start to apply events", || {
        ledger(&postgres).len() > count / 20
    });
    kafka.stop_hard();
    tokio::time::sleep(Duration::from_secs(2)).await;
    kafka.restart().unwrap();
    catch_up(
        &mut child,
        flow,
        &postgres,
        "the consumer must catch up after the broker restart",
    )
    .await;

    let before = ledger(&postgres).len();
    let flow = next_flow();
    child.wait_until(
        "the consumer must get new events after the broker restart",
        || ledger(&postgres).len() > before,
    );
    postgres.stop_immediately().unwrap();
    tokio::time::sleep(Duration::from_secs(2)).await;
    postgres.restart().unwrap();
    catch_up(
        &mut child,
        flow,
        &postgres,
        "the consumer must catch up after the database restart",
    )
    .await;

    proxy.set(ProxyMode::Unavailable);
    let flow = next_flow();
    tokio::time::sleep(Duration::from_secs(10)).await;
    proxy.set(ProxyMode::Pass);
    catch_up(
        &mut child,
        flow,
        &postgres,
        "the consumer must apply all events",
    )
    .await;
    child.signal("TERM");
    let run = child.wait();
    assert_eq!(
        (run.code(), &run.report()["dead_lettered"]),
        (0, &0.into()),
        "{}",
        run.stderr
    );
    check(
        &TracedSink::Postgis(Arc::new(postgres), database),
        &settings,
        &place.name,
        &[],
    );
}
