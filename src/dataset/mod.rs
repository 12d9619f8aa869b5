//! Whole datasets: `push` makes a release, `pull` keeps a regional copy of it, `diff` compares two
//! releases, and `log` lists the versions of one feature.
//!
//! These jobs lie on `release`, which reads and writes the files of a dataset, and on `site`, which
//! derives its web pages. Reading, sweeping and the status use those two modules as well.
//!
//! Nothing here uses the jobs of [streams](crate::stream).

mod column_changes;
#[cfg(feature = "parquet")]
pub(crate) mod diff;
#[cfg(feature = "parquet")]
pub(crate) mod log;
pub(crate) mod plumbing;
pub(crate) mod pull;
pub(crate) mod push;
pub(crate) mod release;
pub(crate) mod release_cursor;
pub(crate) mod release_number;
pub(crate) mod site;
pub(crate) mod status;
