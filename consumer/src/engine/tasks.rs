//! Tasks of a running consumer: one for each partition, and one that applies the changes of all.

use std::{collections::HashMap, sync::Arc, time::Duration};

use geoclaim_common::{
    Fault,
    stream::IncomingRecord,
    telemetry::{JobGauges, metrics},
};
use tokio::{sync::mpsc, task::JoinSet};

use super::{
    Consumer,
    applied_check::AppliedCheck,
    apply, by_feature, partition,
    record::{EngineContext, InFlightRecord, PendingChange, RowFaults, RowPurpose},
    slots::PartitionSlots,
};
use crate::{ConsumeOrder, resolve::Resolver};

/// Maximum time that the tasks and the source get to end after the last record.
pub(super) const LAST_WORK: Duration = Duration::from_secs(5);

/// Running tasks.
pub(super) struct ConsumerTasks {
    context: Arc<EngineContext>,
    concurrency: usize,
    ready: Option<mpsc::Sender<PendingChange>>,
    lanes: HashMap<i32, mpsc::UnboundedSender<InFlightRecord>>,
    tasks: JoinSet<Result<(), Fault>>,
    is_aborted: bool,
    gauges: JobGauges,
    /// Whether the budgets are those of another engine, whose gauge has their bytes.
    borrows_memory: bool,
}

impl ConsumerTasks {
    /// Starts the tasks, for records or for `rows`.
    pub(super) fn start(consumer: &Consumer, rows: Option<RowPurpose>) -> Self {
        let consumer = consumer.clone();
        let mut settings = consumer.settings;
        let borrows_memory = rows.is_some() && consumer.budgets.is_some();
        let resolver = Resolver::new(
            consumer.store,
            Arc::clone(&consumer.clock),
            settings.retry,
            consumer.budgets.unwrap_or_else(|| settings.budgets()),
            Arc::clone(&consumer.counters),
        )
        .cache(consumer.cache);
        let applied_check = AppliedCheck::start(Arc::clone(&consumer.sink));
        let context = Arc::new(EngineContext {
            topic: settings.topic.clone(),
            areas: consumer.areas,
            resolver,
            sink: consumer.sink,
            dead_letters: consumer.dead_letters,
            features: consumer.features,
            clock: consumer.clock,
            retry: settings.retry,
            counters: consumer.counters,
            // Each row has another feature, and the offsets of rows can repeat.
            order: rows.map_or(consumer.order, |_| ConsumeOrder::Partition),
            overtaken: Default::default(),
            area_labels: Default::default(),
            applied_check,
            reports_progress: consumer.reports_progress,
            waits_for_room: consumer.waits_for_room,
            removal_guard: consumer.removal_guard,
            ordering: consumer.ordering,
            bookmarks: consumer.bookmarks,
            partial_fetch_bytes: settings.partial_fetch_bytes,
            knows_since: consumer.knows_since,
            rows,
            row_faults: Default::default(),
        });
        settings.batch_events = settings.batch_events_of(&*context.sink);
        let (ready, applied) = mpsc::channel(settings.batch_events);
        let concurrency = settings.concurrency;
        let mut tasks = JoinSet::new();
        tasks.spawn(apply::run(Arc::clone(&context), applied, settings));
        Self {
            context,
            concurrency,
            gauges: JobGauges::default(),
            borrows_memory,
            ready: Some(ready),
            lanes: HashMap::new(),
            tasks,
            is_aborted: false,
        }
    }

    /// Passes a record to the task of its partition, and starts the task if necessary.
    ///
    /// After an abort, the record is dropped. Its offset does not advance, so it will be delivered
    /// again.
    pub(super) fn give(&mut self, record: IncomingRecord) {
        let waiting = self.context.receive(record);
        self.pass(waiting.ticket.partition(), waiting);
    }

    /// Does the same for a record or a row that has been accepted. Those of one lane keep their order.
    pub(super) fn pass(&mut self, lane: i32, waiting: InFlightRecord) {
        let Some(ready) = self.ready.as_ref().filter(|_| !self.is_aborted) else {
            return;
        };
        let lane = self.lanes.entry(lane).or_insert_with(|| {
            let (sender, records) = mpsc::unbounded_channel();
            let context = Arc::clone(&self.context);
            let ready = ready.clone();
            let slots = PartitionSlots::new(self.concurrency);
            let tasks = &mut self.tasks;
            match context.order {
                ConsumeOrder::Partition => {
                    tasks.spawn(partition::run(context, records, ready, slots))
                }
                ConsumeOrder::Feature => {
                    tasks.spawn(by_feature::run(context, records, ready, slots))
                }
            };
            sender
        });
        let _ = lane.send(waiting);
    }

    /// Waits for a task to fail. Does not return if no task fails.
    pub(super) async fn failed(&mut self) -> Option<Fault> {
        match self.first_fault().await {
            Some(fault) => Some(fault),
            None => std::future::pending().await,
        }
    }

    /// Returns the first fault of a task, or `None` once all tasks have ended without one.
    async fn first_fault(&mut self) -> Option<Fault> {
        while let Some(ended) = self.tasks.join_next().await {
            match ended {
                Ok(Ok(())) => {}
                Ok(Err(fault)) => return Some(fault),
                Err(error) if error.is_cancelled() => {}
                Err(error) => {
                    return Some(Fault::unavailable(format!(
                        "cannot continue: a task of the consumer failed: {error}; hint: start the consumer again"
                    )));
                }
            }
        }
        None
    }

    /// Updates the gauges of the events in flight.
    pub(super) fn update_gauges(&self) {
        let context = &self.context;
        let (count, oldest) = context.counters.in_flight.oldest();
        let age = oldest.map_or(Duration::ZERO, |oldest| context.clock.now().since(oldest));
        let gauges = &self.gauges;
        gauges.set_in_sum(metrics::IN_FLIGHT_EVENTS, count as f64);
        gauges.set_in_max(metrics::OLDEST_EVENT_AGE, age.as_secs_f64());
        if !self.borrows_memory {
            let reserved = context.resolver.budgets().reserved_bytes();
            gauges.set_in_sum(metrics::IN_FLIGHT_BYTES, reserved as f64);
        }
    }

    /// Returns the rows that have failed so far.
    pub(super) fn row_faults(&self) -> RowFaults {
        std::mem::take(&mut *self.context.row_faults.lock())
    }

    pub(super) fn abort(&mut self) {
        self.is_aborted = true;
        self.lanes.clear();
        self.tasks.abort_all();
    }

    /// Ends the partition tasks, then the task that applies changes.
    pub(super) async fn finish(&mut self) -> Option<Fault> {
        // Closing the channels ends the partition tasks. The applying task ends once the last of
        // them has dropped its sender.
        self.lanes.clear();
        self.ready = None;
        // Records that are unfinished after the timeout will be delivered again.
        let fault = tokio::time::timeout(LAST_WORK, self.first_fault())
            .await
            .unwrap_or(None);
        self.tasks.shutdown().await;
        fault
    }
}
