//! Tests with a consumer and a producer in Python, which use only the wire format.

use geoclaim::envelope::{Content, Envelope};
use geoclaim_tests::{
    binary::{self, FinishedRun},
    components::{cache, require, workspace},
    python::python,
    sample::{feature, large, lines, point, squares},
};
use object_store::ObjectStoreExt as _;
use serde_json::{Value, json};

use crate::support::{Components, feature_ids, records::envelope_of, s3, site::Site};

/// Runs `consumer.py` on a site with a bucket, and checks its exit code.
fn read(real: &Components, site: &Site, code: i32) -> Option<FinishedRun> {
    let python = require("python", cache::python())?;
    let script = workspace().join("tests/interop/consumer.py");
    let topic = site.data.topic_name();
    let store = format!("{}/{topic}/bodies", real.store.endpoint());
    let args = [
        script.to_str()?,
        real.kafka.bootstrap(),
        topic,
        &store,
        "0,0,40,40",
    ];
    let run = binary::start_program(&python, &args, &[], None).wait();
    assert_eq!(run.code(), code, "{}", run.stderr);
    Some(run)
}

#[test]
fn a_consumer_in_python_follows_a_publisher_with_default_settings_in_both_forms() {
    let Some(real) = Components::get() else {
        return;
    };
    for form in ["geoclaim", "cloudevents"] {
        let site = Site::with_bucket(&real, &format!("python-reads-{form}"));
        let publish = format!("publish - --create-topic --envelope {form}");
        let source = feature("a", &squares(150));
        let text = lines(&[source.clone(), point("b", 1.0, 1.0), point("c", 100.0, 1.0)]);
        site.run(0, &publish, &text);
        site.run(0, &format!("{publish} --delete a"), &point("b", 100.0, 1.0));
        let envelope = Envelope::decode(&site.first_record("a").value.unwrap()).unwrap();
        let Content::Claim(claim) = envelope.content else {
            panic!("the body is not stored");
        };
        assert!(claim.encoded.unwrap().chunks.is_some(), "it has one frame");

        let Some(run) = read(&real, &site, 0) else {
            return;
        };
        let mut found = run.lines();
        found.sort_by_key(|line| line["feature_id"].to_string());
        let outcomes = Vec::from_iter(found.iter().map(|line| &line["outcome"]));
        assert_eq!(
            outcomes,
            ["fetched", "deleted", "inline", "left", "discarded"]
        );
        assert!(found[0]["geojson"] == serde_json::from_str::<Value>(&source).unwrap());
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_consumer_in_python_goes_on_after_a_gap_and_exits_with_1() {
    let Some(real) = Components::get() else {
        return;
    };
    let site = Site::with_bucket(&real, "python-gaps");
    site.run(0, "publish - --create-topic --partitions 1", &large("gone"));
    site.expire();
    site.append(&json!({"feature_id": "invalid"})).await;
    site.run(0, "publish -", &lines(&[large("a"), point("b", 1.0, 1.0)]));
    let envelope = envelope_of(&site.first_record("a"));
    let key = envelope["body_key"].as_str().unwrap().into();
    let store = s3(&real, "python-gaps");
    store.put(&key, "damaged".into()).await.unwrap();

    let Some(run) = read(&real, &site, 1) else {
        return;
    };
    let outcomes = Vec::from_iter(run.lines().iter().map(|line| line["outcome"].clone()));
    assert_eq!(outcomes, ["invalid", "failed", "inline"]);
    for words in ["records are deleted", "cannot decode 1", "last change of a"] {
        assert!(run.stderr.contains(words), "{}", run.stderr);
    }
}

#[test]
fn plain_envelopes_of_a_producer_in_python_are_consumed() {
    let Some(real) = Components::get() else {
        return;
    };
    let place = real.place("python-producer", 2);
    let folder = tempfile::tempdir().unwrap();
    let bodies = folder.path().join("bodies");
    std::fs::create_dir(&bodies).unwrap();
    let Some(output) = python(
        "producer.py",
        &[
            real.kafka.bootstrap(),
            &place.name,
            bodies.to_str().unwrap(),
        ],
        b"",
    ) else {
        return;
    };
    let events = output.lines().count();
    assert!(events >= 3);
    let gpkg = folder.path().join("out.gpkg");
    let sink = format!("gpkg:{}", gpkg.display());
    let args = [
        "consume",
        "--aoi=-180,-90,180,90",
        "-e",
        "--report",
        "json",
        "--sink",
        &sink,
        "--store",
        bodies.to_str().unwrap(),
    ];
    let run = binary::run(&args, &place.env, b"");
    assert_eq!(run.code(), 0, "{}", run.stderr);
    let report = run.report();
    assert_eq!(
        (report["consumed"].as_u64(), report["applied"].as_u64()),
        (Some(events as u64), Some(events as u64)),
        "{report} {}",
        run.stderr
    );
    assert!(report["fetched"].as_u64() >= Some(1));
    assert!(!feature_ids(&gpkg).is_empty());
}
