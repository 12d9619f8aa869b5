//! The chain of the manifests of a dataset. Each is stored twice, by its digest and by its number, so either file
//! mends the other. A gap is never taken for the start of the history.

use bytes::Bytes;
use geoclaim_common::{Digest, Fault, FaultKind, store};
use geoclaim_shard::plumbing::{MANIFEST_BYTES, damaged};
use object_store::path::Path;
use serde::Deserialize;

use crate::release::{DamagedFile, FileFlaw, FileRemedy, FileSizes, Release, ReleaseFiles};

/// Number of earlier manifests that are tried after a lost one, in a store that cannot be listed.
const GUESSES: u64 = 3;

/// All manifests that a dataset has.
#[derive(Clone, Debug, Default)]
pub(crate) struct Lineage {
    /// The newest first.
    pub(crate) releases: Vec<Release>,
    /// Manifests of which both files are lost.
    pub(crate) lost: Vec<DamagedFile>,
    pub(crate) mends: Vec<ManifestRepair>,
}

/// A damaged file of a manifest, with the text of its intact second file.
#[derive(Clone, Debug)]
pub(crate) struct ManifestRepair {
    pub(crate) number: u64,
    pub(crate) key: Path,
    pub(crate) flaw: FileFlaw,
    text: Bytes,
}

/// What a manifest of any format has.
#[derive(Deserialize)]
pub(super) struct ManifestHeader {
    number: u64,
    #[serde(rename = "dataset")]
    _dataset: String,
    #[serde(rename = "written_ms")]
    _written_ms: i64,
}

impl ReleaseFiles {
    /// Returns a release and all kept ones before it, also those before a gap. Needs the permission
    /// to list.
    #[cfg_attr(not(feature = "gpkg"), allow(dead_code))]
    pub(crate) async fn whole_history(&self, latest: Release) -> Result<Vec<Release>, Fault> {
        let sizes = self.sizes().await?;
        let verifies_numbered_files = false;
        Ok(self
            .lineage(&latest, Some(&sizes), verifies_numbered_files)
            .await?
            .releases)
    }

    /// Returns the release in `N.json` with its text. A file that is not the manifest of that number is none.
    pub(crate) async fn commit_at(&self, number: u64) -> Result<Option<(Release, Bytes)>, Fault> {
        let key = self.0.key(number);
        let text = match store::read(&self.0.store, &key, MANIFEST_BYTES).await {
            Err(fault) if fault.kind == FaultKind::TooLarge => return Ok(None),
            // A missing file becomes an empty text, which fails the next check.
            text => text?.unwrap_or_default(),
        };
        if !serde_json::from_slice::<ManifestHeader>(&text)
            .is_ok_and(|header| header.number == number)
        {
            return Ok(None);
        }

        let digest = Digest::of(&text).to_string();
        match Release::decode(&text, digest, |why| damaged(&key, &why.to_string())) {
            Err(fault) if fault.kind == FaultKind::Corrupt => Ok(None),
            release => Ok(Some((release?, text))),
        }
    }

    /// Returns the release in `N.json` for a reader. A server need not serve that file, so only an
    /// outage is an error.
    pub(super) async fn commit_if_offered(&self, number: u64) -> Result<Option<Release>, Fault> {
        match self.commit_at(number).await {
            Err(fault) if fault.kind != FaultKind::Unavailable => Ok(None),
            commit => Ok(commit?.map(|(release, _)| release)),
        }
    }

    /// Returns a release from whichever of its two files is sound.
    pub(crate) async fn release_from_either_file(
        &self,
        number: u64,
        digest: &str,
    ) -> Result<Release, Fault> {
        match self.release(digest).await {
            Err(fault) if fault.kind == FaultKind::Corrupt => {
                let numbered = self.commit_if_offered(number).await?;
                numbered
                    .filter(|numbered| numbered.digest == digest)
                    .ok_or(fault)
            }
            release => release,
        }
    }

    /// Returns the release before another one, if a reader can get it.
    pub(crate) async fn parent_of(&self, release: &Release) -> Result<Option<Release>, Fault> {
        let Some(digest) = &release.parent else {
            return Ok(None);
        };
        match self
            .release_from_either_file(release.number.saturating_sub(1), digest)
            .await
        {
            Err(fault) if matches!(fault.kind, FaultKind::Corrupt | FaultKind::Configuration) => {
                Ok(None)
            }
            parent => parent.map(Some),
        }
    }

