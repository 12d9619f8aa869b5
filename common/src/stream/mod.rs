//! Traits for a stream of records: a writer that writes them and a source that reads them.
//!
//! Applications can implement [`EnvelopeWriter`] and [`EnvelopeSource`] for their own transport.
//! [`crate::kafka`] implements both for Kafka, [`FileTopic`] in an SQLite file, and [`MemoryTopic`]
//! in memory.

#[cfg(feature = "sqlite")]
pub mod file;
mod keeper;
mod memory;
mod polled;
mod prefilter;
mod replay;
mod settings;
mod ticket;
mod watermark;

use std::{ops::Range, sync::Arc, time::Duration};

use async_trait::async_trait;
use bytes::Bytes;
use tokio::sync::oneshot;

use crate::{Digest, Fault, Timestamp};

#[cfg(feature = "sqlite")]
pub use file::FileTopic;
pub use keeper::PositionKeeper;
pub use memory::{MemorySource, MemoryTopic};
pub use polled::PolledSource;
pub use prefilter::{Decide, Decision, LogPosition, PassThroughPrefilter, Prefilter, RecordView};
pub use replay::ReplayFrom;
pub use settings::{SourceEnd, SourceSettings};
pub use ticket::{Assignment, PartitionProgress, Ticket, TicketResult};
pub use watermark::Watermark;

/// A record header: name and optional value.
pub type Header = (String, Option<Bytes>);

/// A record to write.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct OutgoingRecord {
    /// The key. Records with the same key stay in order.
    pub key: Option<Bytes>,
    /// The value.
    pub value: Option<Bytes>,
    /// The headers, in order.
    pub headers: Vec<Header>,
}

impl OutgoingRecord {
    /// Returns the size of the record in bytes, as the broker counts it.
    pub fn bytes(&self) -> usize {
        let headers = self
            .headers
            .iter()
            .map(|(name, value)| (name.as_str(), value.as_ref().map_or(0, Bytes::len)));
        crate::envelope::record_bytes(
            self.key.as_deref().unwrap_or_default(),
            self.value.as_ref().map_or(0, Bytes::len),
            headers,
        )
    }
}

/// How much of a topic a consumer group has read, in records.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct GroupProgress {
    /// Records that the group has read.
    pub read: u64,
    /// Records that it has not read yet.
    pub unread: u64,
    /// Offsets before the first available record. The topic has deleted their records.
    pub deleted: u64,
    /// Records that were deleted before the group could read them.
    pub missed: u64,
}

impl GroupProgress {
    /// Adds up the positions of a group in all partitions.
    pub fn of<'a>(positions: impl IntoIterator<Item = &'a GroupPosition>) -> Self {
        let mut sum = Self::default();
        for position in positions {
            sum.read += (position.next - position.start).unsigned_abs();
            sum.unread += (position.end - position.next).unsigned_abs();
            sum.deleted += position.start.unsigned_abs();
            sum.missed += position.missed.unsigned_abs();
        }
        sum
    }
}

/// Position of a consumer group in one partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct GroupPosition {
    /// First offset of the partition.
    pub start: i64,
    /// Offset of the next record that the group reads.
    pub next: i64,
    /// Offset after the last record.
    pub end: i64,
    /// Number of records that were deleted before the group could read them.
    pub missed: i64,
}

impl GroupPosition {
    /// Places a committed offset among the offsets that a partition has.
    pub fn of(committed: i64, &Range { start, end }: &Range<i64>) -> Self {
        Self {
            start,
            next: committed.min(end).max(start),
            end,
            missed: (start - committed).max(0),
        }
    }
}

/// Where the tail of a topic begins: at a time, with limits for the number of records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TailStart {
    /// Time of the first record.
    pub since: Timestamp,
    /// Minimum number of existing records of each partition, however old they are.
    pub min_records: u32,
    /// Maximum number of existing records of each partition.
    pub max_records: u32,
}

impl TailStart {
    /// Returns the offset at which the tail of a partition begins. `end` is the offset after the
    /// last record. `at_time` is the offset of the first record at or after [`Self::since`].
    pub fn first(&self, at_time: i64, end: i64) -> i64 {
        let latest = end.saturating_sub(i64::from(self.min_records)).max(0);
        let earliest = end.saturating_sub(i64::from(self.max_records)).max(0);
        at_time.min(latest).max(earliest)
    }
}

/// A record as stored in a topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoredRecord {
    /// The partition.
    pub partition: i32,
    /// The offset.
    pub offset: i64,
    /// The record's timestamp, set by the broker or the producer (`message.timestamp.type`).
    pub timestamp: Option<Timestamp>,
    /// The key.
    pub key: Option<Bytes>,
    /// The value.
    pub value: Option<Bytes>,
    /// The headers, in order.
    pub headers: Vec<Header>,
}

/// Pending acknowledgement of one record.
#[derive(Debug)]
pub struct PendingWrite(oneshot::Receiver<Result<(), Fault>>);

impl PendingWrite {
    /// Creates a pending write, and the sender that completes it.
    pub fn new() -> (oneshot::Sender<Result<(), Fault>>, Self) {
        let (sender, receiver) = oneshot::channel();
        (sender, Self(receiver))
    }

