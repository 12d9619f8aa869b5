//! Time to write and read 1,000 bodies of 1 MiB, compared with other libraries for the claim-check
//! pattern on the same Kafka and SeaweedFS.

use std::{fs, path::Path, process::Command};

use geoclaim_tests::{
    binary,
    components::{Kafka, SeaweedFs, cache, workspace},
    timing::timed,
};

use crate::{
    figures::{add_rounds, ratios},
    settings,
};

const BODIES: usize = 1_000;
const PARTITIONS: usize = 6;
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
    let program = settings::program("examples/bodies");
    let folder = tempfile::tempdir().unwrap();
    write_bodies(folder.path());
    let mut results: [Vec<Seconds>; 3] = Default::default();
    for run in 0..settings::round_count() {
        // A store for each run, because all runs together need too much disk space.
        let store = match SeaweedFs::start_with_identities(IDENTITY) {
            Ok(store) => store,
            Err(reason) => return println!("peers: SeaweedFS is unavailable: {reason}"),
        };
        store.create_bucket(BUCKET).unwrap();
        let ours = ours(&program, kafka, &store, folder.path(), run);
        println!("geoclaim: {ours:.2?}");
        results[0].push(ours);
        let [mut bakdata, mut kaf_s3] = commands(&java, &jars, &python);
        for (place, command) in [(1, &mut bakdata), (2, &mut kaf_s3)] {
            let topic = format!("peer-{place}-{run}");
            kafka.create_topic(&topic, PARTITIONS, &[]).unwrap();
            command.args([kafka.bootstrap(), &topic, &store.endpoint(), BUCKET]);
            command.arg(folder.path()).envs(store.env());
            let seconds = theirs(command);
            println!("{}: {seconds:.2?}", PEERS[place - 1]);
            results[place].push(seconds);
        }
    }
    for (name, of_peer) in PEERS.into_iter().zip(&results[1..]) {
        let compare = |task: &str, pick: fn(&Seconds) -> f64| {
            let ours: Vec<f64> = results[0].iter().map(pick).collect();
            let theirs: Vec<f64> = of_peer.iter().map(pick).collect();
            add_rounds(
                format!("{task}, × the time of {name}"),
                ratios(&ours, &theirs),
            );
        };
        compare("write 1,000 bodies of 1 MiB", |run| run.write);
        compare("read all of them", |run| run.read);
        compare("read one in fifty", |run| run.read_region);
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
    command.env("AWS_EC2_METADATA_DISABLED", "true");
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

/// Times whole processes of `tests/examples/bodies.rs`.
fn ours(program: &Path, kafka: &Kafka, store: &SeaweedFs, folder: &Path, run: usize) -> Seconds {
    let mut env = store.env();
    env.push(("GEOCLAIM_BROKERS".into(), kafka.bootstrap().into()));
    env.push(("GEOCLAIM_TOPIC".into(), format!("peer-0-{run}")));
    env.push(("GEOCLAIM_STORE".into(), format!("s3://{BUCKET}/geoclaim")));
    let time = |line: &str, bodies: usize| {
        let args = Vec::from_iter(line.split(' '));
        let start = || binary::start_program(program, &args, &env, Some(folder));
        let (finished, seconds) = timed(|| start().wait());
        assert_eq!(finished.code(), 0, "{line}: {}", finished.stderr);
        assert_eq!(finished.stdout.trim(), bodies.to_string(), "{line}");
        seconds
    };
    time(&format!("create {PARTITIONS}"), 0);
    Seconds {
        write: time("write .", BODIES),
        read: time(&format!("read all-{run} -180,-90,180,90"), BODIES),
        read_region: time(
            &format!("read region-{run} 107.1,0,107.9,20"),
            BODIES / REGIONS,
        ),
    }
}
