//! Keeps the order of the input, or lets events pass the uploads of other features.
//!
//! A feature has a *lane* while one of its events is not ready. Its later events queue there, and all
//! other events pass. Each waiting event keeps its reservation of memory or of the spool, which bounds the lanes.

use std::{
    collections::{HashMap, VecDeque},
    future::ready,
    pin::Pin,
    task::{Context, Poll},
};

use futures_util::{
    FutureExt as _, Stream, StreamExt as _,
    future::{BoxFuture, Either},
    stream::{self, Fuse, FusedStream as _, FuturesOrdered},
};
use geoclaim_common::task::in_task;
use tokio::task::JoinSet;
use tracing::{Instrument as _, instrument::WithSubscriber as _};

use super::{
    EventOrder, Publisher,
    event::Prepared,
    identify::{IdentifiedEvent, Identifying},
    receipts::FeedReply,
};

/// Event that may be sent or reported now.
pub(super) type ReleasedEvent = (Prepared, Option<FeedReply>);

/// Finishes the work on some events concurrently, and returns them in the order that the publisher promises.
pub(super) fn in_sending_order<S: Stream<Item = (Identifying, Option<FeedReply>)>>(
    events: S,
    publisher: &Publisher,
) -> impl Stream<Item = ReleasedEvent> + use<S> {
    let concurrency = publisher.settings.concurrency;
    if publisher.order == EventOrder::Feature {
        let identifying = events.map(|(event, reply)| event.map(|event| (event, reply)));
        return FeatureLanes::new(in_input_order(identifying, concurrency), concurrency)
            .right_stream();
    }

    let makes_patches = publisher.patcher.is_some();
    let completing = events.map(move |(event, reply)| {
        let mut work = match event {
            Either::Left(known) => match known.into_inner() {
                // A small inline body needs no allocation.
                IdentifiedEvent::Ready(event) => return ready((event, reply)).left_future(),
                IdentifiedEvent::Pending(_, work) => work,
            },
            Either::Right(identifying) => identifying.then(IdentifiedEvent::completed).boxed(),
        };
        if makes_patches {
            // An upload must continue while the run waits for the patch of an earlier event.
            work = in_task(work);
        }
        work.map(|event| (event, reply)).right_future()
    });
    in_input_order(completing, concurrency).left_stream()
}

/// Does the same as `StreamExt::buffered`, but queues no work that is done at once, as that of a
/// small event is.
fn in_input_order<F: Future + Unpin>(
    input: impl Stream<Item = F>,
    concurrency: usize,
) -> impl Stream<Item = F::Output> {
    let mut input = Box::pin(input.fuse());
    let mut running = FuturesOrdered::new();
    stream::poll_fn(move |context| {
        while running.len() < concurrency
            && let Poll::Ready(Some(mut work)) = input.poll_next_unpin(context)
        {
            if running.is_empty()
                && let Poll::Ready(output) = work.poll_unpin(context)
            {
                return Poll::Ready(Some(output));
            }
            running.push_back(work);
        }
        // An empty `running` would report the end of the stream.
        if running.is_empty() && !input.is_terminated() {
            return Poll::Pending;
        }
        running.poll_next_unpin(context)
    })
}

/// Event in a lane.
struct LaneEntry {
    /// Its position among all events that have been in a lane.
    number: u64,
    /// `None` until its work has ended.
    event: Option<Prepared>,
    reply: Option<FeedReply>,
}

/// Result of the work on an event, with its feature and its number.
type FinishedWork = (String, u64, Prepared);

/// Stream of the events of `input`, in which only those of one feature keep their order.
struct FeatureLanes<S> {
    input: Pin<Box<Fuse<S>>>,
    lanes: HashMap<String, VecDeque<LaneEntry>>,
    count: u64,
    /// Work that has not started yet, in the order of the input.
    queued: VecDeque<BoxFuture<'static, FinishedWork>>,
    /// Tasks, so that signing an upload delays no other event. They end when this is dropped.
    running: JoinSet<FinishedWork>,
    concurrency: usize,
    released: VecDeque<ReleasedEvent>,
}

