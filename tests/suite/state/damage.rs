//! Damaged snapshots, a full disk and kills never cost a row or the last snapshot.

use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
};

use geoclaim::{FaultKind, Notice, Source};
use geoclaim_tests::binary;

use super::PUBLISH;
use crate::support::{
    files_below,
    release::{Line, Release},
    site::{CONSUME, Site},
};

/// Files of the second snapshot, and ways to damage them.
const FILES: [&str; 3] = ["2.json", "features-00000", "index-00000"];
const DAMAGES: [fn(&Path); 2] = [|file| fs::remove_file(file).unwrap(), flip_a_bit];

fn flip_a_bit(file: &Path) {
    let mut bytes = fs::read(file).unwrap();
    let middle = bytes.len() / 2;
    bytes[middle] ^= 1;
    fs::write(file, bytes).unwrap();
}

/// Returns a site with two snapshots, of which the second is damaged, and the last release. The copy
/// has the first release.
async fn damaged(file: &str, damage: fn(&Path)) -> (Site, Release) {
    let (site, first) = (Site::local(), Release::of(8));
    site.publish(&first).await;
    _ = site.assert_copies(&first).await;
    site.trim(&site.covered());
    let second = first.edited([0, 1]).without([2, 3]);
    site.publish(&second).await;
    assert_eq!(site.manifest()["number"], 2);
    damage(site.snapshot_files(file).last().unwrap());
    (site, second)
}

