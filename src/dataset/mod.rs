//! Jobs for whole datasets: `push` makes a release, `pull` keeps a regional copy of it, `diff`
//! compares two releases, and `log` lists the versions of one feature.
//!
//! Nothing here uses the jobs of [streams](crate::stream).

mod column_changes;
#[cfg(feature = "parquet")]
pub(crate) mod diff;
#[cfg(feature = "parquet")]
pub(crate) mod log;
pub(crate) mod pull;
pub(crate) mod push;
pub(crate) mod release_cursor;
