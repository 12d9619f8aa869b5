//! A claim-check pipeline for large map features on Kafka, with regional consumers.
//!
//! This crate is the whole library: it publishes, consumes, and keeps copies of datasets. A service
//! that only consumes can take the smaller crate `geoclaim-shard`, which has the same names.
//!
//! The producer stores a large feature's GeoJSON, its *body*, in an object store under its SHA-256.
//! Only then does it publish a small [envelope] with that digest and the bounding box. A small
//! feature travels inside its envelope. Each consumer looks the box up in an R-tree of its areas, and
//! discards events elsewhere without a request to the store. It fetches and verifies the other bodies,
//! and passes them to your handler or to a [`sink`], such as PostGIS or a GeoPackage.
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
//! # A producer and a handler
//!
//! Start with a [`Connection`]: to Kafka and a store, or to a local directory.
//!
//! ```
//! # #[cfg(not(feature = "gpkg"))]
//! # fn main() {}
//! # #[cfg(feature = "gpkg")]
//! # #[tokio::main]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! use geoclaim::{Connection, EventMetadata, NewFeature, RegionEvent, geo_types::Point};
//!
//! # let folder = tempfile::tempdir()?;
//! # std::env::set_current_dir(&folder)?;
//! let ships = Connection::local("data"); // or Connection::from_env()?, as for Kafka and S3
//!
//! let (job, feed) = ships.feed(); // or ships.publish([Source::file("ships.gpkg")])
//! let job = tokio::spawn(job.create_topic(6).into_future());
//! let ferry = NewFeature::new("ferry", &Point::new(9.4, 47.6), ())?;
//! let metadata = EventMetadata::new().id("position-4711"); // a retry with this id changes nothing
//! feed.send_with(ferry, metadata).await?.durable().await?;
//! drop(feed); // ends the job
//! job.await??;
//!
//! let shard = ships.consume_with(async |event: RegionEvent| {
//!     let feature = event.feature;
//!     println!("{} {}: {:?}", feature.change.name(), feature.id, feature.geometry()?);
//!     Ok(())
//! }); // or ships.consume("alps.gpkg")
//! let consumed = shard.group("alps").areas("5,45,11,48".parse()?).until_end().await?;
//! consumed.check()?; // fails if the shard lacks a change
//! assert_eq!(consumed.report.applied, 1);
//! # Ok(())
//! # }
//! ```
//!
//! The handler gets each change at least once, and no late event that would undo a newer one. So it
//! only has to upsert and delete by feature id. That needs a topic with a *state*: the snapshots that
//! geoclaim keeps for each topic that it has created.
//!
//! The jobs of a connection have every guarantee of the program `geoclaim`, which calls them:
//!
//! ```sh
//! geoclaim publish ships.gpkg --local data
//! geoclaim consume --local data --aoi=5,45,11,48 --sink alps.gpkg --until-end
//! ```
//!
//! The repository has a `docker-compose.yml` with the whole pipeline. `geoclaim load --check` is its
//! load test, which prints rates and latencies, and names each lost, doubled or wrong event.
//!
//! # Datasets
//!
//! The second use is a whole table, such as a nightly export. [`Connection::push`] makes a release of
//! it, and [`Connection::pull`] keeps a regional copy in a GeoPackage or PostGIS, with the table's own
//! columns. A dataset needs no topic. Each copy downloads only what lies near its areas, from a
//! directory, a bucket or any web server.
//!
//! ```no_run
//! # #[cfg(feature = "gpkg")]
//! # async fn parcels() -> Result<(), geoclaim::Fault> {
//! use geoclaim::{Connection, PullJob, Source};
//!
//! let parcels = Connection::dataset("store", "parcels");
//! parcels.push([Source::file("parcels.geojson")]).message("March survey").await?;
//! parcels.pull("alps.gpkg").areas("5,45,11,48".parse()?).await?;
//! PullJob::of_copy("alps.gpkg").await?; // later: the copy knows its source and its areas
//! # Ok(())
//! # }
//! ```
//!
//! # What most programs need
//!
//! | Item | Use it to |
//! | --- | --- |
//! | [`Connection`] | name a topic and its store, also your own `ObjectStore`, and make each job |
//! | [`NewFeature`] | make a feature from `geo_types` and `Serialize`, or from `geojson` |
//! | [`Source`] | publish or push a file, a table of a database, or bytes |
//! | [`FeedSender`] | send live events, and learn when each is durable |
//! | [`EventMetadata`] | give an event the id, the version and the time of its source |
//! | [`RegionEvent`] | handle a change in the closure of [`Connection::consume_with`] |
//! | [`ConsumeJob`] | keep a regional copy of a stream |
//! | [`Consumed`] | check that this copy is complete |
//! | [`PullJob`] | keep a regional copy of a dataset |
//! | [`SelectionHandle`] | change the areas and the filter of a running job |
//! | [`RegionFeature`] | use the features of a handler, [`Connection::changes`] and [`Connection::read`] as `geo_types` and `Deserialize` |
//! | [`Fault`] | tell an outage from a wrong setting or bad input |
//!
//! The example `service` puts them together: shards on one topic, a health route, metrics and a shutdown.
//!
//! To show progress or to stop a job, call `open` instead of awaiting it. The open job has a
//! `status`, and runs until a future of yours completes. What a person should know arrives as a
//! [`Notice`]. An error is a [`Fault`]; [`Fault::settings`] names the settings that can remove it.
//!
//! That is all for most programs. The other types on this page are the options and results of the
//! jobs, and each job links to its own. The modules have the rarer needs, such as a [`sink`] of your own.
//!
//! # Cargo features
//!
//! Choose `kafka`, `gpkg` or both: without them, the crate is empty.
//!
//! | Feature | Adds |
//! | --- | --- |
//! | `kafka` | `Connection::kafka`, the sink `kafka:TOPIC`, sweep, audit and redrive. Needs CMake, a C++ compiler and the headers of OpenSSL |
//! | `gpkg` | `Connection::local`, and GeoPackage files as sinks |
//! | `postgis` | PostGIS databases as sinks. Needs the headers of OpenSSL |
//! | `objects` | clipping to the areas, and clipped copies in an object store as sinks |
//! | `http` | `pull` and `read` from a web server, and web addresses as input; the features of the clouds include it |
//! | `aws`, `gcp`, `azure` | stores in the cloud: `s3://`, `gs://`, `az://` |
//! | `parquet` | GeoParquet files as input of a publisher, and `ReadJob::export` |
//! | `contract` | `gpkg`, and the module `contract`: tests for sinks, leases and stores that you write |
//! | `vendored-openssl` | for `kafka` and `postgis`, an OpenSSL that is built from its sources. Needs Perl |
//! | `msk` | Amazon MSK with IAM |
//! | `gssapi` | Kerberos for Kafka |
//! | `opentelemetry` | the trace context in record headers, so that a consumer continues the trace of the publisher |
//! | `prometheus` | `PrometheusMetrics`: the metrics that the dashboard and the alerts use, as text for a route of yours |
//! | `listen` | the HTTP server behind the program's `publish --listen`; a service of yours uses an independent feed instead |
//! | `clap` | `ValueEnum` for the enums that the program has options for |

