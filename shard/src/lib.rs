//! The regional consumer of geoclaim, for a service that only consumes.
//!
//! A producer stores a large feature's GeoJSON, its *body*, in an object store. It then publishes a
//! small [envelope] with the body's digest and the bounding box. A *shard* is the consumer of one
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
//!         FeatureChange::Left | FeatureChange::Deleted => println!("delete {}", feature.id),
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
//! That is all for most shards. The modules have the rarer needs, such as a [`sink`] of your own.
//!
//! # This crate or `geoclaim`
//!
//! This crate has the consumer's jobs, the state of a topic, and the router. The crate `geoclaim`
//! has the same names and methods, and adds publishing, file readers and datasets.
//!
//! Two things need the crate `geoclaim`, and are refused here: a topic that `push` feeds, and files
//! of areas in other formats than GeoJSON and WKT. A group can change between the crates at any time.
//!
//! # Cargo features
//!
//! Choose `kafka`, `gpkg` or both: without them, the crate is empty. Only `gpkg` links SQLite.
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
// Each job needs a connection, and so a place for topics.
#![cfg(any(feature = "kafka", feature = "gpkg"))]

#[macro_use(message)]
extern crate geoclaim_common;

// `ARCHITECTURE.md` describes the layers of these modules.
mod base;
mod connection;
mod datasets;
mod feature;
mod notice;
mod parts;
#[doc(hidden)]
pub mod plumbing;
mod publishers;
pub mod sink;
mod state;
mod template;
pub mod topics;

// The jobs.
mod changes;
mod consume;
mod copy;
mod groups;
mod handler;
#[cfg(feature = "http")]
mod http_handler;
mod order;
mod owners;
#[cfg(feature = "kafka")]
mod redrive;
#[cfg(feature = "kafka")]
mod route;
mod stored_json;
mod takeover_plan;
mod writers;

#[cfg(all(test, feature = "kafka"))]
mod tests;

// `geoclaim` re-exports these types beside a `Connection` of its own. So their documentation links
// to `struct.Connection.html`, which is the right page in both crates.
#[cfg(feature = "prometheus")]
pub use base::prometheus::PrometheusMetrics;
pub use {
    base::{
        areas_file::{read_area_set, read_areas, reload_areas},
        owner::SinkOwner,
        selection::SelectionHandle,
        verified::Verified,
        worker::StateProgress,
    },
    changes::{ChangeBatch, ChangeBatches, ChangeEvent},
    connection::Connection,
    consume::{
        ConsumeJob, ConsumeStatus, Consumed, ConsumedLayer, HandlerTable, OpenConsume,
        VerifiedRows, VerifyJob, VerifyRowsJob,
    },
    feature::{FeatureChange, RegionFeature, new::NewFeature},
    handler::{RegionEvent, SendHandler},
    notice::{CopyGap, Notice, Shortfall},
    owners::LayerOwners,
    state::{SnapshotJob, SnapshotReport},
};

// What the jobs take and return of the inner crates.
pub use geoclaim_common::{
    Fault, FaultKind, FeatureFilter, InputNote, Message, NoteKind, Setting, Spool, Timestamp,
    ToMessage, fault::RetrySettings, stream::ReplayFrom,
};
pub use geoclaim_consumer::{
    ConsumeOrder, ConsumeReport, ConsumeSettings, Omissions, PatchCounts, areas::AreaSet, lease,
    resolve::BodyCache,
};

/// The areas of an [`AreaSet`], and their replacement while a job runs.
pub mod areas {
    pub use geoclaim_consumer::areas::{Area, AreaError, LiveAreas, watch::Reload};
    pub use geoclaim_geometry::Bbox;
}

/// Setup of the process that a service shares with geoclaim.
pub mod common {
    /// What geoclaim reports about its work.
    pub mod telemetry {
        /// The metrics, for a recorder of your own.
        pub mod metrics {
            pub use geoclaim_common::telemetry::metrics::describe;
        }
    }

    /// TLS, for clients of your own.
    #[cfg(any(feature = "http", feature = "tls"))]
    pub mod tls {
        pub use geoclaim_common::tls::install_provider;
    }
}

/// Records that a consumer has set aside, and the job of `Connection::redrive`.
pub mod dead_letters {
    pub use geoclaim_consumer::{
        dead_letter::Letter,
        redrive::{LetterFilter, NotSent, RedriveReport, RedriveSettings},
    };

    #[cfg(feature = "kafka")]
    pub use crate::redrive::RedriveJob;
}

/// The record of an event in a topic, as a [`Sink`](sink::Sink) sees it before the body is fetched.
pub mod envelope {
    pub use geoclaim_common::{
        ClaimCheck, Digest, Encoding,
        envelope::{Content, Envelope, EnvelopeForm, InlineBody, InlineMember},
    };
}

/// The settings of the clients of Kafka.
#[cfg(feature = "kafka")]
pub mod kafka {
    pub use geoclaim_common::kafka::{KafkaProperties, KafkaSettings};
}

/// The columns of a table, and their types.
pub mod schema {
    pub use geoclaim_common::schema::{ColumnType, Schema, SchemaColumn};
}

/// The object store that has the bodies.
pub mod store {
    pub use geoclaim_common::store::{Lifecycle, Store, open, open_existing};
}

/// Crates whose types are part of signatures, in the versions that geoclaim uses.
pub use {async_trait::async_trait, bytes, geo_types, geojson, object_store, serde_json, url};

/// Future of a job that is awaited directly.
pub type JobFuture<T> = std::pin::Pin<Box<dyn Future<Output = Result<T, Fault>> + Send>>;
