//! Sinks, their contracts, and leases.

mod attributes;
mod backups;
mod bulk;
mod clipped_copies;
mod clipped_rows;
mod column_changes;
mod contracts;
mod damaged_bookkeeping;
mod databases;
mod feature_histories;
mod layers;
mod leases;
mod other_programs;
mod owners;
mod replica_rows;
mod replica_status;
mod side_effects;
mod tables;
mod topics;
mod verification;
