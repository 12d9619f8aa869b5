//! A publisher compares its input with the state, and sends only what has changed.

use std::{
    fs,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
        mpsc,
    },
};

use geoclaim::{Notice, PublishSettings, Published, Source};
use geoclaim_tests::sample::large;

use super::PUBLISH;
use crate::support::{
    files_below,
    release::{Line, Release, id},
    site::{Site, wait_until},
};

/// Returns the numbers of added, changed, unchanged and deleted features.
fn counts(published: &Published) -> [u64; 4] {
    let changes = published.changes.unwrap();
    let deleted = published.deleted;
    [changes.added, changes.changed, changes.unchanged, deleted]
}

#[tokio::test(flavor = "multi_thread")]
async fn the_last_publish_wins_under_any_run_name() {
    let (site, first) = (Site::local(), Release::of(20));
    let second = first.edited(0..4).without(4..6);
    for (release, run, expected) in [
        (&first, "n", [20, 0, 0, 0]),
        (&second, "other", [0, 4, 14, 2]),
        (&first, "n", [2, 4, 14, 0]),
        (&first, "third", [0, 0, 20, 0]),
    ] {
        let published = site.whole(release).run_name(run).await.unwrap();
        assert_eq!(counts(&published), expected);
        _ = site.assert_copies(release).await;
    }
    assert_eq!(site.records(), 20 + 6 + 6);
    site.whole(&first).resend().await.unwrap();
    assert_eq!(site.records(), 32 + 20);
    assert_eq!(site.assert_copies(&first).await.report.applied, 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_partial_export_is_refused_above_the_limit() {
    let (site, whole) = (Site::local(), Release::of(20));
    site.publish(&whole).await;
    let part = whole.without(2..20);
    for limit in ["", "--max-delete 17", "--max-delete 89%"] {
        let run = site.run(
            1,
            &format!("publish - --delete-missing {limit}"),
            &part.text(),
        );
        assert!(run.stderr.contains("lacks 18 of 20"), "{}", run.stderr);
    }
    _ = site.assert_copies(&whole).await;
    site.run(0, PUBLISH, &part.text());
    _ = site.assert_copies(&part).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn two_publishers_of_the_whole_dataset_do_not_mix() {
    for site in Site::local_and_kafka("state-turns") {
        let (first, second) = (Release::of(10), Release::of(8).edited(0..8));
        let (input, sources) = mpsc::channel();
        let job = site.data.publish(sources).create_topic(2).delete_missing();
        let open = job.open().await.unwrap();
        let status = open.status();
        let early = tokio::spawn(open.run_until(std::future::pending()));
        input
            .send(first.without(5..10).sources().into_iter().next().unwrap())
            .unwrap();
        wait_until("half is read", || {
            status.now().changes.is_some_and(|it| it.added == 5)
        });

        let waits = Arc::new(AtomicBool::new(false));
        let seen = Arc::clone(&waits);
        let data = site.data.clone().on_notice(move |notice| {
            seen.fetch_or(*notice == Notice::WaitingForPublisher, Ordering::SeqCst);
        });
        let late = data.publish(second.sources()).delete_missing();
        let late = tokio::spawn(late.into_future());
        wait_until("the second waits or has ended", || {
            waits.load(Ordering::SeqCst) || late.is_finished()
        });
        input
            .send(first.without(0..5).sources().into_iter().next().unwrap())
            .unwrap();
        drop(input);
        early.await.unwrap().unwrap();
        assert_eq!(counts(&late.await.unwrap().unwrap()), [0, 8, 0, 2]);
        _ = site.assert_copies(&second).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rollback_that_versions_hide_is_reported_and_works_without_them() {
    let (site, good) = (Site::local(), Release::of(10).edited(0..10));
    let bad = good.edited(2..5);
    let versioned = |release| {
        site.whole(release).settings(PublishSettings {
            version_property: Some("edit".into()),
            ..PublishSettings::default()
        })
    };
    versioned(&good).await.unwrap();
    versioned(&bad).await.unwrap();
    let rollback = versioned(&good).await.unwrap();
    let [Notice::HiddenChanges { features, .. }] = rollback.notices[..] else {
        panic!("{rollback:?}");
    };
    assert_eq!((features, rollback.changes.unwrap().hidden), (3, 3));
    _ = site.assert_copies(&bad).await;
    site.publish(&good).await;
    _ = site.assert_copies(&good).await;
    assert!(site.job("c.gpkg").verify().await.unwrap().is_equal());
}

#[tokio::test(flavor = "multi_thread")]
async fn thirty_nights_with_few_changes_cost_only_these_changes() {
    let (site, mut release) = (Site::local(), Release::of(400));
    let bytes = || -> u64 {
        let files = files_below(&site.path("")).into_iter();
        // The log of SQLite can vanish after the call has returned.
        files
            .filter_map(|file| Some(file.metadata().ok()?.len()))
            .sum()
    };
    site.publish(&release).await;
    let first_bytes = bytes();
    for night in 0..30 {
        release = release.edited((0..4).map(|n| (7 * night + 100 * n) % 400));
        assert_eq!(counts(&site.publish(&release).await), [0, 4, 396, 0]);
    }
    assert_eq!(site.records(), 400 + 30 * 4);
    assert!(bytes() <= 3 * first_bytes, "{} of {first_bytes}", bytes());
    _ = site.assert_copies(&release).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn publishing_one_feature_reads_one_part_of_the_index() {
    let site = Site::local();
    site.publish(&Release::of(2_100)).await;
    site.snapshot_and_trim().await;
    let parts = site.snapshot_files(".parquet");
    let needed = site.snapshot_files("index-00001");
    assert!(parts.len() > 5, "{parts:?}");
    for part in parts.iter().filter(|part| !needed.contains(part)) {
        fs::remove_file(part).unwrap();
    }
    let one = Source::bytes("one", Line::at(1).text(&id(1_500)));
    let published = site.data.publish([one]).await.unwrap();
    assert_eq!((counts(&published), site.records()), ([0, 0, 1, 0], 2_100));
    assert_eq!(published.notices, []);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_feed_sends_every_event_also_with_an_equal_body() {
    let Some(site) = Site::kafka("state-feed") else {
        return;
    };
    let event = || Source::bytes("feed", Line::at(1).text("a"));
    for sources in [vec![event(), event()], vec![event()]] {
        let published = site.data.publish(sources).create_topic(1).await.unwrap();
        assert_eq!(published.changes, None);
    }
    assert_eq!(site.records(), 3);
    // A new copy loads the state, because the log is so much longer.
    assert_eq!(site.copy().await.report.applied, 1);
    let again = site
        .data
        .publish([event()])
        .run_name("nightly")
        .await
        .unwrap();
    assert_eq!((counts(&again), site.records()), ([0, 0, 1, 0], 3));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_long_local_feed_notices_another_publisher() {
    let (site, mut release) = (Site::local(), Release::of(2));
    site.publish(&release).await;
    let (input, sources) = mpsc::channel();
    let job = site.data.publish(sources).writer("files");
    let open = job.open().await.unwrap();
    let status = open.status();
    let feed = tokio::spawn(open.run_until(std::future::pending()));
    let send = |id: &str| input.send(Source::bytes("feed", Line::at(1).text(id))).ok();
    send("new").unwrap();
    wait_until("the feed runs", || status.now().report.published == 1);
    site.publish(&release.edited([0])).await;
    // The feed looks at the topic at most once in a second.
    tokio::time::sleep(std::time::Duration::from_millis(1_100)).await;
    send(&id(0)).unwrap();
    send("new").unwrap();
    drop(input);
    feed.await.unwrap().unwrap();
    release.0.insert("new".into(), Line::at(1));
    _ = site.assert_copies(&release).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_dry_run_counts_the_changes_and_creates_and_stores_nothing() {
    for site in Site::local_and_kafka("state-dry-run") {
        let (first, stored) = (Release::of(10), || Source::bytes("large", large("l")));
        let dry = site.whole(&first).dry_run().await.unwrap();
        assert_eq!(counts(&dry), [10, 0, 0, 0]);
        assert_eq!(fs::read_dir(site.path("")).unwrap().count(), 0);
        assert!(site.data.place().is_local() || site.facts().is_none());

        site.publish(&first).await;
        let files = || files_below(&site.path("bodies")).len();
        let before = files();
        let [next] = first.edited(0..2).without(2..5).sources();
        let job = site.data.publish([next, stored()]).delete_missing();
        assert_eq!(counts(&job.dry_run().await.unwrap()), [1, 2, 5, 3]);
        let line = format!("{PUBLISH} --dry-run --report json");
        let report = site.run(0, &line, &first.without([0]).text()).report();
        assert_eq!([&report["unchanged"], &report["deleted"]], [9, 1]);
        assert_eq!((site.records(), files()), (10, before));
    }
}

#[test]
fn a_dry_run_does_not_take_a_damaged_topic_for_a_missing_one() {
    let site = Site::local();
    let dry_run = |status| {
        let mut command = std::process::Command::new(geoclaim_tests::binary::path());
        command
            .args(["publish", "--dry-run", "--local"])
            .arg(site.path("does not exist"));
        let run = command.arg(site.path("a.geojson")).output().unwrap();
        assert_eq!(run.status.code(), Some(status), "{run:?}");
        String::from_utf8(if status == 0 { run.stdout } else { run.stderr }).unwrap()
    };
    fs::write(site.path("a.geojson"), Release::of(3).text()).unwrap();
    assert!(dry_run(0).contains("3 added"));
    fs::create_dir(site.path("does not exist")).unwrap();
    fs::write(
        site.path("does not exist/features.topic"),
        "x".repeat(5_000),
    )
    .unwrap();
    assert!(dry_run(2).contains("features.topic"));
}
