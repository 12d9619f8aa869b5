//! Ids, versions and times reach the envelope from each kind of input, and invalid ones are refused.

use std::fs;

use geoclaim::{EventMetadata, EventOrder, FaultKind, NewFeature, Timestamp, geo_types::Point};
use serde_json::json;

use super::{line, members, named};
use crate::support::site::Site;

const NAMES: &str = "--event-id-property e --version-property v --time-property t";
const METADATA: [&str; 3] = ["event_id", "version", "occurred_at"];
const TIME: &str = "2001-09-09T01:46:40Z";

#[test]
fn each_kind_of_file_gives_the_same_event() {
    let first = Site::local();
    let feature = line(
        "a",
        json!({"e": 17, "v": 5, "t": "2001-09-09T03:46:40+02:00"}),
    );
    fs::write(first.path("a.geojson"), feature).unwrap();
    fs::write(
        first.path("a.csv"),
        "id,lon,lat,edit,e,v,t\na,1,1,0,17,5,1000000000000\n",
    )
    .unwrap();
    first.run(0, "publish a.geojson", "");
    first.run(0, "export a.gpkg", "");
    first.run(0, "export a.parquet", "");
    for file in ["a.geojson", "a.csv", "a.gpkg", "a.parquet"] {
        let site = Site::local();
        fs::copy(first.path(file), site.path(file)).unwrap();
        let command = format!("publish {file} --id index {NAMES}");
        let dropped = site.run(1, &format!("{command} --drop-columns e"), "");
        assert!(
            dropped.stderr.contains("has the event ids"),
            "{}",
            dropped.stderr
        );
        site.run(0, &format!("{command} --columns edit"), "");
        assert_eq!(
            members(&site, &METADATA),
            json!([["17", 5, TIME]]),
            "{file}"
        );
    }
}

#[test]
fn cloud_events_have_the_metadata_as_attributes() {
    let site = Site::local();
    let deletion =
        format!("--delete a --delete-event-id gone --delete-version -1 --delete-time {TIME}");
    let command = format!("publish - --envelope cloudevents {NAMES} {deletion}");
    site.run(
        0,
        &command,
        &line("a", json!({"e": "é\"", "v": -2, "t": TIME})),
    );
    assert_eq!(
        members(&site, &["id", "sequence", "time"]),
        json!([["é\"", "-2", TIME], ["gone", "-1", TIME]])
    );
}

#[test]
fn an_invalid_id_or_time_costs_only_its_feature() {
    let site = Site::local();
    let cases = [
        (json!({"t": TIME}), "event id: the feature does not have it"),
        (json!({"e": null, "t": TIME}), "event id: it is null"),
        (json!({"e": "", "t": TIME}), "event id: it has 0 bytes"),
        (json!({"e": "x".repeat(257), "t": TIME}), "it has 257 bytes"),
        (json!({"e": "\0", "t": TIME}), "the character NUL"),
        (
            json!({"e": true, "t": TIME}),
            "id: it is no string or number",
        ),
        (json!({"e": 1}), "event time: the feature does not have it"),
        (json!({"e": 1, "t": null}), "event time: it is null"),
        (
            json!({"e": 1, "t": "2001-09-09T01:46:40"}),
            "is no RFC 3339",
        ),
        (json!({"e": 1, "t": 20_010_909}), "\"20010909\" is no"),
    ];
    let invalid = String::from_iter(cases.iter().map(|it| line("a", it.0.clone())));
    let input = invalid + &line("a", json!({"e": "valid", "t": TIME}));
    let run = site.run(
        1,
        "publish - --event-id-property e --time-property t",
        &input,
    );
    for (_, cause) in cases {
        assert!(run.stderr.contains(cause), "{cause}: {}", run.stderr);
    }
    let long_id = format!("--delete a --delete-event-id {}", "x".repeat(257));
    for (options, cause) in [
        ("--delete-version 6", "--delete <ID>"),
        ("--delete a --delete-time 2001-09-09", "with an offset"),
        (&long_id, "it has 257 bytes"),
    ] {
        let run = site.run(2, &format!("publish {options}"), "");
        assert!(run.stderr.contains(cause), "{cause}: {}", run.stderr);
    }
    assert_eq!(members(&site, &["event_id"]), json!([["valid"]]));
}

