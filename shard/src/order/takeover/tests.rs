//! Whole jobs on a local topic.

use std::{fs, future::pending, sync::Arc, time::Duration};

use geoclaim_common::{Clock as _, Fault, FaultKind, clock::SystemClock, stream::FileTopic};
use geoclaim_consumer::sink::gpkg::rusqlite;
use parking_lot::Mutex;

use crate::{Connection, ConsumeJob, CopyGap, FeatureChange, RegionEvent, tests::Event};

/// Areas with the longitudes 0 and 1, and with 1 and 2.
const WEST: &str = "-0.5,-1,1.5,80";
const MIDDLE: &str = "0.5,-1,2.5,80";

struct LocalTopic {
    folder: tempfile::TempDir,
    connection: Connection,
    records: usize,
    /// Ids of the events that the handler has applied. A removal begins with a minus.
    applied: Arc<Mutex<Vec<String>>>,
}

impl LocalTopic {
    async fn new() -> Self {
        let folder = tempfile::tempdir().unwrap();
        FileTopic::create(folder.path().join("features.topic")).unwrap();
        fs::create_dir(folder.path().join("bodies")).unwrap();
        let connection = Connection::local(folder.path());
        connection.snapshot().await.unwrap();
        Self {
            folder,
            connection,
            records: 0,
            applied: Arc::default(),
        }
    }

    /// Appends an event whose id is its offset.
    fn send(&mut self, feature: usize, longitude: Option<u8>, version: Option<i64>, days_ago: i64) {
        let record = Event {
            feature,
            longitude,
            version,
        }
        .record(self.records);
        let time = SystemClock.now().as_millis() - days_ago * 86_400_000;
        let row = (
            self.records as i64,
            time,
            record.key.as_deref(),
            record.value.as_deref(),
        );
        let file = rusqlite::Connection::open(self.folder.path().join("features.topic")).unwrap();
        file.execute(
            "INSERT INTO geoclaim_records VALUES (?, ?, ?, ?, '[]')",
            row,
        )
        .unwrap();
        self.records += 1;
    }

    fn job(&self, area: &str, accepts: impl Fn() -> bool + Clone + Send + 'static) -> ConsumeJob {
        let applied = Arc::clone(&self.applied);
        let job = self
            .connection
            .consume_with(async move |event: RegionEvent| {
                if !accepts() {
                    return Err(Fault::new(FaultKind::Rejected, "the table refuses it"));
                }
                applied.lock().push(match event.feature.change {
                    FeatureChange::Upsert => event.event_id.to_string(),
                    _ => format!("-{}", event.event_id),
                });
                Ok(())
            });
        job.group("group").areas(area.parse().unwrap())
    }

    fn take(&self) -> String {
        std::mem::take(&mut *self.applied.lock()).join(" ")
    }

    async fn follow(&self, area: &str) -> String {
        let consumed = self.job(area, || true).until_end().await.unwrap();
        consumed.check().unwrap();
        self.take()
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_running_handler_forgets_an_old_deletion_with_the_snapshot_that_drops_it() {
    let mut topic = LocalTopic::new().await;
    topic.send(0, Some(0), Some(5), 36);
    topic.send(0, None, None, 36);
    topic.connection.snapshot().await.unwrap();
    let job = topic.job(WEST, || true).open().await.unwrap();
    let status = job.status();
    let running = tokio::spawn(job.run_until(pending()));
    status.caught_up().await.unwrap();
    topic.send(0, Some(0), Some(3), 0);
    status.caught_up().await.unwrap();
    assert_eq!(topic.take(), "0 -1");

    topic.connection.snapshot().await.unwrap();
    topic.send(0, Some(0), Some(3), 0);
    status.caught_up().await.unwrap();
    assert_eq!(topic.take(), "3");
    running.abort();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restarted_handler_has_caught_up_only_after_the_retry_of_its_failed_features() {
    let mut topic = LocalTopic::new().await;
    (0..20).for_each(|feature| topic.send(feature, Some(1), None, 0));
    let failed = topic.job(WEST, || false).until_end().await.unwrap();
    assert_eq!(failed.gap, Some(CopyGap::FailedFeatures));
    // The retry then takes longer than a poll of the topic.
    let accepts_slowly = || {
        std::thread::sleep(Duration::from_millis(25));
        true
    };

    let job = topic.job(WEST, accepts_slowly).open().await.unwrap();
    let status = job.status();
    let running = tokio::spawn(job.run_until(pending()));
    status.caught_up().await.unwrap();

    assert_eq!(topic.applied.lock().len(), 20);
    running.abort();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_moved_border_passes_on_each_failed_feature_under_the_new_selection() {
    let mut topic = LocalTopic::new().await;
    (0..5).for_each(|feature| topic.send(feature, Some(1), None, 0));
    assert_eq!(topic.follow(WEST).await, "0 1 2 3 4");
    for (feature, longitude) in [1, 2, 0, 3, 1].into_iter().enumerate() {
        topic.send(feature, Some(longitude), None, 0);
    }
    let failed = topic.job(WEST, || false).until_end().await.unwrap();
    assert_eq!(failed.gap, Some(CopyGap::FailedFeatures));
    topic.send(4, None, None, 0);
    let applied = topic.follow(MIDDLE).await;
    let mut applied: Vec<_> = applied.split(' ').collect();
    applied.sort_unstable();
    assert_eq!(
        applied,
        ["-10", "-7@move-1", "-8@move-1", "5@move-1", "6@move-1"]
    );
    assert_eq!(topic.follow(MIDDLE).await, "");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_fenced_member_that_still_has_the_partition_starts_again_and_loses_no_failure() {
    let mut topic = LocalTopic::new().await;
    topic.send(0, Some(0), None, 0);
    let folder = Arc::new(Mutex::new(Some(
        topic.folder.path().join("bodies/topics/state"),
    )));
    let fence_and_fail_once = move || {
        let Some(folder) = folder.lock().take() else {
            return true;
        };
        for file in fs::read_dir(folder)
            .unwrap()
            .map(|entry| entry.unwrap().path())
        {
            let text = fs::read_to_string(&file).unwrap();
            fs::write(file, text.replace(r#""owner":""#, r#""owner":"other "#)).unwrap();
        }
        false
    };
    let consumed = topic
        .job(WEST, fence_and_fail_once)
        .until_end()
        .await
        .unwrap();
    assert_eq!(topic.take(), "0");
    assert_eq!(consumed.gap, None);
}
