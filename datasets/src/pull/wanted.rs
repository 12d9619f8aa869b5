//! What the layers of a job should have: what they remember, with the options of the job, at a release.

use std::{collections::BTreeMap, sync::Arc};

use geoclaim_common::{Fault, Setting};
use geoclaim_copies::{IdOrigin, LayerLineage};
use geoclaim_table::TableShape;

use super::{
    PullJob,
    group::{ExistingLayer, PairedLayer},
    metadata::{AbsentLayer, LayerMetadata},
    plan::{GroupPlan, PullPlan},
};
use crate::{
    TargetCrs,
    base::selection::{TableChoice, TableSelection, in_table},
    release::{Release, ReleaseChoice, ReleaseFiles, ReleasedTable},
};

/// Returns where the ids of an existing layer come from. Earlier versions did not store the id rule in the
/// metadata, so it is then read from the layer's release.
async fn id_origin_of(
    existing: Option<&LayerMetadata>,
    files: &ReleaseFiles,
    release: &Release,
    table: &ReleasedTable,
) -> Result<IdOrigin, Fault> {
    let Some(existing) = existing else {
        return Ok(IdOrigin::default());
    };

    let mut existing_release = None;
    if existing.id_rule.is_none() && existing.release != release.digest {
        existing_release = files.release_if_kept(&existing.release).await?;
    }
    let existing_table = existing_release
        .as_ref()
        .map_or(table, Release::first_table);
    Ok(existing.ids(&existing_table.rules.id))
}

/// Returns what identifies the features of a layer before and after the pull, and its former name. `metadata`
/// and `shape` are those after the pull.
fn lineage_of(
    existing: Option<&ExistingLayer>,
    metadata: &LayerMetadata,
    shape: &TableShape,
    release: &Release,
) -> LayerLineage {
    let mut lineage = LayerLineage {
        now: metadata.scope(shape),
        ..LayerLineage::default()
    };

    let Some(existing) = existing else {
        lineage.departed = metadata
            .absent
            .iter()
            .filter(|(table, _)| release.table(table).is_none())
            .map(|(_, absent)| absent.layer.clone())
            .collect();
        return lineage;
    };

    // Metadata of an earlier version lacks these fields, although the ids are the same.
    let mut before = existing.metadata.clone();
    before.id_rule = before.id_rule.or_else(|| metadata.id_rule.clone());
    if before.id_rule == metadata.id_rule && existing.status.shape.key == shape.key {
        before.has_positions = before.has_positions.or(metadata.has_positions);
    }
    lineage.before = before.scope(&existing.status.shape);
    lineage.former_name = existing.is_renamed.then(|| existing.status.layer.clone());
    lineage
}

impl PullJob {
    /// Returns the metadata that all layers share: that of an existing layer, overridden by the options of
    /// the job.
    pub(super) async fn shared_metadata(
        &self,
        existing: Option<LayerMetadata>,
    ) -> Result<LayerMetadata, Fault> {
        let is_new = existing.is_none();
        let mut metadata = match existing {
            Some(existing) => existing,
            None => LayerMetadata::new(self.topic_of_new_layer().await?),
        };

        if let Some(url) = &self.store
            && (is_new || !self.keeps_store)
        {
            metadata.set_store(url);
        }
        if let Some(name) = &self.topic
            && !self.keeps_topic
        {
            metadata.topic.clone_from(name);
        }
        if let Some(areas) = &self.areas {
            metadata.set_areas(areas.as_deref());
        }
        self.forget_absent_choices(&mut metadata);
        metadata.tables = self.tables.clone().unwrap_or(metadata.tables);
        metadata.choice.epsg = self.crs.map_or(metadata.choice.epsg, TargetCrs::code);
        metadata.is_clipping = self.is_clipping.unwrap_or(metadata.is_clipping);
        metadata.is_like_source = self.is_like_source.unwrap_or(metadata.is_like_source);
        if let Some(choice) = self.release {
            metadata.is_pinned = choice != ReleaseChoice::Latest;
        }

        if metadata.clips() && cfg!(not(feature = "objects")) {
            let detail = message!(
                "cannot clip the features: it is not compiled in; hint: build with the Cargo feature objects"
            );
            return Err(Fault::configuration(detail).about(Setting::CargoFeatures));
        }
        Ok(metadata)
    }

    fn forget_absent_choices(&self, metadata: &mut LayerMetadata) {
        if self.forgets_choices {
            for absent in metadata.absent.values_mut() {
                absent.choice = TableChoice::default();
            }
        }
    }

