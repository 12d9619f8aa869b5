//! A write-ahead log that a killed process has left is laid over its own file, and over no backup.

use std::{fs, os::unix::fs::FileExt as _, path::Path, process::Command};

use geoclaim_tests::binary::RunningProcess;
use rusqlite::{Connection, config::DbConfig};

use crate::support::{
    release::{Release, gpkg_rows},
    site::{CONSUME, Site, VERIFY},
};

/// Command of a consumer that keeps running.
const FOLLOW: &str = "consume --aoi=0,0,10,2 --sink c.gpkg";

const DISCARDED: &str = "-wal, is discarded";

fn publish(site: &Site, release: &Release) {
    site.run(0, "publish - --delete-missing", &release.text());
}

fn log_bytes(site: &Site, file: &str) -> u64 {
    fs::metadata(site.path(&format!("{file}-wal"))).map_or(0, |log| log.len())
}

/// Copies a file in another process, because closing it here would end the locks of this one.
fn copy(site: &Site, from: &str, to: &str) {
    let copied = Command::new("cp")
        .args([from, to].map(|it| site.path(it)))
        .status();
    assert!(copied.unwrap().success());
}

/// Opens a file like a program that will be killed: it leaves the log as it is.
fn open(file: &Path) -> Connection {
    let connection = Connection::open(file).unwrap();
    let keeps_log = DbConfig::SQLITE_DBCONFIG_NO_CKPT_ON_CLOSE;
    connection.set_db_config(keeps_log, true).unwrap();
    connection
}

/// Begins a long query. Until it ends, later changes stay in the log.
fn query_in(file: &Path) -> Connection {
    let reader = open(file);
    reader.execute_batch("BEGIN; PRAGMA user_version").unwrap();
    reader
}

fn wait_for_rows(site: &Site, consumer: &RunningProcess, release: &Release) {
    consumer.wait_until("the rows arrive", || site.rows() == release.west());
}

/// Starts a consumer, and waits until it has applied a release and is idle.
fn idle_consumer(site: &Site, release: &Release) -> RunningProcess {
    let consumer = site.start(FOLLOW);
    publish(site, release);
    wait_for_rows(site, &consumer, release);
    consumer.wait_until("the log is empty", || log_bytes(site, "c.gpkg") == 0);
    consumer
}

fn assert_right(site: &Site, release: &Release) {
    assert_eq!(site.rows(), release.west());
    let check = "PRAGMA integrity_check";
    let result = site.database().query_row(check, [], |row| row.get(0));
    assert_eq!(result, Ok("ok".to_owned()));
    site.run(0, VERIFY, "");
}

/// Returns a site whose consumer was killed with the last release in its log. It has a backup of the
/// closed file, and two of the idle one.
fn killed() -> (Site, Release) {
    let (site, first) = (Site::local(), Release::of(600));
    publish(&site, &first);
    site.run(0, CONSUME, "");
    copy(&site, "c.gpkg", "closed");
    let second = first.edited(0..2);
    let consumer = idle_consumer(&site, &second);
    copy(&site, "c.gpkg", "idle");
    site.back_up();
    let third = second.edited(100..300).moved(300..400);
    publish(&site, &third);
    wait_for_rows(&site, &consumer, &third);
    consumer.wait_until("the log is empty", || log_bytes(&site, "c.gpkg") == 0);
    let reader = query_in(&site.path("c.gpkg"));
    let last = third.edited([0, 598]).without(500..520);
    publish(&site, &last);
    wait_for_rows(&site, &consumer, &last);
    drop((consumer, reader));
    assert!(log_bytes(&site, "c.gpkg") > 0);
    for end in ["", "-wal", "-shm"] {
        copy(&site, &format!("c.gpkg{end}"), &format!("killed{end}"));
    }
    (site, last)
}

/// Puts a file beside the log of the killed consumer.
fn put_back(site: &Site, file: &str) {
    copy(site, "killed-wal", "c.gpkg-wal");
    copy(site, "killed-shm", "c.gpkg-shm");
    copy(site, file, "c.gpkg");
}

#[test]
fn a_backup_that_replaces_the_file_after_a_kill_catches_up() {
    let (site, release) = killed();
    for backup in ["closed", "idle", "backup"] {
        put_back(&site, backup);
        let found = site.run(1, &format!("{VERIFY} --report json"), "").report();
        assert_eq!(found["missing"], 50, "{backup}: {found}");
        let files = ["c.gpkg", backup, "c.gpkg-wal", "killed-wal"];
        let bytes = files.map(|name| fs::read(site.path(name)).unwrap());
        assert!(bytes[0] == bytes[1] && bytes[2] == bytes[3], "{backup}");
        let said = site.run(0, CONSUME, "").stderr;
        assert_right(&site, &release);
        assert!(said.contains(DISCARDED), "{backup}: {said}");
    }
}

