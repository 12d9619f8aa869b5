//! Extents, covers, reference systems and the filter by areas.

mod antimeridian;
mod covers;
mod crs;
mod extents;
pub(crate) mod filter;
mod fuzzed;
mod scanner;
