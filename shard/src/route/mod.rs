//! The router: reads a topic once, and copies each envelope to the topic of each area that it may touch.
//!
//! Invariants:
//!
//! 1. Only changes that [win](geoclaim_common::order) are routed, because a region does not see the newer version elsewhere.
//! 2. Before the committed offset of a partition, each regional topic that the checkpoint of that partition lists has the
//!    state of the source near its area. Records and offsets are committed in one transaction.
//! 3. Only the member that has a partition routes its features. It first *takes the partition over*, and *resyncs* each
//!    topic that the checkpoint does not list: it compares the states of both topics, and sends the difference.
//! 4. An offset counts only if a router of these topics has committed it. After any other, all topics are resynced.
//! 5. No regional topic ignores a change that wins, whatever it remembers of the feature.
//! 6. A member takes a partition over only with the areas that the store has.
//!
//! - `areas.rs`: the areas that all members use.
//! - `names.rs`, `regions.rs`: the topics of the areas, and which of them an envelope may touch.
//! - `enlarged.rs`: when a new or enlarged topic has all features of its area.
//! - `features.rs`, `slots.rs`: the history and the areas of each feature.
//! - `past.rs`: what the source has forgotten, and regional topics have not.
//! - `assignment.rs`, `checkpoint.rs`: the assignment of this member, and what the store keeps of it.
//! - `group.rs`: offsets that others have committed in the group.
//! - `watch.rs`: changes that end a run.
//! - `upkeep.rs`: the snapshots of the regional topics.
//! - `pulse.rs`: progress, for probes and alerts.
//! - `router.rs`: what a job has, and what one of its runs has.
//! - `takeover.rs`, `routes.rs`, `resync.rs`, `batch.rs`, `run.rs`: the work.

mod areas;
mod assignment;
mod batch;
mod checkpoint;
mod enlarged;
mod features;
mod group;
mod names;
mod past;
mod pulse;
mod regions;
mod resync;
mod router;
mod routes;
mod run;
mod slots;
mod takeover;
mod upkeep;
mod watch;

pub(crate) use names::{PLACEHOLDER, topics_of};
pub(crate) use pulse::RouterPulse;
pub(crate) use regions::RouteSource;
pub(crate) use router::{Router, RouterRun};

#[cfg(test)]
pub(super) mod tests;