#[test]
fn a_file_keeps_its_own_log_also_in_the_middle_of_a_checkpoint() {
    let (site, release) = killed();
    let log = fs::read(site.path("killed-wal")).unwrap();
    // A checkpoint writes the last version of each page, in the order of their numbers.
    let frames = log[32..].as_chunks::<{ 24 + 8_192 }>().0.iter();
    let number = |frame: &[u8]| u32::from_be_bytes(frame[..4].try_into().unwrap());
    let pages = std::collections::BTreeMap::from_iter(frames.map(|it| (number(it), &it[24..])));
    for written in [0, 1, pages.len() / 2, pages.len()] {
        put_back(&site, "killed");
        let file = fs::File::options().write(true).open(site.path("c.gpkg"));
        for (number, page) in pages.iter().take(written) {
            let offset = u64::from(number - 1) * 8_192;
            file.as_ref().unwrap().write_all_at(page, offset).unwrap();
        }
        drop(file);
        // Only opens the file, so that no event can make up for a lost log.
        drop(geoclaim::sink::gpkg::GeoPackageSink::open(site.path("c.gpkg"), "c").unwrap());
        assert_eq!(site.rows(), release.west(), "{written} pages");
    }
    assert_right(&site, &release);
}

#[test]
fn the_log_of_another_program_stays_with_its_file_and_not_with_a_backup() {
    let (site, first) = (Site::local(), Release::of(600));
    publish(&site, &first);
    site.run(0, CONSUME, "");
    let consumer = idle_consumer(&site, &first.edited(0..2));
    copy(&site, "c.gpkg", "idle");
    let release = first.moved(0..300);
    publish(&site, &release);
    wait_for_rows(&site, &consumer, &release);
    consumer.wait_until("the log is empty", || log_bytes(&site, "c.gpkg") == 0);
    drop(consumer);
    let notes = || {
        let count = "SELECT count(*) FROM notes";
        open(&site.path("c.gpkg")).query_row(count, [], |row| row.get::<_, i64>(0))
    };
    let edit = "CREATE TABLE notes AS SELECT feature_id FROM features";
    open(&site.path("c.gpkg")).execute_batch(edit).unwrap();
    for end in ["", "-wal", "-shm"] {
        copy(&site, &format!("c.gpkg{end}"), &format!("killed{end}"));
    }

    put_back(&site, "idle");
    assert!(site.run(0, CONSUME, "").stderr.contains(DISCARDED));
    assert_right(&site, &release);

    for (statement, stays_open) in [("", false), ("", true), ("VACUUM", false)] {
        put_back(&site, "killed");
        let program = open(&site.path("c.gpkg"));
        program.execute_batch("PRAGMA user_version").unwrap();
        program.execute_batch(statement).unwrap();
        let program = stays_open.then_some(program);
        site.run(0, CONSUME, "");
        drop(program);
        assert_eq!(notes(), Ok(300), "{statement} {stays_open}");
        assert_right(&site, &release);
    }
}

#[test]
fn kills_in_the_middle_of_writing_leave_a_right_copy_with_and_without_a_restore() {
    let (site, mut release) = (Site::local(), Release::of(4_000));
    publish(&site, &release);
    site.run(0, CONSUME, "");
    release = release.edited(0..2);
    let consumer = idle_consumer(&site, &release);
    copy(&site, "c.gpkg", "idle");
    drop(consumer);
    for (bytes, restores) in [(1, false), (40_000, true), (100_000, false)] {
        release = release.edited(0..600);
        publish(&site, &release);
        let consumer = site.start(FOLLOW);
        let deadline = std::time::Instant::now() + std::time::Duration::from_secs(120);
        while log_bytes(&site, "c.gpkg") < bytes {
            assert!(
                std::time::Instant::now() < deadline,
                "{}",
                consumer.stderr()
            );
            std::thread::sleep(std::time::Duration::from_micros(200));
        }
        drop(consumer);
        if restores {
            copy(&site, "idle", "c.gpkg");
        }
        let said = site.run(0, CONSUME, "").stderr;
        assert!(restores || !said.contains(DISCARDED), "{said}");
        assert_eq!(gpkg_rows(&site.path("c.gpkg")), release.west());
    }
    assert_right(&site, &release);
}

#[test]
fn a_local_topic_keeps_its_own_log_and_discards_that_beside_a_backup() {
    let (site, first) = (Site::local(), Release::of(20));
    let topic = "features.topic";
    publish(&site, &first);
    assert_eq!(log_bytes(&site, topic), 0);
    copy(&site, topic, "backup");
    publish(&site, &first.edited(0..2));
    let reader = query_in(&site.path(topic));
    publish(&site, &first.edited(0..4));
    drop(reader);
    copy(&site, "features.topic-wal", "log");
    assert!(log_bytes(&site, topic) > 0);
    assert_eq!(site.records(), 24);

    copy(&site, "log", "features.topic-wal");
    copy(&site, "backup", topic);
    assert_eq!(site.records(), 20);
    site.run(0, CONSUME, "");
    assert_eq!(site.rows(), first.west());
}
