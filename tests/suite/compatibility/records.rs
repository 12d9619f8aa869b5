//! Tests that continue the records and the store of a release.

use geoclaim::kafka::KafkaSettings;
use geoclaim_common::kafka::KafkaTopic;
use geoclaim_tests::components::{Kafka, require};

use super::{
    fixture::{EARLIER_RELEASE, Folder, PLAIN_RELEASE},
    rows,
};
use crate::support::writer_of;

#[tokio::test]
async fn records_of_both_forms_fill_a_new_sink() {
    for records in ["records.jsonl", "cloudevents.jsonl"] {
        let mut folder = Folder::of(PLAIN_RELEASE);
        folder.use_records(records).await;
        let found = folder.report("inspect --resolve");
        let kinds = ["inline", "stored", "deleted"].map(|kind| &found[kind]);
        assert_eq!(kinds, [9, 2, 1], "{records}: {found}");
        folder.consume("--sink gpkg:new.gpkg");
        let copy = rows::of_gpkg(&folder.join("new.gpkg"));
        assert_eq!(copy, rows::of_input("second"), "{records}");
    }
}

#[tokio::test]
async fn records_of_the_earlier_release_give_the_rows_that_it_wrote() {
    let mut folder = Folder::of(EARLIER_RELEASE);
    folder.use_records("records.jsonl").await;
    folder.consume("--sink gpkg:new.gpkg");
    let [new, old] = ["new.gpkg", "features.gpkg"].map(|name| rows::of_gpkg(&folder.join(name)));
    assert_eq!((new.len(), new), (5, old));
}

/// Returns the files of the release, with a new Kafka topic for its store.
fn with_topic(kafka: &Kafka, topic: &str) -> Folder {
    kafka.create_topic(topic, 1, &[]).unwrap();
    Folder::of(PLAIN_RELEASE).with_kafka(kafka, topic)
}

#[tokio::test]
async fn a_named_run_continues_its_history() {
    let Some(kafka) = require("kafka", Kafka::shared()) else {
        return;
    };
    let name = format!("continued-{PLAIN_RELEASE}");
    let folder = with_topic(kafka, &name);
    let topic = KafkaTopic::new(KafkaSettings::new(kafka.bootstrap()), name);
    let writer = writer_of(&topic);
    folder.send("records.jsonl", &writer).await;
    // Of the first state, the spring has changed and the hut was deleted.
    for (state, changes) in [("second", 0), ("first", 2)] {
        folder.publish(state, "--run nightly --delete-missing");
        let report = folder.consume("--consumer region --sink gpkg:features.gpkg");
        assert_eq!(report["applied"], changes, "{state}: {report}");
        let copy = rows::of_gpkg(&folder.join("features.gpkg"));
        assert_eq!(copy, rows::of_input(state), "{state}");
    }
}

#[test]
fn a_missing_feature_is_deleted_after_its_records_have_expired() {
    let Some(kafka) = require("kafka", Kafka::shared()) else {
        return;
    };
    // The topic has the name of the one that the release published to, and no records.
    let folder = with_topic(kafka, &format!("nightly-{PLAIN_RELEASE}"));
    let report = folder.publish("third", "--run nightly --delete-missing --max-delete 1");
    assert_eq!(report["deleted"], 1, "{report}");
    assert_eq!(folder.report("inspect --feature road")["deleted"], 1);
}

#[tokio::test]
async fn a_first_push_continues_a_plain_topic_and_its_copy() {
    let Some(kafka) = require("kafka", Kafka::shared()) else {
        return;
    };
    for release in [EARLIER_RELEASE, PLAIN_RELEASE] {
        let name = format!("pushed-{release}");
        kafka.create_topic(&name, 1, &[]).unwrap();
        let folder = Folder::of(release).with_kafka(kafka, &name);
        let topic = KafkaTopic::new(KafkaSettings::new(kafka.bootstrap()), name);
        let writer = writer_of(&topic);
        folder.send("records.jsonl", &writer).await;
        for state in ["third", "first"] {
            folder.push(state);
            folder.consume("--consumer region --sink gpkg:features.gpkg");
            let copy = rows::of_gpkg(&folder.join("features.gpkg"));
            assert_eq!(copy, rows::of_input(state), "{release}: {state}");
        }
    }
}
