//! Consumes envelopes: records that each describe one change of a feature.
//!
//! This is only the engine: it knows no state of a topic, so it cannot notice that a sink lacks features.
//! A service embeds `geoclaim-shard`, whose jobs run it. The formats that it shares with publishers are in
//! `geoclaim-common`.
//!
//! The consumer filters envelopes by areas of interest, and fetches the GeoJSON bodies of large
//! features. It writes the changes to a sink, such as a database.
//!
//! - An envelope outside all areas costs no request to the store.
//! - Each fetched body is verified by its length and SHA-256 before the sink receives it.
//! - Some sinks keep a ledger, a table of applied changes. They apply each change once, even after
//!   a crash.
//! - The position in the topic (offset) is saved only when the changes of all earlier records are
//!   durable.
//! - Each record ends in one of seven [outcomes](Outcome), and each outcome is counted.
//!
//! ```
//! use geoclaim_common::{Timestamp, store, stream::{MemorySource, OutgoingRecord}};
//! use geoclaim_consumer::{Consumer, sink::lines::LineSink};
//!
//! # #[tokio::main]
//! # async fn main() -> Result<(), geoclaim_common::Fault> {
//! let envelope = br#"{"feature_id":"f","event_id":"e","bbox":[8.5,47.4,8.5,47.4],
//!     "geometry":{"type":"Point","coordinates":[8.5,47.4]}}"#;
//! let record = OutgoingRecord { value: Some(envelope[..].into()), ..OutgoingRecord::default() };
//! let topic = MemorySource::new(vec![record], Timestamp::from_millis(0));
//!
//! let consumer = Consumer::builder(store::open("memory://")?, LineSink::new(Vec::new()))
//!     .areas("8,47,9,48".parse()?)
//!     .build()?;
//! let report = consumer.run(topic).await?;
//! assert_eq!((report.consumed, report.applied), (1, 1));
//! # Ok(())
//! # }
//! ```
//!
//! `ARCHITECTURE.md` in the repository describes the path of a record from the source to the
//! sink.

// Helpers are shared by several sinks, and not every sink is compiled in.
#![cfg_attr(
    not(all(
        feature = "gpkg",
        feature = "kafka",
        feature = "objects",
        feature = "postgis"
    )),
    allow(dead_code, unused_imports)
)]

#[macro_use(message)]
extern crate geoclaim_common;

pub mod areas;
mod bookmarks;
mod builder;
#[cfg(feature = "clip")]
mod clip;
#[cfg(any(feature = "gpkg", feature = "postgis"))]
pub mod database;
pub mod dead_letter;
mod engine;
mod feature_index;
pub mod forecast;
pub mod lease;
pub mod ledger;
mod omissions;
mod patch_counts;
pub mod redrive;
pub mod report;
pub mod resolve;
mod settings;
pub mod sink;
pub mod stored_features;
mod waits;

#[cfg(feature = "postgis")]
use geoclaim_common::postgres;

pub use bookmarks::Bookmarks;
pub use builder::ConsumerBuilder;
pub use dead_letter::DeadLetters;
pub use engine::{
    Admission, BatchHook, OrderingFilter, RemovalGuard, RowFaults, RowPurpose, StateRow,
    SubmittedRecord,
};
pub use engine::{Consumer, tombstone_event_id};
pub use omissions::Omissions;
pub use patch_counts::PatchCounts;
pub use report::{ConsumeCounters, ConsumeReport, Outcome};
pub use settings::{ConsumeOrder, ConsumeSettings};
