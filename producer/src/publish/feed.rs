//! Events that a program hands over one by one, and the answer to each.
//!
//! They come from `FeedSender` in the crate `geoclaim`, and need no reading thread. Deletions keep their
//! order among the other events.

use std::{
    sync::{Arc, atomic::AtomicU64},
    task::Poll,
    time::Duration,
};

use bytes::Bytes;
use futures_util::{
    FutureExt as _, StreamExt as _,
    stream::{self, BoxStream},
};
use geoclaim_common::{
    Envelope, Fault, Setting, budget::Reservation, clock::Stopwatch,
    telemetry::trace::publish_in_trace,
};
use geoclaim_sources::{
    EventMetadata,
    identity::EventIds,
    plumbing::trace_headers,
    read::{CrsRule, InputBody, RawBody, ReadProblem, SourceLocation},
};
use tokio::sync::{Semaphore, mpsc, oneshot};

use super::{
    EventOrder, Publisher,
    event::PreparedEvent,
    identify::{IdentifiedEvent, Identifying},
    input::InputItem,
    lanes::{ReleasedEvent, in_sending_order},
    measure::off_thread,
    memory::{InputReservation, MemoryBudgets},
    receipts::{FeedReply, ReceiptPosition, UNANSWERED_EVENTS},
};
use crate::{history::forget_deleted, put::Putter};

/// Name of the source in messages.
pub(super) const SOURCE: &str = "feed";

/// What an event of a feed says.
#[derive(Debug)]
pub enum FeedContent {
    /// GeoJSON of a feature.
    Body(Bytes),
    /// The same in a file of the sender. It takes no memory until it is read.
    Spooled(Bytes),
    /// Valid id of a feature to delete.
    Deletion(String),
}

/// An event that waits for the publisher.
#[derive(Debug)]
pub struct FeedEvent {
    /// What it says.
    pub content: FeedContent,
    /// Its id, version and time, which must be valid.
    pub metadata: EventMetadata,
    /// Runs since its sender has begun to send it.
    pub arrived: Stopwatch,
    /// Lives while the caller of a service waits for the event. After that, an independent feed sends no record.
    pub caller: Option<std::sync::Weak<()>>,
    /// Its reservation in the queue.
    pub queue_reservation: Reservation,
    /// Gets the result. It is dropped if the run ends without one.
    pub answer: oneshot::Sender<Result<(), Fault>>,
}

/// Input of [`Publisher::run_feed`].
#[derive(Debug)]
pub struct FeedInput {
    /// The events, in their order.
    pub events: mpsc::Receiver<FeedEvent>,
    /// Counts the published deletions, which the report does not have.
    pub deleted: Arc<AtomicU64>,
    /// Whether named runs of the topic have histories, which must forget a deleted feature.
    pub has_histories: bool,
    /// Time for each event, if the events are independent. The publisher must then have the order by feature.
    pub event_timeout: Option<Duration>,
}

/// What an event says, with its reservation of memory.
pub(super) enum AdmittedContent {
    Body(Bytes, InputReservation),
    Deletion(String, Reservation),
}

impl FeedInput {
    /// Prepares the events concurrently, and returns them in the order of sending. When `closing` ends, the
    /// queue takes no more, and the stream ends after those that it has.
    pub(super) fn prepared(
        self,
        publisher: Arc<Publisher>,
        putter: Arc<Putter>,
        closing: oneshot::Receiver<()>,
    ) -> BoxStream<'static, ReleasedEvent> {
        let has_histories = self.has_histories;
        let deleted = Arc::clone(&self.deleted);
        let budgets = MemoryBudgets::new(&publisher.settings, publisher.order);
        let unanswered = (publisher.order == EventOrder::Feature)
            .then(|| Arc::new(Semaphore::new(UNANSWERED_EVENTS)));
        let mut ids = EventIds::default();

        // The events come in their order, each when it has its reservation.
        let admitted = self
            .queue(closing)
            .enumerate()
            .then(move |(number, event)| {
                let number = number as u64;
                let budgets = Arc::clone(&budgets);
                let unanswered = unanswered.clone();
                let mut reply = FeedReply::new(event.answer, event.content.is_deletion(), &deleted);
                reply.event_id = ids.take();

                async move {
                    if let Some(unanswered) = unanswered {
                        // The semaphore is never closed.
                        let permit = unanswered.acquire_owned().await.ok();
                        reply.position = permit.map(|_permit| ReceiptPosition { number, _permit });
                    }
                    let content = event.content.admitted(budgets).await;
                    // The event is in the publisher's memory budget now, and frees its reservation in the queue.
                    drop(event.queue_reservation);
                    (
                        content,
                        event.metadata,
                        SourceLocation::in_table(number, false),
                        reply,
                    )
                }
            });

