//! Keeps the values in the user's own columns while their features are not in the copy.
//!
//! `leave.rs` copies them into the table of `aside_table.rs` before a row is deleted, or becomes another feature.
//! `restore.rs` moves them back after all layers are written. `edits.rs` keeps manual edits of the
//! publisher's columns in that table too. Both kinds of database run this same code.

pub(crate) mod aside_table;
pub(crate) mod database;
pub(crate) mod edits;
pub(super) mod fingerprints;
pub(crate) mod layer;
pub(crate) mod leave;
mod likeness;
mod numbered;
mod renumber;
pub(crate) mod restore;
mod snapshot;
