//! Applies the [ordering rule](geoclaim_common::order) for a sink that keeps no histories, so that it gets
//! only winning changes and real removals.
//!
//! Invariants:
//!
//! 1. A record is judged against the state of the topic just before it. So each member of a group comes to
//!    the same result, also for a record that it reads again.
//! 2. Before the committed offset of a partition, the sink has the state within the selection that the note of
//!    that partition names. The note lists the exceptions.
//! 3. Only the member that has a partition passes on its features. It first *takes the partition over*: it
//!    passes on what trimmed records, dead letters or a moved border have left out.
//!
//! - `journal.rs`, `histories.rs`: the ids and versions of all records, and the ruling on one.
//! - `baseline.rs`: fills them from a snapshot and the log.
//! - `note.rs`, `note_store.rs`, `outline.rs`: what the store keeps of a partition and of a selection.
//! - `deliveries.rs`, `repeats.rs`: the changes on their way to the sink, and those that it has had before.
//! - `run.rs`: what the threads of a run share. The source uses it through `keeper.rs`, and the engine
//!   through `referee.rs` and `sink.rs`.
//! - `takeover.rs`, `claim.rs`, `relay.rs`: the work beside the engine.

mod baseline;
mod claim;
mod deliveries;
mod histories;
mod journal;
mod keeper;
mod note;
mod note_store;
mod outline;
mod referee;
mod relay;
mod repeats;
mod run;
mod sink;
mod takeover;

#[cfg(feature = "kafka")]
pub(crate) use journal::JournalEntry;
pub(crate) use keeper::Resumption;
pub(crate) use note_store::{GroupPast, NoteStore};
pub(crate) use outline::name_of;
pub(crate) use run::OrderedRun;

/// An offset for each partition.
type Offsets = std::collections::BTreeMap<i32, i64>;

/// Returns the offset of a partition. One that was added later begins at 0.
fn offset_of(offsets: &Offsets, partition: i32) -> i64 {
    offsets.get(&partition).copied().unwrap_or(0)
}
