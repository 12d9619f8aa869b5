//! Reads the rows of parts that are near some areas.

use geoclaim_common::{Envelope, Fault};
use geoclaim_consumer::areas::{AreaMatch, AreaSet};

use super::{FeatureRow, Snapshots, manifest::PartFile};
use crate::base::worker::Worker;

/// Passes the features of some parts whose envelopes meet the areas to `visit`; without areas, all.
pub fn near_rows(
    snapshots: &Snapshots,
    parts: &[PartFile],
    areas: Option<&AreaSet>,
    worker: &Worker,
    mut visit: impl FnMut(FeatureRow) -> Result<(), Fault>,
) -> Result<(), Fault> {
    rows_by_box(snapshots, parts, areas, worker, |row| {
        if row_reaches(&row, areas) {
            visit(row)?;
        }
        Ok(())
    })
}

/// Does the same by the boxes of the rows alone.
pub fn rows_by_box(
    snapshots: &Snapshots,
    parts: &[PartFile],
    areas: Option<&AreaSet>,
    worker: &Worker,
    mut visit: impl FnMut(FeatureRow) -> Result<(), Fault>,
) -> Result<(), Fault> {
    for rows in snapshots.rows::<FeatureRow>(near_parts(parts, areas, worker), worker) {
        for row in rows? {
            worker.count()?;
            if is_near(row.bbox, areas) {
                visit(row)?;
            }
        }
    }
    Ok(())
}

/// Returns the parts that meet the areas, and begins the step that counts their rows.
pub fn near_parts(parts: &[PartFile], areas: Option<&AreaSet>, worker: &Worker) -> Vec<PartFile> {
    let near: Vec<_> = parts
        .iter()
        .filter(|part| is_part_near(part, areas))
        .cloned()
        .collect();
    begin_reading(&near, worker);
    near
}

/// Begins the step that counts the rows of some parts.
pub fn begin_reading(parts: &[PartFile], worker: &Worker) {
    worker.begin("features read from the store");
    let rows = parts.iter().map(|part| part.rows);
    worker.count_to(rows.fold(0, u64::saturating_add));
}

/// Returns whether a part can have rows that meet the areas.
pub fn is_part_near(part: &PartFile, areas: Option<&AreaSet>) -> bool {
    (part.bbox.is_some() || areas.is_none()) && is_near(part.bbox, areas)
}

/// Returns whether a box meets the areas, or is unknown.
pub fn is_near(edges: Option<[f64; 4]>, areas: Option<&AreaSet>) -> bool {
    edges
        .zip(areas)
        .is_none_or(|(edges, areas)| areas.is_near(edges))
}

/// Returns whether a consumer must look at a row whose box is near. Only a claim check has a cover
/// that is finer than its box.
pub fn row_reaches(row: &FeatureRow, areas: Option<&AreaSet>) -> bool {
    areas.is_none()
        || !row.has_claim()
        || Envelope::decode(&row.envelope).map_or(true, |envelope| reaches(&envelope, areas))
}

/// Returns whether a consumer must look at the body of an envelope.
pub(crate) fn reaches(envelope: &Envelope, areas: Option<&AreaSet>) -> bool {
    let Some(areas) = areas else {
        return true;
    };
    match envelope.cover() {
        Ok(Some(cover)) => areas.reach_of_cover(&cover) != AreaMatch::None,
        Ok(None) => envelope.vertex_count != Some(0),
        Err(_) => true,
    }
}
