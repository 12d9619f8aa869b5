//! Publishes the events of one run in their order, and waits for their deliveries.
//!
//! The events that are ready at one moment go to the writer together. None waits for further ones.

use std::{
    collections::{HashSet, VecDeque},
    future::Future,
    pin::pin,
    sync::Arc,
    time::Duration,
};

use ::metrics::counter;
use futures_util::{FutureExt as _, Stream, StreamExt, future::BoxFuture};
use geoclaim_common::{
    Envelope, Fault, FaultKind,
    clock::Stopwatch,
    stream::{OutgoingRecord, PendingWrite},
    task::in_task,
    telemetry::metrics,
};
use geoclaim_sources::read::{ReadProblem, SourceLocation};
use tokio::sync::{mpsc, oneshot, watch};

use super::{
    DRAIN, FilterAction, FilterDecision, InputJudge, Publisher, RowOutcome,
    event::{PreparedEvent, UnpublishedEvent},
    feed::FeedInput,
    held::HeldEvents,
    independent::IndependentFeed,
    input::{BATCH, InputItem},
    lanes::{ReleasedEvent, in_sending_order},
    measure::off_thread,
    patch::stage::with_patches,
    receipts::{FeedReply, HeldReceipts},
    record::{AwaitedDelivery, DeliveryFailure, DeliveryOutcome, deliver},
    report::{ProblemKind, add},
};
use crate::{history::RunHistory, put::Putter};

/// Run of a publisher.
pub(super) struct PublishRun<'a> {
    publisher: &'a Publisher,
    putter: Arc<Putter>,
    history: RunHistory,
    /// Number of events that the change filter has held back.
    skipped: u64,
    /// Features with an event that was not published. Their later events are not sent. Empty for a feed.
    failed_features: HashSet<String>,
    receipts: HeldReceipts,
    /// Events without a result, in their order: those of `deliveries`, and then those of `batch`.
    in_flight: VecDeque<EventInFlight>,
    deliveries: VecDeque<RecordDelivery>,
    /// Records with inline bodies that the writer does not have yet.
    batch: Vec<OutgoingRecord>,
    /// Time since the last acknowledgement of a record.
    since_acknowledgement: Stopwatch,
    stop_fault: Option<Fault>,
    /// Whether a shutdown leaves no more time for patches.
    is_stopping: watch::Receiver<bool>,
    /// Gets the index and the outcome of each row of a batch.
    pub(super) answer: Option<&'a mut (dyn FnMut(usize, RowOutcome) + Send)>,
}

/// Event that waits for the result of its record.
struct EventInFlight {
    sent: AwaitedDelivery,
    is_stored: bool,
    reply: Option<FeedReply>,
}

/// Record that the writer has.
enum RecordDelivery {
    Inline(PendingWrite),
    /// A task, which can check the body again while the run waits for the writer or the store.
    Stored(BoxFuture<'static, DeliveryOutcome>),
}

/// Prepares the input concurrently, and returns the events in the order of sending. This is not a method,
/// because the compiler then cannot prove that a run is `Send`.
fn prepared<'a>(
    publisher: &'a Publisher,
    putter: &'a Arc<Putter>,
    input: mpsc::Receiver<InputItem>,
    shutdown: impl Future<Output = ()>,
) -> impl Stream<Item = ReleasedEvent> {
    let shared = Arc::new(publisher.clone());
    let measured = Arc::clone(&shared).measured(input, shutdown);
    in_sending_order(
        measured.map(move |item| (shared.identify(item, putter), None)),
        publisher,
    )
}

impl<'a> PublishRun<'a> {
    pub(super) fn new(
        publisher: &'a Publisher,
        history: RunHistory,
        is_stopping: watch::Receiver<bool>,
    ) -> Self {
        Self {
            publisher,
            putter: Arc::new(Putter::new(
                Arc::clone(&publisher.store),
                publisher.settings.put(),
            )),
            history,
            skipped: 0,
            failed_features: HashSet::new(),
            receipts: HeldReceipts::default(),
            in_flight: VecDeque::new(),
            deliveries: VecDeque::new(),
            batch: Vec::new(),
            since_acknowledgement: Stopwatch::start(),
            stop_fault: None,
            is_stopping,
            answer: None,
        }
    }

    /// Publishes the events until the input ends, `shutdown` completes, or a fault stops the run.
    pub(super) async fn publish(
        &mut self,
        input: mpsc::Receiver<InputItem>,
        shutdown: impl Future<Output = ()>,
    ) {
        let putter = Arc::clone(&self.putter);
        // After a shutdown, take no more input, but finish the events that have been taken.
        let ready = prepared(self.publisher, &putter, input, shutdown);
        self.send_all(ready).await;
    }

