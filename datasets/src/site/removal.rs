//! Removes the downloads that are no longer offered, and what killed writes have left.
//!
//! The form of a name proves nothing. A download is ours if the summary lists it, or a release gives exactly its name.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::PathBuf,
};

use geoclaim_common::{
    Digest, Fault, FaultKind,
    store::{self, layout::RELEASES},
};
use geoclaim_shard::plumbing::directory_of;
use object_store::{ObjectStoreExt as _, path::Path};

use super::{DatasetSite, PAGE};
use crate::{
    Notice,
    release::{DOWNLOADS, DownloadFormat, Release},
};

/// No manifest is longer, in bytes.
const COMMIT_BYTES: u64 = 64 << 20;

/// What a killed write has left in a directory.
struct UnfinishedFile {
    /// The key that it would have got.
    key: Path,
    file: PathBuf,
    bytes: u64,
}

/// Returns the number in a name of the form `NAME-NUMBER-DIGEST.EXTENSION`.
fn release_in(name: &str) -> Option<u64> {
    let stem = name
        .strip_suffix(".parquet")
        .or(name.strip_suffix(".gpkg"))?;
    let (rest, digest) = stem.rsplit_once('-')?;
    let (_, number) = rest.rsplit_once('-')?;
    if digest.len() != 8 || !digest.chars().all(|digit| digit.is_ascii_hexdigit()) {
        return None;
    }
    number.parse().ok()
}

fn cannot_clean(path: &std::path::Path, error: &std::io::Error) -> Fault {
    let name = path.display();
    Fault::configuration(message!(
        "cannot clean {name}: {error}; hint: check its permissions"
    ))
    .caused_by(error)
}

impl DatasetSite {
    /// Records which stored downloads geoclaim has written: those that the summary lists, or whose
    /// exact name a release gives. A job calls this before it deletes such releases.
    pub(crate) async fn recognise_downloads(&self) -> Result<(), Fault> {
        let mut keys: Vec<Path> = self.stored_downloads().await?.into_keys().collect();
        keys.extend(self.unfinished_files()?.into_iter().map(|file| file.key));
        let mut unverified: BTreeMap<&Path, u64> = keys
            .iter()
            .filter_map(|key| Some((key, self.release_of(key)?)))
            .collect();
        if unverified.is_empty() {
            return Ok(());
        }

        // Only the names count, because the folder of the dataset can have been renamed.
        let listed = self.listed_downloads().await?;
        let names = listed
            .iter()
            .filter_map(|download| download.path.rsplit('/').next());
        self.ledger
            .lock()
            .own_downloads
            .extend(names.map(|name| self.download_key(name)));
        unverified.retain(|key, _| !self.is_own_download(key));

        let numbers: BTreeSet<u64> = unverified.into_values().collect();
        for number in numbers {
            let release = match self.release_with_number(number).await {
                // A damaged release proves nothing, so its downloads stay unverified.
                Err(fault) if matches!(fault.kind, FaultKind::Corrupt | FaultKind::TooLarge) => {
                    None
                }
                release => release?,
            };
            // The dataset can have had another format when the download was made.
            for format in [DownloadFormat::GeoPackage, DownloadFormat::GeoParquet] {
                self.ledger
                    .lock()
                    .own_downloads
                    .extend(self.wanted_keys(release.as_slice(), format));
            }
        }
        Ok(())
    }

    /// Removes all of our downloads but the `kept` ones, and our unfinished files, which can have old values too.
    pub(super) async fn remove_other_downloads(&self, kept: &BTreeSet<Path>) -> Result<(), Fault> {
        self.ledger
            .lock()
            .own_downloads
            .extend(kept.iter().cloned());
        self.recognise_downloads().await?;

        for (key, bytes) in self.stored_downloads().await? {
            if kept.contains(&key) || self.release_of(&key).is_none() {
                continue;
            }
            if self.is_own_download(&key) {
                self.remove(&key, bytes).await?;
            } else {
                let path = key.to_string();
                self.notices.give(Notice::UnknownDownload { path });
            }
        }

        let page_and_summary = [self.files.0.below(PAGE), self.files.summary_key()];
        self.remove_unfinished(|key| page_and_summary.contains(key) || self.is_own_download(key))
    }

