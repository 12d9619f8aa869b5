//! The regional consumer of geoclaim, for a service that only consumes.
//!
//! A producer stores a large feature's GeoJSON, its *body*, in an object store. It then publishes a
//! small [`Envelope`] with the body's digest and the bounding box. A *shard* is the consumer of one
//! region. It reads the envelopes of a topic, and discards those outside its areas. It fetches and
//! verifies the other bodies, and passes them to your handler or to a [`sink`], such as PostGIS.
//!
//! ```text
//!            1. body      ┌───────┐  4. body
//!         ┌──────────────▶│ store │────────────────┐
//!         │               └───────┘                ▼
//!     producer                            ┌─▶ shard of that place: fetches and verifies
//!         │  2. envelope  ┌───────┐  3.   │
//!         └──────────────▶│ Kafka │───────┴─▶ shard elsewhere: fetches nothing
//!                         └───────┘
//! ```
//!
//! # A shard with a handler
//!
//! ```no_run
//! # #[cfg(feature = "kafka")]
//! # async fn shard() -> Result<(), geoclaim_shard::Fault> {
//! use geoclaim_shard::{Connection, FeatureChange, RegionEvent};
//!
//! let world = Connection::from_env()?; // or Connection::kafka(brokers, topic, "s3://bucket/prefix")
//! let job = world.consume_with(async |event: RegionEvent| {
//!     let feature = event.feature;
//!     match feature.change {
//!         FeatureChange::Upsert => println!("upsert {}: {:?}", feature.id, feature.geometry()?),
//!         _ => println!("delete {}", feature.id), // it was deleted, or has left the areas
//!     }
//!     Ok(())
//! }); // or world.consume("postgres://localhost/gis")
//!
//! let consumed = job.group("alps").areas("5,45,11,48".parse()?).until_end().await?;
//! consumed.check() // fails if the shard lacks a change
//! # }
//! ```
//!
//! The handler gets each change at least once, and no late event that would undo a newer one. So it
//! only has to upsert and delete by feature id.
//!
//! # What most shards need
//!
//! | Item | Use it to |
//! | --- | --- |
//! | [`Connection`] | name a topic and its store, and make each job |
//! | [`ConsumeJob`] | choose the group, the areas and the filter, and run the shard |
//! | [`RegionEvent`] | handle one change, with its event id, its version and its time |
//! | [`RegionFeature`] | use the feature of that change as `geo_types` and `Deserialize` |
//! | [`Consumed`] | check at the end that the shard lacks no change |
//! | [`Fault`] | tell the job whether to retry a change, reject it, or stop |
//!
//! A service calls [`ConsumeJob::open`] instead of awaiting the job. The open job has a
//! [`ConsumeStatus`] for a health route, and runs until a future of yours completes.
//!
//! # This crate or `geoclaim`
//!
//! This crate has the consumer's jobs, the state of a topic, and the router. They run the engine in
//! `geoclaim-consumer`. The crate `geoclaim` has the same names and methods, and adds publishing,
//! file readers and datasets.
//!
//! Two things need the crate `geoclaim`, and are refused here: a topic that `push` feeds, and files
//! of areas in other formats than GeoJSON and WKT. A group can change between the crates at any time.
//!
//! # Cargo features
//!
//! A `Connection` needs `kafka` or `gpkg`. Only `gpkg` links SQLite.
//!
//! | Feature | Adds |
//! | --- | --- |
//! | `kafka` | `Connection::kafka`, the router, the sink `kafka:TOPIC`, and redrive. Needs CMake, a C++ compiler and the headers of OpenSSL |
//! | `gpkg` | `Connection::local`, and GeoPackage files as sinks |
//! | `postgis` | PostGIS databases as sinks. Needs the headers of OpenSSL |
//! | `objects` | clipping to the areas, and clipped copies in an object store as sinks |
//! | `http` | HTTP services as sinks; the features of the clouds include it |
//! | `aws`, `gcp`, `azure` | stores in the cloud: `s3://`, `gs://`, `az://` |
//! | `vendored-openssl` | for `kafka` and `postgis`, an OpenSSL that is built from its sources. Needs Perl |
//! | `msk` | Amazon MSK with IAM |
//! | `gssapi` | Kerberos for Kafka |
//! | `opentelemetry` | the trace context in record headers, so that a consumer continues the trace of the publisher |
//! | `prometheus` | `PrometheusMetrics`: the metrics that the dashboard and the alerts use, as text for a route of yours |