    /// Reads the whole input, and holds the events that pass the change filter. Publishes them if the judge accepts the
    /// input, until `shutdown` completes or a fault stops the run.
    pub(super) async fn publish_judged(
        &mut self,
        input: mpsc::Receiver<InputItem>,
        judge: &dyn InputJudge,
        shutdown: impl Future<Output = ()> + Clone,
    ) {
        let publisher = self.publisher;
        let putter = Arc::clone(&self.putter);
        let mut held = HeldEvents::new(&publisher.settings.spool);
        let mut rejected_ids = Vec::new();
        let mut events = Box::pin(prepared(publisher, &putter, input, shutdown.clone()));
        while self.stop_fault.is_none()
            && let Some((event, _)) = events.next().await
        {
            match event {
                Ok(event) => {
                    let Some((event, _)) = self.pass_filter(event, None).await else {
                        continue;
                    };
                    let result;
                    if event.text.is_some() {
                        (result, held) = off_thread(move || (held.push(*event), held)).await;
                    } else {
                        result = held.push(*event);
                    }
                    self.stop_fault = result.err();
                }
                Err(mut failure) => {
                    rejected_ids.extend(failure.rejected_id.take());
                    self.fail(*failure, None);
                }
            }
        }
        drop(events);
        if self.stop_fault.is_some() {
            return;
        }

        let mut unsent = held.count;
        if shutdown.clone().now_or_never().is_none() {
            let report = publisher.counters.report(&publisher.settings.run, 0.0);
            match judge.accepts(report, &publisher.notes, rejected_ids).await {
                Ok(true) => {
                    let released = held.release(publisher, putter, shutdown);
                    self.send_all(released.inspect(|_| unsent -= 1)).await;
                }
                Ok(false) => self.history.forget_present(),
                Err(fault) => self.stop_fault = Some(fault),
            }
        }
        // Only a fault lets the other events count as failed.
        if self.stop_fault.is_none() {
            self.skipped += unsent;
        }
    }

    /// Publishes the events of a feed. After `shutdown`, the queue takes no more, and those in it
    /// are finished.
    pub(super) async fn publish_feed(
        &mut self,
        feed: FeedInput,
        shutdown: impl Future<Output = ()>,
    ) {
        let (open, closing) = oneshot::channel();
        let publisher = Arc::new(self.publisher.clone());
        let putter = Arc::clone(&self.putter);
        let publishing = async {
            let Some(timeout) = feed.event_timeout else {
                return self
                    .send_all(feed.prepared(publisher, putter, closing))
                    .await;
            };
            let independent = IndependentFeed {
                publisher,
                putter,
                timeout,
                is_stopping: self.is_stopping.clone(),
            };
            let mut outcomes = pin!(independent.outcomes(feed, closing));
            while self.stop_fault.is_none()
                && let Some((outcome, reply)) = outcomes.next().await
            {
                match outcome {
                    Ok(is_stored) => self.confirm(is_stored, Some(reply)),
                    Err(failure) => self.fail(*failure, Some(reply)),
                }
            }
        };
        // Dropping the sender closes the queue. This future never ends, so publishing goes on.
        let close = async {
            shutdown.await;
            drop(open);
            std::future::pending().await
        };

        tokio::select! {
            biased;
            () = close => {}
            () = publishing => {}
        }
    }

    /// Sends the events and handles their acknowledgements, until the stream ends or a fault stops
    /// the run. Then waits for the records in flight.
    async fn send_all(&mut self, ready: impl Stream<Item = ReleasedEvent>) {
        let ready = with_patches(ready, self.publisher, self.is_stopping.clone());
        let mut ready = pin!(ready.ready_chunks(BATCH));
        while self.stop_fault.is_none() {
            tokio::select! {
                biased;
                Some((event, outcome)) = self.next_delivery() => self.delivered(event, outcome),
                next = ready.next() => match next {
                    Some(events) => self.send_together(events).await,
                    None => break,
                },
            }
        }

        // After a fault, limit the wait for the records in flight: the broker may not come back.
        let timeout = if self.stop_fault.is_some() {
            DRAIN
        } else {
            Duration::MAX
        };
        let settle = async {
            while let Some((event, outcome)) = self.next_delivery().await {
                self.delivered(event, outcome);
            }
        };
        let _ = tokio::time::timeout(timeout, settle).await;
    }

