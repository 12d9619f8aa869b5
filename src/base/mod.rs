//! Small types that several jobs use, and that know neither snapshots nor releases.

pub(crate) mod area_reader;
pub(crate) mod areas_file;
pub(crate) mod owner;

#[cfg(any(feature = "kafka", feature = "gpkg"))]
pub(crate) mod address;
#[cfg(any(feature = "kafka", feature = "gpkg"))]
pub(crate) mod boxed;
#[cfg(any(feature = "kafka", feature = "gpkg"))]
pub(crate) mod delete_limit;
#[cfg(any(feature = "kafka", feature = "gpkg"))]
pub(crate) mod new_feature;
#[cfg(any(feature = "kafka", feature = "gpkg"))]
pub(crate) mod number;
#[cfg(any(feature = "kafka", feature = "gpkg"))]
pub(crate) mod rings;
#[cfg(any(feature = "kafka", feature = "gpkg"))]
pub(crate) mod selection;
#[cfg(any(feature = "kafka", feature = "gpkg"))]
pub(crate) mod stored_areas;
#[cfg(any(feature = "kafka", feature = "gpkg"))]
pub(crate) mod turn;
#[cfg(any(feature = "kafka", feature = "gpkg"))]
pub(crate) mod values;
#[cfg(any(feature = "kafka", feature = "gpkg"))]
pub(crate) mod verified;
#[cfg(any(feature = "kafka", feature = "gpkg"))]
pub(crate) mod worker;

use std::sync::Arc;

use geoclaim_producer::Problem;

/// Function that receives each feature that is not published.
pub(crate) type ProblemHandler = Arc<dyn Fn(&Problem) + Send + Sync>;
