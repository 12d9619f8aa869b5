//! The release that a push or a rollback would make. Nothing here writes to the store.

mod column_changes;
mod credentials;
mod from_sources;
pub(super) mod metadata;
mod notes;
pub(super) mod release;
mod renamed_tables;
mod rollback;
pub(super) mod table;
mod withhold;
