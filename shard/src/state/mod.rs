//! The state of a topic: the latest envelope of each feature.
//!
//! The state is the last *snapshot* in the store, plus the *tail*: the records after it. A snapshot
//! has a [manifest](crate::parts::manifest) and two kinds of Parquet [parts](crate::parts::part): the envelopes in spatial order, and an
//! index in the order of the ids. `format.md` beside this file describes the files.
//!
//! - [`Snapshots`](crate::parts::Snapshots) lists, reads and deletes the files of a topic.
//! - [`CurrentState`] relates the last snapshot to the log: is it complete, is a new one due?
//! - [`StateReader`] folds snapshot and tail in temporary files. On it build [`Region`] for
//!   consumers, [`KnownFeatures`](known::KnownFeatures) for publishers, and [`write`](mod@write) for the next snapshot.
//! - [`difference`](crate::parts::difference()) pairs a region with what a sink holds.
//! - A release of a dataset has parts too, with typed rows, and with change sets in place of the tail.
//! - [`SnapshotJob`] is the public way to write one.
//!
//! Invariants:
//!
//! 1. A snapshot is the [fold](crate::parts::entry::fold) of all committed records before its offsets.
//! 2. Parts are written first, then the manifest with a conditional create. Of two writers, one loses.
//! 3. A state is *complete* only if the log begins at or before these offsets, and is the log
//!    that the snapshot was made from.
//!    An incomplete state never overrules a copy.

mod equal;
pub(crate) mod extent;
mod forgetting;
pub(crate) mod group_gaps;
mod group_positions;
mod job;
pub(crate) mod known;
mod lookups;
pub(crate) mod outdated;
pub(crate) mod reader;
pub(crate) mod region;
#[cfg(feature = "kafka")]
pub(crate) mod route;
pub(crate) mod sender;
mod table;
pub(crate) mod topic;
mod watch;
mod write;

pub(crate) use forgetting::ForgottenDeletions;
pub(crate) use group_gaps::{GroupGaps, group_file};
pub(crate) use group_positions::{
    GroupPositions, committed_offset, committed_offsets, positions, starts_of,
};
pub use job::{SnapshotJob, SnapshotReport};
pub(crate) use lookups::{CheckedTail, LookupScope};
pub(crate) use reader::{EntryLookup, StateReader};
pub(crate) use region::Region;
pub(crate) use table::{IdTable, Value as IdValue};
pub(crate) use topic::{CurrentState, SnapshotRule, span};
pub(crate) use watch::StateWatch;

#[cfg(all(test, feature = "kafka"))]
pub(crate) use topic::tests::ListedLog;
