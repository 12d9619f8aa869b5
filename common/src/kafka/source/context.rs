//! Context of the source's client: its offsets, pauses and rebalance callbacks.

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
    error::{KafkaError, KafkaResult},
    types::RDKafkaErrorCode as Code,
};
use tokio::sync::mpsc;

use super::{membership::Membership, partitions::PartitionTable, start};
use crate::{
    Fault, FaultKind,
    clock::Stopwatch,
    kafka::{
        KafkaSettings,
        client::SignalledEnd,
        iam::signs_tokens,
        native,
        offsets::offset_in,
        reach::BrokerReach,
        statistics::{self, ClientMetrics},
        unreadable,
    },
    stream::{SourceEnd, SourceItem},
    telemetry,
};

/// How long the thread waits for records to finish before it pauses partitions. After a pause, the
/// client fetches and unpacks again from the next record, which is expensive for large records.
const WAIT_BEFORE_PAUSE: Duration = Duration::from_secs(1);

/// Timeout for a seek, and for reading committed offsets.
const CALL_TIMEOUT: Duration = Duration::from_secs(10);

/// Maximum wait of one poll of a member that leaves.
const LEAVING_POLL: Duration = Duration::from_millis(2);

/// Time for which a member that has left waits for a sign that its coordinator knows of that.
const LEAVING_TIMEOUT: Duration = Duration::from_millis(100);

/// Context of the client. The lock is never contended: rebalance callbacks run on the polling
/// thread, inside a poll.
pub(super) struct GroupContext {
    state: Mutex<PartitionTable>,
    pub(super) membership: Membership,
    pub(super) kafka: KafkaSettings,
    /// Whether the source must end, for its consumer or for a failure.
    pub(super) stop: Arc<AtomicBool>,
    end: SignalledEnd,
    lag: Mutex<telemetry::JobGauges>,
    metrics: ClientMetrics,
    pub(super) reach: BrokerReach,
    /// Whether the work of the client has ended. It then ignores rebalances.
    is_closed: AtomicBool,
    /// Whether the coordinator has refused the session timeout.
    is_session_refused: AtomicBool,
}

impl AsRef<SignalledEnd> for GroupContext {
    fn as_ref(&self) -> &SignalledEnd {
        &self.end
    }
}

impl GroupContext {
    pub(super) fn new(
        state: PartitionTable,
        membership: Membership,
        kafka: KafkaSettings,
        stop: Arc<AtomicBool>,
    ) -> Self {
        Self {
            lag: Mutex::default(),
            metrics: ClientMetrics::default(),
            reach: BrokerReach::of(&kafka),
            state: Mutex::new(state),
            membership,
            kafka,
            stop,
            end: SignalledEnd::default(),
            is_closed: AtomicBool::new(false),
            is_session_refused: AtomicBool::new(false),
        }
    }

