//! A local directory deletes the snapshots, records and bodies that it no longer needs.

use std::{
    fs,
    io::Write as _,
    ops::Range,
    path::PathBuf,
    time::{Duration, Instant},
};

use geoclaim::{Connection, Notice, Published, Source, topics::LocalDirectory};
use geoclaim_common::{
    Body,
    retention::add_topic,
    stream::{EnvelopeWriter as _, FileTopic, OutgoingRecord},
};

use crate::support::{files_below, make_old};

/// Returns a feature of about this size, which differs for each `release`.
pub(crate) fn sized(id: &str, release: u32, bytes: usize) -> String {
    let point = r#"{"type":"Point","coordinates":[8,47]}"#;
    let properties = format!(r#"{{"release":{release},"text":"{}"}}"#, "x".repeat(bytes));
    format!(r#"{{"type":"Feature","id":"{id}","geometry":{point},"properties":{properties}}}"#)
}

/// Returns a feature whose body goes to the store.
pub(crate) fn stored(id: &str, release: u32) -> String {
    sized(id, release, 270_000)
}

/// Returns the key of the body of [`stored`].
pub(crate) fn key_of(id: &str, release: u32) -> String {
    let body = Body::new(stored(id, release).into());
    body.claim().key().to_string()
}

struct CleanedDirectory(tempfile::TempDir);

impl CleanedDirectory {
    /// Publishes the feature `a`, then the releases 1 to 3 of `b`. Each is worth a snapshot.
    async fn with_releases() -> Self {
        let local = Self(tempfile::tempdir().unwrap());
        local.publish(stored("a", 1)).await;
        for release in 1..=3 {
            local.publish(stored("b", release)).await;
        }
        local
    }

    fn connection(&self) -> Connection {
        Connection::local(self.0.path())
    }

    async fn publish(&self, text: String) -> Published {
        let connection = self.connection();
        let job = connection.publish([Source::bytes("test", text)]);
        job.await.unwrap()
    }

    fn topic(&self, name: &str) -> FileTopic {
        LocalDirectory::new(self.0.path()).create(name).unwrap()
    }

    fn offsets(&self, name: &str) -> Range<i64> {
        self.topic(name).extent().unwrap().1
    }

    /// Makes the records before an offset older.
    fn age(&self, name: &str, before: i64, days: i64) {
        let file = rusqlite::Connection::open(self.0.path().join(format!("{name}.topic")));
        let update = "UPDATE geoclaim_records SET time = time - ?1 WHERE record_offset < ?2";
        let changed = file.unwrap().execute(update, [days * 86_400_000, before]);
        assert!(changed.unwrap() > 0);
    }

    /// Returns the releases of `b` whose bodies are in the store.
    fn releases(&self) -> Vec<u32> {
        let has = |id, release| {
            self.0
                .path()
                .join("bodies")
                .join(key_of(id, release))
                .exists()
        };
        assert!(has("a", 1));
        (1..=6).filter(|release| has("b", *release)).collect()
    }

    /// Returns the manifests and the folders of parts, in the order of their numbers.
    fn snapshots(&self) -> Vec<PathBuf> {
        let folder = format!(
            "bodies/state/features.{}",
            self.topic("features").id().unwrap()
        );
        let entries = fs::read_dir(self.0.path().join(folder)).unwrap();
        let mut paths: Vec<_> = entries.map(|entry| entry.unwrap().path()).collect();
        paths.sort();
        paths
    }

    async fn append(&self, name: &str, value: String) {
        let record = OutgoingRecord {
            value: Some(value.into()),
            ..OutgoingRecord::default()
        };
        let writer = self.topic(name).writer().unwrap();
        writer.send(record).await.acknowledged().await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_files_of_killed_writes_go_but_not_that_of_a_running_one() {
    let local = CleanedDirectory::with_releases().await;
    let state = format!("state/features.{}", local.topic("features").id().unwrap());
    let names = [
        &format!("{}#1", key_of("a", 1)),
        &format!("{state}/9.json#1"),
        &format!("{state}/9.json#2"),
    ];
    let files = names.map(|name| local.0.path().join("bodies").join(name));
    for file in &files {
        fs::write(file, "{").unwrap();
    }
    make_old(&files[1], Duration::from_secs(7_200));
    local.publish(stored("b", 4)).await;
    assert_eq!(files.map(|file| file.exists()), [false, false, true]);
    assert_eq!(local.releases(), [1, 2, 3, 4]);
}

#[tokio::test(flavor = "multi_thread")]
async fn old_records_and_their_bodies_go_but_those_of_two_snapshots_stay() {
    let local = CleanedDirectory::with_releases().await;
    assert_eq!(local.snapshots().len(), 4, "two manifests with their parts");
    assert_eq!(local.offsets("features"), 0..4);
    assert_eq!(local.releases(), [1, 2, 3]);

    local.age("features", 2, 8);
    local.publish(stored("b", 4)).await;
    assert_eq!(local.offsets("features"), 2..5);
    assert_eq!(local.releases(), [2, 3, 4]);

    // The older snapshot has release 4, and needs the two records after it, however old they are.
    let both = [stored("b", 5), sized("c", 1, 0)].join("\n");
    local.publish(both.clone()).await;
    local.age("features", 7, 8);
    local.publish(both).await;
    assert_eq!(local.offsets("features"), 5..7);
    assert_eq!(local.releases(), [4, 5]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_large_topic_keeps_new_records_only_for_a_group_that_has_not_read_them() {
    let local = CleanedDirectory(tempfile::tempdir().unwrap());
    // Letters that the topic cannot compress by much.
    let noisy = |id: u32, release: u32| {
        let mut random = geoclaim_tests::random::Random::new((10 * release + id).into());
        let letters = (0..260_000).map(|_| char::from(b'#' + random.below(92) as u8));
        let letters = String::from_iter(letters).replace('\\', "!");
        sized(&id.to_string(), release, 9).replace("xxxxxxxxx", &letters) + "\n"
    };
    let all = |release| (0..10).map(move |id| noisy(id, release));
    local.publish(all(1).collect()).await;
    local.topic("features").group("slow").commit(0).unwrap();
    local.publish(all(2).collect()).await;
    assert_eq!(local.offsets("features"), 0..20);

    local.topic("features").group("slow").commit(15).unwrap();
    local.publish(all(3).collect()).await;
    assert_eq!(local.offsets("features"), 15..30);
}

#[tokio::test(flavor = "multi_thread")]
async fn dead_letters_keep_their_bodies_for_thirty_days() {
    let local = CleanedDirectory::with_releases().await;
    let letters = "features.dead-letters";
    let envelope = local.topic("features").record(1).unwrap().unwrap().value;
    let envelope = String::from_utf8(envelope.unwrap().to_vec()).unwrap();
    local.append(letters, envelope).await;
    local
        .append(letters, format!("damaged {}", key_of("b", 2)))
        .await;
    local.append(letters, "last".into()).await;
    local.age("features", 4, 8);
    local.age(letters, 3, 29);
    local.publish(stored("b", 4)).await;
    assert_eq!(local.offsets("features"), 4..5);
    assert_eq!(local.releases(), [1, 2, 3, 4]);

    local.age(letters, 1, 2);
    local.publish(stored("b", 4)).await;
    assert_eq!(local.offsets(letters), 1..3);
    assert_eq!(local.releases(), [2, 3, 4]);
}

#[tokio::test(flavor = "multi_thread")]
async fn bodies_stay_while_a_publisher_runs_or_a_topic_elsewhere_can_refer_to_them() {
    let local = CleanedDirectory::with_releases().await;
    local.age("features", 4, 8);
    let (input, mut feed) = std::io::pipe().unwrap();
    let other = local.connection().topic("other");
    let running = tokio::spawn(
        other
            .publish([Source::new("feed", move || Ok(input))])
            .into_future(),
    );
    writeln!(feed, "{}", stored("b", 1)).unwrap();
    let started = Instant::now();
    while local.offsets("other").is_empty() {
        assert!(started.elapsed() < Duration::from_secs(60));
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    local.publish(stored("b", 4)).await;
    assert_eq!(local.offsets("features"), 4..5);
    assert_eq!(local.releases(), [1, 2, 3, 4]);

    drop(feed);
    running.await.unwrap().unwrap();
    local.publish(stored("b", 5)).await;
    assert_eq!(local.releases(), [1, 4, 5], "the other topic has release 1");

    let store = local.connection().readable_store().await.unwrap();
    add_topic(&store, "features@cluster").await.unwrap();
    local.age("features", 6, 8);
    local.publish(stored("b", 6)).await;
    assert_eq!(local.offsets("features"), 6..7);
    assert_eq!(local.releases(), [1, 4, 5, 6]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_damaged_snapshot_stops_the_cleaning() {
    let local = CleanedDirectory::with_releases().await;
    local.age("features", 4, 8);
    let part = files_below(&local.snapshots()[0]).remove(0);
    fs::write(&part, "damaged").unwrap();
    let published = local.publish(stored("b", 3)).await;
    let cause: String = published.notices.iter().map(Notice::to_string).collect();
    assert!(
        cause.contains("a newer snapshot has replaced it"),
        "{cause}"
    );
    assert_eq!(local.offsets("features"), 0..4);
    assert_eq!(local.releases(), [1, 2, 3]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_plain_topic_is_never_trimmed() {
    let local = CleanedDirectory(tempfile::tempdir().unwrap());
    local.append("features", "{}".into()).await;
    for release in 1..=3 {
        local.publish(stored("a", release)).await;
        local.age("features", 9, 8);
    }
    assert_eq!(local.offsets("features"), 0..4);
    assert_eq!(files_below(&local.0.path().join("bodies/geom")).len(), 3);
}
