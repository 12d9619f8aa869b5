//! Reasons for which a sweep refuses to delete.

use std::{
    sync::{Arc, Mutex},
    time::Duration,
};

use futures_util::StreamExt as _;
use geoclaim_common::{
    Body, Digest,
    kafka::KafkaSettings,
    lease::{LeaseResult, Leases as _, StoreLeases},
    store::{Lifecycle, Store},
};
use geoclaim_producer::sweep::{ReferenceLog, Sweep, TopicLog};
use geoclaim_tests::faulty::{Behaviour, FaultyStore, Operation};
use object_store::{ObjectStore as _, ObjectStoreExt as _, path::Path};
use rdkafka::mocking::MockCluster;

use crate::{
    retention::sweep::{
        FixedRetentionLog, MemoryLog, OLD, body, deletable, envelope, grace, refuses, run,
    },
    support::AgedStore,
};

#[tokio::test(flavor = "multi_thread")]
async fn missing_or_contradictory_evidence_stops_the_sweep_before_it_deletes() {
    let scene = AgedStore::new();
    let bodies = ["one", "two", "three", "four"].map(body);
    for body in &bodies {
        scene.put(body, OLD).await;
    }
    let bodies: Vec<&Body> = bodies.iter().collect();
    let log = MemoryLog::of(&bodies[..1]);
    assert_eq!(run(scene.sweep(true, &log)).await.candidates, 3);
    grace().await;
    let sweep = || scene.sweep(true, &log);

    let words = "cannot delete 3 of 4 bodies: one run may delete 50 % at most";
    refuses(&scene, &bodies, sweep(), words).await;
    let lifecycle = Lifecycle::After(Duration::from_secs(30));
    refuses(
        &scene,
        &bodies,
        Sweep {
            lifecycle,
            ..sweep()
        },
        "the bucket's lifecycle deletes bodies after 30 s",
    )
    .await;
    let lifecycle = Lifecycle::Unknown("no permission".into());
    refuses(
        &scene,
        &bodies,
        Sweep {
            lifecycle,
            ..sweep()
        },
        "the bucket's lifecycle is unknown",
    )
    .await;
    refuses(
        &scene,
        &bodies,
        Sweep {
            logs: vec![],
            ..sweep()
        },
        "no topic was given",
    )
    .await;

    let poison = Arc::new(MemoryLog {
        values: Mutex::new(vec![
            envelope(bodies[0]),
            format!("cut {}", bodies[1].claim().digest),
        ]),
        kept: log.kept,
        earliest: None,
    });
    let poisoned = || Sweep {
        logs: vec![poison.clone() as Arc<dyn ReferenceLog>],
        ..sweep()
    };
    refuses(
        &scene,
        &bodies,
        poisoned(),
        "cannot decode record memory/0/1",
    )
    .await;

    let leases = StoreLeases::new(Arc::clone(&scene.store), Duration::from_secs(60));
    let LeaseResult::Won(lease) = leases.claim(Digest::of(b"geoclaim sweep")).await.unwrap() else {
        panic!("no other sweep holds the lease")
    };
    refuses(
        &scene,
        &bodies,
        sweep(),
        "another sweep of this store is running",
    )
    .await;
    leases.release(lease).await.unwrap();

    // A record that an operator has accepted still protects the bodies that its text names.
    let mut ignored_records = poisoned();
    ignored_records.settings.ignored_records = ["memory/0/1".to_owned()].into();
    let report = run(ignored_records).await;
    assert_eq!(
        (report.referenced, report.deleted, report.refused),
        (2, 2, None)
    );
    assert!(scene.has(bodies[1]));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_partition_that_cannot_be_read_stops_the_sweep() {
    let scene = AgedStore::new();
    let orphan = body("orphan");
    let kept = body("kept");
    scene.put(&orphan, OLD).await;
    scene.put(&kept, OLD).await;
    let log = MemoryLog::of(&[&kept]);
    run(scene.sweep(true, &log)).await;
    grace().await;
    let cluster = MockCluster::new(1).unwrap();
    cluster.create_topic("t", 2, 1).unwrap();
    cluster.partition_leader("t", 1, None).unwrap();
    let topic = TopicLog {
        kafka: KafkaSettings::new(cluster.bootstrap_servers()),
        topic: "t".into(),
    };
    let sweep = Sweep {
        logs: vec![
            log.clone() as Arc<dyn ReferenceLog>,
            Arc::new(FixedRetentionLog(topic)),
        ],
        ..scene.sweep(true, &log)
    };
    refuses(
        &scene,
        &[&orphan, &kept],
        sweep,
        "cannot read partition 1 of topic t",
    )
    .await;
    assert_eq!(run(scene.sweep(true, &log)).await.deleted, 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_unreadable_plan_is_reported_and_nothing_is_deleted() {
    let scene = AgedStore::new();
    let orphan = body("orphan");
    scene.put(&orphan, OLD).await;
    let log = MemoryLog::of(&[]);
    let plan = Path::from(format!("sweep/plan/{}.json", orphan.claim().digest.shard()));
    scene.store.put(&plan, "[{]".into()).await.unwrap();
    refuses(
        &scene,
        &[&orphan],
        scene.sweep(true, &log),
        "cannot read the sweep's plan",
    )
    .await;
    scene.store.delete(&plan).await.unwrap();
    assert_eq!(run(scene.sweep(true, &log)).await.candidates, 1);
    assert!(
        scene
            .store
            .list(Some(&Path::from("leases")))
            .next()
            .await
            .is_some()
    );
}

/// A sweep that fails in the middle reports its progress. It releases its lease only when none of
/// its requests can still be in flight.
#[tokio::test(flavor = "multi_thread")]
async fn a_last_look_that_fails_ends_the_sweep_and_the_next_one_goes_on() {
    let (scene, orphan, log) = deletable().await;
    let key = orphan.claim().key().to_string();
    let script = move |op: Operation, asked: &str, before: usize| {
        if op == Operation::Head && asked == key && before == 0 {
            Behaviour::Unavailable
        } else {
            Behaviour::Pass
        }
    };
    let store: Store = Arc::new(FaultyStore::new(Arc::clone(&scene.store), script));
    let sweep = || Sweep {
        store: Arc::clone(&store),
        ..scene.sweep(true, &log)
    };
    let report = run(sweep()).await;
    let refused = report.refused.clone().unwrap_or_default().to_string();
    assert!(
        refused.contains("503") && report.deleted == 0 && scene.has(&orphan),
        "{report:?}"
    );
    let report = run(sweep()).await;
    assert_eq!((report.refused, report.deleted), (None, 1));
}
