//! Files of the snapshots of one topic.

use bytes::Bytes;
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use geoclaim_common::{
    Digest, Fault, FaultKind, Setting, ToMessage,
    fault::{RetrySettings, pause},
    retention::bar_old_sweeps,
    store::{self, Store, layout::STATE},
};
use object_store::{
    Attribute, Attributes, Error, ObjectStore as _, ObjectStoreExt as _, PutMode, path::Path,
};

use super::{Manifest, fetched::FetchedFiles, manifest::PartFile, transfers::TRANSFERS};

/// Maximum size of a manifest, in bytes.
pub const MANIFEST_BYTES: u64 = 64 << 20;

/// Maximum size of a part, in bytes.
pub const PART_BYTES: u64 = 600 << 20;

/// Number of attempts to create a manifest while the store reports a conflict.
const CONFLICTS: u32 = 6;

/// Folder with the snapshots of a topic: `N.json` is a manifest, and `N-RANDOM/` has its parts.
///
/// A damaged or missing file is a [`FaultKind::Corrupt`].
#[derive(Clone, Debug)]
pub struct Snapshots {
    /// The store that has the folder.
    pub store: Store,
    /// Key of the folder.
    pub folder: Path,
    /// Files that need no further download.
    pub fetched: FetchedFiles,
}

/// Content of the folder.
#[derive(Clone, Debug, Default)]
pub struct SnapshotList {
    /// Numbers of the manifests, in rising order.
    pub numbers: Vec<u64>,
    /// Folders of parts, with the number that they were written for.
    pub folders: Vec<(u64, Path)>,
    /// The [record of a router](Snapshots::route_key), if it has one.
    #[cfg(feature = "kafka")]
    pub(crate) route: Option<object_store::ObjectMeta>,
}

impl Snapshots {
    /// Returns the snapshots of a Kafka topic, or of the local topic with this id. Several
    /// directories with the same names of topics can share a store.
    pub fn of(store: &Store, topic: &str, local_id: Option<&str>) -> Self {
        let name = local_id.map_or_else(|| topic.to_owned(), |id| format!("{topic}.{id}"));
        Self {
            store: Store::clone(store),
            folder: Path::from_iter([STATE, &name]),
            fetched: FetchedFiles::default(),
        }
    }

    /// Lists the folder, without the files in its subfolders.
    pub async fn list(&self) -> Result<SnapshotList, Fault> {
        let listing = self.store.list_with_delimiter(Some(&self.folder)).await?;
        let number = |path: &Path, end| path.filename()?.split_once(end)?.0.parse::<u64>().ok();

        let mut numbers: Vec<u64> = listing
            .objects
            .iter()
            .map(|file| &file.location)
            .filter(|path| store::is_own_key(path.as_ref()))
            .filter_map(|path| number(path, '.'))
            .collect();
        numbers.sort_unstable();

        // `is_own_key` knows only the keys of files, so a folder is tested with the name of a part.
        let folders = listing
            .common_prefixes
            .into_iter()
            .filter(|path| store::is_own_key(&format!("{path}/index-00000.parquet")))
            .filter_map(|path| Some((number(&path, '-')?, path)));
        Ok(SnapshotList {
            numbers,
            folders: folders.collect(),
            #[cfg(feature = "kafka")]
            route: listing
                .objects
                .iter()
                .find(|file| file.location == self.route_key())
                .cloned(),
        })
    }

    /// Returns the key of the file in which a router describes the topic.
    #[cfg(feature = "kafka")]
    pub(crate) fn route_key(&self) -> Path {
        self.below("route.json")
    }

    /// Returns the key of a manifest.
    pub fn key(&self, number: u64) -> Path {
        self.below(&format!("{number}.json"))
    }

    /// Returns the key of a file in the folder.
    pub fn below(&self, key: &str) -> Path {
        self.folder.parts().chain(Path::from(key).parts()).collect()
    }

    /// Returns the key of a file that is named by its digest. No other text can become part of it.
    pub fn by_digest(&self, digest: &str, extension: &str) -> Result<Path, Fault> {
        let digest: Digest = digest
            .parse::<Digest>()
            .map_err(|why| damaged(&self.folder, &why.to_string()))?;
        Ok(self.below(&format!("files/{digest}.{extension}")))
    }

    /// Returns the key of a part.
    pub fn key_of(&self, part: &PartFile) -> Result<Path, Fault> {
        match &*part.key {
            "" => self.by_digest(&part.sha256, "parquet"),
            key => Ok(self.below(key)),
        }
    }

    /// Reads and verifies a manifest.
    pub async fn manifest(&self, number: u64) -> Result<Manifest, Fault> {
        let key = self.key(number);
        let text = self.read_whole(&key, MANIFEST_BYTES, |_| true).await?;
        Manifest::decode(key.as_ref(), &text, |why| damaged(&key, &why.to_string()))
    }

