//! Lets only one publisher of a whole dataset run at a time, so that their releases do not mix.

use std::{sync::Arc, time::Duration};

use geoclaim_common::{
    Digest, Fault, FaultKind,
    lease::{Lease, LeaseResult, Leases as _, StoreLeases, while_renewed},
    lock::FileLock,
    store::{Store, layout::RELEASES},
};

use crate::{Connection, Notice, connection::directory_of, notice::NoticeList};

/// Time for which a killed publisher delays the next one on Kafka.
const LEASE: Duration = Duration::from_secs(20);

/// Pause between two attempts to get the lease.
const PAUSE: Duration = Duration::from_millis(250);

/// The right to publish the whole dataset of a topic.
pub enum PublishLease {
    /// The job needs none, or may not write leases.
    Free,
    /// A lock of a file in a local directory.
    Lock(FileLock),
    /// A lease in the store.
    Lease(Arc<StoreLeases>, Lease),
}

impl PublishLease {
    /// Waits for the lease.
    pub async fn take(
        connection: &Connection,
        store: &Store,
        notices: &NoticeList,
    ) -> Result<Self, Fault> {
        Self::wait(|| Self::try_to_take(connection, store), notices).await
    }

    /// Waits for the lease to push or sweep a dataset; without a name, to delete the bodies of datasets.
    /// It depends only on the store, so jobs with and without a topic exclude each other.
    pub async fn of_dataset(
        url: &str,
        store: &Store,
        name: Option<&str>,
        notices: &NoticeList,
    ) -> Result<Self, Fault> {
        if let Some(directory) = directory_of(url) {
            let file = directory
                .join(RELEASES)
                .join(format!(".{}.lock", name.unwrap_or_default()));
            return Self::wait(|| async { Self::try_to_lock(&file) }, notices).await;
        }

        let job = match name {
            Some(name) => format!("geoclaim push {name}"),
            None => "geoclaim sweep of releases".to_owned(),
        };
        Self::wait(|| Self::try_to_lease(store, &job), notices).await
    }

    /// Repeats `attempt` until it gets the lease. Gives one notice if it has to wait.
    async fn wait<F: Future<Output = Result<Option<Self>, Fault>>>(
        attempt: impl Fn() -> F,
        notices: &NoticeList,
    ) -> Result<Self, Fault> {
        let mut notice = Some(Notice::WaitingForPublisher);
        loop {
            if let Some(lease) = attempt().await? {
                return Ok(lease);
            }
            if let Some(notice) = notice.take() {
                notices.give(notice);
            }
            tokio::time::sleep(PAUSE).await;
        }
    }

    /// Tries once to get the lease: a file lock for a local topic, or else one in the store. A publisher
    /// that may not write leases goes on without one.
    pub async fn try_to_take(
        connection: &Connection,
        store: &Store,
    ) -> Result<Option<Self>, Fault> {
        let topic = connection.topic_name();
        #[cfg(feature = "gpkg")]
        if let Some(directory) = connection.place().directory() {
            return Self::try_to_lock(&directory.file(topic)?.with_extension("publishing"));
        }
        match Self::try_to_lease(store, &format!("geoclaim publish {topic}")).await {
            Err(fault) if fault.kind == FaultKind::Configuration => {
                tracing::warn!(
                    "cannot exclude other publishers of the whole source: {}; allow this publisher to use the folders leases/ and clock/ of the store",
                    fault.one_line()
                );
                Ok(Some(Self::Free))
            }
            taken => taken,
        }
    }

    fn try_to_lock(path: &std::path::Path) -> Result<Option<Self>, Fault> {
        let cannot_lock = |error: std::io::Error| {
            Fault::configuration(message!("cannot lock {}: {error}", path.display()))
                .caused_by(&error)
        };
        if let Some(folder) = path.parent() {
            std::fs::create_dir_all(folder).map_err(cannot_lock)?;
        }
        let file = geoclaim_common::platform::open_lock(path).map_err(cannot_lock)?;
        match FileLock::try_new(file) {
            Ok(lock) => Ok(Some(Self::Lock(lock))),
            Err(std::fs::TryLockError::WouldBlock) => Ok(None),
            Err(std::fs::TryLockError::Error(error)) => Err(cannot_lock(error)),
        }
    }

    async fn try_to_lease(store: &Store, job: &str) -> Result<Option<Self>, Fault> {
        let leases = Arc::new(StoreLeases::new(Store::clone(store), LEASE));
        let job = Digest::of(job.as_bytes());
        Ok(match leases.claim_patiently(job).await? {
            LeaseResult::Won(lease) => Some(Self::Lease(leases, lease)),
            _ => None,
        })
    }

    /// Runs `work`, and ends the lease.
    pub async fn during<T>(self, work: impl Future<Output = Result<T, Fault>>) -> Result<T, Fault> {
        match self {
            Self::Free => work.await,
            Self::Lock(_held) => work.await,
            Self::Lease(leases, lease) => {
                // The outer error is the loss of the lease, and the inner one is that of `work`.
                let result = while_renewed(&leases, &lease, async { Ok(work.await) }).await;
                // A lease that is not released expires.
                let _ = tokio::time::timeout(LEASE / 4, leases.release(lease)).await;
                result.map_err(|_| {
                    Fault::unavailable(
                        message!("cannot continue to publish the whole source: its lease in the store has expired, so another publisher may have begun; hint: check the store, and repeat the job"),
                    )
                })?
            }
        }
    }
}
