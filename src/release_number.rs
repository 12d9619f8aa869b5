//! Finds the number of a release that is named in another way.

use geoclaim_common::{Fault, FaultKind, store::open_source};

use crate::{
    Connection,
    base::{address::check_name, boxed::BoxedJob},
    release::{ReleaseChoice, ReleaseFiles, no_dataset},
};

impl Connection {
    /// Returns the number of a kept release, such as the one of a date for a [rollback](Self::rollback).
    ///
    /// # Errors
    /// Returns an error if the dataset cannot be read, or does not keep such a release.
    pub async fn find_release(&self, choice: ReleaseChoice) -> Result<u64, Fault> {
        self.boxed_find_release(choice).await
    }

    #[inline(never)]
    fn boxed_find_release(&self, choice: ReleaseChoice) -> BoxedJob<'_, u64> {
        Box::pin(async move {
            let name = self.topic_name();
            check_name(name)?;
            let (store, _) = open_source(self.store_url(), self.held_store())?;
            let files = ReleaseFiles::of(&store, name);
            let latest = match files.pointer().await {
                Ok(Some(pointer)) => {
                    files
                        .release_or_twin(pointer.number, &pointer.sha256)
                        .await?
                }
                Err(fault) if fault.kind != FaultKind::Corrupt => return Err(fault),
                // A publisher can list the store, and so needs no pointer.
                lost => match files.committed().await {
                    Ok(Some(release)) => release,
                    _ => return lost.and(Err(no_dataset(self.store_url(), Some(name)))),
                },
            };
            Ok(files.chosen(latest, choice).await?.number)
        })
    }
}