    /// Returns `None` for a manifest that is damaged or missing.
    pub async fn intact_manifest(&self, number: u64) -> Result<Option<Manifest>, Fault> {
        match self.manifest(number).await {
            Err(fault) if fault.kind == FaultKind::Corrupt => Ok(None),
            manifest => manifest.map(Some),
        }
    }

    /// Writes a manifest. Returns `false` if its number is taken.
    pub(crate) async fn commit(&self, manifest: &Manifest) -> Result<bool, Fault> {
        bar_old_sweeps(&self.store).await?;
        let key = self.key(manifest.number);
        let text = manifest
            .encode()
            .map_err(|error| Fault::unavailable(message!("cannot write {key}: {error}")))?;
        self.create(&key, text.into()).await
    }

    /// Writes a page or a JSON file that changes. A content delivery network would keep one without a header for up to a day.
    pub async fn put_uncached(&self, key: &Path, text: Bytes) -> Result<(), Fault> {
        let kind = match key.extension() {
            Some("html") => "text/html; charset=utf-8",
            _ => "application/json",
        };
        let headers = Attributes::from_iter([
            (Attribute::CacheControl, "no-cache"),
            (Attribute::ContentType, kind),
        ]);

        match self
            .store
            .put_opts(key, text.clone().into(), headers.into())
            .await
        {
            // A directory has no headers.
            Err(Error::NotImplemented { .. } | Error::NotSupported { .. }) => {
                self.put(key, text).await
            }
            written => Ok(written.map(drop)?),
        }
    }

    /// Writes a manifest on the condition that its key is free. Returns `false` if another one has it.
    pub async fn create(&self, key: &Path, text: Bytes) -> Result<bool, Fault> {
        for failures in 1..=CONFLICTS {
            let create = PutMode::Create.into();
            match self.store.put_opts(key, text.clone().into(), create).await {
                Err(Error::AlreadyExists { .. } | Error::Precondition { .. }) => {}
                created => return Ok(created.map(|_| true)?),
            }
            match store::read(&self.store, key, MANIFEST_BYTES).await? {
                // A repeated request finds the manifest of its first attempt.
                Some(stored_text) => return Ok(stored_text == text),
                // S3 refuses a request while another one for the key is under way.
                None => tokio::time::sleep(pause(failures, &RetrySettings::default())).await,
            }
        }
        Err(Fault::unavailable(message!(
            "cannot write {key}: the store keeps reporting a conflict with another request; hint: try again"
        )))
    }

    /// Writes a file, or replaces it.
    pub async fn put(&self, key: &Path, file: Bytes) -> Result<(), Fault> {
        self.store.put(key, file.into()).await?;
        Ok(())
    }

    /// Lists a folder, without the files of others.
    pub fn own_files(
        &self,
        folder: &Path,
    ) -> stream::BoxStream<'static, object_store::Result<object_store::ObjectMeta>> {
        self.store
            .list(Some(folder))
            .try_filter(|file| std::future::ready(store::is_own_key(file.location.as_ref())))
            .boxed()
    }

    /// Deletes the files of snapshots in a folder.
    pub async fn delete_parts(&self, folder: &Path) -> Result<(), Fault> {
        let files = self.own_files(folder).map_err(Fault::from);
        let delete = async |file: object_store::ObjectMeta| {
            store::found(self.store.delete(&file.location).await).map(drop)
        };
        files.try_for_each_concurrent(TRANSFERS, delete).await
    }

    pub(super) async fn read_whole(
        &self,
        key: &Path,
        max_bytes: u64,
        is_whole: impl Fn(&[u8]) -> bool,
    ) -> Result<Bytes, Fault> {
        match store::read_whole(&self.store, key, max_bytes, is_whole).await {
            Ok(Some(bytes)) => Ok(bytes),
            Ok(None) => Err(missing(key)),
            Err(fault) if fault.kind == FaultKind::TooLarge => Err(damaged(key, &"it is too long")),
            Err(fault) => Err(fault),
        }
    }
}

/// Returns the error for a file that should exist.
pub fn missing(key: &Path) -> Fault {
    if key.as_ref().starts_with(STATE) {
        return damaged(key, &"it is missing");
    }
    let detail = message!(
        "cannot read {key}: it is missing; hint: if a web server has the file, give it MIME types for .json, .parquet and .zst, as IIS needs them; otherwise restore the file, or let the publisher push all features again"
    );
    Fault::new(FaultKind::Corrupt, detail)
        .about(Setting::Resend)
        .of_missing_file()
}

/// Returns the error for a file whose content is wrong.
pub fn damaged(key: &Path, why: &dyn ToMessage) -> Fault {
    let detail = if key.as_ref().starts_with(STATE) {
        message!(
            "cannot read {key} of a snapshot: {why}; hint: restore the file, or resend the whole source and delete missing features; hint: delete a regional topic instead, so that its router refills it"
        )
    } else {
        message!(
            "cannot read {key}: {why}; hint: check that the server gives the file and no login page, restore the file, or let the publisher push all features again"
        )
    };
    Fault::new(FaultKind::Corrupt, detail).about(Setting::Resend)
}
