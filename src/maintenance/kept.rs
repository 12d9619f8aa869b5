//! The snapshots of a topic that stay, and the removal of all others.

use std::{collections::HashSet, time::Duration};

use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use geoclaim_common::{
    ClaimCheck, Digest, Envelope, Fault, FaultKind, Setting, Timestamp, envelope::Content, store,
    task,
};
use geoclaim_shard::{
    Connection,
    plumbing::{LogSpan, Manifest, PartFile, Snapshots, Worker, refilling, span, transfers_for},
};
use object_store::{ObjectMeta, ObjectStore as _, ObjectStoreExt as _, path::Path};
use tokio::sync::mpsc;

use crate::StateProgress;

/// Time for which a job can still use a replaced snapshot, or write the parts of a new one.
pub(super) const DAY: Duration = Duration::from_secs(86_400);

/// Which snapshots stay.
#[derive(Clone, Copy, Debug)]
pub(super) enum KeepRule {
    /// The newest two. If the newest is damaged, the other one replaces it.
    #[cfg(feature = "gpkg")]
    NewestTwo,
    /// The newest two, and those that were replaced less than a day before this time of the store.
    #[cfg(feature = "kafka")]
    Recent(Timestamp),
    /// The recent ones, and all from this number on.
    #[cfg(feature = "kafka")]
    RecentAndFrom(Timestamp, u64),
    /// The newest two, and all from this number on.
    From(u64),
}

/// Manifests of the snapshots that stay.
#[derive(Clone, Debug)]
pub(super) struct KeptSnapshots {
    snapshots: Snapshots,
    /// The oldest first. Never empty.
    pub(super) manifests: Vec<Manifest>,
    /// Numbers of the snapshots that do not stay.
    pub(super) obsolete: Vec<u64>,
    /// Folders of parts that belong to no kept snapshot, with their numbers.
    orphan_folders: Vec<(u64, Path)>,
}

impl KeptSnapshots {
    /// Reads the manifests of the snapshots that stay under `rule`, and finds the obsolete ones and the
    /// folders that none uses. Returns `None` for a topic without snapshots.
    pub(super) async fn find(snapshots: &Snapshots, rule: KeepRule) -> Result<Option<Self>, Fault> {
        let list = snapshots.list().await?;
        let mut obsolete = list.numbers;
        let mut orphan_folders = list.folders;
        if obsolete.is_empty() {
            // Files without any manifest are damage, and not a topic without snapshots.
            let mut files = snapshots.own_files(&snapshots.folder);
            if files.try_next().await?.is_none() {
                return Ok(None);
            }
            let detail = message!(
                "cannot read the snapshots in {}: there is no manifest; hint: restore it, or write a new snapshot",
                snapshots.folder
            );
            return Err(Fault::new(FaultKind::Corrupt, detail));
        }

        let mut manifests: Vec<Manifest> = Vec::new();
        while let Some(&number) = obsolete.last() {
            // The newest two always stay. The rule decides about each older one.
            if let [_, .., next] = &manifests[..]
                && !rule.keeps_before(snapshots, next).await?
            {
                break;
            }
            let manifest = snapshots.manifest(number).await;
            let is_replaced = !manifests.is_empty();
            manifests.push(
                manifest
                    .map_err(|fault| add_deletion_hint(fault, snapshots, number, is_replaced))?,
            );
            obsolete.pop();
        }
        manifests.reverse();

        // The key of a part begins with the name of its folder.
        let used: HashSet<_> = manifests
            .iter()
            .flat_map(|manifest| manifest.parts.iter().chain(&manifest.index))
            .map(|part| part.key.split('/').next())
            .collect();
        orphan_folders.retain(|(_, folder)| !used.contains(&folder.filename()));
        // A writer that has found no manifest starts anew, and lacks what these parts have.
        if manifests.last().is_some_and(|newest| !newest.complete)
            && let Some((_, folder)) = orphan_folders
                .iter()
                .find(|(number, _)| !obsolete.contains(number))
        {
            let detail = message!(
                "cannot read the parts in {folder}: they have no manifest, and the newest snapshot is incomplete; hint: restore the manifest, or delete them"
            );
            return Err(Fault::new(FaultKind::Corrupt, detail));
        }

        Ok(Some(Self {
            snapshots: snapshots.clone(),
            manifests,
            obsolete,
            orphan_folders,
        }))
    }

    pub(super) fn newest(&self) -> &Manifest {
        &self.manifests[self.manifests.len() - 1]
    }

