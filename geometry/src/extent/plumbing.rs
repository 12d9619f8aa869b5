//! What only the other crates of geoclaim need to know about extents. It promises no stable API.

use super::{MeasureOptions, Nothing, measure_with};
pub use super::{ambiguity::ambiguous_edge, edges::ROUNDING_DEGREES, together::Together};
#[cfg(debug_assertions)]
pub use crate::geojson::grammar::SCANS;
pub use crate::{cover::check::CoverCheck, geojson::lines::bounds_of_positions};

/// Returns whether a body has long edges, or a ring around a pole, and a box of all longitudes. From
/// such a box, a consumer cannot tell which way the edges run. An invalid body has neither.
pub fn goes_round(body: &[u8], options: &MeasureOptions) -> bool {
    measure_with(body, options, &mut Nothing).is_ok_and(|measured| {
        let bbox = measured.extent.bbox;
        !measured.is_planar && bbox.is_some_and(|bbox| bbox.east() - bbox.west() >= 360.0)
    })
}
