//! Load test while components fail in turn: three Kafka brokers, an S3 store, PostGIS, and two or
//! three consumers.
//!
//! The short form takes about a minute. `tests/long/soak MINUTES` runs the long form. Both print a table
//! of the faults.

use std::{
    process::Command,
    thread,
    time::{Duration, Instant},
};

use geoclaim_common::{
    kafka::{KafkaSettings, KafkaWriter},
    stream::{EnvelopeWriter as _, OutgoingRecord},
};
use geoclaim_tests::{
    binary::{self, RunningProcess},
    components::{Kafka, Postgres, Prometheus, SeaweedFs, playwright, ports, require, workspace},
};

use crate::program::monitoring::get;

/// Environment variable with the duration, in seconds.
const DURATION_VARIABLE: &str = "GEOCLAIM_LOAD_SECONDS";

/// Environment variable with the rate, in events per second.
const RATE_VARIABLE: &str = "GEOCLAIM_LOAD_RATE";

const AREAS: &str = "--aoi=-10,35,30,70";

/// Time after which the group removes a killed consumer.
const SESSION: &str = "session.timeout.ms=6000";

/// Components and consumers of the test.
struct Place {
    kafka: Vec<Kafka>,
    store: SeaweedFs,
    postgres: Postgres,
    sink: String,
    env: Vec<(String, String)>,
    /// Consumers with the ports of their metrics.
    consumers: Vec<(RunningProcess, String)>,
    prometheus: Prometheus,
}