#[tokio::test(flavor = "multi_thread")]
async fn the_older_snapshot_stands_in_for_a_damaged_one() {
    for (file, damage) in FILES.iter().flat_map(|file| DAMAGES.map(|it| (file, it))) {
        let (site, release) = damaged(file, damage).await;
        site.lose_copy();
        _ = site.assert_copies(&release).await;
        let next = release.edited([4]).without([6]);
        let published = site.publish(&next).await;
        assert_eq!([published.report.published, published.deleted], [1, 1]);
        site.data.snapshot().await.unwrap();
        site.expire();
        site.lose_copy();
        _ = site.assert_copies(&next).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn without_an_older_snapshot_damage_is_an_error_that_a_resend_heals() {
    for (file, damage) in FILES.iter().flat_map(|file| DAMAGES.map(|it| (file, it))) {
        let (site, release) = damaged(file, damage).await;
        site.expire();
        let before = site.rows();
        for _ in 0..2 {
            match site.job("c.gpkg").until_end().await {
                Ok(consumed) => assert!(!consumed.is_complete(), "{file}: {consumed:?}"),
                Err(fault) => {
                    assert_eq!(fault.kind, FaultKind::Corrupt, "{fault}");
                    assert!(
                        fault.message.without_settings().to_string().contains(file),
                        "{fault}"
                    );
                }
            }
            // Only the features that the release deletes may be gone.
            let rows = site.rows();
            let is_kept = |id| rows.contains_key(id) || !release.0.contains_key(id);
            assert!(before.keys().all(is_kept), "{file}: {rows:?}");
        }
        let next = release.without([4]);
        site.whole(&next).resend().await.unwrap();
        _ = site.assert_copies(&next).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_full_temporary_disk_leaves_the_last_snapshot_in_force() {
    let (site, release) = (Site::local(), Release::of(900));
    site.publish(&release).await;
    // More than the sorting keeps in memory, in too few records for a snapshot to be due.
    let long = format!(r#""padding":"{}""#, "x".repeat(250_000));
    let wide = move |n| {
        Line::at(50)
            .text(&format!("w{n}"))
            .replace(r#""padding":"""#, &long)
    };
    let sources = (0..220).map(move |n| Source::bytes("wide", wide(n)));
    site.data.publish(sources).writer("files").await.unwrap();
    let before = site.snapshot_files(".json");

    let script = r#"trap '' XFSZ; ulimit -f 2048; exec "$0" snapshot --local ."#;
    let mut limited = Command::new("sh");
    limited.args(["-c", script]).arg(binary::path()).env_clear();
    let run = limited.current_dir(site.path("")).output().unwrap();
    let error = String::from_utf8_lossy(&run.stderr);
    assert!(!run.status.success() && error.contains("TMPDIR"), "{run:?}");
    assert_eq!(site.snapshot_files(".json"), before);
    site.trim(&site.covered());
    _ = site.assert_copies(&release).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_killed_snapshot_leaves_the_last_one_in_force() {
    let (site, first) = (Site::local(), Release::of(20));
    site.publish(&first).await;
    site.trim(&site.covered());
    let second = first.edited([0]).without([2]);
    site.publish(&second).await;
    // The job writes its index, and then waits for this part.
    let part = site.snapshot_files("features-00000").remove(0);
    fs::rename(&part, site.path("part")).unwrap();
    assert!(
        Command::new("mkfifo")
            .arg(&part)
            .status()
            .unwrap()
            .success()
    );
    let job = site.start("snapshot");
    job.wait_until("it writes", || !site.snapshot_files("/2-").is_empty());
    drop(job);
    fs::rename(site.path("part"), part).unwrap();

    assert_eq!(site.manifest()["number"], 1);
    _ = site.assert_copies(&second).await;
    site.snapshot_and_trim().await;
    site.lose_copy();
    _ = site.assert_copies(&second).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_killed_load_is_finished_by_the_next_run() {
    let (site, first) = (Site::local(), Release::of(20));
    site.publish(&first).await;
    _ = site.copy().await;
    let second = first.edited(0..20).without([4, 18]);
    let second = second.with([16], |line| line.is_padded = true);
    site.run(0, &format!("{PUBLISH} --inline-limit 2KiB"), &second.text());
    site.snapshot_and_trim().await;
    // The load writes some features, and then waits for this body.
    let body = files_below(&site.path("bodies/geom")).remove(0);
    fs::rename(&body, site.path("body")).unwrap();
    let job = site.start(&format!("{CONSUME} --fresh-window 10m"));
    job.wait_until("it writes", || site.rows() != first.west());
    drop(job);
    assert_ne!(site.rows(), second.west());
    fs::rename(site.path("body"), body).unwrap();

    let notices = site.assert_copies(&second).await.notices;
    assert_eq!(notices[0], Notice::WaitingForLoad);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_killed_first_load_ends_with_all_rows_and_their_index() {
    let (site, release) = (
        Site::local(),
        Release::of(400).with([300], |line| line.is_padded = true),
    );
    site.run(
        0,
        &format!("{PUBLISH} --inline-limit 2KiB"),
        &release.text(),
    );
    site.snapshot_and_trim().await;
    let body = files_below(&site.path("bodies/geom")).remove(0);
    fs::rename(&body, site.path("body")).unwrap();
    let count = |table: &str| -> rusqlite::Result<u32> {
        let count = format!("SELECT count(*) FROM {table}");
        site.database().query_row(&count, [], |row| row.get(0))
    };
    let job = site.start(&format!("{CONSUME} --fresh-window 10m"));
    job.wait_until("it writes", || count("features") == Ok(199));
    drop(job);
    assert!(count("rtree_features_geom").is_err());
    fs::rename(site.path("body"), body).unwrap();

    assert_eq!(site.assert_copies(&release).await.report.applied, 1);
    assert_eq!(count("rtree_features_geom"), Ok(200));
}

/// Publishes a stored feature in the east, and returns the release and the file of its body.
fn publish_stored(site: &Site) -> (Release, PathBuf) {
    let release = Release::of(4).with([1], |line| line.is_padded = true);
    site.run(
        0,
        &format!("{PUBLISH} --inline-limit 2KiB"),
        &release.text(),
    );
    (release, files_below(&site.path("bodies/geom")).remove(0))
}

#[tokio::test(flavor = "multi_thread")]
async fn a_body_that_is_missing_when_the_clipping_changes_fails_each_run_until_it_is_back() {
    let site = Site::local();
    let (release, body) = publish_stored(&site);
    let consume = "consume -e --aoi=0,0,27,2 --sink c.gpkg --fresh-window 0s";
    site.run(0, consume, "");
    fs::rename(&body, site.path("body")).unwrap();
    let clip = format!("{consume} --clip");
    for _ in 0..3 {
        site.run(1, &clip, "");
    }
    fs::rename(site.path("body"), body).unwrap();
    site.run(0, &clip, "");
    assert_eq!(site.rows(), release.rows((0, 27), true));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_copy_is_equal_after_a_resend_has_replaced_a_missing_body() {
    let site = Site::local();
    let (release, body) = publish_stored(&site);
    fs::remove_file(body).unwrap();
    site.run(
        1,
        "consume -e --aoi=0,0,30,2 --sink c.gpkg --fresh-window 0s",
        "",
    );
    site.run(0, "publish - --resend --inline-limit 2KiB", &release.text());
    site.run(0, "consume -e --aoi=0,0,30,2 --sink c.gpkg", "");
    site.run(0, "verify --aoi=0,0,30,2 --sink c.gpkg", "");
}
