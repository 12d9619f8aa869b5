//! Traits for a stream of records: a writer that writes them and a source that reads them.
//!
//! Applications can implement [`EnvelopeWriter`] and [`EnvelopeSource`] for their own transport.
//! geoclaim implements both for Kafka, for an SQLite file, and with [`MemoryTopic`] in memory.

// The private modules are the jobs of streams. They do not use the jobs of datasets.
#[cfg(any(feature = "kafka", feature = "gpkg"))]
pub(crate) mod changes;
#[cfg(any(feature = "kafka", feature = "gpkg"))]
pub(crate) mod consume;
#[cfg(any(feature = "kafka", feature = "gpkg"))]
pub(crate) mod copy;
#[cfg(any(feature = "kafka", feature = "gpkg"))]
pub(crate) mod handler;
#[cfg(all(feature = "http", any(feature = "kafka", feature = "gpkg")))]
mod http_handler;
#[cfg(any(feature = "kafka", feature = "gpkg"))]
pub(crate) mod order;
#[cfg(any(feature = "kafka", feature = "gpkg"))]
pub(crate) mod owners;
#[cfg(any(feature = "kafka", feature = "gpkg"))]
pub(crate) mod publish;
#[cfg(feature = "kafka")]
pub(crate) mod route;
#[cfg(any(feature = "kafka", feature = "gpkg"))]
mod stored_json;
#[cfg(any(feature = "kafka", feature = "gpkg"))]
mod takeover_plan;

pub use geoclaim_common::stream::*;

#[cfg(all(test, feature = "kafka"))]
mod tests;
