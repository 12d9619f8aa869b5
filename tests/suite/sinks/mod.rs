//! Sinks, their contracts, and leases.

mod attributes;
mod clipped_copies;
mod clipped_rows;
mod contracts;
mod leases;
mod side_effects;
mod tables;
mod topics;
