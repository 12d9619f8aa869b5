//! What a layer should have, and which rows it needs for that.

use std::sync::Arc;

use geoclaim_common::Fault;
use geoclaim_copies::{IdOrigin, LayerLineage, RowScope, TablePlace, TableRow, TableStatus};
use geoclaim_table::{
    BatchCursor, HeadBuilder, RowHead, RowSort, SortedBatches, TableShape, by_id,
};

use super::{group::HeldLayer, note::CopyNote};
use crate::{
    AreaSet,
    base::worker::Worker,
    read::{FindHeld, RowOrigin},
    release::{
        BatchTaker, ChangeSet, ReadAhead, ReleaseFiles, ReleasedTable, TableNeeds, digest_of_number,
    },
};

/// Number of the digests of a table that are sorted at once.
const BATCH_ROWS: usize = 8_192;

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
    /// What the copy has under that name.
    pub(super) held: Option<HeldLayer>,
    pub(super) note: CopyNote,
    /// Where the ids of the layer have come from, and where those of the release do.
    pub(super) ids_before: IdOrigin,
    pub(super) ids: IdOrigin,
    pub(super) lineage: LayerLineage,
    pub(super) files: ReleaseFiles,
    pub(super) table: ReleasedTable,
    pub(super) choice: crate::base::selection::TableChoice,
    pub(super) shape: TableShape,
    /// The areas of the note, for the table of the release.
    pub(super) areas: Option<Arc<AreaSet>>,
    /// Whether the layer needs short straight edges for geodesic ones.
    pub(super) is_straight: bool,
}

/// The layers of a dataset.
pub(super) struct GroupPlan {
    pub(super) layers: Vec<Arc<PullPlan>>,
    /// Those whose tables the copy no longer gets.
    pub(super) dropped: Vec<TableStatus>,
    /// What the notes of all layers share.
    pub(super) note: CopyNote,
    /// Last line of their descriptions.
    pub(super) stamp: String,
}

impl GroupPlan {
    /// Returns what fetches the files of several layers at once; `None` for a single layer.
    pub(super) fn read_ahead(&self, scope: RowScope) -> Option<ReadAhead> {
        let [first, _, ..] = &self.layers[..] else {
            return None;
        };
        let needs = self.layers.iter().map(|plan| plan.needs(scope));
        Some(ReadAhead::new(&first.files, needs.collect()))
    }
}

impl PullPlan {
    fn needs(&self, scope: RowScope) -> TableNeeds {
        let (way, scope) = self.way(scope);
        let mut needs = match way {
            Way::Changes(sets) => TableNeeds::of_changes(&sets, self.areas.clone()),
            Way::Digests | Way::All => TableNeeds::of_region(&self.table, self.areas.clone()),
        };
        if self.needs_description(scope) {
            needs.add_description(&self.table);
        }
        needs
    }

    /// Returns whether a [way](Self::way) with this scope also brings the descriptions.
    pub(super) fn needs_description(&self, scope: RowScope) -> bool {
        let held = self.held.as_ref();
        let has_it = held.is_some_and(|held| held.note.description == self.table.description);
        scope == RowScope::Whole || (scope == RowScope::Changes && !has_it)
    }

    /// Returns the shortest way for a run, and what its rows then stand for.
    pub(super) fn way(&self, scope: RowScope) -> (Way, RowScope) {
        let continues = |it: &&HeldLayer| {
            it.status.is_intact
                && !it.is_renamed
                && it.status.shape == self.shape
                && self.ids == self.ids_before
        };
        match (scope, self.held.as_ref().filter(continues)) {
            (RowScope::Changes, Some(held)) => {
                let sets = self.table.since(held.note.state(), self.note.state());
                let sets = sets.filter(|_| held.note.has_selection_of(&self.note));
                (
                    sets.map_or(Way::Digests, |it| Way::Changes(it.to_vec())),
                    scope,
                )
            }
            (RowScope::Changes, None) => (Way::All, RowScope::Whole),
            _ => (Way::All, scope),
        }
    }

