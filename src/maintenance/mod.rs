//! Maintenance of a topic and its store. With Kafka: sweep and audit. A local directory
//! cleans itself. Both can erase the past of a topic.

#[cfg(feature = "kafka")]
mod audit;
mod erase;
mod kept;
#[cfg(feature = "gpkg")]
mod local;
#[cfg(feature = "kafka")]
mod referrers;
#[cfg(feature = "kafka")]
mod state_log;
#[cfg(feature = "kafka")]
mod sweep;
#[cfg(feature = "kafka")]
mod templates;
#[cfg(feature = "kafka")]
mod unnamed_log;

pub use erase::{EraseJob, Erased};
#[cfg(feature = "gpkg")]
pub(crate) use local::boxed_clean;
#[cfg(feature = "kafka")]
pub use {
    audit::OpenAudit,
    referrers::Referrers,
    sweep::{OpenSweep, SweepStatus, Swept},
};
