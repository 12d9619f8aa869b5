//! Runs the example service against Kafka, S3 and PostGIS, and reads the envelopes of the
//! documentation.

use std::{
    io::Read as _,
    process::{Command, Stdio},
    time::Duration,
};

use geoclaim_common::{
    Envelope,
    kafka::{KafkaSettings, KafkaWriter},
};
use geoclaim_producer::{Publisher, Source};
use geoclaim_tests::{
    binary,
    components::{Postgres, require, workspace},
    sample::{large, lines, point},
};

use crate::support::{Components, s3};

#[tokio::test(flavor = "multi_thread")]
async fn the_service_keeps_a_database_up_to_date() {
    let Some(real) = Components::get() else {
        return;
    };
    let Some(postgres) = require("postgres", Postgres::shared()) else {
        return;
    };
    // The example has a fixed topic, because a real service has one.
    for topic in ["features", "features.dead-letters"] {
        real.kafka
            .create_topic(topic, 1, &[("max.message.bytes", "3000000")])
            .unwrap();
    }
    let place = real.place("example", 1);
    let settings = KafkaSettings::new(real.kafka.bootstrap());
    let sink = KafkaWriter::open(&settings, "features", 1_000_000).unwrap();
    let text = lines(&[large("a"), point("b", 1.0, 1.0), point("far", 90.0, 1.0)]);
    let report = Publisher::builder(s3(&real, &place.name), sink)
        .build()
        .unwrap()
        .run([Source::bytes("text", text)])
        .await
        .unwrap();
    assert_eq!((report.published, report.stored), (3, 1));

    let folder = tempfile::tempdir().unwrap();
    let areas = folder.path().join("areas.json");
    std::fs::write(&areas, "[0, 0, 60, 2]").unwrap();
    let database = postgres.create_database().unwrap();
    let mut service = Command::new(binary::example("service"))
        .arg(&areas)
        .env("BROKERS", real.kafka.bootstrap())
        .env("STORE", format!("s3://{}/bodies", place.name))
        .env("DATABASE", postgres.url(&database))
        .envs(place.env)
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    let mut ids = String::new();
    for _ in 0..300 {
        tokio::time::sleep(Duration::from_millis(200)).await;
        let query = "SELECT string_agg(feature_id, ',' ORDER BY feature_id) FROM features";
        ids = postgres.query(&database, query).unwrap_or_default();
        if ids.trim() == "a,b" {
            break;
        }
    }
    let interrupt = Command::new("kill")
        .args(["-INT", &service.id().to_string()])
        .status();
    assert!(interrupt.unwrap().success());
    let status = service.wait().unwrap();
    let mut printed = String::new();
    service
        .stdout
        .unwrap()
        .read_to_string(&mut printed)
        .unwrap();
    assert_eq!(ids.trim(), "a,b");
    assert!(status.success(), "{status}");
    assert_eq!(printed, "2 events applied, 1 bodies fetched\n");
}

#[test]
fn the_envelopes_in_the_documentation_are_valid() {
    let page = std::fs::read_to_string(workspace().join("docs/envelope.md")).unwrap();
    let examples: Vec<&str> = page
        .split("```json\n")
        .skip(1)
        .map(|rest| rest.split("```").next().unwrap())
        .collect();
    assert_eq!(examples.len(), 4);
    for example in examples {
        Envelope::decode(example.as_bytes()).unwrap_or_else(|fault| panic!("{fault}: {example}"));
    }
}
