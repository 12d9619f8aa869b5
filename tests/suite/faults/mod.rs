//! Failures of brokers, stores, databases and processes, and hostile input.

pub(crate) mod broker_outages;
#[cfg(feature = "servers")]
mod busy_stores;
mod components;
#[cfg(feature = "servers")]
mod crashes;
mod damaged_bodies;
mod full_disks;
#[cfg(feature = "servers")]
pub(crate) mod hostile_records;
#[cfg(feature = "servers")]
mod kill_points;
#[cfg(feature = "servers")]
mod lost_answers;
mod names_in_errors;
mod publisher_outages;
#[cfg(feature = "servers")]
mod rebalances;
#[cfg(feature = "servers")]
mod signals;
mod slow_line;
#[cfg(feature = "servers")]
mod soak;
mod store_outages;