    /// Walks from `latest` back through all manifests, also across gaps, and returns them with the
    /// lost ones and the files to repair. `sizes` is the listing of the folder, if the store has
    /// one. Unless it `verifies_numbered_files`, an `N.json` of the right length counts as intact.
    pub(crate) async fn lineage(
        &self,
        latest: &Release,
        sizes: Option<&FileSizes>,
        verifies_numbered_files: bool,
    ) -> Result<Lineage, Fault> {
        let mut lineage = Lineage::default();
        let mut next = Some((latest.number, latest.digest.clone()));
        while let Some((number @ 1.., digest)) = next.take() {
            let key = self.0.by_digest(&digest, "json")?;
            let numbered_key = self.0.key(number);
            // Without the permission to list, a bucket refuses the request for a missing file.
            let is_hidden =
                |fault: &Fault| sizes.is_none() && fault.kind == FaultKind::Configuration;
            let by_digest = match self.probe(&key, &digest, MANIFEST_BYTES).await {
                Err(fault) if is_hidden(&fault) => Err(FileFlaw::Missing),
                by_digest => by_digest?,
            };
            let listed_size = sizes.and_then(|sizes| sizes.get(&numbered_key)).copied();
            let by_number = match &by_digest {
                Ok(text) if !verifies_numbered_files && listed_size == Some(text.len() as u64) => {
                    by_digest.clone()
                }
                _ => match self.probe(&numbered_key, &digest, MANIFEST_BYTES).await {
                    Err(fault) if is_hidden(&fault) => by_digest.clone(),
                    by_number => by_number?,
                },
            };

            let text = match by_number.clone().or(by_digest.clone()) {
                Ok(text) => text,
                Err(flaw) => {
                    // Both files are damaged or gone. Unless a sweep has deleted them, that is a
                    // loss.
                    next = self.commit_before(number, latest, sizes.is_some()).await?;
                    // A sweep deletes from the oldest on, so an earlier manifest proves a loss. So
                    // does a file that is still listed.
                    if next.is_some() || sizes.is_some_and(|sizes| sizes.contains_key(&key)) {
                        let oldest = next.as_ref().map_or(number, |(earlier, _)| earlier + 1);
                        lineage.lost.push(DamagedFile {
                            releases: (oldest..=number).collect(),
                            remedy: FileRemedy::GiveUp,
                            ..DamagedFile::new(&key, flaw)
                        });
                    }
                    continue;
                }
            };

            let release = Release::decode(&text, digest, |why| damaged(&key, &why.to_string()))?;
            for (key, probed) in [(key, by_digest), (numbered_key, by_number)] {
                if let Err(flaw) = probed {
                    lineage.mends.push(ManifestRepair {
                        number,
                        key,
                        flaw,
                        text: text.clone(),
                    });
                }
            }
            next = release.parent.clone().map(|parent| (number - 1, parent));
            lineage.releases.push(release);
        }
        Ok(lineage)
    }

    /// Returns the number and the digest of the newest readable manifest of this dataset below
    /// `number`. Without a listing, it tries only [`GUESSES`] numbers.
    async fn commit_before(
        &self,
        number: u64,
        latest: &Release,
        can_list: bool,
    ) -> Result<Option<(u64, String)>, Fault> {
        let mut numbers: Vec<u64> = if can_list {
            self.0.list().await?.numbers
        } else {
            (number.saturating_sub(GUESSES).max(1)..number).collect()
        };
        numbers.retain(|earlier| *earlier < number);

        while let Some(earlier) = numbers.pop() {
            let commit = if can_list {
                self.commit_at(earlier).await?.map(|(release, _)| release)
            } else {
                self.commit_if_offered(earlier).await?
            };
            if let Some(release) = commit
                && release.dataset == latest.dataset
            {
                return Ok(Some((earlier, release.digest)));
            }
        }
        Ok(None)
    }

    /// Writes the file of a manifest again. The caller has the lease of the dataset.
    pub(crate) async fn mend(&self, mend: &ManifestRepair) -> Result<(), Fault> {
        self.0.put(&mend.key, mend.text.clone()).await
    }
}
