//! The state of a topic: the latest envelope of each feature.
//!
//! The state is the last *snapshot* in the store, plus the *tail*: the records after it. A snapshot
//! has a [manifest] and two kinds of Parquet [parts](part): the envelopes in spatial order, and an
//! index in the order of the ids. `docs/internals/snapshot-format.md` describes the files.
//!
//! - [`Snapshots`] lists, reads and deletes the files of a topic.
//! - [`CurrentState`] relates the last snapshot to the log: is it complete, is a new one due?
//! - [`StateReader`] folds snapshot and tail in temporary files. On it build [`Region`] for
//!   consumers, [`KnownFeatures`] for publishers, and [`write`](mod@write) for the next snapshot.
//! - [`difference()`] pairs a region with what a sink holds.
//! - A [`release`] of a dataset has parts too, with typed rows, and with change sets in place of the tail.
//! - [`SnapshotJob`] is the public way to write one.
//!
//! Invariants:
//!
//! 1. A snapshot is the [fold](entry::fold) of all committed records before its offsets.
//! 2. Parts are written first, then the manifest with a conditional create. Of two writers, one loses.
//! 3. A state is *complete* only if the log begins at or before these offsets, and is the log
//!    that the snapshot was made from.
//!    An incomplete state never overrules a copy.

mod difference;
mod digests;
mod entry;
mod equal;
mod extent;
mod job;
mod known;
mod manifest;
mod near;
mod part;
mod place;
mod reader;
mod region;
pub(crate) mod release;
mod snapshots;
mod sorted;
mod table;
mod topic;
mod uploads;
mod worker;
mod write;

pub(crate) use difference::{Delta, difference};
pub(crate) use digests::{number_of, values_of};
#[cfg(feature = "kafka")]
pub(crate) use entry::envelope_of;
pub(crate) use entry::{FeatureRow, StateEntry, content_of, in_order_of_time};
pub(crate) use extent::StateExtent;
pub use job::{SnapshotJob, SnapshotReport};
pub(crate) use known::{Encounter, KnownFeatures};
pub(crate) use manifest::Manifest;
pub(crate) use near::{near_rows, reaches};
pub(crate) use reader::{EntryLookup, StateReader};
pub(crate) use region::Region;
pub(crate) use snapshots::{Snapshots, TRANSFERS};
#[cfg(any(feature = "kafka", feature = "parquet"))]
pub(crate) use sorted::first_of;
pub(crate) use sorted::{RowSorter, SortedRows, failed};
pub(crate) use table::{IdTable, Value as IdValue};
pub(crate) use topic::{CurrentState, span};
pub use worker::StateProgress;
pub(crate) use worker::{OrderedWork, Worker};
