//! State of the source's assigned partitions. Only the polling thread uses it.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use rdkafka::{Offset, TopicPartitionList, error::KafkaResult, message::BorrowedMessage};
use tokio::sync::mpsc;

use super::partition::{Partition, TicketSender, copy_record, view_of};
use crate::{
    Fault,
    clock::Stopwatch,
    kafka::UnreadableRecords,
    stream::{
        Assignment, Decision, IncomingRecord, Prefilter, RecordDefect, SourceEnd, SourceItem,
        SourceSettings, Ticket, TicketResult,
    },
};

/// Time that a group needs to pass on a partition whose work is finished: two slow heartbeats.
const HANDOVER_TIME: Duration = Duration::from_secs(6);

/// The assigned partitions, their records in flight, and the channel to the consumer.
pub(super) struct PartitionTable {
    pub(super) topic: String,
    pub(super) settings: SourceSettings,
    pub(super) prefilter: Arc<dyn Prefilter>,
    events: Option<mpsc::UnboundedSender<SourceItem>>,
    settle: TicketSender,
    settled: mpsc::UnboundedReceiver<(Arc<Assignment>, TicketResult)>,
    partitions: BTreeMap<i32, Partition>,
    /// Partitions revoked since the current burst of records was polled.
    revoked: Vec<i32>,
    in_flight_bytes: usize,
    /// Maximum size of a value that is copied, in bytes.
    max_value_bytes: usize,
    /// Time since the last assignment. `None` at the start and after a revocation.
    last_assignment: Option<Stopwatch>,
}

impl PartitionTable {
    pub(super) fn new(
        topic: &str,
        max_value_bytes: usize,
        settings: &SourceSettings,
        prefilter: Arc<dyn Prefilter>,
        events: mpsc::UnboundedSender<SourceItem>,
    ) -> Self {
        let (settle, settled) = mpsc::unbounded_channel();
        Self {
            topic: topic.to_owned(),
            settings: settings.clone(),
            prefilter,
            events: Some(events),
            settle,
            settled,
            partitions: BTreeMap::new(),
            revoked: Vec::new(),
            in_flight_bytes: 0,
            max_value_bytes,
            last_assignment: None,
        }
    }

    pub(super) fn assign(&mut self, partitions: &[i32]) {
        self.last_assignment = Some(Stopwatch::start());
        if !partitions.is_empty() {
            self.prefilter.assigned();
        }
        for partition in partitions {
            self.partitions.insert(*partition, Partition::default());
        }
    }

    /// Records that the session has ended during a revocation that has `begun`. Another member can
    /// have each partition from then on, although the client revokes the others later, or never.
    pub(super) fn lose_session(&mut self, begun: Stopwatch) {
        for partition in self.partitions.values_mut() {
            partition.lost.get_or_insert(begun);
        }
    }

    /// Records that a partition starts at `next`, and not at the offset of the group.
    pub(super) fn start_at(&mut self, partition: i32, next: i64) {
        if let Some(partition) = self.partitions.get_mut(&partition) {
            partition.start = Some(next);
            // The group gets this offset even if no record follows.
            if next > 0 {
                partition.watermark.skip(next - 1);
            }
        }
    }

    /// Tells the keeper of the positions that records were deleted before they were read.
    pub(super) fn miss(&self) {
        if let Some(keeper) = self.prefilter.keeper() {
            keeper.missed();
        }
    }

    /// Returns the paused partitions among these.
    pub(super) fn paused_of(&self, partitions: &[i32]) -> Vec<i32> {
        partitions
            .iter()
            .copied()
            .filter(|id| {
                self.partitions
                    .get(id)
                    .is_some_and(|partition| partition.is_paused)
            })
            .collect()
    }

    /// Lets the consumer drop the work in flight of some partitions. What it still finishes counts.
    pub(super) fn fence(&self, partitions: &[i32]) {
        for partition in partitions.iter().filter_map(|id| self.partitions.get(id)) {
            partition.assignment.revoke();
        }
    }

