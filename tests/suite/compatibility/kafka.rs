//! Continues the Kafka topics of the releases, with their copies, output topics and groups.
//!
//! Snapshots, bookmarks and notes have the ids of the topics, which a broker chooses at random. So a
//! proxy gives the new topics the ids of the recorded ones.

use std::{collections::BTreeMap, fs, ops::ControlFlow, path::PathBuf};

use base64::{Engine as _, engine::general_purpose::STANDARD as BASE64};
use geoclaim::{Connection, kafka::KafkaSettings};
use geoclaim_common::kafka::{commit_offsets, read_topic, topic_extent};
use geoclaim_tests::{
    components::{Kafka, Postgres, require},
    kafka_proxy::{BrokerDisguise, KafkaProxy},
};
use rdkafka::{
    ClientConfig,
    message::{Header, OwnedHeaders},
    producer::{BaseProducer, BaseRecord, Producer as _},
    util::Timeout,
};
use serde_json::Value;

use super::{
    changes,
    fixture::{AREA, AREAS_FILE, FORMAT_2_RELEASE, Folder, RELEASE, recorded},
    lines, rows,
};
use crate::support::files_below;

/// Creates a topic of `topics.jsonl` with its records and groups. Returns its id and the recorded one.
fn restore(kafka: &Kafka, topic: &Value) -> [u128; 2] {
    let name = topic["name"].as_str().unwrap();
    let partitions = topic["partitions"].as_array().unwrap();
    // The clock of this machine can be behind the times of the records.
    let any_time = ("message.timestamp.after.max.ms", &*i64::MAX.to_string());
    let settings = [("retention.ms", "-1"), any_time];
    kafka
        .create_topic(name, partitions.len(), &settings)
        .unwrap();
    let mut config = ClientConfig::new();
    config.set("bootstrap.servers", kafka.bootstrap());
    let producer: BaseProducer = config.set("enable.idempotence", "true").create().unwrap();
    let bytes = |text: &Value| text.as_str().map(|text| BASE64.decode(text).unwrap());
    for (records, partition) in partitions.iter().zip(0..) {
        for record in records.as_array().unwrap() {
            let headers = record["headers"].as_array().unwrap().iter();
            let headers = headers.fold(OwnedHeaders::new(), |all, header| {
                let (key, value) = (header[0].as_str().unwrap(), bytes(&header[1]));
                let value = value.as_ref();
                all.insert(Header { key, value })
            });
            let (key, value) = (bytes(&record["key"]), bytes(&record["value"]));
            let mut new = BaseRecord::to(name).partition(partition).headers(headers);
            (new.key, new.payload) = (key.as_ref(), value.as_ref());
            new.timestamp = record["time"].as_i64();
            producer.send(new).map_err(|(error, _)| error).unwrap();
        }
    }
    producer.flush(Timeout::Never).unwrap();
    let settings = KafkaSettings::new(kafka.bootstrap());
    for (group, offsets) in topic["groups"].as_object().unwrap() {
        let offsets = serde_json::from_value(offsets.clone()).unwrap();
        commit_offsets(&settings, name, group, &offsets).unwrap();
    }
    let id = topic_extent(&settings, name).unwrap().topic_id.unwrap();
    let old = u128::from_str_radix(topic["id"].as_str().unwrap(), 16);
    [id, old.unwrap()]
}

/// Returns the content of each note in the store.
fn notes(folder: &Folder) -> BTreeMap<PathBuf, String> {
    let state = folder.join("store/topics/state");
    let is_note = |file: &PathBuf| !file.starts_with(state.join("writers"));
    let files = files_below(&state).into_iter().filter(is_note);
    let read = |file: PathBuf| (file.clone(), fs::read_to_string(file).unwrap());
    files.map(read).collect()
}

