//! Polling loop of the source, and its rebalance callbacks.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use parking_lot::{Mutex, MutexGuard};
use rdkafka::{
    ClientContext, Offset, Statistics, TopicPartitionList,
    config::RDKafkaLogLevel,
    consumer::{BaseConsumer, CommitMode, Consumer, ConsumerContext, Rebalance},
    error::KafkaError,
    types::RDKafkaErrorCode as Code,
};

use super::{membership::Membership, partitions::PartitionTable, start};
use crate::{
    Fault, FaultKind,
    clock::Stopwatch,
    kafka::{KafkaSettings, fault::fault_of, statistics, unreadable},
    stream::{SourceEnd, SourceItem},
    telemetry,
};

/// Maximum wait of one poll.
const IDLE: Duration = Duration::from_millis(50);

/// Interval of commits for partitions without a transaction in flight.
const COMMIT_INTERVAL: Duration = Duration::from_secs(1);

/// Maximum records and bytes in one burst. Tickets are processed between bursts.
const BURST: usize = 1_000;
const BURST_BYTES: usize = 1 << 20;

/// How long the thread waits for records to finish before it pauses partitions. After a pause, the
/// client fetches and unpacks again from the next record, which is expensive for large records.
const BEFORE_PAUSE: Duration = Duration::from_secs(1);

/// Timeout for a seek, and for reading committed offsets.
const CALL_TIMEOUT: Duration = Duration::from_secs(10);

/// Context of the client. The lock is never contended: rebalance callbacks run on the polling
/// thread, inside a poll.
pub(super) struct GroupContext {
    state: Mutex<PartitionTable>,
    membership: Membership,
    kafka: KafkaSettings,
}

impl GroupContext {
    pub(super) fn new(state: PartitionTable, membership: Membership, kafka: KafkaSettings) -> Self {
        Self {
            state: Mutex::new(state),
            membership,
            kafka,
        }
    }

