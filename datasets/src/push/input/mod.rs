//! Finds the tables of the sources, and reads them into temporary files.

pub(crate) mod arguments;
pub(super) mod conditional_download;
mod long_integers;
pub(super) mod read;
pub(super) mod restart;
pub(super) mod statistics;
pub(super) mod tables;
pub(super) mod type_conflicts;
mod validate;
