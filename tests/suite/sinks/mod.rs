//! Sinks, their contracts, and leases.

mod attributes;
mod bulk;
mod clipped_copies;
mod clipped_rows;
mod contracts;
mod databases;
mod layers;
mod leases;
mod replica_rows;
mod replica_status;
mod side_effects;
mod tables;
mod topics;
