//! Tests of the maintenance commands with Apache Kafka and SeaweedFS: `sweep` and `janitor`.

use std::{
    path::PathBuf,
    time::{Duration, Instant},
};

use geoclaim_common::{
    Body,
    kafka::{KafkaSettings, KafkaWriter},
    key,
    stream::{EnvelopeWriter as _, OutgoingRecord},
};
use geoclaim_tests::{
    binary::{self, FinishedRun},
    sample::{large, lines},
};
use object_store::path::Path;

use crate::support::{Components, TopicAndBucket, files_below, make_old, site::wait_until};

/// Flags that scale the protocol times down. With a retention of one minute, the boundary is
/// 81 s (60 + 2 + 19).
pub(crate) const SCALED: [&str; 12] = [
    "--publish-deadline",
    "2s",
    "--margin",
    "19s",
    "--grace",
    "5s",
    "--settle",
    "2s",
    "--delete-deadline",
    "1s",
    "-X",
    "message.timeout.ms=900",
];

/// Topic with a retention of one minute, which is longer than each test takes, and a local store
/// with a referenced body and an orphan, both two hours old.
pub(crate) struct MaintenanceFixture {
    pub(crate) place: TopicAndBucket,
    pub(crate) folder: tempfile::TempDir,
}

const ORPHAN: &str = r#"{"type":"Point","coordinates":[1,1]}"#;

impl MaintenanceFixture {
    pub(crate) fn new(real: &Components, name: &str) -> Self {
        let mut place = real.place(name, 2);
        let topic = format!("{}-short", place.name);
        real.kafka
            .create_topic(
                &topic,
                2,
                &[("retention.ms", "60000"), ("segment.ms", "10000")],
            )
            .unwrap();
        let folder = tempfile::tempdir().unwrap();
        let store = folder.path().to_str().unwrap().to_owned();
        place.env.extend([
            ("GEOCLAIM_STORE".to_owned(), store),
            ("GEOCLAIM_TOPIC".into(), topic),
        ]);
        let local = Self { place, folder };
        let run = local.run(
            &["publish", "--run", "r"],
            lines(&[large("kept")]).as_bytes(),
        );
        assert_eq!(run.code(), 0, "{}", run.stderr);
        let orphan = local.path(&key::of(&Body::new(ORPHAN.into()).claim().digest));
        std::fs::create_dir_all(orphan.parent().unwrap()).unwrap();
        std::fs::write(&orphan, ORPHAN).unwrap();
        for path in [&orphan, &local.kept()] {
            make_old(path, Duration::from_secs(7_200));
        }
        local
    }

    pub(crate) fn run(&self, args: &[&str], input: &[u8]) -> FinishedRun {
        binary::run(args, &self.place.env, input)
    }

    pub(crate) fn sweep(&self, more: &[&str]) -> FinishedRun {
        self.run(
            &[&["sweep", "--report", "json"][..], &SCALED, more].concat(),
            b"",
        )
    }

    pub(crate) fn path(&self, key: &Path) -> PathBuf {
        self.folder.path().join(key.as_ref())
    }

    pub(crate) fn orphan(&self) -> PathBuf {
        self.path(&key::of(&Body::new(ORPHAN.into()).claim().digest))
    }

    pub(crate) fn kept(&self) -> PathBuf {
        self.path(&key::of(&Body::new(large("kept").into()).claim().digest))
    }
}

fn refused(local: &MaintenanceFixture, run: &FinishedRun, words: &str) {
    let report = run.report();
    let refused = report["refused"].as_str().unwrap_or_default();
    assert!(refused.contains(words), "{words}: {report}\n{}", run.stderr);
    assert_eq!((run.code(), &report["deleted"]), (1, &0.into()));
    assert!(run.stderr.contains("nothing was deleted"), "{}", run.stderr);
    assert!(local.orphan().exists() && local.kept().exists());
}

