//! Handle on a consumer's group membership, for committing offsets in transactions.

use std::{
    fmt,
    sync::{
        Arc, OnceLock, Weak,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::Duration,
};

use parking_lot::Mutex;
use rdkafka::{
    Offset, TopicPartitionList,
    consumer::{BaseConsumer, Consumer, ConsumerContext, ConsumerGroupMetadata},
    error::KafkaResult,
};

use crate::clock::Stopwatch;

/// Client that knows its identity in a consumer group.
trait GroupMember: Send + Sync {
    fn identity(&self) -> Option<ConsumerGroupMetadata>;
}

impl<C: ConsumerContext> GroupMember for BaseConsumer<C> {
    fn identity(&self) -> Option<ConsumerGroupMetadata> {
        self.group_metadata()
    }
}

/// Handle on the group membership of a source.
///
/// Created before the source, because the transactional writer needs it, and the source delivers
/// records as soon as it is open.
#[derive(Clone, Default)]
pub struct Membership(Arc<MembershipState>);

#[derive(Default)]
struct MembershipState {
    consumer: Mutex<Option<Weak<dyn GroupMember>>>,
    assignments: AtomicU64,
    last_poll: Mutex<Option<Stopwatch>>,
    is_transactional: AtomicBool,
    offset_label: OnceLock<String>,
}

impl Membership {
    /// Returns the number of assignments so far.
    pub fn assignments(&self) -> u64 {
        self.0.assignments.load(Ordering::Acquire)
    }

    /// Returns the time since the source last polled, or `None` before its first poll. A source
    /// that does not poll for minutes is stuck, and its group removes it.
    pub fn since_last_poll(&self) -> Option<Duration> {
        self.0.last_poll.lock().as_ref().map(Stopwatch::elapsed)
    }

    /// Sets the metadata of the offsets that a transactional member commits. Only the first call counts.
    pub fn label_offsets(&self, label: String) {
        self.0.offset_label.get_or_init(|| label);
    }

    /// Adds an offset to a list that this member commits.
    pub(in crate::kafka) fn add_offset(
        &self,
        list: &mut TopicPartitionList,
        topic: &str,
        partition: i32,
        next: i64,
    ) -> KafkaResult<()> {
        let mut element = list.add_partition(topic, partition);
        if let Some(label) = self.0.offset_label.get() {
            element.set_metadata(label);
        }
        element.set_offset(Offset::Offset(next))
    }

    pub(super) fn polled(&self) {
        *self.0.last_poll.lock() = Some(Stopwatch::start());
    }

    /// Declares that offsets are committed in transactions. Must be called before the source opens.
    pub(in crate::kafka) fn be_transactional(&self) {
        self.0.is_transactional.store(true, Ordering::Release);
    }

    pub(super) fn is_transactional(&self) -> bool {
        self.0.is_transactional.load(Ordering::Acquire)
    }

    pub(super) fn assigned(&self) {
        self.0.assignments.fetch_add(1, Ordering::AcqRel);
    }

    pub(super) fn join<C: ConsumerContext + 'static>(&self, consumer: &Arc<BaseConsumer<C>>) {
        *self.0.consumer.lock() = Some(Arc::downgrade(consumer) as _);
    }

    /// Returns the member's identity in the current generation of the group, or `None` without a
    /// source.
    pub(in crate::kafka) fn metadata(&self) -> Option<ConsumerGroupMetadata> {
        let consumer = self.0.consumer.lock().as_ref()?.upgrade()?;
        consumer.identity()
    }
}

impl fmt::Debug for Membership {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Membership")
            .field("assignments", &self.assignments())
            .finish_non_exhaustive()
    }
}