impl<S: Stream<Item = (IdentifiedEvent, Option<FeedReply>)>> FeatureLanes<S> {
    /// Works on at most `concurrency` events at the same time.
    fn new(input: S, concurrency: usize) -> Self {
        Self {
            input: Box::pin(input.fuse()),
            lanes: HashMap::new(),
            count: 0,
            queued: VecDeque::new(),
            running: JoinSet::new(),
            concurrency,
            released: VecDeque::new(),
        }
    }

    /// Puts an event into the lane of its feature, and queues its pending work. A ready event whose
    /// feature has no lane is released at once.
    fn admit(&mut self, event: IdentifiedEvent, reply: Option<FeedReply>) {
        self.count += 1;
        let number = self.count;
        let (lane, event) = match event {
            IdentifiedEvent::Pending(id, work) => {
                let lane = self.lanes.entry(id.clone()).or_default();
                let work = async move { (id, number, work.await) };
                self.queued.push_back(Box::pin(work));
                (lane, None)
            }
            IdentifiedEvent::Ready(event) => {
                let id = match &event {
                    Ok(event) => Some(&event.envelope.feature_id),
                    Err(failure) => failure.feature_id.as_ref(),
                };
                match id.and_then(|id| self.lanes.get_mut(id)) {
                    Some(lane) => (lane, Some(event)),
                    None => return self.released.push_back((event, reply)),
                }
            }
        };

        lane.push_back(LaneEntry {
            number,
            event,
            reply,
        });
    }

    /// Releases the events of a lane up to the first one that is not ready.
    fn finish(&mut self, (id, number, event): FinishedWork) {
        let Some(mut lane) = self.lanes.remove(&id) else {
            return;
        };
        let index = lane.partition_point(|entry| entry.number < number);
        lane[index].event = Some(event);
        while let Some(entry) = lane.pop_front_if(|entry| entry.event.is_some()) {
            self.released
                .extend(entry.event.map(|event| (event, entry.reply)));
        }
        if !lane.is_empty() {
            self.lanes.insert(id, lane);
        }
    }
}

impl<S: Stream<Item = (IdentifiedEvent, Option<FeedReply>)>> Stream for FeatureLanes<S> {
    type Item = ReleasedEvent;

    fn poll_next(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let this = self.get_mut();
        loop {
            while this.running.len() < this.concurrency
                && let Some(work) = this.queued.pop_front()
            {
                this.running
                    .spawn(work.in_current_span().with_current_subscriber());
            }
            if let Some(released) = this.released.pop_front() {
                return Poll::Ready(Some(released));
            }

            if !this.running.is_empty()
                && let Poll::Ready(Some(result)) = this.running.poll_join_next(context)
            {
                match result {
                    Ok(finished) => this.finish(finished),
                    Err(error) if error.is_panic() => std::panic::resume_unwind(error.into_panic()),
                    // The runtime shuts down, and drops this stream, too.
                    Err(_) => return Poll::Pending,
                }
                continue;
            }

            match this.input.poll_next_unpin(context) {
                Poll::Ready(Some((event, reply))) => this.admit(event, reply),
                _ if this.input.is_terminated() && this.lanes.is_empty() => {
                    return Poll::Ready(None);
                }
                _ => return Poll::Pending,
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::sync::oneshot;

    use super::*;

    #[test]
    fn finished_work_waits_only_for_earlier_work() {
        let (mut senders, work): (Vec<_>, Vec<_>) = (0..3).map(|_| oneshot::channel()).unzip();
        let mut results = Box::pin(in_input_order(stream::iter(work), 2));
        let mut next = || results.next().now_or_never();

        senders.remove(2).send("third").unwrap();
        senders.remove(0).send("first").unwrap();
        assert_eq!(next(), Some(Some(Ok("first"))));
        assert_eq!(next(), None);

        senders.remove(0).send("second").unwrap();
        assert_eq!(next(), Some(Some(Ok("second"))));
        assert_eq!(next(), Some(Some(Ok("third"))));
        assert_eq!(next(), Some(None));
    }
}
