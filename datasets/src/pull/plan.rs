//! What a layer should have, and which rows it needs for that.

use std::sync::Arc;

use geoclaim_common::Fault;
use geoclaim_consumer::areas::AreaSet;
use geoclaim_copies::{IdOrigin, LayerLineage, RowScope, TablePlace, TableStatus};
use geoclaim_shard::plumbing::Worker;
use geoclaim_table::TableShape;

use super::{digests::LayerDigests, group::ExistingLayer, metadata::LayerMetadata};
use crate::{
    base::selection::TableChoice,
    read::{CopyGeometries, FindGeometry, GeometryMarks},
    release::{BatchReceiver, ChangeSet, PrefetchPlan, Prefetcher, ReleaseFiles, ReleasedTable},
};

/// How the rows that a layer needs are found.
#[derive(Clone)]
pub(super) enum RowStrategy {
    /// Read the change sets since the layer's release.
    Changes(Vec<ChangeSet>),
    /// Read the region, and compare its digests with those of the layer.
    Digests,
    /// Read and write all rows of the region.
    All,
}

impl RowStrategy {
    /// Returns what a pull does with this strategy, for the log.
    pub(super) fn describe(&self) -> &'static str {
        match self {
            Self::Changes(_) => "read the change sets",
            Self::Digests => "compare the digests of the rows",
            Self::All => "read all selected rows",
        }
    }
}

/// A layer with the release and the selection that it should have.
#[derive(Clone)]
pub(super) struct PullPlan {
    pub(super) place: TablePlace,
    pub(super) layer: String,
    /// What the copy has under that name.
    pub(super) existing: Option<ExistingLayer>,
    pub(super) metadata: LayerMetadata,
    /// Where the ids of the layer have come from, and where those of the release do.
    pub(super) ids_before: IdOrigin,
    pub(super) ids: IdOrigin,
    pub(super) lineage: LayerLineage,
    pub(super) files: ReleaseFiles,
    pub(super) table: ReleasedTable,
    pub(super) choice: TableChoice,
    pub(super) shape: TableShape,
    /// The areas of the metadata, prepared for the table of the release.
    pub(super) areas: Option<Arc<AreaSet>>,
    /// Whether the layer needs short straight edges for geodesic ones.
    pub(super) straightens_edges: bool,
}

/// The layers of a dataset.
pub(super) struct GroupPlan {
    pub(super) layers: Vec<Arc<PullPlan>>,
    /// Those whose tables the copy no longer gets.
    pub(super) dropped: Vec<TableStatus>,
    /// The names of those whose tables the publisher withholds now.
    pub(super) withheld: Vec<String>,
    /// The metadata that all layers share.
    pub(super) metadata: LayerMetadata,
    /// Last line of their descriptions.
    pub(super) stamp: String,
}

impl GroupPlan {
    /// Returns what fetches the files of several layers at once; `None` for a single layer.
    pub(super) fn prefetcher(&self, scope: RowScope) -> Option<Prefetcher> {
        let [first, _, ..] = &self.layers[..] else {
            return None;
        };
        let prefetch = self.layers.iter().map(|plan| plan.prefetch_plan(scope));
        Some(Prefetcher::new(&first.files, prefetch.collect()))
    }
}

impl PullPlan {
    fn prefetch_plan(&self, scope: RowScope) -> PrefetchPlan {
        let (strategy, scope) = self.strategy(scope);
        let mut prefetch = match strategy {
            RowStrategy::Changes(sets) => PrefetchPlan::of_changes(&sets, self.areas.clone()),
            RowStrategy::Digests | RowStrategy::All => {
                PrefetchPlan::of_region(&self.table, self.areas.clone())
            }
        };
        if self.needs_description(scope) {
            prefetch.add_description(&self.table);
        }
        prefetch
    }

    /// Returns whether the descriptions must be downloaded. `scope` is the one from [`Self::strategy`].
    pub(super) fn needs_description(&self, scope: RowScope) -> bool {
        let existing = self.existing.as_ref();
        let has_description = existing
            .is_some_and(|existing| existing.metadata.description == self.table.description);
        scope == RowScope::Whole || (scope == RowScope::Changes && !has_description)
    }

