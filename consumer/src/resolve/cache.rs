//! Cache of fetched bodies in a local directory.
//!
//! Consumers on one machine can share the directory, and a later run needs no download. The cache
//! has the uncompressed bodies under their digests, and each read verifies them.

use std::{
    fs::{self, File},
    io,
    path::{Path, PathBuf},
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::{Duration, UNIX_EPOCH},
};

use geoclaim_common::{
    Body, ClaimCheck, Clock as _, Fault, FaultKind, Spool,
    clock::SystemClock,
    fetch::{BodyDestination, fetch},
    store::{Store, is_own_path},
    task, telemetry,
};
use object_store::{ObjectStoreExt as _, local::LocalFileSystem};

/// Folder in the directory of the user. It has the layout of a store.
const FOLDER: &str = "geoclaim-bodies";

/// Part of the maximum size to which the cache shrinks when it is full.
const SHRUNK_SHARE: f64 = 0.9;

/// Part of the maximum size that a process adds before it measures the cache again. Other processes
/// can also have added bodies.
const UNMEASURED_SHARE: f64 = 1.0 / 16.0;

/// Time for which a replaced body counts as unused: ten years.
const REPLACED_AGE: Duration = Duration::from_secs(10 * 365 * 86_400);

/// Cache of bodies in a local directory, with a maximum size.
///
/// When it is full, it deletes the bases of applied patches, and then the bodies that were not used
/// for the longest time. Each process can exceed the maximum size by a sixteenth.
#[derive(Clone, Debug)]
pub struct BodyCache {
    folder: PathBuf,
    files: Arc<LocalFileSystem>,
    /// The same folder, for [`fetch`].
    store: Store,
    max_bytes: u64,
    /// Number of bytes that were added since the cache was measured.
    unmeasured: Arc<AtomicU64>,
}

impl BodyCache {
    /// Opens the cache in a directory, which is created if it is missing. `max_bytes` is the
    /// maximum size of all bodies, in bytes.
    ///
    /// # Errors
    /// [`FaultKind::Configuration`] if the directory cannot be used.
    pub fn open(directory: &Path, max_bytes: u64) -> Result<Self, Fault> {
        let folder = directory.join(FOLDER);
        let cache_fault = |error: &(dyn std::error::Error + 'static)| {
            let directory = directory.display();
            Fault::configuration(message!("cannot use {directory} as a cache: {error}"))
                .caused_by(error)
        };
        fs::create_dir_all(&folder).map_err(|error| cache_fault(&error))?;
        let files =
            LocalFileSystem::new_with_prefix(&folder).map_err(|error| cache_fault(&error))?;
        let files = Arc::new(files);

        let spool = Spool {
            directory: folder.clone(),
            ..Spool::default()
        };
        spool.check()?;
        Ok(Self {
            folder,
            store: files.clone(),
            files,
            max_bytes,
            // The first body measures the cache.
            unmeasured: Arc::new(AtomicU64::new(max_bytes)),
        })
    }

    /// Returns whether the cache has a body.
    pub(super) async fn has(&self, claim: ClaimCheck) -> bool {
        self.files.head(&uncompressed(claim).key()).await.is_ok()
    }

    /// Returns a verified body, or `None` if the cache does not have it. Deletes a damaged one.
    pub(super) async fn get(
        &self,
        claim: ClaimCheck,
        destination: BodyDestination<'_>,
    ) -> Option<Body> {
        let claim = uncompressed(claim);
        let fault = match fetch(&self.store, claim, destination).await {
            Ok(body) => {
                self.set_last_use(claim, Duration::ZERO).await;
                return body;
            }
            Err(fault) => fault,
        };

        match fault.kind {
            FaultKind::Missing => return None,
            FaultKind::Corrupt => {
                let _ = self.files.delete(&claim.key()).await;
            }
            // The length in the envelope can also be wrong.
            FaultKind::Truncated | FaultKind::Lengthened => self.delete_damaged(claim).await,
            _ => {}
        }
        telemetry::minor_failure("read a body from the cache", &fault);
        None
    }

    /// Deletes a body unless its own bytes have the right digest.
    async fn delete_damaged(&self, claim: ClaimCheck) {
        let Ok(file) = self.files.head(&claim.key()).await else {
            return;
        };
        let file_claim = ClaimCheck::new(claim.digest, file.size);
        if fetch(&self.store, file_claim, BodyDestination::Nothing)
            .await
            .is_err()
        {
            let _ = self.files.delete(&claim.key()).await;
        }
    }

    /// Adds a body. A failure is only logged, because the cache is optional.
    pub(super) async fn put(&self, body: &Body) {
        let claim = uncompressed(body.claim());
        if claim.length > self.max_bytes {
            return;
        }
        let payload = body.bytes().clone().into();
        if let Err(error) = self.files.put(&claim.key(), payload).await {
            telemetry::minor_failure("add a body to the cache", &error);
        }
        self.limit(claim.length).await;
    }

