//! A topic in memory, for tests, examples and use within one process.

use std::{sync::Arc, time::Duration};

use async_trait::async_trait;
use parking_lot::Mutex;
use tokio::sync::mpsc;

use super::{
    Assignment, Decision, EnvelopeSource, EnvelopeWriter, IncomingRecord, IntoSource, LogPosition,
    OutgoingRecord, PassThroughPrefilter, PendingWrite, Prefilter, RecordView, SourceItem, Ticket,
    TicketResult, Watermark,
};
use crate::{Fault, Timestamp};

/// A topic with one partition in memory. Clones share the records.
#[derive(Clone, Debug, Default)]
pub struct MemoryTopic {
    records: Arc<Mutex<Vec<OutgoingRecord>>>,
}

impl MemoryTopic {
    /// Creates an empty topic.
    pub fn new() -> Self {
        Self::default()
    }

    /// Returns the records so far.
    pub fn records(&self) -> Vec<OutgoingRecord> {
        self.records.lock().clone()
    }
}

#[async_trait]
impl EnvelopeWriter for MemoryTopic {
    async fn send(&self, record: OutgoingRecord) -> PendingWrite {
        self.records.lock().push(record);
        let (sender, pending) = PendingWrite::new();
        let _ = sender.send(Ok(()));
        pending
    }

    async fn flush(&self, _within: Duration) -> Result<(), Fault> {
        Ok(())
    }
}

/// Source with one partition and a fixed list of records. Ends when all tickets are returned.
pub struct MemorySource {
    records: std::vec::IntoIter<(i64, OutgoingRecord)>,
    timestamp: Timestamp,
    prefilter: Arc<dyn Prefilter>,
    assignment: Arc<Assignment>,
    settle: mpsc::UnboundedSender<(Arc<Assignment>, TicketResult)>,
    settled: mpsc::UnboundedReceiver<(Arc<Assignment>, TicketResult)>,
    watermark: Arc<Mutex<Watermark>>,
    in_flight: usize,
}

impl MemorySource {
    /// Creates a source whose records all have the same timestamp. Offsets start at 0.
    pub fn new(records: Vec<OutgoingRecord>, timestamp: Timestamp) -> Self {
        let (settle, settled) = mpsc::unbounded_channel();
        let records: Vec<_> = (0..).zip(records).collect();
        Self {
            records: records.into_iter(),
            timestamp,
            prefilter: Arc::new(PassThroughPrefilter),
            assignment: Arc::default(),
            settle,
            settled,
            watermark: Arc::default(),
            in_flight: 0,
        }
    }

    /// Sets the offset of the first record, as if earlier records had already been read.
    #[must_use]
    pub fn from_offset(mut self, first: i64) -> Self {
        let records: Vec<_> = self
            .records
            .map(|(offset, record)| (first + offset, record))
            .collect();
        self.records = records.into_iter();
        self
    }

    /// Returns the watermark, which remains readable after the source is dropped.
    pub fn watermark(&self) -> Arc<Mutex<Watermark>> {
        Arc::clone(&self.watermark)
    }

    /// Returns the partition's assignment, so that a test can revoke it.
    pub fn assignment(&self) -> Arc<Assignment> {
        Arc::clone(&self.assignment)
    }

    fn settle_ticket(&mut self, settled: TicketResult) {
        self.in_flight -= 1;
        if settled.done {
            self.watermark.lock().done(settled.offset);
        }
    }
}

impl IntoSource for MemorySource {
    type Source = Self;

    fn into_source(mut self, prefilter: Arc<dyn Prefilter>) -> Result<Self, Fault> {
        self.prefilter = prefilter;
        Ok(self)
    }
}

#[async_trait]
impl EnvelopeSource for MemorySource {
    async fn next(&mut self) -> Option<SourceItem> {
        while let Ok((_, settled)) = self.settled.try_recv() {
            self.settle_ticket(settled);
        }

        for (offset, record) in self.records.by_ref() {
            let mut watermark = self.watermark.lock();
            let position = LogPosition {
                partition: 0,
                offset,
                timestamp: Some(self.timestamp),
            };
            let view = RecordView {
                key: record.key.as_deref(),
                value: record.value.as_deref(),
                position,
            };
            if self.prefilter.decide(&view) == Decision::Skip {
                watermark.skip(offset);
                continue;
            }

            watermark.begin(offset);
            self.in_flight += 1;
            let bytes = record.bytes();
            let ticket = Ticket::new(
                0,
                offset,
                bytes,
                Arc::clone(&self.assignment),
                self.settle.clone(),
            );
            return Some(SourceItem::Record(IncomingRecord {
                key: record.key,
                value: record.value,
                headers: record.headers,
                timestamp: Some(self.timestamp),
                defect: None,
                ticket,
            }));
        }

        // The source ends only after all tickets have returned.
        while self.in_flight > 0 {
            let (_, settled) = self.settled.recv().await?;
            self.settle_ticket(settled);
        }
        None
    }

    fn stop(&self) {}
}
