//! What a store tells those who cannot list it: the summary of a dataset, and the list of those that have pages.

use geoclaim_common::{
    Fault, FaultKind,
    store::{self, Store, layout::RELEASES},
};
use geoclaim_shard::plumbing::MANIFEST_BYTES;
use geoclaim_table::description::About;
use object_store::path::Path;
use serde::{Deserialize, Serialize, de::DeserializeOwned};

use super::files::ReleaseFiles;

/// A plain file with a whole release, or with one of its tables.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct DatasetDownload {
    /// Number of the release.
    pub release: u64,
    /// Name of the table, if the file has only one of several named ones.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub table: Option<String>,
    /// Path of the file below the URL of the store.
    pub path: String,
    /// Its length.
    pub bytes: u64,
    /// For a file of the latest release, the path of a copy whose name stays from release to release.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub latest: Option<String>,
}

/// A dataset at its latest release.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct ListedDataset {
    pub(crate) name: String,
    #[serde(flatten)]
    pub(crate) about: About,
    pub(crate) release: u64,
    pub(crate) time: String,
    pub(crate) features: u64,
    pub(crate) extent: Option<[f64; 4]>,
    /// Path of its page below the URL of the store, if it has one.
    pub(crate) page: Option<String>,
    pub(crate) downloads: Vec<DatasetDownload>,
}

/// The datasets of a store that have pages.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct DatasetList {
    /// Version of the format. The name tells the file from one of another program.
    geoclaim_list: u32,
    pub(crate) datasets: Vec<ListedDataset>,
}

impl DatasetList {
    pub(crate) fn new(datasets: Vec<ListedDataset>) -> Self {
        Self {
            geoclaim_list: 1,
            datasets,
        }
    }

    pub(crate) fn key() -> Path {
        [RELEASES, "index.json"].into_iter().collect()
    }

    pub(crate) async fn of(store: &Store) -> Result<Option<Self>, Fault> {
        read_derived(store, &Self::key()).await
    }
}

impl ReleaseFiles {
    pub(crate) fn summary_key(&self) -> Path {
        self.0.below("summary.json")
    }

    /// Returns the summary, which only a dataset with pages or downloads has.
    pub(crate) async fn summary(&self) -> Result<Option<ListedDataset>, Fault> {
        read_derived(&self.0.store, &self.summary_key()).await
    }
}

/// Reads an optional JSON file. Servers refuse the request for a missing file, or respond with a
/// page. Both count as no file.
pub(crate) async fn read_derived<T: DeserializeOwned>(
    store: &Store,
    key: &Path,
) -> Result<Option<T>, Fault> {
    match store::read(store, key, MANIFEST_BYTES).await {
        Err(fault) if fault.kind != FaultKind::Unavailable => Ok(None),
        text => Ok(text?.and_then(|text| serde_json::from_slice(&text).ok())),
    }
}
