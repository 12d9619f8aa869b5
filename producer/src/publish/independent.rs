//! Publishes each event of a feed in a task of its own, so that an outage fails only the events that it touches.
//!
//! One loop admits the events in their order. It puts each into the queues for all that it will wait for: its
//! memory, a place among the uploads, and the permit of its feature. So an event never waits for a later one.
//!
//! An event keeps its permit until the writer has its record, or until it has failed and will never be sent. The
//! writer keeps the order from there on. So a failed event never follows a later one of its feature.
//!
//! An upload that has begun outlives its event, without the permit and without a record. So under overload, the line
//! to the store still carries bodies that the repeats of their events find there.

use std::{
    collections::HashMap,
    future::ready,
    sync::{Arc, Weak, atomic::AtomicU64},
    task::Poll,
    time::Duration,
};

use futures_util::{
    FutureExt as _, Stream, StreamExt as _,
    future::{BoxFuture, Either, maybe_done},
    stream::{self, FuturesUnordered},
};
use geoclaim_common::{FaultKind, Message, clock::Stopwatch, task::in_task};
use geoclaim_sources::{identity::EventIds, read::SourceLocation};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, oneshot, watch};

use super::{
    Problem, ProblemKind, Publisher,
    event::{Prepared, PreparedEvent, UnpublishedEvent},
    feed::{AdmittedContent, FeedEvent, FeedInput, SOURCE},
    identify::IdentifiedEvent,
    memory::{InputReservation, MemoryBudgets},
    patch::{LONGEST_WAIT, stage::begin_patch},
    receipts::FeedReply,
    record::deliver,
    report::add,
};
use crate::put::{Putter, waits::UploadWaits};

/// Whether the body of a published event is in the store.
type FeedOutcome = Result<bool, Box<UnpublishedEvent>>;

/// What all events of a feed share.
pub(super) struct IndependentFeed {
    pub(super) publisher: Arc<Publisher>,
    pub(super) putter: Arc<Putter>,
    pub(super) timeout: Duration,
    pub(super) is_stopping: watch::Receiver<bool>,
}

/// State of the loop that admits the events.
struct FeedAdmission {
    feed: Arc<IndependentFeed>,
    deleted: Arc<AtomicU64>,
    has_histories: bool,
    budgets: Arc<MemoryBudgets>,
    uploads: Arc<Semaphore>,
    permits: FeaturePermits,
    ids: EventIds,
    count: u64,
}

/// Event whose feature is known.
enum FeedPreparation {
    Ready(Box<PreparedEvent>),
    /// Work that measures and stores a large body. It ends with `None` if it has waited for too long.
    Upload(BoxFuture<'static, Option<Prepared>>),
}

/// Time that an event has, and what its failure is reported with.
struct Deadline {
    arrived: Stopwatch,
    caller: Option<Weak<()>>,
    timeout: Duration,
    location: SourceLocation,
    feature_id: Option<String>,
}

/// Lets the events of each feature go one after the other.
#[derive(Default)]
struct FeaturePermits(HashMap<String, Weak<Semaphore>>);

/// Permit of a semaphore, for which its future already has a place in the queue.
type QueuedPermit = BoxFuture<'static, Option<OwnedSemaphorePermit>>;

impl IndependentFeed {
    /// Returns the outcome of each event when it has one. When `closing` ends, the queue takes no more.
    pub(super) fn outcomes(
        self,
        input: FeedInput,
        closing: oneshot::Receiver<()>,
    ) -> impl Stream<Item = (FeedOutcome, FeedReply)> {
        let settings = &self.publisher.settings;
        let admission = FeedAdmission {
            budgets: MemoryBudgets::new(settings, self.publisher.order),
            uploads: Arc::new(Semaphore::new(settings.concurrency)),
            feed: Arc::new(self),
            deleted: Arc::clone(&input.deleted),
            has_histories: input.has_histories,
            permits: FeaturePermits::default(),
            ids: EventIds::default(),
            count: 0,
        };

        let admitted = stream::unfold(
            (admission, input.queue(closing)),
            |(mut admission, mut queue)| async move {
                let outcome = admission.admit(queue.next().await?).await;
                Some((outcome, (admission, queue)))
            },
        );

        // Outcomes come first. With `buffer_unordered`, a queue that is never empty would hold them all back.
        let mut admitted = Box::pin(admitted.fuse());
        let mut open = FuturesUnordered::new();
        stream::poll_fn(move |context| {
            loop {
                if let Poll::Ready(Some(outcome)) = open.poll_next_unpin(context) {
                    return Poll::Ready(Some(outcome));
                }
                match admitted.poll_next_unpin(context) {
                    Poll::Ready(Some(event)) => open.push(event),
                    Poll::Ready(None) if open.is_empty() => return Poll::Ready(None),
                    _ => return Poll::Pending,
                }
            }
        })
    }

