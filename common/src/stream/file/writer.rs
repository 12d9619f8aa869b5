//! Writer that appends records to a topic in a file.

use std::{path::Path, time::Duration};

use async_trait::async_trait;
use rusqlite::Connection;
use tokio::sync::{mpsc, oneshot};

use super::{
    FileTopic,
    block::{insert, pack},
    tables::{connect, end},
    writer_closed,
};
use crate::{
    Budget, Clock as _, Fault,
    budget::Reservation,
    clock::SystemClock,
    sqlite::{begin, fault_of},
    stream::{EnvelopeWriter, OutgoingRecord, PendingWrite, TopicProperties},
};

/// Maximum number of records in one transaction.
const BATCH_RECORDS: usize = 16_384;

/// Maximum size of the records that are not written yet, in bytes.
const WAITING_BYTES: u64 = 32 << 20;

/// Result of writing one record.
type Confirmation = oneshot::Sender<Result<(), Fault>>;

/// A record to append. Without a record, only the confirmation is sent, after all earlier ones.
type Job = (Option<OutgoingRecord>, Confirmation, Reservation);

/// Writer that appends to a topic in a file. Its thread writes all waiting records in one
/// transaction.
#[derive(Debug)]
pub struct FileWriter {
    topic: String,
    jobs: mpsc::Sender<Job>,
    budget: Budget,
    /// Is dropped after `jobs`, because the thread ends only when that channel closes.
    _thread: WriterThread,
}

/// Waits for the thread of a writer when it is dropped. A program that ended before that thread has
/// closed the file would leave the records in the write-ahead log, and a copy of the file would lack them.
#[derive(Debug)]
struct WriterThread(Option<std::thread::JoinHandle<()>>);

impl Drop for WriterThread {
    fn drop(&mut self) {
        if let Some(thread) = self.0.take() {
            let _ = thread.join();
        }
    }
}

impl FileWriter {
    pub(super) fn open(topic: &FileTopic) -> Result<Self, Fault> {
        let (jobs, waiting) = mpsc::channel(BATCH_RECORDS);
        let connection = connect(&topic.path)?;
        let path = topic.path.clone();
        let thread = std::thread::Builder::new()
            .name("geoclaim-writer".into())
            .spawn(move || write_jobs(waiting, connection, &path))
            .map_err(|error| {
                Fault::unavailable(message!("cannot start the thread of the writer: {error}"))
            })?;

        Ok(Self {
            topic: topic.name.clone(),
            jobs,
            budget: Budget::new(WAITING_BYTES),
            _thread: WriterThread(Some(thread)),
        })
    }

    async fn enqueue(&self, record: Option<OutgoingRecord>) -> PendingWrite {
        let (confirmation, pending) = PendingWrite::new();
        let bytes = record.as_ref().map_or(0, OutgoingRecord::bytes);
        let reservation = self.budget.take(bytes as u64).await;
        if let Err(mpsc::error::SendError((_, confirmation, _))) =
            self.jobs.send((record, confirmation, reservation)).await
        {
            let _ = confirmation.send(Err(writer_closed(&self.topic)));
        }
        pending
    }
}

/// Writes the waiting records, many in each transaction, until the channel closes.
fn write_jobs(mut waiting: mpsc::Receiver<Job>, mut connection: Connection, path: &Path) {
    let mut batch = Vec::new();
    while waiting.blocking_recv_many(&mut batch, BATCH_RECORDS) > 0 {
        let written = append(&mut connection, &batch).map_err(|error| fault_of(path, &error));
        for (_, confirmation, _) in batch.drain(..) {
            // The publisher may have stopped waiting.
            let _ = confirmation.send(written.clone());
        }
    }
}

fn append(connection: &mut Connection, batch: &[Job]) -> rusqlite::Result<()> {
    let records: Vec<_> = batch
        .iter()
        .filter_map(|(record, ..)| record.as_ref())
        .collect();
    let rows = pack(&records).map_err(|why| rusqlite::Error::ToSqlConversionFailure(why.into()))?;
    let transaction = begin(connection)?;
    let time = SystemClock.now().as_millis();
    insert(&transaction, &rows, end(&transaction)?, time)?;
    transaction.commit()
}

#[async_trait]
impl EnvelopeWriter for FileWriter {
    async fn send(&self, record: OutgoingRecord) -> PendingWrite {
        self.enqueue(Some(record)).await
    }

    async fn flush(&self, within: Duration) -> Result<(), Fault> {
        let flushed = async { self.enqueue(None).await.acknowledged().await };
        tokio::time::timeout(within, flushed).await.map_err(|_| {
            Fault::unavailable(message!("cannot write to topic {} in time", self.topic))
        })?
    }

    fn topic(&self) -> TopicProperties {
        TopicProperties {
            // A Kafka topic cannot have this name, so a sweep of Kafka topics does not mistake one
            // for the other.
            name: Some(format!("file:{}", self.topic)),
            retention: Some(Duration::MAX),
            ..TopicProperties::default()
        }
    }
}
