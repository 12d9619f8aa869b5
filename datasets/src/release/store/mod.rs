//! Reads and commits the files of a dataset.

pub(super) mod announced;
pub(super) mod catalog;
pub(super) mod claims;
pub(super) mod compaction_policy;
pub(super) mod damage;
pub(super) mod files;
mod lists;
pub(super) mod mirror;
pub(super) mod prefetch;
mod settings_file;