        let shared = Arc::clone(&publisher);
        let identifying = admitted
            .boxed()
            .map(move |(content, metadata, location, reply)| {
                let event =
                    shared.identify_content(content, metadata, location, &putter, has_histories);
                (event, Some(reply))
            });
        in_sending_order(identifying, &publisher).boxed()
    }

    /// Returns the events of the queue. When `closing` ends, it takes no more.
    pub(super) fn queue(self, closing: oneshot::Receiver<()>) -> BoxStream<'static, FeedEvent> {
        let mut events = self.events;
        let mut closing = closing.fuse();
        stream::poll_fn(move |context| {
            if let Poll::Ready(Err(_)) = closing.poll_unpin(context) {
                events.close();
            }
            events.poll_recv(context)
        })
        .boxed()
    }
}

impl FeedContent {
    /// Returns its size in bytes.
    pub fn length(&self) -> u64 {
        match self {
            Self::Body(bytes) | Self::Spooled(bytes) => bytes.len() as u64,
            Self::Deletion(id) => id.len() as u64,
        }
    }

    pub(super) fn is_deletion(&self) -> bool {
        matches!(self, Self::Deletion(_))
    }

    /// Waits until it has its reservation, in memory or in the spool.
    pub(super) async fn admitted(self, budgets: Arc<MemoryBudgets>) -> AdmittedContent {
        let (reservation, file) = budgets.reserve(self.length()).await;
        let bytes = match self {
            Self::Body(bytes) => bytes,
            Self::Spooled(bytes) => return AdmittedContent::Body(bytes, reservation),
            Self::Deletion(id) => {
                return AdmittedContent::Deletion(id, reservation.granted().await);
            }
        };
        if let Some(file) = file {
            let body = bytes.clone();
            if let Some(spooled) = off_thread(move || budgets.spooled(&body, file)).await {
                return AdmittedContent::Body(spooled, reservation);
            }
        }
        AdmittedContent::Body(bytes, InputReservation::Held(reservation.granted().await))
    }
}

impl Publisher {
    /// Begins to find the feature of an event that has its reservation.
    pub(super) fn identify_content(
        self: &Arc<Self>,
        content: AdmittedContent,
        metadata: EventMetadata,
        location: SourceLocation,
        putter: &Arc<Putter>,
        has_histories: bool,
    ) -> Identifying {
        match content {
            AdmittedContent::Body(bytes, reservation) => {
                let raw = RawBody {
                    bytes,
                    place: location,
                };
                let measured_item = self.measure_if_small(InputItem {
                    source: SOURCE.into(),
                    item: self
                        .body_of_feed(raw, metadata)
                        .map(|body| (body, reservation)),
                });
                self.identify(measured_item, putter)
            }
            AdmittedContent::Deletion(id, reservation) => self
                .deletion(id, metadata, location, reservation, has_histories)
                .at_once(),
        }
    }

    /// Checks the length of a body, as a reader does for other input.
    fn body_of_feed(
        &self,
        raw: RawBody,
        metadata: EventMetadata,
    ) -> Result<InputBody, ReadProblem> {
        let length = raw.bytes.len() as u64;
        let limit = self.settings.body_bytes;
        if length > limit {
            let problem = message!(
                "the feature has {length} bytes, and the limit is {limit}; hint: raise the limit"
            );
            return Err(ReadProblem::new(
                raw.place,
                Setting::BodyBytes.after(problem),
            ));
        }

        let crs = self.settings.measure.scan.crs;
        let rule = self.settings.crs_rule.unwrap_or_else(|| CrsRule::of(crs));
        let mut body = InputBody::new(raw, crs, rule);
        body.metadata = Some(Box::new(metadata));
        Ok(body)
    }

    /// Returns the event that deletes a feature. With `has_histories`, it first updates the stored
    /// run histories, so that the feature can return with its old content.
    fn deletion(
        self: &Arc<Self>,
        id: String,
        mut metadata: EventMetadata,
        location: SourceLocation,
        reservation: Reservation,
        has_histories: bool,
    ) -> IdentifiedEvent {
        let span = publish_in_trace(SOURCE, trace_headers(&mut metadata));
        let has_own_id = metadata.id.is_some();
        let envelope = metadata.apply_to(Envelope {
            occurred_at: Some(self.clock.now()),
            ..Envelope::deleted(&id, "")
        });
        let event = Box::new(PreparedEvent {
            has_own_id,
            ..PreparedEvent::new(SOURCE.into(), location, envelope, reservation, span)
        });
        if !has_histories {
            return IdentifiedEvent::Ready(Ok(event));
        }

        let publisher = Arc::clone(self);
        let work = async move {
            let id = &event.envelope.feature_id;
            match forget_deleted(&publisher.store, std::slice::from_ref(id)).await {
                Ok(()) => Ok(event),
                Err(fault) => Err(Box::new(event.failure(fault.message))),
            }
        };
        IdentifiedEvent::Pending(id, Box::pin(work))
    }
}
