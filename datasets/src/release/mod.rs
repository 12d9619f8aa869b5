//! Releases of a dataset: whole states that `push` writes, and that need no topic to be read.
//!
//! A table of a release is a *base*, which has all rows in [parts](format::part) by place and an index by id, and the
//! *change sets* after it. Its rows are Arrow arrays and WKB from the source to the copy. `docs/datasets/release-format.md`
//! describes the files.
//!
//! Each folder imports only those before it: `format`, `store`, `scan`, `partition`, `stage`,
//! `write` and `history`.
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

mod format;
mod history;
mod partition;
mod scan;
mod stage;
mod store;
mod write;

pub(crate) use format::bbox::{feature_of_geometry, straight_rows, widened};
pub use format::date::ReleaseDate;
pub(crate) use format::from_geojson::{
    chosen_members, digest_of_number, feature_head, scan_feature, spelled, typed, untyped,
    with_spelled,
};
pub(crate) use format::links::Ancestors;
pub(crate) use format::manifest::{ChangeSet, Release, ReleaseTally, ReleasedTable, spelling_of};
pub(crate) use format::rules::{
    DatasetRules, GeometryTypeRule, IdSource, InputRules, add_names, has_name, token_of,
};
pub(crate) use format::settings::DatasetSettings;
pub use format::settings::{DownloadFormat, KeepReleases};
pub use history::choice::ReleaseChoice;
pub(crate) use history::inventory::{CheckDepth, Inventory};
pub(crate) use history::lineage::{Lineage, ManifestRepair};
pub(crate) use partition::key_range::TableSlice;
pub(crate) use scan::lazy::{BatchReceiver, LazyBatch};
pub(crate) use scan::table::TableScan;
pub(crate) use scan::to_geojson::EnvelopeMaker;
pub(crate) use stage::batch::{HAS_GEOMETRY, StagedRows, Stager};
pub(crate) use stage::compare::{Comparer, TableComparison};
pub(crate) use stage::digests::{DigestScheme, digest_of_entry};
pub(crate) use stage::spill::spilled_bytes;
pub(crate) use stage::table::{RowProblem, StagedTable, Staging};
pub(crate) use store::announced::Announced;
pub use store::catalog::DatasetDownload;
pub(crate) use store::catalog::{DatasetList, ListedDataset, read_derived};
pub(crate) use store::claims::{BodyStorage, GEOMETRY_LEVEL, GeometryClaim, fetch_body};
pub(crate) use store::compaction_policy::CompactionPolicy;
pub(crate) use store::damage::{AcceptedDamage, FileSizes};
pub use store::damage::{DamagedFile, FileFlaw, FileRemedy};
pub(crate) use store::files::{DOWNLOADS, ReleaseFiles, ReleasePointer, check_folder};
pub use store::files::{datasets, no_dataset, released};
pub(crate) use store::mirror::{awaiting_mirror, missing_body};
pub(crate) use store::prefetch::{PrefetchPlan, Prefetcher};
pub(crate) use write::from_staged::{LARGE_BYTES, Rewrite};
pub(crate) use write::table::TableWriter;
#[cfg(feature = "parquet")]
pub(crate) use {
    format::bbox::{edges_of, ordering_box},
    format::from_geojson::as_format_1,
    format::part::free_name,
    history::feature::{RowVersion, VersionReader},
    partition::key_range::{PartPosition, sorted_count},
    scan::diff::TableState,
    scan::lazy::{LazyBatches, lazy},
    scan::merge::MergedRows,
    scan::nearest::{NearbyLimits, distance_to},
};
