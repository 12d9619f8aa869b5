//! Tests that the program still has the report members, columns, routes and metrics of the release.

use std::{
    collections::BTreeSet,
    io::{BufRead as _, BufReader, Write as _},
    net::TcpStream,
    thread,
    time::{Duration, Instant},
};

use geoclaim_common::telemetry::metrics::METRICS;
use geoclaim_tests::{
    binary::RunningProcess,
    components::{Kafka, Postgres, require},
};
use serde_json::Value;

use super::{
    fixture::{AREA, Folder, LATEST_RELEASE, assert_none_lost, recorded},
    rows,
};

/// Time after which a server counts as stuck.
const PATIENCE: Duration = Duration::from_secs(120);

/// Returns the lines of a list that begin with `prefix`, and are not among those `found`.
fn lost(list: &str, prefix: &str, found: &[String]) -> Vec<String> {
    let mut lines = recorded(LATEST_RELEASE, list);
    lines.retain(|line| line.starts_with(prefix));
    assert!(!lines.is_empty(), "{list} has no line with {prefix}");
    lines.retain(|line| !found.contains(line));
    lines
}

/// Adds the path of each member, with and without its type.
fn add_members(value: &Value, path: &str, members: &mut BTreeSet<String>) {
    let kind = match value {
        Value::Null => "null",
        Value::Bool(_) => "boolean",
        Value::Number(_) => "number",
        Value::String(_) => "string",
        Value::Array(items) => {
            for item in items {
                add_members(item, &format!("{path}[]"), members);
            }
            "array"
        }
        Value::Object(object) => {
            for (name, member) in object {
                add_members(member, &format!("{path}.{name}"), members);
            }
            "object"
        }
    };
    members.extend([path.to_owned(), format!("{path} {kind}")]);
}

/// Runs the recorded commands of a place in their order, and checks the members that they print.
fn check_reports(folder: &Folder, place: &str, topic: &str) {
    let lines = recorded(LATEST_RELEASE, "reports.txt");
    let reports = lines.chunk_by(|_, next| next.starts_with(' '));
    let reports: Vec<_> = reports
        .filter_map(|lines| Some((lines[0].strip_prefix(place)?, &lines[1..])))
        .collect();
    assert!(!reports.is_empty());
    let mut lost = Vec::new();
    for (command, expected) in reports {
        let run = folder.run(&command.replace("TOPIC", topic));
        let mut members = BTreeSet::new();
        for line in run.stdout.lines().filter(|line| line.starts_with('{')) {
            add_members(&serde_json::from_str(line).unwrap(), "", &mut members);
        }
        assert!(!members.is_empty(), "{command}: {}", run.stderr);
        let missing = expected.iter().filter(|one| !members.contains(one.trim()));
        lost.extend(missing.map(|member| format!("{command}:{member}")));
    }
    assert_none_lost(&lost);
}

#[test]
fn reports_without_kafka_have_all_members() {
    check_reports(&Folder::new(), "local ", "");
}

#[test]
fn reports_with_kafka_have_all_members() {
    let Some(kafka) = require("kafka", Kafka::shared()) else {
        return;
    };
    let topic = format!("reports-{LATEST_RELEASE}");
    check_reports(&Folder::new().with_kafka(kafka, &topic), "kafka ", &topic);
}

fn with_first_state() -> Folder {
    let mut folder = Folder::new();
    folder.set("GEOCLAIM_LOCAL", "data");
    folder.publish("first", "");
    folder
}

#[test]
fn a_new_geopackage_has_all_columns() {
    let folder = with_first_state();
    folder.consume("--sink gpkg:new.gpkg");
    let select = "SELECT 'gpkg ' || t.name || ' ' || c.name || ' ' || c.type
        FROM sqlite_master t, pragma_table_info(t.name) c";
    let found = rows::query(&folder.join("new.gpkg"), select);
    assert_none_lost(&lost("columns.txt", "gpkg ", &found));
}

#[test]
fn new_postgis_tables_have_all_columns() {
    let Some(postgres) = require("postgres", Postgres::shared()) else {
        return;
    };
    let database = postgres.create_database().unwrap();
    with_first_state().consume(&format!("--sink {}", postgres.url(&database)));
    let select = "SELECT concat_ws(' ', 'postgis', attrelid::regclass, attname,
        format_type(atttypid, atttypmod)) FROM pg_attribute";
    let found = postgres.query(&database, select).unwrap();
    let found: Vec<String> = found.lines().map(str::to_owned).collect();
    assert_none_lost(&lost("columns.txt", "postgis ", &found));
}

