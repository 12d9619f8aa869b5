//! Jobs with the caller's `ObjectStore`.

use std::sync::Arc;

use futures_util::TryStreamExt as _;
use geoclaim::Referrers;
use geoclaim::{
    Connection, CopyGap, KeepReleases, PullJob, Source,
    object_store::{ObjectStore as _, ObjectStoreExt as _, local::LocalFileSystem, path::Path},
    store::{Lifecycle, Store},
};
use geoclaim_tests::{
    components::{Kafka, require},
    sample,
};

use super::{copy, current};
use crate::support::{feature_ids, memory};

/// Each id has another geometry, because a dataset stores equal ones once.
fn large(id: &str) -> [Source; 1] {
    let side = 76 + id.as_bytes()[0] % 2;
    [Source::bytes(
        "large",
        sample::feature(id, &sample::squares(side.into())),
    )]
}

async fn bodies(store: &Store) -> Vec<Path> {
    let listed = store.list(Some(&"geom".into())).map_ok(|it| it.location);
    listed.try_collect().await.unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn each_job_of_a_dataset_uses_the_client_and_a_copy_remembers_only_a_real_address() {
    let (folder, files) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let [unused, first, second] =
        ["unused", "a.gpkg", "b.gpkg"].map(|it| folder.path().join(it).display().to_string());
    let on_disk: Store = Arc::new(LocalFileSystem::new_with_prefix(&files).unwrap());
    for (url, store, file) in [
        (&*unused, memory(), &*first),
        (files.path().to_str().unwrap(), on_disk, &*second),
    ] {
        let parcels = Connection::dataset(url, "parcels").object_store(store.clone());
        parcels.push(large("a")).dry_run().await.unwrap();
        parcels.push(large("a")).await.unwrap();
        parcels
            .push(large("a").into_iter().chain(large("b")))
            .await
            .unwrap();
        assert_eq!(parcels.pull(file).await.unwrap().added, 2);
        parcels.read().diff(Some(1), Some(2)).await.unwrap();
        parcels.rollback(1).await.unwrap();
        parcels.status().await.unwrap();
        assert_eq!(bodies(&store).await.len(), 2);
        parcels
            .sweep_releases()
            .keep(KeepReleases::Count(1))
            .delete()
            .await
            .unwrap();
        assert_eq!(bodies(&store).await.len(), 1);
        assert_eq!(parcels.pull(file).await.unwrap().deleted, 1);
        assert!(parcels.pull(file).verify().await.unwrap().is_equal());
        assert_eq!(current(&parcels).await[0].id, "a");
    }
    assert!(!std::fs::exists(unused).unwrap());
    let fault = PullJob::of_copy(&*first).await.unwrap_err();
    assert!(fault.to_string().contains("its own client"), "{fault}");
    assert!(
        PullJob::of_copy(&*second)
            .verify()
            .await
            .unwrap()
            .is_equal()
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn each_job_of_a_stream_uses_the_client() {
    let Some(kafka) = require("kafka", Kafka::shared()) else {
        return;
    };
    let (folder, store, topic) = (tempfile::tempdir().unwrap(), memory(), "library-own-store");
    let file = folder.path().join("copy.gpkg");
    let zones = Connection::kafka(kafka.bootstrap(), topic, "").object_store(store.clone());
    zones
        .publish(large("a"))
        .create_topic(1)
        .delete_missing()
        .await
        .unwrap();
    zones.snapshot().await.unwrap();
    assert_eq!(bodies(&store).await.len(), 1);
    let job = || zones.consume(file.to_str().unwrap()).group(topic);
    job().until_end().await.unwrap().check().unwrap();
    assert_eq!(feature_ids(&file), ["a"]);
    assert!(job().verify().await.unwrap().is_equal());
    let without_broker = Connection::dataset("", topic).object_store(store);
    assert_eq!(current(&without_broker).await, current(&zones).await);

    let sweep = async |referrers: &Referrers| {
        let sweep = zones.sweep(Default::default(), referrers).await?;
        sweep.run(std::future::pending()).await
    };
    let mut referrers = Referrers::default();
    let refused = sweep(&referrers).await.unwrap().report.refused.unwrap();
    assert!(
        refused.to_string().contains("lifecycle is unknown"),
        "{refused}"
    );
    referrers.lifecycle = Some(Lifecycle::Never);
    assert_eq!(sweep(&referrers).await.unwrap().report.refused, None);
    assert!(
        !zones
            .audit(&referrers)
            .await
            .unwrap()
            .run()
            .await
            .is_empty()
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_copy_without_one_of_its_bodies_fails_its_check() {
    let (folder, store) = (tempfile::tempdir().unwrap(), memory());
    let zones = Connection::local(&folder).object_store(store.clone());
    zones.publish(large("a")).await.unwrap();
    assert!(!folder.path().join("bodies").exists());
    copy(&zones, &folder.path().join("whole.gpkg"), 60)
        .await
        .check()
        .unwrap();

    store.delete(&bodies(&store).await[0]).await.unwrap();
    let mut settings = geoclaim::ConsumeSettings::default();
    settings.retry.fresh_window = std::time::Duration::ZERO;
    let job = zones.consume(folder.path().join("part.gpkg").to_str().unwrap());
    let consumed = job.settings(settings).until_end().await.unwrap();
    assert_eq!(consumed.gap, Some(CopyGap::FailedFeatures));
    let fault = consumed.check().unwrap_err();
    assert!(
        fault.to_string().contains("features could not be applied"),
        "{fault}"
    );
}
