//! Ten small edits of Russia, a feature of 29 MB, on Kafka and SeaweedFS: the bytes that a consumer
//! downloads with patches, without them and with other libraries, and what patches cost a publisher.

use std::{fs, path::Path};

use geoclaim_tests::{
    binary,
    components::{Kafka, SeaweedFs, cache, datasets},
    proxy::Proxy,
    timing::{median, timed},
};
use serde_json::{Value, json};

use crate::{
    figures::add,
    peers::{BUCKET, IDENTITY, PEERS, commands, theirs},
};

const EDITS: usize = 10;

pub(crate) fn print() {
    let components = (
        Kafka::shared(),
        cache::interop_jars("large-messages"),
        cache::java(),
        cache::python(),
        datasets::countries(),
    );
    let (Ok(kafka), Ok(jars), Ok(java), Ok(python), Ok(countries)) = components else {
        return println!("edits: a component is unavailable: {components:?}");
    };
    let store = match SeaweedFs::start_with_identities(IDENTITY) {
        Ok(store) => store,
        Err(reason) => return println!("edits: SeaweedFS is unavailable: {reason}"),
    };
    store.create_bucket(BUCKET).unwrap();
    let port = store.endpoint().rsplit(':').next().unwrap().parse();
    let folder = tempfile::tempdir().unwrap();
    let bench = EditBenchmark {
        brokers: kafka.bootstrap(),
        store: &store,
        proxy: Proxy::before(port.unwrap()).unwrap(),
        folder: folder.path(),
    };
    write_versions(&countries, folder.path());

    let topics = ["patched", "unpatched"];
    for topic in topics {
        bench.publish(topic, "first.geojson");
        bench.consume(topic);
    }
    let (mut seconds, mut bytes) = ([Vec::new(), Vec::new()], [0, 0]);
    for edit in 0..EDITS {
        for at in [edit % 2, 1 - edit % 2] {
            seconds[at].push(bench.publish(topics[at], &format!("edits/{edit}.geojson")));
            bytes[at] += bench.consume(topics[at]);
        }
    }
    let add_download = |name: &str, bytes: u64| {
        let figure = format!("download for one edit of Russia with {name}, kB");
        add(figure, bytes as f64 / EDITS as f64 / 1e3);
    };
    add_download("patches", bytes[0]);
    add_download("geoclaim without patches", bytes[1]);
    let peers = PEERS.into_iter().zip(commands(&java, &jars, &python));
    for (place, (name, mut command)) in peers.enumerate() {
        let topic = format!("edits-of-peer-{place}");
        kafka.create_topic(&topic, 1, &[]).unwrap();
        command.args([kafka.bootstrap(), &topic, &bench.proxy_url(), BUCKET]);
        command.arg(folder.path().join("edits")).envs(store.env());
        // The answers to their uploads count too, and have a few hundred bytes each.
        let before = bench.proxy.answered_bytes();
        theirs(&mut command);
        add_download(name, bench.proxy.answered_bytes() - before);
    }
    let [with, without] = seconds.map(median);
    println!("publish one edit: {with:.2} s with patches, {without:.2} s without");
    add("`publish --patches`, × its time without", with / without);
}

struct EditBenchmark<'a> {
    brokers: &'a str,
    store: &'a SeaweedFs,
    /// Stands between the store and the consumers.
    proxy: Proxy,
    folder: &'a Path,
}

impl EditBenchmark<'_> {
    fn proxy_url(&self) -> String {
        format!("http://127.0.0.1:{}", self.proxy.port())
    }

    /// Runs the program on a topic, which has its own folder in the bucket. Returns its report.
    fn run(&self, topic: &str, line: &str, endpoint: String) -> Value {
        let brokers = self.brokers;
        let line = format!(
            "{line} --brokers={brokers} --topic={topic} --store=s3://{BUCKET}/{topic} --report=json"
        );
        let mut env = self.store.env();
        env.push(("AWS_ENDPOINT".into(), endpoint));
        let run = binary::start(&Vec::from_iter(line.split(' ')), &env, Some(self.folder)).wait();
        assert_eq!(run.code(), 0, "{line}: {}", run.stderr);
        run.report()
    }

    /// Returns the seconds that a user waits for a publisher.
    fn publish(&self, topic: &str, file: &str) -> f64 {
        let patches = if topic == "patched" { " --patches" } else { "" };
        let line =
            format!("publish {file} --id-property=A3 --create-topic --partitions=1{patches}");
        let (report, seconds) = timed(|| self.run(topic, &line, self.store.endpoint()));
        assert_eq!(report["bodies_written"], 1);
        seconds
    }

    /// Brings a copy in Siberia up to date. Returns all bytes that it has got from the store.
    fn consume(&self, topic: &str) -> u64 {
        let line = format!(
            "consume --aoi=90,60,100,65 --sink={topic}.gpkg --cache={topic} --group={topic} --until-end"
        );
        let before = self.proxy.answered_bytes();
        assert_eq!(self.run(topic, &line, self.proxy_url())["applied"], 1);
        self.proxy.answered_bytes() - before
    }
}

/// Writes Russia to `first.geojson`, and its later versions into the folder `edits`.
fn write_versions(countries: &Path, folder: &Path) {
    let countries = fs::read_to_string(countries).unwrap();
    let line = countries.lines().find(|line| line.contains(r#""RUS""#));
    let mut russia: Value = serde_json::from_str(line.unwrap().trim_end_matches(',')).unwrap();
    fs::write(folder.join("first.geojson"), russia.to_string()).unwrap();
    fs::create_dir(folder.join("edits")).unwrap();
    for number in 0..EDITS {
        edit(&mut russia, number);
        let file = folder.join(format!("edits/{number}.geojson"));
        fs::write(file, russia.to_string()).unwrap();
    }
}

/// Changes a property, moves a vertex, inserts one, or removes an island, in turn.
fn edit(feature: &mut Value, number: usize) {
    let polygons = feature["geometry"]["coordinates"].as_array_mut().unwrap();
    let place = polygons.len() * number / EDITS;
    let ring = polygons[place][0].as_array_mut().unwrap();
    let near = json!([ring[1][0].as_f64().unwrap() + 1e-6, ring[1][1]]);
    match number % 4 {
        0 => feature["properties"]["edit"] = json!(number),
        1 => ring[1] = near,
        2 => ring.insert(2, near),
        _ => drop(polygons.remove(place)),
    }
}
