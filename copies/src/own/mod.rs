//! Keeps the values in the user's own columns while their features are not in the copy.
//!
//! `leave.rs` copies them into the table of `shelf.rs` before a row is deleted, or becomes another feature.
//! `restore.rs` moves them back after all layers are written. Both kinds of database run this same code.

pub(crate) mod database;
pub(crate) mod layer;
pub(crate) mod leave;
mod likeness;
pub(super) mod marks;
mod memo;
mod numbered;
mod renumber;
pub(crate) mod restore;
pub(crate) mod shelf;