    /// Returns the history of the run, the number of events that the change filter has held back, and the fault
    /// that stopped the run, if any.
    pub(super) fn end(self) -> (RunHistory, u64, Option<Fault>) {
        (self.history, self.skipped, self.stop_fault)
    }

    /// Sends events, up to the one that stops the run.
    async fn send_together(&mut self, events: Vec<ReleasedEvent>) {
        for (event, reply) in events {
            match event {
                Ok(event) => {
                    // Earlier records must neither follow this one, nor wait for the store.
                    if event.text.is_some() {
                        self.write_batch().await;
                    }
                    self.send(event, reply).await;
                }
                Err(failure) => self.fail(*failure, reply),
            }
            if self.stop_fault.is_some() {
                break;
            }
        }
        self.write_batch().await;
    }

    async fn write_batch(&mut self) {
        if !self.batch.is_empty() {
            let records = std::mem::take(&mut self.batch);
            let pending = self.publisher.writer.send_together(records).await;
            self.deliveries
                .extend(pending.into_iter().map(RecordDelivery::Inline));
        }
    }

    /// Waits for the oldest record in flight, if there is one. Can be cancelled.
    async fn next_delivery(&mut self) -> Option<(EventInFlight, DeliveryOutcome)> {
        let outcome = match self.deliveries.front_mut()? {
            RecordDelivery::Inline(pending) => pending
                .settled()
                .await
                .map_err(DeliveryFailure::Unacknowledged),
            RecordDelivery::Stored(task) => task.await,
        };
        self.deliveries.pop_front();
        Some((self.in_flight.pop_front()?, outcome))
    }

    /// Gives an event its id, and returns it if it must be sent. Its body is then stored, or ready for that.
    async fn pass_filter(
        &mut self,
        mut event: Box<PreparedEvent>,
        mut reply: Option<FeedReply>,
    ) -> Option<(Box<PreparedEvent>, Option<FeedReply>)> {
        let publisher = self.publisher;
        let has_own_id = event.has_own_id;
        let envelope = &mut event.envelope;
        // The events of a feature must keep their order, so none is sent after a failed one.
        if self.failed_features.contains(&envelope.feature_id) {
            let problem = message!(
                "cannot publish the event: an earlier event of the feature failed; hint: repeat the run"
            );
            self.fail(event.failure(problem), reply);
            return None;
        }
        if event.is_decided {
            return Some((event, reply));
        }

        if !has_own_id && let Some(reply) = &mut reply {
            envelope.event_id = std::mem::take(&mut reply.event_id);
        }
        let decision = match &publisher.change_filter {
            Some(filter) => {
                filter
                    .decide(envelope, event.text.as_ref(), event.digest)
                    .await
            }
            None => Ok(FilterDecision {
                action: FilterAction::Send,
                is_repeated: false,
            }),
        };
        let mut decision = match decision {
            Ok(decision) => decision,
            Err(fault) if fault.kind == FaultKind::Rejected => {
                let problem = ReadProblem::new(event.location, fault.message);
                let failure = UnpublishedEvent::of_body(&event.source, &event.span, problem, false);
                self.fail(*failure, reply);
                return None;
            }
            Err(fault) => {
                self.stop_fault.get_or_insert(fault);
                return None;
            }
        };
        // An event of a feed has its id, and a history would grow without end.
        if reply.is_none()
            && publisher
                .change_filter
                .as_ref()
                .is_none_or(|filter| !filter.names_events())
        {
            decision.is_repeated = self.assign_event_id(envelope, has_own_id);
        }

        if decision.is_repeated {
            let counters = &publisher.counters;
            add(&counters.repeated_ids, 1);
            counters
                .repeated_id
                .get_or_init(|| envelope.feature_id.clone());
        }
        if decision.action != FilterAction::Send {
            if let Some(patcher) = &publisher.patcher {
                patcher.skipped(envelope);
            }
            self.skipped += 1;
            let outcome = match decision.action {
                FilterAction::Defer => RowOutcome::Deferred,
                _ => RowOutcome::Skipped,
            };
            self.answer(event.location, outcome);
            return None;
        }

        // The body was not compressed, because the event looked unchanged.
        if let Some(hashed) = event.unchanged.take() {
            event = match Box::pin(publisher.encode_and_put(event, *hashed, &self.putter)).await {
                Ok(event) => event,
                Err(failure) => {
                    self.fail(*failure, reply);
                    return None;
                }
            };
        }
        Some((event, reply))
    }

