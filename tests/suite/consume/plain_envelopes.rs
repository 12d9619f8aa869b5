//! Envelopes of other programs, without `cover` and with their members in any order.

use std::time::Instant;

use geoclaim_common::{
    kafka::{KafkaSettings, KafkaWriter, bounds},
    stream::{EnvelopeWriter as _, OutgoingRecord},
};
use geoclaim_tests::{
    binary,
    components::{Postgres, require},
};

use crate::support::Components;

/// Returns an envelope far from the areas of the tests.
type Write = fn(usize) -> String;

const FORMS: [(&str, Write); 3] = [
    ("with cover", |n| {
        format!(
            r#"{{"cover":"AQAAAAAAAFlAAAAAAAAAAAAAAAAAAEBZQAAAAAAAAPA_","bbox":[100.0,0.0,101.0,1.0],"feature_id":"f{n}","event_id":"e{n}","geometry":{{"type":"Point","coordinates":[100.5,0.5]}}}}"#
        )
    }),
    ("without cover", |n| {
        format!(
            r#"{{"feature_id":"f{n}","event_id":"e{n}","bbox":[100,0,101,1],"geometry":{{"type":"Point","coordinates":[100.5,0.5]}}}}"#
        )
    }),
    // As Python's json.dumps writes it.
    ("with spaces", |n| {
        format!(
            r#"{{"geometry": {{"type": "Point", "coordinates": [100.5, 0.5]}}, "event_id": "e{n}", "bbox": [100, 0, 101, 1], "feature_id": "f{n}"}}"#
        )
    }),
];

#[tokio::test]
async fn envelopes_without_a_cover_are_discarded_without_a_trace() {
    let (Some(real), Some(postgres)) = (Components::get(), require("postgres", Postgres::shared()))
    else {
        return;
    };
    let count: usize =
        std::env::var("GEOCLAIM_TEST_RECORDS").map_or(20_000, |n| n.parse().unwrap());
    for (name, write) in FORMS {
        let place = real.place("plain", 1);
        let settings = KafkaSettings::new(real.kafka.bootstrap());
        let sink = KafkaWriter::open(&settings, &place.name, 1 << 20).unwrap();
        let mut receipts = Vec::new();
        for n in 0..count {
            let record = OutgoingRecord {
                key: Some(format!("f{n}").into()),
                value: Some(write(n).into()),
                headers: Vec::new(),
            };
            receipts.push(sink.send(record).await);
        }
        for receipt in receipts {
            receipt.acknowledged().await.unwrap();
        }
        let database = postgres.create_database().unwrap();
        let output = format!("{}.regional", place.name);
        real.kafka.create_topic(&output, 1, &[]).unwrap();
        for (sink, group) in [
            (postgres.url(&database), "postgis"),
            (format!("kafka:{output}"), "topic"),
        ] {
            let started = Instant::now();
            let args = ["consume", "-e", "--aoi=0,0,9,9", "--report", "json"];
            let args = [&args[..], &["--sink", &sink, "--group", group]].concat();
            let run = binary::run(&args, &place.env, b"");
            assert_eq!(run.code(), 0, "{}", run.stderr);
            let report = run.report();
            println!(
                "{name}, {group}: {:?}, {:.2} s of CPU",
                started.elapsed(),
                run.cpu_seconds
            );
            assert_eq!(report["discarded"], count, "{report}");
        }
        let ledger = "SELECT (SELECT count(*) FROM geoclaim_ledger) + (SELECT count(*) FROM geoclaim_features)";
        assert_eq!(postgres.query(&database, ledger).unwrap(), "0", "{name}");
        let written = bounds(&settings, &output).unwrap();
        let ends: Vec<_> = written.values().map(|partition| partition.end).collect();
        assert_eq!(ends, [0], "{name}");
    }
}
