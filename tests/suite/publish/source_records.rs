//! Records of `publish --from` that are easily misread: tombstones, partial rows, and oversized records.

use geoclaim_tests::{binary::FinishedRun, sample::point};
use rdkafka::{
    ClientConfig,
    producer::{BaseProducer, BaseRecord, Producer as _},
    util::Timeout,
};
use serde_json::{Value, json};

use super::republish::Republish;

const AREA: &str = "0,0,3,3";

/// Returns `POINT(1 2)` as Debezium writes it.
fn geometry() -> Value {
    json!({"wkb": "AQEAAAAAAAAAAADwPwAAAAAAAABA", "srid": 4326})
}

fn change(id: u32, op: &str, lsn: u32, after: &Value) -> (String, Option<String>) {
    let source = json!({"table": "t", "lsn": lsn});
    let event = json!({"op": op, "before": null, "after": after, "source": source});
    (json!({"id": id}).to_string(), Some(event.to_string()))
}

#[track_caller]
fn assert_counts(run: &FinishedRun, published: u32, rejected: u32) {
    let report = run.report();
    assert_eq!(
        [&report["published"], &report["rejected"]],
        [published, rejected],
        "{}",
        run.stderr
    );
    assert_eq!(run.code(), i32::from(rejected > 0));
}

#[tokio::test]
async fn a_tombstone_with_a_key_in_json_deletes_or_is_reported() {
    let Some(topic) = Republish::new("tombstones", 1) else {
        return;
    };
    let keys = [
        (r#""a""#, "a"),
        (r#"{"id":"b"}"#, "b"),
        (r#"{"schema":{"type":"int32"},"payload":7}"#, "7"),
        ("{0A-1B}", "{0A-1B}"),
        (r#"{"id":"c","town":2}"#, "c"),
        ("", "d"),
    ];
    topic
        .write(keys.map(|(key, id)| (key.into(), Some(point(id, 1.0, 1.0)))))
        .await;
    assert_counts(&topic.run(&[]), 6, 0);
    topic.write(keys.map(|(key, _)| (key.into(), None))).await;
    let run = topic.run(&[]);
    assert_eq!(topic.consume(AREA), ["c", "d"]);
    assert_counts(&run, 4, 2);
    assert!(
        run.stderr.contains("offset 10: cannot delete a feature"),
        "{}",
        run.stderr
    );
}

#[tokio::test]
async fn a_tombstone_of_debezium_deletes_only_if_its_deletion_is_gone() {
    let Some(topic) = Republish::new("tombstones-debezium", 1) else {
        return;
    };
    let row = json!({"geom": geometry()});
    let deletion = change(1, "d", 3, &Value::Null);
    let insertion = change(1, "c", 4, &row);
    let tombstone = |id: u32| (json!({"id": id}).to_string(), None);
    topic
        .write([change(1, "c", 1, &row), change(2, "c", 2, &row)])
        .await;
    // The connector repeats its last events, and the publisher restarts among them.
    topic
        .write([deletion.clone(), tombstone(1), insertion.clone(), deletion])
        .await;
    assert_counts(&topic.run(&[]), 5, 0);
    // Compaction has removed the deletion of the second row.
    topic.write([tombstone(1), insertion, tombstone(2)]).await;
    assert_counts(&topic.run(&[]), 2, 0);
    assert_eq!(topic.consume(AREA), ["1"]);
}

#[tokio::test]
async fn without_schemas_earlier_rows_show_which_null_is_a_geometry() {
    let Some(topic) = Republish::new("partial-rows", 1) else {
        return;
    };
    let row = |geom| json!({"comment": null, "geom": geom, "label": geometry()});
    topic.write([change(1, "c", 1, &row(geometry()))]).await;
    assert_counts(&topic.run(&[]), 1, 0);
    topic
        .write([
            change(1, "u", 2, &row(Value::Null)),
            change(1, "u", 3, &row(geometry())),
        ])
        .await;
    let run = topic.run(&[]);
    assert_counts(&run, 1, 1);
    assert!(run.stderr.contains("large column geom;"), "{}", run.stderr);
}

#[tokio::test]
async fn an_oversized_record_is_reported_with_the_setting_that_reads_it() {
    let Some(topic) = Republish::new("oversized", 1) else {
        return;
    };
    let value = point("large", 1.0, 1.0) + &" ".repeat(21 << 20);
    let codecs = ["zstd", "lz4"];
    for codec in codecs {
        let producer: BaseProducer = ClientConfig::new()
            .set("bootstrap.servers", topic.real.kafka.bootstrap())
            .set("compression.codec", codec)
            .set("message.max.bytes", "30000000")
            .create()
            .unwrap();
        let record = BaseRecord::to(&topic.input).key("large").payload(&value);
        assert!(producer.send(record).is_ok());
        producer.flush(Timeout::Never).unwrap();
    }
    topic
        .write([("small".into(), Some(point("small", 1.0, 1.0)))])
        .await;
    let run = topic.run(&[]);
    assert_counts(&run, 1, 2);
    for words in ["limit of 20971520", "set this Kafka property"] {
        assert_eq!(
            run.stderr.matches(words).count(),
            codecs.len(),
            "{}",
            run.stderr
        );
    }
    let raised = format!("receive.message.max.bytes={}", 3 * value.len());
    assert_counts(
        &topic.run(&["--from-group", &topic.input, "-X", &raised]),
        3,
        0,
    );
}
