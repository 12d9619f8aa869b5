//! The test vectors in `tests/interop/vectors`, run by geoclaim and by the reader in Python.

use std::{collections::BTreeMap, fs};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use geoclaim::envelope::{Content, Envelope};
use geoclaim_common::{
    fetch::{BodyDestination, fetch},
    patch::PatchCheck,
    store,
    stream::OutgoingRecord,
};
use geoclaim_tests::{
    components::{Kafka, workspace},
    python::python,
};
use serde_json::{Value, json};

use crate::support::site::Site;

/// The area of all histories.
const AREA: &str = "170,0,180,10";

/// The event that a consumer holds of each feature.
type HeldEventIds = BTreeMap<String, String>;

fn vectors(name: &str) -> Vec<Value> {
    let file = workspace().join(format!("tests/interop/vectors/{name}.json"));
    let all: Vec<Value> = serde_json::from_slice(&fs::read(file).unwrap()).unwrap();
    assert!(!all.is_empty());
    all
}

fn text(value: &Value) -> String {
    value.as_str().unwrap().to_owned()
}

fn store_objects(site: &Site, vectors: &[Value]) {
    let objects = vectors.iter().filter_map(|it| it["objects"].as_object());
    for (key, object) in objects.flatten() {
        let path = site.path("bodies").join(key);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, STANDARD.decode(text(object)).unwrap()).unwrap();
    }
}

/// Returns an envelope in the form of the member `event` of a vector.
fn event_of(envelope: Envelope) -> Value {
    let mut event = json!({
        "feature_id": envelope.feature_id,
        "event_id": envelope.event_id,
        "version": envelope.version,
        "crs": envelope.crs,
        "bbox": envelope.bbox.map(|it| it.to_array()),
        "vertex_count": envelope.vertex_count,
        "deleted": envelope.content == Content::Deleted,
    });
    match envelope.content {
        Content::Inline(body) => event["geojson"] = serde_json::from_slice(&body.bytes).unwrap(),
        Content::Claim(claim) => {
            event["claim"] = json!({
                "key": claim.key().to_string(),
                "sha256": claim.digest.to_string(),
                "bytes": claim.length,
            });
        }
        Content::Deleted => {}
    }
    event.as_object_mut().unwrap().retain(|_, it| !it.is_null());
    event
}

/// Returns a record of a history whose earlier records have got `offsets` in the topic.
fn record_of(history: &Value, record: &Value, offsets: &[i64]) -> OutgoingRecord {
    let header = |(name, value): (&String, &Value)| {
        let mut value = text(value);
        if name == "geoclaim.redriven_from" {
            let original: usize = value.strip_prefix("0 ").unwrap().parse().unwrap();
            value = format!("0 {}", offsets[original]);
        }
        (name.clone(), Some(value.into()))
    };
    let headers = record["headers"].as_object().into_iter().flatten();
    OutgoingRecord {
        key: Some(text(&history["key"]).into()),
        value: record["value"].as_str().map(|it| it.to_owned().into()),
        headers: headers.map(header).collect(),
    }
}

/// Sends all histories side by side to one partition, so that they end in the same round. Calls
/// `check` after each of the last five rounds. Returns what a consumer holds at the end.
async fn send_histories(site: &Site, check: impl Fn(&HeldEventIds)) -> HeldEventIds {
    let histories = vectors("histories");
    store_objects(site, &histories);
    site.run(0, "publish --delete none --create-topic --partitions 1", "");
    let writer = site.data.place().writer(site.data.topic_name(), None);
    let writer = writer.await.unwrap();
    let mut next_offset = site.records();
    let mut offsets = vec![Vec::new(); histories.len()];
    let mut held = HeldEventIds::new();
    for rounds_left in (0..5).rev() {
        for (history, offsets) in histories.iter().zip(&mut offsets) {
            let records = history["records"].as_array().unwrap();
            for record in &records[offsets.len()..records.len().saturating_sub(rounds_left)] {
                let sent = writer.send(record_of(history, record, offsets)).await;
                sent.acknowledged().await.unwrap();
                offsets.push(next_offset);
                next_offset += 1;
                match record["holds"].as_str() {
                    Some(event) => held.insert(text(&history["key"]), event.to_owned()),
                    None => held.remove(&text(&history["key"])),
                };
            }
        }
        check(&held);
    }
    held
}

