//! Reads the rows of a release.
//!
//! `table.rs` is the scan, and `merge.rs` lays change sets over a base. `format_1.rs` reads the
//! releases that have envelopes as their rows. `to_geojson.rs` and `format/from_geojson.rs` are the
//! only ways between rows and features.

#[cfg(feature = "parquet")]
pub(super) mod diff;
pub(super) mod format_1;
pub(super) mod id_filter;
pub(super) mod lazy;
pub(super) mod merge;
#[cfg(feature = "parquet")]
pub(super) mod nearest;
mod sample;
pub(super) mod table;
pub(super) mod to_geojson;
