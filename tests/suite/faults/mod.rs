//! Failures of brokers, stores, databases and processes, and hostile input.

pub(crate) mod broker_outages;
mod busy_stores;
mod components;
mod crashes;
mod damaged_bodies;
mod full_disks;
pub(crate) mod hostile_records;
mod kill_points;
mod lost_answers;
mod names_in_errors;
mod publisher_outages;
mod rebalances;
mod signals;
mod slow_line;
mod soak;
mod store_outages;
