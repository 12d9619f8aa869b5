//! Lists the features that a sink has stored. The load test checks a sink with them.

#[cfg(feature = "gpkg")]
mod gpkg;
#[cfg(feature = "postgis")]
mod postgis;

use async_trait::async_trait;
use geoclaim_common::Fault;

#[cfg(feature = "gpkg")]
pub use gpkg::GeoPackageFeatures;
#[cfg(feature = "postgis")]
pub use postgis::PostgisFeatures;

/// State of a feature in a sink.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoredFeature {
    /// Id of the feature.
    pub feature_id: String,
    /// Version of the feature, if it has one.
    pub version: Option<i64>,
    /// Whether the feature has left the areas, if the sink keeps such features.
    pub has_left: bool,
}

/// Reader for the features of a sink.
#[async_trait]
pub trait FeatureReader: Send + Sync + std::fmt::Debug {
    /// Returns at most `most` features with ids after `feature_id`, in the byte order of the ids.
    ///
    /// # Errors
    /// Returns an error if the sink cannot be read.
    async fn after(&self, feature_id: Option<&str>, most: u32)
    -> Result<Vec<StoredFeature>, Fault>;
}
