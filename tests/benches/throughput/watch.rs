//! Effect of the live map on a consumer under full load, and the time that the page takes to answer
//! a click.

use std::{
    io::{BufRead as _, BufReader, Read as _, Write as _},
    net::TcpStream,
    path::Path,
    process::{Command, Stdio},
    time::Duration,
};

use geoclaim_tests::{
    binary,
    components::{Kafka, SeaweedFs, playwright, ports, workspace},
    timing::median,
};

use crate::figures::add;

/// More runs than in other benchmarks, because the rate of the consumer varies by 10 %.
const RUNS: usize = 9;
const SECONDS: &str = "15";
const BUCKET: &str = "watched";
const PARTITIONS: usize = 6;

pub(crate) fn print() {
    let (kafka, store, playwright) = match (Kafka::shared(), SeaweedFs::shared(), playwright()) {
        (Ok(kafka), Ok(store), Ok(playwright)) => (kafka, store, playwright),
        (Err(reason), ..) | (_, Err(reason), _) | (.., Err(reason)) => {
            return println!("live map: skipped: {reason}");
        }
    };
    store.create_bucket(BUCKET).unwrap();
    let mut alone = Vec::new();
    let mut served = Vec::new();
    let mut shown = Vec::new();
    let mut clicks = Vec::new();
    for run in 0..RUNS {
        let env = |name: &str| {
            let topic = format!("{name}-{run}");
            kafka.create_topic(&topic, PARTITIONS, &[]).unwrap();
            let mut env = store.env();
            let values = [
                ("GEOCLAIM_BROKERS", kafka.bootstrap().to_owned()),
                ("GEOCLAIM_TOPIC", topic),
                ("GEOCLAIM_STORE", format!("s3://{BUCKET}/bodies")),
            ];
            env.extend(values.map(|(name, value)| (name.to_owned(), value)));
            env
        };
        // The order changes, so that no kind of run always comes first.
        for step in run..run + 3 {
            match step % 3 {
                0 => alone.push(load(&env("alone"))),
                1 => served.push(load_with_map(&env("served"), read_updates).0),
                _ => {
                    let (rate, times) =
                        load_with_map(&env("shown"), |port| browse(&playwright, port));
                    shown.push(rate);
                    clicks.extend(times);
                }
            }
        }
    }
    println!(
        "live map: events per second without {alone:.0?}, with it {served:.0?}, and with a browser on the same cores {shown:.0?}"
    );
    clicks.sort_by(f64::total_cmp);
    println!("live map: milliseconds from click to details: {clicks:?}");
    let alone = median(alone);
    add(
        "consumer under full load while a client receives the live map, × its time without",
        alone / median(served),
    );
    add(
        "the same with a browser that shows the map on the same machine",
        alone / median(shown),
    );
    let slowest = clicks.last().copied().unwrap_or(f64::INFINITY);
    add(
        "slowest answer to a click on the live map meanwhile, s",
        slowest / 1e3,
    );
}

/// Runs [`load`] while the live map is open. `open` gets the port of the map, and returns a
/// function that waits for the viewer and returns the milliseconds that each click took.
fn load_with_map<F: FnOnce() -> Vec<f64>>(
    env: &[(String, String)],
    open: impl FnOnce(&str) -> F,
) -> (f64, Vec<f64>) {
    let port = ports::free(1).unwrap()[0].to_string();
    let watch = ["watch", "--aoi=-10,35,30,70", "--listen", &port];
    let mut watching = binary::start(&watch, env, None);
    while !watching.stderr().contains(&port) {
        std::thread::sleep(Duration::from_millis(50));
    }
    let wait = open(&port);
    let rate = load(env);
    let clicks = wait();
    watching.signal("INT");
    watching.wait();
    (rate, clicks)
}

/// Receives the updates of the map without drawing them, until the map is closed.
fn read_updates(port: &str) -> impl FnOnce() -> Vec<f64> + use<> {
    let mut updates = TcpStream::connect(format!("127.0.0.1:{port}")).unwrap();
    write!(
        updates,
        "GET /ticks HTTP/1.1\r\nHost: 127.0.0.1:{port}\r\n\r\n"
    )
    .unwrap();
    std::thread::spawn(move || std::io::copy(&mut updates, &mut std::io::sink()));
    Vec::new
}

/// Publishes and consumes synthetic events as fast as possible. Returns the events per second of
/// the consumer.
fn load(env: &[(String, String)]) -> f64 {
    let args = [
        "load",
        "--rate",
        "max",
        "--duration",
        &format!("{SECONDS}s"),
        "--report",
        "json",
    ];
    let topic = env
        .iter()
        .find(|(name, _)| name == "GEOCLAIM_TOPIC")
        .unwrap();
    let run = binary::run(&[&args[..], &["--topic", &topic.1]].concat(), env, b"");
    run.report()["consume_events_per_second"].as_f64().unwrap()
}

/// Opens the page in a browser, which then clicks an envelope every second.
fn browse(playwright: &Path, port: &str) -> impl FnOnce() -> Vec<f64> + use<> {
    let mut browser = Command::new("node")
        .arg(workspace().join("tests/browser/clicks.mjs"))
        .arg(playwright)
        .args([&format!("http://127.0.0.1:{port}/"), SECONDS])
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    let mut output = BufReader::new(browser.stdout.take().unwrap());
    let mut ready = String::new();
    output.read_line(&mut ready).unwrap();
    move || {
        let mut clicks = String::new();
        output.read_to_string(&mut clicks).unwrap();
        browser.wait().unwrap();
        serde_json::from_str(&clicks).unwrap()
    }
}
