//! Tasks of a running consumer: one for each partition, and one that applies the changes of all.

use std::{collections::HashMap, sync::Arc, time::Duration};

use geoclaim_common::{
    Fault,
    stream::IncomingRecord,
    telemetry::{JobGauges, TopicScope, metrics},
};
use tokio::{sync::mpsc, task::JoinSet};

use super::{
    Consumer,
    applied_check::AppliedCheck,
    apply, by_feature, calls, partition,
    record::{EngineContext, InFlightRecord, PendingChange, RowFaults, RowPurpose},
    slots::PartitionSlots,
};
use crate::{ConsumeOrder, resolve::Resolver};

/// Maximum time that the tasks and the source get to end after the last record.
pub(super) const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(5);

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
        if rows == Some(RowPurpose::Retry) {
            // A missing body has had its time.
            settings.retry.fresh_window = Duration::ZERO;
        }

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
            calls: consumer.calls,
            dead_letters: consumer.dead_letters,
            features: consumer.features,
            clock: consumer.clock,
            retry: settings.retry,
            counters: consumer.counters,
            // The order by feature does not suit rows: no two have the same feature, and their offsets can repeat.
            order: if rows.is_some() {
                ConsumeOrder::Partition
            } else {
                consumer.order
            },
            delayed: Default::default(),
            area_labels: Default::default(),
            applied_check,
            reports_progress: consumer.reports_progress,
            waits_for_disk_space: consumer.waits_for_disk_space,
            batch_hook: consumer.batch_hook,
            removal_guard: consumer.removal_guard,
            ordering: consumer.ordering,
            bookmarks: consumer.bookmarks,
            partial_fetch_bytes: settings.partial_fetch_bytes,
            knows_since: consumer.knows_since,
            rows,
            row_faults: Default::default(),
            has_failed: Default::default(),
        });

        settings.batch_events = settings.batch_events_of(&*context.sink);
        let calls = context.calls.as_ref().map_or(1, |calls| calls.allowed);
        let (ready, changes) = mpsc::channel(settings.batch_events * calls);
        let concurrency = settings.concurrency;
        let mut tasks = JoinSet::new();
        let shared = Arc::clone(&context);
        tasks.spawn(TopicScope::current().around(async move {
            match shared.calls.as_deref() {
                Some(calls) => calls::run(&shared, calls, changes, &settings).await,
                None => apply::run(shared, changes, settings).await,
            }
        }));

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
    pub(super) fn dispatch(&mut self, record: IncomingRecord) {
        let in_flight = self.context.receive(record);
        self.send_to_lane(in_flight.ticket.partition(), in_flight);
    }

    /// Passes an accepted record or row to the task with the number `lane`, which keeps their order.
    pub(super) fn send_to_lane(&mut self, lane: i32, in_flight: InFlightRecord) {
        if self.is_aborted {
            return;
        }
        let Some(ready) = &self.ready else {
            return;
        };

        let lane = self.lanes.entry(lane).or_insert_with(|| {
            let (sender, records) = mpsc::unbounded_channel();
            let context = Arc::clone(&self.context);
            let ready = ready.clone();
            let slots = PartitionSlots::new(self.concurrency);
            let scope = TopicScope::current();
            match context.order {
                ConsumeOrder::Partition => self
                    .tasks
                    .spawn(scope.around(partition::run(context, records, ready, slots))),
                ConsumeOrder::Feature => self
                    .tasks
                    .spawn(scope.around(by_feature::run(context, records, ready, slots))),
            };
            sender
        });
        let _ = lane.send(in_flight);
    }

    /// Waits for a task to fail. Does not return if no task fails.
    pub(super) async fn next_fault(&mut self) -> Fault {
        match self.first_fault().await {
            Some(fault) => fault,
            None => std::future::pending().await,
        }
    }

    /// Returns the first fault of a task, or `None` once all tasks have ended without one.
    async fn first_fault(&mut self) -> Option<Fault> {
        while let Some(result) = self.tasks.join_next().await {
            match result {
                Ok(Ok(())) => {}
                Ok(Err(fault)) => return Some(fault),
                Err(error) if error.is_cancelled() => {}
                Err(error) => {
                    return Some(Fault::unavailable(message!(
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

        self.gauges
            .set_in_sum(metrics::IN_FLIGHT_EVENTS, count as f64);
        self.gauges
            .set_in_max(metrics::OLDEST_EVENT_AGE, age.as_secs_f64());
        if !self.borrows_memory {
            let reserved_bytes = context.resolver.budgets().reserved_bytes();
            self.gauges
                .set_in_sum(metrics::IN_FLIGHT_BYTES, reserved_bytes as f64);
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
        let fault = tokio::time::timeout(SHUTDOWN_TIMEOUT, self.first_fault())
            .await
            .unwrap_or(None);
        self.tasks.shutdown().await;
        fault
    }
}
