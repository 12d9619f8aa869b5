//! Finds the number of a release that is named in another way.

use geoclaim_common::{Fault, store::open_source};

use crate::{
    Connection,
    state::release::{ReleaseChoice, ReleaseFiles, check_name, no_dataset},
};

impl Connection {
    /// Returns the number of a kept release, such as the one of a date for a [rollback](Self::rollback).
    ///
    /// # Errors
    /// Returns an error if the dataset cannot be read, or does not keep such a release.
    pub async fn find_release(&self, choice: ReleaseChoice) -> Result<u64, Fault> {
        let name = self.topic_name();
        check_name(name)?;
        let (store, _) = open_source(self.store_url(), self.held_store())?;
        let files = ReleaseFiles::of(&store, name);
        let pointer = files.pointer().await?;
        let pointer = pointer.ok_or_else(|| no_dataset(self.store_url(), Some(name)))?;
        let latest = files.release(&pointer.sha256).await?;
        Ok(files.chosen(latest, choice).await?.number)
    }
}
