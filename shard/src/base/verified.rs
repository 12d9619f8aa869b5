//! Result of comparing a copy with its topic or its release.

use std::collections::BTreeMap;

use geoclaim_consumer::sink::{ColumnFlaw, RowDifference};
use serde::Serialize;

use crate::SinkOwner;

/// Result of a verification.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
#[non_exhaustive]
pub struct Verified {
    /// Records of the topic that the copy has not read, in any region; `None` if it has no position
    /// for these areas.
    pub behind: Option<u64>,
    /// For a pulled layer, the release that it was compared with. `behind` then counts releases.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub release: Option<u64>,
    /// For a pulled layer or one of [`Self::tables`], its name.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub layer: Option<String>,
    /// In one of [`Self::tables`], the name of the table.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub table: Option<String>,
    /// For a table of a template, its topic.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub topic: Option<String>,
    /// What is wrong with the layer as a whole, if anything. For a stream, PostGIS has the topic only
    /// under other names than that of the job.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub layer_flaw: Option<String>,
    /// The layers of a dataset with named tables, or of a template. The counts here are their sums.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub tables: Vec<Verified>,
    /// Columns that the user has added to a pulled layer. They are no difference, and a repair keeps them.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub own_columns: Vec<String>,
    /// Features in the areas whose rows are right.
    pub equal: u64,
    /// Features in the areas without a row.
    pub missing: u64,
    /// Rows of features that are deleted, unknown or outside the areas.
    pub extra: u64,
    /// Rows with other values.
    pub different: u64,
    /// Rows that another topic has written to the same layer. A repair leaves them.
    pub foreign: u64,
    /// Other owners that have rows in the layer.
    pub other_owners: Vec<SinkOwner>,
    /// Features that cannot be compared, because their body is missing or invalid.
    pub unreadable: u64,
    /// What is wrong with the spatial index, if anything.
    pub index_flaw: Option<String>,
    /// Columns of properties that a new copy would have with a narrower type or another name.
    pub column_flaws: Vec<ColumnFlaw>,
    /// Ids of up to 100 features for each kind of difference.
    pub examples: BTreeMap<String, RowDifference>,
    /// Number of rows that a repair has written or removed. The other fields describe the copy after it.
    pub repaired: u64,
    /// Bytes of the snapshot that were downloaded.
    pub snapshot_bytes: u64,
    /// Duration of the job, in seconds.
    pub seconds: f64,
}

impl Verified {
    /// Adds the counts of a further layer.
    pub(crate) fn add_counts(&mut self, part: &Self) {
        self.behind = self.behind.zip(part.behind).map(|(sum, more)| sum + more);
        self.equal += part.equal;
        self.missing += part.missing;
        self.extra += part.extra;
        self.different += part.different;
        self.foreign += part.foreign;
        self.unreadable += part.unreadable;
        self.repaired += part.repaired;
        self.seconds += part.seconds;
        // The layers share their progress, so the last one has counted all downloads.
        self.snapshot_bytes = part.snapshot_bytes;
    }

    /// Returns whether the copy equals the published state within its areas.
    pub fn is_equal(&self) -> bool {
        self.missing + self.extra + self.different + self.foreign + self.unreadable == 0
            && self.index_flaw.is_none()
            && self.column_flaws.is_empty()
            && self.layer_flaw.is_none()
            && self.tables.iter().all(Self::is_equal)
    }
}