    /// Returns where the rows of a way come from.
    pub(super) fn origin(self: &Arc<Self>, way: &Way) -> RowOrigin {
        let mut origin = RowOrigin::of(&self.table);
        if let (Way::Changes(_), Some(status)) =
            (way, self.held.as_ref().map(|it| it.status.clone()))
        {
            let plan = Arc::clone(self);
            let find: Box<FindHeld> =
                Box::new(move |id| plan.place.geometry(&plan.layer, &status, id));
            origin.held = Some(find);
        }
        origin
    }

    /// Passes each row that the table may lack to `taker`, and one without a digest for each that it must lose.
    pub(super) fn each_needed(
        &self,
        way: &Way,
        areas: Option<&Arc<AreaSet>>,
        worker: &Worker,
        taker: &mut dyn BatchTaker,
    ) -> Result<(), Fault> {
        let table = &self.table;
        match way {
            Way::All => self.files.each_in_region(table, areas, worker, taker),
            Way::Changes(sets) => self
                .files
                .changes(table, sets, areas, worker)?
                .try_for_each(|rows| taker.take(rows?)),
            Way::Digests => self.each_differing(areas, worker, taker),
        }
    }

    fn each_differing(
        &self,
        areas: Option<&Arc<AreaSet>>,
        worker: &Worker,
        taker: &mut dyn BatchTaker,
    ) -> Result<(), Fault> {
        let region = self.files.region(&self.table, areas, worker)?;
        worker.begin("features read");
        let mut held = HeldRows {
            cursor: BatchCursor::new(self.held(worker)?.all())?,
            lost: HeadBuilder::default(),
        };
        // With another selection, a feature that is unchanged can have left although its box still meets the areas.
        let is_selected = self
            .held
            .as_ref()
            .is_some_and(|it| it.note.has_selection_of(&self.note))
            || (areas.is_none() && self.choice.filter.is_none());
        for rows in region {
            let rows = rows?()?;
            worker.count_many(rows.len() as u64)?;
            let mut needed = Vec::new();
            for row in 0..rows.len() {
                let old = held.take(Some(rows.id(row)), taker)?;
                if !is_selected || old != rows.digest(row).map(TableRow::short_digest) {
                    needed.push(row as u32);
                }
            }
            taker.take(Box::new(move || rows.take(&needed)))?;
        }
        held.take(None, taker)?;
        held.flush(taker)
    }

    /// Returns the ids and the digests that the table has.
    fn held(&self, worker: &Worker) -> Result<SortedBatches, Fault> {
        let mut sorter = RowSort::new(by_id, worker.spool());
        let mut heads = HeadBuilder::default();
        let salt = self.note.salt();
        self.place.each_digest(&self.layer, &mut |id, digest| {
            let digest = Some(digest_of_number(digest ^ salt));
            heads.push(RowHead {
                id,
                digest,
                ..RowHead::default()
            });
            if heads.len() < BATCH_ROWS {
                return Ok(());
            }
            sorter.push(std::mem::take(&mut heads).with_nulls(&Arc::default()))
        })?;
        sorter.push(heads.with_nulls(&Arc::default()))?;
        sorter.finish()
    }
}

/// The digests that a table has, by their ids.
struct HeldRows {
    cursor: BatchCursor<'static>,
    /// The next batch of the rows that it must lose.
    lost: HeadBuilder,
}

impl HeldRows {
    /// Returns the digest for an id. The rows before it are lost; without an id, all that remain.
    fn take(&mut self, id: Option<&str>, taker: &mut dyn BatchTaker) -> Result<Option<i64>, Fault> {
        while let Some(head) = self
            .cursor
            .head()
            .filter(|it| id.is_none_or(|id| it.id <= id))
        {
            if Some(head.id) == id {
                let digest = head.digest.map(TableRow::short_digest);
                return self.cursor.advance().map(|()| digest);
            }
            self.lost.push(head.departure());
            if self.lost.len() >= BATCH_ROWS {
                self.flush(taker)?;
            }
            self.cursor.advance()?;
        }
        Ok(None)
    }

    fn flush(&mut self, taker: &mut dyn BatchTaker) -> Result<(), Fault> {
        let rows = std::mem::take(&mut self.lost).with_nulls(&Arc::default());
        taker.take(Box::new(|| Ok(rows)))
    }
}
