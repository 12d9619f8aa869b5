//! What the jobs of geoclaim ask of its own replicas, beyond [`Replica`](super::Replica).

use async_trait::async_trait;
use geoclaim_common::{Fault, Timestamp, order::FeatureHistory};

/// Bookkeeping of a GeoPackage or PostGIS sink. Writes pass the [fence](super::Replica::bind).
#[async_trait]
pub trait Bookkeeping: Send + Sync {
    /// Replaces the versions and the earlier events of these features, after
    /// [`overrule`](super::Replica::overrule) has stored their last events. Skips a feature with another
    /// last event.
    async fn remember(&self, histories: Vec<(String, FeatureHistory)>) -> Result<(), Fault>;

    /// Deletes the last changes of features without a row that are
    /// [forgotten](geoclaim_common::order::is_forgotten) at this time.
    async fn forget_removed(&self, now: Timestamp) -> Result<(), Fault>;

    /// Returns a text that changes when the table of the features is replaced without its bookkeeping.
    async fn table_identity(&self) -> Result<String, Fault>;
}
