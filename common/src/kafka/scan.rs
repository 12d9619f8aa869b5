//! Reads ranges of offsets to their ends. All readers that join no group and end use this loop.
//!
//! The ends are fixed before the read. The client's own signal for an end only says how far it has
//! come: a replica that is behind sends it early, and a busy producer can prevent it forever.

use std::{collections::BTreeMap, ops::Range, time::Duration};

use rdkafka::{
    Message as _, Offset, TopicPartitionList, consumer::Consumer as _, message::BorrowedMessage,
};

use super::{
    KafkaSettings,
    client::{BareClient, PATIENCE, PollResult, behind, deleted, poll},
    fault::TopicAccess,
    offsets::watermarks,
    unreadable::{self, UnreadableRecords},
};
use crate::{Fault, FaultKind, clock::Stopwatch, message::unmarked};

/// Maximum wait of one poll.
const IDLE: Duration = Duration::from_secs(1);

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
    /// [`PATIENCE`] without progress.
    pub(super) fn run(
        mut self,
        mut visit: impl FnMut(ScanItem<'_>) -> Result<ScanStep, Fault>,
    ) -> Result<(), Fault> {
        self.unread.retain(|_, range| !range.is_empty());
        let mut all = TopicPartitionList::new();
        for (partition, range) in &self.unread {
            all.add_partition_offset(self.topic, *partition, Offset::Offset(range.start))?;
        }
        self.client.assign(&all)?;
        let read = self.read(&mut visit);
        // The client keeps a pause across assignments, and would go on fetching.
        let released = self.client.resume(&all).and(self.client.unassign());
        read.and(released.map_err(Fault::from))
    }

    fn read(
        &mut self,
        visit: &mut impl FnMut(ScanItem<'_>) -> Result<ScanStep, Fault>,
    ) -> Result<(), Fault> {
        let (client, topic) = (self.client, self.topic);
        let mut idle = Stopwatch::start();
        let mut last_fault = None;
        while !self.unread.is_empty() {
            if idle.elapsed() > PATIENCE {
                return Err(self.stuck(last_fault));
            }
            // Goes on after a visit that has ended before `next`. Returns `false` to stop.
            let mut advance = |scan: &mut Self, partition, next, step| {
                idle = Stopwatch::start();
                match step {
                    ScanStep::Continue => scan.reach(partition, next).map(|()| true),
                    ScanStep::LeavePartition => scan.reach(partition, i64::MAX).map(|()| true),
                    ScanStep::Stop => Ok(false),
                }
            };
            match poll(client, TopicAccess::to("Read", topic), IDLE)? {
                PollResult::Nothing => {}
                PollResult::Passing(fault) => last_fault = Some(fault),
                PollResult::Record(record) => {
                    let (partition, offset) = (record.partition(), record.offset());
                    let step = match self.unread.get(&partition) {
                        Some(range) if range.contains(&offset) => visit(ScanItem::Record(&record))?,
                        Some(range) if offset >= range.end => ScanStep::LeavePartition,
                        // The client can deliver a record again after a change of the assignment.
                        _ => continue,
                    };
                    if !advance(self, partition, offset + 1, step)? {
                        break;
                    }
                }
                // The last offsets of a range can be markers of transactions, or aborted or compacted
                // records.
                PollResult::End { partition, offset } => {
                    let Some(Range { start, end }) = self.unread.get(&partition).cloned() else {
                        continue;
                    };
                    if offset < end {
                        if watermarks(client, topic, partition)?.1 < end {
                            return Err(deleted(topic));
                        }
                        last_fault = Some(behind(topic, partition, offset, end));
                    }
                    advance(self, partition, offset.max(start), ScanStep::Continue)?;
                }
                PollResult::Unreadable => {
                    let next = self.unread.iter().map(|(id, at)| (*id, Some(at.start)));
                    match unreadable::pass_over(client, self.settings, self.isolation, topic, next)
                    {
                        Err(fault) if fault.kind == FaultKind::Unavailable => {
                            last_fault = Some(fault);
                        }
                        found => {
                            for records in found? {
                                let (partition, next) = (records.partition, records.last + 1);
                                let expected = self.unread[&partition].start;
                                let step = visit(ScanItem::Unreadable(records, expected))?;
                                if !advance(self, partition, next, step)? {
                                    return Ok(());
                                }
                            }
                        }
                    }
                }
            }
        }
        Ok(())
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
        let open: Vec<_> = self.unread.keys().map(i32::to_string).collect();
        let cause = cause.map_or(String::new(), |fault| unmarked(&format!(" ({fault})")));
        Fault::unavailable(format!(
            "cannot read partition {} of topic {}: no record and no end for {} s{cause}; hint: check that the brokers run",
            open.join(", "),
            self.topic,
            PATIENCE.as_secs()
        ))
    }
}