/// Repeats `look` until it finds nothing missing, because a server needs time to start.
#[track_caller]
fn assert_none_lost_for_long(look: impl Fn() -> Vec<String>) {
    let started = Instant::now();
    let mut lost = look();
    while !lost.is_empty() && started.elapsed() < PATIENCE {
        thread::sleep(Duration::from_millis(200));
        lost = look();
    }
    assert_none_lost(&lost);
}

/// Waits until a server prints its address, and returns that.
fn address_of(server: &RunningProcess) -> String {
    let started = Instant::now();
    loop {
        let printed = server.stderr();
        let url = printed.split_once("http://");
        if let Some((address, _)) = url.and_then(|(_, url)| url.split_once('/')) {
            return address.to_owned();
        }
        assert!(started.elapsed() < PATIENCE, "{printed}");
        thread::sleep(Duration::from_millis(50));
    }
}

/// Requests a path. Returns the status with the content type, and the lines of the body.
fn get(address: &str, path: &str) -> (String, impl Iterator<Item = String> + use<>) {
    let mut stream = TcpStream::connect(address).unwrap();
    stream.set_read_timeout(Some(PATIENCE)).unwrap();
    let request = format!("GET {path} HTTP/1.0\r\nHost: {address}\r\n\r\n");
    stream.write_all(request.as_bytes()).unwrap();
    let mut lines = BufReader::new(stream).lines().map(Result::unwrap);
    let head: Vec<String> = lines.by_ref().take_while(|line| !line.is_empty()).collect();
    let status = head[0].split(' ').nth(1).unwrap();
    let mut headers = head.iter();
    let kind = headers.find_map(|line| line.strip_prefix("content-type: "));
    (format!("{status} {}", kind.unwrap_or_default()), lines)
}

#[test]
fn all_routes_answer() {
    let folder = with_first_state();
    let consume = format!("{AREA} --sink gpkg:new.gpkg --metrics");
    for (command, options) in [("watch", "--listen"), ("consume", &consume)] {
        let server = folder.start(&format!("{command} {options} 127.0.0.1:0"));
        let address = address_of(&server);
        let answer = |line: &String| {
            let path = line.strip_prefix(command)?.split(' ').nth(1)?;
            Some(format!("{command} {path} {}", get(&address, path).0))
        };
        assert_none_lost_for_long(|| {
            let routes = recorded(LATEST_RELEASE, "routes.txt");
            let found: Vec<String> = routes.iter().filter_map(answer).collect();
            lost("routes.txt", command, &found)
        });
    }
}

/// Returns the name and the type of a metric, or the name and the labels of a sample.
fn without_values(line: &str) -> String {
    match line.strip_prefix("# TYPE ") {
        Some(name_and_type) => name_and_type.to_owned(),
        None => {
            let (series, _) = line.rsplit_once(' ').unwrap_or_default();
            let names: String = series.split('"').step_by(2).collect();
            names.replace('=', "")
        }
    }
}

#[test]
fn a_consumer_serves_all_metrics() {
    let Some(kafka) = require("kafka", Kafka::shared()) else {
        return;
    };
    let folder = Folder::new().with_kafka(kafka, &format!("metrics-{LATEST_RELEASE}"));
    folder.publish("first", "--create-topic --partitions 1");
    let server = folder.start(&format!(
        "consume {AREA} --sink gpkg:new.gpkg --metrics 127.0.0.1:0"
    ));
    let address = address_of(&server);
    assert_none_lost_for_long(|| {
        let (_, lines) = get(&address, "/metrics");
        let found: Vec<String> = lines.map(|line| without_values(&line)).collect();
        lost("metrics.txt", "", &found)
    });
}

/// A consumer serves a metric only after its first value, and the program serves none of a
/// publisher.
#[test]
fn the_library_declares_all_metrics() {
    let declared = METRICS.iter().map(|metric| {
        let labels = metric.labels.join(" ");
        let line = format!("{:?} {} {labels}", metric.kind, metric.name);
        line.trim_end().to_owned()
    });
    let declared: Vec<String> = declared.collect();
    assert_none_lost(&lost("declared-metrics.txt", "", &declared));
}
