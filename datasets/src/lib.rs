//! Whole datasets: `push` makes a release, `pull` keeps a regional copy of it, `diff` compares two
//! releases, and `log` lists the versions of one feature. `read` and `export` are here too, also for a stream.
//!
//! These jobs lie on `release`, which reads and writes the files of a dataset, and on `site`, which
//! derives its web pages.
//!
//! Use the crate `geoclaim`: its `Connection` makes these jobs, and it re-exports their types.

// On docs.rs, each item shows the Cargo features that it needs.
#![cfg_attr(docsrs, feature(doc_cfg))]
// Each job needs a connection, and so a place for topics.
#![cfg(any(feature = "kafka", feature = "gpkg"))]

#[macro_use(message)]
extern crate geoclaim_common;

// `datasets/README.md` describes the layers of these modules.
mod base;
mod column_changes;
#[cfg(feature = "parquet")]
mod diff;
#[cfg(feature = "parquet")]
mod log;
mod maintenance;
pub mod plumbing;
mod pull;
mod push;
mod read;
mod release;
mod release_cursor;
mod release_number;
mod site;
mod status;

use geoclaim_producer::Source;
use geoclaim_shard::{
    FeatureChange, JobFuture, Notice, RegionFeature, StateProgress, sink, topics,
};

// `geoclaim` re-exports these types beside its `Connection`, so their documentation links to `struct.Connection.html`.
pub use {base::address::DatasetAddress, push::input::arguments::PushArguments};
pub use {
    base::{
        selection::TargetCrs,
        values::{FieldValue, ValueChange},
    },
    maintenance::{CheckedDataset, DatasetCheck, ReleaseSweep, SweptDataset, SweptReleases},
    pull::{LayerStatus, PullJob, Pulled, SetAsideValue},
    push::{PushJob, Pushed},
    read::{FeatureStream, ReadJob, ReadReport},
    release::{
        DamagedFile, DatasetDownload, DownloadFormat, FileFlaw, FileRemedy, KeepReleases,
        ReleaseChoice, ReleaseDate,
    },
    release_cursor::ReleaseCursor,
    status::{DatasetStatus, ReleaseSummary},
};
#[cfg(feature = "parquet")]
pub use {
    diff::{DiffDetail, DiffJob, FeatureDiff, FeatureDiffKind, TableDiff},
    log::{FeatureLog, FeatureVersion, LogJob, VersionChange},
    push::PushPreview,
    read::export::{ExportFormat, ExportTable, RowOrder, TableBuilder, TablePartition},
};
