//! Folder of a dataset: its pointer, its commits, and its files by digest.

use std::collections::BTreeSet;

use bytes::Bytes;
use futures_util::TryStreamExt as _;
use geoclaim_common::{
    Digest, Fault, FaultKind, Setting,
    description::TableDescription,
    store::{self, Store, layout::RELEASES},
};
use object_store::{ObjectStore as _, ObjectStoreExt as _, path::Path};
use serde::{Deserialize, Serialize};

use super::{
    super::{
        Snapshots,
        manifest::PartFile,
        snapshots::{MANIFEST_BYTES, damaged, missing},
    },
    manifest::{self, Release, ReleasedTable},
};

/// Maximum size of the pointer and of other notes, in bytes.
pub(super) const NOTE_BYTES: u64 = 1 << 20;

/// Name of the empty file that a first push writes before all others.
const RESERVATION: &str = "dataset";

/// Name of the folder with the plain files of whole releases.
pub(crate) const DOWNLOADS: &str = "downloads";

/// Files of one dataset. A damaged or missing one is a [`FaultKind::Corrupt`].
#[derive(Clone, Debug)]
pub(crate) struct ReleaseFiles(pub(crate) Snapshots);

/// The only file that changes for a reader. It names the latest release.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ReleasePointer {
    pub(crate) dataset: String,
    pub(crate) number: u64,
    pub(crate) sha256: String,
}

/// Checks that a name can be that of a folder and of a topic.
pub(crate) fn check_name(name: &str) -> Result<(), Fault> {
    let is_allowed = |letter: char| letter.is_ascii_alphanumeric() || "._-".contains(letter);
    if (1..=200).contains(&name.len()) && !name.starts_with('.') && name.chars().all(is_allowed) {
        return Ok(());
    }
    let detail = format!(
        "cannot use {name:?} as the name of a dataset; use up to 200 letters, digits, \".\", \"_\" and \"-\""
    );
    Err(Fault::configuration(detail).about(Setting::Topic))
}

/// Checks that a store in a directory can have a folder of its own for a dataset.
pub(crate) fn check_folder(directory: &std::path::Path, name: &str) -> Result<(), Fault> {
    let releases = directory.join(RELEASES);
    let lacks_name = |folders: std::fs::ReadDir| folders.flatten().all(|it| it.file_name() != name);
    let cause = match geoclaim_common::platform::name_flaw(name) {
        Some(flaw) => flaw,
        None if releases.join(name).exists() && releases.read_dir().is_ok_and(lacks_name) => {
            "the store has a dataset whose name differs only in case, which its disk ignores"
        }
        None => return Ok(()),
    };
    let detail =
        format!("cannot use {name:?} as the name of a dataset: {cause}; choose another one");
    Err(Fault::configuration(detail).about(Setting::Topic))
}

/// Returns the error for a store that has no release of a dataset, or of which no name is known.
pub(crate) fn no_dataset(url: &str, name: Option<&str>) -> Fault {
    let url = store::without_token(url);
    let detail = match name {
        Some(name) => format!(
            "cannot find the dataset {name} in {url}: it has no file {RELEASES}/{name}/latest.json; check the name, and that the store is the folder above {RELEASES}/; if it is a stream, use consume, or push it"
        ),
        None => {
            format!(
                "cannot choose a dataset in {url}: a web server lists only those with pages, and this one lists none; check the address, or name one"
            )
        }
    };
    let fault = Fault::new(FaultKind::Missing, detail);
    match name {
        Some(_) => fault.about(Setting::Store).about(Setting::Topic),
        None => fault.about(Setting::Topic),
    }
}

/// Returns the names of the datasets of a store, also of those without a release yet.
pub(crate) async fn datasets(store: &Store) -> Result<BTreeSet<String>, Fault> {
    let listed = store
        .list_with_delimiter(Some(&Path::from(RELEASES)))
        .await?;
    let mut names = BTreeSet::new();
    for folder in listed.common_prefixes {
        // A directory remains after its last file is deleted.
        if store.list(Some(&folder)).try_next().await?.is_some() {
            names.extend(folder.filename().map(str::to_owned));
        }
    }
    Ok(names)
}

/// Returns the names of the datasets of a store that offer a release.
pub(crate) async fn released(store: &Store) -> Result<BTreeSet<String>, Fault> {
    let mut names = BTreeSet::new();
    for name in datasets(store).await? {
        if store::exists(store, &ReleaseFiles::of(store, &name).pointer_key()).await? {
            names.insert(name);
        }
    }
    Ok(names)
}

