//! Keeps the cleaning of a local directory away from its publishers.

use geoclaim_common::{Fault, lock::FileLock};

use crate::{
    Connection,
    topics::{LocalDirectory, blocking},
};

/// Lock of the bodies of a directory. Publishers share it, because a new envelope can refer to any
/// body. The cleaner holds it alone.
#[derive(Debug)]
pub struct PublisherLock {
    _held: FileLock,
}

impl PublisherLock {
    /// Takes the lock for a publisher; waits while bodies are being deleted. Returns `None` for Kafka.
    pub async fn share(connection: &Connection) -> Result<Option<Self>, Fault> {
        let Some(directory) = connection.place().directory().cloned() else {
            return Ok(None);
        };
        blocking(move || {
            let lock = FileLock::wait_shared(directory.lock_file()?)
                .map_err(|error| directory.fault("lock", &error))?;
            Ok(Some(Self { _held: lock }))
        })
        .await
    }

    /// Takes the lock for the cleaner. Returns `None` while a publisher runs.
    pub fn take(directory: &LocalDirectory) -> Result<Option<Self>, Fault> {
        let lock = FileLock::try_new(directory.lock_file()?).ok();
        Ok(lock.map(|lock| Self { _held: lock }))
    }
}
