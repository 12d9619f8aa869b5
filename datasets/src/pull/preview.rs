//! What the next pull would change in a copy, feature by feature.

use std::sync::Arc;

use geoclaim_common::{Fault, FaultKind, Message};

use super::{
    PullJob, group::ExistingLayer, metadata::LayerMetadata, plan::PullPlan, run::newest_metadata,
};
use crate::{
    JobFuture, TableDiff,
    base::selection::{TableChoice, TableSelection, in_table},
    diff::{DiffDetail, TableSide, compare, compare_table},
    read::RowReading,
    release::{InputRules, Release, ReleaseFiles, ReleasePointer, ReleasedTable, awaiting_mirror},
};

/// A layer as it is, and as the pull would make it. At least one of both exists.
struct LayerStep<'a> {
    existing: Option<&'a ExistingLayer>,
    plan: Option<&'a PullPlan>,
    /// The metadata with its table and its selection.
    metadata: &'a LayerMetadata,
}

impl PullJob {
    /// Returns what this job would change, instead of pulling: from the release that the copy has to the one that
    /// it would get, within its selection. Changes nothing.
    ///
    /// It compares the two releases, and so does not see edits by hand. Here, [`tables`](Self::tables) only chooses
    /// among the tables that the copy takes.
    ///
    /// # Errors
    /// Returns the errors of a pull. Also fails if the release of the copy is no longer kept, or the job has
    /// another selection than the copy.
    pub async fn diff(self) -> Result<TableDiff, Fault> {
        self.diff_with(DiffDetail::Features).await
    }

    /// Does the same with another detail than [`DiffDetail::Features`].
    ///
    /// # Errors
    /// Returns the errors of [`Self::diff`].
    pub async fn diff_with(self, detail: DiffDetail) -> Result<TableDiff, Fault> {
        self.boxed_diff(detail).await.map_err(awaiting_mirror)
    }

    #[inline(never)]
    fn boxed_diff(mut self, detail: DiffDetail) -> JobFuture<TableDiff> {
        Box::pin(async move {
            self.settings.validate()?;
            let shown_tables = TableSelection {
                names: self.tables.take().flatten(),
                filters: Vec::new(),
            };
            let job = self.resolve_single_layer().await?;
            let existing = job.existing_layers().await?;
            let metadata = job
                .shared_metadata(newest_metadata(&existing).cloned())
                .await?;
            let source = job.open_source(&metadata).await?;

            let mut diff = tokio::select! {
                diff = job.compare_layers(&existing, metadata, &source.files, &source.latest_pointer, &shown_tables, detail) => diff?,
                outage = source.traffic.outage() => return Err(outage),
            };
            diff.topic = Some(source.topic);
            Ok(diff)
        })
    }

    /// Plans the pull without applying it, and compares each layer's release with the one that it would get.
    /// Only `shown_tables` are compared.
    async fn compare_layers(
        &self,
        existing: &[ExistingLayer],
        mut metadata: LayerMetadata,
        files: &ReleaseFiles,
        latest_pointer: &ReleasePointer,
        shown_tables: &TableSelection,
        detail: DiffDetail,
    ) -> Result<TableDiff, Fault> {
        let target = self
            .target(files, latest_pointer, newest_metadata(existing))
            .await?;
        let old = match newest_metadata(existing) {
            Some(existing_metadata) => files.release_if_kept(&existing_metadata.release).await?,
            None => None,
        };
        // Without a target, the layers keep their release. A sweep can have deleted that one.
        let Some(new) = target.or_else(|| old.clone()) else {
            return self.empty_diff(existing, &metadata, files).await;
        };

        metadata.set_release(&new);
        let plan = self
            .plan(metadata, existing, files, &new)
            .await?
            .ok_or_else(|| {
                Fault::unavailable(message!(
                    "cannot compare the copy: another pull has just changed it; hint: try again"
                ))
            })?;
        let dropped = ExistingLayer::all(plan.dropped)?;
        let steps = LayerStep::all(&plan.layers, &dropped);
        let names: Vec<String> = steps.iter().map(|step| step.table().to_owned()).collect();
        let chosen = shown_tables.choices(&TableChoice::default(), &names)?;

        // The diff hides what the latest release withholds, even if `new` is an older one.
        let latest = if new.digest == latest_pointer.sha256 {
            new.clone()
        } else {
            files.release(&latest_pointer.sha256).await?
        };
        let mut diffs = Vec::new();
        for step in &steps {
            if chosen.iter().any(|(name, _)| name == step.table()) {
                let diff = Box::pin(self.compare_layer(step, files, &new, &latest, detail))
                    .await
                    .map_err(|fault| in_table(step.table(), fault))?;
                diffs.extend(diff);
            }
        }

        let from = newest_metadata(existing).map(|metadata| metadata.number);
        let mut diff = TableDiff::of_tables(from, Some(new.number), diffs)?;
        diff.layer = plan.metadata.layers.or(diff.layer);
        diff.record_releases(files, old.as_ref(), Some(&new));
        Ok(diff)
    }

