//! Publishers: order of storing and sending, inputs, and repeated runs.

mod compression;
pub(crate) mod countries;
mod envelope_forms;
mod large_bodies;
mod nightly;
mod order;
mod releases;
pub(crate) mod republish;
