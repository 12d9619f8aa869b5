//! Walks through the releases of a dataset and their files.
//!
//! `choice.rs` finds an earlier release by the links of `ancestors.rs`. `lineage.rs` and
//! `inventory.rs` find the files of the releases and their damage, and `removal.rs` deletes the
//! others.

mod ancestors;
pub(super) mod choice;
#[cfg(feature = "parquet")]
pub(super) mod feature;
pub(super) mod inventory;
#[cfg(feature = "parquet")]
mod kept;
pub(super) mod lineage;
mod removal;