    /// Waits for an upload. If the time of its event ends first, the upload goes on with its memory and its
    /// place, for at most the timeout of a put, and not after the end of the feed.
    async fn await_upload(
        &self,
        mut upload: BoxFuture<'static, Option<Prepared>>,
        deadline: &Deadline,
    ) -> Prepared {
        let awaited = "its body to be stored";
        match deadline.limit(awaited, &mut upload).await {
            Ok(event) => event.unwrap_or_else(|| Err(deadline.failure(awaited))),
            Err(failure) => {
                let upload = tokio::time::timeout(self.publisher.settings.put_timeout, upload);
                let mut is_stopping = self.is_stopping.clone();
                tokio::spawn(async move {
                    tokio::select! {
                        _ = upload => {}
                        _ = is_stopping.changed() => {}
                    }
                });
                Err(failure)
            }
        }
    }

    /// Stores a large body. Then waits for the permit of the event, sends its record, and waits for the
    /// acknowledgement.
    async fn publish(
        self: Arc<Self>,
        preparation: FeedPreparation,
        permit: QueuedPermit,
        event_id: String,
        deadline: Deadline,
    ) -> FeedOutcome {
        let publisher = &self.publisher;
        let mut event = match preparation {
            FeedPreparation::Ready(event) => event,
            FeedPreparation::Upload(upload) => self.await_upload(upload, &deadline).await?,
        };
        if !event.has_own_id {
            event.envelope.event_id = event_id;
        }

        let permit = deadline
            .limit("an earlier event of its feature", permit)
            .await?;
        // A patch must leave time for the rest, because its failure fails no event.
        if let Some(patcher) = &publisher.patcher
            && let Some(patching) = begin_patch(
                patcher,
                &mut event,
                LONGEST_WAIT.min(deadline.remaining() / 2),
                &self.is_stopping,
            )
            && let Some(patch) = patching.await
        {
            patch.write_to(&mut event.envelope);
        }
        let renewing = publisher.renew_receipt(event, &self.putter);
        let event = deadline.limit("the store", renewing).await??;

        // The caller may have sent a later change to another listener meanwhile.
        if deadline
            .caller
            .as_ref()
            .is_some_and(|caller| caller.strong_count() == 0)
        {
            return Err(deadline.unpublished("its caller has left".into()));
        }

        let is_stored = event.stored.is_some();
        let feature_id = event.envelope.feature_id.clone();
        let event_id = event.envelope.event_id.clone();
        let (record, stored, sent) = publisher.record_of_event(*event);
        let pending = deadline
            .limit("the topic", publisher.writer.send(record))
            .await?;
        // The writer has queued the record, so the next event of the feature cannot overtake it.
        drop(permit);

        let putter = Arc::clone(&self.putter);
        let mut delivery = Box::pin(async move {
            let outcome = deliver(pending, putter, stored).await;
            sent.finish(outcome, false).inspect(|()| {
                tracing::info!(feature_id, event_id, is_stored, "event published");
            })
        });
        match deadline.limit("the topic", &mut delivery).await {
            Ok(outcome) => outcome.map(|()| is_stored),
            Err(failure) => {
                // The writer still has the record. It keeps its memory, and its body must outlast a sweep.
                tokio::spawn(delivery);
                Err(failure)
            }
        }
    }
}

impl FeedAdmission {
    /// Waits until an event has its reservation, and its feature is known. Then starts its task.
    async fn admit(
        &mut self,
        event: FeedEvent,
    ) -> impl Future<Output = (FeedOutcome, FeedReply)> + use<> {
        let feed = Arc::clone(&self.feed);
        let mut deadline = Deadline {
            arrived: event.arrived,
            caller: event.caller,
            timeout: feed.timeout,
            location: SourceLocation::in_table(self.count, false),
            feature_id: None,
        };
        self.count += 1;
        let reply = FeedReply::new(event.answer, event.content.is_deletion(), &self.deleted);

        let waits = UploadWaits::new(event.arrived, feed.timeout);
        let putter = Arc::new(feed.putter.for_event(Arc::clone(&waits)));

        let identifying = async {
            let admitting = event.content.admitted(Arc::clone(&self.budgets));
            let content = deadline.limit("memory", admitting).await.inspect_err(|_| {
                // A failed deletion is counted as read when its reply is sent.
                let counters = &feed.publisher.counters;
                add(&counters.read, u64::from(reply.deleted.is_none()));
            })?;
            // The event is in the publisher's memory budget now, and frees its reservation in the queue.
            drop(event.queue_reservation);
            let identifying = feed.publisher.identify_content(
                with_limited_wait(content, &waits),
                event.metadata,
                deadline.location,
                &putter,
                self.has_histories,
            );
            deadline.limit("memory", identifying).await
        };

        let (feature_id, preparation) = match identifying.await {
            Ok(IdentifiedEvent::Ready(Ok(event))) => {
                let id = event.envelope.feature_id.clone();
                (id, FeedPreparation::Ready(event))
            }
            Ok(IdentifiedEvent::Pending(id, work)) => {
                let place = Arc::clone(&waits).in_queue(queue_for(Arc::clone(&self.uploads)));
                let work = async move {
                    let _place = place.await;
                    work.await
                };
                let upload = async move {
                    tokio::select! {
                        event = work => Some(event),
                        () = waits.given_up() => None,
                    }
                };
                (id, FeedPreparation::Upload(Box::pin(upload)))
            }
            Ok(IdentifiedEvent::Ready(Err(failure))) | Err(failure) => {
                return Either::Left(ready((Err(failure), reply)));
            }
        };

        let permit = self.permits.queue(&feature_id);
        deadline.feature_id = Some(feature_id);
        let publishing = in_task(feed.publish(preparation, permit, self.ids.take(), deadline));
        Either::Right(publishing.map(|outcome| (stop_only_for_settings(outcome), reply)))
    }
}

/// Lets a body that waits for its memory give up like one that waits for its place among the uploads.
fn with_limited_wait(content: AdmittedContent, waits: &Arc<UploadWaits>) -> AdmittedContent {
    let AdmittedContent::Body(bytes, InputReservation::Requested(request)) = content else {
        return content;
    };
    let request = Arc::clone(waits).in_queue(request);
    AdmittedContent::Body(bytes, InputReservation::Requested(Box::pin(request)))
}

/// Lets only a wrong setting stop the run.
fn stop_only_for_settings(outcome: FeedOutcome) -> FeedOutcome {
    outcome.map_err(|mut failure| {
        failure.stop = failure
            .stop
            .filter(|fault| fault.kind == FaultKind::Configuration);
        failure
    })
}

impl Deadline {
    fn remaining(&self) -> Duration {
        self.timeout.saturating_sub(self.arrived.elapsed())
    }

