//! Runs the example `service` and its guide on Kafka, S3 and PostGIS. `tests/long/service-from-git` runs
//! these tests with a program that was built outside the checkout.

use std::{
    collections::BTreeSet, fs, ops::ControlFlow, os::unix::fs::symlink, path::PathBuf,
    process::Command,
};

use geoclaim::{
    Connection,
    envelope::{Content, Envelope},
};
use geoclaim_tests::{
    binary::{self, RunningProcess},
    components::{Postgres, ports, require},
    proxy::{Proxy, ProxyMode},
};
use parking_lot::Mutex;

use crate::support::{Components, manual_page};

fn program() -> PathBuf {
    std::env::var_os("TEST_SERVICE")
        .map_or_else(|| binary::example("service").into(), PathBuf::from)
}

/// A new bucket and a new database, and the name of a topic that the feed creates.
struct Deployment {
    real: Components,
    postgres: &'static Postgres,
    database: String,
    topic: &'static str,
    env: Vec<(String, String)>,
}

impl Deployment {
    fn new(topic: &'static str) -> Option<Self> {
        let (real, postgres) = (Components::get()?, require("postgres", Postgres::shared())?);
        let (database, mut env) = (postgres.create_database().unwrap(), real.store.env());
        real.store.create_bucket(topic).unwrap();
        env.extend([
            ("GEOCLAIM_BROKERS".into(), real.kafka.bootstrap().into()),
            ("GEOCLAIM_TOPIC".into(), topic.into()),
            ("GEOCLAIM_STORE".into(), format!("s3://{topic}/zones")),
            ("POSTGIS".into(), postgres.url(&database)),
        ]);
        Some(Self {
            real,
            postgres,
            database,
            topic,
            env,
        })
    }

    /// Returns the ids in the table of a shard; nothing while it cannot be read.
    fn zones(&self, shard: &str) -> String {
        self.query(&format!(
            "SELECT string_agg(feature_id, ' ' ORDER BY feature_id) FROM {shard}"
        ))
    }

    fn query(&self, sql: &str) -> String {
        let found = self.postgres.query(&self.database, sql);
        found.unwrap_or_default().trim().to_owned()
    }

    /// Returns a proxy before the store, and the variables with which a process uses it.
    fn behind_proxy(&self) -> (Proxy, Vec<(String, String)>) {
        let endpoint = self.real.store.endpoint();
        let proxy = Proxy::before(endpoint.rsplit(':').next().unwrap().parse().unwrap()).unwrap();
        let mut env = self.env.clone();
        env.push((
            "AWS_ENDPOINT".into(),
            format!("http://127.0.0.1:{}", proxy.port()),
        ));
        (proxy, env)
    }

    /// Starts a process with one shard, behind a proxy that notes its requests to the store.
    fn shard<const NUMBER: usize>(&self, argument: &str) -> RunningProcess {
        let (proxy, env) = self.behind_proxy();
        proxy.set(ProxyMode::Refuse(|line| {
            REQUESTS[NUMBER].lock().push_str(line);
            None
        }));
        let shard =
            binary::start_program(&program(), &["run", "127.0.0.1:0", argument], &env, None);
        shard.wait_until("its address", || shard.stdout().contains('\n'));
        shard
    }
}

/// The first lines of the requests of each shard.
static REQUESTS: [Mutex<String>; 3] = [const { Mutex::new(String::new()) }; 3];

