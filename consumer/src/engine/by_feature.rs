//! Processing of one partition in the [order by feature](crate::ConsumeOrder::Feature).
//!
//! Records are decoded and judged in offset order. Each one with slow work then waits
//! ([`super::delayed`]) while later records continue. The later records of its feature queue behind it.
//!
//! A queued record has neither a slot nor memory, and a fetched body goes to the sink at once. So a
//! holder of memory never waits for another record, which rules out a deadlock.

use std::{
    collections::{BTreeSet, HashMap, VecDeque},
    sync::Arc,
};

use futures_util::{
    StreamExt as _,
    future::BoxFuture,
    stream::{self, FuturesUnordered},
};
use geoclaim_common::{Fault, stream::Assignment};
use tokio::sync::mpsc;

use super::{
    record::{
        DelayedRecord, EngineContext, InFlightRecord, ParsedRecord, PendingChange, Processing,
        RecordResult,
    },
    slots::{MAX_WAITING, PartitionSlots},
};
use crate::feature_index::{ByHash, hash};

/// Maximum number of records that overtake a waiting one. The source remembers each of them, and they
/// are delivered again after a crash.
const MAX_PASSING: u64 = 100_000;

/// A record with slow work.
struct RunningRecord {
    feature: u64,
    /// Its number among the records of this task.
    number: u64,
    assignment: Arc<Assignment>,
    offset: i64,
    /// Whether it waits for a missing body.
    is_delayed: bool,
}

/// The unfinished records of a partition.
struct FeatureQueues {
    context: Arc<EngineContext>,
    ready: mpsc::Sender<PendingChange>,
    slots: PartitionSlots,
    /// At most one record of each feature.
    running: FuturesUnordered<BoxFuture<'static, (RunningRecord, Result<RecordResult, Fault>)>>,
    /// For each feature with a running record, its later records with their numbers.
    queues: HashMap<u64, VecDeque<(u64, ParsedRecord)>, ByHash>,
    /// Numbers of the running and the queued records.
    waiting: BTreeSet<u64>,
    /// Number of records so far.
    received: u64,
    /// Number of records that wait for a missing body.
    delayed: usize,
    /// First offset that is left to the next owner of the partition.
    dropped: Option<(Arc<Assignment>, i64)>,
}

/// Processes the records of one partition until the channel closes.
///
/// # Errors
/// Returns the fault that stops the consumer.
pub(super) async fn run(
    context: Arc<EngineContext>,
    records: mpsc::UnboundedReceiver<InFlightRecord>,
    ready: mpsc::Sender<PendingChange>,
    slots: PartitionSlots,
) -> Result<(), Fault> {
    let context = &context;
    let parsed_records = stream::unfold((records, None), |(mut records, latest)| async move {
        let record = records.recv().await?;
        let latest = record.timestamp.max(latest);
        Some((context.decode(record, latest).await, (records, latest)))
    });
    let mut parsed_records = std::pin::pin!(parsed_records);
    let mut queues = FeatureQueues {
        context: Arc::clone(context),
        ready,
        slots,
        running: FuturesUnordered::new(),
        queues: HashMap::default(),
        waiting: BTreeSet::new(),
        received: 0,
        delayed: 0,
        dropped: None,
    };

    let mut has_more = true;
    loop {
        let may_receive = has_more && queues.has_capacity();
        tokio::select! {
            biased;
            Some((record, result)) = queues.running.next() => queues.finish(record, result?).await,
            next = parsed_records.next(), if may_receive => match next {
                Some(next) => queues.receive(next).await,
                None => has_more = false,
            },
            else => return Ok(()),
        }
    }
}

impl FeatureQueues {
    fn has_capacity(&self) -> bool {
        self.waiting.len() < MAX_WAITING
            && self
                .waiting
                .first()
                .is_none_or(|first| self.received - first < MAX_PASSING)
    }

