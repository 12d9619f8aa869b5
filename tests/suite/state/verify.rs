//! A verification answers whether a copy is complete and current.

use std::sync::{
    Arc,
    atomic::{AtomicBool, Ordering},
};

use geoclaim_tests::components::{Postgres, require};
use serde_json::json;
use tokio::sync::oneshot;

use crate::support::{
    release::{Release, postgis_rows},
    site::{Site, VERIFY, wait_until},
};

#[tokio::test(flavor = "multi_thread")]
async fn verify_says_how_far_behind_a_copy_is_and_exits_with_0_only_if_it_is_equal() {
    let (site, first) = (Site::local(), Release::of(20));
    site.publish(&first).await;
    _ = site.copy().await;
    let equal = site.run(0, VERIFY, "").stdout;
    assert!(equal.contains("the copy is equal: 10 features"), "{equal}");
    let second = first.edited([0, 1]).moved([3]).without([4]);
    site.publish(&second).await;
    let behind = site.run(1, VERIFY, "").stdout;
    for line in [
        "1 missing: id f00003",
        "1 extra: id f00004",
        "1 different: id f00000",
        "4 events behind",
    ] {
        assert!(behind.contains(line), "{behind}");
    }
    assert_eq!(site.rows(), first.west());
    _ = site.copy().await;
    let report = site.run(0, &format!("{VERIFY} --report json"), "").report();
    assert_eq!([&report["behind"], &report["equal"]], [0, 10]);
}

/// Removes, changes, moves and invents a feature.
const EDITS: &str = "DELETE FROM features WHERE feature_id = 'f00000';
    UPDATE features SET properties = '{\"edit\":9}' WHERE feature_id = 'f00002';
    UPDATE features SET feature_id = 'invented' WHERE feature_id = 'f00004'";

fn assert_finds_and_repairs_edits(site: &Site, sink: &str, edit: impl Fn()) {
    let run = |code, command: &str| {
        let line = format!("{command} --aoi=0,0,10,2 --sink {sink} --report json");
        site.run(code, &line, "").report()
    };
    run(0, "consume -e");
    edit();
    let found = json!({"f00000": "missing", "f00002": "different", "f00004": "missing", "invented": "extra"});
    assert_eq!(run(1, "verify")["examples"], found);
    let repaired = run(0, "verify --repair");
    assert_eq!([&repaired["repaired"], &repaired["equal"]], [4, 5]);
    assert_eq!(run(0, "consume -e")["applied"], 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn edits_by_hand_are_found_and_repaired() {
    let (site, release) = (Site::local(), Release::of(10));
    site.publish(&release).await;
    let edit = || {
        // The triggers of the spatial index call functions that this connection lacks.
        let database = site.database();
        let triggers = rusqlite::config::DbConfig::SQLITE_DBCONFIG_ENABLE_TRIGGER;
        database.set_db_config(triggers, false).unwrap();
        database.execute_batch(EDITS).unwrap();
    };
    assert_finds_and_repairs_edits(&site, "c.gpkg", edit);
    assert_eq!(site.rows(), release.west());

    let Some(postgres) = require("postgres", Postgres::shared()) else {
        return;
    };
    let database = postgres.create_database().unwrap();
    let edit = || drop(postgres.query(&database, EDITS).unwrap());
    assert_finds_and_repairs_edits(&site, &postgres.url(&database), edit);
    assert_eq!(postgis_rows(postgres, &database), release.west());
}

#[tokio::test(flavor = "multi_thread")]
async fn verify_is_right_beside_a_running_consumer_while_changes_are_published() {
    let (site, mut release) = (Arc::new(Site::local()), Release::of(40));
    site.publish(&release).await;
    _ = site.copy().await;
    let open = site.job("c.gpkg").open().await.unwrap();
    let status = open.status();
    let (stop, stopped) = oneshot::channel::<()>();
    let consumer = tokio::spawn(open.run_until(async { drop(stopped.await) }));
    let is_done = Arc::new(AtomicBool::new(false));
    let (publishing, ends) = (Arc::clone(&site), Arc::clone(&is_done));
    let publisher = tokio::spawn(async move {
        while !ends.load(Ordering::SeqCst) {
            release = release.edited(0..4).moved(4..8);
            publishing.publish(&release).await;
        }
        release
    });
    wait_until("changes arrive", || status.now().report.applied > 0);
    let verify = || site.job("c.gpkg").verify();
    for _ in 0..3 {
        let verified = verify().await.unwrap();
        // On a busy machine, the consumer can stand still for longer than the job waits.
        let is_right = verified.is_equal() || verified.behind > Some(0);
        assert!(is_right && verified.equal >= 16, "{verified:?}");
    }
    let remove = "DELETE FROM features WHERE feature_id = 'f00020'";
    assert_eq!(site.database().execute(remove, []), Ok(1));
    // The consumer compares its copy after a snapshot, and can restore the row first.
    let verified = verify().await.unwrap();
    let is_restored = site.rows().contains_key("f00020");
    assert!(
        verified.examples.contains_key("f00020") || is_restored,
        "{verified:?}"
    );
    let repaired = verify().repair().await.unwrap();
    assert!(!repaired.examples.contains_key("f00020"), "{repaired:?}");

    is_done.store(true, Ordering::SeqCst);
    let release = publisher.await.unwrap();
    wait_until("the copy is right", || site.rows() == release.west());
    drop(stop);
    assert!(consumer.await.unwrap().unwrap().is_complete());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_snapshot_stays_until_the_verification_that_reads_it_has_ended() {
    let (site, release) = (Site::local(), Release::of(10));
    site.publish(&release).await;
    _ = site.copy().await;
    // The job waits for the copy, and only then looks up the rows that have left in the index.
    let mut release = release.moved(0..10);
    site.publish(&release).await;
    let job = site.job("c.gpkg").verify();
    let progress = job.progress();
    let verification = tokio::spawn(job.into_future());
    wait_until("the state is read", || progress.bytes_read() > 0);
    for _ in 0..2 {
        release = release.edited(0..10);
        site.publish(&release).await;
    }
    let verified = verification.await.unwrap().unwrap();
    assert_eq!(verified.behind, Some(10));
}
