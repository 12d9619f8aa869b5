//! Maintenance of a topic and its store. With Kafka: sweep and audit. A local directory
//! cleans itself.

#[cfg(feature = "kafka")]
mod audit;
mod backups;
mod dataset_check;
mod derived;
mod kept;
mod leftovers;
#[cfg(feature = "gpkg")]
mod local;
#[cfg(feature = "gpkg")]
pub(crate) mod local_releases;
#[cfg(feature = "kafka")]
mod referrers;
#[cfg(feature = "kafka")]
pub(crate) mod release_log;
mod release_sweep;
pub(crate) mod releases;
#[cfg(feature = "kafka")]
mod state_log;
#[cfg(feature = "kafka")]
mod sweep;
pub(crate) mod turns;

#[cfg(feature = "kafka")]
pub use {
    audit::OpenAudit,
    referrers::Referrers,
    sweep::{OpenSweep, SweepStatus, Swept},
};
pub use {
    dataset_check::{CheckedDataset, DatasetCheck},
    release_sweep::ReleaseSweep,
    releases::{SweptDataset, SweptReleases},
};
#[cfg(feature = "gpkg")]
pub(crate) use {local::boxed_clean, local_releases::clean_local_releases};