// On docs.rs, each item shows the Cargo features that it needs.
#![cfg_attr(docsrs, feature(doc_cfg))]
// Each job needs a connection, and so a place for topics.
#![cfg(any(feature = "kafka", feature = "gpkg"))]

#[macro_use(message)]
extern crate geoclaim_common;

// `ARCHITECTURE.md` describes the layers of these modules.
mod base;
mod connection;
#[cfg(feature = "contract")]
pub mod contract;
mod maintenance;
mod publish;
mod status;

pub use {
    base::{
        areas_file::{read_area_set, read_areas, reload_areas},
        new_feature::NewFeature,
        table_rows::table_rows,
    },
    connection::Connection,
    maintenance::{EraseJob, Erased},
    status::StoreStatus,
};

// Publishing.
pub use geoclaim_producer::{
    EventMetadata, EventOrder, IdRule, PatchReport, Problem, ProblemKind, PublishReport,
    PublishSettings, Source,
    source::{DecimalMark, FileOptions},
};
pub use geoclaim_shard::plumbing::{DeleteLimit, HeldDeletions, WriterEntry};
pub use publish::{
    ChangeCounts, Compression, FeedReceipt, FeedSender, OpenPublish, PublishJob, PublishStatus,
    PublishTablesJob, Published, PublishedTable,
};
#[cfg(feature = "postgis")]
pub use publish::{Followed, TableFollower};
#[cfg(feature = "kafka")]
pub use {
    maintenance::{OpenAudit, OpenSweep, Referrers, SweepStatus, Swept},
    publish::SourceTopic,
};

