//! Traits for a stream of records: a writer that writes them and a source that reads them.
//!
//! Applications can implement [`EnvelopeWriter`] and [`EnvelopeSource`] for their own transport.
//! geoclaim implements both for Kafka, for an SQLite file, and with [`MemoryTopic`] in memory.

pub use geoclaim_common::stream::*;
