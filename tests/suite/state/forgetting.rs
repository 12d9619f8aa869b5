//! Deleted features are forgotten after 35 days. Whoever has missed their deletion learns of that.

use std::{fs, path::PathBuf};

use geoclaim::{CopyGap, FaultKind, NewFeature};
use serde_json::{Value, json};

use crate::support::{
    copy::{Chain, Follower, SiteCopy},
    files_below,
    release::{Line, Release, WEST, area, id},
    site::{Site, wait_until},
};

#[tokio::test(flavor = "multi_thread")]
async fn a_kafka_sink_removes_features_whose_deletions_are_forgotten() {
    let Some(chain) = Chain::new("forgotten-sink") else {
        return;
    };
    let first = Release::of(20);
    chain.input.publish(&first).await;
    chain.assert_passes_on(&first).await;
    chain.input.delete_days_ago(40, (0..6).map(id));
    chain.input.pass_weeks().await;
    chain.assert_passes_on(&first.without(0..6)).await;
}

/// Returns a follower that has missed the deletion of six features, and the other features.
async fn miss_deletions(site: &Site, days: i64) -> (Follower, Release) {
    let (first, mut follower) = (Release::of(20), Follower::new(site, "old"));
    site.publish(&first).await;
    follower.assert_gets(site, &first).await;
    site.delete_days_ago(days, (0..6).map(id));
    site.age_snapshots(days);
    site.pass_weeks().await;
    (follower, first.without(0..6))
}

