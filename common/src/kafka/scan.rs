//! Reads ranges of offsets to their ends. All readers that join no group and end use this loop.
//!
//! The ends are fixed before the read. The client's own signal for an end only says how far it has
//! come: a replica that is behind sends it early, and a busy producer can prevent it forever.

use std::{
    collections::BTreeMap,
    ops::{ControlFlow, Range},
    time::Duration,
};

use rdkafka::{
    Message as _, Offset, TopicPartitionList, consumer::Consumer as _, message::BorrowedMessage,
};

use super::{
    KafkaSettings,
    client::{BareClient, PollResult, STALL_TIMEOUT, poll, records_deleted, replica_behind},
    fault::TopicAccess,
    offsets::watermarks,
    unreadable::{self, UnreadableRecords},
};
use crate::{Fault, FaultKind, clock::Stopwatch};

/// Maximum wait of one poll.
const POLL_TIMEOUT: Duration = Duration::from_secs(1);

/// Read of some offsets of a topic.
pub(super) struct OffsetScan<'a> {
    pub(super) client: &'a BareClient,
    pub(super) settings: &'a KafkaSettings,
    pub(super) topic: &'a str,
    /// The `isolation.level` of the client.
    pub(super) isolation: &'a str,
    /// Offsets of each partition that are not read yet.
    pub(super) unread: BTreeMap<i32, Range<i64>>,
}

/// What a scan has found in a partition.
pub(super) enum ScanItem<'a> {
    Record(&'a BorrowedMessage<'a>),
    /// Unreadable records, and the offset that the scan has expected.
    Unreadable(UnreadableRecords, i64),
}

/// How a scan goes on.
pub(super) enum ScanStep {
    Continue,
    /// Reads no more of this partition.
    LeavePartition,
    Stop,
}

impl OffsetScan<'_> {
    /// Passes what the ranges contain to `visit`, each partition in order. Blocks.
    ///
    /// # Errors
    /// Returns the error of `visit`, an error that no retry can cure, or an error after
    /// [`STALL_TIMEOUT`] without progress.
    pub(super) fn run(
        mut self,
        mut visit: impl FnMut(ScanItem<'_>) -> Result<ScanStep, Fault>,
    ) -> Result<(), Fault> {
        self.unread.retain(|_, range| !range.is_empty());
        let mut assignment = TopicPartitionList::new();
        for (partition, range) in &self.unread {
            assignment.add_partition_offset(self.topic, *partition, Offset::Offset(range.start))?;
        }
        self.client.assign(&assignment)?;

        let read = self.read(&mut visit);
        // The client keeps a pause across assignments, and would go on fetching.
        let released = self.client.resume(&assignment).and(self.client.unassign());
        read.and(released.map_err(Fault::from))
    }

    /// Polls until all ranges are read, or `visit` stops the scan. Fails after too long a time
    /// without progress, and then names the last transient error.
    fn read(
        &mut self,
        visit: &mut impl FnMut(ScanItem<'_>) -> Result<ScanStep, Fault>,
    ) -> Result<(), Fault> {
        let client = self.client;
        let topic = self.topic;
        let mut idle = Stopwatch::start();
        let mut last_fault = None;

        while !self.unread.is_empty() {
            if idle.elapsed() > STALL_TIMEOUT {
                return Err(self.stuck(last_fault));
            }

            match poll(client, TopicAccess::to("Read", topic), POLL_TIMEOUT)? {
                PollResult::Nothing => {}
                PollResult::Transient(fault) => last_fault = Some(fault),
                PollResult::Record(record) => {
                    let partition = record.partition();
                    let offset = record.offset();
                    let step = match self.unread.get(&partition) {
                        Some(range) if range.contains(&offset) => visit(ScanItem::Record(&record))?,
                        Some(range) if offset >= range.end => ScanStep::LeavePartition,
                        // The client can deliver a record again after a change of the assignment.
                        _ => continue,
                    };

                    idle = Stopwatch::start();
                    if self.advance(partition, offset + 1, step)?.is_break() {
                        return Ok(());
                    }
                }
                // The last offsets of a range can be markers of transactions, or aborted or compacted
                // records.
                PollResult::End { partition, offset } => {
                    let Some(Range { start, end }) = self.unread.get(&partition).cloned() else {
                        continue;
                    };
                    // An early end comes from a replica that is behind, unless the leader has lost
                    // these records too.
                    if offset < end {
                        let (_, leader_end) = watermarks(client, topic, partition)?;
                        if leader_end < end {
                            return Err(records_deleted(topic));
                        }
                        last_fault = Some(replica_behind(topic, partition, offset, end));
                    }

                    idle = Stopwatch::start();
                    self.reach(partition, offset.max(start))?;
                }
                PollResult::Unreadable => {
                    let batches = match self.seek_past_unreadable() {
                        Ok(batches) => batches,
                        Err(fault) if fault.kind == FaultKind::Unavailable => {
                            last_fault = Some(fault);
                            continue;
                        }
                        Err(fault) => return Err(fault),
                    };

                    for records in batches {
                        let partition = records.partition;
                        let next = records.last + 1;
                        let expected = self.unread[&partition].start;
                        let step = visit(ScanItem::Unreadable(records, expected))?;
                        idle = Stopwatch::start();
                        if self.advance(partition, next, step)?.is_break() {
                            return Ok(());
                        }
                    }
                }
            }
        }
        Ok(())
    }

    /// Takes the `step` that the visitor has chosen for the records before `next`.
    fn advance(
        &mut self,
        partition: i32,
        next: i64,
        step: ScanStep,
    ) -> Result<ControlFlow<()>, Fault> {
        match step {
            ScanStep::Continue => self.reach(partition, next)?,
            ScanStep::LeavePartition => self.reach(partition, i64::MAX)?,
            ScanStep::Stop => return Ok(ControlFlow::Break(())),
        }
        Ok(ControlFlow::Continue(()))
    }

    /// Finds the unreadable batches at the next offsets, and moves the client behind them.
    fn seek_past_unreadable(&self) -> Result<Vec<UnreadableRecords>, Fault> {
        let next = self
            .unread
            .iter()
            .map(|(id, range)| (*id, Some(range.start)));
        unreadable::seek_past(self.client, self.settings, self.isolation, self.topic, next)
    }

    /// Records the next offset of a partition. Stops fetching a partition whose range is read.
    fn reach(&mut self, partition: i32, next: i64) -> Result<(), Fault> {
        match self.unread.get_mut(&partition) {
            Some(range) if next < range.end => range.start = next,
            _ => {
                self.unread.remove(&partition);
                let mut ended = TopicPartitionList::new();
                ended.add_partition(self.topic, partition);
                self.client.pause(&ended)?;
            }
        }
        Ok(())
    }

    /// Returns the error for partitions that sent neither a record nor their end.
    fn stuck(&self, cause: Option<Fault>) -> Fault {
        let partitions: Vec<_> = self.unread.keys().map(i32::to_string).collect();
        let cause = cause.map_or(String::new(), |fault| {
            format!(" ({})", fault.message.sentence())
        });
        Fault::unavailable(message!(
            "cannot read partition {} of topic {}: no record and no end for {} s{cause}; hint: check that the brokers run",
            partitions.join(", "),
            self.topic,
            STALL_TIMEOUT.as_secs()
        ))
    }
}