    /// Makes a body one of the first to be deleted, because a later one has replaced it. Otherwise the
    /// old versions of a feature that changes often would displace the bases of all others.
    pub(super) async fn mark_replaced(&self, claim: ClaimCheck) {
        self.set_last_use(uncompressed(claim), REPLACED_AGE).await;
    }

    /// Records that a body was last used `age` ago.
    async fn set_last_use(&self, claim: ClaimCheck, age: Duration) {
        let Ok(path) = self.files.path_to_filesystem(&claim.key()) else {
            return;
        };
        let since_epoch = SystemClock.now().as_millis().unsigned_abs();
        let time = UNIX_EPOCH + Duration::from_millis(since_epoch).saturating_sub(age);
        if let Ok(Err(error)) =
            task::spawn_blocking(move || File::open(path)?.set_modified(time)).await
        {
            telemetry::minor_failure("mark a body of the cache as used", &error);
        }
    }

    /// Deletes old bodies if the cache is too large after `added` bytes.
    async fn limit(&self, added: u64) {
        let unmeasured = self.unmeasured.fetch_add(added, Ordering::Relaxed) + added;
        if (unmeasured as f64) < self.max_bytes as f64 * UNMEASURED_SHARE {
            return;
        }

        self.unmeasured.store(0, Ordering::Relaxed);
        let folder = self.folder.clone();
        let max_bytes = self.max_bytes;
        if let Ok(Err(error)) = task::spawn_blocking(move || shrink(&folder, max_bytes)).await {
            telemetry::minor_failure("delete old bodies from the cache", &error);
        }
    }
}

/// Returns the claim check of the uncompressed body.
fn uncompressed(claim: ClaimCheck) -> ClaimCheck {
    ClaimCheck::new(claim.digest, claim.length)
}

/// Deletes the oldest files if all files together are larger than `max_bytes`. Files of an
/// interrupted write also count.
fn shrink(root: &Path, max_bytes: u64) -> io::Result<()> {
    let mut files = Vec::new();
    let mut folders = vec![root.to_owned()];
    while let Some(folder) = folders.pop() {
        for entry in fs::read_dir(folder)? {
            let entry = entry?;
            match entry.metadata() {
                Ok(file) if file.is_dir() => folders.push(entry.path()),
                Ok(_) if !is_own_path(root, &entry.path()) => {}
                Ok(file) => files.push((file.modified()?, file.len(), entry.path())),
                // Another process has deleted it.
                Err(_) => {}
            }
        }
    }

    let mut size: u64 = files.iter().map(|(_, length, _)| length).sum();
    if size <= max_bytes {
        return Ok(());
    }

    files.sort_unstable();
    for (_, length, path) in files {
        if size as f64 <= max_bytes as f64 * SHRUNK_SHARE {
            break;
        }
        let _ = fs::remove_file(path);
        size -= length;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    fn body(number: u8) -> Body {
        Body::new(vec![number; 100].into())
    }

    #[tokio::test]
    async fn a_full_cache_deletes_the_bodies_that_were_not_used_for_the_longest_time() {
        let folder = tempfile::tempdir().unwrap();
        let other = folder.path().join("new/geoclaim-bodies/other.txt");
        let cache = BodyCache::open(&folder.path().join("new"), 350).unwrap();
        std::fs::write(&other, [0; 1000]).unwrap();
        for number in 0..3 {
            cache.put(&body(number)).await;
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        let found = cache.get(body(0).claim(), BodyDestination::Memory).await;
        assert_eq!(found, Some(body(0)));
        cache.put(&body(3)).await;
        let mut kept = Vec::new();
        for number in 0..4 {
            kept.push(cache.has(body(number).claim()).await);
        }
        assert_eq!(kept, [true, false, true, true]);
        assert!(other.exists(), "the file is not of the cache");
        cache.put(&Body::new(vec![0; 351].into())).await;
        assert!(
            cache.has(body(0).claim()).await,
            "the large body is not added"
        );
    }

    #[tokio::test]
    async fn a_damaged_body_is_deleted() {
        let folder = tempfile::tempdir().unwrap();
        let cache = BodyCache::open(folder.path(), 1000).unwrap();
        cache.put(&body(1)).await;
        let claim = body(1).claim();
        let path = cache.files.path_to_filesystem(&claim.key()).unwrap();
        std::fs::write(path, [2; 100]).unwrap();
        assert_eq!(cache.get(claim, BodyDestination::Memory).await, None);
        assert!(!cache.has(claim).await);
    }

    #[tokio::test]
    async fn a_wrong_length_in_an_envelope_deletes_no_body() {
        let folder = tempfile::tempdir().unwrap();
        let cache = BodyCache::open(folder.path(), 1000).unwrap();
        cache.put(&body(1)).await;
        let wrong = ClaimCheck::new(body(1).claim().digest, 99);
        assert_eq!(cache.get(wrong, BodyDestination::Memory).await, None);
        assert!(cache.has(body(1).claim()).await);
    }
}
