//! Tests of the metrics, the health probes, and the deployment files that use them.

use std::{
    collections::BTreeSet,
    fs,
    io::{Read as _, Write as _},
    net::TcpStream,
    thread,
    time::{Duration, Instant},
};

use geoclaim_common::telemetry::metrics::METRICS;
use geoclaim_tests::{
    binary,
    components::{ports, workspace},
    sample::{lines, point},
};

use crate::support::Components;

/// Requests a path of the program's endpoint. Returns the body, or `None` unless the status is 200.
pub fn get(port: &str, path: &str) -> Option<String> {
    get_as(port, path, "localhost")
}

/// Requests a path under a host name, as a browser does.
fn get_as(port: &str, path: &str, host: &str) -> Option<String> {
    let mut stream = TcpStream::connect(format!("127.0.0.1:{port}")).ok()?;
    let request = format!("GET {path} HTTP/1.1\r\nHost: {host}\r\nConnection: close\r\n\r\n");
    stream.write_all(request.as_bytes()).ok()?;
    let mut answer = String::new();
    stream.read_to_string(&mut answer).ok()?;
    let (head, body) = answer.split_once("\r\n\r\n")?;
    head.starts_with("HTTP/1.1 200").then(|| body.to_owned())
}

/// Returns the names of geoclaim's metrics in a text. A histogram counts under its own name.
pub fn metrics_in(text: &str) -> BTreeSet<String> {
    let is_name = |letter: char| letter.is_ascii_alphanumeric() || letter == '_';
    let words = text.split(|letter| !is_name(letter));
    let names = words.filter(|word| word.starts_with("geoclaim_") && word.len() > 12);
    let plain = |name: &str| {
        let parts = ["_bucket", "_sum", "_count"];
        parts
            .iter()
            .find_map(|part| name.strip_suffix(part))
            .unwrap_or(name)
            .to_owned()
    };
    names.map(plain).collect()
}

fn known() -> BTreeSet<String> {
    METRICS
        .iter()
        .map(|metric| metric.name.to_owned())
        .collect()
}

fn file(path: &str) -> String {
    fs::read_to_string(workspace().join(path)).unwrap()
}

#[test]
fn dashboard_and_alerts_use_only_metrics_that_exist_and_the_documentation_has_all() {
    for path in [
        "deploy/grafana/geoclaim.json",
        "deploy/prometheus/alerts.yml",
    ] {
        let used = metrics_in(&file(path));
        assert!(
            used.len() > 5 && used.is_subset(&known()),
            "{path}: {:?}",
            used.difference(&known())
        );
    }
    let reference = file("docs/reference/metrics.md");
    let missing: Vec<_> = known()
        .into_iter()
        .filter(|name| !reference.contains(&format!("`{name}`")))
        .collect();
    assert!(
        missing.is_empty(),
        "docs/reference/metrics.md lacks {missing:?}"
    );
    let documentation = file("docs/guides/monitoring.md");
    let rules = file("deploy/prometheus/alerts.yml");
    let alerts: Vec<&str> = rules
        .lines()
        .filter_map(|line| line.trim().strip_prefix("- alert: "))
        .collect();
    assert_eq!(alerts.len(), 14);
    for alert in alerts {
        assert!(
            documentation.contains(&format!("#### {alert}\n")),
            "docs/guides/monitoring.md does not explain {alert}"
        );
        let anchor = format!(
            "runbook_url: docs/guides/monitoring.md#{}\n",
            alert.to_lowercase()
        );
        assert!(rules.contains(&anchor), "{anchor}");
    }
}

#[test]
fn the_list_of_faults_names_tests_that_exist() {
    let list = file("tests/faults.md");
    let rows: Vec<&str> = list.lines().filter(|line| line.ends_with("` |")).collect();
    assert_eq!(rows.len(), 39);
    for row in rows {
        let named = row.trim_end_matches("` |").rsplit('`').next().unwrap();
        let (module, test) = named.rsplit_once("::").unwrap();
        let module = module.replace("::", "/");
        let paths = ["suite", "oracles"].map(|program| format!("tests/{program}/{module}"));
        let files = paths
            .iter()
            .flat_map(|path| [format!("{path}.rs"), format!("{path}/mod.rs")])
            .chain([format!("tests/cases/{module}.py")]);
        // A row names one test, or ends with `::` for all tests of a module.
        let is_there = files
            .filter(|path| workspace().join(path).exists())
            .any(|path| test.is_empty() || file(&path).contains(&format!("fn {test}(")));
        assert!(is_there, "{row}");
    }
}

