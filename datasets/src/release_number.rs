//! Finds the number of a release that is named in another way.

use geoclaim_common::{FaultKind, store::open_source};
use geoclaim_shard::{Connection, plumbing::BoxedJob};

use crate::{
    base::address::check_name,
    release::{ReleaseChoice, ReleaseFiles, no_dataset},
};

/// Returns the number of the release that `choice` names, such as by a date.
#[inline(never)]
pub fn find_release(connection: &Connection, choice: ReleaseChoice) -> BoxedJob<'_, u64> {
    Box::pin(async move {
        let name = connection.topic_name();
        check_name(name)?;
        let (store, _) = open_source(connection.store_url(), connection.held_store())?;
        let files = ReleaseFiles::of(&store, name);

        let latest = match files.pointer().await {
            Ok(Some(pointer)) => {
                files
                    .release_from_either_file(pointer.number, &pointer.sha256)
                    .await?
            }
            Err(fault) if fault.kind != FaultKind::Corrupt => return Err(fault),
            // A publisher can list the store, and so needs no pointer.
            missing_or_corrupt => match files.committed().await {
                Ok(Some(release)) => release,
                _ => {
                    missing_or_corrupt?;
                    return Err(no_dataset(connection.store_url(), Some(name)));
                }
            },
        };

        Ok(files.chosen(latest, choice).await?.number)
    })
}
