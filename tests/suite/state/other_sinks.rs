//! Sinks that are no replicas get each event, and of trimmed records the last change of each feature.

use std::{
    sync::{Arc, Mutex},
    time::Duration,
};

use geoclaim::sink::OutputOptions;
use geoclaim::{
    Fault, async_trait,
    lease::SqliteLeases,
    sink::{
        Change, ChangeKind, Effect, Sink,
        side_effect::{SideEffect, SideEffectSink, SideEffectStatus},
    },
};
use geoclaim_common::{Clock as _, clock::SystemClock};

use crate::support::{
    release::{Release, WEST, area},
    site::{Site, wait_until},
};

/// Lists the changes that it gets, as a sink or as a side effect: `+ID` or `-ID`.
#[derive(Clone, Debug, Default)]
struct Journal(Arc<Mutex<Vec<String>>>);

impl Journal {
    fn note(&self, change: &Change) {
        let is_upsert = matches!(change.kind, ChangeKind::Upsert(_));
        let sign = if is_upsert { '+' } else { '-' };
        let number: usize = change.feature_id[1..].parse().unwrap();
        self.0.lock().unwrap().push(format!("{sign}{number}"));
    }

    fn take(&self) -> String {
        let mut changes = std::mem::take(&mut *self.0.lock().unwrap());
        changes.sort();
        changes.join(" ")
    }
}

#[async_trait]
impl Sink for Journal {
    async fn apply(&self, batch: Arc<Vec<Change>>) -> Result<Vec<Effect>, Fault> {
        batch.iter().for_each(|change| self.note(change));
        Ok(vec![Effect::Applied; batch.len()])
    }
}

#[async_trait]
impl SideEffect for Journal {
    fn key(&self, change: &Change) -> Option<String> {
        Some(change.event_id.clone())
    }

    async fn perform(&self, _key: &str, change: &Change) -> Result<String, Fault> {
        self.note(change);
        Ok(String::new())
    }

    async fn status(&self, _key: &str) -> Result<SideEffectStatus, Fault> {
        Ok(SideEffectStatus::NotDone)
    }
}