    pub(super) fn state(&self) -> MutexGuard<'_, PartitionTable> {
        self.state.lock()
    }

    /// Returns the settings for a new client, if that can cure the failure of this one.
    pub(super) fn settings_to_rejoin(
        &self,
        consumer: &BaseConsumer<Self>,
    ) -> Option<KafkaSettings> {
        if self.is_session_refused.load(Ordering::Relaxed) {
            let kafka = self.kafka.with_long_session()?;
            tracing::info!("the brokers refuse a short session; joining the group with a long one");
            Some(kafka)
        } else if has_fenced_itself(consumer) {
            tracing::warn!("the session in the group has timed out; joining the group again");
            Some(self.kafka.clone())
        } else if self.reach.has_lost_coordinator() {
            tracing::warn!(
                "the coordinator of the group has moved or is away; joining the group again"
            );
            Some(self.kafka.clone())
        } else {
            None
        }
    }

    /// Processes returned tickets and stores the watermark of each partition. The client later
    /// commits the stored offsets.
    ///
    /// Offsets are stored only up to the first unfinished record. After a crash, that record is
    /// therefore read again.
    pub(super) fn store_offsets(&self, consumer: &BaseConsumer<Self>) {
        if self.membership.is_transactional() {
            self.state().settle();
            return;
        }

        let mut state = self.state();
        state.settle();
        for (partition, last_done) in state.advanced() {
            // Stores the offset after `last_done`. Fails only if the partition was revoked
            // meanwhile.
            let stored = state
                .labelled(&[(partition, last_done + 1)])
                .and_then(|list| consumer.store_offsets(&list));
            if let Err(error) = stored {
                telemetry::minor_failure("store an offset", &error);
            }
        }
    }

    /// Commits the stored offsets and waits for the broker's response, before some partitions end.
    pub(super) fn commit(&self, consumer: &BaseConsumer<Self>, ending: &[i32]) {
        if self.membership.is_transactional() {
            self.commit_idle(consumer);
            return;
        }

        let prefilter = Arc::clone(&self.state().prefilter);
        if let Some(keeper) = prefilter.keeper() {
            keeper.flush();
            self.store_offsets(consumer);
        }

        let committed = self.commit_due(consumer).and_then(|()| {
            self.reach.keep_brokers_during(consumer.client(), || {
                consumer.commit_consumer_state(CommitMode::Sync)
            })
        });
        match committed {
            // `NoOffset` only says that there is nothing new to commit.
            Ok(()) | Err(KafkaError::ConsumerCommit(Code::NoOffset)) => {
                self.state().confirm(ending.iter().copied());
            }
            Err(error) => telemetry::offsets_not_committed(&error),
        }
    }

    /// Commits the offsets that the keeper of the positions wants committed now, and waits for the
    /// broker's response. The client itself commits an offset only if that has advanced, and not for
    /// a new label.
    pub(super) fn commit_due(&self, consumer: &BaseConsumer<Self>) -> KafkaResult<()> {
        let due = self.state().due_commits();
        if !due.is_empty() {
            let list = self.state().labelled(&due)?;
            self.commit_list(consumer, &list)?;
            self.state().committed(&due);
            self.state().confirm(due.iter().map(|(id, _)| *id));
        }
        Ok(())
    }

    /// Commits the offsets of partitions without records in flight, and waits for the broker's
    /// response. Transactions commit the offsets of all other partitions.
    ///
    /// This cannot conflict with a transaction: none is open for these partitions, and none can
    /// begin while this thread waits.
    pub(super) fn commit_idle(&self, consumer: &BaseConsumer<Self>) {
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
            if let Err(error) = self
                .membership
                .add_offset(&mut list, &topic, *partition, *next)
            {
                telemetry::minor_failure("commit an offset", &error);
            }
        }

        match self.commit_list(consumer, &list) {
            Ok(()) => self.state().committed(&idle),
            Err(error) => telemetry::offsets_not_committed(&error),
        }
    }

    /// Commits these offsets, and waits for the broker's response.
    fn commit_list(
        &self,
        consumer: &BaseConsumer<Self>,
        list: &TopicPartitionList,
    ) -> Result<(), KafkaError> {
        let commit = || consumer.commit(list, CommitMode::Sync);
        self.reach.keep_brokers_during(consumer.client(), commit)
    }

    /// Waits until the source can take more records, for up to [`WAIT_BEFORE_PAUSE`].
    pub(super) fn wait_for_capacity(&self, consumer: &BaseConsumer<Self>, stop: &AtomicBool) {
        let waiting = Stopwatch::start();
        while self.state().is_full()
            && waiting.elapsed() < WAIT_BEFORE_PAUSE
            && !stop.load(Ordering::Acquire)
        {
            // The pause grows, or the threads of many topics would take the processor from their sink.
            std::thread::sleep(Duration::from_millis(1).max(waiting.elapsed() / 16));
            self.store_offsets(consumer);
        }
    }

    /// Finds unreadable records, sends them to the consumer as dead letters, and continues after
    /// them.
    pub(super) fn pass_unreadable(&self, consumer: &BaseConsumer<Self>) -> Result<(), Fault> {
        let state = self.state();
        let topic = state.topic.clone();
        let mut next_offsets = state.next_offsets();
        drop(state);

        // Partitions of which no record was read yet start at the committed offset, if any.
        let unread: Vec<i32> = next_offsets
            .iter()
            .filter(|(_, next)| next.is_none())
            .map(|(partition, _)| *partition)
            .collect();
        if !unread.is_empty() {
            let committed =
                consumer.committed_offsets(self.partition_list(unread), CALL_TIMEOUT)?;
            for (partition, next) in &mut next_offsets {
                if next.is_none() {
                    *next = offset_in(&committed, &topic, *partition);
                }
            }
        }

        let batches = unreadable::seek_past(
            consumer,
            &self.kafka,
            "read_committed",
            &topic,
            next_offsets,
        )?;
        for records in batches {
            self.state().take_unreadable(records);
        }
        Ok(())
    }

    /// Seeks back to the first unfinished record of each truncated partition. The next call retries
    /// a failed seek.
    pub(super) fn rewind(&self, consumer: &BaseConsumer<Self>) {
        let rewinds = self.state().rewinds();
        for (partition, next) in rewinds {
            let topic = self.state().topic.clone();
            match consumer.seek(&topic, partition, Offset::Offset(next), CALL_TIMEOUT) {
                Ok(()) => self.state().rewound(partition),
                Err(error) => telemetry::kafka_retried(&error.to_string()),
            }
        }
    }

    /// Pauses partitions with too many records in flight, and resumes those with room again.
    ///
    /// The thread keeps polling while partitions are paused. Without polls, the broker would remove
    /// this member from the group (`max.poll.interval.ms`).
    pub(super) fn balance(&self, consumer: &BaseConsumer<Self>) {
        let (pause, resume) = self.state().balance();
        if !pause.is_empty()
            && let Err(error) = consumer.pause(&self.partition_list(pause))
        {
            telemetry::minor_failure("pause partitions", &error);
        }
        self.resume(consumer, resume);
    }

    /// Ends the work of this client, which must have given up its partitions. Later rebalance callbacks do nothing.
    /// Returns the channel to the consumer: dropping it ends the source.
    ///
    /// The client revokes the partitions again when it closes. If another rebalance was still in its queue, the client
    /// does not wait for that callback, and a commit from there can abort the process (confluentinc/librdkafka#4792).
    pub(super) fn close(&self) -> Option<mpsc::UnboundedSender<SourceItem>> {
        self.is_closed.store(true, Ordering::Relaxed);
        self.state().close()
    }

    /// Leaves the group after [`Self::close`]. If a rebalance is under way, waits for its end first,
    /// which only helps while the process lives.
    ///
    /// With cooperative rebalancing, librdkafka closes a member without partitions without leaving. The next rebalance would
    /// then stall the whole group until the session has timed out.
    pub(super) fn leave(&self, consumer: &BaseConsumer<Self>) {
        // A static member keeps its place for its next start.
        if self.kafka.is_static() {
            return;
        }

        consumer.unsubscribe();
        let waiting = Stopwatch::start();
        while native::member_id(consumer).is_some()
            && waiting.elapsed() < self.kafka.session_timeout()
        {
            drop(consumer.poll(LEAVING_POLL));
        }
    }

    /// Returns whether the coordinator has handled the request of [`Self::leave`]. It answers in order, so the
    /// answer to any later request shows that.
    pub(super) fn has_left(&self, consumer: &BaseConsumer<Self>, partitions: Vec<i32>) -> bool {
        native::member_id(consumer).is_none()
            && consumer
                .committed_offsets(self.partition_list(partitions), LEAVING_TIMEOUT)
                .is_ok()
    }

    /// Begins to read new partitions. If their offsets cannot be read, ignores them, and ends the source or its client.
    fn take_over(&self, consumer: &BaseConsumer<Self>, assigned: &TopicPartitionList) {
        let partitions = ids(assigned);
        telemetry::rebalanced("assigned", &partitions);

        let mut state = self.state();
        if let Some(keeper) = state.prefilter.keeper() {
            // An open transaction of the last owner would block the request for the offsets.
            keeper.fence_owners(&partitions);
        }
        match start::group_offsets(consumer, assigned, &state, &self.stop) {
            Ok(Some(offsets)) => {
                self.membership.assigned();
                state.assign(&partitions);
                start::note_ends(consumer, &partitions, &mut state);
                start::choose(assigned, &offsets, &mut state);
                // The client also ends a revocation with an assignment, even if it has lost its session meanwhile.
                if let Some(keeper) = state.prefilter.keeper()
                    && native::member_id(consumer).is_some()
                {
                    keeper.joined();
                }
            }
            // The source was stopped during the request.
            Ok(None) => {}
            // No poll happens during that request, so the client cannot find brokers that have moved.
            Err(fault)
                if fault.kind == FaultKind::Unavailable
                    && state.settings.end != SourceEnd::EndOfTopic =>
            {
                telemetry::kafka_retried(&fault);
                self.reach.note_lost_coordinator();
            }
            Err(fault) => {
                state.send(SourceItem::Failed(fault));
                self.stop.store(true, Ordering::Release);
            }
        }
    }

    fn resume(&self, consumer: &BaseConsumer<Self>, partitions: Vec<i32>) {
        if !partitions.is_empty()
            && let Err(error) = consumer.resume(&self.partition_list(partitions))
        {
            telemetry::minor_failure("resume partitions", &error);
        }
    }

    fn partition_list(&self, partitions: Vec<i32>) -> TopicPartitionList {
        let topic = self.state().topic.clone();
        let mut list = TopicPartitionList::new();
        for partition in partitions {
            let _ = list.add_partition_offset(&topic, partition, Offset::Invalid);
        }
        list
    }
}

