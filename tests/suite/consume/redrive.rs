//! Tests of `geoclaim redrive` with Apache Kafka and SeaweedFS.

use geoclaim_common::{
    Body,
    kafka::{KafkaSettings, KafkaWriter},
    key,
    stream::{EnvelopeWriter as _, OutgoingRecord},
};
use geoclaim_tests::{
    binary::{self, FinishedRun},
    sample::{large, lines, point},
};
use object_store::ObjectStoreExt as _;

use crate::support::{Components, TopicAndBucket, feature_ids, s3};

const AREA: &str = "0,0,40,40";

/// Topic with records that become dead letters, and a folder with the GeoPackage of the consumer.
struct RedriveFixture {
    place: TopicAndBucket,
    folder: tempfile::TempDir,
}

impl RedriveFixture {
    fn consume(&self) -> FinishedRun {
        let gpkg = format!("gpkg:{}", self.folder.path().join("f.gpkg").display());
        let args = [
            "consume",
            "--aoi",
            AREA,
            "--until-end",
            "--fresh-window",
            "0",
            "--sink",
            &gpkg,
            "--report",
            "json",
        ];
        binary::run(&args, &self.place.env, b"")
    }

    fn redrive(&self, more: &[&str]) -> FinishedRun {
        binary::run(
            &[&["redrive", "--report", "json"], more].concat(),
            &self.place.env,
            b"",
        )
    }

    fn features(&self) -> Vec<String> {
        feature_ids(&self.folder.path().join("f.gpkg"))
    }
}

fn counts(run: &FinishedRun, names: &[&str]) -> Vec<u64> {
    let report = run.report();
    names
        .iter()
        .map(|name| {
            report[name]
                .as_u64()
                .unwrap_or_else(|| panic!("{name}: {report}"))
        })
        .collect()
}

/// Publishes four features and one invalid record.
///
/// The bodies of `a` and `b` are deleted, and the body of `c` is overwritten. `d` is inline and
/// intact.
async fn scene(
    real: &Components,
    name: &str,
) -> (RedriveFixture, Vec<(object_store::path::Path, String)>) {
    let place = real.place(name, 2);
    let text = lines(&[large("a"), large("b"), large("c"), point("d", 1.0, 1.0)]);
    let run = binary::run(&["publish", "--run", "r"], &place.env, text.as_bytes());
    assert_eq!(run.code(), 0, "{}", run.stderr);
    let sink = KafkaWriter::open(
        &KafkaSettings::new(real.kafka.bootstrap()),
        &place.name,
        1 << 20,
    )
    .unwrap();
    let poison = OutgoingRecord {
        key: Some("p".into()),
        value: Some("poison".into()),
        headers: Vec::new(),
    };
    sink.send(poison).await.acknowledged().await.unwrap();
    let store = s3(real, &place.name);
    let bodies: Vec<_> = ["a", "b", "c"]
        .map(|id| {
            (
                key::of(&Body::new(large(id).into()).claim().digest),
                large(id),
            )
        })
        .into();
    store.delete(&bodies[0].0).await.unwrap();
    store.delete(&bodies[1].0).await.unwrap();
    store.put(&bodies[2].0, "{}".into()).await.unwrap();
    (
        RedriveFixture {
            place,
            folder: tempfile::tempdir().unwrap(),
        },
        bodies,
    )
}