/// Checks the changes that `consume` returns, before and after records are trimmed.
async fn assert_gets_missed_changes_once(
    site: &Site,
    missed: &str,
    consume: impl AsyncFn() -> String,
) {
    let first = Release::of(8);
    let second = first.edited([0]);
    site.publish(&first).await;
    site.publish(&second).await;
    site.data.snapshot().await.unwrap();
    assert_eq!(consume().await, "+0 +0 +2 +4 +6");
    let third = second.edited([2]);
    site.publish(&third).await;
    site.publish(&third.edited([2, 3]).moved([1]).without([4]))
        .await;
    site.snapshot_and_trim().await;
    assert_eq!(consume().await, missed);
    assert_eq!(consume().await, "");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_sink_of_the_caller_gets_missed_changes_once() {
    for site in Site::local_and_kafka("state-own-sink") {
        let consume = async || {
            let journal = Journal::default();
            let job = site
                .data
                .consume_into(journal.clone())
                .ordered(false)
                .group("own-sink");
            let job = job.areas(area(WEST).parse().unwrap()).until_end();
            assert!(job.await.unwrap().is_complete());
            journal.take()
        };
        assert_gets_missed_changes_once(&site, "+1 +2 -4", consume).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_snapshot_repeats_no_side_effect() {
    let site = Site::local();
    let consume = async |group: &str| {
        let (journal, lease) = (Journal::default(), Duration::from_secs(60));
        let intents = SqliteLeases::open(site.path("intents.db"), "c", lease).unwrap();
        let sink = SideEffectSink::new(Arc::new(journal.clone()), Arc::new(intents));
        let job = site.data.consume_into(sink).group(group);
        let job = job.areas(area(WEST).parse().unwrap()).until_end();
        (job.await.unwrap().report.duplicate, journal.take())
    };
    // The state at the offsets of the group is gone, so feature 3 can have left the area.
    assert_gets_missed_changes_once(&site, "+1 +2 -3 -4", async || consume("first").await.1).await;
    // Four features of the snapshot. A new group does not get the deletion that the local topic still has.
    assert_eq!(consume("second").await, (4, String::new()));
}

#[tokio::test(flavor = "multi_thread")]
async fn standard_output_gets_missed_changes_once() {
    let (site, first) = (Site::local(), Release::of(6));
    let ids = |group: &str| {
        let line = format!("consume -e --aoi=0,0,10,2 --sink stdout: {group}");
        let lines = site.run(0, &line, "").lines();
        let id = |line: &serde_json::Value| match line["geoclaim"].as_str() {
            Some(removal) => format!("{}:{removal}", line["id"].as_str().unwrap()),
            None => line["id"].as_str().unwrap().to_owned(),
        };
        lines.iter().map(id).collect::<Vec<_>>().join(" ")
    };
    site.publish(&first).await;
    assert_eq!(ids("--group lines"), "f00000 f00002 f00004");
    site.publish(&first.edited([2, 5]).moved([1])).await;
    site.snapshot_and_trim().await;
    // The state at the offsets of the group is gone, so f00005 can have been in the area.
    assert_eq!(ids("--group lines"), "f00001 f00002 f00005:left");
    assert_eq!(ids("--group lines"), "");
    for _ in 0..2 {
        assert_eq!(ids(""), "f00000 f00001 f00002 f00004");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replay_shows_the_removal_of_features_from_before_its_start() {
    for site in Site::local_and_kafka("state-replayed") {
        let first = Release::of(40);
        site.publish(&first).await;
        let published = SystemClock.now().as_millis();
        wait_until("a later time", || SystemClock.now().as_millis() > published);
        let (since, start) = (SystemClock.now().to_rfc3339_with_millis(), site.ends());
        site.publish(&first.edited([0, 1]).moved([2]).without([4, 5]))
            .await;
        let replayed = || {
            let line = format!("consume --aoi=0,0,10,2 --sink stdout: --from {since}");
            let lines = site.run(0, &line, "").lines();
            let change = |line: &serde_json::Value| {
                let how = line["geoclaim"].as_str().unwrap_or("changed");
                format!("{} {how}", &line["id"].as_str().unwrap()[5..])
            };
            let mut changes: Vec<_> = lines.iter().map(change).collect();
            changes.sort();
            changes.join(", ")
        };
        assert_eq!(replayed(), "0 changed, 2 left, 4 deleted");
        site.trim(&start);
        assert_eq!(replayed(), "0 changed, 2 left, 4 deleted");
        // Without the earlier state, any feature can have been in the areas.
        site.data.snapshot().await.unwrap();
        std::fs::remove_file(&site.snapshot_files("/1.json")[0]).unwrap();
        assert_eq!(
            replayed(),
            "0 changed, 1 left, 2 left, 4 deleted, 5 deleted"
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_kafka_sink_passes_on_that_a_feature_left_after_both_topics_were_trimmed() {
    let (Some(world), Some(mut region)) = (Site::kafka("state-world"), Site::kafka("state-region"))
    else {
        return;
    };
    region.data = world.data.clone().topic("state-region");
    let forward = async |release: &Release| {
        let mut output = OutputOptions::default();
        output.create_topic = true;
        let job = world.data.consume("kafka:state-region").output(output);
        let job = job.group("state-world").areas(area(WEST).parse().unwrap());
        assert!(job.until_end().await.unwrap().is_complete());
        // With all areas, so that only a deletion can remove a feature.
        let copy = region.job("c.gpkg").areas(geoclaim::AreaSet::world());
        let copied = copy.until_end().await.unwrap();
        assert!(copied.is_complete());
        assert_eq!(region.rows(), release.west());
    };
    let first = Release::of(8);
    world.publish(&first).await;
    forward(&first).await;
    // The first exit is missed, and the second one is an event.
    let second = first.moved([0, 1]).without([2]);
    world.publish(&second).await;
    world.snapshot_and_trim().await;
    region.snapshot_and_trim().await;
    let third = second.moved([4]).edited([7]);
    world.publish(&third).await;
    forward(&third).await;
    // Nothing is passed on for the edit outside the area.
    let mut records = 0;
    let count = |_| {
        records += 1;
        std::ops::ControlFlow::Continue(())
    };
    let kafka = world.data.place().kafka().unwrap();
    geoclaim_common::kafka::read_topic(kafka, "state-region", count).unwrap();
    assert_eq!(records, 4);
}
