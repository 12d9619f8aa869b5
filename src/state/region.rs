//! The state of a region: the features that may meet some areas.

use std::sync::Arc;

use geoclaim_common::{Envelope, Fault, lock::FileLock};
use geoclaim_consumer::areas::{AreaMatch, AreaSet};
use geoclaim_geometry::Bbox;

use super::{
    CurrentState, StateProgress, StateReader, Worker,
    entry::fold,
    part::{FeatureRow, PartRow as _},
    scratch::{ENTRY, FEATURE},
};

/// Features whose envelopes meet some areas. Their exact geometry may miss them.
#[derive(Debug)]
pub(crate) struct Region {
    pub(crate) reader: StateReader,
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
        let (state, _pin) = state.pin().await?;
        let select = move |state, worker: &_| Self::select(state, &areas, worker);
        let reader = state.read(progress, select).await?;
        Ok(Self { reader, _pin })
    }

    /// Returns a reader with the table `region`.
    fn select(state: CurrentState, areas: &AreaSet, worker: &Worker) -> Result<StateReader, Fault> {
        let reader = StateReader::open(state, |envelope| reaches(envelope, areas), worker)?;
        let (state, scratch) = (&reader.state, &reader.scratch);
        scratch.script(&format!("CREATE TABLE region ({ENTRY}, {FEATURE})"))?;
        let is_near = |[west, south, east, north]: [f64; 4]| {
            let bbox = Bbox::new(west, south, east, north).ok();
            bbox.is_none_or(|bbox| areas.reach(&bbox) != AreaMatch::None)
        };
        let parts = state.manifest.parts.iter();
        let near = parts.filter(|part| part.bbox.is_some_and(is_near));
        worker.begin("features read from the snapshot");
        for rows in state.snapshots.rows(near.cloned().collect(), worker) {
            let rows: Vec<FeatureRow> = rows?;
            for row in rows.into_iter().filter(|row| row.bbox.is_none_or(is_near)) {
                worker.count()?;
                // Only a claim check has a cover that is finer than its box.
                let decoded = || Envelope::decode(row.envelope.as_bytes());
                if !row.has_claim() || decoded().is_ok_and(|envelope| reaches(&envelope, areas)) {
                    let entry = state.adopt(row.entry);
                    scratch.insert("region", FeatureRow { entry, ..row }.into_values())?;
                }
            }
        }
        scratch.script("CREATE UNIQUE INDEX region_by_id ON region (id)")?;
        worker.begin("changed features compared");
        let find = format!("SELECT {ENTRY} FROM region WHERE id = ?1");
        let mut cached = None;
        reader.tail("", None, |id, records| {
            worker.count()?;
            let before = match scratch.all(&find, [id])?.pop() {
                Some(before) => Some(before),
                None if records.iter().all(|(_, kept)| kept.is_none()) => return Ok(()),
                // The feature enters the region, unless the snapshot has a newer state elsewhere.
                None => {
                    let place = (reader.range_of(id), id);
                    StateReader::in_snapshot(state, &mut cached, place, worker)?
                }
            };
            match fold(before.as_ref(), records) {
                Some((entry, Some(kept))) => {
                    let row = reader.row(entry, kept.number)?;
                    row.map_or(Ok(()), |row| scratch.insert("region", row.into_values()))
                }
                Some((_, None)) => scratch.execute("DELETE FROM region WHERE id = ?1", [id]),
                None => Ok(()),
            }
        })?;
        Ok(reader)
    }

    /// Returns the next features after an id, in the order of the ids. Returns none at the end.
    pub(crate) fn after(&self, id: Option<&str>) -> Result<Vec<FeatureRow>, Fault> {
        // An envelope can have a megabyte.
        let sql =
            format!("SELECT {ENTRY}, {FEATURE} FROM region WHERE id > ?1 ORDER BY id LIMIT 32");
        self.reader.scratch.all(&sql, [id.unwrap_or_default()])
    }

    /// Passes each feature to `visit`, in the order of the ids.
    pub(crate) fn each_row(
        &self,
        worker: &Worker,
        mut visit: impl FnMut(FeatureRow) -> Result<(), Fault>,
    ) -> Result<(), Fault> {
        let sql = format!("SELECT {ENTRY}, {FEATURE} FROM region ORDER BY id");
        let visit = |row, _: &_| worker.count().and_then(|()| visit(row));
        self.reader.scratch.each(&sql, [], visit)
    }

    /// Returns whether a feature is in the region.
    pub(crate) fn has(&self, id: &str) -> Result<bool, Fault> {
        let count = "SELECT count(*) FROM region WHERE id = ?1";
        Ok(self.reader.scratch.number(count, [id])? > 0)
    }
}

/// Returns whether a consumer must look at the body of an envelope.
fn reaches(envelope: &Envelope, areas: &AreaSet) -> bool {
    match envelope.cover() {
        Ok(Some(cover)) => areas.reach_of_cover(&cover) != AreaMatch::None,
        Ok(None) => envelope.vertex_count != Some(0),
        Err(_) => true,
    }
}
