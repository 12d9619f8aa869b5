//! Tests of the sweep through the library: its two cycles, and the bodies it keeps.

use geoclaim_instructions::southern_envelope;
use std::{
    sync::{Arc, Mutex},
    time::Duration,
};

use geoclaim_common::{
    Body, Envelope, Fault, Spool, Timestamp,
    clock::SystemClock,
    envelope::Content,
    retention::{LogRetention, ProtocolTiming, PublishedRetention},
    store::Lifecycle,
};
use geoclaim_producer::sweep::{
    ArchiveLog, BodyReference, ReferenceLog, Sweep, SweepReport, SweepSettings, TopicLog,
};
use geoclaim_tests::faulty::{Behaviour, FaultyStore, Operation};
use object_store::{ObjectStoreExt as _, path::Path};

use crate::support::{AgedStore, make_old};

const TIMING: ProtocolTiming = ProtocolTiming {
    publish_deadline: Duration::from_secs(1),
    margin: Duration::from_secs(20),
    settle_time: Duration::from_secs(2),
    delete_deadline: Duration::from_secs(1),
    grace_period: Duration::from_secs(3),
};

/// In-memory log of envelopes.
#[derive(Debug)]
pub(crate) struct MemoryLog {
    pub(crate) kept: Duration,
    pub(crate) earliest: Option<Timestamp>,
    pub(crate) values: Mutex<Vec<String>>,
}

impl MemoryLog {
    pub(crate) fn of(bodies: &[&Body]) -> Arc<Self> {
        Arc::new(Self {
            kept: Duration::from_secs(10),
            earliest: None,
            values: Mutex::new(bodies.iter().map(|body| envelope(body)).collect()),
        })
    }
}

impl ReferenceLog for MemoryLog {
    fn name(&self) -> &str {
        "memory"
    }

    fn retention(&self) -> Result<LogRetention, Fault> {
        Ok(LogRetention {
            name: "memory".into(),
            kept: self.kept,
            earliest: self.earliest,
        })
    }