    /// Waits until the record is durable.
    ///
    /// # Errors
    /// Returns an error if the write is not confirmed. The record may be written or not; it is safe
    /// to send it again with the same identity.
    pub async fn acknowledged(mut self) -> Result<(), Fault> {
        self.settled().await
    }

    /// Waits like [`Self::acknowledged`]. Can be cancelled and called again, until it has returned.
    pub async fn settled(&mut self) -> Result<(), Fault> {
        (&mut self.0).await.unwrap_or_else(|_| {
            Err(Fault::unavailable(
                "cannot confirm the record: the writer closed before the acknowledgement",
            ))
        })
    }
}

/// Writer that writes records in order and reports when each record is durable.
#[async_trait]
pub trait EnvelopeWriter: Send + Sync + std::fmt::Debug {
    /// Sends a record. Writes records of one key in the order of the calls. Waits while the writer
    /// is full.
    async fn send(&self, record: OutgoingRecord) -> PendingWrite;

    /// Sends records in their order, and returns a pending write for each. Default: one by one.
    async fn send_together(&self, records: Vec<OutgoingRecord>) -> Vec<PendingWrite> {
        let mut pending = Vec::new();
        for record in records {
            pending.push(self.send(record).await);
        }
        pending
    }

    /// Waits until every sent record has succeeded or failed, for at most `within`.
    ///
    /// # Errors
    /// Returns an error if some records are still pending after `within`.
    async fn flush(&self, within: Duration) -> Result<(), Fault>;

    /// Returns the properties of the topic. Default: all unknown.
    fn topic(&self) -> TopicProperties {
        TopicProperties::default()
    }
}

/// Properties of the topic behind a writer. A publisher adapts to them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TopicProperties {
    /// Name of the topic. A publisher registers it in the store, so that a sweep reads the topic.
    pub name: Option<String>,
    /// Id of the Kafka cluster, which distinguishes topics of the same name. `None` if unknown.
    pub cluster: Option<String>,
    /// Largest record that the topic accepts, in bytes. `None` if unknown.
    pub max_record_bytes: Option<usize>,
    /// How long the topic keeps a record. `None` if unknown, [`Duration::MAX`] if it never deletes
    /// one.
    pub retention: Option<Duration>,
    /// How long the writer tries to deliver a record. `None` if unknown.
    pub delivery_timeout: Option<Duration>,
}

/// A record that a source has read.
#[derive(Debug)]
pub struct IncomingRecord {
    /// The key.
    pub key: Option<Bytes>,
    /// The value; `None` for a tombstone.
    pub value: Option<Bytes>,
    /// The headers, in order.
    pub headers: Vec<Header>,
    /// The record's timestamp, set by the broker or the producer (`message.timestamp.type`).
    pub timestamp: Option<Timestamp>,
    /// Why the value is missing, although the topic contains one.
    pub defect: Option<RecordDefect>,
    /// The ticket, with which the consumer reports that the record is done.
    pub ticket: Ticket,
}

/// Description of a record that arrived without its value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RecordDefect {
    /// The reason.
    pub fault: Fault,
    /// Offset of the first record that this one represents. A damaged batch arrives as a single
    /// record, which has the offset of the last record in the batch.
    pub first_offset: i64,
    /// Length and digest of the value, if known.
    pub value: Option<(u64, Digest)>,
}

/// Event of a source.
#[derive(Debug)]
pub enum SourceItem {
    /// A record that passed the prefilter.
    Record(IncomingRecord),
    /// The source has stopped with an error that a person must fix.
    Failed(Fault),
}

/// Source of records. Each record has a ticket that the consumer returns.
#[async_trait]
pub trait EnvelopeSource: Send {
    /// Waits for the next event. Returns `None` when the source has ended and the offsets of all
    /// finished records are committed.
    async fn next(&mut self) -> Option<SourceItem>;

    /// Asks the source to stop. It then reads no more records. [`Self::next`] returns `None`
    /// once all records in flight are done or the drain timeout has passed.
    fn stop(&self);

    /// Releases the source's resources, such as its group membership. Waits for at most `within`.
    /// Once [`Self::next`] has returned `None`, the offsets of finished records are already
    /// committed.
    async fn close(&mut self, _within: Duration) {}
}

/// A topic that a consumer can read.
///
/// The consumer passes its prefilter when it starts, so a caller cannot forget it. Closures that
/// take a prefilter and return a source implement this trait, too.
pub trait IntoSource {
    /// The source of records.
    type Source: EnvelopeSource;

    /// Starts to read the topic. The source calls `prefilter` for each record before it copies the
    /// record.
    ///
    /// # Errors
    /// [`crate::FaultKind::Configuration`]: the settings of the source are invalid.
    fn into_source(self, prefilter: Arc<dyn Prefilter>) -> Result<Self::Source, Fault>;
}

impl<F, S> IntoSource for F
where
    F: FnOnce(Arc<dyn Prefilter>) -> Result<S, Fault>,
    S: EnvelopeSource,
{
    type Source = S;

    fn into_source(self, prefilter: Arc<dyn Prefilter>) -> Result<S, Fault> {
        self(prefilter)
    }
}
