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
    /// Features with an event that was not published. Their later events are not sent.
    held_back: HashSet<String>,
    receipts: HeldReceipts,
    /// Events without a result, in their order: those of `deliveries`, and then those of `batch`.
    in_flight: VecDeque<EventInFlight>,
    deliveries: VecDeque<RecordDelivery>,
    /// Records with inline bodies that the writer does not have yet.
    batch: Vec<OutgoingRecord>,
    /// Time since the last acknowledgement of a record.
    unacknowledged: Stopwatch,
    stopped: Option<Fault>,
    /// Whether a shutdown leaves no more time for patches.
    is_stopping: watch::Receiver<bool>,
}

/// Event that waits for the result of its record.
struct EventInFlight {
    source: Arc<str>,
    place: SourceLocation,
    feature_id: String,
    is_stored: bool,
    reply: Option<FeedReply>,
    sent: Stopwatch,
    sending: Span,
    _share: Reservation,
}

/// Record that the writer has.
enum RecordDelivery {
    Inline(PendingWrite),
    /// A task, which can look at the body again while the run waits for the writer or the store.
    Stored(BoxFuture<'static, DeliveryOutcome>),
}

/// The outer result shows whether a record was delivered. The inner result shows whether its body
/// was confirmed in the store afterwards.
type DeliveryOutcome = Result<Result<(), Fault>, Fault>;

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
        let putter = Arc::new(Putter::new(
            Arc::clone(&publisher.store),
            publisher.settings.put(),
        ));
        Self {
            publisher,
            putter,
            history,
            skipped: 0,
            held_back: HashSet::new(),
            receipts: HeldReceipts::default(),
            in_flight: VecDeque::new(),
            deliveries: VecDeque::new(),
            batch: Vec::new(),
            unacknowledged: Stopwatch::start(),
            stopped: None,
            is_stopping,
        }
    }

    /// Publishes the events until the input ends, `shutdown` completes, or a fault stops the run.
    pub(super) async fn publish(
        &mut self,
        input: mpsc::Receiver<InputItem>,
        shutdown: impl Future<Output = ()>,
    ) {
        let publisher = self.publisher;
        let putter = Arc::clone(&self.putter);
        // After a shutdown, take no more input, but finish the events that have been taken.
        let ready = prepared(publisher, &putter, input, shutdown);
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
        while self.stopped.is_none() {
            tokio::select! {
                biased;
                Some((event, outcome)) = self.next_delivery() => self.delivered(event, outcome),
                next = ready.next() => match next {
                    Some(events) => self.send_together(events).await,
                    None => break,
                },
            }
        }
        let is_stopped = self.stopped.is_some();
        let settle = async {
            while let Some((event, outcome)) = self.next_delivery().await {
                self.delivered(event, outcome);
            }
        };
        // After a fault, limit the wait for the records in flight: the broker may not come back.
        let longest = if is_stopped { DRAIN } else { Duration::MAX };
        let _ = tokio::time::timeout(longest, settle).await;
    }

    /// Returns the history of the run, the number of events that the gate has held back, and the fault
    /// that stopped the run, if any.
    pub(super) fn end(self) -> (RunHistory, u64, Option<Fault>) {
        (self.history, self.skipped, self.stopped)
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
                Err(unready) => self.fail(*unready, reply),
            }
            if self.stopped.is_some() {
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
            RecordDelivery::Inline(pending) => pending.settled().await.map(Ok),
            RecordDelivery::Stored(task) => task.await,
        };
        self.deliveries.pop_front();
        Some((self.in_flight.pop_front()?, outcome))
    }

    /// Adds the record of an event to the batch, or sends it at once if its body is stored. First
    /// checks that body again if the last check expires before the delivery can end.
    async fn send(&mut self, mut event: Box<PreparedEvent>, mut reply: Option<FeedReply>) {
        let publisher = self.publisher;
        let is_named = event.is_named;
        let envelope = &mut event.envelope;
        if self.held_back.contains(&envelope.feature_id) {
            let problem =
                "cannot publish the event: an earlier event of the feature failed; hint: repeat the run"
                    .to_owned();
            return self.fail(
                publisher.unready(
                    &event.source,
                    event.place,
                    problem,
                    Some(event.envelope.feature_id),
                ),
                reply,
            );
        }
        if let Some(reply) = reply.as_mut().filter(|_| !is_named) {
            envelope.event_id = std::mem::take(&mut reply.event_id);
        }
        let decided = match (&publisher.gate, event.digest) {
            (Some(gate), Some(digest)) => gate.decide_with_digest(envelope, digest).await,
            (Some(gate), None) => gate.decide_with_body(envelope, event.text.as_ref()).await,
            (None, _) => Ok(GateDecision {
                is_sent: true,
                // An event of a feed has its id, and a history would grow without end.
                is_repeated: reply.is_none() && self.identify(envelope, is_named),
            }),
        };
        let decision = match decided {
            Ok(decision) => decision,
            Err(fault) => return self.stopped = self.stopped.take().or(Some(fault)),
        };
        if decision.is_repeated {
            let counters = &publisher.counters;
            add(&counters.repeated_ids, 1);
            counters
                .repeated_id
                .get_or_init(|| envelope.feature_id.clone());
        }
        if !decision.is_sent {
            publisher.patcher.iter().for_each(|it| it.skipped(envelope));
            return self.skipped += 1;
        }

        if let Some(hashed) = event.unchanged.take() {
            let stored = Box::pin(publisher.encode_and_put(event, *hashed, &self.putter)).await;
            event = match stored {
                Ok(event) => event,
                Err(unready) => return self.fail(*unready, reply),
            };
        }
        let PreparedEvent {
            source,
            place,
            mut envelope,
            mut stored,
            share,
            span,
            ..
        } = *event;
        if let Some((body, seen)) = stored.as_deref_mut()
            && let Err(fault) = Box::pin(self.see_again(body, seen)).await
        {
            let unready = publisher
                .not_stored(&source, place, envelope.feature_id, fault, &self.putter)
                .await;
            return self.fail(unready, reply);
        }
        if let Some(patcher) = &publisher.patcher {
            patcher.finish(&mut envelope);
        }
        publisher.note_long_edges(&envelope);
        trace::identify(&span, &envelope);
        let sending = trace::send(&span, publisher.topic.as_deref());
        let mut record = record_of(&envelope, publisher.settings.form);
        let max_bytes = match stored {
            Some(_) => limits::CLAIM_RECORD_BYTES - 1,
            None => publisher.settings.inline_limit_bytes,
        };
        trace::inject(&sending, &mut record, max_bytes);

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
            place,
            feature_id: envelope.feature_id,
            is_stored,
            reply,
            sent: Stopwatch::start(),
            sending,
            _share: share,
        });
    }

    /// Adds an event to the history, which sets its id unless it is named. Returns whether its feature
    /// has occurred before.
    fn identify(&mut self, envelope: &mut Envelope, is_named: bool) -> bool {
        let own_id = std::mem::take(&mut envelope.event_id);
        let is_repeated = self.history.identify(envelope);
        if is_named {
            envelope.event_id = own_id;
        }
        is_repeated
    }

    /// Checks a body again until the check is valid for the whole delivery.
    async fn see_again(&mut self, body: &Body, seen: &mut PutReceipt) -> Result<(), Fault> {
        let delivery = self.publisher.settings.delivery();
        for _ in 0..MAX_CHECKS {
            if seen.lasts(delivery) {
                return Ok(());
            }
            *seen = self.publisher.put(&self.putter, body).await?;
        }
        match seen.lasts(delivery) {
            true => Ok(()),
            false => Err(Fault::unavailable(
                "cannot check the body in time: the store is too slow; hint: raise the publish deadline for the publisher and the sweep",
            ).about(Setting::PublishDeadline)),
        }
    }

    fn delivered(&mut self, event: EventInFlight, outcome: DeliveryOutcome) {
        if outcome.is_ok() {
            histogram!(metrics::DELIVERY_DURATION).record(event.sent.elapsed());
        }

        let counters = &self.publisher.counters;
        let (problem, fault, is_out) = match outcome {
            Ok(Ok(())) => {
                self.unacknowledged = Stopwatch::start();
                let (counter, outcome) = match event.is_stored {
                    true => (&counters.stored, "stored"),
                    false => (&counters.inline, "inline"),
                };
                counter!(metrics::PUBLISHED, "outcome" => outcome).increment(1);
                match event
                    .reply
                    .as_ref()
                    .and_then(|reply| reply.deleted.as_ref())
                {
                    Some(deleted) => add(deleted, 1),
                    None => {
                        add(&counters.published, 1);
                        add(counter, 1);
                    }
                }
                if let Some(reply) = event.reply {
                    self.receipts.confirm(reply);
                }
                return;
            }
            Ok(Err(fault)) => {
                let problem = "late acknowledgement: a sweep may have deleted the body, and it \
                               cannot be stored again";
                (problem, fault, false)
            }
            // Stop the run if the broker has acknowledged nothing for a whole delivery timeout.
            Err(fault) => {
                trace::fail(&event.sending, &fault.detail);
                let is_silent = self.unacknowledged.elapsed() >= self.publisher.settings.delivery();
                let is_out = is_silent && fault.kind == FaultKind::Unavailable;
                ("the record is not acknowledged", fault, is_out)
            }
        };
        let mut unready = self.publisher.unready(
            &event.source,
            event.place,
            format!("{problem}: {}", fault.detail),
            Some(event.feature_id),
        );
        unready.stop = Some(fault).filter(|fault| fault.kind == FaultKind::Configuration || is_out);
        self.fail(unready, event.reply);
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
        match problem.kind {
            ProblemKind::NoId => {
                add(&counters.rejected, 1);
                add(&counters.without_id, 1);
            }
            ProblemKind::Invalid => add(&counters.rejected, 1),
            ProblemKind::Failed => add(&counters.failed, 1),
        }
        let outcome = match problem.kind {
            ProblemKind::Failed => "failed",
            ProblemKind::NoId | ProblemKind::Invalid => "rejected",
        };
        counter!(metrics::PUBLISHED, "outcome" => outcome).increment(1);
        if self.stopped.is_none() {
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
            None => self.held_back.extend(feature_id),
        }
        self.stopped = self.stopped.take().or(stop);
    }
}

/// Waits for a record, and stores its body again if the acknowledgement comes after the publish
/// deadline. A sweep may have deleted the body before it could see the record.
async fn deliver_stored(
    pending: PendingWrite,
    putter: Arc<Putter>,
    (body, seen): (Body, PutReceipt),
) -> DeliveryOutcome {
    pending.acknowledged().await?;
    if seen.lasts(Duration::ZERO) {
        return Ok(Ok(()));
    }
    Ok(Box::pin(putter.put(&body)).await.map(drop))
}