    /// Verifies all parts, and passes each feature with a stored body to `visit`. The newest snapshot
    /// comes first.
    pub(super) async fn read<F: Future<Output = Result<(), Fault>>>(
        &self,
        progress: &StateProgress,
        mut visit: impl FnMut(SnapshotClaim) -> F,
    ) -> Result<(), Fault> {
        for manifest in self.manifests.iter().rev() {
            let (sender, mut claims) = mpsc::channel(256);
            let snapshots = self.snapshots.clone();
            let worker_manifest = manifest.clone();
            let send = Worker::run(progress, move |worker| {
                worker.begin("features of a snapshot read");
                snapshots.envelopes(&worker_manifest, worker, |value| {
                    worker.count()?;
                    if let Some(claim) = SnapshotClaim::of(value)? {
                        // The receiver is gone only after an error of its own.
                        let _ = sender.blocking_send(claim);
                    }
                    Ok(())
                })
            });
            let receive = async {
                while let Some(claim) = claims.recv().await {
                    visit(claim).await?;
                }
                Ok(())
            };

            let is_replaced = manifest.number != self.newest().number;
            tokio::try_join!(send, receive, self.verify_index(manifest)).map_err(|fault| {
                add_deletion_hint(fault, &self.snapshots, manifest.number, is_replaced)
            })?;
        }
        Ok(())
    }

    async fn verify_index(&self, manifest: &Manifest) -> Result<(), Fault> {
        let transfers = transfers_for(manifest.index.iter().map(|part| part.bytes));
        stream::iter(0..manifest.index.len())
            .map(Ok)
            .try_for_each_concurrent(transfers, |index| {
                self.verify_index_part(&manifest.index[index])
            })
            .await
    }

    async fn verify_index_part(&self, part: &PartFile) -> Result<(), Fault> {
        let key = self.snapshots.below(&part.key);
        let why = match store::read(&self.snapshots.store, &key, part.bytes).await {
            Ok(Some(file)) if Digest::of(&file).to_string() == part.sha256 => return Ok(()),
            Ok(None) => "it is missing",
            Err(fault) if fault.kind != FaultKind::TooLarge => return Err(fault),
            _ => "its digest is wrong",
        };
        let detail = message!(
            "cannot read {key} of a snapshot: {why}; hint: restore the file, or write a new snapshot"
        );
        Err(Fault::new(FaultKind::Corrupt, detail))
    }

    /// Checks that the log has all records after the newest snapshot.
    ///
    /// Call it after the log was read. Then a snapshot that is written meanwhile refers only to
    /// bodies that the caller has seen. Returns what the log has now.
    pub(super) async fn check_log(&self, connection: &Connection) -> Result<LogSpan, Fault> {
        let newest = self.newest();
        let topic = connection.topic_name();
        let span = span(connection).await?;
        let mut partitions = span.offsets.iter();
        let why = if !newest.is_of(connection, &span).await? {
            "it was recreated or has lost its end"
        } else if partitions.any(|(id, range)| range.start > newest.offset(*id)) {
            "it has deleted records that no snapshot has"
        } else {
            return Ok(span);
        };
        Err(Fault::configuration(message!(
            "cannot continue {} with topic {topic}: {why}; hint: resend the whole dataset and delete missing features; hint: {}",
            self.snapshots.key(newest.number), refilling()
        )).about(Setting::Resend))
    }

    /// Returns the oldest kept snapshot, up to whose offsets the log can be trimmed; `None` if trimming is
    /// not safe.
    pub(super) fn trimmed_by(&self, span: &LogSpan) -> Option<&Manifest> {
        let is_safe = span.is_kept_forever
            && self.manifests.iter().all(|manifest| {
                // An older snapshot is ahead of the newest if the log was restored between them.
                let is_ahead = manifest
                    .offsets
                    .iter()
                    .any(|(id, offset)| *offset > self.newest().offset(*id));
                manifest.complete && manifest.fits(span) && !is_ahead
            });
        if is_safe {
            self.manifests.first()
        } else {
            None
        }
    }

    /// Removes the obsolete snapshots, and the parts of writers that have failed. `now` is the time
    /// of the store.
    pub(super) async fn remove_obsolete(
        &self,
        connection: &Connection,
        now: Timestamp,
    ) -> Result<(), Fault> {
        let snapshots = &self.snapshots;
        // Manifests first, so that none is without its parts.
        for number in &self.obsolete {
            store::found(snapshots.store.delete(&snapshots.key(*number)).await)?;
        }

        for (number, folder) in &self.orphan_folders {
            // A writer can still commit the parts of a free number. Parts that are new can belong to a
            // manifest that the listing has missed.
            let is_abandoned = *number < self.manifests[0].number
                || (*number <= self.newest().number && !self.has_recent_files(folder, now).await?);
            if is_abandoned {
                delete_folder(connection, snapshots, folder).await?;
            }
        }
        Ok(())
    }

