//! Publishers: order of storing and sending, inputs, and repeated runs.

#[cfg(feature = "servers")]
mod claim_check;
mod compression;
mod countries;
#[cfg(feature = "servers")]
mod envelope_forms;
mod large_bodies;
mod named;
#[cfg(feature = "servers")]
mod nightly;
mod order;
mod patches;
#[cfg(feature = "servers")]
mod releases;
#[cfg(feature = "servers")]
pub(crate) mod republish;
#[cfg(feature = "servers")]
mod source_records;
