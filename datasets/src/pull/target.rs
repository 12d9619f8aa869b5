//! Finds the release that a layer should have.

use geoclaim_common::{Fault, FaultKind, Setting};

use super::{PullJob, metadata::LayerMetadata};
use crate::{
    Notice,
    release::{Release, ReleaseChoice, ReleaseFiles, ReleasePointer},
};

impl PullJob {
    /// Returns the release that a layer should get; `None` if it keeps the one that it has. `existing` is its
    /// metadata.
    pub(super) async fn target(
        &self,
        files: &ReleaseFiles,
        latest_pointer: &ReleasePointer,
        existing: Option<&LayerMetadata>,
    ) -> Result<Option<Release>, Fault> {
        let is_same_dataset =
            existing.is_none_or(|metadata| metadata.dataset == latest_pointer.dataset);
        if !is_same_dataset && !self.replaces {
            let layer = self.layer.as_deref().unwrap_or_default();
            let detail = message!(
                "cannot pull into the layer {layer:?}: it is a copy of another dataset, or of one that was deleted and pushed anew; hint: check the source, choose another layer, or let this one be replaced"
            );
            return Err(Fault::new(FaultKind::Mismatch, detail).about(Setting::Replace));
        }
        // The release of another dataset says nothing about this one, so the layer counts as new.
        let existing = if is_same_dataset { existing } else { None };

        if let Some(choice) = self.release
            && choice != ReleaseChoice::Latest
        {
            let latest = files.release(&latest_pointer.sha256).await?;
            let release = files.chosen(latest, choice).await?;
            let is_current = existing.is_some_and(|metadata| metadata.release == release.digest);
            return Ok(if is_current { None } else { Some(release) });
        }

        if let Some(existing) = existing {
            if existing.release == latest_pointer.sha256
                || (self.release.is_none() && existing.is_pinned)
            {
                return Ok(None);
            }
            if self.release.is_none() && latest_pointer.number <= existing.number {
                self.check_pointer_is_stale(files, latest_pointer, existing)
                    .await?;
                return Ok(None);
            }
        }

        let release = files.release(&latest_pointer.sha256).await?;
        if release.dataset != latest_pointer.dataset || release.number != latest_pointer.number {
            return Err(Fault::new(
                FaultKind::Corrupt,
                message!(
                    "cannot read latest.json: it contradicts its manifest; hint: restore it, or push again"
                ),
            ));
        }
        Ok(Some(release))
    }

    /// Handles a source that offers another release than the layer has, but no later one. Gives a
    /// notice if a cache has an old pointer, and fails if the store was restored.
    async fn check_pointer_is_stale(
        &self,
        files: &ReleaseFiles,
        latest_pointer: &ReleasePointer,
        existing: &LayerMetadata,
    ) -> Result<(), Fault> {
        if !files.is_stale(latest_pointer, &existing.release).await? {
            let layer = self.layer.as_deref().unwrap_or_default();
            let detail = message!(
                "cannot pull into the layer {layer:?}: it has a release {} that does not follow from release {} of the source; hint: if the store was restored, or the last pull was from another one, ask for the latest release",
                existing.number,
                latest_pointer.number
            );
            return Err(Fault::new(FaultKind::Mismatch, detail).about(Setting::Release));
        }

        (self.on_notice)(&Notice::StaleSource {
            offered: latest_pointer.number,
            held: existing.number,
        });
        Ok(())
    }
}