#[tokio::test(flavor = "multi_thread")]
async fn letters_are_sent_again_once_their_bodies_are_back_and_twice_changes_nothing() {
    let Some(real) = Components::get() else {
        return;
    };
    let (scene, bodies) = scene(&real, "redrive").await;
    let run = scene.consume();
    assert_eq!(
        counts(&run, &["applied", "dead_lettered"]),
        [1, 4],
        "{}",
        run.stderr
    );

    let run = scene.redrive(&["--send"]);
    assert_eq!(
        counts(
            &run,
            &[
                "letters",
                "sent",
                "body_missing",
                "body_wrong",
                "unreadable"
            ]
        ),
        [4, 0, 2, 1, 1],
        "{}",
        run.stderr
    );
    assert_eq!(run.code(), 1);
    assert!(
        lists_a(&run.stderr, ": not sent: the body is still missing"),
        "{}",
        run.stderr
    );

    let store = s3(&real, &scene.place.name);
    for (key, bytes) in &bodies {
        store.put(key, bytes.clone().into()).await.unwrap();
    }
    let run = scene.redrive(&[]);
    assert_eq!(
        counts(&run, &["would_send", "sent"]),
        [3, 0],
        "without --send nothing is sent"
    );
    let listed = ": can be sent again. It failed because of body_missing: ";
    assert!(lists_a(&run.stderr, listed), "{}", run.stderr);
    let run = scene.redrive(&[
        "--send",
        "--feature",
        "a",
        "--reason",
        "body_missing,body_corrupt",
    ]);
    assert_eq!(
        (counts(&run, &["sent", "not_chosen"]), run.code()),
        (vec![1, 3], 0),
        "{}",
        run.stderr
    );
    assert_eq!(
        counts(&scene.redrive(&["--until", "1h"]), &["not_chosen"]),
        [4]
    );
    assert_eq!(
        counts(
            &scene.redrive(&["--since", "1h"]),
            &["would_send", "sent_before"]
        ),
        [2, 1]
    );
    assert_eq!(
        counts(&scene.consume(), &["applied", "dead_lettered"]),
        [1, 0]
    );

    // Each run sends only letters that no earlier run has sent. `--again` sends all of them, which
    // changes nothing in the sink.
    for (flags, sent, before, applied) in [
        (&["--send"][..], 2, 1, 2),
        (&["--send"], 0, 3, 0),
        (&["--send", "--again"], 3, 0, 0),
    ] {
        assert_eq!(
            counts(&scene.redrive(flags), &["sent", "sent_before"]),
            [sent, before],
            "{flags:?}"
        );
        assert_eq!(
            counts(&scene.consume(), &["consumed", "applied", "duplicate"]),
            [sent, applied, sent - applied]
        );
        assert_eq!(scene.features(), ["a", "b", "c", "d"]);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_letter_that_keeps_failing_is_not_sent_after_the_maximum_number_of_redrives() {
    let Some(real) = Components::get() else {
        return;
    };
    let (scene, bodies) = scene(&real, "redrive-often").await;
    scene.consume();
    let store = s3(&real, &scene.place.name);
    for round in 1..=2 {
        // The body exists when `redrive` checks the letter, and is missing when the consumer
        // fetches it.
        store
            .put(&bodies[0].0, bodies[0].1.clone().into())
            .await
            .unwrap();
        let run = scene.redrive(&["--send", "--feature", "a", "--max-redrives", "2"]);
        assert_eq!(
            counts(&run, &["sent", "superseded"]),
            [1, round - 1],
            "{}",
            run.stderr
        );
        store.delete(&bodies[0].0).await.unwrap();
        assert_eq!(counts(&scene.consume(), &["dead_lettered"]), [1]);
    }
    store
        .put(&bodies[0].0, bodies[0].1.clone().into())
        .await
        .unwrap();
    let run = scene.redrive(&["--send", "--feature", "a", "--max-redrives", "2"]);
    assert_eq!(
        (counts(&run, &["sent", "too_often"]), run.code()),
        (vec![0, 1], 1),
        "{}",
        run.stderr
    );
    let run = scene.redrive(&["--send", "--feature", "a", "--ledger-retention", "0"]);
    assert_eq!(counts(&run, &["sent", "too_old"]), [0, 1], "{}", run.stderr);
}

#[tokio::test(flavor = "multi_thread")]
async fn publishing_again_heals_a_body_that_a_consumer_found_damaged() {
    let Some(real) = Components::get() else {
        return;
    };
    let (scene, bodies) = scene(&real, "heal").await;
    let store = s3(&real, &scene.place.name);
    // Same length as the body, so that only the digest shows the damage.
    let (key, body) = &bodies[2];
    store.put(key, vec![b' '; body.len()].into()).await.unwrap();
    let publish = || {
        let run = binary::run(
            &["publish", "--run", "r", "--report", "json"],
            &scene.place.env,
            lines(&[large("c")]).as_bytes(),
        );
        counts(&run, &["published", "bodies_repaired"])
    };
    assert_eq!(publish(), [1, 0], "no consumer has found the damage yet");
    assert_eq!(
        counts(&scene.consume(), &["applied", "dead_lettered"]),
        [1, 5]
    );
    assert_eq!(publish(), [1, 1]);
    assert_eq!(publish(), [1, 0], "the body is repaired only once");
    assert_eq!(
        counts(
            &scene.redrive(&["--send", "--feature", "c"]),
            &["sent", "superseded"]
        ),
        [1, 1]
    );
    assert_eq!(counts(&scene.consume(), &["applied"]), [1]);
    assert_eq!(scene.features(), ["c", "d"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_redriven_event_does_not_undo_a_newer_state() {
    let Some(real) = Components::get() else {
        return;
    };
    let (scene, bodies) = scene(&real, "redrive-late").await;
    scene.consume();
    let moved = binary::run(
        &["publish", "--run", "later"],
        &scene.place.env,
        point("a", 2.0, 2.0).as_bytes(),
    );
    assert_eq!(moved.code(), 0);
    assert_eq!(counts(&scene.consume(), &["applied"]), [1]);
    s3(&real, &scene.place.name)
        .put(&bodies[0].0, bodies[0].1.clone().into())
        .await
        .unwrap();
    assert_eq!(
        counts(&scene.redrive(&["--send", "--feature", "a"]), &["sent"]),
        [1]
    );
    assert_eq!(
        counts(&scene.consume(), &["stale", "applied"]),
        [1, 0],
        "the redriven event is older than the state in the sink"
    );
}

#[test]
fn a_ledger_that_would_forget_too_early_is_refused_at_the_start() {
    let Some(real) = Components::get() else {
        return;
    };
    let place = real.place("ledger-retention", 1);
    let folder = tempfile::tempdir().unwrap();
    let sink = format!("gpkg:{}", folder.path().join("f.gpkg").display());
    let consume = |days: &str| {
        let args = [
            "consume",
            "--aoi",
            AREA,
            "--until-end",
            "--sink",
            &sink,
            "--ledger-retention",
            days,
        ];
        binary::run(&args, &place.env, b"")
    };
    let run = consume("7");
    // The dead-letter topic needs 32 days: 30 of retention, 1 of segment time, 1 of margin. The
    // input topic needs only 15: 7 + 7 + 1.
    assert_eq!(run.code(), 2);
    assert!(
        run.stderr.contains("after 7d:")
            && run.stderr.contains("keep them for 32d or more")
            && run.stderr.contains("(--ledger-retention)"),
        "{}",
        run.stderr
    );
    assert_eq!(consume("32").code(), 0, "{}", run.stderr);
    let forever = format!("{}-forever", place.name);
    real.kafka
        .create_topic(&forever, 1, &[("retention.ms", "-1")])
        .unwrap();
    let args = [
        "consume",
        "--aoi",
        AREA,
        "--topic",
        &forever,
        "--sink",
        &sink,
        "--ledger-retention",
        "9999",
    ];
    let run = binary::run(&args, &place.env, b"");
    let without = binary::run(
        &[
            "consume",
            "--aoi",
            AREA,
            "--sink",
            "stdout:",
            "--ledger-retention",
            "38",
        ],
        &place.env,
        b"",
    );
    assert!(
        without.code() == 2 && without.stderr.contains("needs a sink that stores features"),
        "{}",
        without.stderr
    );
    assert!(
        run.code() == 2 && run.stderr.contains("keeps records forever"),
        "{}",
        run.stderr
    );
}

/// Returns whether the line for the dead letter of the feature `a` has a verdict.
fn lists_a(printed: &str, verdict: &str) -> bool {
    printed
        .lines()
        .any(|line| line.contains(" a, consumer ") && line.contains(verdict))
}
