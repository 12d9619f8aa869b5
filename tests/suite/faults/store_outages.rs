//! Faults of the store, as the program meets them: lost answers, silence, cut transfers, refusals.

use std::{
    path::Path,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    thread,
    time::{Duration, Instant},
};

use futures_util::future::join_all;
use geoclaim_common::{
    Body, Envelope, FaultKind,
    envelope::Content,
    fetch::{BodyDestination, fetch},
    store::Store,
    stream::{MemorySource, MemoryTopic},
};
use geoclaim_tests::{
    binary::{self, FinishedRun},
    components::{SeaweedFs, require},
    faulty::{Behaviour, FaultyStore, Operation, overwrite},
    proxy::{Proxy, ProxyMode},
    sample::{large, lines, point, write_giant},
};
use object_store::throttle::{ThrottleConfig, ThrottledStore};

use crate::support::{
    Components, ConsumerFixture, THEN, TopicAndBucket, assert_adds_up, memory, publish_to,
    published, run_named,
};

const AREA: &str = "[0,0,40,40]";

/// Puts a proxy between the program and the store of `place`.
fn proxied(store: &SeaweedFs, place: &mut TopicAndBucket) -> Proxy {
    let endpoint = store.endpoint();
    let port = endpoint.rsplit(':').next().unwrap().parse().unwrap();
    let proxy = Proxy::before(port).unwrap();
    let address = format!("http://127.0.0.1:{}", proxy.port());
    place.env.push(("AWS_ENDPOINT".into(), address));
    proxy
}

fn verified(place: &TopicAndBucket) -> u64 {
    let run = binary::run(
        &["inspect", "--resolve", "--report", "json"],
        &place.env,
        b"",
    );
    assert_eq!(run.code(), 0, "{}", run.stderr);
    run.report()["verified"].as_u64().unwrap()
}

fn assert_published(run: &FinishedRun, count: u64) {
    assert_eq!(run.code(), 0, "{}", run.stderr);
    assert_eq!(run.report()["published"], count, "{}", run.stdout);
}

#[test]
fn a_body_whose_put_is_killed_is_not_in_the_store() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("giant.geojson");
    write_giant(&file, 200 << 20).unwrap();
    let args = [
        "publish",
        "giant.geojson",
        "--local",
        "data",
        "--report",
        "json",
    ];
    let bodies = folder.path().join("data/bodies/geom");
    let mut publisher = binary::start(&args, &[], Some(folder.path()));
    let started = Instant::now();
    while unfinished(&bodies) == 0 {
        assert!(
            started.elapsed() < Duration::from_secs(600),
            "{}",
            publisher.stderr()
        );
        thread::sleep(Duration::from_millis(1));
    }
    publisher.signal("KILL");
    publisher.wait();
    assert!(
        unfinished(&bodies) > 0,
        "the put must have been interrupted"
    );
    let again = binary::run_in(&args, &[], b"", Some(folder.path()));
    assert_published(&again, 1);
    assert_eq!(
        again.report()["bodies_written"],
        1,
        "no reader may have seen the first one"
    );
    let inspect = [
        "inspect",
        "--local",
        "data",
        "--resolve",
        "--report",
        "json",
    ];
    let inspected = binary::run_in(&inspect, &[], b"", Some(folder.path()));
    assert_eq!(inspected.report()["verified"], 1, "{}", inspected.stderr);
}

/// Returns the number of files that a put has not finished.
fn unfinished(bodies: &Path) -> usize {
    let folders = std::fs::read_dir(bodies).into_iter().flatten().flatten();
    let files = folders.flat_map(|folder| {
        std::fs::read_dir(folder.path())
            .into_iter()
            .flatten()
            .flatten()
    });
    files
        .filter(|file| file.file_name().to_string_lossy().contains('#'))
        .count()
}

#[test]
fn a_put_whose_answer_is_lost_publishes_once() {
    static IS_CUT: AtomicBool = AtomicBool::new(false);
    fn first_put(sent: &[u8]) -> bool {
        let is_body = sent.starts_with(b"PUT ")
            && sent[..200.min(sent.len())]
                .windows(5)
                .any(|part| part == b"geom/");
        is_body && !IS_CUT.swap(true, Ordering::SeqCst)
    }
    let Some(real) = Components::get() else {
        return;
    };
    let mut place = real.place("own-write", 1);
    let proxy = proxied(real.store, &mut place);
    proxy.set(ProxyMode::CutAnswerTo(first_put));
    let args = ["publish", "-", "--report", "json"];
    let run = binary::run(&args, &place.env, large("a").as_bytes());
    assert_published(&run, 1);
    assert!(
        proxy.cuts() >= 1,
        "the answer to the put must have been lost"
    );
    assert_eq!(verified(&place), 1);
}

#[test]
fn a_store_that_says_nothing_delays_a_publisher_and_loses_nothing() {
    let (Some(real), Some(mut store)) =
        (Components::get(), require("seaweedfs", SeaweedFs::start()))
    else {
        return;
    };
    let mut place = real.place("silent", 1);
    store.create_bucket(&place.name).unwrap();
    place.env.push(("AWS_ENDPOINT".into(), store.endpoint()));
    let args = ["publish", "-", "--report", "json", "-vv"];
    let mut publisher = binary::start(&args, &place.env, None);
    publisher.write(lines(&[large("a")]).as_bytes());
    publisher.wait_until("the first feature is published", || verified(&place) == 1);
    store.pause().unwrap();
    let said = publisher.stderr().len();
    publisher.write(lines(&[large("b"), large("c")]).as_bytes());
    publisher.close_input();
    publisher.wait_until("a request must time out", || {
        publisher.stderr()[said..].contains("operation failed; retrying")
    });
    store.resume().unwrap();
    assert_published(&publisher.wait(), 3);
    assert_eq!(verified(&place), 3);
}

