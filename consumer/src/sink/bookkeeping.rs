//! What the jobs of geoclaim ask of its own replicas, beyond [`Replica`](super::Replica).

use std::fmt;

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
    /// [forgotten](geoclaim_common::order::is_forgotten) at this time. Keeps those of stored bodies near the
    /// areas, which spare each comparison their download. Uses many short transactions, so that other
    /// writes need not wait.
    async fn forget_removed(&self, now: Timestamp) -> Result<(), Fault>;

    /// Returns a text that changes when the table of the features is replaced without its bookkeeping.
    async fn table_identity(&self) -> Result<String, Fault>;

    /// Returns all owners of the layer, in the order of their keys. Reads no rows.
    async fn owners(&self) -> Result<Vec<StoredOwner>, Fault>;

    /// Returns the number of rows that [`remove_owner`](Self::remove_owner) would delete.
    async fn rows_of(&self, owner: OwnerKey) -> Result<u64, Fault>;

    /// Deletes the rows and the bookkeeping of an owner in one transaction, and returns the number of
    /// rows. Owners that could have missed these rows become doubtful, and read their topic again.
    async fn remove_owner(&self, owner: OwnerKey) -> Result<u64, Fault>;

    /// Returns whether a feature has one row for all consumer names, and not one for each.
    fn has_one_row_per_feature(&self) -> bool;

    /// Prepares a layer with other owners for the writes of this consumer with a dataset. It gets the
    /// rows, the status and the bookmarks of the `retired` ones, and is then doubtful.
    async fn take_over(&self, dataset: i64, retired: Vec<StoredOwner>) -> Result<(), Fault>;

    /// Returns the digests of the areas for which the sink has all that its group has read. Releases
    /// before the [bookmarks](super::Sink::bookmarks) stored only these.
    async fn areas(&self) -> Result<Option<Vec<u64>>, Fault>;

    /// Replaces the digests of [`areas`](Self::areas), whatever the fence says.
    async fn store_areas(&self, digests: Vec<u64>) -> Result<(), Fault>;

    /// Says whether the topic has a complete state, from which the copy is loaded when its areas change.
    /// Without one, a repeated event can make a feature enter or leave the new areas.
    fn set_has_state(&self, _has_state: bool) {}

    /// Lets entries and differences count the rows of these owners as those of the bound one.
    fn read_as(&self, _owners: Vec<OwnerKey>) {}
}

/// Consumer name and dataset to which rows belong. `Display` gives the id that people see.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct OwnerKey {
    /// Name of the consumer.
    pub consumer: String,
    /// `None` for a name that has rows in PostGIS, but no status.
    pub dataset: Option<i64>,
}

impl fmt::Display for OwnerKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.consumer)?;
        if let Some(dataset) = self.dataset {
            write!(f, "@{:08x}", dataset.cast_unsigned() >> 32)?;
        }
        Ok(())
    }
}

/// What a layer has stored about an owner.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoredOwner {
    /// The owner.
    pub key: OwnerKey,
    /// [Basis](super::CopyStatus::basis) of its status.
    pub basis: String,
    /// Topics and digests of the areas in the bookmarks of its name.
    pub bookmarks: Vec<(String, i64)>,
}
