//! A sink without bookmarks gets each deletion, or each of its runs says that it has not.

use std::{
    collections::BTreeSet,
    fs,
    sync::{Arc, Mutex},
};

use geoclaim::{
    Consumed, CopyGap, Fault, async_trait,
    sink::{Change, Effect, Sink},
};
use serde_json::Value;

use crate::support::{
    copy::Follower,
    release::{Release, WEST, area, id},
    site::Site,
};

/// Sink that keeps the ids of its features, and tells geoclaim nothing about them.
#[derive(Clone, Debug, Default)]
struct IdSet(Arc<Mutex<BTreeSet<String>>>);

#[async_trait]
impl Sink for IdSet {
    async fn apply(&self, batch: Arc<Vec<Change>>) -> Result<Vec<Effect>, Fault> {
        let mut ids = self.0.lock().unwrap();
        for change in batch.iter() {
            match change.state() {
                Some(_) => ids.insert(change.feature_id.clone()),
                None => ids.remove(&change.feature_id),
            };
        }
        Ok(vec![Effect::Applied; batch.len()])
    }
}

fn group(site: &Site, name: &str) -> String {
    format!("{}-{name}", site.data.topic_name())
}

impl IdSet {
    async fn consume(&self, site: &Site, name: &str) -> Consumed {
        let job = site.data.consume_into(self.clone()).ordered(false);
        let job = job.areas(area(WEST).parse().unwrap());
        job.group(group(site, name)).until_end().await.unwrap()
    }

    /// Applies the lines of one run of `stdout:`, which must end with this status.
    fn read_lines(&self, site: &Site, code: i32) {
        let (area, group) = (area(WEST), group(site, "lines"));
        let command = format!("consume -e --aoi={area} --group {group} --sink stdout:");
        let mut ids = self.0.lock().unwrap();
        for line in site.run(code, &command, "").stdout.lines() {
            let feature: Value = serde_json::from_str(line).unwrap();
            let id = feature["id"].as_str().unwrap();
            match feature.get("geoclaim") {
                None => ids.insert(id.to_owned()),
                Some(_) => ids.remove(id),
            };
        }
    }

    fn assert_has(&self, release: &Release) {
        assert_eq!(
            *self.0.lock().unwrap(),
            release.west().into_keys().collect()
        );
    }
}

/// Deletes six features some days ago, and lets the topic lose these records.
async fn delete_long_ago(site: &Site, days: i64) {
    site.delete_days_ago(days, (0..6).map(id));
    site.age_snapshots(days);
    site.pass_weeks().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn each_run_after_forgotten_deletions_says_so_until_the_group_is_new() {
    for site in Site::local_and_kafka("second-run") {
        let (first, own, lines) = (Release::of(20), IdSet::default(), IdSet::default());
        site.publish(&first).await;
        own.consume(&site, "old").await.check().unwrap();
        lines.read_lines(&site, 0);
        delete_long_ago(&site, 64).await;
        for _ in 0..2 {
            let gap = own.consume(&site, "old").await.gap;
            assert_eq!(gap, Some(CopyGap::ForgottenDeletions));
            lines.read_lines(&site, 1);
        }
        let anew = IdSet::default();
        anew.consume(&site, "new").await.check().unwrap();
        anew.assert_has(&first.without(0..6));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_sink_whose_offsets_have_expired_gets_its_deletions_or_learns_that_they_are_forgotten() {
    for days in [24, 64] {
        let Some(site) = Site::kafka(&format!("expired-sink-{days}")) else {
            return;
        };
        let (first, own, lines) = (Release::of(20), IdSet::default(), IdSet::default());
        site.publish(&first).await;
        own.consume(&site, "own").await.check().unwrap();
        lines.read_lines(&site, 0);
        delete_long_ago(&site, days).await;
        site.delete_group(&group(&site, "own"));
        site.delete_group(&group(&site, "lines"));
        let is_forgotten = days > 35;
        let gap = own.consume(&site, "own").await.gap;
        assert_eq!(gap, is_forgotten.then_some(CopyGap::ForgottenDeletions));
        lines.read_lines(&site, is_forgotten.into());
        if !is_forgotten {
            own.assert_has(&first.without(0..6));
            lines.assert_has(&first.without(0..6));
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_reset_past_forgotten_deletions_leaves_each_run_incomplete() {
    let Some(site) = Site::kafka("reset-past-deletions") else {
        return;
    };
    let lines = IdSet::default();
    site.publish(&Release::of(20)).await;
    lines.read_lines(&site, 0);
    delete_long_ago(&site, 64).await;
    let kafka = site.data.place().kafka().unwrap();
    let group = group(&site, "lines");
    geoclaim_common::kafka::commit_offsets(kafka, site.data.topic_name(), &group, &site.ends())
        .unwrap();
    lines.read_lines(&site, 1);
    lines.read_lines(&site, 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn lines_show_the_deletion_of_a_feature_of_an_earlier_run() {
    for site in Site::local_and_kafka("earlier-lines") {
        let (first, lines) = (Release::of(20), IdSet::default());
        site.publish(&first).await;
        lines.read_lines(&site, 0);
        site.publish(&first.without(0..6)).await;
        lines.read_lines(&site, 0);
        lines.assert_has(&first.without(0..6));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_follower_gets_a_deletion_whose_record_has_outlived_the_snapshots() {
    let (site, first) = (Site::local(), Release::of(20));
    let mut follower = Follower::new(&site, "old");
    site.publish(&first).await;
    follower.assert_gets(&site, &first).await;
    site.snapshot_and_trim().await;
    site.delete_days_ago(64, (0..6).map(id));
    site.age_snapshots(64);
    for _ in 0..3 {
        site.delete_days_ago(0, ["unknown"]);
        site.data.snapshot().await.unwrap();
    }
    for old in &site.manifest_files()[2..] {
        fs::remove_file(old).unwrap();
    }
    assert!(!site.manifest()["forgotten"].as_object().unwrap().is_empty());
    follower.assert_gets(&site, &first.without(0..6)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn clipped_copies_have_no_error_for_deletions_that_they_would_ignore() {
    let site = Site::local();
    site.publish(&Release::of(20)).await;
    let (area, copies) = (area(WEST), site.path("copies"));
    let command = format!("consume -e --aoi={area} --sink file://{}", copies.display());
    site.run(0, &command, "");
    delete_long_ago(&site, 64).await;
    site.run(0, &command, "");
}