    /// Removes the obsolete snapshots, and all parts without a manifest up to a number, however new they are. That
    /// number must have had its manifest before the snapshots were listed.
    pub(super) async fn erase_obsolete(
        &mut self,
        connection: &Connection,
        last: u64,
    ) -> Result<(), Fault> {
        self.orphan_folders.retain(|(number, _)| *number <= last);
        self.remove_obsolete(connection, Timestamp::from_millis(i64::MAX))
            .await
    }

    async fn has_recent_files(&self, folder: &Path, now: Timestamp) -> Result<bool, Fault> {
        let files = self.snapshots.store.list(Some(folder));
        Ok(files
            .try_any(|file| std::future::ready(now.since(modified(&file)) < DAY))
            .await?)
    }
}

impl KeepRule {
    pub(super) const ALL: Self = Self::From(0);

    /// Returns whether the snapshot before `next` stays, which is not one of the newest two.
    #[cfg_attr(not(feature = "kafka"), allow(unused_variables))]
    async fn keeps_before(self, snapshots: &Snapshots, next: &Manifest) -> Result<bool, Fault> {
        match self {
            #[cfg(feature = "gpkg")]
            Self::NewestTwo => Ok(false),
            #[cfg(feature = "kafka")]
            Self::RecentAndFrom(_, oldest) if oldest < next.number => Ok(true),
            #[cfg(feature = "kafka")]
            Self::Recent(now) | Self::RecentAndFrom(now, _) => {
                let next = snapshots.store.head(&snapshots.key(next.number)).await?;
                Ok(now.since(modified(&next)) < DAY)
            }
            Self::From(oldest) => Ok(oldest < next.number),
        }
    }
}

/// Feature of a snapshot whose body is in the store.
#[cfg_attr(not(feature = "kafka"), allow(dead_code))]
pub(super) struct SnapshotClaim {
    pub(super) feature_id: String,
    pub(super) claim: ClaimCheck,
    pub(super) envelope: Vec<u8>,
}

impl SnapshotClaim {
    fn of(value: &[u8]) -> Result<Option<Self>, Fault> {
        let envelope = Envelope::decode(value)?;
        Ok(match envelope.content {
            Content::Claim(claim) => Some(Self {
                feature_id: envelope.feature_id,
                claim,
                envelope: value.to_vec(),
            }),
            Content::Inline(_) | Content::Deleted => None,
        })
    }
}

/// Deletes the files of snapshots in a folder of the store, and the folder if it has no others.
pub(super) async fn delete_folder(
    connection: &Connection,
    snapshots: &Snapshots,
    folder: &Path,
) -> Result<(), Fault> {
    snapshots.delete_parts(folder).await?;
    if let Some(directory) = geoclaim_shard::plumbing::directory_of(connection.store_url()) {
        let folder = directory.join(folder.as_ref());
        // What stays takes little space.
        let _ = task::spawn_blocking(move || remove_staging_remains(&directory, &folder)).await;
    }
    Ok(())
}

/// Removes the staging files of snapshots below a folder, and the folders of snapshots that are then empty.
fn remove_staging_remains(root: &std::path::Path, folder: &std::path::Path) -> std::io::Result<()> {
    for entry in std::fs::read_dir(folder)? {
        let entry = entry?;
        let path = entry.path();
        if entry.file_type()?.is_dir()
            // A folder is one of a snapshot if geoclaim could have written this file into it.
            && store::is_own_path(root, &path.join("index-00000.parquet"))
        {
            // A folder with other files cannot be removed, and stays.
            let _ = remove_staging_remains(root, &path);
        } else if store::is_own_path(root, &path) {
            std::fs::remove_file(path)?;
        }
    }
    std::fs::remove_dir(folder)
}

fn modified(file: &ObjectMeta) -> Timestamp {
    Timestamp::from_millis(file.last_modified.timestamp_millis())
}

/// Adds the hint to delete a damaged snapshot, if a newer one has replaced it.
fn add_deletion_hint(fault: Fault, snapshots: &Snapshots, number: u64, is_replaced: bool) -> Fault {
    if fault.kind != FaultKind::Corrupt || !is_replaced {
        return fault;
    }
    let cause = fault.message.statement();
    let key = snapshots.key(number);
    let detail = message!("{cause}; hint: a newer snapshot has replaced it, so delete {key}");
    Fault::new(fault.kind, detail)
}
