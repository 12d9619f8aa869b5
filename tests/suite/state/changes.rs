//! Changes of a region in batches that the caller commits.

use std::{collections::BTreeSet, time::Duration};

use geoclaim::{ChangeBatches, ConsumeJob, FaultKind, FeatureChange, PublishSettings};
use rdkafka::{
    ClientConfig, Offset, TopicPartitionList,
    consumer::{BaseConsumer, CommitMode, Consumer as _},
};

use super::export::row;
use crate::support::{
    release::{Release, Rows, WEST, area},
    site::Site,
};

fn open(site: &Site) -> (ConsumeJob, ChangeBatches) {
    let group = format!("{}-changes", site.data.topic_name());
    let (job, batches) = site.data.changes(&group, area(WEST).parse().unwrap());
    (job.until_end(), batches)
}

/// Applies all changes to `rows`. Returns the removals as `ID CHANGE`.
async fn follow(site: &Site, rows: &mut Rows) -> Vec<String> {
    apply(open(site), rows).await
}

async fn apply((job, batches): (ConsumeJob, ChangeBatches), rows: &mut Rows) -> Vec<String> {
    let job = tokio::spawn(job.into_future());
    let removals = apply_batches(batches, rows).await;
    assert!(job.await.unwrap().unwrap().is_complete());
    removals
}

