//! The part of datasets in the cleaning of a local directory.

use std::{collections::HashSet, path::PathBuf};

use geoclaim_common::{
    Digest, Fault,
    lock::FileLock,
    store::{Store, layout::RELEASES},
};
use geoclaim_shard::{Connection, plumbing::clean_local, topics::LocalDirectory};

use super::releases::{KeepRequest, KeptReleases, SweepContext};
use crate::{
    StateProgress,
    release::{ReleaseFiles, datasets},
};

/// Deletes the old releases of the dataset of a local directory. The caller has the lease of the dataset.
pub(crate) async fn clean_local_releases(
    connection: &Connection,
    store: &Store,
) -> Result<(), Fault> {
    if !connection.place().is_local() {
        return Ok(());
    }
    let files = ReleaseFiles::of(store, connection.topic_name());
    if !KeptReleases::has_obsolete(&files).await? {
        return Ok(());
    }
    let context = SweepContext::new(connection, &StateProgress::default());
    let kept = KeptReleases::find(files, KeepRequest::Remembered, &context).await?;
    let deletes = true;
    kept.remove_obsolete(deletes, &context).await?;
    let checks_bodies = true;
    clean_local(connection, checks_bodies).await
}

/// Takes the leases of the datasets that have no topic in the directory, whose pushes do not take its
/// lock of publishers. Returns `None` if such a push runs, or has made a release.
pub async fn lock_other_datasets(
    directory: &LocalDirectory,
    store: &Store,
) -> Result<Option<Vec<FileLock>>, Fault> {
    let local_topics = directory.topics()?;
    let folder = PathBuf::from(directory.store()).join(RELEASES);

    let mut leases = Vec::new();
    for name in &datasets(store).await? {
        if local_topics.contains(name) {
            continue;
        }
        // The file of `PublishLease::of_dataset`, which would wait.
        let file = geoclaim_common::platform::open_lock(&folder.join(format!(".{name}.lock")));
        match file.ok().and_then(|file| FileLock::try_new(file).ok()) {
            Some(lease) if ReleaseFiles::of(store, name).committed().await?.is_none() => {
                leases.push(lease)
            }
            _ => return Ok(None),
        }
    }
    Ok(Some(leases))
}

/// Removes the bodies that a release of any dataset in the store refers to from `unused`.
pub async fn keep_release_bodies(
    connection: &Connection,
    store: &Store,
    unused: &mut HashSet<Digest>,
) -> Result<(), Fault> {
    for name in datasets(store).await? {
        let context = SweepContext::new(connection, &StateProgress::default());
        let kept =
            KeptReleases::find(ReleaseFiles::of(store, &name), KeepRequest::ALL, &context).await?;
        for (digest, _) in kept.inventory.bodies.values() {
            unused.remove(digest);
        }
    }
    Ok(())
}
