//! Connections to a database: the single one of a sink, or the few that the sinks of a process share.
//!
//! A connection can serve any layer, because settings, locks and temporary tables end with their
//! transaction. Whoever has one never waits for another, or for a permit.

use std::{
    collections::BTreeMap,
    sync::{
        Arc, Weak,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use futures_util::{FutureExt as _, future::select_all};
use geoclaim_common::{Fault, clock::Stopwatch, plumbing::TransactionClient, task::in_task};
use tokio::sync::{Mutex, OwnedMappedMutexGuard, OwnedMutexGuard, Semaphore, SemaphorePermit};

use crate::postgres::Database;

/// Number of connections of a shared pool.
const SHARED_CONNECTIONS: usize = 6;

/// Number of these that [long work](PoolWork::Long) may take.
const LONG_CONNECTIONS: usize = 4;

/// Maximum wait for the connection that has the prepared statements of a layer.
const PREFERRED_WAIT: Duration = Duration::from_millis(50);

/// Time for which a failure to connect is also the result of all further attempts of a shared pool.
const FAILURE_TIME: Duration = Duration::from_millis(500);

/// Limits the wait of a shared connection for a lock.
const SHORT_LOCK_WAIT: &str = "SET LOCAL lock_timeout = '50ms'";

/// The shared pools, by their URL.
static POOLS: parking_lot::Mutex<BTreeMap<String, Weak<PostgisPool>>> =
    parking_lot::Mutex::new(BTreeMap::new());

/// What a connection is taken for.
#[derive(Clone, Copy, Debug)]
pub(super) enum PoolWork {
    /// Events and bookkeeping.
    Short,
    /// Work on a whole table or its columns. It leaves connections free for events and heartbeats.
    Long,
    /// Creating or migrating a layer, which the database allows one session at a time.
    Opening,
}

/// Tells a connection from all others that its pool has had.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct PoolConnectionId {
    slot: usize,
    generation: u64,
}

/// A connection with its generation, unless it has not been opened.
type PoolSlot = Option<(TransactionClient, u64)>;

/// A connection that returns to its pool when it is dropped.
pub(super) type TakenClient = OwnedMappedMutexGuard<PoolSlot, TransactionClient>;

/// Connections to a database, each of which is opened when it is first needed.
#[derive(Debug)]
pub(super) struct PostgisPool {
    pub(super) database: Database,
    slots: Vec<Arc<Mutex<PoolSlot>>>,
    /// Connections of earlier generations are replaced before their next use.
    generation: AtomicU64,
    last_failure: parking_lot::Mutex<Option<(Stopwatch, Fault)>>,
    long_permits: Semaphore,
    opening_permit: Semaphore,
    /// The permit to wait longer for a lock.
    pub(super) waiting_permit: Semaphore,
}

impl PostgisPool {
    /// Returns a pool with one connection, for one user.
    pub(super) fn single(database: Database) -> Arc<Self> {
        Self::new(database, 1)
    }

    /// Returns the pool that this process has for a URL. It lasts as long as it has a user.
    pub(super) fn shared(url: &str) -> Result<Arc<Self>, Fault> {
        let mut pools = POOLS.lock();
        if let Some(pool) = pools.get(url).and_then(Weak::upgrade) {
            return Ok(pool);
        }
        let pool = Self::new(Database::parse(url)?, SHARED_CONNECTIONS);
        pools.insert(url.to_owned(), Arc::downgrade(&pool));
        Ok(pool)
    }

    fn new(database: Database, connections: usize) -> Arc<Self> {
        Arc::new(Self {
            database,
            slots: (0..connections).map(|_| Arc::default()).collect(),
            generation: AtomicU64::default(),
            last_failure: parking_lot::Mutex::default(),
            long_permits: Semaphore::new(LONG_CONNECTIONS),
            opening_permit: Semaphore::new(1),
            waiting_permit: Semaphore::new(1),
        })
    }

    pub(super) fn is_shared(&self) -> bool {
        self.slots.len() > 1
    }

    /// Waits until this kind of work may take a connection. The permit lasts as long as the result.
    pub(super) async fn wait_for_permit(&self, work: PoolWork) -> Option<SemaphorePermit<'_>> {
        let permits = match work {
            PoolWork::Short => return None,
            PoolWork::Long => &self.long_permits,
            PoolWork::Opening => &self.opening_permit,
        };
        permits.acquire().await.ok()
    }

    /// Waits for a free connection. `connect` runs if that must be opened.
    pub(super) async fn take(
        &self,
        preferred: Option<PoolConnectionId>,
        connect: impl Future<Output = Result<TransactionClient, Fault>>,
    ) -> Result<(TakenClient, PoolConnectionId), Fault> {
        let (mut guard, slot) = self.free_slot(preferred).await;
        if let Some((client, generation)) = &*guard
            && client.is_closed()
        {
            let generation = *generation;
            self.renew(PoolConnectionId { slot, generation });
        }

        let generation = self.generation.load(Ordering::Relaxed);
        let current = guard.take().filter(|(_, opened)| *opened == generation);
        let mut client = match current {
            Some((client, _)) => client,
            None => connect.await?,
        };
        if self.is_shared() {
            client.lock_limit = SHORT_LOCK_WAIT;
        }
        let client = OwnedMutexGuard::map(guard, |empty| &mut empty.insert((client, generation)).0);
        Ok((client, PoolConnectionId { slot, generation }))
    }

    async fn free_slot(
        &self,
        preferred: Option<PoolConnectionId>,
    ) -> (OwnedMutexGuard<PoolSlot>, usize) {
        let lock = |slot: usize| Box::pin(Arc::clone(&self.slots[slot]).lock_owned());
        if let Some(PoolConnectionId { slot, .. }) = preferred
            && let Ok(guard) = tokio::time::timeout(PREFERRED_WAIT, lock(slot)).await
        {
            return (guard, slot);
        }

        let mut any = select_all((0..self.slots.len()).map(lock));
        if let Some((guard, slot, _)) = (&mut any).now_or_never() {
            return (guard, slot);
        }
        // A caller that is not polled for a while would otherwise get all slots, and keep them.
        in_task(async move {
            let (guard, slot, _) = any.await;
            (guard, slot)
        })
        .await
    }

    /// Opens a connection for [`Self::take`].
    pub(super) async fn connect(&self) -> Result<TransactionClient, Fault> {
        if let Some((since, fault)) = &*self.last_failure.lock()
            && self.is_shared()
            && since.elapsed() < FAILURE_TIME
        {
            return Err(fault.clone());
        }
        Box::pin(TransactionClient::connect(&self.database))
            .await
            .inspect_err(|fault| {
                *self.last_failure.lock() = Some((Stopwatch::start(), fault.clone()));
            })
    }

    /// Has a connection replaced, and all others of its generation. After a failover, some would
    /// otherwise read from the old server while others write to the new one.
    pub(super) fn renew(&self, failed: PoolConnectionId) {
        self.generation
            .fetch_max(failed.generation + 1, Ordering::Relaxed);
    }

    /// Ends the connection of a pool that is not shared. Its next use opens another.
    pub(super) async fn close(&self) {
        if let [only] = &self.slots[..]
            && let Some((_, generation)) = only.lock().await.take()
        {
            self.generation.fetch_max(generation + 1, Ordering::Relaxed);
        }
    }
}
