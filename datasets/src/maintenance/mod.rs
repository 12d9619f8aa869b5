//! Maintenance of datasets: the check of their files, and the removal of old releases.

mod backups;
mod dataset_check;
mod derived;
pub(crate) mod leases;
mod leftovers;
#[cfg(feature = "gpkg")]
pub(crate) mod local_releases;
#[cfg(feature = "kafka")]
pub(crate) mod release_log;
mod release_sweep;
pub(crate) mod releases;

pub use dataset_check::{CheckedDataset, DatasetCheck, check_job};
#[cfg(feature = "gpkg")]
pub(crate) use local_releases::clean_local_releases;
pub use release_sweep::{ReleaseSweep, sweep_job};
pub use releases::{SweptDataset, SweptReleases};