// On docs.rs, each item shows the Cargo features that it needs.
#![cfg_attr(docsrs, feature(doc_cfg))]
// Clippy does not recognise a module of tests that also needs a feature.
#![cfg_attr(test, allow(clippy::unwrap_used, clippy::expect_used, clippy::panic))]
// Without Kafka and local directories, there is no connection that would use all helpers.
#![cfg_attr(
    not(any(feature = "kafka", feature = "gpkg")),
    allow(dead_code, unused_imports, rustdoc::broken_intra_doc_links)
)]

// `docs/internals/architecture.md` describes the layers of these modules.
mod base;
mod notice;
#[doc(hidden)]
pub mod plumbing;
pub mod sink;
pub mod stream;

#[cfg(any(feature = "kafka", feature = "gpkg"))]
mod connection;
#[cfg(any(feature = "kafka", feature = "gpkg"))]
mod datasets;
#[cfg(any(feature = "kafka", feature = "gpkg"))]
mod feature;
#[cfg(any(feature = "kafka", feature = "gpkg"))]
mod parts;
#[cfg(any(feature = "kafka", feature = "gpkg"))]
mod publishers;
#[cfg(any(feature = "kafka", feature = "gpkg"))]
mod state;
#[cfg(any(feature = "kafka", feature = "gpkg"))]
pub mod topics;

// The jobs.
#[cfg(any(feature = "kafka", feature = "gpkg"))]
mod changes;
#[cfg(any(feature = "kafka", feature = "gpkg"))]
mod consume;
#[cfg(any(feature = "kafka", feature = "gpkg"))]
mod copy;
#[cfg(any(feature = "kafka", feature = "gpkg"))]
mod groups;
#[cfg(any(feature = "kafka", feature = "gpkg"))]
mod handler;
#[cfg(all(feature = "http", any(feature = "kafka", feature = "gpkg")))]
mod http_handler;
#[cfg(any(feature = "kafka", feature = "gpkg"))]
mod order;
#[cfg(any(feature = "kafka", feature = "gpkg"))]
mod owners;
#[cfg(feature = "kafka")]
mod redrive;
#[cfg(feature = "kafka")]
mod route;
#[cfg(any(feature = "kafka", feature = "gpkg"))]
mod stored_json;
#[cfg(any(feature = "kafka", feature = "gpkg"))]
mod takeover_plan;
#[cfg(any(feature = "kafka", feature = "gpkg"))]
mod writers;

#[cfg(all(test, feature = "kafka"))]
mod tests;

// `geoclaim` re-exports these types beside a `Connection` of its own. So their documentation links
// to `struct.Connection.html`, which is the right page in both crates.
pub use base::areas_file::{read_area_set, read_areas, read_areas_where, reload_areas};
pub use base::owner::SinkOwner;
#[cfg(feature = "prometheus")]
pub use base::prometheus::PrometheusMetrics;
#[cfg(feature = "kafka")]
pub use geoclaim_common::kafka;
pub use geoclaim_common::{
    Clock, Envelope, Fault, FaultKind, FeatureFilter, InputNote, NoteKind, Setting, Spool,
    Timestamp,
    envelope::{self, Content, EnvelopeForm},
    schema, store,
};
pub use geoclaim_consumer::{
    ConsumeOrder, ConsumeReport, ConsumeSettings, Consumer, ConsumerBuilder, DeadLetters,
    Omissions, PatchCounts,
    areas::{self, AreaSet},
    lease,
    resolve::{BodyBytes, BodyCache},
};
pub use notice::{CopyGap, Notice, Shortfall};
#[cfg(any(feature = "kafka", feature = "gpkg"))]
pub use {
    base::{selection::SelectionHandle, verified::Verified, worker::StateProgress},
    changes::{ChangeBatch, ChangeBatches, ChangeEvent},
    connection::Connection,
    consume::{
        ConsumeJob, ConsumeStatus, Consumed, ConsumedLayer, FeatureQuestion, FeatureVerdict,
        OpenConsume, VerifyJob,
    },
    feature::{FeatureChange, RegionFeature, new::NewFeature},
    handler::{RegionEvent, SendHandler},
    owners::LayerOwners,
    state::{SnapshotJob, SnapshotReport},
};

/// The crates that a shard consists of. They have every type that a signature names.
pub use {geoclaim_common as common, geoclaim_consumer as consumer, geoclaim_geometry as geometry};

/// Crates whose types are part of signatures, in the versions that geoclaim uses.
pub use {async_trait::async_trait, bytes, geo_types, object_store, serde_json, url};

/// The crate of the features that [`NewFeature`] takes, in the version that geoclaim uses.
#[cfg(any(feature = "kafka", feature = "gpkg"))]
pub use geojson;

/// Future of a job that is awaited directly.
pub type JobFuture<T> = std::pin::Pin<Box<dyn Future<Output = Result<T, Fault>> + Send>>;
