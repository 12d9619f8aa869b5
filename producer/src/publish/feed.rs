//! Events that a program hands over one by one, and the answer to each.
//!
//! They need no reader and no thread. Deletions keep their place among the other events.

use std::{
    sync::{Arc, atomic::AtomicU64},
    task::Poll,
};

use bytes::Bytes;
use futures_util::{
    FutureExt as _, StreamExt as _,
    stream::{self, BoxStream},
};
use geoclaim_common::{
    Budget, Envelope, Fault, FaultKind, Setting, budget::Reservation, telemetry::trace,
};
use geoclaim_geometry::geojson::BodyCrs;
use tokio::sync::{mpsc, oneshot};

use super::{
    Publisher,
    event::{Prepared, PreparedEvent},
    input::InputItem,
    report::{Problem, ProblemKind, PublishCounters, add},
};
use crate::{
    history::forget_deleted,
    identity::EventIds,
    put::Putter,
    read::{CrsRule, InputBody, RawBody, ReadProblem, SourceLocation, degrees},
};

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

/// Where the result of an event goes.
pub(super) struct FeedReply {
    pub(super) answer: oneshot::Sender<Result<(), Fault>>,
    /// For a deletion, its counter.
    pub(super) deleted: Option<Arc<AtomicU64>>,
}

impl FeedReply {
    /// Says that the event is not published. `stop` is the fault that ends the run, if any.
    pub(super) fn refuse(
        self,
        problem: &Problem,
        stop: Option<&Fault>,
        counters: &PublishCounters,
    ) {
        // Each failed event counts as read.
        add(&counters.read, u64::from(self.deleted.is_some()));
        let kind = match problem.kind {
            ProblemKind::Failed => stop.map_or(FaultKind::Unavailable, |it| it.kind),
            ProblemKind::NoId | ProblemKind::Invalid => FaultKind::Malformed,
        };
        let detail = format!("cannot publish the event: {}", problem.problem);
        let _ = self.answer.send(Err(Fault::new(kind, detail)));
    }
}

impl FeedInput {
    /// Prepares the events concurrently, and returns them in their order. When `closing` ends, the queue
    /// takes no more, and the stream ends after those that it has.
    pub(super) fn prepared(
        self,
        publisher: Arc<Publisher>,
        putter: Arc<Putter>,
        closing: oneshot::Receiver<()>,
    ) -> BoxStream<'static, (Prepared, Option<FeedReply>)> {
        let Self {
            mut events,
            deleted,
            has_histories,
        } = self;
        let mut closing = closing.fuse();
        let queued = stream::poll_fn(move |context| {
            if let Poll::Ready(Err(_)) = closing.poll_unpin(context) {
                events.close();
            }
            events.poll_recv(context)
        });
        let budget = Budget::new(publisher.settings.in_flight_bytes);
        let admit = move |event: FeedEvent| {
            let budget = budget.clone();
            async move {
                let share = budget.take(event.content.length()).await;
                drop(event.room);
                (event.content, event.answer, share)
            }
        };
        let (concurrency, mut ids) = (publisher.settings.concurrency, EventIds::default());
        let prepare = move |(index, (content, answer, share)): (usize, _)| {
            let (publisher, putter) = (Arc::clone(&publisher), Arc::clone(&putter));
            let (place, event_id) = (SourceLocation::in_table(index as u64, false), ids.take());
            let deleted = matches!(content, FeedContent::Deletion(_)).then(|| Arc::clone(&deleted));
            async move {
                let mut prepared = match content {
                    FeedContent::Body(bytes) => {
                        let item = publisher.body_of_feed(RawBody { bytes, place });
                        let (source, item) = (SOURCE.into(), item.map(|body| (body, share)));
                        let begun = publisher.begin(InputItem { source, item });
                        publisher.complete(begun, &putter).await
                    }
                    FeedContent::Deletion(id) => {
                        publisher.deletion(id, place, share, has_histories).await
                    }
                };
                if let Ok(event) = &mut prepared {
                    event.envelope.event_id = event_id;
                }
                (prepared, Some(FeedReply { answer, deleted }))
            }
        };
        let admitted = queued.then(admit).enumerate();
        admitted.map(prepare).buffered(concurrency).boxed()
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
}

impl Publisher {
    /// Checks what a reader checks for other input.
    fn body_of_feed(&self, raw: RawBody) -> Result<InputBody, ReadProblem> {
        let (length, most) = (raw.bytes.len() as u64, self.settings.body_bytes);
        if length > most {
            let problem =
                format!("the feature has {length} bytes, and the limit is {most}; raise the limit");
            return Err(ReadProblem::new(
                raw.place,
                Setting::BodyBytes.after(problem),
            ));
        }
        let crs = self.settings.measure.scan.crs;
        if let BodyCrs::Epsg(_) = crs {
            degrees::check(
                &raw,
                &geoclaim_common::system::ReferenceSystem::of_body(crs),
                CrsRule::of(crs),
                &self.notes,
            )?;
        }
        Ok(InputBody::new(raw, crs, CrsRule::of(crs)))
    }

    async fn deletion(
        &self,
        id: String,
        place: SourceLocation,
        share: Reservation,
        has_histories: bool,
    ) -> Prepared {
        if has_histories
            && let Err(fault) =
                Box::pin(forget_deleted(&self.store, std::slice::from_ref(&id))).await
        {
            return Err(Box::new(self.unready(
                SOURCE,
                place,
                fault.detail,
                Some(id),
            )));
        }
        Ok(Box::new(PreparedEvent {
            source: SOURCE.into(),
            place,
            envelope: Envelope {
                occurred_at: Some(self.clock.now()),
                ..Envelope::deleted(&id, "")
            },
            text: None,
            stored: None,
            share,
            span: trace::publish(SOURCE),
        }))
    }
}
