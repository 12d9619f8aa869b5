//! Sweep, janitor and audit, and their protocol with publishers.

pub(crate) mod audit_cli;
mod body_lifetime;
mod local_cleaning;
pub(crate) mod maintenance_cli;
mod publisher_vs_sweep;
mod stray_records;
pub(crate) mod sweep;
mod sweep_refusals;
mod sweep_with_state;
mod trimmed_topics;