/// Name of a fault, and the function that causes it for a given time.
type InjectedFault = (&'static str, fn(&mut Place, Duration));

/// All faults, in the order in which they happen.
const FAULTS: [InjectedFault; 8] = [
    ("a record cannot be read", |place, _| {
        place.send_unreadable()
    }),
    ("a consumer is killed", |place, lasts| {
        place.consumers.remove(0).0.signal("KILL");
        thread::sleep(lasts);
        place.start_consumer();
    }),
    ("a broker is killed", |place, lasts| {
        place.kafka[0].stop_hard();
        thread::sleep(lasts);
        place.kafka[0].restart().unwrap();
    }),
    ("the store does not answer", |place, lasts| {
        place.store.pause().unwrap();
        thread::sleep(lasts);
        place.store.resume().unwrap();
    }),
    ("a consumer joins and leaves", |place, lasts| {
        place.start_consumer();
        // Before it is ready, the consumer has no handler for the signal.
        let started = Instant::now();
        while get(&place.consumers.last().unwrap().1, "/readyz").is_none() {
            assert!(started.elapsed() < Duration::from_secs(60));
            thread::sleep(Duration::from_millis(100));
        }
        thread::sleep(lasts);
        let (mut leaving, _) = place.consumers.pop().unwrap();
        leaving.signal("TERM");
        assert_eq!(leaving.wait().code(), 0);
    }),
    ("a broker does not answer", |place, lasts| {
        place.kafka[1].pause().unwrap();
        thread::sleep(lasts);
        place.kafka[1].resume().unwrap();
    }),
    ("the database is killed", |place, lasts| {
        place.postgres.stop_immediately().unwrap();
        thread::sleep(lasts);
        place.postgres.restart().unwrap();
    }),
    ("a consumer is paused", |place, lasts| {
        place.consumers[0].0.signal("STOP");
        thread::sleep(lasts);
        place.consumers[0].0.signal("CONT");
    }),
];

impl Place {
    fn start() -> Option<Self> {
        require("browser", playwright())?;
        let kafka = require("kafka", Kafka::start_cluster())?;
        let store = require("seaweedfs", SeaweedFs::start())?;
        let postgres = require("postgres", Postgres::start())?;
        let prometheus = require("prometheus", Prometheus::start())?;
        store.create_bucket("soak").unwrap();
        let database = postgres.create_database().unwrap();
        let brokers: Vec<&str> = kafka.iter().map(Kafka::bootstrap).collect();
        let mut env = store.env();
        env.extend([
            ("GEOCLAIM_BROKERS".to_owned(), brokers.join(",")),
            ("GEOCLAIM_TOPIC".to_owned(), "soak".to_owned()),
            ("GEOCLAIM_STORE".to_owned(), "s3://soak/bodies".to_owned()),
        ]);
        kafka[0].create_replicated_topic("soak", 6, 3, &[]).unwrap();
        let mut place = Self {
            sink: postgres.url(&database),
            kafka,
            store,
            postgres,
            env,
            consumers: Vec::new(),
            prometheus,
        };
        place.start_consumer();
        place.start_consumer();
        Some(place)
    }

    fn start_consumer(&mut self) {
        let port = ports::free(1).unwrap()[0].to_string();
        let args = [
            "consume",
            AREAS,
            "--sink",
            &self.sink,
            "--group",
            "soak",
            "-X",
            SESSION,
            "--metrics",
            &port,
        ];
        self.consumers
            .push((binary::start(&args, &self.env, None), port));
        let ports: Vec<String> = self
            .consumers
            .iter()
            .map(|(_, port)| port.clone())
            .collect();
        self.prometheus.scrape(&ports).unwrap();
    }

    fn send_unreadable(&self) {
        let settings = KafkaSettings::new(self.kafka[0].bootstrap());
        let record = OutgoingRecord {
            value: Some("no envelope".into()),
            ..OutgoingRecord::default()
        };
        let runtime = tokio::runtime::Runtime::new().unwrap();
        let sent = async {
            KafkaWriter::open(&settings, "soak", 1 << 20)?
                .send(record)
                .await
                .acknowledged()
                .await
        };
        runtime.block_on(sent).unwrap();
    }

    /// Draws the dashboard of the last seconds. Returns the report about its panels.
    fn draw_dashboard(&self, seconds: u64) -> serde_json::Value {
        let playwright = playwright().unwrap();
        let tests = workspace().join("tests/browser/dashboard.mjs");
        let output = Command::new("node")
            .arg(tests)
            .arg(playwright)
            .arg(workspace().join("deploy/grafana/geoclaim.json"))
            .args([&self.prometheus.url(), &seconds.to_string()])
            .arg(workspace().join("target/soak-dashboard.png"))
            .output()
            .unwrap();
        assert!(
            output.status.success(),
            "{}",
            String::from_utf8_lossy(&output.stderr)
        );
        serde_json::from_slice(&output.stdout).unwrap()
    }
}

fn number_from(variable: &str, default: u64) -> u64 {
    std::env::var(variable).map_or(default, |text| text.parse().unwrap())
}

#[test]
fn every_event_has_one_effect_while_components_fail_in_turn() {
    let Some(mut place) = Place::start() else {
        return;
    };
    let seconds = number_from(DURATION_VARIABLE, 60);
    let rate = number_from(RATE_VARIABLE, 40).to_string();
    let plot = workspace().join("target/soak.svg");
    let args = [
        "load",
        "--consumers",
        "0",
        "--topic",
        "soak",
        "--group",
        "soak",
        AREAS,
        "--sink",
        &place.sink.clone(),
        "--duration",
        &format!("{seconds}s"),
        "--rate",
        &rate,
        "--features",
        "2000",
        "--check",
        "--plot",
        plot.to_str().unwrap(),
        "--report",
        "json",
    ];
    let started = Instant::now();
    let mut load = binary::start(&args, &place.env, None);

    // Each fault gets an equal part of the time, lasts for a third of it, and at most 20 seconds.
    let part = Duration::from_secs(seconds) / (FAULTS.len() as u32 + 1);
    let lasts = (part / 3).min(Duration::from_secs(20));
    let mut table = Vec::new();
    for (number, (name, inject)) in (1_u32..).zip(&FAULTS) {
        thread::sleep((part * number).saturating_sub(started.elapsed()));
        let at = started.elapsed().as_secs();
        inject(&mut place, lasts);
        table.push(format!("{at:>5} s  {name}, for {} s", lasts.as_secs()));
    }

    let run = load.wait();
    let dashboard = place.draw_dashboard(started.elapsed().as_secs());
    let fired = place.prometheus.labels(
        "max by (alertname) (max_over_time(ALERTS{alertstate='firing'}[1h]))",
        "alertname",
    );
    let fired = fired.unwrap();
    for (consumer, _) in &mut place.consumers {
        consumer.signal("TERM");
        let ended = consumer.wait();
        println!("{}", ended.stderr);
    }
    let report = run.report();
    println!("faults:\n{}\n{report:#}", table.join("\n"));
    let count = |name: &str| report[name].as_u64().unwrap();
    println!(
        "{} events, {} lost, {} doubled, {} wrong",
        count("acknowledged"),
        count("lost"),
        count("doubled"),
        count("wrong")
    );
    println!(
        "alerts that fired: {}; dashboard: {dashboard}",
        fired.join(", ")
    );
    assert_eq!(run.code(), 0, "{}", run.stderr);
    assert!(
        fired.contains(&"GeoclaimDeadLetters".to_owned()),
        "{fired:?}"
    );
    assert_eq!(
        dashboard["empty"],
        serde_json::json!([
            "Published events by outcome",
            "Followed tables: age of the last complete round"
        ]),
        "each panel of a consumer must have data"
    );
    assert!(
        count("applied") > seconds * 10,
        "too few events to prove anything"
    );
}
