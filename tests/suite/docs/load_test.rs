//! `geoclaim load` measures handlers that are already running, as its guide says.

use std::{
    collections::BTreeMap,
    fs,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use geoclaim::{Connection, Consumed, Fault, FaultKind, FeatureChange, RegionEvent};
use parking_lot::Mutex;
use serde_json::{Value, json};
use tokio::{sync::oneshot, task::JoinHandle};

use crate::support::site::{Site, wait_until};

const AREA: &str = "5,45,11,48";
const NO_FEATURES: &str = r#"{"type":"FeatureCollection","features":[]}"#;

/// Handler that keeps the version of each feature, and rejects one without the property `risk`.
struct Shard {
    versions: Arc<Mutex<BTreeMap<String, Value>>>,
    is_table_away: Arc<AtomicBool>,
    stop: oneshot::Sender<()>,
    job: JoinHandle<Result<Consumed, Fault>>,
}

impl Shard {
    async fn start(connection: &Connection, group: &str) -> Self {
        Self::start_slow(connection, group, Duration::ZERO).await
    }

    /// Starts a shard whose calls take at least this time.
    async fn start_slow(connection: &Connection, group: &str, call_time: Duration) -> Self {
        let versions = Arc::new(Mutex::new(BTreeMap::new()));
        let is_table_away = Arc::new(AtomicBool::new(false));
        let table = Arc::clone(&versions);
        let is_away = Arc::clone(&is_table_away);
        let handler = async move |event: RegionEvent| {
            tokio::time::sleep(call_time).await;
            if is_away.load(Ordering::Relaxed) {
                return Err(Fault::unavailable("the table is away"));
            }
            if event.feature.change != FeatureChange::Upsert {
                table.lock().remove(&event.feature.id);
                return Ok(());
            }
            let properties: Value = event.feature.properties_as()?;
            if properties["risk"] != 3 {
                return Err(Fault::new(FaultKind::Rejected, "a zone needs its risk"));
            }
            let version = properties["version"].clone();
            table.lock().insert(event.feature.id, version);
            Ok(())
        };

        let job = connection.consume_with(handler).group(group);
        let job = job.areas(AREA.parse().unwrap()).open().await.unwrap();
        let status = job.status();
        let (stop, stopped) = oneshot::channel();
        let job = tokio::spawn(job.run_until(async move { _ = stopped.await }));
        wait_until("the shard has joined", || status.has_joined());
        Self {
            versions,
            is_table_away,
            stop,
            job,
        }
    }

    /// Stops the job, and returns the number of records that it has consumed.
    async fn stop(self) -> u64 {
        self.stop.send(()).unwrap();
        self.job.await.unwrap().unwrap().report.consumed
    }
}

/// Returns the command of a short load test of one group.
fn load(site: &Site, group: &str) -> String {
    let topic = site.data.topic_name();
    format!(
        "load --consumers 0 --topic {topic} --group {group} --aoi={AREA} --duration 1s --rate 60 --large 0"
    )
}

/// Runs such a test with further options, and returns its report.
#[track_caller]
fn report(site: &Site, code: i32, group: &str, options: &str) -> Value {
    let line = format!("{} --report json {options}", load(site, group));
    site.run(code, &line, "").report()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_shard_that_keeps_up_reads_what_the_guide_reports_and_equals_the_export() {
    use super::manual::{blocks, page, run};

    let Some(site) = Site::kafka("geoclaim-load-shard") else {
        return;
    };
    let guide = page("docs/guides/load-test.md")
        .replace("--aoi alps.wkt", &format!("--aoi={AREA}"))
        .replace("--duration 30s", "--duration 3s");
    let commands = blocks(&guide, "sh");
    run(&commands[..1], &site.env);
    // The second block starts the shard of the manual, whose table lacks the versions.
    let shard = Shard::start(&site.data, "alps-load").await;

    let mut commands = commands[2..].to_vec();
    commands.push(format!(
        "cp expected.geojsonl lag.svg {}",
        site.directory.display()
    ));
    let printed = run(&commands, &site.env);

    let exported = fs::read_to_string(site.path("expected.geojsonl")).unwrap();
    let mut expected = BTreeMap::new();
    for line in exported.lines() {
        let feature: Value = serde_json::from_str(line).unwrap();
        let id = feature["id"].as_str().unwrap().to_owned();
        expected.insert(id, feature["properties"]["version"].clone());
    }
    assert!(expected.len() > 100, "{printed}");
    assert_eq!(*shard.versions.lock(), expected);

    let rows = printed
        .lines()
        .filter_map(|line| line.strip_prefix("  read"));
    let read = rows.map(|row| row.split_whitespace().next().unwrap());
    let read: u64 = read.map(|count| count.parse::<u64>().unwrap()).sum();
    assert_eq!(read, shard.stop().await, "{printed}");
    let plot = fs::read_to_string(site.path("lag.svg")).unwrap();
    assert!(plot.contains(">alps-load<"), "{plot}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_shard_that_rejects_features_catches_up_but_is_incomplete() {
    for site in Site::local_and_kafka("load-rejected") {
        site.run(0, "publish - --create-topic", NO_FEATURES);
        let shard = Shard::start(&site.data, "load-rejected").await;

        let report = report(&site, 1, "load-rejected", "");

        let group = &report["groups"][0];
        assert_eq!(group["incomplete"], true, "{report}");
        assert!(group["catch_up_seconds"].is_number(), "{report}");
        assert_eq!(group["read"], shard.stop().await, "{report}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_slow_shard_has_the_rate_of_its_calls() {
    for site in Site::local_and_kafka("load-slow") {
        site.run(0, "publish - --create-topic", NO_FEATURES);
        let shard = Shard::start_slow(&site.data, "load-slow", Duration::from_millis(80)).await;

        let options = r#"--inside 100 --wrapped 0 --properties {"risk":3}"#;
        let report = report(&site, 0, "load-slow", options);

        let group = &report["groups"][0];
        let rate = group["records_per_second"].as_f64().unwrap();
        assert!(rate > 0.0 && rate < 15.0, "{report}");
        assert_eq!(group["read"], shard.stop().await, "{report}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_shard_that_falls_behind_fails_the_test_without_being_incomplete() {
    let site = Site::local();
    site.run(0, "publish - --create-topic", NO_FEATURES);
    let shard = Shard::start(&site.data, "slow").await;
    shard.is_table_away.store(true, Ordering::Relaxed);

    let options = r#"--patience 1s --inside 100 --wrapped 0 --properties {"risk":3}"#;
    let report = report(&site, 1, "slow", options);

    let group = &report["groups"][0];
    assert_eq!(group["catch_up_seconds"], Value::Null, "{report}");
    assert_ne!(group["incomplete"], true, "{report}");
    assert_eq!(group["read"], 0, "{report}");
    assert!(group["largest_lag"].as_u64() >= report["acknowledged"].as_u64());
    shard.is_table_away.store(false, Ordering::Relaxed);
    shard.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_shard_on_a_plain_topic_cannot_say_whether_it_is_incomplete() {
    let Some(site) = Site::kafka("load-plain") else {
        return;
    };
    fs::create_dir(site.path("bodies")).unwrap();
    let place = site.data.place();
    place.writer("load-plain", Some(1)).await.unwrap();
    let shard = Shard::start(&site.data, "load-plain").await;

    let report = report(&site, 0, "load-plain", r#"--properties {"risk":3}"#);

    assert_eq!(report["groups"][0]["incomplete"], Value::Null, "{report}");
    assert_eq!(report["groups"][0]["read"], shard.stop().await, "{report}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_shard_behind_a_router_catches_up_only_while_the_router_runs() {
    let Some(site) = Site::kafka("load-routed") else {
        return;
    };
    site.run(0, "publish - --create-topic", NO_FEATURES);
    let ring = [[0, 40], [20, 40], [20, 55], [0, 55], [0, 40]];
    let geometry = json!({"type": "Polygon", "coordinates": [ring]});
    let area = json!({"type": "Feature", "id": "alps", "properties": {}, "geometry": geometry});
    fs::write(site.path("areas.geojson"), area.to_string()).unwrap();
    let route = "consume --aoi areas.geojson --sink kafka:load-routed.{area} --group load-router";
    site.run(0, &format!("{route} --until-end"), "");
    let region = site.data.clone().topic("load-routed.alps");
    let shard = Shard::start(&region, "load-region").await;
    let risk = r#"--properties {"risk":3}"#;

    let mut router = site.start(route);
    let routed = report(&site, 0, "load-region", risk);
    router.signal("TERM");
    router.wait();
    let unrouted = report(&site, 1, "load-region", &format!("{risk} --patience 1s"));

    assert_eq!(routed["groups"][0]["router"], "load-router", "{routed}");
    assert_eq!(routed["groups"][1]["group"], "load-router", "{routed}");
    assert!(routed["groups"][0]["read"].as_u64() > Some(10), "{routed}");
    assert_eq!(routed["groups"][0]["read"], shard.stop().await, "{routed}");
    assert_eq!(unrouted["groups"][0]["largest_lag"], 0, "{unrouted}");
    assert_eq!(unrouted["groups"][0]["catch_up_seconds"], Value::Null);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_test_that_cannot_work_is_refused_before_its_first_event() {
    for site in Site::local_and_kafka("load-refused") {
        let assert_refused = |options: &str, cause: &str| {
            let line = format!("{} {options}", load(&site, "absent"));
            let printed = site.run(2, &line, "").stderr;
            assert!(printed.contains(cause), "{printed}");
        };

        assert_refused("", "does not exist");
        site.run(0, "publish - --create-topic", NO_FEATURES);
        assert_refused("", "cannot test group absent");
        assert_refused("--check", "--check needs a GeoPackage or PostGIS sink");
        assert_refused("--sink c.gpkg --group other", "ledger of several groups");
        assert_refused("--properties [3]", "cannot read the properties");
        assert_refused(r#"--properties {"version":3}"#, "the load test sets it");

        assert_eq!(site.records(), 0);
    }
}

#[test]
fn a_sink_that_records_no_event_has_no_latency() {
    let site = Site::local();

    let line = format!("{} --sink unused.gpkg --patience 1s", load(&site, "absent"));
    let printed = site.run(1, &line, "").stderr;

    assert!(printed.contains("applied       0 of"), "{printed}");
    assert!(!printed.contains("median"), "{printed}");
}
