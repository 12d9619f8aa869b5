//! Counts the features of a state, and finds the box around them.

use geoclaim_common::Fault;
use geoclaim_geometry::wkb;

use super::{CurrentState, StateReader};
use crate::{
    base::worker::Worker,
    parts::{BodyDigests, FeatureRow, spatial_order::enlarged},
};

/// Number and bounding box of the features of a state.
pub struct StateExtent {
    /// Number of features.
    pub features: u64,
    /// It can be too large, because it does not shrink when the tail moves or deletes a feature.
    pub bbox: Option<[f64; 4]>,
}

impl StateExtent {
    /// Reads the tail and, if that has records, the index. Returns `None` if the state is not complete.
    pub fn of(state: CurrentState, worker: &Worker) -> Result<Option<Self>, Fault> {
        if !state.is_complete() {
            return Ok(None);
        }

        let mut bbox = state
            .manifest
            .parts
            .iter()
            .filter_map(|part| part.bbox)
            .reduce(wkb::joined);
        if state.tail_records() == 0 {
            let features = state.manifest.features();
            return Ok(Some(Self { features, bbox }));
        }

        let take_box = |row: &mut FeatureRow| {
            if row.has_envelope() {
                bbox = enlarged(bbox, row.entry.sort_key, row.bbox).or(bbox);
            }
            row.drop_envelope();
            Ok(true)
        };
        let reader = StateReader::open(state, BodyDigests::Skipped, |_| true, take_box, worker)?;

        let mut features = 0;
        for entry in reader.entries(worker)? {
            features += u64::from(entry?.content.is_some());
        }
        if features == 0 {
            bbox = None;
        }
        Ok(reader.is_complete().then_some(Self { features, bbox }))
    }
}
