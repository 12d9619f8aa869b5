//! Applies the [ordering rule](geoclaim_common::order) for a sink that keeps no histories, so that it gets
//! only winning changes and real removals.
//!
//! Invariants, which the code cites by their numbers:
//!
//! 1. A record is judged against the state of the topic just before it. So each member of a group comes to
//!    the same result, also for a record that it reads again.
//! 2. Before the committed offset of a partition, the sink has the state within the selection that
//!    the checkpoint of that partition names. The checkpoint lists the exceptions.
//! 3. Only the member that has a partition passes on its features. It first *takes the partition
//!    over*: it acquires and saves the checkpoint, which fences the last owner, and *resyncs* what trimmed
//!    records, dead letters, a moved border, a reset or added partitions have left out.
//! 4. A member starts no call for a revoked partition. If one has ended after another member has
//!    acquired the partition, it adds the feature to the failed ones of that member's checkpoint.
//! 5. The owner of a partition retries its failed features until the sink has them.
//!
//! `takeovers.md` in this folder follows one partition through these files:
//!
//! - `journal.rs`, `histories.rs`: the ids and versions of all records, and the ruling on one.
//! - `baseline.rs`: fills them from a snapshot and the log.
//! - `checkpoint.rs`, `checkpoint_store.rs`, `outline.rs`: what the store keeps of a partition and
//!   of a selection.
//! - `own_offset.rs`, `group_topic.rs`, `other_topics.rs`: whether the offsets are those of the
//!   group, for these partitions and this topic.
//! - `deliveries.rs`, `repeats.rs`: the changes on their way to the sink, and those that it has had.
//!   `suffix.rs` has the ids under which it gets one again, and `calling.rs` the partitions with calls.
//! - `state`, `partition.rs`, `lookups.rs`, `standing.rs`: all that changes during a run, and the events
//!   that change it.
//! - `run.rs`: what the threads of a run share. The source reports its events through `assignment.rs`,
//!   and the engine through `filter.rs` and `sink.rs`.
//! - `takeover.rs`, `topic_check.rs`, `acquire.rs`, `resync.rs`, `release.rs`, `retry.rs`,
//!   `upkeep.rs`: the work beside the engine.
//! - `from_state.rs`, `uncommitted.rs`: the offsets of a start from the state, and of a job without a group.
//! - `repair.rs`: adds features to the checkpoints from outside the group, for a table that is wrong.

mod acquire;
mod assignment;
mod baseline;
mod calling;
mod checkpoint;
mod checkpoint_store;
mod deliveries;
mod filter;
mod from_state;
mod group_topic;
mod histories;
mod journal;
mod lookups;
#[cfg(feature = "kafka")]
mod other_topics;
mod outline;
mod own_offset;
mod partition;
mod release;
mod repair;
mod repeats;
mod resync;
mod retry;
mod run;
mod sink;
mod standing;
mod state;
mod suffix;
mod takeover;
mod topic_check;
mod uncommitted;
mod upkeep;

pub(crate) use assignment::Resumption;
pub(crate) use checkpoint_store::{CheckpointStore, GroupPast};
#[cfg(feature = "kafka")]
pub(crate) use journal::JournalEntry;
pub(crate) use outline::name_of;
pub(crate) use repair::{GroupRepair, has_members};
pub(crate) use run::OrderedRun;
pub(crate) use state::Halt;
pub(crate) use suffix::without_suffixes;
pub(crate) use uncommitted::UncommittedOffsets;

/// An offset for each partition.
type Offsets = std::collections::BTreeMap<i32, i64>;

/// Returns the offset of a partition. One that was added later begins at 0.
fn offset_of(offsets: &Offsets, partition: i32) -> i64 {
    offsets.get(&partition).copied().unwrap_or(0)
}

#[cfg(all(test, feature = "kafka"))]
mod tests;
