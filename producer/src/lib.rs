//! Publishes GeoJSON: stores large features in an object store, and sends a small envelope for each
//! change. Deletes stored GeoJSON that no envelope refers to any more.
//!
//! This is only the engine: it knows no state of a topic, and creates no topics. Use it through the jobs
//! `publish` and `feed` of the crate `geoclaim`. Its input comes from `geoclaim-sources`, and the formats
//! that it shares with consumers are in `geoclaim-common`.
//!
//! - An envelope is sent only after its GeoJSON is complete in the store.
//! - Memory does not grow with the input. Features above the memory limit are kept in temporary
//!   files.
//! - The changes of a feature keep their order.
//! - Each change that is not published is reported.
//! - A sweep reads all topics that refer to a store. It deletes stored GeoJSON only if no envelope
//!   in them needs it. It requires the Cargo feature `kafka`.
//!
//! ```
//! use std::sync::Arc;
//!
//! use geoclaim_common::{store, stream::MemoryTopic};
//! use geoclaim_producer::{IdRule, PublishSettings, Publisher, Source};
//!
//! # #[tokio::main]
//! # async fn main() -> Result<(), geoclaim_common::Fault> {
//! let topic = MemoryTopic::new();
//! // The point below has no id, so its position in the input becomes its id.
//! let publisher = Publisher::builder(store::open("memory://")?, Arc::new(topic.clone()))
//!     .settings(PublishSettings { id_rule: IdRule::Index, ..PublishSettings::default() })
//!     .on_problem(|problem| eprintln!("{problem}"))
//!     .build()?;
//! let point = r#"{"type":"Point","coordinates":[8.5,47.4]}"#;
//! let report = publisher.run([Source::bytes("example", point)]).await?;
//! assert_eq!((report.published, topic.records().len()), (1, 1));
//! # Ok(())
//! # }
//! ```

#[macro_use(message)]
extern crate geoclaim_common;

#[cfg(feature = "kafka")]
pub mod audit;
pub mod foreign;
pub mod history;
pub mod publish;
pub mod put;
pub mod sizes;
#[cfg(feature = "kafka")]
pub mod sweep;

#[cfg(feature = "parquet")]
pub use geoclaim_sources::parquet;
pub use geoclaim_sources::{EventMetadata, EventProperties, identity, read, source};
pub use geoclaim_sources::{event_time, plumbing};
pub use history::RunHistory;
pub use identity::IdRule;
pub use publish::{
    EventOrder, PatchReport, Problem, ProblemKind, PublishCounters, PublishReport, PublishSettings,
    Publisher, PublisherBuilder, Source,
};