#[test]
fn settings_files_are_checked_as_a_whole() {
    let run = |args: &[&str]| binary::run_in(args, &[], b"", Some(workspace()));
    let deployed = run(&["config", "check", "deploy/kubernetes/geoclaim.toml"]);
    assert_eq!(deployed.code(), 0, "{}", deployed.stderr);
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("geoclaim.toml");
    fs::write(
        &path,
        "topc = \"a\"\n[consume]\nconcurrency = \"many\"\nsink = 5\n",
    )
    .unwrap();
    let wrong = run(&["config", "check", path.to_str().unwrap()]);
    assert_eq!(wrong.code(), 2);
    for mistake in [
        "topc: unknown setting; did you mean topic?",
        "consume.concurrency: invalid value 'many'",
    ] {
        assert!(wrong.stderr.contains(mistake), "{}", wrong.stderr);
    }
    // Another command also refuses a file with mistakes, and an option takes precedence over a
    // correct one.
    let extent = |file: &str, more: &[&str]| {
        fs::write(&path, file).unwrap();
        let feature =
            r#"{"type":"Feature","id":"a","properties":{"name":"b","code":"c"},"geometry":null}"#;
        let args = [&["extent", "-"], more].concat();
        binary::run_in(&args, &[], feature.as_bytes(), Some(folder.path()))
    };
    let wrong = extent("x = 1", &[]);
    assert!(
        wrong.code() == 2 && wrong.stderr.contains("x: unknown setting"),
        "{}",
        wrong.stderr
    );
    let id = |more: &[&str]| {
        extent("[extent]\nid-property = \"name\"", more).lines()[0]["feature_id"].clone()
    };
    assert_eq!([id(&[]), id(&["--id-property", "code"])], ["b", "c"]);
}

#[test]
fn a_running_consumer_exports_metrics_and_says_when_it_is_ready() {
    let Some(real) = Components::get() else {
        return;
    };
    let place = real.place("metrics", 2);
    let features: Vec<String> = (0..30)
        .map(|n| point(&n.to_string(), f64::from(n), 1.0))
        .collect();
    let published = binary::run(&["publish", "-"], &place.env, lines(&features).as_bytes());
    assert_eq!(published.code(), 0, "{}", published.stderr);
    let port = ports::free(1).unwrap()[0].to_string();
    let folder = tempfile::tempdir().unwrap();
    let args = [
        "consume",
        "--aoi=0,0,9.5,3",
        "--sink",
        "x.gpkg",
        "--metrics",
        &port,
        "--status",
        "1",
        "-v",
    ];
    let mut consumer = binary::start(&args, &place.env, Some(folder.path()));
    let started = Instant::now();
    let scraped = loop {
        let scraped = get(&port, "/metrics").unwrap_or_default();
        let has_lag = scraped.contains("geoclaim_consumer_lag_records{");
        if has_lag && scraped.contains("geoclaim_consumer_events_total{outcome=\"applied\"} 10") {
            break scraped;
        }
        assert!(
            started.elapsed() < Duration::from_secs(60),
            "{scraped}\n{}",
            consumer.stderr()
        );
        thread::sleep(Duration::from_millis(100));
    };
    assert_eq!(
        get_as(&port, "/metrics", "example.org"),
        None,
        "another site must not read the metrics through its own host name"
    );
    assert_eq!(get(&port, "/readyz").as_deref(), Some("ok\n"));
    assert_eq!(get(&port, "/healthz").as_deref(), Some("ok\n"));
    assert!(
        scraped.contains("geoclaim_consumer_events_total{outcome=\"discarded\"} 20"),
        "{scraped}"
    );
    assert!(
        scraped.contains("geoclaim_consumer_events_total{outcome=\"dead_lettered\"} 0"),
        "{scraped}"
    );
    assert!(
        metrics_in(&scraped).is_subset(&known()),
        "{:?}",
        metrics_in(&scraped).difference(&known())
    );

    let taken = binary::run(
        &["consume", "--aoi=0,0,1,1", "--metrics", &port],
        &place.env,
        b"",
    );
    assert!(
        taken.code() == 2 && taken.stderr.contains("choose another port"),
        "{}",
        taken.stderr
    );
    consumer.signal("TERM");
    let run = consumer.wait();
    assert_eq!(run.code(), 0, "{}", run.stderr);
    assert!(
        run.stderr.contains("outcome=\"applied\" feature_id=\"3\""),
        "{}",
        run.stderr
    );
    assert!(
        run.stderr.contains("10 applied, 20 outside your areas"),
        "{}",
        run.stderr
    );
}

#[test]
fn an_event_that_was_published_twice_differs_from_a_redelivery() {
    let Some(real) = Components::get() else {
        return;
    };
    let place = real.place("twice", 1);
    let folder = tempfile::tempdir().unwrap();
    let run = |args: &[&str], input: &str| {
        binary::run_in(args, &place.env, input.as_bytes(), Some(folder.path()))
    };
    let publish = ["publish", "-", "--run", "r", "--report", "json"];
    run(&publish, &point("a", 1.0, 1.0));
    run(&["consume", "--aoi=0,0,3,3", "-e", "--sink", "x.gpkg"], "");
    let inspect = |more: &[&str]| {
        run(
            &[&["inspect", "--sink", "x.gpkg", "--report", "json"], more].concat(),
            "",
        )
        .report()
    };
    let of_feature = inspect(&["--feature", "a"]);
    let entry = &of_feature["ledger"][0];
    assert_eq!(
        (&of_feature["envelopes"], &entry["outcome"]),
        (&1.into(), &"applied".into())
    );
    let event = entry["event_id"].as_str().unwrap();
    run(&publish, &point("a", 1.0, 1.0));
    let of_event = inspect(&["--event", event]);
    assert_eq!(
        (
            &of_event["envelopes"],
            of_event["ledger"].as_array().unwrap().len()
        ),
        (&2.into(), 1)
    );
    let told = run(&["inspect", "--event", event], "");
    assert!(
        told.stderr.contains("published more than once"),
        "{}",
        told.stderr
    );
}
