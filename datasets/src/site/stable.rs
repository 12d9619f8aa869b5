//! Copies of the downloads of the latest release, under names that stay from release to release.
//!
//! A static server has no redirects, so each is a whole file, which is replaced atomically. Its
//! name shows neither that it is ours nor which release it has. An index file does: before a copy
//! is written, the index claims its name without a release, so a killed writer leaves no wrong entry.

use std::collections::{BTreeMap, BTreeSet};

use geoclaim_common::{Fault, FaultKind, store};
use geoclaim_shard::plumbing::directory_of;
use object_store::{Attribute, Attributes, ObjectStoreExt as _, buffered::BufReader, path::Path};
use serde::{Deserialize, Serialize};
use tokio::io::AsyncRead;

use super::{DatasetSite, names::WantedFile};
use crate::{
    Notice,
    release::{DownloadFormat, ListedDataset, Release, ReleaseFiles, read_derived},
};

/// Name of their folder. It is not below `downloads/`, which caches may keep for ever.
const FOLDER: &str = "latest";

const INDEX_FILE: &str = "latest-files.json";

/// Size of the pieces in which a download is read from the store, in bytes.
const PIECE_BYTES: usize = 16 << 20;

/// The release that a file has.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct StableOrigin {
    number: u64,
    sha256: String,
}

impl StableOrigin {
    /// Returns whether this is the release of a summary.
    fn is_release_of(&self, summary: &ListedDataset) -> bool {
        // The summary has the digest of its release only in the names of its downloads.
        let mark = format!("-{}-{:.8}.", self.number, self.sha256);
        summary.release == self.number
            && summary
                .downloads
                .iter()
                .any(|download| download.path.contains(&mark))
    }
}

/// The names of our files. The content of one without an origin is unknown.
type StableIndex = BTreeMap<String, Option<StableOrigin>>;

async fn read_index(files: &ReleaseFiles) -> Result<StableIndex, Fault> {
    let index = read_derived(&files.0.store, &files.0.below(INDEX_FILE)).await?;
    Ok(index.unwrap_or_default())
}

fn key_of(files: &ReleaseFiles, name: &str) -> Path {
    files.0.below(FOLDER).join(name)
}

/// Returns the copies that are not known to have the release of the summary. A killed push leaves
/// them so, and so does an earlier version that makes a release or switches the downloads off.
pub(crate) async fn outdated_copies(
    files: &ReleaseFiles,
    summary: Option<&ListedDataset>,
) -> Result<Vec<Path>, Fault> {
    let mut outdated = Vec::new();
    for (name, origin) in read_index(files).await? {
        if let (Some(origin), Some(summary)) = (origin, summary)
            && origin.is_release_of(summary)
        {
            continue;
        }

        let key = key_of(files, &name);
        match store::exists(&files.0.store, &key).await {
            Ok(true) => outdated.push(key),
            Ok(false) => {}
            // Without the right to list, a bucket refuses the request for a missing file.
            Err(fault) if fault.kind == FaultKind::Configuration => {}
            Err(fault) => return Err(fault),
        }
    }
    Ok(outdated)
}

/// The copies of one dataset, during a refresh of its site.
pub(super) struct StableFiles<'a> {
    site: &'a DatasetSite,
    latest: StableOrigin,
    /// The names that the latest release should have, and that no foreign file has.
    wanted_names: BTreeSet<String>,
    /// The index as the store has it.
    stored_index: StableIndex,
    /// The index as it should be.
    index: StableIndex,
    sizes: BTreeMap<Path, u64>,
}