    fn state(&self) -> MutexGuard<'_, PartitionTable> {
        self.state.lock()
    }

    /// Processes returned tickets and stores the watermark of each partition. The client later
    /// commits the stored offsets.
    ///
    /// Offsets are stored only up to the first unfinished record. After a crash, that record is
    /// therefore read again.
    fn store_offsets(&self, consumer: &BaseConsumer<Self>) {
        if self.membership.is_transactional() {
            return self.state().settle();
        }
        let mut state = self.state();
        state.settle();
        let advanced = state.advanced();
        for (partition, last_done) in advanced {
            // Stores the offset after `last_done`. Fails only if the partition was revoked
            // meanwhile.
            if let Err(error) = consumer.store_offset(&state.topic, partition, last_done) {
                telemetry::minor_failure("store an offset", &error);
            }
        }
    }

    /// Commits the stored offsets and waits for the broker's answer.
    fn commit(&self, consumer: &BaseConsumer<Self>) {
        if self.membership.is_transactional() {
            return self.commit_idle(consumer);
        }
        let prefilter = Arc::clone(&self.state().prefilter);
        if let Some(keeper) = prefilter.keeper() {
            keeper.flush();
            self.store_offsets(consumer);
        }
        match consumer.commit_consumer_state(CommitMode::Sync) {
            Ok(()) | Err(KafkaError::ConsumerCommit(Code::NoOffset)) => {}
            Err(error) => telemetry::offsets_not_committed(&error),
        }
    }

    /// Commits the offsets of partitions without records in flight, and waits for the broker's
    /// answer. Transactions commit the offsets of all other partitions.
    ///
    /// This cannot conflict with a transaction: none is open for these partitions, and none can
    /// begin while this thread waits.
    fn commit_idle(&self, consumer: &BaseConsumer<Self>) {
        let mut state = self.state();
        state.settle();
        let idle = state.idle();
        let topic = state.topic.clone();
        drop(state);
        if idle.is_empty() {
            return;
        }
        let mut list = TopicPartitionList::new();
        for (partition, next) in &idle {
            if let Err(error) = list.add_partition_offset(&topic, *partition, Offset::Offset(*next))
            {
                telemetry::minor_failure("commit an offset", &error);
            }
        }
        match consumer.commit(&list, CommitMode::Sync) {
            Ok(()) => self.state().committed(&idle),
            Err(error) => telemetry::offsets_not_committed(&error),
        }
    }

    /// Waits until these partitions have no records in flight, up to the drain deadline.
    fn drain(&self, consumer: &BaseConsumer<Self>, partitions: &[i32]) {
        let deadline = self.state().settings.drain_timeout;
        self.state().end_soon(partitions);
        let waiting = Stopwatch::start();
        loop {
            // Finished records return their tickets here, so that their offsets are committed.
            self.store_offsets(consumer);
            let out = self.state().in_flight_of(partitions);
            if out == 0 {
                return;
            }
            if waiting.elapsed() > deadline {
                telemetry::work_left_behind(out);
                return;
            }
            std::thread::sleep(Duration::from_millis(2));
        }
    }

    /// Waits until the source can take more records, for up to [`BEFORE_PAUSE`].
    fn wait_for_room(&self, consumer: &BaseConsumer<Self>, stop: &AtomicBool) {
        let waiting = Stopwatch::start();
        while self.state().is_full()
            && waiting.elapsed() < BEFORE_PAUSE
            && !stop.load(Ordering::Acquire)
        {
            std::thread::sleep(Duration::from_millis(1));
            self.store_offsets(consumer);
        }
    }

    /// Finds unreadable records, sends them to the consumer as dead letters, and continues after
    /// them.
    fn pass_unreadable(&self, consumer: &BaseConsumer<Self>) -> Result<(), Fault> {
        let state = self.state();
        let topic = state.topic.clone();
        let mut next = state.next_offsets();
        drop(state);
        let unread: Vec<i32> = next
            .iter()
            .filter(|(_, next)| next.is_none())
            .map(|(partition, _)| *partition)
            .collect();
        if !unread.is_empty() {
            // No record of these partitions was read yet, so they start at the committed offset, if
            // any.
            let committed = consumer.committed_offsets(self.list(unread), CALL_TIMEOUT)?;
            for (partition, next) in next.iter_mut().filter(|(_, next)| next.is_none()) {
                *next = match committed
                    .find_partition(&topic, *partition)
                    .map(|found| found.offset())
                {
                    Some(Offset::Offset(offset)) => Some(offset),
                    _ => None,
                };
            }
        }
        for records in unreadable::pass_over(consumer, &self.kafka, "read_committed", &topic, next)?
        {
            self.state().take_unreadable(records);
        }
        Ok(())
    }

    /// Seeks back to the first unfinished record of each truncated partition. The next call retries
    /// a failed seek.
    fn rewind(&self, consumer: &BaseConsumer<Self>) {
        let rewinds = self.state().rewinds();
        for (partition, next) in rewinds {
            let topic = self.state().topic.clone();
            match consumer.seek(&topic, partition, Offset::Offset(next), CALL_TIMEOUT) {
                Ok(()) => self.state().rewound(partition),
                Err(error) => telemetry::kafka_retried(&error),
            }
        }
    }

    /// Pauses partitions with too many records in flight, and resumes those with room again.
    ///
    /// The thread keeps polling while partitions are paused. Without polls, the broker would remove
    /// this member from the group (`max.poll.interval.ms`).
    fn balance(&self, consumer: &BaseConsumer<Self>) {
        let (pause, resume) = self.state().balance();
        if !pause.is_empty()
            && let Err(error) = consumer.pause(&self.list(pause))
        {
            telemetry::minor_failure("pause partitions", &error);
        }
        self.resume(consumer, resume);
    }

    fn resume(&self, consumer: &BaseConsumer<Self>, partitions: Vec<i32>) {
        if !partitions.is_empty()
            && let Err(error) = consumer.resume(&self.list(partitions))
        {
            telemetry::minor_failure("resume partitions", &error);
        }
    }

    fn list(&self, partitions: Vec<i32>) -> TopicPartitionList {
        let topic = self.state().topic.clone();
        let mut list = TopicPartitionList::new();
        partitions.into_iter().for_each(|partition| {
            drop(list.add_partition_offset(&topic, partition, Offset::Invalid))
        });
        list
    }
}

impl ClientContext for GroupContext {
    fn stats(&self, found: Statistics) {
        let state = self.state();
        statistics::export(&found);
        statistics::export_lag(&found, &state.topic, &state.done_offsets());
    }

    /// Reports that retention has deleted records before the consumer read them. librdkafka only
    /// logs this, with the facility `OFFSET`.
    fn log(&self, level: RDKafkaLogLevel, facility: &str, text: &str) {
        match (level, facility) {
            (RDKafkaLogLevel::Warning, "OFFSET") => {
                self.state().miss();
                // A consumer that has read nothing yet can begin in the middle of a topic.
                if !text.contains("(at offset 0 ") || self.state().prefilter.keeper().is_none() {
                    telemetry::records_expired(text);
                }
            }
            // Errors also arrive as results of a poll.
            _ => telemetry::minor_failure("use the Kafka client", &text),
        }
    }
}

