//! Folder of a dataset: its pointer, its commits, and its files by digest.

use std::collections::BTreeSet;

use bytes::Bytes;
use geoclaim_common::{
    Digest, Fault, FaultKind, Setting,
    store::{self, Store, layout::RELEASES},
};
use geoclaim_shard::plumbing::{
    FetchedFiles, MANIFEST_BYTES, POINTER_FILE, Snapshots, damaged, missing,
};
use object_store::{ObjectStore as _, path::Path};
use serde::{Deserialize, Serialize};

use crate::release::{Release, format::manifest};

/// Maximum size of the pointer and of other small metadata files, in bytes.
pub(super) const NOTE_BYTES: u64 = 1 << 20;

/// Name of the file that a first push writes before all others. It is empty until it gets a copy of the settings.
pub(crate) const RESERVATION: &str = "dataset";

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

/// Returns whether a folder exists under a name that its parent lists only in another case.
fn exists_in_other_case(parent: &std::path::Path, name: &str) -> bool {
    parent.join(name).exists()
        && parent
            .read_dir()
            .is_ok_and(|entries| entries.flatten().all(|entry| entry.file_name() != name))
}

/// Checks that a store in a directory can have a folder of its own for a dataset.
pub(crate) fn check_folder(directory: &std::path::Path, name: &str) -> Result<(), Fault> {
    let cause = if let Some(problem) = geoclaim_common::platform::name_flaw(name) {
        problem
    } else if exists_in_other_case(&directory.join(RELEASES), name) {
        "the store has a dataset whose name differs only in case, which its disk ignores"
    } else {
        return Ok(());
    };
    let detail =
        message!("cannot use {name:?} as the name of a dataset: {cause}; hint: choose another one");
    Err(Fault::configuration(detail).about(Setting::Topic))
}

/// Returns the error for a store that has no release of a dataset, or of which no name is known.
pub fn no_dataset(url: &str, name: Option<&str>) -> Fault {
    let url = store::without_token(url);
    let Some(name) = name else {
        let detail = message!(
            "cannot choose a dataset in {url}: a web server lists only those with pages, and this one lists none; hint: check the URL, or name one"
        );
        return Fault::new(FaultKind::Missing, detail).about(Setting::Topic);
    };
    let detail = message!(
        "cannot find the dataset {name} in {url}: it has no file {RELEASES}/{name}/latest.json; hint: check the name, and that the store is the folder above {RELEASES}/; hint: if it is a stream, give its brokers to status or consume, or push it"
    );
    Fault::new(FaultKind::Missing, detail)
        .about(Setting::Store)
        .about(Setting::Topic)
}

/// Returns the names of the datasets of a store, also of those without a release yet. Other folders are not ours.
pub async fn datasets(store: &Store) -> Result<BTreeSet<String>, Fault> {
    let listed = store
        .list_with_delimiter(Some(&Path::from(RELEASES)))
        .await?;
    let mut names = BTreeSet::new();
    for folder in listed.common_prefixes {
        let name = folder.filename().unwrap_or_default();
        let is_ours = match ReleaseFiles::of(store, name).is_made_by_geoclaim().await {
            // A folder that this client may not read can be a dataset, and can need bodies.
            Err(fault) if fault.kind == FaultKind::Configuration => true,
            is_ours => is_ours?,
        };
        if is_ours {
            names.insert(name.to_owned());
        }
    }
    Ok(names)
}