    fn read(
        &self,
        visit: &mut dyn FnMut(BodyReference<'_>) -> Result<(), Fault>,
    ) -> Result<(), Fault> {
        let values = self.values.lock().unwrap();
        (0..).zip(values.iter()).try_for_each(|(offset, value)| {
            visit(BodyReference {
                offset,
                value: Some(value.as_bytes()),
                ..BodyReference::default()
            })
        })
    }
}

pub(crate) fn envelope(body: &Body) -> String {
    let claim = body.claim();
    format!(
        r#"{{"feature_id":"f","event_id":"{}","occurred_at":"2026-01-01T00:00:00Z","bbox":[0,0,1,1],"body_key":"{}","body_sha256":"{}","body_bytes":{}}}"#,
        claim.digest,
        claim.key(),
        claim.digest,
        claim.length
    )
}

pub(crate) fn body(name: &str) -> Body {
    Body::new(format!("{{\"name\":\"{name}\"}}").into())
}

impl AgedStore {
    pub(crate) fn sweep(&self, delete: bool, log: &Arc<MemoryLog>) -> Sweep {
        Sweep {
            settings: SweepSettings {
                delete,
                timing: TIMING,
                ..SweepSettings::default()
            },
            store: Arc::clone(&self.store),
            deleter: Arc::clone(&self.store),
            lifecycle: Lifecycle::Never,
            logs: vec![Arc::clone(log) as Arc<dyn ReferenceLog>],
            spool_directory: None,
            counters: Arc::default(),
        }
    }
}

pub(crate) async fn run(sweep: Sweep) -> SweepReport {
    let report = sweep.run(std::future::pending()).await.unwrap();
    if report.refused.is_none() {
        assert_eq!(
            report.listed,
            report.referenced + report.young + report.candidates,
            "{report:?}"
        );
    }
    report
}

/// Checks that a sweep refuses with these words and deletes nothing.
pub(crate) async fn refuses(scene: &AgedStore, bodies: &[&Body], sweep: Sweep, words: &str) {
    let report = run(sweep).await;
    let refused = report.refused.unwrap_or_default();
    assert!(refused.to_string().contains(words), "{refused}");
    assert_eq!(report.deleted, 0);
    assert!(bodies.iter().all(|body| scene.has(body)));
}

pub(crate) async fn grace() {
    tokio::time::sleep(Duration::from_millis(3_100)).await;
}

pub(crate) const OLD: Duration = Duration::from_secs(3_600);

/// Returns a store with an orphan that the next sweep can delete, and a young body.
pub(crate) async fn deletable() -> (AgedStore, Body, Arc<MemoryLog>) {
    let scene = AgedStore::new();
    let orphan = body("orphan");
    let log = MemoryLog::of(&[]);
    scene.put(&orphan, OLD).await;
    scene.put(&body("other"), Duration::ZERO).await;
    assert_eq!(run(scene.sweep(true, &log)).await.candidates, 1);
    grace().await;
    (scene, orphan, log)
}

#[tokio::test(flavor = "multi_thread")]
async fn what_nothing_refers_to_is_planned_and_deleted_a_grace_later() {
    let scene = AgedStore::new();
    let [orphan, other, kept, young] = ["orphan", "other", "kept", "young"].map(body);
    for (body, age) in [
        (&orphan, OLD),
        (&other, OLD),
        (&kept, OLD),
        (&young, Duration::ZERO),
    ] {
        scene.put(body, age).await;
    }
    let foreign = Path::from("geom/readme.txt");
    scene.store.put(&foreign, "not ours".into()).await.unwrap();
    let log = MemoryLog::of(&[&kept]);
    let planned = run(scene.sweep(true, &log)).await;
    assert_eq!((planned.boundary_seconds, planned.refused), (31, None));
    assert_eq!(
        (
            planned.listed,
            planned.referenced,
            planned.young,
            planned.candidates
        ),
        (4, 1, 1, 2)
    );
    assert_eq!(
        (planned.deletable, planned.deleted, planned.ignored),
        (0, 0, 1)
    );
    let announced = PublishedRetention::read(&scene.store)
        .await
        .unwrap()
        .unwrap();
    assert_eq!(
        (announced.boundary, announced.timing),
        (Duration::from_secs(31), TIMING)
    );
    grace().await;
    assert_eq!(
        run(scene.sweep(false, &log)).await.deletable,
        2,
        "a sweep without `delete` deletes nothing"
    );
    // A new envelope refers to one of the planned bodies, as after a renewal by a publisher.
    log.values.lock().unwrap().push(envelope(&other));
    let swept = run(scene.sweep(true, &log)).await;
    assert_eq!(
        (swept.deleted, swept.bytes_deleted, swept.referenced),
        (1, orphan.claim().length, 2),
        "{swept:?}"
    );
    assert!(!scene.has(&orphan) && scene.has(&other) && scene.has(&kept) && scene.has(&young));
    scene.store.head(&foreign).await.unwrap();
    let after = run(scene.sweep(true, &log)).await;
    assert_eq!((after.listed, after.candidates, after.deleted), (3, 0, 0));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_compressed_body_is_kept_and_deleted_as_any_other() {
    let scene = AgedStore::new();
    let compressed = |name: &str| {
        let body = Body::new(format!("{{\"name\":\"{}\"}}", name.repeat(500)).into());
        body.compressed(3, &Spool::default()).unwrap()
    };
    let orphan = compressed("orphan");
    let kept = compressed("kept");
    // The same body, uncompressed. The sweep keeps both objects, because a reference is to a body,
    // not to an encoding.
    let plain = Body::new(kept.bytes().clone());
    for body in [&orphan, &kept, &plain] {
        scene.put(body, OLD).await;
    }
    let log = MemoryLog::of(&[]);
    let referring = Envelope {
        content: Content::Claim(kept.claim()),
        ..southern_envelope(0)
    };
    log.values
        .lock()
        .unwrap()
        .push(String::from_utf8(referring.encode()).unwrap());
    let planned = run(scene.sweep(true, &log)).await;
    assert_eq!(
        (planned.listed, planned.referenced, planned.candidates),
        (3, 2, 1),
        "{planned:?}"
    );
    grace().await;
    let swept = run(scene.sweep(true, &log)).await;
    assert_eq!(
        (swept.deleted, swept.bytes_deleted),
        (1, orphan.claim().stored_length()),
        "{swept:?}"
    );
    assert!(!scene.has(&orphan) && scene.has(&kept) && scene.has(&plain));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_planned_body_that_is_rewritten_starts_a_new_grace_period() {
    let (scene, orphan, log) = deletable().await;
    scene.make_old(&orphan, OLD / 2);
    let report = run(scene.sweep(true, &log)).await;
    assert_eq!(
        (report.candidates, report.deletable, report.deleted),
        (1, 0, 0),
        "the rewritten object starts a new grace period"
    );
}

/// The HEAD request before the delete shows that the body has been rewritten.
#[tokio::test(flavor = "multi_thread")]
async fn a_body_that_is_renewed_between_the_listing_and_the_last_look_is_spared() {
    let (scene, orphan, log) = deletable().await;
    let inner = Arc::clone(&scene.store);
    let key = orphan.claim().key().to_string();
    let path = scene.path(&orphan);
    let store = FaultyStore::new(inner, move |op, asked, _| {
        if op == Operation::Head && asked == key {
            make_old(&path, Duration::ZERO);
        }
        Behaviour::Pass
    });
    let report = run(Sweep {
        store: Arc::new(store),
        ..scene.sweep(true, &log)
    })
    .await;
    assert_eq!(
        (report.deletable, report.spared, report.deleted),
        (1, 1, 0),
        "{report:?}"
    );
    assert!(scene.has(&orphan));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_look_that_takes_longer_than_the_deadline_is_followed_by_no_delete() {
    let (scene, orphan, log) = deletable().await;
    let key = orphan.claim().key().to_string();
    let store = FaultyStore::new(Arc::clone(&scene.store), move |op, asked, _| match op {
        Operation::Head if asked == key => Behaviour::Slow(Duration::from_millis(1_200)),
        _ => Behaviour::Pass,
    });
    let report = run(Sweep {
        store: Arc::new(store),
        ..scene.sweep(true, &log)
    })
    .await;
    assert_eq!(
        (report.deletable, report.unanswered, report.deleted),
        (1, 1, 0),
        "{report:?}"
    );
    assert!(scene.has(&orphan));
}

#[tokio::test(flavor = "multi_thread")]
async fn an_old_record_that_can_still_be_read_lengthens_the_boundary() {
    let scene = AgedStore::new();
    let orphan = body("orphan");
    scene.put(&orphan, OLD).await;
    let now = geoclaim_common::Clock::now(&SystemClock).as_millis();
    let log = Arc::new(MemoryLog {
        earliest: Some(Timestamp::from_millis(now - 7_200_000)),
        kept: Duration::from_secs(10),
        values: Mutex::default(),
    });
    let report = run(scene.sweep(true, &log)).await;
    assert!(
        (7_220..7_230).contains(&report.boundary_seconds),
        "{report:?}"
    );
    assert_eq!((report.young, report.candidates), (1, 0));
}

/// Log that reads records from a broker but has a fixed retention.
#[derive(Debug)]
pub(crate) struct FixedRetentionLog(pub(crate) TopicLog);

impl ReferenceLog for FixedRetentionLog {
    fn name(&self) -> &str {
        self.0.name()
    }

    fn retention(&self) -> Result<LogRetention, Fault> {
        Ok(LogRetention {
            name: "known".into(),
            kept: Duration::from_secs(1),
            earliest: None,
        })
    }

    fn read(
        &self,
        visit: &mut dyn FnMut(BodyReference<'_>) -> Result<(), Fault>,
    ) -> Result<(), Fault> {
        self.0.read(visit)
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn bodies_referenced_by_an_archive_are_kept_and_its_age_extends_the_boundary() {
    let (scene, orphan, log) = deletable().await;
    let archive = scene.folder.path().join("archive.ndjson");
    std::fs::write(&archive, format!("{}\n\n", envelope(&orphan))).unwrap();
    let with_archive = || Sweep {
        logs: vec![
            log.clone() as Arc<dyn ReferenceLog>,
            Arc::new(ArchiveLog::new(archive.clone())),
        ],
        ..scene.sweep(true, &log)
    };
    let report = run(with_archive()).await;
    assert_eq!((report.referenced, report.deleted), (1, 0), "{report:?}");
    assert!(
        report.boundary_seconds > 86_400,
        "the archived envelope is from 1 January 2026"
    );
    std::fs::write(
        &archive,
        envelope(&orphan).replace("occurred_at", "elsewhere"),
    )
    .unwrap();
    refuses(
        &scene,
        &[&orphan],
        with_archive(),
        "line 1 is not an envelope with a time",
    )
    .await;
    std::fs::remove_file(&archive).unwrap();
    refuses(&scene, &[&orphan], with_archive(), "cannot read archive").await;
}
