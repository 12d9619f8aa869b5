//! Events that a program hands over one by one, and the answer to each.
//!
//! They come from `FeedSender` in the crate `geoclaim`, and need no reading thread. Deletions keep their
//! order among the other events.

use std::{
    future::ready,
    sync::{Arc, atomic::AtomicU64},
    task::Poll,
};

use bytes::Bytes;
use futures_util::{
    FutureExt as _, StreamExt as _,
    future::Either,
    stream::{self, BoxStream},
};
use geoclaim_common::{
    Envelope, Fault, Setting, budget::Reservation, task::in_task, telemetry::trace,
};
use geoclaim_geometry::geojson::BodyCrs;
use geoclaim_sources::{
    EventMetadata,
    identity::EventIds,
    read::{CrsRule, InputBody, RawBody, ReadProblem, SourceLocation, degrees},
};
use tokio::sync::{Semaphore, mpsc, oneshot};

use super::{
    EventOrder, Publisher,
    event::PreparedEvent,
    identify::IdentifiedEvent,
    input::InputItem,
    lanes::{FeatureLanes, ReleasedEvent, in_input_order},
    measure::off_thread,
    receipts::{FeedReply, ReceiptTurn, UNANSWERED_EVENTS},
    room::{BodyRoom, BodyShare},
};
use crate::{history::forget_deleted, put::Putter};

/// Name of the source in messages.
const SOURCE: &str = "feed";

/// What an event of a feed says.
#[derive(Debug)]
pub enum FeedContent {
    /// GeoJSON of a feature.
    Body(Bytes),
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
    /// Its room in the queue.
    pub room: Reservation,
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
}

/// Event that has left the queue.
struct AdmittedEvent {
    content: AdmittedContent,
    metadata: EventMetadata,
    location: SourceLocation,
    reply: FeedReply,
}

/// What such an event says, with its share of the memory.
enum AdmittedContent {
    Body(Bytes, BodyShare),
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
        let order = publisher.order;
        let makes_patches = publisher.patcher.is_some();
        let concurrency = publisher.settings.concurrency;

        let identifying = self.admitted(&publisher, closing).map(move |event| {
            let AdmittedEvent {
                content,
                metadata,
                location,
                reply,
            } = event;
            let identifying = match content {
                AdmittedContent::Body(bytes, share) => {
                    let item = publisher.body_of_feed(
                        RawBody {
                            bytes,
                            place: location,
                        },
                        metadata,
                    );
                    let measured_item = publisher.measure_if_small(InputItem {
                        source: SOURCE.into(),
                        item: item.map(|body| (body, share)),
                    });
                    publisher.identify(measured_item, &putter)
                }
                AdmittedContent::Deletion(id, share) => {
                    let event = publisher.deletion(id, metadata, location, share, has_histories);
                    Either::Left(ready(event))
                }
            };
            identifying.map(move |event| (event, Some(reply)))
        });

        match order {
            EventOrder::Input if makes_patches => identifying
                .map(completed)
                .map(in_task)
                .buffered(concurrency)
                .boxed(),
            EventOrder::Input => {
                in_input_order(identifying.map(completed).map(Box::pin), concurrency).boxed()
            }
            EventOrder::Feature => {
                FeatureLanes::new(in_input_order(identifying, concurrency), concurrency).boxed()
            }
        }
    }

    /// Returns the events in their order, each when there is room for it.
    fn admitted(
        self,
        publisher: &Publisher,
        closing: oneshot::Receiver<()>,
    ) -> BoxStream<'static, AdmittedEvent> {
        let mut events = self.events;
        let deleted = self.deleted;
        let mut closing = closing.fuse();
        let queue = stream::poll_fn(move |context| {
            if let Poll::Ready(Err(_)) = closing.poll_unpin(context) {
                events.close();
            }
            events.poll_recv(context)
        });

        let room = BodyRoom::new(&publisher.settings, publisher.order);
        let unanswered = (publisher.order == EventOrder::Feature)
            .then(|| Arc::new(Semaphore::new(UNANSWERED_EVENTS)));
        let mut ids = EventIds::default();
        queue
            .enumerate()
            .then(move |(number, event)| {
                let number = number as u64;
                let room = Arc::clone(&room);
                let unanswered = unanswered.clone();
                let is_deletion = matches!(event.content, FeedContent::Deletion(_));
                let mut reply = FeedReply {
                    answer: event.answer,
                    event_id: ids.take(),
                    deleted: is_deletion.then(|| Arc::clone(&deleted)),
                    turn: None,
                };

                async move {
                    if let Some(unanswered) = unanswered {
                        // The semaphore is never closed.
                        let permit = unanswered.acquire_owned().await.ok();
                        reply.turn = permit.map(|_room| ReceiptTurn { number, _room });
                    }
                    let content = event.content.admitted(room).await;
                    drop(event.room);
                    AdmittedEvent {
                        content,
                        metadata: event.metadata,
                        location: SourceLocation::in_table(number, false),
                        reply,
                    }
                }
            })
            .boxed()
    }
}

