//! The part of datasets in the cleaning of a local directory.

use geoclaim_common::{Fault, store::Store};
use geoclaim_shard::{Connection, plumbing::clean_local};

use super::releases::{KeepRequest, KeptReleases, SweepContext};
use crate::{StateProgress, dataset::release::ReleaseFiles};

/// Deletes the old releases of the dataset of a local directory. The caller has the turn of the dataset.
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
