//! Janitor: removes leftovers of interrupted writes, start-up checks and ended leases.
//!
//! Leftovers are not bodies, and nothing refers to them:
//!
//! - A local store keeps the staging file `NAME#N` of a write that was killed.
//! - A bucket keeps the parts of an upload that was never completed.
//! - A killed start-up check or clock request leaves one small object.
//! - Each claim of a lease leaves up to three small objects.

use std::{path::PathBuf, time::Duration};

use futures_util::TryStreamExt as _;
use geoclaim_common::{
    Clock as _, Fault, FaultKind, Timestamp,
    clock::SystemClock,
    store::{
        Bucket, Store, StoreClock, Upload, fault_of, is_own_key,
        layout::{CLOCKS, LEASES, SELF_TESTS, folders},
        own_staging_files,
    },
};
use object_store::{Error, ObjectMeta, ObjectStore as _, ObjectStoreExt as _, path::Path};
use serde::Serialize;

/// Maximum lead of the clock of this machine, in milliseconds. Beyond it, a bucket refuses requests.
const MAX_SKEW_MILLIS: i64 = 15 * 60 * 1_000;

/// A search for leftovers in one store.
#[derive(Debug)]
pub struct Janitor {
    /// The store to search.
    pub store: Store,
    /// The bucket or directory of the store.
    pub bucket: Bucket,
    /// Minimum age of a leftover. Younger objects may still be in use.
    pub older_than: Duration,
    /// Minimum age of lease objects; `None` keeps all of them. Must exceed the retention boundary:
    /// until then, a job can be requested again.
    pub leases_older_than: Option<Duration>,
    /// Whether leftovers are deleted. If not, they are only counted.
    pub delete: bool,
}

/// A leftover in a store.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Leftover {
    /// A staging file of a local store, with its size in bytes.
    Staging(PathBuf, u64),
    /// An upload that was never completed.
    Upload(Upload),
    /// An object of a start-up check or a clock request, with its size in bytes.
    Check(Path, u64),
    /// An object of a lease, with its size in bytes.
    Lease(Path, u64),
}

/// Numbers of leftovers that were found and deleted.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct JanitorReport {
    /// Staging files of a local store.
    pub staging_files: u64,
    /// Uploads that were never completed.
    pub uploads: u64,
    /// Objects of start-up checks and clock requests.
    pub checks: u64,
    /// Objects of leases.
    pub leases: u64,
    /// Size of the leftovers in bytes, without uploads: a bucket does not report their size.
    pub bytes: u64,
    /// Number of deleted leftovers.
    pub deleted: u64,
}

impl Janitor {
    /// Finds leftovers, passes each to `on_leftover`, and deletes them if `delete` is set.
    ///
    /// # Errors
    /// Returns an error if the store does not answer or refuses access. Earlier deletions remain.
    pub async fn run(&self, on_leftover: impl Fn(&Leftover)) -> Result<JanitorReport, Fault> {
        let now = match StoreClock::new(self.store.clone()).ask().await {
            // Only an account that may write can ask for the time.
            Err(fault) if fault.kind == FaultKind::Configuration => {
                Timestamp::from_millis(SystemClock.now().as_millis() - MAX_SKEW_MILLIS)
            }
            answer => answer?,
        };

        let mut report = JanitorReport::default();
        for leftover in self.leftovers(now).await? {
            on_leftover(&leftover);
            report.count(&leftover);
            if self.delete {
                self.remove(&leftover).await?;
                report.deleted += 1;
            }
        }
        Ok(report)
    }

    /// Lists what is old enough to remove: staging files, unfinished uploads, the objects of
    /// self-tests and clock checks, and leases if that is requested.
    async fn leftovers(&self, now: Timestamp) -> Result<Vec<Leftover>, Fault> {
        let is_old = |modified: Timestamp| now.since(modified) > self.older_than;
        let mut leftovers = Vec::new();

        // The directory can have files of other programs, too.
        if let Some(root) = self.bucket.directory() {
            for folder in folders() {
                let files = own_staging_files(root, folder, &is_old).map_err(|error| {
                    let folder = root.join(folder);
                    let folder = folder.display();
                    Fault::configuration(message!(
                        "cannot read {folder}: {error}; hint: make it readable"
                    ))
                })?;
                leftovers.extend(
                    files
                        .into_iter()
                        .map(|(path, bytes)| Leftover::Staging(path, bytes)),
                );
            }
        }

        // Skip uploads without a start time: they may be new.
        let uploads = self
            .bucket
            .uploads()
            .await?
            .into_iter()
            .filter(|upload| upload.begun.is_some_and(is_old));
        leftovers.extend(uploads.map(Leftover::Upload));

        for folder in [SELF_TESTS, CLOCKS] {
            for object in self.objects(folder).await? {
                if is_old(modified(&object)) {
                    leftovers.push(Leftover::Check(object.location, object.size));
                }
            }
        }

        if let Some(older_than) = self.leases_older_than {
            for object in self.objects(LEASES).await? {
                if now.since(modified(&object)) > older_than {
                    leftovers.push(Leftover::Lease(object.location, object.size));
                }
            }
        }
        Ok(leftovers)
    }

    async fn objects(&self, folder: &str) -> Result<Vec<ObjectMeta>, Fault> {
        self.store
            .list(Some(&Path::from(folder)))
            .try_filter(|object| std::future::ready(is_own_key(object.location.as_ref())))
            .try_collect()
            .await
            .map_err(Fault::from)
    }

    async fn remove(&self, leftover: &Leftover) -> Result<(), Fault> {
        match leftover {
            Leftover::Staging(path, _) => match std::fs::remove_file(path) {
                Err(error) if error.kind() != std::io::ErrorKind::NotFound => Err(
                    Fault::configuration(message!("cannot delete {}: {error}", path.display()))
                        .caused_by(&error),
                ),
                _ => Ok(()),
            },
            Leftover::Upload(upload) => self.bucket.abort(upload).await,
            Leftover::Check(path, _) | Leftover::Lease(path, _) => {
                match self.store.delete(path).await {
                    Ok(()) | Err(Error::NotFound { .. }) => Ok(()),
                    Err(error) => Err(fault_of(&error)),
                }
            }
        }
    }
}

impl JanitorReport {
    fn count(&mut self, leftover: &Leftover) {
        let (count, bytes) = match leftover {
            Leftover::Staging(_, bytes) => (&mut self.staging_files, *bytes),
            Leftover::Upload(_) => (&mut self.uploads, 0),
            Leftover::Check(_, bytes) => (&mut self.checks, *bytes),
            Leftover::Lease(_, bytes) => (&mut self.leases, *bytes),
        };
        *count += 1;
        self.bytes += bytes;
    }
}

fn modified(object: &ObjectMeta) -> Timestamp {
    Timestamp::from_millis(object.last_modified.timestamp_millis())
}
