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
    /// The areas in WGS 84, transformed as features in their CRS are. The main index of the set can differ,
    /// because PROJ may have transformed that one.
    pub(super) transformed: Option<Arc<AreaIndex>>,
    /// The selected areas among `transformed`. `None` if all are selected.
    pub(super) chosen: Option<Arc<AreaIndex>>,
    /// Why the set has no areas in WGS 84.
    pub(super) wgs84_error: Option<AreaError>,
}

impl OwnForm {
    /// Compares the WGS 84 bbox of a feature with the transformed areas.
    pub(super) fn reach(&self, bbox: &Bbox) -> AreaMatch {
        self.reach_of(|index| {
            bbox.planar().any(|planar| index.touches(widened(planar)))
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