fn consume(site: &Site) -> HeldEventIds {
    site.run(0, &format!("consume -e --aoi={AREA} --sink c.gpkg"), "");
    let database = site.database();
    let query = database.prepare("SELECT feature_id, event_id FROM features");
    let mut query = query.unwrap();
    let rows = query.query_map([], |row| Ok((row.get(0)?, row.get(1)?)));
    rows.unwrap().map(Result::unwrap).collect()
}

#[test]
fn each_envelope_decodes_to_its_event_or_is_refused() {
    for vector in vectors("envelopes") {
        let value = text(&vector["value"]);
        for decoded in [
            Envelope::decode(value.as_bytes()),
            Envelope::decode_shared(&value.clone().into()),
        ] {
            let event = decoded.map_or(Value::Null, event_of);
            assert_eq!(event, vector["event"], "{}", vector["name"]);
        }
    }
}

#[tokio::test]
async fn each_body_is_verified_or_fails_for_its_reason() {
    let site = Site::local();
    let bodies = vectors("bodies");
    store_objects(&site, &bodies);
    let store = store::open(site.path("bodies").to_str().unwrap()).unwrap();
    for vector in bodies {
        let name = &vector["name"];
        let envelope = Envelope::decode(text(&vector["value"]).as_bytes()).unwrap();
        let Content::Claim(claim) = envelope.content else {
            panic!("{name} has no claim check");
        };
        match fetch(&store, claim, BodyDestination::Memory).await {
            Ok(body) => {
                let body = String::from_utf8(body.unwrap().bytes().to_vec()).unwrap();
                assert_eq!(vector["body"], body, "{name}");
            }
            Err(fault) => assert_eq!(vector["error"], fault.kind.reason(), "{name}: {fault}"),
        }
    }
}

#[test]
fn each_envelope_names_its_patch_or_none() {
    for vector in vectors("patches") {
        let envelope = Envelope::decode(text(&vector["value"]).as_bytes()).unwrap();
        let Content::Claim(claim) = envelope.content else {
            panic!("{} has no claim check", vector["name"]);
        };
        let patch = PatchCheck::of(&envelope).map(|patch| {
            json!({
                "key": patch.key(&claim.digest).to_string(),
                "base_sha256": patch.base_digest.to_string(),
                "base_bytes": patch.base_length,
                "bytes": patch.length,
            })
        });
        assert_eq!(json!(patch), vector["patch"], "{}", vector["name"]);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_copy_follows_each_history_and_a_snapshot_has_its_result() {
    let site = Site::local();
    let held = send_histories(&site, |held| assert_eq!(&consume(&site), held)).await;
    site.snapshot_and_trim().await;
    site.lose_copy();
    assert_eq!(consume(&site), held);
}

#[tokio::test(flavor = "multi_thread")]
async fn both_consumers_get_the_result_of_each_history_from_kafka() {
    let Some(site) = Site::kafka("vectors") else {
        return;
    };
    let expected = send_histories(&site, |_| {}).await;
    assert_eq!(consume(&site), expected);

    let brokers = Kafka::shared().unwrap().bootstrap();
    let store = site.path("bodies");
    let args = [brokers, "vectors", store.to_str().unwrap(), AREA];
    let Some(output) = python("consumer.py", &args, b"") else {
        return;
    };
    let mut held = HeldEventIds::new();
    for line in output.lines() {
        let line: Value = serde_json::from_str(line).unwrap();
        match line["outcome"].as_str().unwrap() {
            "inline" | "fetched" => held.insert(text(&line["feature_id"]), text(&line["event_id"])),
            "deleted" | "left" => held.remove(&text(&line["feature_id"])),
            _ => None,
        };
    }
    assert_eq!(held, expected);
}

#[test]
fn the_reader_in_python_and_the_schema_pass_all_vectors() {
    let Some(output) = python("check_vectors.py", &[], b"") else {
        return;
    };
    let count = |name| format!("{name} {}\n", vectors(name).len());
    let counts = ["envelopes", "bodies", "patches", "histories"].map(count);
    assert_eq!(output, counts.concat());
}