    /// Removes what killed writes of our keys have left.
    pub(super) fn remove_unfinished(&self, is_own: impl Fn(&Path) -> bool) -> Result<(), Fault> {
        for UnfinishedFile { key, file, bytes } in self.unfinished_files()? {
            if is_own(&key) {
                std::fs::remove_file(&file).map_err(|error| cannot_clean(&file, &error))?;
                self.count_removal(bytes);
            }
        }
        Ok(())
    }

    /// Deletes a file that is proven to be ours.
    pub(super) async fn remove(&self, key: &Path, bytes: u64) -> Result<(), Fault> {
        if store::found(self.files.0.store.delete(key).await)?.is_some() {
            self.count_removal(bytes);
        }
        Ok(())
    }

    /// Returns the number and the bytes of the files that it and its clones have deleted.
    pub(crate) fn removed(&self) -> (u64, u64) {
        let ledger = self.ledger.lock();
        (ledger.removed_files, ledger.removed_bytes)
    }

    fn count_removal(&self, bytes: u64) {
        let mut ledger = self.ledger.lock();
        ledger.removed_files += 1;
        ledger.removed_bytes += bytes;
    }

    fn download_key(&self, name: &str) -> Path {
        self.files.0.below(&format!("{DOWNLOADS}/{name}"))
    }

    /// Returns the number of the release, if a key looks like that of a download.
    fn release_of(&self, key: &Path) -> Option<u64> {
        release_in(
            key.filename()
                .filter(|name| self.download_key(name) == *key)?,
        )
    }

    fn is_own_download(&self, key: &Path) -> bool {
        self.release_of(key).is_some() && self.ledger.lock().own_downloads.contains(key)
    }

    async fn release_with_number(&self, number: u64) -> Result<Option<Release>, Fault> {
        let key = self.files.0.key(number);
        let Some(text) = store::read(&self.files.0.store, &key, COMMIT_BYTES).await? else {
            return Ok(None);
        };
        self.files
            .release_if_kept(&Digest::of(&text).to_string())
            .await
    }

    /// Returns the staging files that killed writes have left in the folder of the dataset. A
    /// bucket has none.
    fn unfinished_files(&self) -> Result<Vec<UnfinishedFile>, Fault> {
        let Some(directory) = directory_of(self.connection.store_url()) else {
            return Ok(Vec::new());
        };
        let folder = directory.join(RELEASES).join(self.name());
        let staging_files = store::staging_files(&folder, &|_| true)
            .map_err(|error| cannot_clean(&folder, &error))?;

        let mut unfinished = Vec::new();
        for (file, bytes) in staging_files {
            // The staging file of a key has the name `KEY#NUMBER`.
            if let Ok(relative) = file.strip_prefix(&folder)
                && let Some(relative) = relative.to_str()
                && let Some((name, _)) = relative.rsplit_once('#')
            {
                let key = self
                    .files
                    .0
                    .below(&name.replace(std::path::is_separator, "/"));
                unfinished.push(UnfinishedFile { key, file, bytes });
            }
        }
        Ok(unfinished)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_name_with_a_number_and_a_digest_gives_a_release() {
        assert_eq!(release_in("town-7-5f0c2a9e.gpkg"), Some(7));
        assert_eq!(release_in("old-town.roads-12-5f0c2a9e.parquet"), Some(12));
        for name in [
            "7-5f0c2a9e.gpkg",
            "town-7-5f0c2a9.gpkg",
            "town-7-original.gpkg",
            "town-x-5f0c2a9e.gpkg",
            "town-7-5f0c2a9e.zip",
        ] {
            assert_eq!(release_in(name), None, "{name}");
        }
    }
}