    /// Compares the table of one layer between the release that the layer has and `new`, within its
    /// selection.
    async fn compare_layer(
        &self,
        step: &LayerStep<'_>,
        files: &ReleaseFiles,
        new: &Release,
        latest: &Release,
        detail: DiffDetail,
    ) -> Result<Option<TableDiff>, Fault> {
        let old = step.old_release(files).await?;
        let old_table = old
            .as_ref()
            .zip(step.existing)
            .and_then(|(release, existing)| release.table(existing.table()));
        let new_table = step.plan.map(|plan| &plan.table);

        let mut reading = self.reading(files, step.metadata);
        let mut dropped_columns = Vec::new();
        // A pull drops a column without counting its rows as changed.
        if let (Some(old_table), Some(new_table), None) =
            (old_table, new_table, &reading.choice.columns)
        {
            let names = new_table.column_names();
            dropped_columns.extend(
                old_table
                    .schema
                    .columns
                    .iter()
                    .filter(|column| !names.contains(&column.name)),
            );
            reading.choice.columns = Some(names);
        }

        let mut diff = compare_table(
            files,
            (old.as_ref(), old_table),
            (new, new_table),
            reading,
            detail,
        )
        .await?;
        if let Some(diff) = &mut diff {
            let sentences = dropped_columns
                .iter()
                .map(|column| format!("the column {:?} is gone", column.name));
            diff.schema_changes.extend(sentences);
            diff.layer = step.layer().map(str::to_owned);
            diff.hide_withheld(latest, [old.as_ref(), Some(new)]);
        }
        Ok(diff)
    }

    /// Returns a diff without changes, for layers that stay at a release which is no longer kept.
    async fn empty_diff(
        &self,
        existing: &[ExistingLayer],
        metadata: &LayerMetadata,
        files: &ReleaseFiles,
    ) -> Result<TableDiff, Fault> {
        let number = Some(metadata.number);
        let mut diffs = Vec::new();
        for layer in existing {
            let mut table = ReleasedTable::new(layer.status.shape.clone(), InputRules::default());
            layer.table().clone_into(&mut table.name);
            let old = TableSide::empty(number, &table);
            let new = TableSide::empty(number, &table);
            let reading = self.reading(files, &LayerMetadata::default());
            let mut diff = Box::pin(compare(DiffDetail::Features, Some(old), new, reading)).await?;
            diff.layer = Some(layer.status.layer.clone());
            diffs.push(diff);
        }

        let mut diff = TableDiff::of_tables(number, number, diffs)?;
        diff.layer = metadata.layers.clone().or(diff.layer);
        Ok(diff)
    }

    /// Returns how the rows of a release become those of a layer, but in WGS 84.
    fn reading(&self, files: &ReleaseFiles, metadata: &LayerMetadata) -> RowReading {
        let mut reading = RowReading {
            areas: metadata.areas(),
            is_clipping: metadata.clips(),
            choice: TableChoice {
                // Without a CRS, the reading gives WGS 84.
                epsg: None,
                ..metadata.choice.clone()
            },
            ..RowReading::of_release(files, &self.settings, &self.progress)
        };
        reading.settings.topic.clone_from(&metadata.topic);
        reading
    }
}

impl<'a> LayerStep<'a> {
    /// Returns the steps of the planned layers, and then those of the dropped ones.
    fn all(planned: &'a [Arc<PullPlan>], dropped: &'a [ExistingLayer]) -> Vec<Self> {
        let planned = planned.iter().map(|plan| Self {
            existing: plan.existing.as_ref(),
            plan: Some(plan),
            metadata: &plan.metadata,
        });
        let dropped = dropped.iter().map(|layer| Self {
            existing: Some(layer),
            plan: None,
            metadata: &layer.metadata,
        });
        planned.chain(dropped).collect()
    }

    fn table(&self) -> &str {
        self.metadata.table_name()
    }

    fn layer(&self) -> Option<&str> {
        let planned = self.plan.map(|plan| plan.layer.as_str());
        planned.or(self.existing.map(|existing| existing.status.layer.as_str()))
    }

    /// Returns the release that stands for the rows of the layer; `None` for a new layer.
    async fn old_release(&self, files: &ReleaseFiles) -> Result<Option<Release>, Fault> {
        let Some(ExistingLayer {
            status, metadata, ..
        }) = self.existing
        else {
            return Ok(None);
        };
        let cannot_compare = |kind, cause: Message| {
            let layer = &status.layer;
            Fault::new(
                kind,
                message!("cannot compare the layer {layer:?}: {cause}"),
            )
        };

        if !metadata.has_same_options(self.metadata) {
            return Err(cannot_compare(
                FaultKind::Configuration,
                message!(
                    "it has other areas, another filter or other columns than those that are given; hint: leave them out"
                ),
            ));
        }
        if self.plan.is_some() && !status.is_intact {
            return Err(cannot_compare(
                FaultKind::Mismatch,
                message!(
                    "another program has replaced it, or has removed a column; hint: pull it again"
                ),
            ));
        }

        let release = files.release_if_kept(&metadata.release).await?;
        release.map(Some).ok_or_else(|| {
            let cause = message!(
                "the source no longer keeps its release {}; hint: verify the copy to count the changes, or pull it",
                metadata.number
            );
            cannot_compare(FaultKind::Missing, cause)
        })
    }
}