// Consuming, and what all jobs share.
#[cfg(feature = "prometheus")]
pub use geoclaim_shard::PrometheusMetrics;
#[cfg(feature = "kafka")]
pub use geoclaim_shard::kafka;
pub use geoclaim_shard::{
    AreaSet, BodyCache, ChangeBatch, ChangeBatches, ChangeEvent, ConsumeJob, ConsumeOrder,
    ConsumeReport, ConsumeSettings, ConsumeStatus, Consumed, ConsumedLayer, CopyGap, Fault,
    FaultKind, FeatureChange, FeatureFilter, HandlerTable, InputNote, JobFuture, LayerOwners,
    Message, NoteKind, Notice, Omissions, OpenConsume, PatchCounts, RegionEvent, RegionFeature,
    ReplayFrom, RetrySettings, SelectionHandle, SendHandler, Setting, Shortfall, SinkOwner,
    SnapshotJob, SnapshotReport, Spool, StateProgress, Timestamp, ToMessage, Verified,
    VerifiedRows, VerifyJob, VerifyRowsJob, areas, common, dead_letters, envelope, lease,
    plumbing::{GroupLag, GroupStatus, RouterStatus},
    schema, sink, store, topics,
};

// Datasets.
pub use geoclaim_datasets::{
    CheckedDataset, DamagedFile, DatasetCheck, DatasetDownload, DatasetStatus, DownloadFormat,
    FeatureStream, FieldValue, FileFlaw, FileRemedy, KeepReleases, LayerStatus, PullJob, Pulled,
    PushJob, Pushed, ReadJob, ReadReport, ReleaseChoice, ReleaseCursor, ReleaseDate,
    ReleaseSummary, ReleaseSweep, SetAsideValue, SweptDataset, SweptReleases, TargetCrs,
    ValueChange,
};
#[cfg(feature = "parquet")]
pub use geoclaim_datasets::{
    DiffDetail, DiffJob, ExportFormat, ExportTable, FeatureDiff, FeatureDiffKind, FeatureLog,
    FeatureVersion, LogJob, PushPreview, RowOrder, TableBuilder, TableDiff, TablePartition,
    VersionChange,
};
pub use geoclaim_table::description::About;

// For the program and the Python module.
#[doc(hidden)]
pub use base::areas_file::read_area_forms;
#[cfg(feature = "listen")]
#[doc(hidden)]
pub use publish::{FeedListener, ListenAccess};

/// How a [`Source`] is read and checked: the parts of [`PublishSettings`], [`FileOptions`] and
/// [`Problem`].
pub mod input {
    pub use geoclaim_common::store::InputBucket;
    pub use geoclaim_geometry::{
        extent::{LongEdges, MeasureOptions},
        geojson::{ScanOptions, Validity},
    };
    pub use geoclaim_producer::{
        EventProperties,
        read::{CrsRule, EventUnit, SourceLocation},
    };
}

/// How long bodies stay: the settings and results of `Connection::sweep` and `Connection::audit`.
pub mod retention {
    pub use geoclaim_common::retention::ProtocolTiming;
    #[cfg(feature = "kafka")]
    pub use geoclaim_producer::{
        audit::{Audit, AuditSettings, BodySelection, Finding, Status},
        sweep::{SweepReport, SweepSettings, SweptPatches},
    };
}

/// Crates whose types are part of signatures, in the versions that geoclaim uses.
pub use {async_trait::async_trait, bytes, geo_types, geojson, object_store, serde_json, url};

/// Compiles the examples of the README. `tests/long/service-from-git` runs them.
#[cfg(all(doctest, feature = "kafka"))]
#[doc = include_str!("../README.md")]
struct ReadmeExamples;

/// Compiles the examples of the manual, if the build has the features that it names.
#[cfg(all(doctest, feature = "kafka"))]
#[doc = include_str!("../docs/guides/producer.md")]
#[doc = include_str!("../docs/guides/shard.md")]
struct ManualExamples;

/// The compiler follows the types of a future to a depth of 128. The jobs leave a quarter of that
/// to the functions of the service that spawns them.
///
/// ```no_run
/// #![recursion_limit = "96"]
/// use std::future::pending;
///
/// pub fn spawn(consume: geoclaim::ConsumeJob, publish: geoclaim::PublishJob) {
///     tokio::spawn(async { consume.open().await?.run_until(pending()).await });
///     tokio::spawn(async { publish.open().await?.run_until(pending()).await });
/// }
/// ```
#[cfg(all(doctest, feature = "kafka"))]
struct SpawnedJobs;