impl ReleaseFiles {
    pub(crate) fn of(store: &Store, name: &str) -> Self {
        Self(Snapshots {
            store: Store::clone(store),
            folder: Path::from_iter([RELEASES, name]),
        })
    }

    fn pointer_key(&self) -> Path {
        self.0.below("latest.json")
    }

    /// Returns whether there is a release. A client that may not look counts it as none.
    pub(crate) async fn is_dataset(&self) -> Result<bool, Fault> {
        match store::exists(&self.0.store, &self.pointer_key()).await {
            Err(fault) if fault.kind == FaultKind::Configuration => Ok(false),
            exists => exists,
        }
    }

    pub(crate) async fn pointer(&self) -> Result<Option<ReleasePointer>, Fault> {
        let key = self.pointer_key();
        let is_whole = |text: &[u8]| text.trim_ascii_end().ends_with(b"}");
        match store::read_whole(&self.0.store, &key, NOTE_BYTES, is_whole).await {
            Err(fault) if fault.kind == FaultKind::TooLarge => {
                Err(damaged(&key, &"it is too long"))
            }
            text => text?
                .map(|it| manifest::decode(&it, |why| damaged(&key, why)))
                .transpose(),
        }
    }

    /// Reads and verifies a manifest or a list. The text is `None` if the file is missing.
    async fn verified(&self, digest: &str) -> Result<(Path, Option<Bytes>), Fault> {
        let key = self.0.by_digest(digest, "json")?;
        let is_whole = |text: &[u8]| Digest::of(text).to_string() == digest;
        match store::read_whole(&self.0.store, &key, MANIFEST_BYTES, is_whole).await {
            Ok(Some(text)) if !is_whole(&text) => Err(damaged(&key, &"its digest is wrong")),
            Err(fault) if fault.kind == FaultKind::TooLarge => {
                Err(damaged(&key, &"it is too long"))
            }
            text => Ok((key, text?)),
        }
    }

    pub(crate) async fn release(&self, digest: &str) -> Result<Release, Fault> {
        let key = self.0.by_digest(digest, "json")?;
        let release = self.release_if_present(digest).await?;
        release.ok_or_else(|| missing(&key))
    }

    async fn release_if_present(&self, digest: &str) -> Result<Option<Release>, Fault> {
        let (key, Some(text)) = self.verified(digest).await? else {
            return Ok(None);
        };
        Release::decode(&text, digest.to_owned(), |why| damaged(&key, why)).map(Some)
    }

    /// Returns a release unless its manifest is gone, for a reader that has got the pointer. Without the
    /// right to list, a bucket refuses the request for a missing file, so a refusal counts as gone.
    pub(crate) async fn release_if_kept(&self, digest: &str) -> Result<Option<Release>, Fault> {
        match self.release_if_present(digest).await {
            Err(fault) if fault.kind == FaultKind::Configuration => Ok(None),
            release => release,
        }
    }

    /// Returns a release and those before it that a reader can get, down to the number `first`.
    pub(crate) async fn history(&self, latest: Release, first: u64) -> Result<Vec<Release>, Fault> {
        self.ancestry(latest, first, true).await
    }

    /// Returns a release and all kept ones before it. A refusal is an error, because a sweep deletes
    /// what this list lacks.
    pub(crate) async fn whole_history(&self, latest: Release) -> Result<Vec<Release>, Fault> {
        self.ancestry(latest, 0, false).await
    }

    async fn ancestry(
        &self,
        latest: Release,
        first: u64,
        ends_at_refusal: bool,
    ) -> Result<Vec<Release>, Fault> {
        let mut all = vec![latest];
        while let Some(parent) = all
            .last()
            .filter(|it| it.number > first)
            .and_then(|it| it.parent.as_ref())
        {
            let found = if ends_at_refusal {
                self.release_if_kept(parent).await?
            } else {
                self.release_if_present(parent).await?
            };
            let Some(release) = found else { break };
            all.push(release);
        }
        Ok(all)
    }

