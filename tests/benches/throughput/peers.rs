//! Time to write and read 1,000 bodies of 1 MiB, compared with other libraries for the claim-check
//! pattern on the same Kafka and SeaweedFS.

use std::{
    fs,
    path::Path,
    process::Command,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use geoclaim_common::{
    encoding::LEVEL,
    kafka::{KafkaSettings, KafkaTopic},
    store::Store,
};
use geoclaim_consumer::{Consumer, areas::AreaSet, sink::lines::LineSink};
use geoclaim_producer::{EventOrder, PublishSettings, Publisher, Source};
use geoclaim_tests::{
    components::{Kafka, SeaweedFs, cache, install_crypto, workspace},
    timing::{median, timed},
};
use object_store::{aws::AmazonS3Builder, prefix::PrefixStore};
use tokio::runtime::Runtime;

use crate::figures::add;

const BODIES: usize = 1_000;
const RUNS: usize = 5;
pub(crate) const BUCKET: &str = "peers";

/// Names of the other libraries, in the order of [`commands`].
pub(crate) const PEERS: [&str; 2] = ["large-message-serde (Java)", "kaf-s3-connector (Python)"];

/// The other libraries sign their requests, so the store must know their credentials.
pub(crate) const IDENTITY: &str = r#"{"name":"tests","credentials":[{"accessKey":"geoclaim","secretKey":"geoclaim-tests"}],"actions":["Admin"]}"#;

/// Number of regions. Each has every fiftieth body.
const REGIONS: usize = 50;

/// Seconds to write all bodies, to read them all, and to read those of one region.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Seconds {
    write: f64,
    read: f64,
    read_region: f64,
}

pub(crate) fn print() {
    let components = (
        Kafka::shared(),
        cache::interop_jars("large-messages"),
        cache::java(),
        cache::python(),
    );
    let (Ok(kafka), Ok(jars), Ok(java), Ok(python)) = components else {
        return println!("peers: a component is unavailable: {components:?}");
    };
    let folder = tempfile::tempdir().unwrap();
    write_bodies(folder.path());
    let mut results: [Vec<Seconds>; 3] = Default::default();
    let mut writes_by_feature = Vec::new();
    for run in 0..RUNS {
        // A store for each run, because all runs together need too much disk space.
        let store = match SeaweedFs::start_with_identities(IDENTITY) {
            Ok(store) => store,
            Err(reason) => return println!("peers: SeaweedFS is unavailable: {reason}"),
        };
        store.create_bucket(BUCKET).unwrap();
        // A prefix of its own, so that each publisher uploads all bodies.
        let apart: Store = Arc::new(PrefixStore::new(client(&store), "by-feature"));
        let topic = new_topic(kafka, &format!("peer-by-feature-{run}"));
        writes_by_feature.push(write(&topic, apart, folder.path(), EventOrder::Feature));
        let ours = ours(kafka, client(&store), folder.path(), run);
        results[0].push(ours);
        let [mut bakdata, mut kaf_s3] = commands(&java, &jars, &python);
        for (place, command) in [(1, &mut bakdata), (2, &mut kaf_s3)] {
            let topic = format!("peer-{place}-{run}");
            kafka.create_topic(&topic, 1, &[]).unwrap();
            command.args([kafka.bootstrap(), &topic, &store.endpoint(), BUCKET]);
            command.arg(folder.path()).envs(store.env());
            results[place].push(theirs(command));
        }
    }
    println!(
        "{BODIES} bodies of 1 MiB, Kafka and SeaweedFS, medians of {RUNS} alternating runs, in seconds"
    );
    println!(
        "{:<28} {:>8} {:>8} {:>14}",
        "", "write", "read", "read 1 of 50"
    );
    let medians = results.map(|runs| {
        let of = |pick: fn(&Seconds) -> f64| median(runs.iter().map(pick).collect());
        Seconds {
            write: of(|run| run.write),
            read: of(|run| run.read),
            read_region: of(|run| run.read_region),
        }
    });
    let names = ["geoclaim", PEERS[0], PEERS[1]];
    for (
        name,
        Seconds {
            write,
            read,
            read_region,
        },
    ) in names.into_iter().zip(medians)
    {
        println!("{name:<28} {write:>8.2} {read:>8.2} {read_region:>14.2}");
    }
    let [ours, others @ ..] = medians;
    for (name, theirs) in names.into_iter().skip(1).zip(others) {
        add(
            format!("write 1,000 bodies of 1 MiB, times as fast as {name}"),
            theirs.write / ours.write,
        );
        add(
            format!("the same in the order by feature, times as fast as {name}"),
            theirs.write / median(writes_by_feature.clone()),
        );
        add(
            format!("read all of them, times as fast as {name}"),
            theirs.read / ours.read,
        );
        let region = theirs.read_region / ours.read_region;
        add(
            format!("read one in fifty, times as fast as {name}"),
            region,
        );
    }
}

