//! Waits of an upload whose event has a timeout.
//!
//! Such an upload can outlive its event, so that the repeat of the event finds the body. But it goes on only while
//! it works: a failed event must not hold memory and a place among the uploads merely to wait.

use std::{
    collections::HashMap,
    future::pending,
    sync::{Arc, Weak},
    time::Duration,
};

use geoclaim_common::{ClaimCheck, clock::Stopwatch};
use parking_lot::Mutex;
use tokio::sync::{Mutex as AsyncMutex, Notify};

/// Limits the waits of one upload. One that takes too long never returns, and the owner then drops the upload.
#[derive(Debug)]
pub(crate) struct UploadWaits {
    arrived: Stopwatch,
    timeout: Duration,
    has_given_up: Notify,
}

impl UploadWaits {
    pub(crate) fn new(arrived: Stopwatch, timeout: Duration) -> Arc<Self> {
        Arc::new(Self {
            arrived,
            timeout,
            has_given_up: Notify::new(),
        })
    }

    /// Completes when a wait has taken too long.
    pub(crate) async fn given_up(&self) {
        self.has_given_up.notified().await;
    }

    /// Waits in a queue, but leaves a fifth of the event's time for the work. Under overload, each event would
    /// otherwise begin just before its end, and not even a repeat whose body is stored could succeed.
    pub(crate) async fn in_queue<T>(self: Arc<Self>, permit: impl Future<Output = T>) -> T {
        self.until(self.timeout - self.timeout / 5, permit).await
    }

    /// Waits until the event's time is over.
    pub(super) async fn in_time<T>(&self, wait: impl Future<Output = T>) -> T {
        self.until(self.timeout, wait).await
    }

    async fn until<T>(&self, age: Duration, wait: impl Future<Output = T>) -> T {
        let remaining = age.saturating_sub(self.arrived.elapsed());
        if let Ok(output) = tokio::time::timeout(remaining, wait).await {
            return output;
        }
        self.has_given_up.notify_one();
        pending().await
    }
}

/// A lock for each body that is being stored, so that a repeat does not upload it a second time meanwhile.
#[derive(Debug, Default)]
pub(super) struct BodyLocks(Mutex<HashMap<ClaimCheck, Weak<AsyncMutex<()>>>>);

impl BodyLocks {
    pub(super) fn of(&self, claim: ClaimCheck) -> Arc<AsyncMutex<()>> {
        let mut locks = self.0.lock();
        locks.retain(|_, lock| lock.strong_count() > 0);
        let lock = locks.get(&claim).and_then(Weak::upgrade);
        let lock = lock.unwrap_or_default();
        locks.insert(claim, Arc::downgrade(&lock));
        lock
    }
}