impl ConsumerContext for GroupContext {
    fn pre_rebalance(&self, consumer: &BaseConsumer<Self>, rebalance: &Rebalance<'_>) {
        match rebalance {
            Rebalance::Assign(assigned) => {
                let partitions = ids(assigned);
                telemetry::rebalanced("assigned", &partitions);
                self.membership.assigned();
                self.state().assign(&partitions);
                start::choose(consumer, assigned, &mut self.state());
            }
            Rebalance::Revoke(partitions) => {
                let partitions = ids(partitions);
                if !partitions.is_empty() {
                    // The new owner starts at the committed offsets once this callback returns.
                    // Finish the work in flight and commit first, so that few records are repeated.
                    telemetry::rebalanced("revoked", &partitions);
                    self.drain(consumer, &partitions);
                    self.commit(consumer);
                    // The client keeps a pause across assignments. Resume the partitions now, or
                    // they would still be paused when they are assigned again.
                    let paused = self.state().paused_of(&partitions);
                    self.resume(consumer, paused);
                    self.state().revoke(&partitions);
                }
            }
            Rebalance::Error(error) => telemetry::minor_failure("rebalance", error),
        }
    }
}

fn ids(partitions: &TopicPartitionList) -> Vec<i32> {
    partitions
        .elements()
        .iter()
        .map(|element| element.partition())
        .collect()
}

/// Polls until the source is stopped, reaches its end, or fails. Then drains and commits.
pub(super) fn poll_until_ended(consumer: &BaseConsumer<GroupContext>, stop: &AtomicBool) {
    let group: &GroupContext = consumer.context();
    let until_end = group.state().settings.end == SourceEnd::EndOfTopic;
    let linger = group.state().settings.end_linger;
    let mut finished: Option<Stopwatch> = None;
    let mut committed = Stopwatch::start();
    while !stop.load(Ordering::Acquire) {
        group.membership.polled();
        group.store_offsets(consumer);
        group.rewind(consumer);
        group.wait_for_room(consumer, stop);
        group.balance(consumer);
        if group.membership.is_transactional() && committed.elapsed() >= COMMIT_INTERVAL {
            group.commit_idle(consumer);
            committed = Stopwatch::start();
        }
        // Stop once the end has lasted for the linger time. A new record restarts that time.
        let is_finished = until_end && group.state().is_finished();
        finished = is_finished.then(|| finished.take().unwrap_or_else(Stopwatch::start));
        if finished
            .as_ref()
            .is_some_and(|finished| finished.elapsed() >= linger)
        {
            break;
        }
        if let Err(fault) = poll_burst(consumer, group) {
            group.state().send(SourceItem::Failed(fault));
            break;
        }
    }
    // As on revocation: drain, commit, then fence the remaining work.
    let all: Vec<i32> = group.state().partitions();
    group.drain(consumer, &all);
    group.commit(consumer);
    let mut state = group.state();
    state.revoke(&all);
    state.close();
}

/// Polls up to one burst of records and filters them. Only the first poll waits.
///
/// A poll with a timeout returns `None` after a rebalance, so no burst spans one. Without a wait, it
/// also returns `None` after a commit, a log line or statistics. `None` therefore does not mean that
/// the queue is empty.
///
/// Records are polled one at a time. librdkafka's functions for many records can move its position
/// too far, so that it skips records after a pause.
fn poll_burst(consumer: &BaseConsumer<GroupContext>, group: &GroupContext) -> Result<(), Fault> {
    let mut burst = Vec::with_capacity(BURST);
    let mut bytes = 0;
    let mut wait = IDLE;
    let mut failed = None;
    while burst.len() < BURST && bytes < BURST_BYTES && failed.is_none() {
        match consumer.poll(wait) {
            None => break,
            Some(Ok(record)) => {
                bytes += record.key_len() + record.payload_len();
                burst.push(record);
            }
            Some(Err(KafkaError::PartitionEOF(partition))) => {
                let mut state = group.state();
                state.take(&burst);
                let position = consumer.position().ok().and_then(|positions| {
                    match positions.find_partition(&state.topic, partition)?.offset() {
                        Offset::Offset(next) => Some(next),
                        _ => None,
                    }
                });
                state.mark_end(partition, position);
                burst.clear();
            }
            Some(Err(error)) if unreadable::is_unreadable(&error) => {
                // Send the records polled before the error first, to keep the partition's order.
                group.state().take(&burst);
                burst.clear();
                if let Err(fault) = group.pass_unreadable(consumer) {
                    telemetry::kafka_retried(&fault);
                }
            }
            Some(Err(error)) => {
                let fault = fault_of(&error);
                if fault.kind == FaultKind::Configuration {
                    failed = Some(fault);
                } else {
                    telemetry::kafka_retried(&error);
                }
            }
        }
        wait = Duration::ZERO;
    }
    group.state().take(&burst);
    failed.map_or(Ok(()), Err)
}
