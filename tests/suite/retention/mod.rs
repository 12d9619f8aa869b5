//! Sweep, janitor and audit, and their protocol with publishers.

#[cfg(feature = "servers")]
pub(crate) mod audit_cli;
#[cfg(feature = "servers")]
mod body_lifetime;
mod local_cleaning;
#[cfg(feature = "servers")]
pub(crate) mod maintenance_cli;
mod publisher_vs_sweep;
#[cfg(feature = "servers")]
mod stray_records;
#[cfg(feature = "servers")]
pub(crate) mod sweep;
#[cfg(feature = "servers")]
mod sweep_refusals;
#[cfg(feature = "servers")]
mod sweep_with_state;
mod trimmed_topics;
