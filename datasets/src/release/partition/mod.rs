//! Cuts a table into key ranges, and reads the rows of one.

#[cfg(feature = "parquet")]
mod column_chunks;
pub(super) mod key_range;
#[cfg(feature = "parquet")]
mod plan;
mod read;
mod search;
