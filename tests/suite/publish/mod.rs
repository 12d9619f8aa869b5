//! Publishers: order of storing and sending, inputs, and repeated runs.

mod claim_check;
mod compression;
mod countries;
mod envelope_forms;
mod large_bodies;
mod named;
mod nightly;
mod order;
mod patches;
mod releases;
pub(crate) mod republish;
mod source_records;