    /// Returns whether a pointer names a release from which the one with this digest descends. A cache can have
    /// such a pointer. Any other one is that of a store that was restored.
    pub(crate) async fn is_stale(
        &self,
        pointer: &ReleasePointer,
        digest: &str,
    ) -> Result<bool, Fault> {
        let Some(later) = self
            .release_if_kept(digest)
            .await?
            .filter(|it| it.number > pointer.number)
        else {
            return Ok(false);
        };
        let history = self.history(later, pointer.number + 1).await?;
        match history.last().filter(|it| it.number == pointer.number + 1) {
            Some(child) => Ok(child.parent.as_ref() == Some(&pointer.sha256)),
            // A sweep has deleted the releases between them, and so all their ancestors.
            None => Ok(self.release_if_kept(&pointer.sha256).await?.is_none()),
        }
    }

    /// Returns the kept release with a number.
    pub(crate) async fn numbered(&self, latest: Release, number: u64) -> Result<Release, Fault> {
        let (newest, mut history) = (latest.number, self.history(latest, number).await?);
        let oldest = history.last().map_or(newest, |it| it.number);
        history
            .pop()
            .filter(|it| it.number == number)
            .ok_or_else(|| {
                let why = match number > newest {
                    true => format!("the latest one is {newest}"),
                    false if oldest == newest => format!("the dataset keeps only {newest}"),
                    false => format!("the dataset keeps only {oldest} to {newest}"),
                };
                Fault::new(
                    FaultKind::Missing,
                    format!("cannot find release {number}: {why}; choose another one"),
                )
            })
    }

    pub(crate) async fn parts(&self, list: &str) -> Result<Vec<PartFile>, Fault> {
        let (key, text) = self.verified(list).await?;
        let text = text.ok_or_else(|| missing(&key))?;
        let parts: Vec<PartFile> =
            serde_json::from_slice(&text).map_err(|why| damaged(&key, &why))?;
        Ok(parts
            .into_iter()
            .map(|part| PartFile {
                key: String::new(),
                ..part
            })
            .collect())
    }

    /// Returns the descriptions of a table, which can be empty.
    pub(crate) async fn description(
        &self,
        table: &ReleasedTable,
    ) -> Result<TableDescription, Fault> {
        let Some(digest) = &table.description else {
            return Ok(TableDescription::default());
        };
        let (key, text) = self.verified(digest).await?;
        let text = text.ok_or_else(|| missing(&key))?;
        serde_json::from_slice(&text).map_err(|why| damaged(&key, &why))
    }

    /// Stores a manifest, a list or descriptions. Returns the digest.
    pub(crate) async fn put(&self, text: Vec<u8>) -> Result<String, Fault> {
        let digest = Digest::of(&text).to_string();
        self.0
            .put(&self.0.by_digest(&digest, "json")?, text.into())
            .await?;
        Ok(digest)
    }

    /// Makes the folder appear in the list of the datasets.
    pub(crate) async fn reserve(&self) -> Result<(), Fault> {
        self.0.put(&self.0.below(RESERVATION), Bytes::new()).await
    }

    /// Removes the notes of a dataset without a commit. The caller has its turn.
    pub(crate) async fn remove_reservation(&self) -> Result<(), Fault> {
        for name in ["announced.json", RESERVATION] {
            store::found(self.0.store.delete(&self.0.below(name)).await)?;
        }
        Ok(())
    }

    /// Returns the last release that was committed, also if the pointer does not name it yet. Needs the
    /// right to list.
    pub(crate) async fn committed(&self) -> Result<Option<Release>, Fault> {
        Ok(self.last_commit().await?.map(|(release, _)| release))
    }

    /// Does the same for a writer that has the turn, and moves the pointer to that release. A dataset
    /// without a commit must be reserved.
    pub(crate) async fn recovered(&self) -> Result<Option<Release>, Fault> {
        let Some((release, unoffered)) = self.last_commit().await? else {
            // A sweep can have had the turn first. The next one would not wait for this push.
            if store::exists(&self.0.store, &self.0.below(RESERVATION)).await? {
                return Ok(None);
            }
            return Err(Fault::new(
                FaultKind::Fenced,
                "cannot write release 1: a sweep has just removed the empty dataset; push again",
            ));
        };
        if let Some(text) = unoffered {
            self.offer(&release, text.to_vec()).await?;
        }
        Ok(Some(release))
    }

