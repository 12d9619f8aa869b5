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

/// Pause between two looks for new records at the end of the topic.
pub(super) const IDLE: Duration = Duration::from_millis(100);

/// Pause between two looks for finished records, while records are in flight.
const BUSY: Duration = Duration::from_millis(2);

/// Maximum time between finishing a record and committing its offset.
const COMMIT_INTERVAL: Duration = Duration::from_secs(1);

/// Maximum number of records that are read at once.
pub(super) const BATCH: usize = 4_000;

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
    /// Last committed offset, and the time since then.
    committed: (i64, Stopwatch),
    /// Number and bytes of the records in flight.
    out: (usize, usize),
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
            let next = position(&connection, &topic.source.group);
            let next = next.map_err(|error| fault_of(&topic.path, &error))?;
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
        committed: (next, Stopwatch::start()),
        out: (0, 0),
    };
    PolledSource::start(received, move |stop| poller.run(stop))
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
            self.committable();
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

    /// Reports that the source continues at `found`, because the topic lacks the next offset.
    fn miss(&self, found: i64) {
        if let Some(keeper) = self.prefilter.keeper() {
            keeper.missed();
        }
        // A consumer that has read nothing yet can begin in the middle of a topic.
        if self.next > 0 {
            let (topic, next) = (&self.topic.name, self.next);
            telemetry::records_expired(&format!("{topic}: offset reset from {next} to {found}"));
        }
    }

    /// Reads records until the source is stopped or reaches its end.
    fn poll(&mut self, stop: &AtomicBool) -> rusqlite::Result<()> {
        let mut at_end: Option<Stopwatch> = None;
        while !stop.load(Ordering::Acquire) {
            self.take_back();
            self.committable();
            if self.committed.1.elapsed() >= COMMIT_INTERVAL {
                match self.commit() {
                    // The file is busy, or the disk is full. Continue: the next commit includes
                    // these offsets.
                    Err(error)
                        if fault_of(&self.topic.path, &error).kind == FaultKind::Unavailable => {}
                    committed => committed?,
                }
            }
            let settings = &self.topic.source;
            let is_full = self.out.0 >= settings.records_per_partition
                || self.out.1 >= settings.in_flight_bytes;
            if !is_full && self.read()? {
                at_end = None;
                continue;
            }
            let settings = &self.topic.source;
            let waited = at_end.get_or_insert_with(Stopwatch::start).elapsed();
            let may_end = settings.end == SourceEnd::EndOfTopic && !is_full;
            let is_busy = self.out.0 > 0 || self.prefilter.keeper().is_some_and(|it| it.is_busy());
            if may_end && !is_busy && waited >= settings.end_linger {
                return Ok(());
            }
            if is_busy {
                std::thread::sleep(BUSY);
                continue;
            }
            if let Err(fault) = self.topic.check_file(self.opened) {
                let _ = self.events.send(SourceItem::Failed(fault));
                return Ok(());
            }
            std::thread::sleep(IDLE);
        }
        Ok(())
    }

    /// Reads the next records. Returns `false` at the end of the topic.
    fn read(&mut self) -> rusqlite::Result<bool> {
        let (begin, mut bytes) = (self.next, self.out.1);
        let settings = &self.topic.source;
        let (mut passed, mut missed, mut count) = (Vec::new(), None, 0);
        each_record(&self.connection, begin, |record| {
            let view = RecordView {
                key: record.key.as_deref(),
                value: record.value.as_deref(),
                position: LogPosition {
                    partition: record.partition,
                    offset: record.offset,
                    timestamp: record.timestamp,
                },
            };
            if record.offset > self.next {
                missed = Some(record.offset);
                return ControlFlow::Break(());
            }
            (self.next, count) = (record.offset + 1, count + 1);
            if self.prefilter.decide(&view) == Decision::Skip {
                self.watermark.skip(record.offset);
            } else {
                self.watermark.begin(record.offset);
                bytes += size(&record);
                passed.push(detached(record));
            }
            let has_room = self.out.0 + passed.len() < settings.records_per_partition;
            match count < BATCH && has_room && bytes < settings.in_flight_bytes {
                true => ControlFlow::Continue(()),
                false => ControlFlow::Break(()),
            }
        })?;
        passed.into_iter().for_each(|record| self.pass(record));
        if let Some(found) = missed {
            self.miss(found);
            self.next = found;
        }
        Ok(self.next > begin)
    }

    fn pass(&mut self, record: StoredRecord) {
        let bytes = size(&record);
        self.out = (self.out.0 + 1, self.out.1 + bytes);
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

    /// Takes back the tickets of finished records.
    fn take_back(&mut self) {
        while let Ok((_, settled)) = self.settled.try_recv() {
            self.out = (self.out.0 - 1, self.out.1 - settled.bytes);
            if settled.done {
                self.watermark.done(settled.offset);
            }
        }
    }

    /// Waits for the records in flight, up to the drain timeout. Then fences the rest.
    fn drain(&mut self) {
        let draining = Stopwatch::start();
        self.assignment.end_soon();
        self.take_back();
        while self.out.0 > 0 && draining.elapsed() < self.topic.source.drain_timeout {
            std::thread::sleep(BUSY);
            self.take_back();
        }
        self.assignment.revoke();
    }

    /// Reports the watermark to the keeper of the positions. Returns the offset to commit.
    fn committable(&self) -> Option<i64> {
        let next = self.watermark.next()?;
        let keeper = self.prefilter.keeper();
        keeper.map_or(Some(next), |keeper| keeper.advance(super::PARTITION, next))
    }

    fn commit(&mut self) -> rusqlite::Result<()> {
        self.committed.1 = Stopwatch::start();
        let next = self.committable().filter(|next| *next != self.committed.0);
        if let (Some(next), Some(_)) = (next, &self.member) {
            commit(&self.connection, &self.topic.source.group, next)?;
            self.committed.0 = next;
        }
        Ok(())
    }
}

/// Returns a copy that does not keep the memory of its whole block.
fn detached(record: StoredRecord) -> StoredRecord {
    let copy = |bytes: bytes::Bytes| bytes::Bytes::copy_from_slice(&bytes);
    StoredRecord {
        key: record.key.map(copy),
        value: record.value.map(copy),
        ..record
    }
}

fn size(record: &StoredRecord) -> usize {
    let length = |bytes: &Option<bytes::Bytes>| bytes.as_ref().map_or(0, bytes::Bytes::len);
    length(&record.key) + length(&record.value)
}
