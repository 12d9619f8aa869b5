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

use ::metrics::{counter, histogram};
use futures_util::{Stream, StreamExt, future::BoxFuture};
use geoclaim_common::{
    Body, Envelope, Fault, FaultKind, Setting,
    budget::Reservation,
    clock::Stopwatch,
    limits,
    stream::{OutgoingRecord, PendingWrite},
    task::in_task,
    telemetry::{metrics, trace},
};
use geoclaim_sources::read::SourceLocation;
use tokio::sync::{mpsc, oneshot, watch};
use tracing::Span;

use super::{
    DRAIN, EventOrder, GateDecision, Publisher,
    event::{PreparedEvent, UnpublishedEvent},
    feed::FeedInput,
    input::{BATCH, InputItem},
    lanes::{FeatureLanes, ReleasedEvent, in_input_order},
    patch::stage::with_patches,
    prepare::record_of,
    receipts::{FeedReply, HeldReceipts},
    report::{ProblemKind, add},
};
use crate::{
    history::RunHistory,
    put::{PutReceipt, Putter},
};

/// Maximum number of times that a body is checked again before its record is sent. One is enough,
/// unless a check takes almost as long as the publish deadline.
const MAX_CHECKS: u32 = 3;

/// Run of a publisher.
pub(super) struct PublishRun<'a> {
    publisher: &'a Publisher,
    putter: Arc<Putter>,
    history: RunHistory,
    /// Number of events that the gate has held back.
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
}

/// Event that waits for the result of its record.
struct EventInFlight {
    source: Arc<str>,
    location: SourceLocation,
    feature_id: String,
    is_stored: bool,
    reply: Option<FeedReply>,
    sent: Stopwatch,
    send_span: Span,
    _share: Reservation,
}

/// Record that the writer has.
enum RecordDelivery {
    Inline(PendingWrite),
    /// A task, which can look at the body again while the run waits for the writer or the store.
    Stored(BoxFuture<'static, DeliveryOutcome>),
}

/// Reason why an event has failed after its record was sent.
enum DeliveryFailure {
    Unacknowledged(Fault),
    /// The record was acknowledged so late that its body had to be stored again, which failed.
    BodyUnconfirmed(Fault),
}

type DeliveryOutcome = Result<(), DeliveryFailure>;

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
    let concurrency = publisher.settings.concurrency;

    match publisher.order {
        EventOrder::Input => {
            let completing =
                measured.map(move |item| publisher.complete_beside_patches(item, putter));
            in_input_order(completing, concurrency)
                .map(|event| (event, None))
                .left_stream()
        }
        EventOrder::Feature => {
            let identifying = measured.map(move |item| shared.identify(item, putter));
            let identified = in_input_order(identifying, concurrency).map(|event| (event, None));
            FeatureLanes::new(identified, concurrency).right_stream()
        }
    }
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

    /// Does the same for a feed. After `shutdown`, it also finishes the events in its queue.
    pub(super) async fn publish_feed(
        &mut self,
        feed: FeedInput,
        shutdown: impl Future<Output = ()>,
    ) {
        let (open, closing) = oneshot::channel();
        let publisher = Arc::new(self.publisher.clone());
        let ready = feed.prepared(publisher, Arc::clone(&self.putter), closing);
        let close = async {
            shutdown.await;
            drop(open);
            std::future::pending().await
        };

        tokio::select! {
            biased;
            () = close => {}
            () = self.send_all(ready) => {}
        }
    }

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

    /// Returns the history of the run, the number of events that the gate has held back, and the fault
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

