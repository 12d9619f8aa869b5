//! What the publishers of streams and of datasets share. No job of a shard uses it.

pub(crate) mod cleaner;

pub(crate) mod input_sameness;
pub(crate) mod lease;
#[cfg(feature = "gpkg")]
pub(crate) mod lock;
pub(crate) mod upkeep;