impl ClientContext for GroupContext {
    signs_tokens!();

    fn error(&self, error: KafkaError, reason: &str) {
        if error.rdkafka_error_code() == Some(Code::InvalidSessionTimeout) {
            self.is_session_refused.store(true, Ordering::Relaxed);
        }
        self.reach.note_error(&error, reason);
        self.end.note(&error, reason);
    }

    fn stats(&self, report: Statistics) {
        self.reach.note_statistics(&report);
        let state = self.state();
        self.metrics.export(&report);
        *self.lag.lock() = statistics::export_lag(&report, &state.topic, &state.done_offsets());
    }

    /// Reports that retention has deleted records before the consumer read them. librdkafka only
    /// logs this, with the facility `OFFSET`.
    fn log(&self, level: RDKafkaLogLevel, facility: &str, text: &str) {
        match (level, facility) {
            (RDKafkaLogLevel::Warning, "OFFSET") if !self.is_closed.load(Ordering::Relaxed) => {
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
        if self.is_closed.load(Ordering::Relaxed) {
            return;
        }

        match rebalance {
            Rebalance::Assign(assigned) => self.take_over(consumer, assigned),
            Rebalance::Revoke(partitions) => {
                let partitions = ids(partitions);
                if !partitions.is_empty() {
                    telemetry::rebalanced("revoked", &partitions);
                    let paused = self.state().paused_of(&partitions);
                    self.hand_over(consumer, &partitions);
                    // The client keeps a pause across assignments. Resume the partitions now, or
                    // they would still be paused when they are assigned again.
                    self.resume(consumer, paused);
                }
            }
            Rebalance::Error(error) => telemetry::minor_failure("rebalance", error),
        }
    }
}

/// Returns whether the broker has fenced a static member for a request without a member id.
///
/// librdkafka drops that id when its session times out, but still sends heartbeats. A
/// coordinator that was away itself still has the member, and takes them for those of a duplicate
/// (confluentinc/librdkafka#3437). A member that another process replaces keeps its id for a
/// session timeout, so it normally sees that error first.
fn has_fenced_itself(consumer: &BaseConsumer<GroupContext>) -> bool {
    let fatal = consumer.client().fatal_error();
    matches!(fatal, Some((Code::FencedInstanceId, _))) && native::member_id(consumer).is_none()
}

fn ids(partitions: &TopicPartitionList) -> Vec<i32> {
    partitions
        .elements()
        .iter()
        .map(|element| element.partition())
        .collect()
}
