//! Small types that several jobs use, and that know no snapshots.

pub(crate) mod area_reader;
pub(crate) mod areas_file;
pub(crate) mod boxed;
pub(crate) mod delete_limit;
pub(crate) mod number;
pub(crate) mod owner;
pub(crate) mod pause;
#[cfg(feature = "prometheus")]
pub(crate) mod prometheus;
pub(crate) mod refusal;
pub(crate) mod rings;
pub(crate) mod selection;
pub(crate) mod stored_areas;
pub(crate) mod supervisor;
pub(crate) mod variables;
pub(crate) mod verified;
pub(crate) mod worker;
