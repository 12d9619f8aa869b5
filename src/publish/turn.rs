//! Lets publishers of a whole dataset take turns, so that their releases do not mix.

use std::{sync::Arc, time::Duration};

#[cfg(feature = "gpkg")]
use geoclaim_common::lock::FileLock;
use geoclaim_common::{
    Digest, Fault, FaultKind,
    lease::{Lease, LeaseResult, Leases as _, StoreLeases, while_renewed},
    store::{Store, outlast_busy},
};

use crate::{Connection, Notice, notice::NoticeList};

/// Time for which a killed publisher delays the next one on Kafka.
const LEASE: Duration = Duration::from_secs(20);

/// Pause between two attempts to get the turn.
const PAUSE: Duration = Duration::from_millis(250);

/// The right to publish the whole dataset of a topic.
pub(super) enum Turn {
    /// The job needs none, or may not write leases.
    Free,
    #[cfg(feature = "gpkg")]
    Lock(FileLock),
    Lease(Arc<StoreLeases>, Lease),
}

impl Turn {
    /// Waits for the turn.
    pub(super) async fn take(
        connection: &Connection,
        store: &Store,
        notices: &NoticeList,
    ) -> Result<Self, Fault> {
        let mut notice = Some(Notice::WaitingForPublisher);
        loop {
            if let Some(turn) = Self::try_to_take(connection, store).await? {
                return Ok(turn);
            }
            notice.take().into_iter().for_each(|it| notices.give(it));
            tokio::time::sleep(PAUSE).await;
        }
    }

    async fn try_to_take(connection: &Connection, store: &Store) -> Result<Option<Self>, Fault> {
        let topic = connection.topic_name();
        #[cfg(feature = "gpkg")]
        if let Some(directory) = connection.place().directory() {
            let path = directory.file(topic)?.with_extension("publishing");
            let cannot = |error: std::io::Error| {
                Fault::configuration(format!("cannot lock {}: {error}", path.display()))
            };
            let file = std::fs::File::create(&path).map_err(cannot)?;
            return match FileLock::try_new(file) {
                Ok(lock) => Ok(Some(Self::Lock(lock))),
                Err(std::fs::TryLockError::WouldBlock) => Ok(None),
                Err(std::fs::TryLockError::Error(error)) => Err(cannot(error)),
            };
        }
        let leases = Arc::new(StoreLeases::new(Store::clone(store), LEASE));
        let job = Digest::of(format!("geoclaim publish {topic}").as_bytes());
        match outlast_busy(|| leases.claim(job)).await {
            Ok(LeaseResult::Won(lease)) => Ok(Some(Self::Lease(leases, lease))),
            Ok(_) => Ok(None),
            Err(fault) if fault.kind == FaultKind::Configuration => {
                tracing::warn!(
                    "cannot exclude other publishers of the whole dataset: {}; allow this publisher to use the folders leases/ and clock/ of the store",
                    fault.one_line()
                );
                Ok(Some(Self::Free))
            }
            Err(fault) => Err(fault),
        }
    }

    /// Runs `work`, and ends the turn.
    pub(super) async fn during<T>(
        self,
        work: impl Future<Output = Result<T, Fault>>,
    ) -> Result<T, Fault> {
        match self {
            Self::Free => work.await,
            #[cfg(feature = "gpkg")]
            Self::Lock(_held) => work.await,
            Self::Lease(leases, lease) => {
                let done = while_renewed(&leases, &lease, async { Ok(work.await) }).await;
                // A lease that is not released expires.
                let _ = tokio::time::timeout(LEASE / 4, leases.release(lease)).await;
                done.map_err(|_| {
                    Fault::unavailable(
                        "cannot continue to publish the whole dataset: its lease in the store has expired, so another publisher may have begun; check the store, and repeat the job",
                    )
                })?
            }
        }
    }
}