    /// Adds the record of an event to the batch, or sends it at once if its body is stored. First
    /// checks that body again if the last check expires before the delivery can end.
    async fn send(&mut self, mut event: Box<PreparedEvent>, mut reply: Option<FeedReply>) {
        let publisher = self.publisher;
        let has_own_id = event.has_own_id;
        let envelope = &mut event.envelope;
        if self.failed_features.contains(&envelope.feature_id) {
            let problem =
                "cannot publish the event: an earlier event of the feature failed; hint: repeat the run"
                    .to_owned();
            return self.fail(event.failure(problem), reply);
        }

        if !has_own_id && let Some(reply) = &mut reply {
            envelope.event_id = std::mem::take(&mut reply.event_id);
        }
        let decision = match (&publisher.gate, event.digest) {
            (Some(gate), Some(digest)) => gate.decide_with_digest(envelope, digest).await,
            (Some(gate), None) => gate.decide_with_body(envelope, event.text.as_ref()).await,
            (None, _) => Ok(GateDecision {
                is_sent: true,
                // An event of a feed has its id, and a history would grow without end.
                is_repeated: reply.is_none() && self.assign_event_id(envelope, has_own_id),
            }),
        };
        let decision = match decision {
            Ok(decision) => decision,
            Err(fault) => {
                self.stop_fault.get_or_insert(fault);
                return;
            }
        };

        if decision.is_repeated {
            let counters = &publisher.counters;
            add(&counters.repeated_ids, 1);
            counters
                .repeated_id
                .get_or_init(|| envelope.feature_id.clone());
        }
        if !decision.is_sent {
            if let Some(patcher) = &publisher.patcher {
                patcher.skipped(envelope);
            }
            self.skipped += 1;
            return;
        }

        if let Some(hashed) = event.unchanged.take() {
            let stored = Box::pin(publisher.encode_and_put(event, *hashed, &self.putter)).await;
            event = match stored {
                Ok(event) => event,
                Err(failure) => return self.fail(*failure, reply),
            };
        }
        let PreparedEvent {
            source,
            location,
            mut envelope,
            mut stored,
            share,
            span,
            ..
        } = *event;
        if let Some((body, receipt)) = stored.as_deref_mut()
            && let Err(fault) = Box::pin(self.renew_receipt(body, receipt)).await
        {
            let failure = UnpublishedEvent::not_stored(
                &source,
                location,
                envelope.feature_id,
                fault,
                &self.putter,
            )
            .await;
            return self.fail(failure, reply);
        }

        if let Some(patcher) = &publisher.patcher {
            patcher.finish(&mut envelope);
        }
        publisher.note_long_edges(&envelope);
        trace::identify(&span, &envelope);
        let send_span = trace::send(&span, publisher.topic.as_deref());
        let mut record = record_of(&envelope, publisher.settings.form);
        let max_bytes = match stored {
            Some(_) => limits::CLAIM_RECORD_BYTES - 1,
            None => publisher.settings.inline_limit_bytes,
        };
        trace::inject(&send_span, &mut record, max_bytes);

        let is_stored = stored.is_some();
        if let Some(stored) = stored {
            let pending = publisher.writer.send(record).await;
            let task = in_task(deliver_stored(pending, Arc::clone(&self.putter), *stored));
            self.deliveries.push_back(RecordDelivery::Stored(task));
        } else {
            self.batch.push(record);
        }
        self.in_flight.push_back(EventInFlight {
            source,
            location,
            feature_id: envelope.feature_id,
            is_stored,
            reply,
            sent: Stopwatch::start(),
            send_span,
            _share: share,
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

    /// Checks a body again until the check is valid for the whole delivery.
    async fn renew_receipt(&mut self, body: &Body, receipt: &mut PutReceipt) -> Result<(), Fault> {
        let delivery = self.publisher.settings.delivery();
        for _ in 0..MAX_CHECKS {
            if receipt.lasts(delivery) {
                return Ok(());
            }
            *receipt = self.publisher.put(&self.putter, body).await?;
        }
        if receipt.lasts(delivery) {
            return Ok(());
        }
        Err(Fault::unavailable(
            "cannot check the body in time: the store is too slow; hint: raise the publish deadline for the publisher and the sweep",
        )
        .about(Setting::PublishDeadline))
    }

    fn delivered(&mut self, event: EventInFlight, outcome: DeliveryOutcome) {
        if !matches!(outcome, Err(DeliveryFailure::Unacknowledged(_))) {
            histogram!(metrics::DELIVERY_DURATION).record(event.sent.elapsed());
        }

        let (problem, fault, is_outage) = match outcome {
            Ok(()) => return self.confirm(event.is_stored, event.reply),
            Err(DeliveryFailure::BodyUnconfirmed(fault)) => {
                let problem = "late acknowledgement: a sweep may have deleted the body, and it \
                               cannot be stored again";
                (problem, fault, false)
            }
            // Stop the run if the broker has acknowledged nothing for a whole delivery timeout.
            Err(DeliveryFailure::Unacknowledged(fault)) => {
                trace::fail(&event.send_span, &fault.detail);
                let is_silent =
                    self.since_acknowledgement.elapsed() >= self.publisher.settings.delivery();
                let is_outage = is_silent && fault.kind == FaultKind::Unavailable;
                ("the record is not acknowledged", fault, is_outage)
            }
        };

        let mut failure = UnpublishedEvent::failed(
            &event.source,
            event.location,
            event.feature_id,
            format!("{problem}: {}", fault.detail),
        );
        if fault.kind == FaultKind::Configuration || is_outage {
            failure.stop = Some(fault);
        }
        self.fail(failure, event.reply);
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
    }
}

/// Waits for a record, and stores its body again if the acknowledgement comes after the publish
/// deadline. A sweep may have deleted the body before it could see the record.
async fn deliver_stored(
    pending: PendingWrite,
    putter: Arc<Putter>,
    (body, receipt): (Body, PutReceipt),
) -> DeliveryOutcome {
    pending
        .acknowledged()
        .await
        .map_err(DeliveryFailure::Unacknowledged)?;
    if !receipt.lasts(Duration::ZERO) {
        Box::pin(putter.put(&body))
            .await
            .map_err(DeliveryFailure::BodyUnconfirmed)?;
    }
    Ok(())
}
