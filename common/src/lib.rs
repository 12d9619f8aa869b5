//! Library for publishers and consumers: envelopes, bodies, object stores and event streams.
//!
//! It lies on `geoclaim-geometry`. The two engines above it, `geoclaim-producer` and
//! `geoclaim-consumer`, do not know each other, and agree only through this crate.
//!
//! - A [`Body`] is the bytes of one GeoJSON object. Its [`Digest`] is their SHA-256.
//! - A [`ClaimCheck`] is the digest and the length of a body. The digest determines the key
//!   of the body in the store.
//! - An [`Envelope`] is the small value of a Kafka record. It has the bounding box of a feature,
//!   and either the body or its claim check. The envelope of a deleted feature has no bounding box,
//!   no body and no claim check.
//! - A [`Fault`] is an error of publishing or consuming. Its [`FaultKind`] decides what a consumer
//!   does: retry, set the record aside as a dead letter, or stop.
//!
//! ```
//! use geoclaim_common::Body;
//!
//! let body = Body::new(br#"{"type":"Point","coordinates":[8.5,47.4]}"#.as_slice().into());
//! // A consumer accepts only bytes with the length and the digest of the claim check.
//! assert!(Body::verify(body.bytes().clone(), body.claim()).is_ok());
//! assert!(Body::verify("{}".into(), body.claim()).is_err());
//! ```

// The macro `message!` names this crate.
extern crate self as geoclaim_common;
#[macro_use]
extern crate geoclaim_macros;

pub mod body;
pub mod budget;
pub mod chunk_table;
pub mod clock;
pub mod columns;
pub mod digest;
pub mod encoding;
pub mod envelope;
pub mod fault;
pub mod fetch;
mod filter;
mod full_disk;
mod input_note;
#[cfg(feature = "kafka")]
pub mod kafka;
pub mod key;
pub mod lease;
pub mod limits;
pub mod lock;
pub mod message;
pub mod not_geojson;
pub mod order;
pub mod patch;
pub mod platform;
pub mod plumbing;
#[cfg(feature = "postgres")]
pub mod postgres;
pub mod retention;
pub mod schema;
mod setting;
pub mod sort;
pub mod spool;
#[cfg(feature = "sqlite")]
pub mod sqlite;
pub mod store;
pub mod stream;
pub mod task;
pub mod telemetry;
pub mod text;
#[cfg(feature = "tls")]
pub mod tls;
pub mod values;
mod web;

pub use body::{Body, ClaimCheck};
pub use budget::Budget;
pub use clock::{Clock, Timestamp};
pub use digest::Digest;
pub use encoding::Encoding;
pub use envelope::Envelope;
pub use fault::{Fault, FaultKind};
pub use filter::FeatureFilter;
pub use filter::FilteredRows;
pub use geoclaim_macros::message;
pub use input_note::{InputNote, NoteKind};
pub use message::{Message, ToMessage};
pub use setting::Setting;
pub use spool::Spool;
