//! Spatial order of the features in a snapshot.

use geoclaim_common::Envelope;
use geoclaim_geometry::hilbert::{self, PLACE_BITS};

/// Largest width or height of the features in each class, in degrees. A wide feature would enlarge
/// the box of a part with small ones, so each class has its own parts.
const CLASSES: [f64; 3] = [0.1, 3.0, 360.0];

/// Number of these classes.
pub const SIZE_CLASSES: i64 = CLASSES.len() as i64;

/// Class of features whose bounding box is unknown until their body is measured.
const UNMEASURED: i64 = 3;

/// Class of features without a geometry.
pub(crate) const NO_GEOMETRY: i64 = 4;

const WORLD: [f64; 4] = [-180.0, -90.0, 180.0, 90.0];

/// Returns the number by which an envelope is sorted: its class, then its Hilbert key.
pub(crate) fn sort_key(envelope: &Envelope) -> i64 {
    if envelope.bbox.is_none() && envelope.vertex_count != Some(0) {
        return UNMEASURED << PLACE_BITS;
    }
    key_of_box(envelope.bbox.map(|bbox| bbox.to_array()))
}

/// Returns that number for a feature with this box, or without a geometry.
pub fn key_of_box(bbox: Option<[f64; 4]>) -> i64 {
    let Some([west, south, east, north]) = bbox.map(planar) else {
        return NO_GEOMETRY << PLACE_BITS;
    };
    let size = (east - west).max(north - south);
    let class = CLASSES.iter().take(2).filter(|most| size > **most).count() as i64;
    class << PLACE_BITS | hilbert::place([west, south, east, north]) as i64
}

/// Returns the class in a result of `sort_key`.
pub fn class_of(key: i64) -> i64 {
    key >> PLACE_BITS
}

/// Returns the box of a part after a feature was added to it.
pub fn enlarged(part: Option<[f64; 4]>, key: i64, bbox: Option<[f64; 4]>) -> Option<[f64; 4]> {
    let unknown = (class_of(key) == UNMEASURED).then_some(WORLD);
    let new = bbox.map(planar).or(unknown)?;
    let old = part.unwrap_or(new);
    let [west, south] = [0, 1].map(|edge| old[edge].min(new[edge]));
    let [east, north] = [2, 3].map(|edge| old[edge].max(new[edge]));
    Some([west, south, east, north])
}

/// Widens a box that crosses the antimeridian to all longitudes.
fn planar(bbox @ [west, south, east, north]: [f64; 4]) -> [f64; 4] {
    if west > east {
        [WORLD[0], south, WORLD[2], north]
    } else {
        bbox
    }
}
