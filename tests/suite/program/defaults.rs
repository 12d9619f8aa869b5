//! Commands with the defaults that the helpers of other tests replace. `tests/README.md` lists them.

use std::{fs, time::Duration};

use geoclaim::kafka::KafkaSettings;
use geoclaim_common::{Body, Spool, kafka::topic_facts};
use geoclaim_tests::{
    components::{Kafka, SeaweedFs, require},
    sample::{large, lines, point},
};
use object_store::{ObjectStoreExt as _, path::Path};
use serde_json::Value;

use crate::support::{Components, bodies_in, feature_ids, files_below, make_old, s3, site::Site};

/// Defaults of Apache Kafka that the shared broker does not have.
const KAFKA_DEFAULTS: [(&str, &str); 4] = [
    ("auto.create.topics.enable", "true"),
    ("num.partitions", "1"),
    ("group.initial.rebalance.delay.ms", "3000"),
    ("group.min.session.timeout.ms", "6000"),
];

const COPY: &str = "--aoi=0,0,2,2 --sink c.gpkg";

fn features() -> String {
    lines(&[large("a"), point("b", 1.0, 1.0), point("far", 90.0, 1.0)])
}

/// Returns the key of the compressed body of a feature.
fn key_of(feature: String) -> Path {
    let body = Body::new(feature.into()).compressed(3, &Spool::default());
    body.unwrap().claim().key()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_compressed_body_is_audited_redriven_and_relayed_on_a_broker_that_creates_topics() {
    let Some(kafka) = require("kafka", Kafka::start_with(&KAFKA_DEFAULTS)) else {
        return;
    };
    let Some(server) = require("seaweedfs", SeaweedFs::shared()) else {
        return;
    };
    server.create_bucket("defaults").unwrap();
    let mut site = Site::local();
    site.env = server.env();
    site.env.extend([
        ("GEOCLAIM_BROKERS".into(), kafka.bootstrap().into()),
        ("GEOCLAIM_TOPIC".into(), "world".into()),
        ("GEOCLAIM_STORE".into(), "s3://defaults/bodies".into()),
    ]);
    let consume = format!("consume -e {COPY}");
    for command in ["publish -", &consume, "inspect"] {
        let mut run = site.start(&format!("{command} --topic typo"));
        run.close_input();
        let run = run.wait();
        assert!(
            run.code() != 0 && run.stderr.contains("typo"),
            "{command}: {}",
            run.stderr
        );
    }
    site.run(0, "publish - --create-topic", &features());

    let store = bodies_in(server, "defaults");
    let key = key_of(large("a"));
    let stored = store.get(&key).await.unwrap().bytes().await.unwrap();
    let half = stored.slice(..stored.len() / 2);
    store.put(&key, half.into()).await.unwrap();
    let audit = site.run(1, "audit --all --report json", "");
    assert!(audit.stdout.contains(key.as_ref()), "{}", audit.stdout);
    site.run(1, &consume, "");
    assert_eq!(feature_ids(&site.path("c.gpkg")), ["b"]);

    store.put(&key, stored.into()).await.unwrap();
    site.run(0, "redrive --reason body_truncated --send", "");
    assert_eq!(
        site.run(0, "inspect --json --feature a", "").lines().len(),
        2
    );
    site.run(0, &consume, "");
    assert_eq!(feature_ids(&site.path("c.gpkg")), ["a", "b"]);
    site.run(0, &format!("verify {COPY}"), "");
    site.run(0, "audit --all", "");
    site.run(0, "sweep --delete", "");

    let region = "consume -e --aoi=0,0,2,2";
    let relay = "--group relay --sink kafka:region --create-topic";
    site.run(0, &format!("{region} {relay}"), "");
    let office = "--group office --topic region --sink office.gpkg";
    site.run(0, &format!("{region} {office}"), "");
    assert_eq!(feature_ids(&site.path("office.gpkg")), ["a", "b"]);

    // A topic that the broker had created would have one partition, and a retention of seven days.
    let facts = |topic| topic_facts(&KafkaSettings::new(kafka.bootstrap()), topic).unwrap();
    assert!(facts("typo").is_none());
    assert_eq!(facts("world").unwrap().retention_ms, Some(-1));
    assert_eq!(facts("region").unwrap().partitions, 6);
    let letters = facts("world.dead-letters").unwrap();
    assert_eq!(letters.retention_ms, Some(30 * 86_400_000));
}

#[test]
fn a_consumer_takes_over_from_a_killed_one_after_the_default_session_timeout() {
    let Some(real) = Components::get() else {
        return;
    };
    let site = Site::with_bucket(&real, "defaults-killed");
    site.run(0, "publish - --create-topic", &features());
    let mut killed = site.start(&format!("consume {COPY}"));
    killed.wait_until("the copy is filled", || has_rows(&site, 2));
    // The first rows can come from the state. This one shows that the consumer has joined its group.
    site.run(0, "publish -", &point("c", 1.0, 1.0));
    killed.wait_until("the event is applied", || has_rows(&site, 3));
    killed.signal("KILL");
    killed.wait();

    site.run(0, "publish - --delete b", &large("d"));
    site.run(0, &format!("consume -e {COPY}"), "");
    assert_eq!(feature_ids(&site.path("c.gpkg")), ["a", "c", "d"]);
}

fn has_rows(site: &Site, count: i64) -> bool {
    let query = "SELECT count(*) FROM features";
    site.path("c.gpkg").exists()
        && site.database().query_row(query, [], |row| row.get(0)) == Ok(count)
}

#[test]
fn a_sweep_with_the_default_times_deletes_an_old_orphan_after_an_hour() {
    // Only in a folder can a test set the age of a body.
    let Some(site) = Site::kafka("defaults-sweep") else {
        return;
    };
    site.run(0, "publish - --create-topic --encode zstd", &features());
    let path_of = |id| site.path("bodies").join(key_of(large(id)).as_ref());
    let days = |count: u64| Duration::from_secs(count * 86_400);
    for (id, age) in [("old", days(90)), ("young", days(1) / 2)] {
        let path = path_of(id);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(&path, zstd::encode_all(large(id).as_bytes(), 3).unwrap()).unwrap();
        make_old(&path, age);
    }
    make_old(&path_of("a"), days(90));

    for (minutes_later, orphan_stays) in [(0, true), (40, true), (21, false)] {
        for file in files_below(&site.path("bodies/sweep/plan")) {
            let mut plan: Vec<Value> = serde_json::from_slice(&fs::read(&file).unwrap()).unwrap();
            for entry in &mut plan {
                let since = entry["since_ms"].as_i64().unwrap();
                entry["since_ms"] = (since - minutes_later * 60_000).into();
            }
            fs::write(file, serde_json::to_vec(&plan).unwrap()).unwrap();
        }
        let run = site.run(0, "sweep --delete", "");
        let found = ["a", "young", "old"].map(|id| path_of(id).exists());
        assert_eq!(found, [true, true, orphan_stays], "{}", run.stderr);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_dataset_in_a_bucket_reaches_both_kinds_of_copy_with_the_default_inline_limit() {
    let Some(real) = Components::get() else {
        return;
    };
    let site = Site::with_bucket(&real, "defaults-dataset");
    fs::write(site.path("source.geojsonl"), features()).unwrap();
    site.run(0, "push source.geojsonl --create-topic", "");
    let envelopes = site.run(0, "inspect --json --feature a", "").lines();
    let key = Path::from(envelopes[0]["body_key"].as_str().unwrap());
    assert_eq!(key.extension(), Some("zst"));
    s3(&real, "defaults-dataset").head(&key).await.unwrap();

    site.run(0, &format!("consume -e {COPY}"), "");
    assert_eq!(feature_ids(&site.path("c.gpkg")), ["a", "b"]);
    site.run(0, "pull --aoi=0,0,2,2 --layer pulled c.gpkg", "");
    let query = "SELECT group_concat(name) FROM (SELECT name FROM pulled ORDER BY name)";
    let names = site.database().query_row(query, [], |row| row.get(0));
    assert_eq!(names, Ok("a,b".to_owned()));
}