impl<'a> StableFiles<'a> {
    /// Removes the copies that are not wanted, or that may show what the latest release withholds.
    /// The others stay until they are replaced. `releases` begin with the latest.
    pub(super) async fn withdraw(
        site: &'a DatasetSite,
        releases: &[Release],
        format: DownloadFormat,
    ) -> Result<Self, Fault> {
        let files = &site.files;
        let folder = files.0.below(FOLDER);
        let listing = files.sizes_in(&folder);
        let (stored_index, summary, sizes) =
            tokio::join!(read_index(files), files.summary(), listing);
        let stored_index = stored_index?;
        let mut sizes = sizes?;

        // The summary also shows which files are ours, in case the index is lost.
        let mut claimed = stored_index.clone();
        let listed = summary?.into_iter().flat_map(|summary| summary.downloads);
        for path in listed.filter_map(|download| download.latest) {
            let name = path.rsplit('/').next().unwrap_or_default();
            claimed.entry(name.to_owned()).or_default();
        }
        let keys: BTreeSet<Path> = claimed.keys().map(|name| key_of(files, name)).collect();
        site.remove_unfinished(|key| keys.contains(key))?;

        let mut wanted_names: BTreeSet<String> = site
            .wanted_files(&releases[0], format)
            .into_iter()
            .map(|file| file.stable_name)
            .collect();
        let mut index = StableIndex::new();
        for (name, origin) in claimed {
            let key = key_of(files, &name);
            let Some(&bytes) = sizes.get(&key) else {
                continue;
            };
            if let Some(origin) = origin
                && wanted_names.contains(&name)
                && site.may_stay(&origin.sha256, releases).await?
            {
                index.insert(name, Some(origin));
            } else {
                site.remove(&key, bytes).await?;
                sizes.remove(&key);
            }
        }

        wanted_names.retain(|name| {
            let key = key_of(files, name);
            let is_foreign = sizes.contains_key(&key) && !index.contains_key(name);
            if is_foreign {
                let path = key.to_string();
                site.notices.give(Notice::ForeignPage { path });
            }
            !is_foreign
        });

        let latest = StableOrigin {
            number: releases[0].number,
            sha256: releases[0].digest.clone(),
        };
        Ok(Self {
            site,
            latest,
            wanted_names,
            stored_index,
            index,
            sizes,
        })
    }

    /// Makes the copy of a stored download of the latest release, unless that exists. Returns its
    /// path; `None` if a foreign file has its name.
    pub(super) async fn provide(
        &mut self,
        file: &WantedFile,
        bytes: u64,
    ) -> Result<Option<String>, Fault> {
        let name = &file.stable_name;
        if !self.wanted_names.contains(name) {
            return Ok(None);
        }

        let key = key_of(&self.site.files, name);
        let origin = self.index.get(name).and_then(Option::as_ref);
        if origin != Some(&self.latest) || self.sizes.get(&key) != Some(&bytes) {
            let store = self.site.files.0.store.clone();
            let metadata = store.head(&file.key).await?;
            let source = BufReader::with_capacity(store, &metadata, PIECE_BYTES);
            self.replace(file, source).await?;
        }
        Ok(Some(key.to_string()))
    }

    /// Writes the stable copy of a download of the latest release from `source`. The index first
    /// marks all copies as of unknown content, in case the writer is killed.
    pub(super) async fn replace(
        &mut self,
        file: &WantedFile,
        source: impl AsyncRead + Send + Unpin,
    ) -> Result<(), Fault> {
        let site = self.site;
        let name = &file.stable_name;
        if !self.wanted_names.contains(name) {
            return Ok(());
        }

        let key = key_of(&site.files, name);
        // An export takes long. A writer that has lost its lease meanwhile must not go back.
        let later = site.files.0.key(self.latest.number + 1);
        if store::exists(&site.files.0.store, &later).await? {
            return Err(Fault::unavailable(message!(
                "cannot write {key}: the store has a later release"
            )));
        }

        let claims = self.wanted_names.iter().map(|name| (name.clone(), None));
        self.write_index(claims.collect()).await?;
        self.index.insert(name.clone(), None);

        // A directory has no headers.
        let mut headers = Attributes::new();
        if directory_of(site.connection.store_url()).is_none() {
            headers.insert(Attribute::CacheControl, "no-cache".into());
        }
        let bytes = site.upload(source, &key, headers).await?;
        self.sizes.insert(key, bytes);
        self.index.insert(name.clone(), Some(self.latest.clone()));
        Ok(())
    }

    /// Records in the index which release each copy has now.
    pub(super) async fn finish(mut self) -> Result<(), Fault> {
        self.write_index(self.index.clone()).await
    }

    async fn write_index(&mut self, index: StableIndex) -> Result<(), Fault> {
        if index == self.stored_index {
            return Ok(());
        }
        let files = &self.site.files.0;
        let key = files.below(INDEX_FILE);
        if index.is_empty() {
            store::found(files.store.delete(&key).await)?;
        } else {
            let text = serde_json::to_vec(&index).unwrap_or_default();
            files.put_uncached(&key, text.into()).await?;
        }
        self.stored_index = index;
        Ok(())
    }
}