/// Returns the names of the datasets of a store that offer a release.
pub async fn released(store: &Store) -> Result<BTreeSet<String>, Fault> {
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
            folder: [RELEASES, name].into_iter().collect(),
            fetched: FetchedFiles::default(),
        })
    }

    /// Returns the name of the dataset.
    pub(crate) fn name(&self) -> &str {
        self.0.folder.filename().unwrap_or_default()
    }

    /// Returns whether the content of a file shows that geoclaim has made the folder.
    pub(crate) async fn is_made_by_geoclaim(&self) -> Result<bool, Fault> {
        let text = self.note(&self.pointer_key()).await?.unwrap_or_default();
        let has_pointer = serde_json::from_slice::<ReleasePointer>(&text)
            .is_ok_and(|pointer| pointer.sha256.parse::<Digest>().is_ok());
        if has_pointer || self.is_reserved().await? {
            return Ok(true);
        }
        for number in self.0.list().await?.numbers {
            if self.commit_at(number).await?.is_some() {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Reads a small metadata file. One that is too long is returned as `?`, which no caller can
    /// parse.
    pub(crate) async fn note(&self, key: &Path) -> Result<Option<Bytes>, Fault> {
        match store::read(&self.0.store, key, NOTE_BYTES).await {
            Err(fault) if fault.kind == FaultKind::TooLarge => Ok(Some(Bytes::from_static(b"?"))),
            text => text,
        }
    }

    pub(crate) fn pointer_key(&self) -> Path {
        self.0.below(POINTER_FILE)
    }

    pub(crate) async fn pointer(&self) -> Result<Option<ReleasePointer>, Fault> {
        let key = self.pointer_key();
        // A pointer is a JSON object, so one without its closing brace was cut off.
        let is_complete = |text: &[u8]| text.trim_ascii_end().ends_with(b"}");
        match store::read_whole(&self.0.store, &key, NOTE_BYTES, is_complete).await {
            Err(fault) if fault.kind == FaultKind::TooLarge => {
                Err(damaged(&key, &"it is too long"))
            }
            text => text?
                .map(|text| manifest::decode(&text, |why| damaged(&key, &why.to_string())))
                .transpose(),
        }
    }

    /// Reads and verifies a manifest or a list. The text is `None` if the file is missing.
    pub(super) async fn verified(&self, digest: &str) -> Result<(Path, Option<Bytes>), Fault> {
        let key = self.0.by_digest(digest, "json")?;
        let has_digest = |text: &[u8]| Digest::of(text).to_string() == digest;
        match store::read_whole(&self.0.store, &key, MANIFEST_BYTES, has_digest).await {
            Ok(Some(text)) if !has_digest(&text) => Err(damaged(&key, &"its digest is wrong")),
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
        Release::decode(&text, digest.to_owned(), |why| {
            damaged(&key, &why.to_string())
        })
        .map(Some)
    }

    /// Returns a release unless its manifest is gone, for a reader that has got the pointer. Without the
    /// permission to list, a bucket refuses the request for a missing file, so a refusal counts as gone.
    pub(crate) async fn release_if_kept(&self, digest: &str) -> Result<Option<Release>, Fault> {
        match self.release_if_present(digest).await {
            Err(fault) if fault.kind == FaultKind::Configuration => Ok(None),
            release => release,
        }
    }

    /// Returns a release and those before it that a reader can get, down to the number `first`.
    pub(crate) async fn history(&self, latest: Release, first: u64) -> Result<Vec<Release>, Fault> {
        let mut releases = vec![latest];
        while let Some(last) = releases.last()
            && last.number > first
            && let Some(parent) = self.parent_of(last).await?
        {
            releases.push(parent);
        }
        Ok(releases)
    }

    /// Returns whether `pointer` names an ancestor of the release with `digest`, as a pointer from a cache can.
    /// A pointer that is behind without naming an ancestor shows that the store was restored from a backup.
    pub(crate) async fn is_stale(
        &self,
        pointer: &ReleasePointer,
        digest: &str,
    ) -> Result<bool, Fault> {
        let Some(later) = self
            .release_if_kept(digest)
            .await?
            .filter(|release| release.number > pointer.number)
        else {
            return Ok(false);
        };

        let history = self.history(later, pointer.number + 1).await?;
        match history
            .last()
            .filter(|oldest| oldest.number == pointer.number + 1)
        {
            Some(child) => Ok(child.parent.as_ref() == Some(&pointer.sha256)),
            // A sweep has deleted the releases between them, and so all their ancestors.
            None => Ok(self.release_if_kept(&pointer.sha256).await?.is_none()),
        }
    }

    /// Stores a manifest. Returns the digest.
    async fn put(&self, text: Vec<u8>) -> Result<String, Fault> {
        let digest = Digest::of(&text).to_string();
        self.0
            .put(&self.0.by_digest(&digest, "json")?, text.into())
            .await?;
        Ok(digest)
    }

    /// Makes a folder that is not [reserved](Self::is_reserved) appear in the list of the datasets.
    pub(crate) async fn reserve(&self) -> Result<(), Fault> {
        self.0.put(&self.0.below(RESERVATION), Bytes::new()).await
    }

    /// Returns the last release that was committed, also if the pointer does not name it yet. Needs the
    /// permission to list.
    pub(crate) async fn committed(&self) -> Result<Option<Release>, Fault> {
        Ok(self.last_commit().await?.map(|(release, _)| release))
    }

    /// Returns the last committed release to a writer that has the lease, and moves the pointer to
    /// it if a killed writer has not. Fails if the dataset has neither a commit nor a reservation.
    pub(crate) async fn recovered(&self) -> Result<Option<Release>, Fault> {
        let reservation = self.0.below(RESERVATION);
        let (last, is_reserved) = tokio::join!(
            self.last_commit(),
            store::exists(&self.0.store, &reservation)
        );
        let Some((release, unpublished_text)) = last? else {
            // A sweep can have had the lease first. The next one would not wait for this push.
            if is_reserved? {
                return Ok(None);
            }
            let detail = message!(
                "cannot write release 1: a sweep has just removed the empty dataset; hint: push again"
            );
            return Err(Fault::new(FaultKind::Fenced, detail));
        };

        if let Some(text) = unpublished_text {
            self.publish_commit(&release, text.to_vec()).await?;
        }
        Ok(Some(release))
    }

    /// Finds the newest committed release, by the pointer and by the listed files `N.json`. If the
    /// pointer does not lead to it, it comes with the text of its manifest, which is still to be
    /// published.
    async fn last_commit(&self) -> Result<Option<(Release, Option<Bytes>)>, Fault> {
        let (listed, pointer) = tokio::join!(self.0.list(), self.pointer());
        let numbers = listed?.numbers;

        // Damage at the pointer is an error only if no later commit is found.
        let mut last = Ok(None);
        let mut published_number = 0;
        match pointer {
            Ok(None) => {}
            Ok(Some(pointer)) => match self.release(&pointer.sha256).await {
                Ok(release)
                    if release.number == pointer.number && release.dataset == pointer.dataset =>
                {
                    published_number = release.number;
                    last = Ok(Some((release, None)));
                }
                Ok(_) => last = Err(damaged(&self.pointer_key(), &"it contradicts its manifest")),
                Err(fault) if fault.kind == FaultKind::Corrupt => {
                    // The search below then includes this number, whose `N.json` can be intact.
                    published_number = pointer.number.saturating_sub(1);
                    last = Err(self.lost_commit(pointer.number));
                }
                Err(fault) => return Err(fault),
            },
            Err(fault) if fault.kind == FaultKind::Corrupt => last = Err(fault),
            Err(fault) => return Err(fault),
        }

        // A file of someone else, such as 2025.json, is no commit.
        let first_unpublished = numbers.partition_point(|number| *number <= published_number);
        for &number in numbers[first_unpublished..].iter().rev() {
            if let Some((release, text)) = self.commit_at(number).await? {
                last = Ok(Some((release, Some(text))));
                break;
            }
        }

        let last = last?;
        // A file with the next number is a damaged commit, and would block the next push.
        let next = last.as_ref().map_or(1, |(release, _)| release.number + 1);
        if numbers.contains(&next) {
            return Err(self.lost_commit(next));
        }
        Ok(last)
    }

    fn lost_commit(&self, number: u64) -> Fault {
        let detail = message!(
            "cannot read release {number}: neither {} nor a file that {} names has its manifest; hint: restore them, or move both out of the store and repair the dataset with verify, which goes back to the release before and to what that has withheld",
            self.0.key(number),
            self.pointer_key()
        );
        Fault::new(FaultKind::Corrupt, detail)
    }

    /// Commits a release whose files are stored, and moves the pointer to it.
    pub(crate) async fn commit(&self, mut release: Release) -> Result<Release, Fault> {
        let key = self.0.key(release.number);
        let text = release.encode();
        if !self.0.create(&key, text.clone().into()).await? {
            let detail = message!(
                "cannot write release {}: another push was faster; hint: push again",
                release.number
            );
            return Err(Fault::new(FaultKind::Fenced, detail));
        }
        release.digest = Digest::of(&text).to_string();
        self.publish_commit(&release, text).await.map(|()| release)
    }

    /// Makes a committed release visible to readers: stores its manifest by digest, and moves the
    /// pointer to it.
    async fn publish_commit(&self, release: &Release, text: Vec<u8>) -> Result<(), Fault> {
        let sha256 = self.put(text).await?;
        let pointer = manifest::encode_pointer(&ReleasePointer {
            dataset: release.dataset.clone(),
            number: release.number,
            sha256,
        });

        // A writer that has lost its lease must not move the pointer back.
        let later = self.0.key(release.number + 1);
        if store::exists(&self.0.store, &later).await? {
            return Ok(());
        }
        self.0
            .put_uncached(&self.pointer_key(), pointer.into())
            .await
    }
}