#[tokio::test(flavor = "multi_thread")]
async fn sixty_four_publishers_of_the_same_bytes_store_them_once() {
    let store = memory();
    let topic = MemoryTopic::default();
    let publish = |n: usize| {
        let settings = run_named(&n.to_string());
        publish_to(Arc::clone(&store), topic.clone(), settings, large("a"))
    };
    let reports = join_all((0..64).map(publish)).await;
    assert_eq!(
        reports
            .iter()
            .map(|report| report.bodies_written)
            .sum::<u64>(),
        1
    );
    assert_eq!(topic.records().len(), 64);
    let bench = ConsumerFixture::new();
    let (report, next) = bench.consume(topic.records(), AREA, store).await;
    assert_eq!(
        (report.applied, report.dead_lettered, next),
        (64, 0, Some(64)),
        "{report:?}"
    );
}

#[test]
fn a_transfer_that_is_cut_is_continued_or_repeated() {
    let Some(real) = Components::get() else {
        return;
    };
    let mut place = real.place("cut", 1);
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("body.geojson");
    write_giant(&file, 4 << 20).unwrap();
    let run = binary::run(
        &["publish", file.to_str().unwrap(), "--report", "json"],
        &place.env,
        b"",
    );
    assert_published(&run, 1);
    let proxy = proxied(real.store, &mut place);
    proxy.set(ProxyMode::CutAfter(1 << 20));
    let consume = [
        "consume",
        "--aoi=-180,-90,180,90",
        "-e",
        "--sink",
        "stdout:",
    ];
    let mut consumer = binary::start(&consume, &place.env, None);
    let started = Instant::now();
    while proxy.cuts() < 2 {
        assert!(
            started.elapsed() < Duration::from_secs(60),
            "{}",
            consumer.stderr()
        );
        thread::sleep(Duration::from_millis(10));
    }
    proxy.set(ProxyMode::Pass);
    let run = consumer.wait();
    let sent = std::fs::read_to_string(&file).unwrap();
    assert_eq!(
        (run.code(), run.stdout.trim_end() == sent),
        (0, true),
        "{}",
        run.stderr
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_body_that_is_replaced_while_it_is_read_is_refused() {
    let inner = memory();
    let body = Body::new(vec![b'x'; 32 << 20].into());
    let other = vec![b' '; body.bytes().len()];
    let key = body.claim().key();
    overwrite(&inner, &key, body.bytes().to_vec()).await;
    // Small pieces at 5 MB/s, so that the fetch continues with ranges.
    let pieces = object_store::chunked::ChunkedStore::new(Arc::clone(&inner), 256 << 10);
    let slow = ThrottleConfig {
        wait_get_per_byte: Duration::from_nanos(200),
        ..ThrottleConfig::default()
    };
    let pieces: Store = Arc::new(ThrottledStore::new(pieces, slow));
    let replaced = Arc::clone(&inner);
    let script = move |operation, _: &str, before| match (operation, before) {
        // The request for the first range.
        (Operation::Get, 1) => {
            let put = overwrite(&replaced, &key, other.clone());
            futures_executor::block_on(put);
            Behaviour::Pass
        }
        _ => Behaviour::Pass,
    };
    let store: Store = Arc::new(FaultyStore::new(pieces, script));
    let fetched = fetch(&store, body.claim(), BodyDestination::Memory).await;
    let fault = fetched.map(drop).unwrap_err();
    assert!(fault.to_string().contains("recondition"), "{fault}");
    let again = fetch(&inner, body.claim(), BodyDestination::Memory).await;
    assert_eq!(again.map(drop).unwrap_err().kind, FaultKind::Corrupt);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_body_that_arrives_byte_by_byte_ends_with_a_timeout() {
    let inner = memory();
    let body = Body::new(large("a").into());
    overwrite(&inner, &body.claim().key(), body.bytes().to_vec()).await;
    let slow = ThrottleConfig {
        wait_get_per_byte: Duration::from_secs(1),
        ..ThrottleConfig::default()
    };
    let store: Store = Arc::new(ThrottledStore::new(inner, slow));
    let fault = fetch(&store, body.claim(), BodyDestination::Memory)
        .await
        .unwrap_err();
    assert!(
        fault.kind == FaultKind::Unavailable && fault.to_string().contains("timeout"),
        "{fault}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_store_that_refuses_all_bodies_stops_the_consumer_and_one_body_becomes_a_dead_letter() {
    let store = memory();
    let records = published(&store, lines(&[large("a"), point("b", 1.0, 1.0)])).await;
    let envelope = Envelope::decode(records[0].value.as_ref().unwrap()).unwrap();
    let Content::Claim(claim) = envelope.content else {
        panic!("an inline body")
    };
    let refusing = |all: bool| {
        let refused = claim.key().to_string();
        let script = move |operation, key: &str, _| match operation {
            Operation::Get | Operation::Head if all || key == refused => Behaviour::Forbidden,
            _ => Behaviour::Pass,
        };
        Arc::new(FaultyStore::new(Arc::clone(&store), script)) as Store
    };
    let bench = ConsumerFixture::new();
    let consumer = bench.consumer(AREA, refusing(true));
    let fault = consumer
        .run(MemorySource::new(records.clone(), THEN))
        .await
        .unwrap_err();
    assert_eq!(fault.kind, FaultKind::Configuration, "{fault}");
    assert!(
        bench.letters.records().is_empty(),
        "a wrong setting is no fault of a record"
    );

    let (report, next) = bench.consume(records, AREA, refusing(false)).await;
    assert_adds_up(&report);
    assert_eq!((report.dead_lettered, next), (1, Some(2)), "{report:?}");
}
