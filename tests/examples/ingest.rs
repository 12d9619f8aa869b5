//! A part of an ingest service that tests can kill. It takes its topic from the variables of the program.
//!
//! ```text
//! ingest closure|sink|effect|lines AREAS_FILE [--until-end] [--unordered]    appends each change to the file `table`
//! ingest source                                                              publishes the events of standard input
//! ```
//!
//! The kind `concurrent` is a closure that starts from the state, with 16 slow calls at once. Some of them fail.
//!
//! With `--hang-after=N`, a handler appends N changes. At the next one, it prints `hangs` and never returns.

use std::{
    env, fs,
    io::{self, Write},
    sync::{
        Arc, Mutex,
        atomic::{AtomicU64, Ordering},
    },
    thread,
    time::Duration,
};

use geoclaim::{
    Connection, ConsumeSettings, EventMetadata, Fault, NewFeature, PublishSettings, RegionEvent,
    RegionFeature, Spool, async_trait,
    kafka::KafkaSettings,
    lease::SqliteLeases,
    sink::{
        Change, Effect, Sink,
        side_effect::{SideEffect, SideEffectSink, SideEffectStatus},
    },
};
use serde_json::Value;
use tokio::signal::unix::{SignalKind, signal};

/// Number of changes that the table still takes from this process.
static CHANGES_LEFT: Mutex<u64> = Mutex::new(u64::MAX);

/// The table that the members of a group share, as a list of its changes.
#[derive(Debug)]
struct SharedTable;

impl SharedTable {
    fn append_line(line: &[u8]) {
        let mut left = CHANGES_LEFT.lock().unwrap();
        if *left == 0 {
            println!("hangs");
            loop {
                thread::park();
            }
        }
        *left -= 1;
        let mut table = fs::File::options().append(true).open("table").unwrap();
        table.write_all(line).unwrap();
    }

    fn append(feature: &RegionFeature, event_id: &str) {
        let mut line = serde_json::json!(feature.to_geojson().unwrap());
        line["event_id"] = event_id.into();
        Self::append_line(format!("{line}\n").as_bytes());
    }

    fn append_change(change: &Change) {
        let feature = RegionFeature::of_change(change, &Spool::default()).unwrap();
        Self::append(&feature, &change.event_id);
    }
}

impl Write for SharedTable {
    fn write(&mut self, lines: &[u8]) -> io::Result<usize> {
        lines
            .split_inclusive(|byte| *byte == b'\n')
            .for_each(Self::append_line);
        Ok(lines.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[async_trait]
impl Sink for SharedTable {
    async fn apply(&self, batch: Arc<Vec<Change>>) -> Result<Vec<Effect>, Fault> {
        batch.iter().for_each(Self::append_change);
        Ok(vec![Effect::Applied; batch.len()])
    }
}

#[async_trait]
impl SideEffect for SharedTable {
    fn key(&self, change: &Change) -> Option<String> {
        Some(change.event_id.clone())
    }

    async fn perform(&self, _key: &str, change: &Change) -> Result<String, Fault> {
        Self::append_change(change);
        Ok(String::new())
    }

    async fn status(&self, key: &str) -> Result<SideEffectStatus, Fault> {
        let table = fs::read_to_string("table").unwrap();
        if table.contains(&format!(r#""event_id":"{key}""#)) {
            return Ok(SideEffectStatus::Done(String::new()));
        }
        Ok(SideEffectStatus::NotDone)
    }
}

/// Takes different times, so that later calls overtake earlier ones.
async fn append_slowly(event: RegionEvent) -> Result<(), Fault> {
    static CALLS: AtomicU64 = AtomicU64::new(1);
    let number = CALLS.fetch_add(1, Ordering::Relaxed);
    tokio::time::sleep(Duration::from_millis(number * 7 % 20)).await;
    if number.is_multiple_of(11) {
        return Err(Fault::unavailable("the table is busy"));
    }
    SharedTable::append(&event.feature, &event.event_id);
    Ok(())
}

/// Sends each line, and prints the id of each event that is durable.
async fn send_events(topic: &Connection) -> Result<(), Fault> {
    let (job, feed) = topic.feed();
    let settings = PublishSettings {
        inline_limit_bytes: 2_048,
        ..PublishSettings::default()
    };
    let job = tokio::spawn(job.create_topic(4).settings(settings).into_future());
    for line in io::stdin().lines() {
        let event: Value = serde_json::from_str(&line.unwrap()).unwrap();
        let mut metadata = EventMetadata::new().id(event["event_id"].as_str().unwrap());
        if let Some(version) = event["version"].as_i64() {
            metadata = metadata.version(version);
        }
        let receipt = match event["feature"].as_str() {
            Some(text) => {
                let feature: geojson::Feature = text.parse().unwrap();
                feed.send_with(NewFeature::try_from(feature)?, metadata)
                    .await?
            }
            None => feed.delete_with(&event["id"], metadata).await?,
        };
        tokio::spawn(async move {
            receipt.durable().await.unwrap();
            println!("{}", event["event_id"]);
        });
    }
    drop(feed);
    job.await.unwrap().map(drop)
}

#[tokio::main]
async fn main() -> Result<(), Fault> {
    let mut terminated = signal(SignalKind::terminate()).unwrap();
    let args: Vec<String> = env::args().collect();
    let variable = |name| env::var(format!("GEOCLAIM_{name}")).unwrap();
    let mut kafka = KafkaSettings::new(variable("BROKERS"));
    kafka.properties.set("session.timeout.ms", "6000");
    kafka.properties.set("heartbeat.interval.ms", "300");
    if args[1] != "source" {
        // An idle member then fetches twice a second, instead of twenty times.
        kafka.properties.set("fetch.wait.max.ms", "500");
    }
    let topic = Connection::kafka(kafka, variable("TOPIC"), variable("STORE"));
    let mut job = match &*args[1] {
        "source" => return send_events(&topic).await,
        "closure" => topic.consume_with(async |event| {
            SharedTable::append(&event.feature, &event.event_id);
            Ok(())
        }),
        "concurrent" => topic
            .consume_with(append_slowly)
            .concurrent_calls(16)
            .from_state(),
        "sink" => topic.consume_into(SharedTable).ordered(true),
        "effect" => {
            let intents = SqliteLeases::open("intents.db", "ingest", Duration::from_secs(5))?;
            topic.consume_into(SideEffectSink::new(
                Arc::new(SharedTable),
                Arc::new(intents),
            ))
        }
        _ => topic.consume_lines(SharedTable),
    };
    for option in &args[3..] {
        if let Some(count) = option.strip_prefix("--hang-after=") {
            *CHANGES_LEFT.lock().unwrap() = count.parse().unwrap();
            continue;
        }
        job = match &**option {
            "--until-end" => job.until_end(),
            _ => job.ordered(false),
        };
    }
    let settings = ConsumeSettings {
        remembered_discards: 10,
        ..ConsumeSettings::default()
    };
    let job = job
        .group(variable("GROUP"))
        .areas_file(&args[2])?
        .settings(settings);
    let stop = async {
        terminated.recv().await;
    };
    job.open().await?.run_until(stop).await?.check()
}