    /// Adds the record of an event to the batch, or sends it at once if its body is stored. First
    /// checks that body again if the last check expires before the delivery can end.
    async fn send(&mut self, event: Box<PreparedEvent>, reply: Option<FeedReply>) {
        let publisher = self.publisher;
        let Some((mut event, reply)) = self.pass_filter(event, reply).await else {
            return;
        };
        if let Some(body) = event.unstored.take() {
            event = match Box::pin(publisher.put_body(event, *body, &self.putter)).await {
                Ok(event) => event,
                Err(failure) => return self.fail(*failure, reply),
            };
        }
        let event = match publisher.renew_receipt(event, &self.putter).await {
            Ok(event) => event,
            Err(failure) => return self.fail(*failure, reply),
        };

        let (record, stored, sent) = publisher.record_of_event(*event);
        let is_stored = stored.is_some();
        if is_stored {
            let pending = publisher.writer.send(record).await;
            let task = in_task(deliver(pending, Arc::clone(&self.putter), stored));
            self.deliveries.push_back(RecordDelivery::Stored(task));
        } else {
            self.batch.push(record);
        }
        self.in_flight.push_back(EventInFlight {
            sent,
            is_stored,
            reply,
        });
    }

    /// Adds an event to the history, which sets its id unless the source has given it one. Returns
    /// whether its feature has occurred before.
    fn assign_event_id(&mut self, envelope: &mut Envelope, has_own_id: bool) -> bool {
        let own_id = std::mem::take(&mut envelope.event_id);
        let is_repeated = self.history.identify(envelope);
        if has_own_id {
            envelope.event_id = own_id;
        }
        is_repeated
    }

    fn delivered(&mut self, event: EventInFlight, outcome: DeliveryOutcome) {
        // Stop the run if the broker has acknowledged nothing for a whole delivery timeout.
        let is_silent = outcome.is_err()
            && self.since_acknowledgement.elapsed() >= self.publisher.settings.delivery();
        let location = event.sent.location;
        match event.sent.finish(outcome, is_silent) {
            Ok(()) => {
                self.confirm(event.is_stored, event.reply);
                self.answer(location, RowOutcome::Published);
            }
            Err(failure) => self.fail(*failure, event.reply),
        }
    }

    fn answer(&mut self, location: SourceLocation, outcome: RowOutcome) {
        if let Some(answer) = &mut self.answer {
            answer(location.index as usize, outcome);
        }
    }

    /// Counts a published event, and tells the sender of a feed that it is durable.
    fn confirm(&mut self, is_stored: bool, reply: Option<FeedReply>) {
        self.since_acknowledgement = Stopwatch::start();

        let counters = &self.publisher.counters;
        let (counter, outcome) = if is_stored {
            (&counters.stored, "stored")
        } else {
            (&counters.inline, "inline")
        };
        counter!(metrics::PUBLISHED, "outcome" => outcome).increment(1);
        if let Some(reply) = &reply
            && let Some(deleted) = &reply.deleted
        {
            add(deleted, 1);
        } else {
            add(&counters.published, 1);
            add(counter, 1);
        }

        if let Some(reply) = reply {
            self.receipts.confirm(reply);
        }
    }

    /// Counts an event that is not published and reports its problem. After the run has stopped,
    /// only counts the events.
    fn fail(
        &mut self,
        UnpublishedEvent {
            problem,
            feature_id,
            stop,
            ..
        }: UnpublishedEvent,
        reply: Option<FeedReply>,
    ) {
        let publisher = self.publisher;
        let counters = &publisher.counters;
        let (counter, outcome) = match problem.kind {
            ProblemKind::Failed => (&counters.failed, "failed"),
            ProblemKind::NoId | ProblemKind::Invalid => (&counters.rejected, "rejected"),
        };
        add(counter, 1);
        if problem.kind == ProblemKind::NoId {
            add(&counters.without_id, 1);
        }
        counter!(metrics::PUBLISHED, "outcome" => outcome).increment(1);

        if self.stop_fault.is_none() {
            (publisher.on_problem)(&problem);
        }
        if let (Some(patcher), Some(id)) = (&publisher.patcher, &feature_id) {
            patcher.failed(id);
        }
        match reply {
            // The sender of a feed learns of the failure, and can send the feature again.
            Some(reply) => self
                .receipts
                .refuse(reply, &problem, stop.as_ref(), counters),
            None => self.failed_features.extend(feature_id),
        }
        self.stop_fault = self.stop_fault.take().or(stop);
        self.answer(problem.place, RowOutcome::Unpublished(problem));
    }
}