    /// Starts a record, or queues it behind a running one of its feature.
    async fn receive(&mut self, record: ParsedRecord) {
        self.received += 1;
        let number = self.received;
        let key = record.in_flight.record.key.as_deref().unwrap_or_default();
        let feature = record.feature.unwrap_or_else(|| hash(key));

        if let Some(queue) = self.queues.get_mut(&feature) {
            self.context.delayed.add(&record.in_flight.ticket);
            self.waiting.insert(number);
            queue.push_back((number, record));
        } else if self.start(feature, number, record).await {
            self.queues.insert(feature, VecDeque::new());
        }
    }

    /// Executes the next step of a record. Returns whether it is still running.
    async fn start(&mut self, feature: u64, number: u64, record: ParsedRecord) -> bool {
        let ticket = &record.in_flight.ticket;
        // The next owner would apply the earlier record after this one.
        if self.is_after_drop(ticket.assignment(), ticket.offset()) {
            return false;
        }

        let running = RunningRecord {
            feature,
            number,
            assignment: Arc::clone(ticket.assignment()),
            offset: ticket.offset(),
            is_delayed: false,
        };
        let work = match self.context.process(record) {
            Processing::Done(result) => {
                self.pass_on(result).await;
                return false;
            }
            Processing::Slow(work) => work,
        };

        // Before any later record continues: a sink that commits offsets must not commit past this one.
        self.context
            .delayed
            .add_offset(&running.assignment, running.offset);
        self.waiting.insert(number);
        let context = Arc::clone(&self.context);
        let slots = self.slots.clone();
        self.running.push(Box::pin(async move {
            // The first `await` waits for a slot and for memory, and the second one for the work.
            let (result, _slot) = context.start(work, &slots).await.await;
            (running, result)
        }));
        true
    }

    /// Handles the result of slow work. Then continues with the queue of its feature.
    async fn finish(&mut self, record: RunningRecord, result: RecordResult) {
        self.delayed -= usize::from(record.is_delayed);
        match result {
            RecordResult::DelayedRecord(delayed) => return self.delay(record, *delayed),
            RecordResult::Ended => self.note_drop(&record),
            result => self.pass_on(result).await,
        }
        self.waiting.remove(&record.number);

        let mut queue = self.queues.remove(&record.feature).unwrap_or_default();
        while let Some((number, next)) = queue.pop_front() {
            self.waiting.remove(&number);
            if self.start(record.feature, number, next).await {
                self.queues.insert(record.feature, queue);
                return;
            }
        }
    }

    /// Lets a record wait for its missing body.
    fn delay(&mut self, mut record: RunningRecord, delayed: DelayedRecord) {
        // Only the first waiting record is logged, so that an outage does not flood the log.
        if self.delayed == 0 {
            delayed.log_wait(&self.context);
        }

        self.delayed += 1;
        record.is_delayed = true;
        let context = Arc::clone(&self.context);
        let slots = self.slots.clone();
        self.running.push(Box::pin(async move {
            (record, context.wait_for_body(delayed, &slots).await)
        }));
    }

    /// Passes the change of a record to the sink, if it has one.
    async fn pass_on(&mut self, result: RecordResult) {
        if let RecordResult::PendingChange(change) = result {
            // The receiver is dropped only when the consumer stops. The offset does not advance,
            // so the record will be delivered again.
            let _ = self.ready.send(*change).await;
        }
    }

    /// Notes a record whose work has ended without an outcome.
    fn note_drop(&mut self, record: &RunningRecord) {
        let RunningRecord {
            assignment, offset, ..
        } = record;
        // The later records of a revoked partition are fenced anyway.
        if self.context.delayed.has(assignment, *offset)
            && !assignment.is_revoked()
            && !self.is_after_drop(assignment, *offset)
        {
            self.dropped = Some((Arc::clone(assignment), *offset));
        }
    }

    fn is_after_drop(&self, assignment: &Arc<Assignment>, offset: i64) -> bool {
        self.dropped.as_ref().is_some_and(|(dropped_from, first)| {
            Arc::ptr_eq(dropped_from, assignment) && *first < offset
        })
    }
}
