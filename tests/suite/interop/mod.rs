//! Programs and libraries of others that write or read the same records.

mod debezium;
mod large_messages;
mod pygeoapi;
pub(crate) mod python;
mod vectors;
