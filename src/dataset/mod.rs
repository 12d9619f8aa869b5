//! Jobs for whole datasets: `push` makes a release, `pull` keeps a regional copy of it, and `diff`
//! compares two releases.
//!
//! Nothing here uses the jobs of [streams](crate::stream).

#[cfg(feature = "parquet")]
pub(crate) mod diff;
pub(crate) mod pull;
pub(crate) mod push;
pub(crate) mod release_cursor;
pub(crate) mod values;
