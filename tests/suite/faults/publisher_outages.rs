//! Tests of a publisher whose store or broker fails permanently, or whose sweep announces
//! impossible settings. The run must end with few messages.

use std::{
    ops::ControlFlow,
    sync::{
        Arc, Mutex,
        atomic::{AtomicUsize, Ordering},
    },
    time::{Duration, Instant},
};

use geoclaim_common::kafka::{KafkaSettings, KafkaWriter, read_topic};
use geoclaim_common::{
    Fault, FaultKind,
    retention::{ProtocolTiming, PublishedRetention},
    store::Store,
    stream::{EnvelopeWriter, MemoryTopic},
};
use geoclaim_producer::{PublishSettings, Publisher, Source};
use geoclaim_tests::{
    binary,
    faulty::{Behaviour, FaultyStore},
    proxy::{Proxy, ProxyMode},
    sample::{large, lines, point},
};
use rdkafka::mocking::MockCluster;

use crate::support::{Components, history_of, memory, run_named};

/// Publishes until the run fails. Returns the fault that ended the run, and the messages before it.
async fn ended(
    settings: PublishSettings,
    store: Store,
    sink: Arc<impl EnvelopeWriter + 'static>,
    text: String,
) -> (Fault, Vec<String>) {
    let told = Arc::new(Mutex::new(Vec::new()));
    let history = history_of(&store, &settings).await;
    let publisher = Publisher::builder(store, sink)
        .history(history)
        .settings(settings)
        .on_problem({
            let told = Arc::clone(&told);
            move |problem| told.lock().unwrap().push(problem.to_string())
        })
        .build()
        .unwrap();
    let run = publisher.run([Source::bytes("text", text)]);
    let fault = tokio::time::timeout(Duration::from_secs(60), run)
        .await
        .expect("the run must end within 60 s")
        .unwrap_err();
    let told = told.lock().unwrap().clone();
    (fault, told)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_store_that_has_gone_ends_the_run() {
    let calls = AtomicUsize::new(0);
    let answer = move |_, _: &str, _| {
        if calls.fetch_add(1, Ordering::Relaxed) < 8 {
            Behaviour::Pass
        } else {
            Behaviour::Unavailable
        }
    };
    let gone: Store = Arc::new(FaultyStore::new(memory(), answer));
    let text = lines(&(0..100).map(|n| large(&n.to_string())).collect::<Vec<_>>());
    let (fault, told) = ended(run_named("r"), gone, Arc::new(MemoryTopic::default()), text).await;
    assert_eq!(fault.kind, FaultKind::Unavailable, "{fault}");
    assert!(
        told.len() <= 2,
        "the run must not report each feature: {told:?}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_broker_that_has_gone_ends_the_run() {
    let cluster = MockCluster::new(1).unwrap();
    cluster.create_topic("t", 1, 1).unwrap();
    let mut kafka = KafkaSettings::new(cluster.bootstrap_servers());
    kafka.properties.set("message.timeout.ms", "3000");
    let sink = KafkaWriter::open(&kafka, "t", 1 << 20).unwrap();
    drop(cluster);
    let settings = PublishSettings {
        delivery_timeout: Some(Duration::from_secs(3)),
        ..run_named("r")
    };
    let text = lines(
        &(0..1_000)
            .map(|n| point(&n.to_string(), 1.0, 1.0))
            .collect::<Vec<_>>(),
    );
    let (fault, told) = ended(settings, memory(), Arc::new(sink), text).await;
    assert_eq!(fault.kind, FaultKind::Unavailable, "{fault}");
    assert!(
        told.len() <= 2,
        "{} messages: {:?}",
        told.len(),
        told.first()
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_sweep_that_allows_no_time_for_a_delivery_ends_the_run_at_once() {
    let store = memory();
    let timing = ProtocolTiming {
        publish_deadline: Duration::from_secs(30),
        ..ProtocolTiming::default()
    };
    PublishedRetention {
        boundary: Duration::from_secs(36_000),
        timing,
    }
    .announce(&store)
    .await
    .unwrap();
    let calls = Arc::new(FaultyStore::recording(store));
    let started = Instant::now();
    let (fault, _) = ended(
        run_named("r"),
        calls.clone(),
        Arc::new(MemoryTopic::default()),
        large("a"),
    )
    .await;
    assert!(
        fault.kind == FaultKind::Configuration
            && fault
                .to_string()
                .contains("run the sweep once with a longer publish deadline"),
        "{fault}"
    );
    assert!(
        started.elapsed() < Duration::from_secs(30) && calls.calls().len() < 20,
        "{:?}",
        calls.calls()
    );
}

#[test]
fn sigterm_ends_a_publisher_whose_store_does_not_answer_within_thirty_seconds() {
    let Some(real) = Components::get() else {
        return;
    };
    let mut place = real.place("sigterm", 1);
    let endpoint = real.store.endpoint();
    let port = endpoint
        .rsplit(':')
        .next()
        .unwrap()
        .trim_end_matches('/')
        .parse()
        .unwrap();
    let proxy = Proxy::before(port).unwrap();
    place.env.push((
        "AWS_ENDPOINT".into(),
        format!("http://127.0.0.1:{}", proxy.port()),
    ));
    let mut publisher = binary::start(&["publish", "--run", "r", "-"], &place.env, None);
    publisher.write(lines(&[large("first")]).as_bytes());
    let started = Instant::now();
    let published = || {
        let mut any = false;
        let read = read_topic(
            &KafkaSettings::new(real.kafka.bootstrap()),
            &place.name,
            |_| {
                any = true;
                ControlFlow::Break(())
            },
        );
        read.unwrap();
        any
    };
    while !published() {
        assert!(
            started.elapsed() < Duration::from_secs(60),
            "{}",
            publisher.stderr()
        );
        std::thread::sleep(Duration::from_millis(50));
    }
    proxy.set(ProxyMode::Unavailable);
    publisher.write(lines(&(0..20).map(|n| large(&n.to_string())).collect::<Vec<_>>()).as_bytes());
    publisher.wait_until("the store refuses a request", || proxy.refusals() > 0);
    let stopped = Instant::now();
    publisher.signal("TERM");
    let run = publisher.wait();
    println!(
        "ended {:.1} s after SIGTERM",
        stopped.elapsed().as_secs_f64()
    );
    // Orchestrators usually kill a process 30 seconds after SIGTERM.
    assert!(
        stopped.elapsed() < Duration::from_secs(30),
        "{}",
        run.stderr
    );
    assert!(
        run.code() == 1 && run.stderr.contains("--run r"),
        "{}: {}",
        run.code(),
        run.stderr
    );
}
