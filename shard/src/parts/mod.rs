//! The files that snapshots and releases share: Parquet parts in spatial order, their manifests and
//! their transfers, and the sorting of their rows.

pub(crate) mod difference;
pub(crate) mod digests;
pub(crate) mod downloads;
pub(crate) mod entry;
pub(crate) mod fetched;
pub(crate) mod manifest;
pub(crate) mod near;
pub(crate) mod part;
pub(crate) mod snapshots;
pub(crate) mod sorted;
pub(crate) mod spatial_order;
pub(crate) mod transfers;
pub(crate) mod uploads;

pub(crate) use difference::{Delta, difference};
#[cfg(feature = "kafka")]
pub(crate) use entry::RecordedChange;
pub(crate) use entry::{BodyDigests, FeatureRow, StateEntry, content_of, in_order_of_time};
pub(crate) use manifest::Manifest;
pub(crate) use near::{near_rows, reaches};
pub(crate) use snapshots::Snapshots;
pub(crate) use sorted::failed;
#[cfg(feature = "kafka")]
pub(crate) use sorted::{RowSorter, SortedRows, first_of};
pub(crate) use transfers::{TRANSFERS, UploadQueue};
