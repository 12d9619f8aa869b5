//! Damaged files of a dataset, and the record of those that its publisher has given up.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use futures_util::TryStreamExt as _;
use geoclaim_common::{Digest, Fault, FaultKind, store};
use object_store::{ObjectStore as _, path::Path};
use serde::{Deserialize, Serialize};

use super::{catalog::read_derived, files::ReleaseFiles};

/// The length of each file that a listing has found.
pub(crate) type FileSizes = BTreeMap<Path, u64>;

/// What is wrong with a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum FileFlaw {
    /// The store lacks it.
    Missing,
    /// It has other bytes than it should.
    Wrong,
}

/// What mends a file if there is no backup of it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum FileRemedy {
    /// A [repair](crate::DatasetCheck::repair), which loses nothing.
    Repair,
    /// A push that [sets the retention](crate::PushJob::keep_releases) again.
    SetRetention,
    /// A push that resends all features, or a rollback to a sound release. The latest release needs the file.
    Resend,
    /// To [give up](crate::DatasetCheck::give_up_damaged) the earlier releases that need the file.
    GiveUp,
}

/// A file of a dataset that is missing or wrong.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct DamagedFile {
    /// Its path below the URL of the store.
    pub path: String,
    /// What is wrong with it.
    pub flaw: FileFlaw,
    /// Numbers of the releases that are incomplete without it.
    pub releases: BTreeSet<u64>,
    /// What mends it.
    pub remedy: FileRemedy,
}

impl DamagedFile {
    /// Describes a file whose loss costs no release.
    pub(crate) fn new(key: &Path, flaw: FileFlaw) -> Self {
        Self {
            path: key.to_string(),
            flaw,
            releases: BTreeSet::new(),
            remedy: FileRemedy::Repair,
        }
    }
}

impl std::fmt::Display for DamagedFile {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self.flaw {
            FileFlaw::Missing => write!(f, "{} is missing", self.path),
            FileFlaw::Wrong => write!(f, "{} is damaged", self.path),
        }
    }
}

/// The damage that the publisher has accepted. If this record is lost, the damage is only reported
/// again.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct AcceptedDamage {
    /// Paths of the files.
    pub(crate) files: BTreeSet<String>,
    /// Digests of the releases that need them.
    pub(crate) releases: BTreeSet<String>,
}

impl AcceptedDamage {
    /// The latest release is never given up.
    pub(crate) fn covers(&self, file: &DamagedFile) -> bool {
        file.remedy != FileRemedy::Resend && self.files.contains(&file.path)
    }
}

impl ReleaseFiles {
    pub(crate) async fn accepted_damage(&self) -> Result<AcceptedDamage, Fault> {
        let accepted = read_derived(&self.0.store, &self.0.below("given-up.json")).await?;
        Ok(accepted.unwrap_or_default())
    }

    pub(crate) async fn accept_damage(&self, accepted: &AcceptedDamage) -> Result<(), Fault> {
        let text = serde_json::to_vec(accepted).unwrap_or_default();
        self.0
            .put_uncached(&self.0.below("given-up.json"), text.into())
            .await
    }

    /// Lists the folder of the dataset.
    pub(crate) async fn sizes(&self) -> Result<FileSizes, Fault> {
        self.sizes_in(&self.0.folder).await
    }

    /// Lists a folder of the store.
    pub(crate) async fn sizes_in(&self, folder: &Path) -> Result<FileSizes, Fault> {
        let files = self.0.store.list(Some(folder));
        Ok(files
            .map_ok(|file| (file.location, file.size))
            .try_collect()
            .await?)
    }

    /// Reads a file that should have `digest`. The inner error says that it is missing or wrong,
    /// and the outer one that the store has failed.
    pub(crate) async fn probe(
        &self,
        key: &Path,
        digest: &str,
        max_bytes: u64,
    ) -> Result<Result<Bytes, FileFlaw>, Fault> {
        let has_digest = |bytes: &[u8]| Digest::of(bytes).to_string() == digest;
        match store::read_whole(&self.0.store, key, max_bytes, has_digest).await {
            Ok(None) => Ok(Err(FileFlaw::Missing)),
            Ok(Some(bytes)) if has_digest(&bytes) => Ok(Ok(bytes)),
            Err(fault) if !matches!(fault.kind, FaultKind::TooLarge | FaultKind::Corrupt) => {
                Err(fault)
            }
            _ => Ok(Err(FileFlaw::Wrong)),
        }
    }
}
