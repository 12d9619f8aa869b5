//! What a snapshot costs the events of a live copy: a million buildings in a GeoPackage, with Kafka, and with
//! 50 ms before each answer of the store. `GEOCLAIM_BENCH_ROWS` sets another number of buildings.
//!
//! Small events flow in two equal runs. The second begins when a snapshot is written, and lasts at least until the
//! consumer has compared its copy.

use std::{
    path::Path,
    sync::Arc,
    time::{Duration, Instant},
};

use geoclaim::{Connection, FeedSender, NewFeature, geo_types::Point};
use geoclaim_tests::{
    binary,
    components::{Kafka, SeaweedFs},
    proxy::{Proxy, ProxyMode},
};
use tokio::runtime::Runtime;

use crate::{
    buildings::input::{self, WORLD},
    figures::add,
};

/// Name of the topic and of the bucket.
const NAME: &str = "pauses";

const LATENCY: Duration = Duration::from_millis(50);

/// Time between two events.
const INTERVAL: Duration = Duration::from_millis(10);

/// Least length of a run.
const RUN: Duration = Duration::from_secs(60);

const PATIENCE: Duration = Duration::from_secs(3_600);

pub(crate) fn print() {
    let (kafka, store) = match (Kafka::shared(), SeaweedFs::shared()) {
        (Ok(kafka), Ok(store)) => (kafka, store),
        (Err(why), _) | (_, Err(why)) => return println!("pauses: skipped: {why}"),
    };
    let rows = std::env::var("GEOCLAIM_BENCH_ROWS").map_or(1_000_000, |text| text.parse().unwrap());
    let folder = tempfile::tempdir().unwrap();
    store.create_bucket(NAME).unwrap();
    let endpoint = store.endpoint();
    let (_, port) = endpoint.rsplit_once(':').unwrap();
    let proxy = Proxy::before(port.parse().unwrap()).unwrap();
    proxy.set(ProxyMode::Distant {
        delay: LATENCY,
        bytes_per_second: u32::MAX,
    });
    let url = format!("s3://{NAME}");
    let mut env = store.env();
    let values = [
        ("AWS_ENDPOINT", format!("http://127.0.0.1:{}", proxy.port())),
        ("GEOCLAIM_BROKERS", kafka.bootstrap().to_owned()),
        ("GEOCLAIM_TOPIC", NAME.to_owned()),
        ("GEOCLAIM_STORE", url.clone()),
    ];
    env.extend(values.map(|(name, value)| (name.to_owned(), value)));
    let start = |args: &[&str]| binary::start(args, &env, Some(folder.path()));
    let run = |args: &[&str]| {
        let run = start(args).wait_for(PATIENCE);
        assert_eq!(run.code(), 0, "{}", run.stderr);
    };
    input::write(&folder.path().join("in.json"), rows, 0);
    run(&["publish", "in.json", "--create-topic", "--delete-missing"]);
    let consume = ["consume", WORLD, "--sink", "copy.gpkg", "--group", NAME];
    run(&[&consume[..], &["-e"]].concat());
    let mut consumer = start(&consume);

    let runtime = Runtime::new().unwrap();
    let _entered = runtime.enter();
    let data = Connection::kafka(kafka.bootstrap(), NAME, url);
    let data = data.object_store(Arc::new(SeaweedFs::store_at(&endpoint, NAME)));
    let (job, feed) = data.feed();
    let publisher = runtime.spawn(job.writer("files").into_future());
    let mut probes = DelayProbes::new(&runtime, feed, &folder.path().join("copy.gpkg"));
    // The consumer joins its group meanwhile.
    probes.run(RUN / 6, |_| true);
    let quiet = probes.run(RUN, |_| true);
    let before = probes.compared_snapshot();
    run(&["snapshot"]);
    let compared = probes.run(RUN, |probes| probes.compared_snapshot() != before);
    drop(probes);
    _ = runtime.block_on(publisher).unwrap().unwrap();
    consumer.signal("INT");
    consumer.wait();

    add(
        format!("longest pause of a live copy with {rows} rows after a snapshot, s"),
        compared.longest_pause,
    );
    add("the same without a snapshot, s", quiet.longest_pause);
    add(
        "delay of 99 % of the small events without a snapshot, ms",
        quiet.p99 * 1e3,
    );
    add(
        "the same after a snapshot, × that run",
        compared.p99 / quiet.p99,
    );
}

/// A point that the copy does not have yet.
struct SentProbe {
    id: String,
    due: Instant,
}

/// Result of a run, in seconds.
struct ProbeDelays {
    /// Longest time in which no event has arrived in the copy.
    longest_pause: f64,
    p99: f64,
}

/// Sends new points at a steady rate, and watches them arrive in the copy.
struct DelayProbes<'a> {
    runtime: &'a Runtime,
    feed: FeedSender,
    copy: rusqlite::Connection,
    sent: u64,
}

impl<'a> DelayProbes<'a> {
    fn new(runtime: &'a Runtime, feed: FeedSender, file: &Path) -> Self {
        Self {
            runtime,
            feed,
            copy: rusqlite::Connection::open(file).unwrap(),
            sent: 0,
        }
    }

    /// Sends for at least `length`, and until `is_done`.
    fn run(&mut self, length: Duration, is_done: impl Fn(&Self) -> bool) -> ProbeDelays {
        let started = Instant::now();
        let mut waiting = Vec::new();
        let mut delays = Vec::new();
        let mut next = Some(started);
        let mut last_arrival = started;
        let mut longest_pause = Duration::ZERO;
        while next.is_some() || !waiting.is_empty() {
            assert!(started.elapsed() < PATIENCE, "the run does not end");
            if let Some(due) = next.filter(|due| *due <= Instant::now()) {
                let id = self.send();
                waiting.push(SentProbe { id, due });
                let goes_on = started.elapsed() < length || !is_done(self);
                next = goes_on.then_some(due + INTERVAL);
            }
            waiting.retain(|probe| {
                let has_arrived = self.has_row(&probe.id);
                if has_arrived {
                    delays.push(probe.due.elapsed());
                    longest_pause = longest_pause.max(last_arrival.elapsed());
                    last_arrival = Instant::now();
                }
                !has_arrived
            });
            std::thread::sleep(Duration::from_millis(1));
        }
        delays.sort();
        ProbeDelays {
            longest_pause: longest_pause.as_secs_f64(),
            p99: delays[delays.len() * 99 / 100].as_secs_f64(),
        }
    }

    fn send(&mut self) -> String {
        self.sent += 1;
        let id = format!("probe-{}", self.sent);
        let feature = NewFeature::new(&id, &Point::new(5.0, 45.0), ()).unwrap();
        drop(self.runtime.block_on(self.feed.send(feature)).unwrap());
        id
    }

    fn has_row(&self, id: &str) -> bool {
        let query = "SELECT 1 FROM features WHERE feature_id = ?1";
        let mut query = self.copy.prepare_cached(query).unwrap();
        query.exists([id]).unwrap()
    }

    /// Returns the snapshot with which the copy was last compared.
    fn compared_snapshot(&self) -> String {
        let query = "SELECT substr(basis, instr(basis, '{')) ->> '$.compared.snapshot' FROM geoclaim_copies";
        self.copy.query_row(query, [], |row| row.get(0)).unwrap()
    }
}
