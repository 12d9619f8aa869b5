//! The second form of the areas of a set, for features in the reference system that they were written in.

use std::sync::Arc;

use geoclaim_geometry::{Bbox, cover::Cover, reproject::TOLERANCE_DEGREES};

use super::{AreaError, AreaIndex, AreaMatch, WrittenAreas};

/// Distance within which a feature in degrees can be on the border of transformed areas.
const MARGIN_DEGREES: f64 = 4.0 * TOLERANCE_DEGREES;

/// The areas of a set as they were written.
#[derive(Clone, Debug)]
pub(super) struct OwnForm {
    pub(super) areas: Arc<WrittenAreas>,
    /// They in WGS 84, transformed like the features of their system. PROJ can have made the other form of the set.
    pub(super) transformed: Option<Arc<AreaIndex>>,
    /// Those of them that are selected, unless all are.
    pub(super) chosen: Option<Arc<AreaIndex>>,
    /// Why the set has no areas in WGS 84.
    pub(super) lack: Option<AreaError>,
}

impl OwnForm {
    /// Compares the box of a feature in their system with them.
    pub(super) fn reach(&self, bbox: &Bbox) -> AreaMatch {
        self.reach_of(|index| {
            bbox.planar().any(|it| index.touches(widened(it)))
                || (bbox.reaches_map_edge() && index.meets(bbox))
        })
    }

    /// Does the same for a cover.
    pub(super) fn reach_of_cover(&self, cover: &Cover) -> AreaMatch {
        self.reach_of(|index| index.meets_cover(cover) || index.touches_cover(cover, widened))
    }

    fn reach_of(&self, meets: impl Fn(&AreaIndex) -> bool) -> AreaMatch {
        if !self.transformed.as_deref().is_some_and(&meets) {
            AreaMatch::None
        } else if self.chosen.as_deref().is_none_or(meets) {
            AreaMatch::Selected
        } else {
            AreaMatch::Unselected
        }
    }
}

fn widened([west, south, east, north]: [f64; 4]) -> [f64; 4] {
    [
        west - MARGIN_DEGREES,
        south - MARGIN_DEGREES,
        east + MARGIN_DEGREES,
        north + MARGIN_DEGREES,
    ]
}