/// Gets a path, or puts a text there. Returns the answer, with its status at the end.
fn ask(shard: &RunningProcess, path: &str, text: Option<&str>) -> String {
    let url = shard.stdout().trim().replace("listening on ", "http://") + path;
    let mut curl = Command::new("curl");
    curl.args([
        "-s",
        "--noproxy",
        "*",
        "-m",
        "120",
        "-w",
        "%{http_code}",
        &url,
    ]);
    curl.args(text.iter().flat_map(|it| ["-X", "PUT", "-d", it]));
    String::from_utf8(curl.output().unwrap().stdout).unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn shards_end_right_after_a_kill_and_a_moved_border_and_fetch_only_their_bodies() {
    let Some(site) = Deployment::new("service-shards") else {
        return;
    };
    let mut feed = binary::start_program(&program(), &["feed"], &site.env, None);
    // The box of `apart` includes the middle, but its parts do not.
    feed.write(b"alps 400 5,45\nborder 400 12,45\ncentre 400 17,45\ndry 400 25,45\napart 800 2,42 28,48\nfar 400 60,45\n");
    feed.wait_until("the first zones", || {
        feed.stdout().contains("far is durable")
    });
    let west = site.shard::<0>("west=0,40,10,50");
    let middle = site.shard::<1>("middle=10,40,20,50");
    let mut east = site.shard::<2>("east=20,40,30,50");
    west.wait_until("its zones", || site.zones("west") == "alps apart");
    middle.wait_until("its zones", || site.zones("middle") == "border centre");
    east.wait_until("its zones", || site.zones("east") == "apart dry");

    // The shard dies when it has asked for the largest body.
    let gets = || REQUESTS[2].lock().matches("/geom/").count();
    let before = gets();
    feed.write(b"giant 30000 23,44 26,44\n");
    east.wait_until("a request for the body", || gets() > before);
    east.signal("KILL");
    assert_eq!(east.wait().code(), -1);
    feed.write(b"dry\nborder 2000 12,46\nline 400 14,45\nsmall 1 13,42\nalps 400 24,48\n");
    assert!(ask(&west, "/shards/west", Some("0,40,14")).ends_with("400"));
    assert!(ask(&west, "/shards/west", Some("0,40,14,50")).ends_with("202"));
    assert!(ask(&middle, "/shards/middle", Some("14,40,20,50")).ends_with("202"));
    let east = site.shard::<2>("east");
    middle.wait_until("its new zones", || site.zones("middle") == "centre line");
    feed.write(b"later 500 11,42\n");
    feed.close_input();
    let fed = feed.wait();
    assert_eq!((fed.code(), fed.stdout.lines().count()), (0, 13), "{fed:?}");

    let topic = Connection::kafka(site.real.kafka.bootstrap(), site.topic, "");
    let (mut records, mut bodies) = (
        topic
            .place()
            .read(site.topic, |_| ControlFlow::Continue(true)),
        Vec::new(),
    );
    while let Some(record) = records.recv().await {
        let envelope = Envelope::decode(&record.unwrap().value.unwrap()).unwrap();
        if let Content::Claim(claim) = envelope.content {
            // Its western edge tells the versions of a zone apart.
            let west = envelope.bbox.unwrap().to_array()[0].ceil();
            bodies.push((format!("{}@{west}", envelope.feature_id), claim));
        }
    }
    assert!(bodies.iter().any(|(_, claim)| claim.length > 29_000_000));
    let expected = [
        (
            west,
            "west",
            "0,40,14,50",
            "apart border later line small",
            "alps@5 apart@2 border@12 later@11 line@14",
        ),
        (
            middle,
            "middle",
            "14,40,20,50",
            "centre line",
            "border@12 centre@17 line@14",
        ),
        (
            east,
            "east",
            "20,40,30,50",
            "alps apart giant",
            "alps@24 apart@2 dry@25 giant@23",
        ),
    ];
    for ((mut shard, name, areas, zones, needed), requests) in expected.into_iter().zip(&REQUESTS) {
        let group = format!("{}-{name}", site.topic);
        shard.wait_until(zones, || site.zones(name) == zones);
        shard.wait_until("the end of the topic", || {
            let positions = topic.place().positions(site.topic, &group).unwrap()().unwrap();
            positions.values().all(|at| at.next == at.end)
        });
        shard.wait_until("health", || ask(&shard, "/health", None).ends_with("200"));
        assert!(ask(&shard, "/alive", None).ends_with("200"));
        let metrics = ask(&shard, "/metrics", None);
        assert!(metrics.contains("geoclaim_consumer_fetched_bytes_total"));
        assert!(metrics.contains("shard_stalled_seconds"));
        let url = site.postgres.url(&site.database);
        let verify = [
            "verify", "--sink", &url, "--layer", name, "--group", &group, "--aoi", areas,
        ];
        let caught_up = format!("/shards/{name}/caught-up");
        shard.wait_until("its answer", || {
            ask(&shard, &caught_up, None).ends_with("200")
        });
        let verified = binary::run(&verify, &site.env, b"");
        assert_eq!(verified.code(), 0, "{verified:?}");
        shard.signal("TERM");
        let ended = shard.wait();
        assert_eq!(ended.code(), 0, "{ended:?}");
        let requests = requests.lock();
        let fetched = bodies
            .iter()
            .filter(|(_, claim)| requests.contains(claim.key().as_ref()));
        assert_eq!(
            BTreeSet::from_iter(fetched.map(|it| &*it.0)),
            needed.split(' ').collect(),
            "{name}"
        );
    }
    // Two circles with a radius of half a degree.
    let giant = "SELECT round(ST_Area(geom)::numeric, 4) FROM east WHERE feature_id = 'giant'";
    assert_eq!(site.query(giant), "1.5708");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_feed_outlasts_an_outage_and_no_repeat_overtakes_a_later_line() {
    let Some(site) = Deployment::new("service-outage") else {
        return;
    };
    let (proxy, env) = site.behind_proxy();
    let mut feed = binary::start_program(&program(), &["feed"], &env, None);
    feed.write(b"first 1 5,45\n");
    feed.wait_until("its start", || feed.stdout().contains("first is durable"));

    // Only the first of these lines needs the bucket.
    proxy.set(ProxyMode::Unavailable);
    feed.write(b"flood 400 5,45\nflood 1 6,45\ninvalid 1 5,945\nother 1 7,45\n");
    feed.wait_until("a repeat", || {
        feed.stderr().contains("flood is sent again") && feed.stdout().contains("other is durable")
    });
    assert!(!feed.stdout().contains("flood"), "{}", feed.stdout());
    proxy.set(ProxyMode::Pass);
    feed.close_input();
    let fed = feed.wait();
    assert_eq!((fed.code(), fed.stdout.lines().count()), (1, 4), "{fed:?}");
    assert!(fed.stderr.contains("invalid has failed"), "{fed:?}");

    let topic = Connection::kafka(site.real.kafka.bootstrap(), site.topic, "");
    let mut records = topic.place().read(site.topic, |record| {
        ControlFlow::Continue(record.key.as_deref() == Some(b"flood"))
    });
    let mut western_edges = Vec::new();
    while let Some(record) = records.recv().await {
        let envelope = Envelope::decode(&record.unwrap().value.unwrap()).unwrap();
        western_edges.push(envelope.bbox.unwrap().to_array()[0].ceil());
    }
    // On a busy machine, a published event can time out too.
    western_edges.dedup();
    assert_eq!(western_edges, [5.0, 6.0]);
}

/// Kills the east, and changes its zones while it is down. It restarts with its saved areas.
const LOST_SHARD: &str = r#"
kill -9 $second
$service feed <<END
tisza
prut 700 28,47
END
$service run 127.0.0.1:8082 east & second=$!
caught_up 127.0.0.1:8082 east
geoclaim verify --sink "$POSTGIS" --layer east --group "$GEOCLAIM_TOPIC-east" --aoi 20,40,30,50
"#;

/// Adds a zone and deletes it. Then repeats the first event, and sends an older one late.
const LATE_EVENTS: &str = "\
$service alerts east 20,40,30,50
$service feed <<END
@101 siret 300 26,46
@102 siret
END
$service alerts east 20,40,30,50
$service feed <<END
@101 siret 300 26,46
@100 siret 200 26,45
END
$service alerts east 20,40,30,50
caught_up 127.0.0.1:8082 east
";

#[test]
fn the_commands_of_the_guide_to_a_service_work() {
    let Some(site) = Deployment::new("service-guide") else {
        return;
    };
    let page = manual_page("examples/service/README.md");
    let blocks = page.split("```sh\n").skip(1);
    let mut blocks = Vec::from_iter(blocks.filter_map(|it| it.split("```").next()));
    let stop = blocks.pop().unwrap();
    blocks.extend([LOST_SHARD, LATE_EVENTS, stop]);
    // The first block builds the programs and starts the servers, which the suite has done.
    assert!(blocks[0].contains("--example service") && blocks[0].contains("tests/services up"));
    let mut commands = blocks[1..].concat();
    for (written, free) in ["8081", "8082"].into_iter().zip(ports::free(2).unwrap()) {
        commands = commands.replace(&format!(":{written}"), &format!(":{free}"));
    }
    let folder = tempfile::tempdir().unwrap();
    fs::create_dir_all(folder.path().join("target/debug/examples")).unwrap();
    symlink(
        program(),
        folder.path().join("target/debug/examples/service"),
    )
    .unwrap();
    symlink(binary::path(), folder.path().join("geoclaim")).unwrap();
    let script = format!(
        "exec 2>&1; export PATH=$PWD:$PATH no_proxy=127.0.0.1; trap 'jobs -rp | xargs -r kill -9' EXIT\n{commands}"
    );
    let arguments = ["400", "bash", "-e", "-c", &script];
    let run = binary::start_program(
        "timeout".as_ref(),
        &arguments,
        &site.env,
        Some(folder.path()),
    )
    .wait();
    assert_eq!(run.code(), 0, "{}", run.stdout);
    for text in [
        r#"{"middle":"ok","west":"ok"}"#,
        r#"shard_healthy{shard="west"} 1"#,
        "danube is durable",
    ] {
        assert!(run.stdout.contains(text), "{text}: {}", run.stdout);
    }
    assert_eq!(
        Vec::from_iter(run.stdout.lines().filter(|it| it.starts_with("siret: "))),
        ["siret: upsert by model-101", "siret: deleted by model-102"]
    );
    assert_eq!(
        ["west", "middle", "east"].map(|it| site.zones(it)),
        ["inn rhine", "danube", "danube prut"]
    );
}
