//! Source that reads a topic in a file, on its own thread.
//!
//! The thread commits offsets only up to the watermark, so a committed offset never passes an
//! unfinished record.

use std::{
    ops::ControlFlow,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use bytes::Bytes;
use rusqlite::Connection;
use tokio::sync::mpsc;

use super::{
    FileTopic,
    tables::{commit, connect, each_record, offsets, position},
};
use crate::{
    Fault, FaultKind,
    clock::Stopwatch,
    lock::FileLock,
    sqlite::fault_of,
    stream::{
        Assignment, Decision, IncomingRecord, LogPosition, PolledSource, Prefilter, RecordView,
        SourceEnd, SourceItem, StoredRecord, Ticket, TicketResult, Watermark,
    },
    telemetry,
};

/// Pause between two polls for new records at the end of the topic.
pub(super) const IDLE_PAUSE: Duration = Duration::from_millis(100);

/// Pause between two polls for finished records, while records are in flight.
const BUSY_PAUSE: Duration = Duration::from_millis(2);

/// Maximum time between finishing a record and committing its offset.
const COMMIT_INTERVAL: Duration = Duration::from_secs(1);

/// Maximum number of records that are read at once.
pub(super) const BATCH_RECORDS: usize = 4_000;

type Settled = (Arc<Assignment>, TicketResult);

/// State of the polling thread.
struct Poller {
    topic: FileTopic,
    /// Number of the topic's file when it was opened.
    opened: Option<u64>,
    connection: Connection,
    /// Lock of the group; `None` for a replay, which has no group and commits nothing.
    member: Option<FileLock>,
    prefilter: Arc<dyn Prefilter>,
    events: mpsc::UnboundedSender<SourceItem>,
    settle: mpsc::UnboundedSender<Settled>,
    settled: mpsc::UnboundedReceiver<Settled>,
    assignment: Arc<Assignment>,
    watermark: Watermark,
    /// Offset of the next record to read.
    next: i64,
    /// Last committed offset.
    committed: i64,
    since_commit: Stopwatch,
    in_flight_records: usize,
    in_flight_bytes: usize,
}

/// Starts to read: where the group stopped, or where the replay begins.
pub(super) fn open(
    topic: &FileTopic,
    prefilter: Arc<dyn Prefilter>,
) -> Result<PolledSource, Fault> {
    let opened = topic.file_number();
    let connection = connect(&topic.path)?;
    let (member, next) = match &topic.replay {
        Some(from) => (None, topic.begin(from)?),
        None => {
            let member = topic.join()?;
            let next = position(&connection, &topic.source.group)
                .map_err(|error| fault_of(&topic.path, &error))?;
            (Some(member), next.unwrap_or(0))
        }
    };

    let (events, received) = mpsc::unbounded_channel();
    let (settle, settled) = mpsc::unbounded_channel();
    let poller = Poller {
        topic: topic.clone(),
        opened,
        connection,
        member,
        prefilter,
        events,
        settle,
        settled,
        assignment: Arc::default(),
        watermark: Watermark::default(),
        next,
        committed: next,
        since_commit: Stopwatch::start(),
        in_flight_records: 0,
        in_flight_bytes: 0,
    };
    PolledSource::start(Arc::default(), received, move |stop| poller.run(stop))
}

impl Poller {
    fn run(mut self, stop: &AtomicBool) {
        self.prefilter.assigned();
        if let Some(keeper) = self.prefilter.keeper() {
            self.next = keeper.start(super::PARTITION, self.next);
        }

        let polled = self.begin().and_then(|()| self.poll(stop));

        self.drain();
        if let Some(keeper) = self.prefilter.keeper() {
            self.report_watermark();
            keeper.flush();
        }
        if let Err(error) = polled.and_then(|()| self.commit()) {
            let fault = fault_of(&self.topic.path, &error);
            let _ = self.events.send(SourceItem::Failed(fault));
        }
    }

    /// Makes the first position count as done, so that it is committed even if no record follows.
    fn begin(&mut self) -> rusqlite::Result<()> {
        let offsets = offsets(&self.connection)?;
        // The file is an older copy of the topic.
        if self.next > offsets.end {
            self.miss(offsets.start);
            self.next = offsets.start;
        }
        if self.next > 0 {
            self.watermark.skip(self.next - 1);
        }
        Ok(())
    }

    /// Reports that the source continues at `resumed`, because the topic lacks the next offset.
    fn miss(&self, resumed: i64) {
        if let Some(keeper) = self.prefilter.keeper() {
            keeper.missed();
        }
        // A consumer that has read nothing yet can begin in the middle of a topic.
        if self.next > 0 {
            let topic = &self.topic.name;
            let next = self.next;
            telemetry::records_expired(&format!("{topic}: offset reset from {next} to {resumed}"));
        }
    }

    /// Reads records until the source is stopped or reaches its end.
    fn poll(&mut self, stop: &AtomicBool) -> rusqlite::Result<()> {
        let mut at_end: Option<Stopwatch> = None;
        while !stop.load(Ordering::Acquire) {
            self.settle_tickets();
            self.report_watermark();
            if self.since_commit.elapsed() >= COMMIT_INTERVAL {
                match self.commit() {
                    // The file is busy, or the disk is full. Continue: the next commit includes
                    // these offsets.
                    Err(error)
                        if fault_of(&self.topic.path, &error).kind == FaultKind::Unavailable => {}
                    committed => committed?,
                }
            }

            let settings = &self.topic.source;
            let is_full = self.in_flight_records >= settings.records_per_partition
                || self.in_flight_bytes >= settings.in_flight_bytes;
            if !is_full && self.read()? {
                at_end = None;
                continue;
            }

            let settings = &self.topic.source;
            let waited = at_end.get_or_insert_with(Stopwatch::start).elapsed();
            let may_end = settings.end == SourceEnd::EndOfTopic && !is_full;
            let is_busy = self.in_flight_records > 0
                || self
                    .prefilter
                    .keeper()
                    .is_some_and(|keeper| keeper.is_busy());
            if may_end && !is_busy && waited >= settings.end_linger {
                return Ok(());
            }
            if is_busy {
                // The pause grows, or the threads of many topics would take the processor from their sink.
                std::thread::sleep((waited / 16).clamp(BUSY_PAUSE, IDLE_PAUSE));
                continue;
            }

            if let Err(fault) = self.topic.check_file(self.opened) {
                let _ = self.events.send(SourceItem::Failed(fault));
                return Ok(());
            }
            std::thread::sleep(IDLE_PAUSE);
        }
        Ok(())
    }

    /// Reads the next records. Returns `false` at the end of the topic.
    fn read(&mut self) -> rusqlite::Result<bool> {
        let first = self.next;
        let settings = &self.topic.source;
        let mut accepted = Vec::new();
        let mut bytes = self.in_flight_bytes;
        let mut count = 0;
        let mut after_gap = None;

        each_record(&self.connection, first, |record| {
            // Offsets in a file are consecutive, so a gap means that records were deleted.
            if record.offset > self.next {
                after_gap = Some(record.offset);
                return ControlFlow::Break(());
            }
            self.next = record.offset + 1;
            count += 1;

            if self.prefilter.decide(&view_of(&record)) == Decision::Skip {
                self.watermark.skip(record.offset);
            } else {
                self.watermark.begin(record.offset);
                bytes += size(&record);
                accepted.push(detached(record));
            }

            let has_capacity = self.in_flight_records + accepted.len()
                < settings.records_per_partition
                && bytes < settings.in_flight_bytes;
            if count < BATCH_RECORDS && has_capacity {
                ControlFlow::Continue(())
            } else {
                ControlFlow::Break(())
            }
        })?;

        for record in accepted {
            self.send(record);
        }
        if let Some(offset) = after_gap {
            self.miss(offset);
            self.next = offset;
        }
        Ok(self.next > first)
    }

    /// Sends a record to the consumer, with its ticket.
    fn send(&mut self, record: StoredRecord) {
        let bytes = size(&record);
        self.in_flight_records += 1;
        self.in_flight_bytes += bytes;

        let assignment = Arc::clone(&self.assignment);
        let ticket = Ticket::new(
            record.partition,
            record.offset,
            bytes,
            assignment,
            self.settle.clone(),
        );
        // If the consumer is gone, the ticket comes back unfinished.
        let _ = self.events.send(SourceItem::Record(IncomingRecord {
            key: record.key,
            value: record.value,
            headers: record.headers,
            timestamp: record.timestamp,
            defect: None,
            ticket,
        }));
    }

    /// Processes the tickets that the consumer has returned.
    fn settle_tickets(&mut self) {
        while let Ok((_, settled)) = self.settled.try_recv() {
            self.in_flight_records -= 1;
            self.in_flight_bytes -= settled.bytes;
            if settled.done {
                self.watermark.done(settled.offset);
            }
        }
    }

    /// Waits for the records in flight, up to the drain timeout. Then fences the rest.
    fn drain(&mut self) {
        let draining = Stopwatch::start();
        self.assignment.end_soon();
        self.settle_tickets();
        while self.in_flight_records > 0 && draining.elapsed() < self.topic.source.drain_timeout {
            std::thread::sleep(BUSY_PAUSE);
            self.settle_tickets();
        }
        self.assignment.revoke();
    }

    /// Reports the watermark to the keeper of the positions. Returns the offset to commit.
    fn report_watermark(&self) -> Option<i64> {
        let next = self.watermark.next()?;
        match self.prefilter.keeper() {
            Some(keeper) => keeper.advance(super::PARTITION, next),
            None => Some(next),
        }
    }

    fn commit(&mut self) -> rusqlite::Result<()> {
        self.since_commit = Stopwatch::start();
        if let Some(next) = self.report_watermark()
            && next != self.committed
            && self.member.is_some()
        {
            commit(&self.connection, &self.topic.source.group, next)?;
            self.committed = next;
        }
        Ok(())
    }
}

fn view_of(record: &StoredRecord) -> RecordView<'_> {
    RecordView {
        key: record.key.as_deref(),
        value: record.value.as_deref(),
        position: LogPosition {
            partition: record.partition,
            offset: record.offset,
            timestamp: record.timestamp,
        },
    }
}

/// Returns a copy that does not keep the memory of its whole block.
fn detached(record: StoredRecord) -> StoredRecord {
    StoredRecord {
        key: record.key.as_deref().map(Bytes::copy_from_slice),
        value: record.value.as_deref().map(Bytes::copy_from_slice),
        ..record
    }
}

/// Returns the length of the key and the value together, in bytes.
fn size(record: &StoredRecord) -> usize {
    record.key.as_ref().map_or(0, Bytes::len) + record.value.as_ref().map_or(0, Bytes::len)
}