/// Returns the commands that run the other libraries, without their arguments.
pub(crate) fn commands(java: &Path, jars: &Path, python: &Path) -> [Command; 2] {
    let programs = workspace().join("tests/benches/peers");
    let mut bakdata = Command::new(java);
    bakdata
        .arg("-cp")
        .arg(jars.join("*"))
        .arg(programs.join("BakdataBench.java"));
    let mut kaf_s3 = Command::new(python);
    kaf_s3.arg(programs.join("kaf_s3_bench.py"));
    [bakdata, kaf_s3]
}

/// Returns a client that signs its requests.
fn client(store: &SeaweedFs) -> Store {
    install_crypto();
    let builder = AmazonS3Builder::new()
        .with_bucket_name(BUCKET)
        .with_endpoint(store.endpoint())
        .with_allow_http(true)
        .with_region("us-east-1")
        .with_access_key_id("geoclaim")
        .with_secret_access_key("geoclaim-tests");
    Arc::new(builder.build().unwrap())
}

/// Writes the bodies as files. Body n lies at longitude 100 + n modulo 50.
fn write_bodies(folder: &Path) {
    for n in 0..BODIES {
        let longitude = 100 + n % REGIONS;
        let mut text = format!(
            r#"{{"type":"Feature","id":"{n}","properties":null,"geometry":{{"type":"LineString","coordinates":[[{longitude}.2,{n}e-4]"#
        );
        let mut at = n as u64;
        while text.len() < (1 << 20) - 40 {
            at = at
                .wrapping_mul(6_364_136_223_846_793_005)
                .wrapping_add(1_442_695_040_888_963_407);
            let x = (at >> 34) % 1_000_000;
            let y = (at >> 14) % 1_000_000;
            text += &format!(",[{longitude}.{x:06},10.{y:06}]");
        }
        text += "]}}";
        fs::write(folder.join(format!("{n:04}.geojson")), text).unwrap();
    }
}

/// Runs a program that prints the seconds for writing and reading. It always reads all bodies.
pub(crate) fn theirs(command: &mut Command) -> Seconds {
    let output = command.output().unwrap();
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{errors}");
    let text = String::from_utf8(output.stdout).unwrap();
    let seconds: Vec<f64> = text
        .split_whitespace()
        .map(|number| number.parse().unwrap())
        .collect();
    Seconds {
        write: seconds[0],
        read: seconds[1],
        read_region: seconds[1],
    }
}

fn new_topic(kafka: &Kafka, name: &str) -> KafkaTopic {
    kafka.create_topic(name, 1, &[]).unwrap();
    KafkaTopic::new(KafkaSettings::new(kafka.bootstrap()), name)
}

/// Publishes all bodies, and returns the seconds.
fn write(topic: &KafkaTopic, store: Store, folder: &Path, order: EventOrder) -> f64 {
    let runtime = Runtime::new().unwrap();
    let mut files: Vec<_> = fs::read_dir(folder)
        .unwrap()
        .map(|entry| entry.unwrap().path())
        .collect();
    files.sort();
    let publish = async move {
        let settings = PublishSettings {
            zstd_level: Some(LEVEL),
            ..PublishSettings::default()
        };
        let publisher = Publisher::builder(store, topic.writer().await.unwrap()).settings(settings);
        let publisher = publisher.order(order).build().unwrap();
        publisher
            .run(files.into_iter().map(Source::file))
            .await
            .unwrap()
    };
    let (report, seconds) = timed(|| runtime.block_on(publish));
    assert_eq!(report.bodies_written, BODIES as u64);
    seconds
}

fn ours(kafka: &Kafka, store: Store, folder: &Path, run: usize) -> Seconds {
    let topic = new_topic(kafka, &format!("peer-0-{run}"));
    let write = write(&topic, Arc::clone(&store), folder, EventOrder::Input);
    let runtime = Runtime::new().unwrap();
    let read = |areas: AreaSet, group: &str| {
        let consumer = Consumer::builder(Arc::clone(&store), LineSink::new(std::io::sink()));
        let consumer = consumer.areas(areas).build().unwrap();
        let counters = consumer.counters();
        let source = topic.clone().group(group).until_end();
        let first = AtomicU64::new(0);
        runtime.block_on(async {
            let (report, seconds) = {
                let started = std::time::Instant::now();
                // The time to join the group does not count.
                let watching = async {
                    while counters.received.load(Ordering::Relaxed) == 0 {
                        tokio::time::sleep(Duration::from_micros(200)).await;
                    }
                    first.store(started.elapsed().as_micros() as u64, Ordering::Relaxed);
                };
                let (report, ()) = tokio::join!(consumer.run(source), watching);
                (report.unwrap(), started.elapsed().as_secs_f64())
            };
            (report, seconds - first.load(Ordering::Relaxed) as f64 / 1e6)
        })
    };
    let (all, read_all) = read(AreaSet::world(), "all");
    let (region, read_region) = read("107.1,0,107.9,20".parse().unwrap(), "region");
    assert_eq!(
        (all.applied, region.applied),
        (BODIES as u64, (BODIES / REGIONS) as u64)
    );
    Seconds {
        write,
        read: read_all,
        read_region,
    }
}