    /// Records the customised layers among `dropped` in the shared metadata. Takes out and returns, by table,
    /// the layers that were absent and now come back.
    fn record_absences(
        &self,
        shared: &mut LayerMetadata,
        tables: &[&str],
        dropped: Vec<ExistingLayer>,
    ) -> BTreeMap<String, AbsentLayer> {
        for existing in dropped.into_iter().filter(ExistingLayer::is_customised) {
            let table = existing.table().to_owned();
            shared.absent.insert(
                table,
                AbsentLayer {
                    layer: existing.status.layer,
                    choice: existing.metadata.choice,
                },
            );
        }
        self.forget_absent_choices(shared);

        tables
            .iter()
            .filter_map(|table| shared.absent.remove_entry(*table))
            .collect()
    }

    /// Returns the selected tables, each with the filter and the columns that the job gives for it.
    fn choices(
        &self,
        shared: &LayerMetadata,
        tables: &[String],
    ) -> Result<Vec<(String, TableChoice)>, Fault> {
        let selection = TableSelection {
            names: shared.tables.clone(),
            filters: self.table_filters.clone(),
        };
        let for_all_tables = TableChoice {
            filter: self.filter.clone().flatten(),
            columns: self.columns.clone(),
            epsg: shared.choice.epsg,
        };
        selection.choices(&for_all_tables, tables)
    }

    /// Returns the metadata of one layer: the shared one, with its own fields and the `requested` selection.
    fn layer_metadata(
        &self,
        shared: &LayerMetadata,
        existing: Option<&ExistingLayer>,
        requested: TableChoice,
    ) -> LayerMetadata {
        let stored = existing
            .map(|existing| existing.metadata.clone())
            .unwrap_or_default();
        let mut metadata = shared.for_layer(stored);
        if self.forgets_choices || self.filter == Some(None) {
            metadata.choice.filter = None;
        }
        if self.forgets_choices {
            metadata.choice.columns = None;
        }

        metadata.choice = TableChoice {
            filter: requested.filter.or(metadata.choice.filter),
            columns: requested.columns.or(metadata.choice.columns),
            epsg: requested.epsg,
        };
        metadata.keeps_geometry_column &= self.crs != Some(TargetCrs::Source);
        metadata
    }

    /// Returns whether the layers have what the job wants, as far as that shows without the manifest.
    pub(super) fn is_current(&self, shared: &LayerMetadata, existing: &[ExistingLayer]) -> bool {
        // A layer outside any group stores the count 0.
        if existing.len() != shared.layer_count.max(1) {
            return false;
        }
        let tables: Vec<String> = existing
            .iter()
            .map(|layer| layer.table().to_owned())
            .collect();
        let Ok(choices) = self.choices(shared, &tables) else {
            return false;
        };

        choices.len() == existing.len()
            && existing.iter().zip(choices).all(|(layer, (_, requested))| {
                layer.status.is_intact
                    && !layer.status.may_be_edited()
                    && !layer.status.has_rejected_values
                    && !layer.metadata.has_unbound_filter()
                    && layer.metadata == self.layer_metadata(shared, Some(layer), requested)
            })
    }

    /// Returns the [choices](Self::choices) among the tables of a release. The error explains a
    /// table that only the copy remembers.
    fn choices_in(
        &self,
        shared: &LayerMetadata,
        release: &Release,
    ) -> Result<Vec<(String, TableChoice)>, Fault> {
        let remembers_lost_table = self.tables.is_none()
            && shared
                .tables
                .iter()
                .flatten()
                .any(|name| release.table(name).is_none());

        self.choices(shared, &release.names()).map_err(|fault| {
            if remembers_lost_table {
                let advice = format!(
                    "the copy remembers this choice, which release {} no longer fits",
                    release.number
                );
                fault.adding(&advice).about(Setting::AllTables)
            } else {
                fault
            }
        })
    }