/// Continues the groups of `stdout:`, after the third state was published.
fn assert_lines_continue(folder: &Folder, topic: &str) {
    let before = notes(folder);
    lines::assert_continues(folder, &format!("{topic}.lines"));

    // The note of this group has other areas than its last run had, so lines may repeat.
    let mut held = rows::of_input("second");
    lines::follow(folder, &format!("{topic}.moved"), &mut held);
    assert_eq!(held, rows::of_input("third"));

    // Each group writes its new offsets into the note that the release has left.
    let after = notes(folder);
    let updated = before.iter().filter(|(file, note)| after[*file] != **note);
    assert_eq!(updated.count(), 2, "{after:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn copies_output_topics_and_groups_continue_with_their_bookmarks_and_notes() {
    assert_all_continue(RELEASE).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn copies_output_topics_and_groups_of_the_release_with_format_2_continue() {
    assert_all_continue(FORMAT_2_RELEASE).await;
}

/// One test has all steps for a release, because the names of its topics are fixed.
async fn assert_all_continue(release: &str) {
    let kafka = require("kafka", Kafka::shared());
    let (Some(kafka), Some(postgres)) = (kafka, require("postgres", Postgres::shared())) else {
        return;
    };
    let topic = format!("state-{release}");
    let topics = recorded(release, "topics.jsonl");
    let ids = topics
        .iter()
        .map(|line| restore(kafka, &line.parse().unwrap()));
    let disguise = BrokerDisguise::TopicIds(ids.collect::<Vec<_>>().leak());
    let brokers = KafkaProxy::before(kafka.bootstrap(), disguise)
        .unwrap()
        .address();
    let mut folder = Folder::of(release).with_kafka(kafka, &topic);
    folder.set("GEOCLAIM_BROKERS", &brokers);
    let (database, file) = (
        folder.restore("kafka.sql", postgres),
        folder.join("kafka.gpkg"),
    );

    let (areas, url) = (format!("--aoi {AREAS_FILE}"), postgres.url(&database));
    let consumers = [
        format!("gpkg {AREA} --sink kafka.gpkg"),
        format!("layer {areas} --sink kafka.gpkg --layer clipped --clip"),
        format!("postgis {AREA} --sink {url}"),
        format!("whole {areas} --sink kafka:{topic}.whole"),
        format!("clipped {areas} --sink kafka:{topic}.clipped --clip"),
    ];
    let consume = |options: &str| folder.report(&format!("consume -e --group {topic}.{options}"));
    let assert_copies_have = |state| {
        let expected = rows::of_input(state);
        assert_eq!(rows::of_gpkg(&file), expected);
        assert_eq!(rows::of_layer(&file, "clipped"), expected);
        assert_eq!(rows::of_postgis(postgres, &database), expected);
    };
    let bookmarks = || {
        let select = "SELECT DISTINCT consumer || ' ' || topic || ' ' || areas FROM geoclaim_";
        let of_layer = |table| rows::query(&file, &format!("{select}{table}")).join("\n");
        let of_postgis = postgres.query(&database, &format!("{select}bookmarks"));
        [
            of_layer("bookmarks"),
            of_layer("clipped_bookmarks"),
            of_postgis.unwrap(),
        ]
    };
    let passed_on = || {
        let mut count = 0;
        for output in ["whole", "clipped"] {
            let settings = KafkaSettings::new(&brokers);
            let output = format!("{topic}.{output}");
            let visit = |_| {
                count += 1;
                ControlFlow::Continue(())
            };
            read_topic(&settings, &output, visit).unwrap();
        }
        count
    };

    // With another digest of the same areas, a job would replace its bookmarks or its note.
    let before = (bookmarks(), notes(&folder), passed_on());
    for consumer in &consumers {
        let report = consume(consumer);
        assert_eq!([&report["applied"], &report["left"]], [0, 0], "{consumer}");
    }
    assert_eq!((bookmarks(), notes(&folder), passed_on()), before);
    assert_copies_have("second");

    let published = folder.publish("third", "--delete-missing");
    assert_eq!([&published["published"], &published["deleted"]], [3, 1]);
    for consumer in &consumers {
        consume(consumer);
    }
    assert_copies_have("third");
    assert_eq!(passed_on(), before.2 + 2 * 4);
    for output in ["whole", "clipped"] {
        folder.consume(&format!(
            "--topic {topic}.{output} --group behind-{release} --sink {output}.gpkg"
        ));
        let copy = rows::of_gpkg(&folder.join(&format!("{output}.gpkg")));
        assert_eq!(copy, rows::of_input("third"), "{output}");
    }
    let data = Connection::kafka(&brokers, &topic, folder.join("store").to_str().unwrap());
    changes::assert_continues(&data, &format!("{topic}.changes"), false).await;
    if release == FORMAT_2_RELEASE {
        assert_lines_continue(&folder, &topic);
    }

    // The note that the release wrote is the one that counts: other areas change it.
    let before = notes(&folder);
    consume(&format!(
        "whole --aoi=8.4,47.4,9,48 --sink kafka:{topic}.whole"
    ));
    let after = notes(&folder);
    assert!(
        after.keys().eq(before.keys()) && after != before,
        "{after:?}"
    );

    // A first push makes the topic a dataset.
    let handed = folder.run("writer --hand-over push");
    assert_eq!(handed.code(), 0, "{}", handed.stderr);
    folder.push("first");
    for consumer in &consumers[..3] {
        consume(consumer);
    }
    assert_copies_have("first");
}
