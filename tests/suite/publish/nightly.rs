//! Publishes one changing file repeatedly under one run name, as a nightly cron job does. The sink
//! must follow the file, and unchanged features must cause no effects.

use std::{
    collections::BTreeMap,
    ops::ControlFlow,
    path::PathBuf,
    time::{Duration, Instant},
};

use geoclaim_common::kafka::{KafkaSettings, read_topic};
use geoclaim_tests::{
    binary,
    random::Random,
    sample::{large, point},
};

use crate::support::{Components, TopicAndBucket};

const AREA: &str = "-180,-90,180,90";

/// Contents of a file: the id and the revision of each feature.
type FeatureRevisions = Vec<(String, u32)>;

struct NightlyFixture<'a> {
    real: &'a Components,
    place: TopicAndBucket,
    folder: tempfile::TempDir,
}

/// Returns a feature as GeoJSON. Every fifth feature has a body above the inline limit.
fn feature((id, revision): &(String, u32)) -> String {
    let number: u32 = id[1..].parse().unwrap();
    let feature = if number.is_multiple_of(5) {
        large(id)
    } else {
        point(id, f64::from(number), 1.0)
    };
    feature.replace(
        &format!(r#""name":"{id}""#),
        &format!(r#""revision":{revision}"#),
    )
}

impl NightlyFixture<'_> {
    fn write(&self, name: &str, file: &FeatureRevisions) -> String {
        let path = self.folder.path().join(name);
        let features: Vec<String> = file.iter().map(feature).collect();
        std::fs::write(
            &path,
            format!(
                r#"{{"type":"FeatureCollection","features":[{}]}}"#,
                features.join(",\n")
            ),
        )
        .unwrap();
        path.display().to_string()
    }

    fn publish(&self, name: &str, file: &FeatureRevisions) {
        let run = binary::run(
            &["publish", "--run", "nightly", &self.write(name, file)],
            &self.place.env,
            b"",
        );
        assert_eq!(run.code(), 0, "{}", run.stderr);
    }

    /// Sends a file to a publisher, and kills the publisher once half of the features are in the
    /// topic.
    fn publish_and_kill(&self, file: &FeatureRevisions) {
        let before = self.records();
        let mut publisher =
            binary::start(&["publish", "--run", "nightly", "-"], &self.place.env, None);
        let features: Vec<String> = file.iter().map(|entry| feature(entry) + "\n").collect();
        publisher.write(features.concat().as_bytes());
        let started = Instant::now();
        while self.records() < before + file.len() / 2 {
            assert!(
                started.elapsed() < Duration::from_secs(60),
                "{}",
                publisher.stderr()
            );
            std::thread::sleep(Duration::from_millis(20));
        }
        publisher.signal("KILL");
        publisher.wait();
    }

    fn records(&self) -> usize {
        let mut count = 0;
        let counted = read_topic(
            &KafkaSettings::new(self.real.kafka.bootstrap()),
            &self.place.name,
            |_| {
                count += 1;
                ControlFlow::Continue(())
            },
        );
        counted.unwrap();
        count
    }

    fn package(&self) -> PathBuf {
        self.folder.path().join("f.gpkg")
    }

    /// Consumes the new records. Returns the number of applied events.
    fn consume(&self) -> u64 {
        let sink = format!("gpkg:{}", self.package().display());
        let args = [
            "consume",
            "--aoi",
            AREA,
            "--until-end",
            "--sink",
            &sink,
            "--report",
            "json",
        ];
        let run = binary::run(&args, &self.place.env, b"");
        assert_eq!(run.code(), 0, "{}", run.stderr);
        run.report()["applied"].as_u64().unwrap()
    }

    /// Returns the revision of each feature in the sink.
    fn held(&self) -> BTreeMap<String, u32> {
        let connection = rusqlite::Connection::open(self.package()).unwrap();
        let mut rows = connection
            .prepare("SELECT feature_id, json_extract(properties, '$.revision') FROM features")
            .unwrap();
        let rows = rows
            .query_map([], |row| Ok((row.get(0)?, row.get(1)?)))
            .unwrap();
        rows.map(Result::unwrap).collect()
    }

    /// Consumes the new records. Checks the number of applied events, and compares the sink with
    /// the file.
    fn check(&self, what: &str, file: &FeatureRevisions, changed: u64) {
        assert_eq!(self.consume(), changed, "{what}: events applied");
        let wanted: BTreeMap<_, _> = file.iter().cloned().collect();
        assert_eq!(self.held(), wanted, "{what}");
        println!("{what:<44} {changed:>3} of {} features applied", file.len());
    }
}

#[test]
fn the_sink_follows_a_file_that_is_published_every_night_and_what_stays_costs_nothing() {
    let Some(real) = Components::get() else {
        return;
    };
    let nights = NightlyFixture {
        real: &real,
        place: real.place("nightly", 3),
        folder: tempfile::tempdir().unwrap(),
    };
    let first: FeatureRevisions = (0..60).map(|n| (format!("f{n}"), 0)).collect();
    nights.publish("features.geojson", &first);
    nights.check("first night", &first, 60);

    nights.publish("features.geojson", &first);
    nights.check("unchanged", &first, 0);

    let mut file = first.clone();
    file.iter_mut()
        .step_by(6)
        .for_each(|(_, revision)| *revision = 1);
    nights.publish("features.geojson", &file);
    nights.check("ten features changed", &file, 10);
    nights.publish("features.geojson", &first);
    nights.check("the same ten changed back", &first, 10);
    nights.publish("features.geojson", &file);
    nights.check("the same ten changed again", &file, 10);

    let mut random = Random::new(1);
    (1..file.len()).for_each(|n| file.swap(n, random.below(n as u64 + 1) as usize));
    nights.publish("features.geojson", &file);
    nights.check("in another order", &file, 0);

    let mut grown: FeatureRevisions = (60..80).map(|n| (format!("f{n}"), 0)).collect();
    grown.append(&mut file);
    nights.publish("features.geojson", &grown);
    nights.check("twenty new features in front", &grown, 20);
    nights.publish("renamed.geojson", &grown);
    nights.check("in a file with another name", &grown, 0);

    let before = grown.clone();
    grown.iter_mut().for_each(|(_, revision)| *revision = 2);
    nights.publish_and_kill(&grown);
    nights.publish("renamed.geojson", &grown);
    nights.check("all changed, killed in the middle, repeated", &grown, 80);

    grown.iter_mut().for_each(|(_, revision)| *revision = 3);
    nights.publish_and_kill(&grown);
    let killed = nights.consume();
    let held = nights.held();
    assert!(killed >= 40, "{killed}");
    // The next run publishes the file from before the last two changes. All features differ from
    // it, so all 80 are applied.
    nights.publish("renamed.geojson", &before);
    assert_eq!(nights.consume(), 80, "{held:?}");
    assert_eq!(nights.held(), before.iter().cloned().collect());
    println!("killed in the middle, then an older file       80 of 80 features applied");
    nights.publish("renamed.geojson", &before);
    nights.check("unchanged after that", &before, 0);
}
