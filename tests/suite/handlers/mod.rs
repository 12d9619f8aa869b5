//! A handler that only upserts and deletes by feature id ends equal to the source within its areas.

mod borders;
mod calls;
mod failures;
mod from_state;
mod histories;
mod ordering;
mod own_sinks;
mod patches;
mod resets;
mod service;
mod source;
mod table;
