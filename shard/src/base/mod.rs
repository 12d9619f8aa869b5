//! Small types that several jobs use, and that know no snapshots.

pub(crate) mod area_reader;
pub(crate) mod areas_file;
#[cfg(any(feature = "kafka", feature = "gpkg"))]
pub(crate) mod boxed;
#[cfg(any(feature = "kafka", feature = "gpkg"))]
pub(crate) mod number;
pub(crate) mod owner;
#[cfg(any(feature = "kafka", feature = "gpkg"))]
pub(crate) mod pause;
#[cfg(feature = "prometheus")]
pub(crate) mod prometheus;
#[cfg(any(feature = "kafka", feature = "gpkg"))]
pub(crate) mod refusal;
#[cfg(any(feature = "kafka", feature = "gpkg"))]
pub(crate) mod rings;
#[cfg(any(feature = "kafka", feature = "gpkg"))]
pub(crate) mod selection;
#[cfg(any(feature = "kafka", feature = "gpkg"))]
pub(crate) mod stored_areas;
#[cfg(any(feature = "kafka", feature = "gpkg"))]
pub(crate) mod variables;
#[cfg(any(feature = "kafka", feature = "gpkg"))]
pub(crate) mod verified;
#[cfg(any(feature = "kafka", feature = "gpkg"))]
pub(crate) mod worker;
