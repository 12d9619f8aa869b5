//! What a layer should have, and which rows it needs for that.

use std::sync::Arc;

use geoclaim_common::Fault;
use geoclaim_consumer::sink::table::{IdOrigin, TablePlace, TableShape, TableStatus};

use super::note::CopyNote;
use crate::state::{
    Delta, FeatureRow, RowSorter, RowTaker, StateEntry, Worker, difference,
    release::{ChangeSet, Release, ReleaseFiles},
};

/// Where the rows that a table needs are found.
#[derive(Clone)]
pub(super) enum Way {
    /// In the change sets after its release.
    Changes(Vec<ChangeSet>),
    /// In the region, by the digests that the table has.
    Digests,
    /// In the region, all of them.
    All,
}

/// A layer with the release and the selection that it should have.
pub(super) struct PullPlan {
    pub(super) place: TablePlace,
    pub(super) layer: String,
    pub(super) status: Option<TableStatus>,
    pub(super) note: CopyNote,
    /// Where the ids of the layer have come from, and where those of the release do.
    pub(super) ids_before: IdOrigin,
    pub(super) ids: IdOrigin,
    pub(super) files: ReleaseFiles,
    pub(super) release: Release,
    pub(super) choice: crate::selection::TableChoice,
    pub(super) shape: TableShape,
}

impl PullPlan {
    /// Passes each row that the table may lack to `taker`, and the id of each that it must lose to `lose`.
    pub(super) fn each_needed(
        &self,
        way: &Way,
        shared_areas: Option<&Arc<crate::AreaSet>>,
        worker: &Worker,
        taker: &mut dyn RowTaker,
        lose: impl Fn(String) -> Result<(), Fault>,
    ) -> Result<(), Fault> {
        let areas = shared_areas.map(Arc::as_ref);
        let found = match way {
            Way::All => {
                return self
                    .files
                    .each_in_region(&self.release, shared_areas, worker, taker);
            }
            Way::Changes(sets) => {
                let changes = self.files.changes(sets, areas, worker)?;
                worker.begin("features read");
                return changes
                    .all()?
                    .try_for_each(|row| match worker.count().and(row)? {
                        row if row.entry.content.is_some() => taker.row(row),
                        row => lose(row.entry.feature_id),
                    });
            }
            Way::Digests => self.files.region(&self.release, areas, worker)?,
        };
        worker.begin("features read");
        let (mut held, salt) = (RowSorter::new(worker), self.note.salt());
        self.place.each_digest(&self.layer, &mut |id, digest| {
            held.push(&StateEntry::known_by(id, Some(digest ^ salt)).into())
        })?;
        // With another selection, a feature that is unchanged can have left although its box still meets them.
        let has_same_areas = self
            .status
            .as_ref()
            .and_then(|it| CopyNote::of(it).ok())
            .is_some_and(|it| it.has_selection_of(&self.note));
        let is_right = |row: &FeatureRow, held: &FeatureRow| {
            row.entry.content == held.entry.content
                && (has_same_areas || (areas.is_none() && self.choice.filter.is_none()))
        };
        for delta in difference(
            held.finish()?.all()?,
            |it| &it.entry.feature_id,
            found.present()?,
        ) {
            match worker.count().and(delta)? {
                Delta::Wanted(row, Some(held)) if is_right(&row, &held) => {}
                Delta::Wanted(row, _) => taker.row(row)?,
                Delta::Unwanted(held) => lose(held.entry.feature_id)?,
            }
        }
        Ok(())
    }
}