    /// Pairs the selected tables of a release with layers, and plans each. Returns `None` if a concurrent
    /// pull has just created one of the layers.
    pub(super) async fn plan(
        &self,
        mut shared: LayerMetadata,
        existing: &[ExistingLayer],
        files: &ReleaseFiles,
        release: &Release,
    ) -> Result<Option<GroupPlan>, Fault> {
        let choices = self.choices_in(&shared, release)?;
        shared.time = Some(release.date().to_rfc3339());
        shared.layers = self.pattern(existing, release.has_names());
        shared.layer_count = if shared.layers.is_some() {
            choices.len()
        } else {
            0
        };

        let names: Vec<&str> = choices.iter().map(|(name, _)| name.as_str()).collect();
        let predecessors = self.predecessors(&names, existing, files, release).await?;
        let Some(pairing) = self
            .pair_layers(&names, existing, &shared, &predecessors)
            .await?
        else {
            return Ok(None);
        };
        let dropped = ExistingLayer::all(pairing.dropped.clone())?;
        let withheld = dropped
            .iter()
            .filter(|layer| {
                layer.metadata.dataset == release.dataset
                    && release.table(layer.table()).is_none()
                    && release.rules.passes(layer.table())
            })
            .map(|layer| layer.status.layer.clone())
            .collect();
        let mut returning = self.record_absences(&mut shared, &names, dropped);

        let mut layers = Vec::new();
        let tables = release
            .tables
            .iter()
            .filter(|table| names.contains(&table.name.as_str()));
        for ((table, (_, requested)), paired) in tables.zip(&choices).zip(pairing.layers) {
            let mut metadata =
                self.layer_metadata(&shared, paired.existing.as_ref(), requested.clone());
            if let Some(absent) = returning.remove(&table.name) {
                metadata.choice.filter = metadata.choice.filter.or(absent.choice.filter);
                metadata.choice.columns = metadata.choice.columns.or(absent.choice.columns);
            }
            let has_returned = paired.existing.is_none() && metadata.choice != *requested;

            let plan = self
                .plan_layer(paired, metadata, files, release, table)
                .await
                .map_err(|mut fault| {
                    if has_returned {
                        fault = fault
                            .adding("the copy remembers this selection from before the table left");
                    }
                    in_table(&table.name, fault)
                })?;
            layers.push(Arc::new(plan));
        }

        Ok(Some(GroupPlan {
            layers,
            dropped: pairing.dropped,
            withheld,
            stamp: release.stamp(&shared.topic),
            metadata: shared,
        }))
    }

    /// Plans how one layer gets to `release`: its schema, its selection and the origin of its ids. `metadata`
    /// is what the layer will store with its rows.
    pub(super) async fn plan_layer(
        &self,
        paired: PairedLayer,
        mut metadata: LayerMetadata,
        files: &ReleaseFiles,
        release: &Release,
        table: &ReleasedTable,
    ) -> Result<PullPlan, Fault> {
        let PairedLayer { name, existing } = paired;
        metadata.set_table(table);

        // The ids of a table that was only renamed keep their origin.
        let continued = existing.as_ref().map(|existing| {
            let mut continued = existing.metadata.clone();
            if existing.is_same_table {
                continued.table.clone_from(&metadata.table);
            }
            continued
        });
        let ids_before = id_origin_of(continued.as_ref(), files, release, table).await?;

        let (choice, mut shape) = metadata
            .choice
            .of_dataset(&table.upgraded().schema, metadata.clips())
            .map_err(|fault| {
                if existing
                    .as_ref()
                    .is_some_and(|existing| existing.metadata.choice == metadata.choice)
                {
                    fault.adding(message!(
                        "the layer remembers this selection, which release {} no longer fits",
                        release.number
                    ))
                } else {
                    fault
                }
            })?;
        table.allow_multipart_for_cuts(&mut shape);

        // An existing layer keeps its kind of edges and its CRS where it can, unless the job asks for those
        // of the source.
        let released_shape = shape.clone();
        let mut straightens_edges = false;
        if let Some(existing) = &existing
            && self.crs != Some(TargetCrs::Source)
            && !existing.status.shape.lacks_geometry
        {
            straightens_edges = shape.stay_usable_as(&existing.status.shape);
        }
        metadata.keeps_geometry_column = shape != released_shape;
        shape.retain_wider_types(&mut metadata.wider_types);
        shape.widen(&metadata.wider_types);

        Ok(PullPlan {
            lineage: lineage_of(existing.as_ref(), &metadata, &shape, release),
            areas: table.areas_for(metadata.areas().as_ref())?,
            straightens_edges,
            place: self.place()?,
            layer: name,
            existing,
            // `set_table` has stored the id rule, so none has to be assumed.
            ids: metadata.ids(""),
            ids_before,
            files: files.clone(),
            table: table.clone(),
            choice,
            shape: if metadata.is_like_source {
                shape.like_source()
            } else {
                shape.of_copy()
            },
            metadata,
        })
    }
}
