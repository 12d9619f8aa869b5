//! The state of a region: the features that may meet some areas.

use std::sync::Arc;

use geoclaim_common::{Envelope, Fault, lock::FileLock};
use geoclaim_consumer::areas::{AreaMatch, AreaSet};
use geoclaim_geometry::Bbox;

use super::{
    CurrentState, FeatureRow, Manifest, Snapshots, StateProgress, StateReader, Worker,
    entry::fold,
    sorted::{RowCursor, RowSorter, SortedRows},
};

/// Features whose envelopes meet some areas. Their exact geometry may miss them.
#[derive(Debug)]
pub(crate) struct Region {
    pub(crate) reader: StateReader,
    /// Those of the snapshot.
    old: SortedRows,
    /// What the tail changes. An id without a row has left.
    changed: SortedRows,
    /// The reader fetches parts of the index only when it needs them.
    _pin: Option<FileLock>,
}

impl Region {
    /// Reads the parts near the areas, and folds the tail onto them.
    pub(crate) async fn read(
        state: CurrentState,
        areas: Arc<AreaSet>,
        progress: &StateProgress,
    ) -> Result<Self, Fault> {
        Self::read_within(state, Some(areas), progress).await
    }

    /// Does the same. Without areas, takes all features, also those without a place.
    pub(crate) async fn read_within(
        state: CurrentState,
        areas: Option<Arc<AreaSet>>,
        progress: &StateProgress,
    ) -> Result<Self, Fault> {
        let (state, _pin) = state.pin().await?;
        let select = move |state, worker: &_| Self::select(state, areas.as_ref(), worker);
        let region = state.read(progress, select).await?;
        Ok(Self { _pin, ..region })
    }

    fn select(
        state: CurrentState,
        areas: Option<&Arc<AreaSet>>,
        worker: &Worker,
    ) -> Result<Self, Fault> {
        let of_tail = areas.cloned();
        let keeps = move |envelope: &Envelope| reaches(envelope, of_tail.as_deref());
        let reader = StateReader::open(state, keeps, worker)?;
        let (state, mut old) = (&reader.state, RowSorter::new(worker));
        let areas = areas.map(Arc::as_ref);
        near_rows(&state.snapshots, &state.manifest, areas, worker, |row| {
            let entry = state.adopt(row.entry);
            old.push(&FeatureRow { entry, ..row })
        })?;
        let old = old.finish()?;
        worker.begin("changed features compared");
        let (mut tail, mut olds) = (reader.tail.from("")?, old.from("")?);
        let (mut envelopes, mut changed) = (reader.tail.from("")?, RowSorter::new(worker));
        let mut lookup = reader.lookup(worker);
        while let Some((id, records)) = tail.take_feature()? {
            worker.count()?;
            let before = match olds.take_entries(&id)?.pop() {
                Some(before) => Some(before),
                None if envelopes.find(&id, FeatureRow::has_envelope)?.is_none() => continue,
                // The feature enters the region, unless the snapshot has a newer state elsewhere.
                None => lookup.in_snapshot(&id)?,
            };
            if let Some(entry) = fold(before.as_ref(), records) {
                let is_last =
                    |row: &FeatureRow| row.has_envelope() && row.entry.is_same_record(&entry);
                let row = envelopes
                    .find(&id, is_last)?
                    .map(|row| FeatureRow { entry, ..row });
                changed.push_as(id.as_bytes(), row.as_ref())?;
            }
        }
        drop(lookup);
        Ok(Self {
            reader,
            old,
            changed: changed.finish()?,
            _pin: None,
        })
    }

    /// Returns the features in the order of their ids.
    pub(super) fn rows(&self) -> Result<RegionRows, Fault> {
        let mut rows = RegionRows {
            old: self.old.from("")?,
            changed: self.changed.from("")?,
            next: None,
        };
        rows.take().map(|_| rows)
    }

    /// Passes each feature to `visit`, in the order of the ids.
    pub(crate) fn each_row(
        &self,
        worker: &Worker,
        mut visit: impl FnMut(FeatureRow) -> Result<(), Fault>,
    ) -> Result<(), Fault> {
        let mut rows = self.rows()?;
        while let Some(row) = rows.take()? {
            worker.count()?;
            visit(row)?;
        }
        Ok(())
    }
}

/// Position in the features of a region.
#[derive(Debug)]
pub(super) struct RegionRows {
    old: RowCursor,
    changed: RowCursor,
    next: Option<FeatureRow>,
}

impl RegionRows {
    /// Returns the id of the next feature; `None` at the end.
    pub(super) fn id(&self) -> Option<&String> {
        self.next.as_ref().map(|row| &row.entry.feature_id)
    }

    /// Moves past the next feature, and returns it.
    pub(super) fn take(&mut self) -> Result<Option<FeatureRow>, Fault> {
        let taken = self.next.take();
        while self.next.is_none() {
            self.next = match (self.old.key(), self.changed.key()) {
                (None, None) => break,
                (Some(old), changed) if changed.is_none_or(|id| old < id) => self.old.take()?,
                (old, changed) if old == changed => self.old.take().and(self.changed.take())?,
                _ => self.changed.take()?,
            };
        }
        Ok(taken)
    }
}

/// Passes the features of a snapshot whose envelopes meet the areas to `visit`; without areas, all.
pub(crate) fn near_rows(
    snapshots: &Snapshots,
    manifest: &Manifest,
    areas: Option<&AreaSet>,
    worker: &Worker,
    mut visit: impl FnMut(FeatureRow) -> Result<(), Fault>,
) -> Result<(), Fault> {
    let is_near = |[west, south, east, north]: [f64; 4]| {
        let both = Bbox::new(west, south, east, north).ok().zip(areas);
        both.is_none_or(|(bbox, areas)| areas.reach(&bbox) != AreaMatch::None)
    };
    let parts = manifest.parts.iter();
    let near = parts.filter(|part| part.bbox.map_or(areas.is_none(), is_near));
    worker.begin("features read from the snapshot");
    for rows in snapshots.rows(near.cloned().collect(), worker) {
        let rows: Vec<FeatureRow> = rows?;
        for row in rows.into_iter().filter(|row| row.bbox.is_none_or(is_near)) {
            worker.count()?;
            // Only a claim check has a cover that is finer than its box.
            let decoded = || Envelope::decode(&row.envelope);
            if !row.has_claim() || decoded().is_ok_and(|envelope| reaches(&envelope, areas)) {
                visit(row)?;
            }
        }
    }
    Ok(())
}

/// Returns whether a consumer must look at the body of an envelope.
fn reaches(envelope: &Envelope, areas: Option<&AreaSet>) -> bool {
    let Some(areas) = areas else {
        return true;
    };
    match envelope.cover() {
        Ok(Some(cover)) => areas.reach_of_cover(&cover) != AreaMatch::None,
        Ok(None) => envelope.vertex_count != Some(0),
        Err(_) => true,
    }
}
