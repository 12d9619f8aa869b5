//! Consumers: areas, replays, dead letters and limits.

mod areas_reload;
mod backfill_areas;
mod batching;
mod exits;
mod hanging_download;
mod memory_budget;
mod overlap;
pub(crate) mod partial_bodies;
mod plain_envelopes;
mod record_cost;
mod redrive;
mod repeated_events;
mod replay;
mod router;
