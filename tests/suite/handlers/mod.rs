//! A handler that only upserts and deletes by feature id ends equal to the source within its areas.

mod borders;
mod calls;
mod failures;
mod from_state;
#[cfg(feature = "servers")]
mod histories;
mod ordering;
mod own_sinks;
mod patches;
#[cfg(feature = "servers")]
mod resets;
#[cfg(feature = "servers")]
mod service;
#[cfg(feature = "servers")]
mod source;
mod table;
