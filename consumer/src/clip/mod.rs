//! Clips bodies to areas.
//!
//! Polygons are clipped with an overlay and the even-odd rule. Lines keep their parts within the
//! area. Points outside the area are removed. The result:
//!
//! - lies within ±180 degrees and is cut there, even if the input has longitudes beyond ±180
//!   (RFC 7946, section 3.1.9);
//! - has valid polygons, if the input has;
//! - has no heights (third coordinates);
//! - is accurate to the overlay's grid, which is at most seven centimetres wide.
//!
//! A body whose bbox lies within the area is copied unchanged, unless it must be simplified,
//! transformed to WGS 84, or cut because its long edges cross the antimeridian.

mod cut;
mod effort;
mod grid;
mod overlay;
mod pieces;
mod text;
mod window;

use geoclaim_common::{Message, Setting};
use geoclaim_geometry::Bbox;
pub(crate) use pieces::TextPieces;
pub(crate) use text::is_clipped;
pub(crate) use window::{AreaCache, AreaWindows, WholeArea};

use crate::sink::FeatureState;

/// Clips a state to the windows of its areas. Returns the text of the clipped body.
///
/// # Errors
/// Returns the reason why the body cannot be clipped, for example because it is longer than
/// `max_bytes`.
pub(crate) fn clip(
    state: &FeatureState,
    within: &AreaWindows,
    simplify_degrees: Option<f64>,
    max_bytes: u64,
) -> Result<TextPieces, Message> {
    let bbox = bbox_of(state)?;
    // If only a part of the body was fetched, this is the length of that part.
    let length = state.body.bytes().len() as u64;
    if length > max_bytes && is_clipped(state, within, simplify_degrees) {
        return Err(Setting::BudgetBytes.after(message!(
            "cannot clip a body of {length} bytes: at most {max_bytes} bytes can be clipped in memory; hint: raise the limit, which is half of the memory budget"
        )));
    }
    text::clipped(state, &bbox, within, simplify_degrees)
}

/// Returns the bbox of a state.
///
/// # Errors
/// Returns an error for a state without a position.
pub(crate) fn bbox_of(state: &FeatureState) -> Result<Bbox, Message> {
    state
        .extent
        .bbox
        .ok_or_else(|| message!("cannot clip the body: it has no position"))
}

#[cfg(test)]
mod tests;