#[tokio::test(flavor = "multi_thread")]
async fn the_metadata_of_a_feed_is_checked_and_takes_precedence_over_properties() {
    let point = |properties| NewFeature::new("a", &Point::new(1.0, 1.0), properties).unwrap();
    let longest = "x".repeat(256);
    let time = Timestamp::parse_rfc3339(TIME).unwrap();
    for order in [EventOrder::Input, EventOrder::Feature] {
        let site = Site::local();
        let (job, feed) = site.data.feed();
        let micros = EventMetadata::new().occurred_at(Timestamp::from_millis(10_i64.pow(15)));
        for (invalid, cause) in [(named(""), "0 bytes"), (micros, "check its unit")] {
            let fault = feed.delete_with("a", invalid).await.unwrap_err();
            assert!(
                fault.kind == FaultKind::Malformed && fault.to_string().contains(cause),
                "{fault}"
            );
        }
        feed.send(point(json!({"e": "own", "v": 1, "t": TIME})))
            .await
            .unwrap();
        // With an id of the usual length, this record would be just below the inline limit.
        let large = point(json!({"e": "own", "text": "x".repeat(261_650)}));
        feed.send_with(large, named(&longest).version(2).occurred_at(time))
            .await
            .unwrap();
        feed.delete_with("a", named("gone").version(3).occurred_at(time))
            .await
            .unwrap();
        drop(feed);
        let job = job.event_id_property("e").version_property("v");
        let published = job.time_property("t").order(order).await.unwrap();
        assert_eq!(published.report.stored, 1);
        assert_eq!(
            members(&site, &METADATA),
            json!([["own", 1, TIME], [longest, 2, TIME], ["gone", 3, TIME]])
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_source_topic_and_a_named_run_of_a_plain_topic_keep_the_ids() {
    use geoclaim_common::stream::OutgoingRecord;
    use geoclaim_tests::components::Kafka;

    let Some(site) = Site::kafka("named-plain") else {
        return;
    };
    Kafka::shared()
        .unwrap()
        .create_topic("named-plain", 1, &[])
        .unwrap();
    let feature = line("a", json!({"e": "own", "v": 1, "t": TIME}));
    let event = format!(
        r#"{{"specversion":"1.0","id":"other","source":"/","type":"item.update","time":"2020-01-01T00:00:00Z","data":{feature}}}"#
    );
    let source = site
        .data
        .place()
        .writer("named-source", Some(1))
        .await
        .unwrap();
    for value in [Some(feature.clone()), Some(event), None] {
        let record = OutgoingRecord {
            key: Some("a".into()),
            value: value.map(Into::into),
            headers: Vec::new(),
        };
        source.send(record).await.acknowledged().await.unwrap();
    }
    site.run(0, &format!("publish - --run nightly {NAMES}"), &feature);
    let run = site.run(0, &format!("publish --from named-source -e {NAMES}"), "");
    assert!(run.stderr.contains("has no event id"), "{}", run.stderr);
    let found = members(&site, &METADATA);
    for offset in 0..3 {
        assert_eq!(found[offset], json!(["own", 1, TIME]));
    }
}

#[test]
fn a_deletion_with_the_event_id_of_an_upsert_is_not_reported_as_done() {
    let site = Site::local();
    let line = r#"{"type":"Feature","id":"a","properties":{"e":"1"},"geometry":null}"#;
    site.run(0, "publish - --event-id-property e", line);
    let run = site.run(0, "publish --delete a --delete-event-id 1", "");
    assert!(run.stderr.contains("a new event id"), "{}", run.stderr);
    assert_eq!(site.records(), 1);
}
