//! Areas of interest: the areas whose features a consumer needs.
//!
//! Areas are compared in two steps:
//!
//! - The *filter* compares the bbox and the cells of an envelope with the areas, before the body is
//!   fetched. It finds every area that the geometry meets, but can also report other areas.
//!   See [`AreaSet::reach`] and [`AreaSet::reach_of_cover`].
//! - The *refinement* compares the exact geometry after the fetch. It reads the body once, and its
//!   memory does not grow with the body.

mod area;
mod bitmap;
mod box_tree;
mod boxes;
mod buffer;
mod digest;
mod edges;
mod index;
mod live;
mod own_form;
mod parse;
mod planar;
mod refine;
#[cfg(feature = "clip")]
mod runs;
mod shape;
mod systems;
pub mod watch;
#[cfg(feature = "clip")]
mod within;
mod written;

pub use area::Area;
pub(crate) use area::bounds_of_rings;
pub(crate) use boxes::{Bounds, separate_boxes, widened, widened_by};
pub use digest::AreaSetDigest;
#[cfg(any(feature = "gpkg", feature = "postgis"))]
pub(crate) use digest::{bytes_of, digests_of};
pub use index::{AreaIndex, AreaMatch};
pub use live::{AreaSet, LiveAreas};
pub use parse::{AreaError, box_numbers, parse_areas, parse_areas_where, parse_box, parse_typed};
pub(crate) use planar::{bounds_of_positions, box_polygon, boxes_meet, shifted};
pub use refine::refine;
pub(crate) use refine::{RefineVisitor, refine_around, refine_reduced, turns, turns_from};
#[cfg(feature = "clip")]
pub(crate) use runs::{AreaPolygon, PolygonRuns};
pub(crate) use shape::is_own_box;
#[cfg(feature = "clip")]
pub use within::first_outside;
pub(crate) use written::BoundsFinder;
pub use {systems::AreaForms, written::WrittenAreas};
