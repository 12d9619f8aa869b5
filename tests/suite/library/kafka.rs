//! Jobs with Apache Kafka: topics, their registration, retention and notices.

use std::{process::Command, time::Duration};

use geoclaim::{
    Connection, ConsumeSettings, Referrers, Setting, object_store::ObjectStoreExt as _,
    retention::SweepSettings, sink::OutputOptions, store::Lifecycle,
};
use geoclaim_tests::{
    binary,
    components::{Kafka, Postgres, datasets, require},
};
use tempfile::TempDir;

use super::points;
use crate::support::{Components, s3};

/// Returns a connection to a new topic with two points, and the folder with its store.
pub(super) async fn published(name: &str) -> Option<(Connection, TempDir)> {
    let kafka = require("kafka", Kafka::shared())?;
    let folder = tempfile::tempdir().unwrap();
    let store = format!("file://{}/store", folder.path().display());
    let connection = Connection::kafka(kafka.bootstrap(), format!("library-{name}"), store);
    let job = || connection.publish(points(&[("a", 1), ("b", 20)]));
    assert_eq!(job().await.unwrap_err().settings(), [Setting::CreateTopic]);
    job().create_topic(2).await.unwrap();
    Some((connection, folder))
}

#[tokio::test(flavor = "multi_thread")]
async fn a_sweep_finds_the_topics_that_a_consumer_writes() {
    let Some((connection, _folder)) = published("swept").await else {
        return;
    };
    let mut output = OutputOptions::default();
    output.create_topic = true;
    let region = connection.clone().dead_letter_topic("library-letters");
    let job = region.consume("kafka:library-output").output(output);
    assert_eq!(
        job.group("swept").until_end().await.unwrap().report.applied,
        2
    );

    let mut referrers = Referrers::default();
    referrers.lifecycle = Some(Lifecycle::Never);
    let refusal = async |referrers: &Referrers| {
        let sweep = connection.sweep(SweepSettings::default(), referrers).await;
        let report = sweep.unwrap().run(std::future::pending()).await;
        report.unwrap().report.refused
    };
    assert_eq!(refusal(&referrers).await, None);
    referrers.also_topics = vec!["library-letters".into(), "library-output".into()];
    assert_eq!(refusal(&referrers).await, None);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_ledger_must_outlive_the_records_of_plain_topics() {
    let Some(kafka) = require("kafka", Kafka::shared()) else {
        return;
    };
    // With a state, the consumer prunes its ledger by what the topic still has.
    kafka.create_topic("library-ledger", 1, &[]).unwrap();
    let folder = tempfile::tempdir().unwrap();
    let connection = Connection::kafka(kafka.bootstrap(), "library-ledger", "memory://");
    let features = points(&[("a", 1), ("b", 20)]);
    connection.publish(features).await.unwrap();
    let job = |days: u64| {
        let settings = ConsumeSettings {
            ledger_retention: Some(Duration::from_secs(days * 86_400)),
            ..ConsumeSettings::default()
        };
        let job = connection.consume(folder.path().join("c.gpkg").to_str().unwrap());
        job.settings(settings).group("ledger").until_end()
    };
    let fault = job(7).await.unwrap_err();
    assert!(
        fault
            .message
            .without_settings()
            .to_string()
            .contains("would be applied twice"),
        "{fault}"
    );
    assert_eq!(fault.settings(), [Setting::LedgerRetention]);
    assert_eq!(job(60).await.unwrap().report.applied, 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_example_keeps_a_regional_copy_of_the_countries_from_compressed_bodies() {
    let (Some(real), Some(postgres), Some(countries)) = (
        Components::get(),
        require("postgres", Postgres::shared()),
        require("countries-land-10m", datasets::countries()),
    ) else {
        return;
    };
    let (place, database) = (
        real.place("library", 1),
        postgres.create_database().unwrap(),
    );
    // Six in the area, two beside it, and one whose body has a chunk table.
    let codes = [
        "AUT", "CHE", "DEU", "FRA", "ITA", "LIE", "CZE", "SVN", "RUS",
    ];
    let file = tempfile::NamedTempFile::with_suffix(".geojsonl").unwrap();
    datasets::copy_countries(&countries, &codes, file.path()).unwrap();
    let run = Command::new(binary::example("countries"))
        .arg(file.path())
        .envs(place.env)
        .env("POSTGIS", postgres.url(&database))
        .output()
        .unwrap();
    assert!(run.status.success(), "{run:?}");
    assert!(run.stdout.starts_with(b"9 published\n"), "{run:?}");
    let query = "SELECT string_agg(feature_id, ',' ORDER BY feature_id) FROM features";
    assert_eq!(
        postgres.query(&database, query).unwrap().trim(),
        "AUT,CHE,DEU,FRA,ITA"
    );

    // A consumer can fetch a part only of a compressed body with a chunk table.
    let connection = Connection::kafka(real.kafka.bootstrap(), "countries", "");
    let mut records = connection.place().read("countries", |record| {
        std::ops::ControlFlow::Continue(record.key.as_deref() == Some(b"RUS"))
    });
    let russia = records.recv().await.unwrap().unwrap().value.unwrap();
    let geoclaim::envelope::Content::Claim(claim) = geoclaim::envelope::Envelope::decode(&russia)
        .unwrap()
        .content
    else {
        panic!("the body is inline");
    };
    assert!(claim.encoded.is_some_and(|stored| stored.chunks.is_some()));
    let stored = s3(&real, &place.name).head(&claim.key()).await.unwrap();
    assert!(stored.size < claim.length / 2);
}