#[tokio::test(flavor = "multi_thread")]
async fn a_follower_that_has_missed_forgotten_deletions_is_incomplete_until_it_has_a_new_group() {
    for site in Site::local_and_kafka("forgotten-changes") {
        let (mut follower, mut release) = miss_deletions(&site, 64).await;
        for _ in 0..3 {
            let consumed = follower.follow(&site).await;
            assert!(consumed.gap.is_some(), "{consumed:?}");
            release = release.edited([8]);
            site.publish(&release).await;
        }
        let mut anew = Follower::new(&site, "new");
        anew.assert_gets(&site, &release).await;
        anew.assert_gets(&site, &release).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_follower_whose_offsets_have_expired_learns_of_forgotten_deletions() {
    for days in [24, 64] {
        let topic = format!("expired-changes-{days}");
        let Some(site) = Site::kafka(&topic) else {
            return;
        };
        let (mut follower, release) = miss_deletions(&site, days).await;
        site.delete_group(&follower.group);
        if days < 35 {
            follower.assert_gets(&site, &release).await;
            continue;
        }
        for _ in 0..2 {
            let consumed = follower.follow(&site).await;
            assert_eq!(consumed.gap, Some(CopyGap::ForgottenDeletions));
        }
        Follower::new(&site, "new")
            .assert_gets(&site, &release)
            .await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_follower_whose_first_run_broke_off_learns_of_forgotten_deletions() {
    for start in ["log", "snapshot", "log-before-snapshot"] {
        let Some(site) = Site::kafka(&format!("broken-off-{start}")) else {
            return;
        };
        let mut follower = Follower::new(&site, "old");
        let delete = || site.delete_days_ago(64, (0..6).map(id));
        site.publish(&Release::of(20)).await;
        if start == "snapshot" {
            site.snapshot_and_trim().await;
        } else if start == "log-before-snapshot" {
            delete();
            site.data.snapshot().await.unwrap();
            // The next snapshot forgets the deletions, although the log still has them.
            site.delete_days_ago(1, ["unknown"]);
            site.data.snapshot().await.unwrap();
        }
        let areas = area(WEST).parse().unwrap();
        let (job, mut batches) = site.data.changes(&follower.group, areas);
        let job = tokio::spawn(job.until_end().into_future());
        // The caller can keep these features, although the group has no offsets for them.
        let batch = batches.next_batch().await.unwrap();
        job.abort();
        assert!(job.await.unwrap_err().is_cancelled());
        drop((batches, batch));
        if start != "log-before-snapshot" {
            delete();
        }
        site.age_snapshots(64);
        site.pass_weeks().await;
        let gap = follower.follow(&site).await.gap;
        assert_eq!(gap, Some(CopyGap::ForgottenDeletions), "{start}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_follower_that_has_had_no_feature_is_not_blamed_for_forgotten_deletions() {
    let Some(site) = Site::kafka("featureless-changes") else {
        return;
    };
    let (first, mut follower) = (Release::of(20), Follower::new(&site, "old"));
    let nothing = site.data.publish([NewFeature::source([])]);
    nothing.create_topic(2).await.unwrap();
    follower.assert_gets(&site, &Release::default()).await;
    site.publish(&first).await;
    site.delete_days_ago(64, (0..6).map(id));
    site.pass_weeks().await;
    assert!(!site.manifest()["forgotten"].as_object().unwrap().is_empty());
    follower.assert_gets(&site, &first.without(0..6)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_follower_whose_run_has_failed_is_not_blamed_for_deletions_that_it_has_read() {
    let Some(site) = Site::kafka("failed-changes") else {
        return;
    };
    let (first, mut follower) = (Release::of(20), Follower::new(&site, "old"));
    site.publish(&first).await;
    follower.assert_gets(&site, &first).await;
    let gone = follower.rows.keys().next().unwrap().clone();
    site.delete_days_ago(64, [&gone]);
    let areas = area(WEST).parse().unwrap();
    let (job, mut batches) = site.data.changes(&follower.group, areas);
    let job = tokio::spawn(job.into_future());
    let batch = batches.next_batch().await.unwrap();
    assert_eq!(batch.features()[0].id, gone);
    follower.rows.remove(&gone);
    batch.commit();

    let mut next = first.edited([8]);
    next.0.remove(&gone);
    site.publish(&next).await;
    let batch = batches.next_batch().await.unwrap();
    drop((batches, batch));
    assert_eq!(job.await.unwrap().unwrap_err().kind, FaultKind::Fenced);
    site.age_snapshots(64);
    site.pass_weeks().await;
    assert!(!site.manifest()["forgotten"].as_object().unwrap().is_empty());
    site.delete_group(&follower.group);
    follower.assert_gets(&site, &next).await;
}

/// Returns the file and the content of the note of the only group.
fn note(site: &Site) -> Option<(PathBuf, Value)> {
    let mut files = files_below(&site.directory.join("bodies")).into_iter();
    files.find_map(|file| {
        let note: Value = serde_json::from_slice(&fs::read(&file).ok()?).ok()?;
        (note.get("areas").is_some() && note.get("clip").is_some()).then_some((file, note))
    })
}

#[tokio::test(flavor = "multi_thread")]
async fn a_follower_whose_offsets_have_expired_is_not_blamed_for_deletions_that_it_has_read() {
    for is_of_release in [false, true] {
        let Some(site) = Site::kafka(&format!("expired-changes-read-{is_of_release}")) else {
            return;
        };
        let (first, mut follower) = (Release::of(20), Follower::new(&site, "old"));
        site.publish(&first).await;
        follower.assert_gets(&site, &first).await;
        site.delete_days_ago(64, (0..6).map(id));
        follower.assert_gets(&site, &first.without(0..6)).await;
        if is_of_release {
            // The release wrote no offsets into the note.
            let (file, mut note) = note(&site).unwrap();
            for member in ["committed", "first_batch"] {
                note.as_object_mut().unwrap().remove(member).unwrap();
            }
            fs::write(file, note.to_string()).unwrap();
        }
        site.age_snapshots(64);
        site.pass_weeks().await;
        assert!(!site.manifest()["forgotten"].as_object().unwrap().is_empty());
        site.delete_group(&follower.group);
        follower.assert_gets(&site, &first.without(0..6)).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_follower_without_an_end_notes_its_offsets_while_it_runs() {
    let Some(site) = Site::kafka("running-changes") else {
        return;
    };
    site.publish(&Release::of(20)).await;
    let (job, mut batches) = site
        .data
        .changes("running-changes", area(WEST).parse().unwrap());
    let job = tokio::spawn(job.into_future());
    tokio::spawn(async move {
        while let Some(batch) = batches.next_batch().await {
            batch.commit();
        }
    });
    let ends = json!(site.ends());
    wait_until("the note has the end of the topic", || {
        note(&site).is_some_and(|(_, note)| note["committed"] == ends)
    });
    assert!(!job.is_finished());
    job.abort();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_follower_gets_missed_deletions_that_are_not_forgotten() {
    let site = Site::local();
    let (mut follower, release) = miss_deletions(&site, 24).await;
    follower.assert_gets(&site, &release).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_follower_that_has_read_deletions_stays_complete_when_they_are_forgotten() {
    let (site, first) = (Site::local(), Release::of(20));
    let mut follower = Follower::new(&site, "changes");
    site.publish(&first).await;
    site.delete_days_ago(64, (0..6).map(id));
    follower.assert_gets(&site, &first.without(0..6)).await;
    site.pass_weeks().await;
    follower.assert_gets(&site, &first.without(0..6)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_bookkeeping_of_a_copy_does_not_grow_with_releases_of_new_ids() {
    for copy in SiteCopy::local() {
        let (site, mut release) = (&copy.site, Release::default());
        for round in 0..4 {
            let lines = (0..20).map(|n| (id(20 * round + n), Line::at(1)));
            let before = std::mem::replace(&mut release, Release(lines.collect()));
            site.data.publish(release.sources()).await.unwrap();
            // Within one run, a record counts as no older than those before it.
            _ = copy.job().until_end().await.unwrap();
            site.delete_days_ago(40, before.0.keys());
            _ = copy.assert_copies(&release).await;
            site.pass_weeks().await;
            _ = copy.assert_copies(&release).await;
        }
        assert_eq!(
            copy.count("geoclaim_features WHERE feature_id LIKE 'f%'"),
            20
        );
    }
}