    /// Also returns the text of the release, if readers cannot find it.
    async fn last_commit(&self) -> Result<Option<(Release, Option<Bytes>)>, Fault> {
        let last = self.0.list().await?.numbers.pop();
        let offered = async {
            match self.pointer().await?.filter(|it| Some(it.number) >= last) {
                Some(pointer) => self.release(&pointer.sha256).await.map(Some),
                None => Ok(None),
            }
        };
        let key = match (offered.await, last) {
            (Ok(Some(release)), _) => return Ok(Some((release, None))),
            (Ok(None), Some(last)) => self.0.key(last),
            (Err(fault), Some(last)) if fault.kind == FaultKind::Corrupt => self.0.key(last),
            (other, _) => return other.map(|_| None),
        };
        let text = self.0.read(&key, MANIFEST_BYTES).await?;
        let release = Release::decode(&text, Digest::of(&text).to_string(), |why| {
            damaged(&key, why)
        })?;
        Ok(Some((release, Some(text))))
    }

    /// Commits a release whose files are stored, and moves the pointer to it.
    pub(crate) async fn commit(&self, mut release: Release) -> Result<Release, Fault> {
        let (key, text) = (self.0.key(release.number), release.encode());
        if !self.0.create(&key, text.clone().into()).await? {
            let detail = format!(
                "cannot write release {}: another push was faster; push again",
                release.number
            );
            return Err(Fault::new(FaultKind::Fenced, detail));
        }
        release.digest = Digest::of(&text).to_string();
        self.offer(&release, text).await.map(|()| release)
    }

    async fn offer(&self, release: &Release, text: Vec<u8>) -> Result<(), Fault> {
        let (key, sha256) = (self.pointer_key(), self.put(text).await?);
        let (dataset, number) = (release.dataset.clone(), release.number);
        let pointer = manifest::encode_pointer(&ReleasePointer {
            dataset,
            number,
            sha256,
        });
        // A writer that has lost its turn must not move the pointer back.
        let later = self.0.key(number + 1);
        if store::exists(&self.0.store, &later).await? {
            return Ok(());
        }
        self.0.put_uncached(&key, pointer.into()).await
    }

    /// Returns the keys of all files that some releases need, the newest first, and for each of their tables the parts that
    /// no later one has. The change sets up to a base are needed only between these releases.
    pub(crate) async fn keys_of(
        &self,
        releases: &[Release],
    ) -> Result<(BTreeSet<Path>, Vec<Vec<PartFile>>), Fault> {
        let (mut keys, mut all) = (BTreeSet::new(), Vec::new());
        let oldest = releases.last().map_or(0, |it| it.number);
        for release in releases {
            keys.extend([
                self.0.key(release.number),
                self.0.by_digest(&release.digest, "json")?,
            ]);
            for table in &release.tables {
                if let Some(digest) = &table.description {
                    keys.insert(self.0.by_digest(digest, "json")?);
                }
                let mut parts = Vec::new();
                let sets = table
                    .changes
                    .iter()
                    .filter(|it| it.number > table.base.number.min(oldest));
                for list in [&table.base.parts, &table.base.index]
                    .into_iter()
                    .chain(sets.map(|it| &it.parts))
                {
                    if keys.insert(self.0.by_digest(list, "json")?) {
                        for part in self.parts(list).await? {
                            parts.extend(keys.insert(self.0.key_of(&part)?).then_some(part));
                        }
                    }
                }
                all.push(parts);
            }
        }
        Ok((keys, all))
    }

    /// Deletes the commits and files that are not `kept`: first the `obsolete` manifests, the newest of
    /// them first, so that no release can be found without its parts. Returns the number of bytes.
    pub(crate) async fn remove_others(
        &self,
        kept: &BTreeSet<Path>,
        obsolete: &[Release],
        deletes: bool,
    ) -> Result<u64, Fault> {
        let store = &self.0.store;
        let downloads = self.0.below(DOWNLOADS);
        let is_managed = |key: &Path| {
            !key.prefix_matches(&downloads)
                && key.filename().is_some_and(|it| {
                    it.len() > 64 || it.starts_with(|it: char| it.is_ascii_digit())
                })
        };
        let mut others: Vec<_> = store.list(Some(&self.0.folder)).try_collect().await?;
        others.retain(|it| is_managed(&it.location) && !kept.contains(&it.location));
        if deletes {
            for release in obsolete {
                store::found(
                    store
                        .delete(&self.0.by_digest(&release.digest, "json")?)
                        .await,
                )?;
            }
            let keys = futures_util::stream::iter(Vec::from_iter(
                others.iter().map(|it| Ok(it.location.clone())),
            ));
            let delete = async |key: Path| store::found(store.delete(&key).await).map(drop);
            keys.try_for_each_concurrent(super::super::TRANSFERS, delete)
                .await?;
        }
        Ok(others.iter().map(|it| it.size).sum())
    }
}