/// Waits until an event is ready to send, or has failed.
async fn completed(
    identifying: impl Future<Output = (IdentifiedEvent, Option<FeedReply>)>,
) -> ReleasedEvent {
    match identifying.await {
        (IdentifiedEvent::Ready(event), reply) => (event, reply),
        (IdentifiedEvent::Pending(_, work), reply) => (work.await, reply),
    }
}

impl FeedContent {
    /// Returns its size in bytes.
    pub fn length(&self) -> u64 {
        match self {
            Self::Body(bytes) => bytes.len() as u64,
            Self::Deletion(id) => id.len() as u64,
        }
    }

    /// Waits until there is room for it, in memory or in the spool.
    async fn admitted(self, room: Arc<BodyRoom>) -> AdmittedContent {
        let (share, file) = room.reserve(self.length()).await;
        let bytes = match self {
            Self::Body(bytes) => bytes,
            Self::Deletion(id) => return AdmittedContent::Deletion(id, share.granted().await),
        };
        if let Some(file) = file {
            let body = bytes.clone();
            if let Some(spooled) = off_thread(move || room.spooled(&body, file)).await {
                return AdmittedContent::Body(spooled, share);
            }
        }
        AdmittedContent::Body(bytes, BodyShare::Held(share.granted().await))
    }
}

impl Publisher {
    /// Checks what a reader checks for other input.
    fn body_of_feed(
        &self,
        raw: RawBody,
        metadata: EventMetadata,
    ) -> Result<InputBody, ReadProblem> {
        let length = raw.bytes.len() as u64;
        let limit = self.settings.body_bytes;
        if length > limit {
            let problem = format!(
                "the feature has {length} bytes, and the limit is {limit}; hint: raise the limit"
            );
            return Err(ReadProblem::new(
                raw.place,
                Setting::BodyBytes.after(problem),
            ));
        }

        let crs = self.settings.measure.scan.crs;
        if let BodyCrs::Epsg(_) = crs {
            degrees::check(
                &raw,
                &geoclaim_geometry::system::ReferenceSystem::of_body(crs),
                CrsRule::of(crs),
                &self.notes,
            )?;
        }

        let mut body = InputBody::new(raw, crs, CrsRule::of(crs));
        body.metadata = Some(Box::new(metadata));
        Ok(body)
    }

    fn deletion(
        self: &Arc<Self>,
        id: String,
        metadata: EventMetadata,
        location: SourceLocation,
        share: Reservation,
        has_histories: bool,
    ) -> IdentifiedEvent {
        let event = Box::new(PreparedEvent {
            source: SOURCE.into(),
            location,
            has_own_id: metadata.id.is_some(),
            envelope: metadata.apply_to(Envelope {
                occurred_at: Some(self.clock.now()),
                ..Envelope::deleted(&id, "")
            }),
            digest: None,
            text: None,
            stored: None,
            unchanged: None,
            draft: None,
            share,
            span: trace::publish(SOURCE),
        });
        if !has_histories {
            return IdentifiedEvent::Ready(Ok(event));
        }

        let publisher = Arc::clone(self);
        let work = async move {
            let id = &event.envelope.feature_id;
            match forget_deleted(&publisher.store, std::slice::from_ref(id)).await {
                Ok(()) => Ok(event),
                Err(fault) => Err(Box::new(event.failure(fault.detail))),
            }
        };
        IdentifiedEvent::Pending(id, Box::pin(work))
    }
}
