//! Keeps an input in temporary files, and compares it with the release before.
//!
//! `table.rs` keeps a whole table, and `compare.rs` finds how it differs from another.
//! `unchanged_filter.rs` and `presort.rs` spare most rows the temporary files, and
//! `unchanged_rows.rs` finds such rows for a base.

pub(super) mod batch;
pub(super) mod compare;
pub(super) mod digests;
pub(super) mod fit;
mod from_release;
mod presort;
mod retype;
pub(super) mod row_numbers;
pub(super) mod spill;
pub(super) mod table;
mod unchanged_filter;
pub(super) mod unchanged_rows;
mod upserts;
