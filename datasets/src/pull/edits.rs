//! Undoes the manual edits of a copy, before it gets another release or selection.
//!
//! Only the release that a layer has tells an edit from a change by the publisher. So the layer is
//! first pulled at that release, in a transaction of its own. If that cannot be done, the main pull
//! sets aside each value that it overwrites and, if the triggers have seen an edit, each that it deletes.

use std::sync::Arc;

use geoclaim_common::{Fault, FaultKind};
use geoclaim_copies::RowScope;

use super::{
    PullJob,
    group::{ExistingLayer, PairedLayer},
    metadata::LayerMetadata,
    outcome::LayerOutcome,
    plan::GroupPlan,
};
use crate::release::ReleaseFiles;

impl PullJob {
    /// Compares the layers that may be edited with their release, and restores them. Returns `None`
    /// if there is nothing to compare, and no outcomes if another writer has changed a layer meanwhile.
    pub(super) async fn undo_edits(
        &self,
        existing: &[ExistingLayer],
        files: &ReleaseFiles,
    ) -> Result<Option<Vec<LayerOutcome>>, Fault> {
        let Some(edited) = existing
            .iter()
            .find(|layer| layer.status.may_be_edited() && !layer.status.is_missing)
        else {
            return Ok(None);
        };
        // The layers keep their CRS, whatever the job asks for.
        let job = Box::new(Self {
            crs: None,
            ..self.clone()
        });
        match Box::pin(job.pull_again(existing, &edited.metadata, files)).await {
            // The release is gone, or no longer fits the filter or a constraint of the user.
            Err(fault) if fault.kind != FaultKind::Unavailable => {
                tracing::info!(
                    cause = fault.one_line(),
                    "cannot compare the copy with its own release"
                );
                Ok(None)
            }
            outcomes => outcomes,
        }
    }

    /// Pulls the release of `metadata` into the layers that have it, each with its own selection.
    async fn pull_again(
        &self,
        existing: &[ExistingLayer],
        metadata: &LayerMetadata,
        files: &ReleaseFiles,
    ) -> Result<Option<Vec<LayerOutcome>>, Fault> {
        let Some(release) = files.release_if_kept(&metadata.release).await? else {
            return Ok(None);
        };

        let mut layers = Vec::new();
        for layer in existing {
            if layer.status.is_missing || layer.metadata.release != metadata.release {
                continue;
            }
            let Some(table) = release.table(layer.table()) else {
                return Ok(None);
            };
            let paired = PairedLayer {
                name: layer.status.layer.clone(),
                existing: Some(layer.clone()),
            };
            let plan = self.plan_layer(paired, layer.metadata.clone(), files, &release, table);
            layers.push(Arc::new(plan.await?));
        }

        let group = GroupPlan {
            layers,
            dropped: Vec::new(),
            withheld: Vec::new(),
            stamp: release.stamp(&metadata.topic),
            metadata: metadata.clone(),
        };
        Ok(Some(
            self.apply_plan(group, RowScope::Changes)
                .await?
                .unwrap_or_default(),
        ))
    }
}