pub(crate) async fn send(bootstrap: &str, topic: &str, value: &str) {
    let sink = KafkaWriter::open(&KafkaSettings::new(bootstrap), topic, 1 << 20).unwrap();
    let record = OutgoingRecord {
        key: Some("k".into()),
        value: Some(value.to_owned().into()),
        headers: Vec::new(),
    };
    sink.send(record).await.acknowledged().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn unsafe_settings_and_unreadable_topics_stop_a_sweep_before_it_deletes() {
    let Some(real) = Components::get() else {
        return;
    };
    let local = MaintenanceFixture::new(&real, "stops");
    let topic = |end: &str| format!("{}-{end}", local.place.name);
    for (end, settings) in [
        ("forever", &[("retention.ms", "-1")][..]),
        ("compacted", &[("cleanup.policy", "compact")]),
        ("both", &[("cleanup.policy", "compact,delete")]),
        ("poisoned", &[("retention.ms", "10000")]),
    ] {
        real.kafka.create_topic(&topic(end), 1, settings).unwrap();
    }
    let planned = local.sweep(&["--delete"]);
    assert_eq!(
        (planned.code(), &planned.report()["candidates"]),
        (0, &1.into()),
        "{}",
        planned.stderr
    );
    wait_until("the grace period is over", || {
        local.sweep(&[]).report()["deletable"] == 1
    });
    let also = |end: &str| local.sweep(&["--delete", "--also-topic", &topic(end)]);
    refused(
        &local,
        &also("forever"),
        "keeps records forever (retention.ms=-1)",
    );
    refused(&local, &also("compacted"), "is compacted");
    refused(&local, &also("both"), "is compacted");
    refused(&local, &also("nosuch"), "does not exist");
    send(real.kafka.bootstrap(), &topic("poisoned"), "poison").await;
    refused(
        &local,
        &also("poisoned"),
        &format!("cannot decode record {}/0/0", topic("poisoned")),
    );
    refused(
        &local,
        &local.sweep(&["--delete", "--body-lifecycle", "0"]),
        "the bucket's lifecycle deletes bodies after 0 s",
    );
    refused(
        &local,
        &local.sweep(&["--delete", "--max-share", "49"]),
        "cannot delete 1 of 2 bodies",
    );

    // A slow sweep, because it may send only one request per second.
    let slow = [&["sweep", "--rate", "1"][..], &SCALED].concat();
    let mut slow = binary::start(&slow, &local.place.env, None);
    let leases = local.folder.path().join("leases");
    let claims = || {
        files_below(&leases)
            .iter()
            .filter(|path| path.to_string_lossy().ends_with(".claim"))
            .count()
    };
    let before = claims();
    let since = Instant::now();
    while claims() == before && since.elapsed() < Duration::from_secs(30) {
        std::thread::sleep(Duration::from_millis(5));
    }
    refused(
        &local,
        &local.sweep(&["--delete"]),
        "another sweep of this store is running",
    );
    slow.signal("INT");
    let slow = slow.wait();
    assert!(
        slow.code() == 1
            && slow
                .stderr
                .contains("the sweep was stopped\nhint: run it again"),
        "{}",
        slow.stderr
    );

    let swept = local.sweep(&["--delete"]);
    assert_eq!(
        (swept.code(), &swept.report()["deleted"]),
        (0, &1.into()),
        "{}",
        swept.stderr
    );
    assert!(!local.orphan().exists() && local.kept().exists());
}

#[test]
fn a_sweep_wants_every_topic_that_has_published_to_its_store() {
    let Some(real) = Components::get() else {
        return;
    };
    let mut local = MaintenanceFixture::new(&real, "topics");
    let other = format!("{}-other", local.place.name);
    real.kafka
        .create_topic(&other, 1, &[("retention.ms", "10000")])
        .unwrap();
    local
        .place
        .env
        .push(("GEOCLAIM_TOPIC".into(), other.clone()));
    assert_eq!(
        local
            .run(&["publish"], lines(&[large("elsewhere")]).as_bytes())
            .code(),
        0
    );
    local.place.env.pop();
    assert_eq!(local.sweep(&[]).code(), 0);
    assert_eq!(local.sweep(&["--delete", "--also-topic", &other]).code(), 0);
    let forgotten = local.sweep(&["--delete", "--forget-topic", &other]);
    assert!(
        forgotten.code() == 2 && forgotten.stderr.contains("it exists at"),
        "an existing topic must not be forgotten: {}",
        forgotten.stderr
    );

    // A topic of the same name in another cluster.
    let elsewhere = format!("{}@elsewhere", local.place.name);
    let listed = local.kept().ancestors().nth(3).unwrap().join("topics");
    std::fs::write(listed.join(&elsewhere), "").unwrap();
    let also = ["--delete", "--also-topic", &other];
    refused(&local, &local.sweep(&also), &elsewhere);
    let forgotten = local.sweep(&[&also[..], &["--forget-topic", &elsewhere]].concat());
    assert_eq!(forgotten.code(), 0, "{}", forgotten.stderr);
}

#[tokio::test(flavor = "multi_thread")]
async fn leftovers_are_listed_and_removed_when_they_are_old() {
    let Some(real) = Components::get() else {
        return;
    };
    let local = MaintenanceFixture::new(&real, "janitor");
    let staging = PathBuf::from(format!("{}#1", local.kept().display()));
    std::fs::write(&staging, "half").unwrap();
    let foreign = local.kept().ancestors().nth(3).unwrap().join("invoice #7");
    std::fs::write(&foreign, "").unwrap();
    make_old(&foreign, Duration::from_secs(90_000));
    let janitor =
        |more: &[&str]| local.run(&[&["janitor", "--report", "json"], more].concat(), b"");
    assert_eq!(
        janitor(&["--delete"]).report()["staging_files"],
        0,
        "a young staging file may belong to a running write"
    );
    make_old(&staging, Duration::from_secs(90_000));
    let listed = janitor(&[]);
    assert_eq!(
        (
            &listed.report()["staging_files"],
            &listed.report()["deleted"]
        ),
        (&1.into(), &0.into())
    );
    assert!(
        listed.stderr.contains("#1") && staging.exists(),
        "{}",
        listed.stderr
    );
    assert_eq!(janitor(&["--delete"]).report()["deleted"], 1);
    assert!(!staging.exists() && local.kept().exists() && local.orphan().exists());
    assert!(foreign.exists(), "other programs can use the directory");

    let place = real.place("uploads", 1);
    let (status, answer) = real
        .store
        .ask(
            "POST",
            &format!(
                "/{}/bodies/geom/ab/{}.json?uploads",
                place.name,
                "ab".repeat(32)
            ),
            b"",
        )
        .unwrap();
    assert_eq!(status, 200, "{answer}");
    for other in [
        "elsewhere/part.json",
        "bodies/backups/part.json",
        "bodies/geom/ab/part.json",
    ] {
        let upload = format!("/{}/{other}?uploads", place.name);
        let (status, answer) = real.store.ask("POST", &upload, b"").unwrap();
        assert_eq!(status, 200, "{answer}");
    }
    let janitor = |more: &[&str]| {
        binary::run(
            &[&["janitor", "--report", "json"], more].concat(),
            &place.env,
            b"",
        )
    };
    assert_eq!(janitor(&[]).report()["uploads"], 0);
    wait_until("the upload is a second old", || {
        janitor(&["--older-than", "1s"]).report()["uploads"] != 0
    });
    let run = janitor(&["--older-than", "1s", "--delete"]);
    assert_eq!(
        run.report()["uploads"],
        1,
        "only uploads in the folders of the store may be removed: {}",
        run.stderr
    );
    assert_eq!(janitor(&["--older-than", "0s"]).report()["uploads"], 0);
}