    /// Returns the cheapest strategy for a run, and whether its rows are changes or the whole layer.
    pub(super) fn strategy(&self, scope: RowScope) -> (RowStrategy, RowScope) {
        if scope != RowScope::Changes {
            return (RowStrategy::All, scope);
        }
        let Some(existing) = self
            .existing
            .as_ref()
            .filter(|existing| self.can_update(existing))
        else {
            return (RowStrategy::All, RowScope::Whole);
        };

        match self
            .table
            .since(existing.metadata.state(), self.metadata.state())
        {
            Some(sets) if existing.metadata.has_selection_of(&self.metadata) => {
                (RowStrategy::Changes(sets.to_vec()), scope)
            }
            _ => (RowStrategy::Digests, scope),
        }
    }

    /// Returns whether it is enough to write the rows that differ into an existing layer.
    fn can_update(&self, existing: &ExistingLayer) -> bool {
        existing.status.is_intact
            && !existing.status.may_be_edited()
            && !existing.is_renamed
            && existing.status.shape == self.shape
            && self.ids == self.ids_before
    }

    /// Returns access to the large geometries that the layer already has, so that unchanged ones are not
    /// downloaded again; `None` for a check, or a table without such geometries. A repair reuses none.
    pub(super) fn copy_geometries(
        self: &Arc<Self>,
        strategy: &RowStrategy,
        scope: RowScope,
    ) -> Option<Arc<CopyGeometries>> {
        if self.table.body_bytes == 0
            || self.table.has_values_in_bodies()
            || scope == RowScope::Check
        {
            return None;
        }

        let existing = self.existing.as_ref().filter(|existing| {
            scope == RowScope::Changes
                && existing.status.is_intact
                && !existing.is_renamed
                && !existing.status.shape.lacks_geometry
        });

        let plan = Arc::clone(self);
        let find: Box<FindGeometry> = match existing.map(|existing| existing.status.clone()) {
            Some(status) => Box::new(move |id| plan.place.geometry(&plan.layer, &status, id)),
            None => Box::new(|_| Ok(None)),
        };
        let before = existing.map_or_else(GeometryMarks::new, |existing| {
            existing.metadata.geometry_marks.clone()
        });
        // A run that writes all rows makes all marks anew. Any other keeps those of skipped rows.
        let after = match strategy {
            RowStrategy::All => GeometryMarks::new(),
            _ => before.clone(),
        };

        Some(Arc::new(CopyGeometries {
            find,
            recipe: self
                .metadata
                .geometry_recipe(&self.table.schema, self.choice.epsg),
            before,
            after: after.into(),
        }))
    }

    /// Passes each row that is new or may have changed to `receiver`, and a row without a digest for each
    /// that must be deleted.
    pub(super) fn send_needed_rows(
        &self,
        strategy: &RowStrategy,
        memory_bytes: u64,
        worker: &Worker,
        receiver: &mut dyn BatchReceiver,
    ) -> Result<(), Fault> {
        let areas = self.areas.as_ref();
        let scan = self.files.scan(&self.table, worker).within(areas);
        match strategy {
            RowStrategy::All => scan.each_batch(receiver),
            RowStrategy::Changes(sets) => scan
                .changes(sets)?
                .try_for_each(|rows| receiver.take(rows?)),
            RowStrategy::Digests => self
                .digests(memory_bytes)
                .send_differing_rows(&scan, worker, receiver),
        }
    }

    fn digests(&self, memory_bytes: u64) -> LayerDigests<'_> {
        let has_same_selection = self
            .existing
            .as_ref()
            .is_some_and(|existing| existing.metadata.has_selection_of(&self.metadata));
        LayerDigests {
            place: &self.place,
            layer: &self.layer,
            salt: self.metadata.salt(),
            // With another selection, an unchanged feature can have left it although its bounding box
            // still intersects the areas.
            keeps_equal_rows: has_same_selection
                || (self.areas.is_none() && self.choice.filter.is_none()),
            memory_bytes,
        }
    }
}