    /// Removes a partition.
    pub(super) fn release(&mut self, id: i32, session_timeout: Duration) {
        self.last_assignment = None;
        let Some(partition) = self.partitions.remove(&id) else {
            return;
        };
        self.revoked.push(id);
        if let Some(keeper) = self.prefilter.keeper() {
            match partition.lost {
                // A process that wakes from a pause notices its loss within a session timeout.
                Some(since) => keeper.release_lost(id, since.elapsed() + session_timeout),
                None => keeper.release(id),
            }
        }
    }

    /// Filters the records of a burst in order. Skips a record, or sends it to the consumer with a
    /// ticket.
    ///
    /// Ignores records of partitions that were revoked after these records were polled. If the
    /// partition is assigned again, its records are polled again. A rebalance runs inside a poll
    /// that returns no record, so it always ends the burst.
    pub(super) fn take(&mut self, burst: &[BorrowedMessage<'_>]) {
        // A rewind must not repeat records that have finished during the poll.
        self.settle();

        let revoked = std::mem::take(&mut self.revoked);
        let prefilter = Arc::clone(&self.prefilter);
        let mut accepted = Vec::new();
        let mut has_gone_back = false;
        let mut decide = prefilter.burst();

        for polled in burst {
            let view = view_of(polled);
            let id = view.position.partition;
            let offset = view.position.offset;
            if revoked.contains(&id) {
                continue;
            }
            let Some(partition) = self.partitions.get_mut(&id) else {
                continue;
            };
            if partition.is_repeated(&view.position) {
                continue;
            }
            has_gone_back |= partition.has_passed(offset);
            if !partition.reach(offset, view.position.timestamp) {
                continue;
            }
            match decide(&view) {
                Decision::Skip => partition.watermark.skip(offset),
                Decision::Process => accepted.push((polled, partition.begin(offset))),
            }
        }

        // The prefilter can hold a lock, and copying large records takes a while.
        drop(decide);
        // The client goes back if the topic was truncated or recreated.
        if has_gone_back {
            self.miss();
        }

        for (polled, assignment) in accepted {
            let settle = self.settle.clone();
            let (record, bytes) = copy_record(polled, self.max_value_bytes, assignment, settle);
            self.in_flight_bytes += bytes;
            self.send(SourceItem::Record(record));
        }
    }

    /// Sends a range of unreadable records to the consumer as one record, for the dead letters.
    pub(super) fn take_unreadable(&mut self, records: UnreadableRecords) {
        let UnreadableRecords {
            partition: id,
            first,
            last,
            problem,
        } = records;
        let Some(partition) = self.partitions.get_mut(&id) else {
            return;
        };
        // The partition waits for a rewind, after which these records come again.
        if !partition.reach(last, None) {
            return;
        }

        let assignment = partition.begin(last);
        let detail = message!("cannot read offsets {first} to {last}: {problem}");
        let record = IncomingRecord {
            key: None,
            value: None,
            headers: Vec::new(),
            timestamp: None,
            defect: Some(RecordDefect {
                fault: Fault::malformed(detail),
                first_offset: first,
                value: None,
            }),
            ticket: Ticket::new(id, last, 0, assignment, self.settle.clone()),
        };
        self.prefilter.pass_unreadable();
        self.send(SourceItem::Record(record));
    }

    /// Returns the next offset to read of each assigned partition, or `None` if that is
    /// the offset of the group.
    pub(super) fn next_offsets(&self) -> Vec<(i32, Option<i64>)> {
        self.partitions
            .iter()
            .map(|(id, partition)| (*id, partition.last.map(|last| last + 1).or(partition.start)))
            .collect()
    }

    /// Returns the partitions that need a rewind, each with its next offset.
    pub(super) fn rewinds(&self) -> Vec<(i32, i64)> {
        self.partitions
            .iter()
            .filter_map(|(id, partition)| Some((*id, partition.rewind_to?)))
            .collect()
    }

    /// Marks the rewind of a partition as done.
    pub(super) fn rewound(&mut self, partition: i32) {
        if let Some(partition) = self.partitions.get_mut(&partition) {
            partition.rewind_to = None;
        }
    }

    /// Marks partitions as ending, so that work which only waits can stop early.
    pub(super) fn end_soon(&self, partitions: &[i32]) {
        for partition in partitions.iter().filter_map(|id| self.partitions.get(id)) {
            partition.assignment.end_soon();
        }
    }

    /// Returns whether the source can take no more records: the records in flight have reached the
    /// byte limit, or each partition that is not at its end has reached its limit of records.
    pub(super) fn is_full(&self) -> bool {
        if self.in_flight_bytes >= self.settings.in_flight_bytes {
            return true;
        }

        let mut unread = self
            .partitions
            .values()
            .filter(|partition| !partition.is_at_end())
            .peekable();
        unread.peek().is_some()
            && unread.all(|partition| partition.in_flight >= self.settings.records_per_partition)
    }

    pub(super) fn send(&self, event: SourceItem) {
        if let Some(events) = &self.events {
            let _ = events.send(event);
        }
    }

    /// Takes the channel to the consumer. No more events follow, unless another table gets it.
    pub(super) fn close(&mut self) -> Option<mpsc::UnboundedSender<SourceItem>> {
        self.events.take()
    }

    /// Processes all returned tickets: frees their bytes and advances the watermarks.
    pub(super) fn settle(&mut self) {
        while let Ok((assignment, settled)) = self.settled.try_recv() {
            self.in_flight_bytes = self.in_flight_bytes.saturating_sub(settled.bytes);
            let current = self
                .partitions
                .get_mut(&settled.partition)
                .filter(|partition| Arc::ptr_eq(&partition.assignment, &assignment));
            // Ignore tickets of an earlier assignment: their partition has a new owner.
            let Some(partition) = current else { continue };
            partition.in_flight -= 1;
            if settled.done {
                partition.watermark.done(settled.offset);
            }
        }
    }

    /// Returns the last finished offset of each partition whose watermark has moved. Marks it as
    /// stored.
    pub(super) fn advanced(&mut self) -> Vec<(i32, i64)> {
        let keeper = self.prefilter.keeper();
        let mut advanced = Vec::new();
        for (id, partition) in &mut self.partitions {
            let mut next = partition.watermark.next();
            if let Some(keeper) = keeper {
                next = next.and_then(|next| keeper.advance(*id, next));
            }
            if let Some(next) = next
                && partition.stored != Some(next)
            {
                partition.stored = Some(next);
                advanced.push((*id, next - 1));
            }
        }
        advanced
    }

    /// Returns the next offset of each partition that has no records in flight and whose watermark
    /// has moved. Returns none while the keeper is busy, because a watermark can have passed deleted records.
    pub(super) fn idle(&self) -> Vec<(i32, i64)> {
        if self.is_keeper_busy() {
            return Vec::new();
        }

        let mut idle = Vec::new();
        for (id, partition) in &self.partitions {
            if partition.in_flight == 0
                && !partition.assignment.is_revoked()
                && let Some(next) = partition.watermark.next()
                && partition.stored != Some(next)
            {
                idle.push((*id, next));
            }
        }
        idle
    }

    fn is_keeper_busy(&self) -> bool {
        self.prefilter
            .keeper()
            .is_some_and(|keeper| keeper.is_busy())
    }

    /// Returns next offsets as a list, with the labels of the keeper.
    pub(super) fn labelled(&self, offsets: &[(i32, i64)]) -> KafkaResult<TopicPartitionList> {
        let mut list = TopicPartitionList::new();
        for (id, next) in offsets {
            let mut element = list.add_partition(&self.topic, *id);
            element.set_offset(Offset::Offset(*next))?;
            if let Some(label) = self
                .prefilter
                .keeper()
                .and_then(|keeper| keeper.label(*id, *next))
            {
                element.set_metadata(label);
            }
        }
        Ok(list)
    }

    /// Returns the offsets that the keeper wants to have committed now.
    pub(super) fn due_commits(&self) -> Vec<(i32, i64)> {
        self.partitions
            .keys()
            .filter_map(|&id| Some((id, self.prefilter.keeper()?.due_commit(id)?)))
            .collect()
    }

    /// Tells the keeper that the group has the stored offsets of these partitions.
    pub(super) fn confirm(&self, partitions: impl IntoIterator<Item = i32>) {
        for id in partitions {
            let stored = self
                .partitions
                .get(&id)
                .and_then(|partition| partition.stored);
            if let Some(keeper) = self.prefilter.keeper()
                && let Some(next) = stored
            {
                keeper.committed(id, next);
            }
        }
    }

    /// Marks these offsets as committed.
    pub(super) fn committed(&mut self, offsets: &[(i32, i64)]) {
        for (id, next) in offsets {
            if let Some(partition) = self.partitions.get_mut(id) {
                partition.stored = Some(*next);
            }
        }
    }

    /// Returns the next offset after the finished records of each assigned partition, or `None`
    /// before the first one.
    pub(super) fn done_offsets(&self) -> Vec<(i32, Option<i64>)> {
        self.partitions
            .iter()
            .map(|(id, partition)| (*id, partition.watermark.next()))
            .collect()
    }

    /// Returns the assigned partitions.
    pub(super) fn partitions(&self) -> Vec<i32> {
        self.partitions.keys().copied().collect()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.partitions.is_empty()
    }

    /// Returns the time since the last assignment, unless a revocation has followed.
    pub(super) fn since_assignment(&self) -> Option<Duration> {
        self.last_assignment.as_ref().map(Stopwatch::elapsed)
    }

    /// Returns the number of records in flight of these partitions.
    pub(super) fn in_flight_of(&self, partitions: &[i32]) -> usize {
        partitions
            .iter()
            .filter_map(|id| self.partitions.get(id))
            .map(|partition| partition.in_flight)
            .sum()
    }

    /// Returns the end of a partition, if the source stops there.
    pub(super) fn end_of(&self, partition: i32) -> Option<i64> {
        self.partitions.get(&partition)?.end
    }

    /// Records an end signal at `offset`. `position` is that of the client.
    pub(super) fn mark_end(&mut self, partition: i32, offset: i64, position: Option<i64>) {
        if let Some(partition) = self.partitions.get_mut(&partition) {
            let has_end = self.settings.end == SourceEnd::EndOfTopic;
            let counts = has_end && partition.rewind_to.is_none();
            partition.signal = counts.then(|| (offset, Stopwatch::start()));
            partition.pass_markers(position);
        }
    }

    /// Returns the assigned partitions, by their ids.
    pub(super) fn each_mut(&mut self) -> impl Iterator<Item = (&i32, &mut Partition)> {
        self.partitions.iter_mut()
    }

    /// Returns whether all assigned partitions are read to their end.
    ///
    /// A new member first gets no partitions, while the others finish their work and give some up.
    /// If none follow, the group has more members than partitions. A member that has lost its
    /// partitions begins in the same way, because nobody else may be there to read them.
    pub(super) fn is_finished(&self) -> bool {
        let is_spare = self.since_assignment() > Some(self.settings.drain_timeout + HANDOVER_TIME);
        (!self.is_empty() || is_spare)
            && self.partitions.values().all(Partition::is_finished)
            && !self.is_keeper_busy()
    }

    /// Returns the partitions to pause and to resume, and marks them so.
    ///
    /// Pauses at a limit and resumes at half of it, so that partitions do not switch all the time.
    /// The byte limit never pauses a partition without records in flight.
    pub(super) fn balance(&mut self) -> (Vec<i32>, Vec<i32>) {
        let mut pause = Vec::new();
        let mut resume = Vec::new();
        let SourceSettings {
            records_per_partition,
            in_flight_bytes,
            ..
        } = self.settings;

        for (id, partition) in &mut self.partitions {
            let is_full = partition.in_flight >= records_per_partition
                || (self.in_flight_bytes >= in_flight_bytes && partition.in_flight > 0);
            let has_capacity = partition.in_flight <= records_per_partition / 2
                && (self.in_flight_bytes <= in_flight_bytes / 2 || partition.in_flight == 0);

            if !partition.is_paused && is_full {
                partition.is_paused = true;
                pause.push(*id);
            } else if partition.is_paused && has_capacity {
                partition.is_paused = false;
                resume.push(*id);
            }
        }
        (pause, resume)
    }
}