    /// Cancels a step when the time is over, and does not begin one after it.
    async fn limit<T>(
        &self,
        awaited: &str,
        step: impl Future<Output = T>,
    ) -> Result<T, Box<UnpublishedEvent>> {
        let remaining = self.remaining();
        if !remaining.is_zero()
            && let Ok(output) = tokio::time::timeout(remaining, step).await
        {
            return Ok(output);
        }
        Err(self.failure(awaited))
    }

    fn failure(&self, awaited: &str) -> Box<UnpublishedEvent> {
        let waited = Duration::from_millis(self.arrived.elapsed().as_millis() as u64);
        self.unpublished(message!(
            "after {:?}, it still waits for {awaited}; hint: repeat it under the same event id",
            self.timeout.min(waited)
        ))
    }

    fn unpublished(&self, problem: Message) -> Box<UnpublishedEvent> {
        Box::new(UnpublishedEvent {
            rejected_id: None,
            problem: Problem {
                source: SOURCE.to_owned(),
                place: self.location,
                problem,
                kind: ProblemKind::Failed,
            },
            feature_id: self.feature_id.clone(),
            stop: None,
        })
    }
}

impl FeaturePermits {
    /// Returns the permit of the next event of a feature.
    fn queue(&mut self, feature_id: &str) -> QueuedPermit {
        if let Some(permits) = self.0.get(feature_id).and_then(Weak::upgrade) {
            return queue_for(permits);
        }

        // The map grows only if the features with open events need the capacity.
        if self.0.len() == self.0.capacity() {
            self.0.retain(|_, semaphore| semaphore.strong_count() > 0);
            self.0.reserve(self.0.len());
        }
        let permits = Arc::new(Semaphore::new(1));
        self.0
            .insert(feature_id.to_owned(), Arc::downgrade(&permits));
        queue_for(permits)
    }
}

/// Enters the queue of a semaphore now. Dropping the result leaves it.
fn queue_for(semaphore: Arc<Semaphore>) -> QueuedPermit {
    // The first poll must enter the queue, also if tokio wants this task to yield.
    let request = tokio::task::coop::unconstrained(semaphore.acquire_owned());
    let mut request = Box::pin(maybe_done(request));
    request.as_mut().now_or_never();
    Box::pin(async move {
        request.as_mut().await;
        // The semaphore is never closed.
        request.as_mut().take_output()?.ok()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_turn_comes_after_all_earlier_ones_of_its_feature_even_if_one_between_gives_up() {
        let mut permits = FeaturePermits::default();
        let first = permits.queue("a");
        let second = permits.queue("a");
        let mut third = permits.queue("a");
        assert!(permits.queue("b").now_or_never().is_some());

        drop(second);
        assert!((&mut third).now_or_never().is_none());
        drop(first);
        assert!(third.now_or_never().is_some());
    }

    #[test]
    fn features_without_open_events_are_forgotten() {
        let mut permits = FeaturePermits::default();
        let _open = permits.queue("open");
        for number in 0..10_000 {
            drop(permits.queue(&number.to_string()));
        }
        assert!(permits.0.len() < 100, "{}", permits.0.len());
        assert!(permits.queue("open").now_or_never().is_none());
    }
}
