//! SIGTERM while a publisher or a consumer works.

use std::{
    thread,
    time::{Duration, Instant},
};

use geoclaim_common::Digest;
use geoclaim_tests::{
    binary::{self, RunningProcess},
    proxy::{Proxy, ProxyMode},
    sample::{large, lines},
};

use crate::{
    faults::broker_outages::{points, records},
    support::{Components, TopicAndBucket, feature_ids},
};

#[test]
fn a_publisher_that_is_stopped_counts_what_the_topic_has() {
    let Some(real) = Components::get() else {
        return;
    };
    let place = real.place("queued", 1);
    // The producer keeps its records for ten seconds before it sends them.
    let args = ["publish", "-", "--report", "json", "-X", "linger.ms=10000"];
    let mut publisher = binary::start(&args, &place.env, None);
    publisher.write(points(300).as_bytes());
    publisher.write(lines(&[large("last")]).as_bytes());
    let last = geoclaim_common::key::of(&Digest::of(large("last").as_bytes()));
    let last = format!("/{}/bodies/{last}", place.name);
    publisher.wait_until(
        "the publisher must store the body of the last feature",
        || real.store.ask("HEAD", &last, b"").unwrap().0 == 200,
    );
    publisher.signal("TERM");
    let run = publisher.wait();
    let published = run.report()["published"].as_u64().unwrap();
    let found = records(real.kafka.bootstrap(), &place.name).len() as u64;
    assert!(
        published >= 300 && published == found,
        "{published} reported, {found} found: {}",
        run.stderr
    );
}

/// Starts a consumer, and waits until the proxy holds the response to a fetch.
fn fetching_consumer(
    place: &TopicAndBucket,
    folder: &std::path::Path,
    proxy: &Proxy,
) -> RunningProcess {
    let held = proxy.cuts();
    let args = [
        "consume",
        "--aoi=0,0,40,40",
        "--sink",
        "x.gpkg",
        "-X",
        "session.timeout.ms=6000",
    ];
    let consumer = binary::start(&args, &place.env, Some(folder));
    let started = Instant::now();
    while proxy.cuts() == held {
        assert!(
            started.elapsed() < Duration::from_secs(60),
            "{}",
            consumer.stderr()
        );
        thread::sleep(Duration::from_millis(20));
    }
    consumer
}

#[test]
fn a_signal_during_a_fetch_ends_the_consumer_in_time_and_a_second_one_at_once() {
    /// Returns whether a request fetches a published body. The start-up check requests one that
    /// does not exist.
    fn fetches(sent: &[u8]) -> bool {
        let check = geoclaim_common::key::of(&Digest::of(b"geoclaim start-up check")).to_string();
        let has = |text: &str| sent.windows(text.len()).any(|part| part == text.as_bytes());
        sent.starts_with(b"GET ") && has("geom/") && !has(&check)
    }
    let Some(real) = Components::get() else {
        return;
    };
    let mut place = real.place("signals", 1);
    let run = binary::run(
        &["publish", "-"],
        &place.env,
        lines(&[large("a"), large("b")]).as_bytes(),
    );
    assert_eq!(run.code(), 0, "{}", run.stderr);
    let endpoint = real.store.endpoint();
    let proxy = Proxy::before(endpoint.rsplit(':').next().unwrap().parse().unwrap()).unwrap();
    place.env.push((
        "AWS_ENDPOINT".into(),
        format!("http://127.0.0.1:{}", proxy.port()),
    ));
    // A fetch that waits for a retry would end at the first signal. A held one is still in flight
    // at the second signal.
    proxy.set(ProxyMode::HoldAnswerTo(fetches));
    let folder = tempfile::tempdir().unwrap();

    let mut consumer = fetching_consumer(&place, folder.path(), &proxy);
    let stopped = Instant::now();
    consumer.signal("TERM");
    let run = consumer.wait();
    assert_eq!(run.code(), 0, "{}", run.stderr);
    assert!(
        stopped.elapsed() < Duration::from_secs(30),
        "{:?}: {}",
        stopped.elapsed(),
        run.stderr
    );

    let mut consumer = fetching_consumer(&place, folder.path(), &proxy);
    consumer.signal("TERM");
    consumer.wait_until("the consumer must notice the first signal", || {
        consumer.stderr().contains("finishing the work in flight")
    });
    // Two signals in quick succession count as one.
    thread::sleep(Duration::from_millis(300));
    consumer.signal("TERM");
    assert_eq!(
        consumer.wait().code(),
        130,
        "a consumer that finishes its stop ends with 0, as above"
    );

    proxy.set(ProxyMode::Pass);
    let consume = [
        "consume",
        "--aoi=0,0,40,40",
        "--sink",
        "x.gpkg",
        "-e",
        "--report",
        "json",
        "-X",
        "session.timeout.ms=6000",
    ];
    let last = binary::run_in(&consume, &place.env, b"", Some(folder.path()));
    assert_eq!(last.code(), 0, "{}", last.stderr);
    assert_eq!(feature_ids(&folder.path().join("x.gpkg")), ["a", "b"]);
}
