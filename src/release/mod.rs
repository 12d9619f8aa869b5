//! Releases of a dataset: whole states that `push` writes, and that need no topic to be read.
//!
//! A table of a release is a *base*, which has all rows in [parts](part) by place and an index by id, and the
//! *change sets* after it. Its rows are Arrow arrays and WKB from the source to the copy. `docs/internals/release-format.md`
//! describes the files.
//!
//! - `staged.rs` keeps a whole table in temporary files, and `compare.rs` finds how it differs from another.
//! - `sieve.rs` and `placed.rs` spare most rows these files, and `unstaged.rs` finds such rows for a base.
//! - `upserts.rs` makes a whole table of some staged rows and the table that they change.
//! - `write.rs` and `claims.rs` store rows, and `scan.rs` reads them. `merge.rs` lays change sets over a base.
//! - `slice.rs` defines the rows of a partition, `slice_plan.rs` cuts a table into such, and `slice_rows.rs` reads one.
//! - `chain.rs` decides when a new base pays, and `read_ahead.rs` fetches the files of several tables at once.
//! - `trail.rs` follows one feature through the releases, and `sample.rs` reads a few rows for a page.
//! - `from_geojson.rs` and `to_geojson.rs` are the only ways between rows and features.
//! - `settings.rs` has what a dataset remembers beside its releases, and `listing.rs` what it tells a web server's clients.
//! - `lineage.rs` and `inventory.rs` find the files of the releases and their damage, and `removal.rs` deletes the others.
//! - `choice.rs` finds an earlier release by the links of `ancestors.rs`.
//! - `format_1.rs` reads the releases that have envelopes as their rows. Nothing writes these any more.
//!
//! Invariants:
//!
//! 1. Bodies and parts are stored first. A conditional create then commits the manifest, and the pointer
//!    moves last. The next writer completes what a killed one has left.
//! 2. Each file that a reader needs is named by its digest, apart from the pointer.
//! 3. A row whose digest differs from that in the release before is in the change set, and so is its old
//!    place if it has moved. So a region can go from one release to the next by its own parts.
//! 4. All parts that a manifest names have each of their columns in the type that the manifest gives it.
//! 5. A list of parts is sorted by place and id, apart from the long rows at its end. The old place of a row is
//!    exactly its old box.

#![warn(clippy::too_many_lines, clippy::match_bool)]

#[cfg(feature = "parquet")]
mod all_kept;
mod ancestors;
mod announced;
mod basis;
mod chain;
mod choice;
mod claims;
mod compare;
mod conform;
mod damage;
mod date;
#[cfg(feature = "parquet")]
mod differing;
mod files;
mod fit;
mod format_1;
mod from_geojson;
mod inventory;
mod large;
mod lazy;
mod lineage;
mod links;
mod listing;
mod lists;
mod manifest;
mod memory;
mod merge;
mod mirror;
#[cfg(feature = "parquet")]
mod nearby;
mod numbers;
mod part;
mod place;
mod placed;
mod read_ahead;
mod removal;
mod restage;
mod rewrite;
mod rules;
mod sample;
mod scan;
mod settings;
mod settings_file;
mod shelf;
mod sieve;
mod slice;
#[cfg(feature = "parquet")]
mod slice_plan;
mod slice_rows;
mod slice_search;
mod sought;
mod staged;
mod stager;
#[cfg(feature = "parquet")]
mod text_columns;
mod to_geojson;
#[cfg(feature = "parquet")]
mod trail;
mod unstaged;
mod upserts;
mod write;

pub(crate) use announced::{Announced, ReleaseAhead};
pub(crate) use basis::{Basis, digest_of_entry};
pub(crate) use chain::ChainLimit;
pub use choice::ReleaseChoice;
pub(crate) use claims::{BodyStorage, GEOMETRY_LEVEL, GeometryClaim, fetch_body};
pub(crate) use compare::{Comparer, TableComparison};
pub(crate) use damage::{AcceptedDamage, FileSizes};
pub use damage::{DamagedFile, FileFlaw, FileRemedy};
pub use date::ReleaseDate;
pub(crate) use files::{
    DOWNLOADS, ReleaseFiles, ReleasePointer, check_folder, datasets, no_dataset, released,
};
pub(crate) use from_geojson::{
    digest_of_number, feature_head, scan_feature, spelled, typed, untyped, with_spelled,
};
pub(crate) use inventory::{Inventory, Scrutiny};
pub(crate) use lazy::{BatchTaker, LazyBatch};
pub(crate) use lineage::{Lineage, ManifestMend};
pub(crate) use links::Ancestors;
pub use listing::DatasetDownload;
pub(crate) use listing::{DatasetList, ListedDataset, read_derived};
pub(crate) use manifest::{ChangeSet, Release, ReleaseTally, ReleasedTable, spelling_of};
pub(crate) use mirror::{MISSING_BODY, awaiting_mirror};
pub(crate) use place::{feature_of_geometry, straight_rows, widened};
pub(crate) use read_ahead::{ReadAhead, TableNeeds};
pub(crate) use rewrite::{LARGE_BYTES, Rewrite};
pub(crate) use rules::{
    DatasetRules, GeometryTypeRule, IdSource, InputRules, add_names, has_name, token_of,
};
pub(crate) use settings::DatasetSettings;
pub use settings::{DownloadFormat, KeepReleases};
pub(crate) use shelf::shelved_bytes;
pub(crate) use slice::TableSlice;
#[cfg(feature = "parquet")]
pub(crate) use slice::{PartPosition, sorted_count};
pub(crate) use staged::{RowProblem, StagedTable, Staging};
pub(crate) use stager::{StagedRows, Stager};
pub(crate) use to_geojson::EnvelopeMaker;
pub(crate) use write::TableWriter;
#[cfg(feature = "parquet")]
pub(crate) use {
    differing::TableState,
    from_geojson::as_format_1,
    lazy::{LazyBatches, lazy},
    merge::MergedRows,
    nearby::{NearbyLimits, distance_to},
    part::free_name,
    place::{edges_of, ordering_box},
    scan::TableScan,
    trail::{FeatureTrail, TrailPoint},
};
