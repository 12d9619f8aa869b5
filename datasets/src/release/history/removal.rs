//! Deletes the unused files of a dataset. A name is no proof that a file is ours: a release must name it, or its
//! content must have the digest in its name.

use std::collections::BTreeSet;

use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use geoclaim_common::{Fault, FaultKind, store};
use geoclaim_shard::plumbing::{PART_BYTES, TRANSFERS, missing};
use object_store::{ObjectStoreExt as _, path::Path};

use super::lineage::ManifestHeader;
use crate::release::{FileSizes, Release, ReleaseFiles, store::files::RESERVATION};

impl ReleaseFiles {
    /// Returns the files of the folder that are not `kept` and that geoclaim has provably written:
    /// an `obsolete` release names them, or their content has the digest in their name. An empty
    /// `kept` means that no committed release was found, as after a failed first push. The files
    /// that mark the folder as a dataset are then unused too, if no others remain.
    pub(crate) async fn unused(
        &self,
        kept: &BTreeSet<Path>,
        obsolete: &[Release],
    ) -> Result<FileSizes, Fault> {
        let named = self.files_named_by(obsolete, kept).await?;
        let by_digest = self.0.below("files");

        let mut unused = FileSizes::new();
        let mut unproven = FileSizes::new();
        for (key, bytes) in self.sizes().await? {
            if kept.contains(&key) {
                continue;
            }
            let mut is_ours = named.contains(&key);
            if !is_ours && key.prefix_matches(&by_digest) && store::is_own_key(key.as_ref()) {
                // The name begins with a SHA-256, which has 64 hexadecimal digits.
                let digest = key
                    .filename()
                    .and_then(|name| name.get(..64))
                    .unwrap_or_default();
                // The inner error means that the file is gone or has another digest.
                if let Ok(text) = self.probe(&key, digest, PART_BYTES).await? {
                    // A manifest is stored by digest only after its commit. So the dataset has had
                    // a release and has lost its pointer, and nothing may be deleted.
                    if kept.is_empty() && serde_json::from_slice::<ManifestHeader>(&text).is_ok() {
                        return Err(missing(&self.pointer_key()));
                    }
                    is_ours = true;
                }
            }
            if is_ours {
                unused.insert(key, bytes);
            } else {
                unproven.insert(key, bytes);
            }
        }

        let markers = ["announced.json", RESERVATION].map(|name| self.0.below(name));
        // The marker files go too if nothing else would remain in the folder.
        if kept.is_empty() && unproven.keys().all(|key| markers.contains(key)) {
            unused.append(&mut unproven);
        }
        Ok(unused)
    }

    /// Returns the files that some releases name, as far as their lists can be read and are not `kept`.
    async fn files_named_by(
        &self,
        releases: &[Release],
        kept: &BTreeSet<Path>,
    ) -> Result<BTreeSet<Path>, Fault> {
        let mut keys = BTreeSet::new();
        let mut lists = BTreeSet::new();
        for release in releases {
            keys.insert(self.0.key(release.number));
            keys.insert(self.0.by_digest(&release.digest, "json")?);
            for table in &release.tables {
                if let Some(digest) = &table.description {
                    keys.insert(self.0.by_digest(digest, "json")?);
                }
                lists.extend([&table.base.parts, &table.base.index]);
                lists.extend(table.changes.iter().map(|set| &set.parts));
            }
        }

        for list in lists {
            let key = self.0.by_digest(list, "json")?;
            if kept.contains(&key) {
                continue;
            }
            keys.insert(key);
            let parts = match self.parts(list).await {
                // The parts of an unreadable list stay unnamed. Their digests can still prove them.
                Err(fault) if fault.kind == FaultKind::Corrupt => continue,
                parts => parts?,
            };
            for part in parts {
                keys.insert(self.0.key_of(&part)?);
            }
        }
        Ok(keys)
    }

    /// Deletes the [`unused`](Self::unused) files. The `obsolete` manifests go first, from the oldest on, so that a
    /// killed sweep leaves neither a gap nor a release without its parts.
    pub(crate) async fn remove(
        &self,
        mut unused: FileSizes,
        obsolete: &[Release],
    ) -> Result<(), Fault> {
        let delete =
            |key: Path| async move { store::found(self.0.store.delete(&key).await).map(drop) };
        for release in obsolete.iter().rev() {
            for key in [
                self.0.key(release.number),
                self.0.by_digest(&release.digest, "json")?,
            ] {
                if unused.remove(&key).is_some() {
                    delete(key).await?;
                }
            }
        }

        // The reservation goes last. Without it, the next sweep would not know the folder.
        let reservation = unused.remove_entry(&self.0.below(RESERVATION));
        stream::iter(unused.into_keys())
            .map(Ok)
            .try_for_each_concurrent(TRANSFERS, delete)
            .await?;
        match reservation {
            Some((key, _)) => delete(key).await,
            None => Ok(()),
        }
    }
}