async fn apply_batches(mut batches: ChangeBatches, rows: &mut Rows) -> Vec<String> {
    let mut removals = BTreeSet::new();
    while let Some(batch) = batches.next_batch().await {
        for feature in batch.features() {
            if feature.change == FeatureChange::Upsert {
                rows.extend([row(feature)]);
            } else {
                rows.remove(&feature.id);
                removals.insert(format!("{} {}", feature.id, feature.change.name()));
            }
        }
        batch.commit();
    }
    Vec::from_iter(removals)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_later_run_learns_exactly_which_features_have_left_or_were_deleted() {
    for site in Site::local_and_kafka("changes-left") {
        let (first, mut rows) = (Release::of(40), Rows::new());
        site.publish(&first).await;
        assert!(follow(&site, &mut rows).await.is_empty());
        assert_eq!(rows, first.west());

        let second = first.moved([0, 1]).edited([2, 3]).without([4, 5]);
        site.publish(&second).await;
        // The group is now behind the last snapshot.
        site.data.snapshot().await.unwrap();
        let removals = follow(&site, &mut rows).await;
        assert_eq!(removals, ["f00000 left", "f00004 deleted"]);
        assert_eq!(rows, second.west());
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_group_whose_events_were_deleted_still_gets_every_removal() {
    for site in Site::local_and_kafka("changes-trimmed") {
        let (first, mut rows) = (Release::of(40), Rows::new());
        site.publish(&first).await;
        site.snapshot_and_trim().await;
        follow(&site, &mut rows).await;
        assert_eq!(rows, first.west());

        let second = first.moved([0, 1]).without([4]);
        site.publish(&second).await;
        site.snapshot_and_trim().await;
        follow(&site, &mut rows).await;
        assert_eq!(rows, second.west());
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_batch_without_a_commit_comes_again_in_this_run_and_in_the_next() {
    let (site, release) = (Site::local(), Release::of(6));
    site.publish(&release).await;
    let (job, mut batches) = open(&site);
    let job = tokio::spawn(job.into_future());
    let first = batches.next_batch().await.unwrap().features().to_vec();
    let again = batches.next_batch().await.unwrap();
    assert_eq!(again.features(), first);
    drop(batches);
    assert_eq!(job.await.unwrap().unwrap_err().kind, FaultKind::Fenced);

    let mut rows = Rows::new();
    follow(&site, &mut rows).await;
    assert_eq!(rows, release.west());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_first_run_that_ends_early_loses_no_removal_when_the_snapshot_is_replaced() {
    for is_trimmed in [true, false] {
        for site in Site::local_and_kafka(&format!("changes-first-{is_trimmed}")) {
            let first = Release::of(40);
            site.publish(&first).await;
            if is_trimmed {
                site.snapshot_and_trim().await;
            }
            // The caller handles a batch, and dies before the group has a position.
            let (job, mut batches) = open(&site);
            let job = tokio::spawn(job.into_future());
            let batch = batches.next_batch().await.unwrap();
            let mut rows: Rows = batch.features().iter().map(row).collect();
            drop(batches);
            job.await.unwrap().unwrap_err();

            let had: usize = batch.features()[0].id[1..].parse().unwrap();
            let second = first.without([had]);
            site.publish(&second).await;
            site.snapshot_and_trim().await;
            let removals = follow(&site, &mut rows).await;
            assert_eq!(rows, second.west());
            // A trimmed local topic had kept its last record, so that feature is in doubt.
            assert!(!is_trimmed || removals.len() <= 2, "{removals:?}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_run_that_ends_after_the_missed_changes_loses_no_removal() {
    let (site, first, mut rows) = (Site::local(), Release::of(40), Rows::new());
    site.publish(&first).await;
    follow(&site, &mut rows).await;
    let second = first.moved([0]);
    site.publish(&second).await;
    site.data.snapshot().await.unwrap();
    let third = second.edited([0, 4]);
    site.publish(&third).await;
    site.trim(&site.covered());

    // The caller dies at the first batch from the log.
    let (job, mut batches) = open(&site);
    let job = tokio::spawn(job.into_future());
    let _unfinished = loop {
        let batch = batches.next_batch().await.unwrap();
        if batch.features().iter().any(|it| it.id == "f00004") {
            break batch;
        }
        batch
            .features()
            .iter()
            .for_each(|it| drop(rows.remove(&it.id)));
        batch.commit();
    };
    drop(batches);
    job.await.unwrap().unwrap_err();
    follow(&site, &mut rows).await;
    assert_eq!(rows, third.west());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_job_that_a_trim_overtakes_gets_what_it_has_missed() {
    for site in Site::local_and_kafka("changes-overtaken") {
        let first = Release::of(40);
        site.publish(&first).await;
        site.snapshot_and_trim().await;
        let (job, mut batches) = open(&site);
        let job = tokio::spawn(job.into_future());
        let batch = batches.next_batch().await.unwrap();
        let mut rows: Rows = batch.features().iter().map(row).collect();

        let second = first.without([0]).moved([1]);
        site.publish(&second).await;
        let third = second.edited([2]);
        site.publish(&third).await;
        site.snapshot_and_trim().await;
        batch.commit();
        apply_batches(batches, &mut rows).await;
        assert!(job.await.unwrap().unwrap().is_complete());
        assert_eq!(rows, third.west());
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_job_that_starts_before_the_state_gets_what_a_trim_deletes() {
    let Some(site) = Site::kafka("changes-plain") else {
        return;
    };
    let writer = site.data.place().writer("changes-plain", Some(2)).await;
    drop(writer.unwrap());
    std::fs::create_dir(site.path("bodies")).unwrap();
    let (job, batches) = open(&site);
    let job = job.open().await.unwrap();
    let (release, mut rows) = (Release::of(10), Rows::new());
    site.publish(&release).await;
    site.snapshot_and_trim().await;
    let job = tokio::spawn(job.run_until(std::future::pending()));
    apply_batches(batches, &mut rows).await;
    assert!(job.await.unwrap().unwrap().is_complete());
    assert_eq!(rows, release.west());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_group_beyond_the_end_of_the_topic_begins_anew_and_stays_incomplete() {
    let Some(site) = Site::kafka("changes-beyond") else {
        return;
    };
    let (release, mut rows) = (Release::of(10), Rows::new());
    site.publish(&release).await;
    let mut config = ClientConfig::new();
    config.set(
        "bootstrap.servers",
        &site.data.place().kafka().unwrap().brokers,
    );
    let group: BaseConsumer = config
        .set("group.id", "changes-beyond-changes")
        .create()
        .unwrap();
    let mut offsets = TopicPartitionList::new();
    offsets
        .add_partition_offset("changes-beyond", 0, Offset::Offset(1_000))
        .unwrap();
    group.commit(&offsets, CommitMode::Sync).unwrap();
    drop(group);
    for _ in 0..2 {
        let (job, batches) = open(&site);
        let job = tokio::spawn(job.into_future());
        let followed = async {
            apply_batches(batches, &mut rows).await;
            job.await.unwrap().unwrap()
        };
        let consumed = tokio::time::timeout(Duration::from_secs(120), followed)
            .await
            .expect("the job restarts without end");
        assert_eq!(rows, release.west());
        assert_eq!(consumed.gap, Some(geoclaim::CopyGap::LostRecords));
    }
}

async fn assert_refused(job: ConsumeJob, cause: &str) {
    let fault = job.await.unwrap_err();
    assert_eq!(fault.kind, FaultKind::Configuration);
    assert!(fault.to_string().contains(cause), "{fault}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_group_refuses_other_areas_and_other_clipping() {
    for site in Site::local_and_kafka("changes-areas") {
        site.publish(&Release::of(6)).await;
        // These areas are empty, so the group moves without a batch.
        let open = |areas: &str| {
            let group = site.data.topic_name();
            site.data
                .changes(group, areas.parse().unwrap())
                .0
                .until_end()
        };
        let boxes = "[[50,0,51,1],[60,0,61,1]]";
        _ = open(boxes).await.unwrap();
        assert_refused(open(&area(WEST)), "other areas").await;
        assert_refused(open(boxes).clip(), "other clipping").await;
        let same =
            "MULTIPOLYGON (((61 1, 61 0, 60 0, 60 1, 61 1)), ((50 0, 51 0, 51 1, 50 1, 50 0)))";
        _ = open(same).await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn after_a_topic_was_recreated_only_a_new_group_can_follow_it() {
    let Some(site) = Site::kafka("changes-recreated") else {
        return;
    };
    let first = Release::of(6);
    site.publish(&first).await;
    site.data.snapshot().await.unwrap();
    follow(&site, &mut Rows::new()).await;
    site.delete_topic();
    let second = first.edited([0]);
    let one = second.without(1..6).sources();
    let job = site.data.publish(one).writer("files");
    job.create_topic(2).await.unwrap();
    site.data.snapshot().declare_complete().await.unwrap();

    let (job, batches) = open(&site);
    drop(batches);
    assert_refused(job, "recreated").await;
    let (job, batches) = site
        .data
        .changes("changes-anew", area(WEST).parse().unwrap());
    let mut rows = Rows::new();
    apply((job.until_end(), batches), &mut rows).await;
    assert_eq!(rows, second.west());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_late_event_does_not_replace_a_higher_version() {
    let (site, first, mut rows) = (Site::local(), Release::of(4), Rows::new());
    let send = async |release: &Release| {
        let job = site.whole(release).settings(PublishSettings {
            version_property: Some("edit".into()),
            ..PublishSettings::default()
        });
        job.resend().await.unwrap();
    };
    let newer = first.edited([0, 2]);
    send(&newer).await;
    send(&first).await;
    follow(&site, &mut rows).await;
    assert_eq!(rows, newer.west(), "in one run");
    send(&first.moved([2])).await;
    follow(&site, &mut rows).await;
    assert_eq!(rows, newer.west(), "in a later run");
}
