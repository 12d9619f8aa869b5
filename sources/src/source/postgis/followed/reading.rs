//! Progress of the transaction in which one round reads its table.

use std::{sync::Arc, time::Duration};

use geoclaim_common::{Fault, clock::Stopwatch, values::Cell};
use parking_lot::Mutex;

use super::{super::access::OpenTransaction, key::FollowedKey};

/// Time without a row after which a reading is abandoned, because the users' DDL waits for its lock.
const STALL: Duration = Duration::from_secs(30);

/// The same limit for the server, which ends the transaction of a client that stands still or is cut off. The
/// JIT compiler would take longer than the statements of a round.
pub(super) const LIMITS: &str =
    "SET LOCAL lock_timeout = '30s'; SET LOCAL tcp_user_timeout = '30s';
  SET LOCAL idle_in_transaction_session_timeout = '30s'; SET LOCAL jit = off";

/// Time between two looks at the progress.
const LOOK_INTERVAL: Duration = Duration::from_millis(250);

/// What one round has read so far.
#[derive(Clone)]
pub struct TableReading(Arc<Mutex<Progress>>);

struct Progress {
    since_row: Stopwatch,
    /// Ids of the rows that the source has had, in their order. Each ends with NUL, which no text of PostgreSQL
    /// has. A string for each would take seven times the memory.
    ids: String,
    /// Result of the source, after its last row.
    end: Option<Result<(), Fault>>,
}

/// Lets the source of a round report its rows.
#[derive(Clone)]
pub(in super::super) struct RoundRows {
    pub(super) reading: TableReading,
    pub(super) key: FollowedKey,
    pub(super) transaction: Arc<OpenTransaction>,
}

impl TableReading {
    /// Starts the time for the first row.
    pub fn start() -> Self {
        Self(Arc::new(Mutex::new(Progress {
            since_row: Stopwatch::start(),
            ids: String::new(),
            end: None,
        })))
    }

    pub(super) fn advance(&self) {
        self.0.lock().since_row = Stopwatch::start();
    }

    /// Runs `work`, which reads the table. Drops it if the reading fails or stalls, and so frees the lock.
    ///
    /// # Errors
    /// Returns the error of `work`, or else that of the reading.
    pub async fn watch<T>(&self, work: impl Future<Output = Result<T, Fault>>) -> Result<T, Fault> {
        let mut work = std::pin::pin!(work);
        loop {
            let result = tokio::time::timeout(LOOK_INTERVAL, &mut work).await;
            let progress = self.0.lock();
            match (result, &progress.end) {
                // Work that fails makes its source fail too.
                (Ok(Err(fault)), _) => return Err(fault),
                (_, Some(Err(fault))) => {
                    let detail = format!("cannot read the table: {}", fault.detail);
                    return Err(Fault::new(fault.kind, detail));
                }
                (Ok(result), _) => return result,
                (_, None) if progress.since_row.elapsed() > STALL => {
                    return Err(Fault::unavailable(
                        "cannot read the table: no row has moved for 30 s; hint: check the database and its locks, the store and the brokers",
                    ));
                }
                _ => {}
            }
        }
    }

    /// Returns the ids of the rows of the source, in their order and each before a NUL; `None` unless it has
    /// had all of them.
    pub fn take_ids(&self) -> Option<String> {
        let mut progress = self.0.lock();
        (progress.end == Some(Ok(()))).then(|| std::mem::take(&mut progress.ids))
    }
}

impl RoundRows {
    pub(in super::super) fn add(&self, cells: &[Cell<'_>]) {
        self.reading.advance();
        let id = self.key.feature_id(cells);
        self.reading.0.lock().ids.extend([&id, "\0"]);
    }

    /// Frees the lock as soon as the last row is read. After an error, closing the connection does that.
    pub(in super::super) fn end(&self, written: Result<(), Fault>) {
        let end = written.and_then(|()| self.transaction.end());
        self.reading.0.lock().end = Some(end);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn only_a_reading_without_progress_is_abandoned() {
        let pause = || tokio::time::sleep(STALL * 2 / 3);
        let reading = TableReading::start();
        let slow = async {
            pause().await;
            reading.advance();
            pause().await;
            Ok(())
        };
        assert_eq!(reading.watch(slow).await, Ok(()));

        let stalled = reading.watch(std::future::pending::<Result<(), _>>()).await;
        assert!(stalled.unwrap_err().detail.contains("no row has moved"));
        assert_eq!(reading.take_ids(), None);
    }
}
