//! The clients that a job keeps for its requests to the brokers.
//!
//! A new client needs several connections and a token, and brokers limit both. So a job keeps one
//! client for each purpose. It replaces a client whose request has failed, because the cause can be
//! what the client remembers of the cluster.

use std::{
    any::Any,
    collections::HashMap,
    fmt, process,
    sync::{
        Arc, Weak,
        mpsc::{self, RecvTimeoutError},
    },
    thread,
    time::Duration,
};

use parking_lot::Mutex;

use super::{closing::drop_unawaited, logins::Logins, own_records::OwnRecords};
use crate::{Digest, Fault, clock::Stopwatch};

/// Time without use after which a client is closed. An idle consumer sends a request at least once
/// a minute.
const IDLE_TIME: Duration = Duration::from_secs(90);

/// Time between two polls of the clients that are not in use.
const TENDING_INTERVAL: Duration = Duration::from_secs(1);

/// Client that a pool can keep.
pub(super) trait PooledClient: Any + Send + Sync {
    /// Handles the events of the client while it is not in use, such as its request for a token.
    fn tend(&self) {}
}

/// Clients by the digest of their purpose and settings, each with the time since its last use.
type KeptClients = HashMap<Digest, (Arc<dyn PooledClient>, Stopwatch)>;

/// Clients of one job. Dropping the pool closes them.
pub(super) struct ClientPool {
    clients: Mutex<KeptClients>,
    /// Dropping this sender stops the thread that tends the clients.
    tending: Mutex<Option<mpsc::Sender<()>>>,
    pub(super) logins: Arc<Logins>,
    pub(super) own_records: OwnRecords,
    process: u32,
}

impl ClientPool {
    pub(super) fn new() -> Arc<Self> {
        Arc::new(Self {
            clients: Mutex::default(),
            tending: Mutex::default(),
            logins: Arc::default(),
            own_records: OwnRecords::default(),
            process: process::id(),
        })
    }

    /// Returns whether this process is a forked child, which lacks the threads of the clients.
    pub(super) fn is_inherited(&self) -> bool {
        self.process != process::id()
    }

    /// Returns the client with this key. Calls `create` if there is none.
    pub(super) fn get<C: PooledClient>(
        self: &Arc<Self>,
        key: Digest,
        create: impl FnOnce() -> Result<C, Fault>,
    ) -> Result<Arc<C>, Fault> {
        let mut clients = self.clients.lock();
        let kept = clients
            .remove(&key)
            .map(|(client, _)| client as Arc<dyn Any + Send + Sync>);
        let client = match kept.and_then(|client| client.downcast::<C>().ok()) {
            Some(client) => client,
            None => Arc::new(create()?),
        };

        let mut tending = self.tending.lock();
        if tending.is_none() {
            *tending = Some(start_tending(Arc::downgrade(self))?);
        }

        let shared: Arc<dyn PooledClient> = client.clone();
        clients.insert(key, (shared, Stopwatch::start()));
        Ok(client)
    }

    /// Forgets a client, which closes after its last use.
    pub(super) fn discard<C>(&self, client: &Arc<C>) {
        let mut clients = self.clients.lock();
        clients.retain(|_, (kept, _)| !std::ptr::addr_eq(Arc::as_ptr(kept), Arc::as_ptr(client)));
    }

    /// Closes the clients that were not used for `idle_time`, and tends the other unused ones.
    fn tend(&self, idle_time: Duration) {
        self.clients.lock().retain(|_, (client, idle)| {
            if Arc::strong_count(client) == 1 {
                client.tend();
            } else {
                *idle = Stopwatch::start();
            }
            idle.elapsed() < idle_time
        });
    }
}

/// Starts the thread that tends the clients of a pool. It ends when the returned sender is dropped.
fn start_tending(pool: Weak<ClientPool>) -> Result<mpsc::Sender<()>, Fault> {
    let (sender, receiver) = mpsc::channel::<()>();
    thread::Builder::new()
        .name("kafka-clients".to_owned())
        .spawn(move || {
            while receiver.recv_timeout(TENDING_INTERVAL) == Err(RecvTimeoutError::Timeout)
                && let Some(pool) = pool.upgrade()
            {
                pool.tend(IDLE_TIME);
            }
        })
        .map_err(|error| Fault::unavailable(message!("cannot start a thread: {error}")))?;
    Ok(sender)
}

impl Drop for ClientPool {
    fn drop(&mut self) {
        let clients = std::mem::take(self.clients.get_mut());
        if self.is_inherited() {
            std::mem::forget(clients);
        } else if !clients.is_empty() {
            drop_unawaited(clients);
        }
    }
}

impl fmt::Debug for ClientPool {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ClientPool").finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU32, Ordering};

    use super::*;

    /// Counts how often it was tended.
    impl PooledClient for AtomicU32 {
        fn tend(&self) {
            self.fetch_add(1, Ordering::Relaxed);
        }
    }

    fn client_of(pool: &Arc<ClientPool>) -> Arc<AtomicU32> {
        pool.get(Digest::of(b""), || Ok(AtomicU32::new(0))).unwrap()
    }

    #[test]
    fn only_an_unused_client_is_tended_and_an_idle_one_is_closed() {
        let pool = ClientPool::new();
        let client = client_of(&pool);
        pool.tend(IDLE_TIME);
        assert_eq!(client.load(Ordering::Relaxed), 0);
        let kept = Arc::downgrade(&client);
        drop(client);
        pool.tend(IDLE_TIME);
        assert!(client_of(&pool).load(Ordering::Relaxed) > 0);
        pool.tend(Duration::ZERO);
        assert_eq!(kept.strong_count(), 0);
    }

    #[test]
    fn a_late_failure_of_a_replaced_client_keeps_its_successor() {
        let pool = ClientPool::new();
        let first = client_of(&pool);
        pool.discard(&first);
        let second = client_of(&pool);
        assert!(!Arc::ptr_eq(&first, &second));
        pool.discard(&first);
        assert!(Arc::ptr_eq(&second, &client_of(&pool)));
    }
}
