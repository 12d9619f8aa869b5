//! Keeps a sink equal to the state of its topic where events alone cannot.
//!
//! A *load* fences all other writers of a [replica](geoclaim_consumer::sink::Replica), reads the state
//! of the region, and passes each feature that may differ through the consumer's engine. The engine
//! fetches, verifies and clips as for an event; only the last step overrules the ledger.
//!
//! - `status.rs`, `stamp.rs`: the row in the sink that says whether the copy is right, and who may write.
//! - `owners.rs`: which copy of a layer belongs to a topic, and who else has rows there.
//! - `diff.rs`: which features a load or a verification must look at.
//! - `reconcile.rs`: the sink at the engine's end.
//! - `load.rs`: the steps of a load.
//! - `live_check.rs`: the same comparison beside a running engine, without a fence and without a repair.
//! - `later.rs`: which differences come from events that were published during a comparison.
//! - `resync.rs`: the same difference for a sink that has no rows to compare, such as a topic.
//! - `output.rs`: the status of such a topic.
//! - `types.rs`: the types of the source, for the columns of a copy.

mod context;
mod diff;
mod later;
mod live_check;
mod load;
#[cfg(feature = "kafka")]
mod output;
mod owners;
mod position;
mod reconcile;
mod resync;
mod stamp;
mod status;
mod types;

pub(crate) use context::CopyContext;
pub(crate) use later::without_applied_changes;
pub(crate) use live_check::LiveCheckEnd;
pub(crate) use load::{LoadEnd, LoadKind};
#[cfg(feature = "kafka")]
pub(crate) use output::Output;
pub(crate) use owners::{KnownOwner, LayerAddress, names_of_copies};
pub(crate) use position::{BOOKMARK_TIMEOUT, position_in_tail, records_behind};
pub(crate) use reconcile::{Depth, Findings};
pub(crate) use stamp::CopyStamp;
pub(crate) use status::{DoubtingWriter, RegionalCopy};
pub(crate) use types::CopyTypes;
