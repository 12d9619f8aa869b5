//! A live feed: events that a program sends one by one, each with a receipt.
//!
//! This is the sending end of a queue. `run.rs` gives the other end to `Publisher::run_feed`, which reads it in
//! `producer/src/publish/feed.rs` or, for an independent feed, in `independent.rs` beside it.

use std::time::Duration;

use geoclaim_common::{
    Budget, Fault, FaultKind, clock::Stopwatch, telemetry::trace::current_headers,
};
use geoclaim_producer::{
    plumbing::trace_headers,
    publish::feed::{FeedContent, FeedEvent},
};
use geoclaim_shard::{Connection, plumbing::id_of};
use serde::Serialize;
use tokio::sync::{mpsc, oneshot};

use super::{JobInput, PublishJob};
use crate::{EventMetadata, NewFeature};

/// Number of events that can wait for the publisher.
const QUEUED_EVENTS: usize = 1_024;

/// Size of these events together, in bytes. A larger event waits alone.
const QUEUED_BYTES: u64 = 8 << 20;

/// The byte order mark of UTF-8. A record cannot hold it, so even a small body with it would need the store.
const BYTE_ORDER_MARK: &[u8] = b"\xef\xbb\xbf";

/// Sends the events of a live feed to its job. Made by [`Connection::feed`](crate::Connection::feed).
///
/// Clones send to the same job, which ends when all of them are dropped. Events are published in the order
/// in which they are accepted, unless the job has another [order](PublishJob::order). If several callers share
/// a feed, make it [independent](PublishJob::independent).
#[derive(Clone, Debug)]
pub struct FeedSender {
    events: mpsc::Sender<FeedEvent>,
    memory_budget: Budget,
    /// Start of the time of its events, if that is before the call.
    arrived: Option<Stopwatch>,
    /// Lives while the caller of a listener waits for its event.
    pub(super) caller: Option<std::sync::Weak<()>>,
}

/// Tells when an event of a feed is durable. Dropping it does not cancel the event.
#[derive(Debug)]
pub struct FeedReceipt(oneshot::Receiver<Result<(), Fault>>);

impl PublishJob {
    pub(crate) fn of_feed(connection: &Connection) -> (Self, FeedSender) {
        let (events, queue) = mpsc::channel(QUEUED_EVENTS);
        let memory_budget = Budget::new(QUEUED_BYTES);
        let job = Self::new(connection, JobInput::Feed(queue));
        let sender = FeedSender {
            events,
            memory_budget,
            arrived: None,
            caller: None,
        };
        (job, sender)
    }

    /// Default of [`event_timeout`](Self::event_timeout). It is below the 30 s after which the HTTP sink and many
    /// other clients give a request up.
    pub const EVENT_TIMEOUT: Duration = Duration::from_secs(25);

    /// Makes the events of a [feed](crate::Connection::feed) independent of each other, for a service with many
    /// callers. Default: receipts come in order, and a timeout of the store or the brokers ends the job.
    ///
    /// - A receipt resolves when its own event is durable. Only the events of one feature keep their order,
    ///   whatever [`order`](Self::order) says.
    /// - An outage fails the events that it touches, with [`FaultKind::Unavailable`], at the latest after their
    ///   [timeout](Self::event_timeout).
    /// - Only a wrong setting ends the job. It logs and counts its failed events, but leaves them to their
    ///   callers, and does not end with an error for them. So await each receipt.
    /// - A failed event may have been published, but never after a later event of its feature whose receipt from
    ///   this feed has succeeded. Across feeds and restarts, repeat an event under its
    ///   [id](FeedSender::send_with) until it succeeds, or give versions.
    pub fn independent(mut self) -> Self {
        self.is_independent = true;
        self
    }

    /// Sets the time after which an event of an [independent](Self::independent) feed fails. It counts from the
    /// call of the sender, and includes all waits. Default: 25 s.
    ///
    /// A large event that still waits behind other uploads fails after four fifths of it. An upload that has begun
    /// goes on, so that the repeat of its event finds the body. The Kafka client gives a record up after the same
    /// time, at most 120 s, unless the connection sets `message.timeout.ms`.
    pub fn event_timeout(mut self, timeout: Duration) -> Self {
        self.event_timeout = Some(timeout);
        self
    }

    /// Returns the time for each event, if they are independent.
    pub(super) fn checked_event_timeout(&self) -> Result<Option<Duration>, Fault> {
        let timeout = self.event_timeout.unwrap_or(Self::EVENT_TIMEOUT);
        let problem = match (self.is_independent, &self.input) {
            (false, _) if self.event_timeout.is_none() => return Ok(None),
            (false, _) => {
                message!("only an independent feed has one; hint: make the feed independent")
            }
            (true, JobInput::Feed(_)) if !timeout.is_zero() => return Ok(Some(timeout)),
            (true, JobInput::Feed(_)) => {
                message!("with 0, none could succeed; hint: give a longer one")
            }
            (true, _) => message!("the job is no feed; hint: send the events through a feed"),
        };
        Err(Fault::configuration(message!(
            "cannot give each event a timeout of its own: {problem}"
        )))
    }
}

impl FeedSender {
    /// Adds a feature, or replaces the one with its id. Waits while the queue of the job is full, and returns
    /// before it is durable. If the future is dropped while it waits, nothing is sent.
    ///
    /// # Errors
    /// [`FaultKind::Fenced`] if the job has ended or was stopped. If that happens during the call, the event
    /// may still be published.
    pub async fn send(&self, feature: NewFeature) -> Result<FeedReceipt, Fault> {
        self.send_with(feature, EventMetadata::new()).await
    }

    /// Does the same as [`send`](Self::send), with the source's own event id, version or time. A retry
    /// with the same event id changes nothing, also from another process.
    ///
    /// The metadata takes precedence over the properties that the job names.
    ///
    /// # Errors
    /// The error of [`send`](Self::send), and [`FaultKind::Malformed`] for invalid metadata.
    pub async fn send_with(
        &self,
        feature: NewFeature,
        metadata: EventMetadata,
    ) -> Result<FeedReceipt, Fault> {
        self.queue(FeedContent::Body(feature.0.into_body()), metadata)
            .await
    }

    /// Deletes a feature, after the events that were sent before. The id is a text or a number.
    ///
    /// # Errors
    /// The error of [`send`](Self::send), and [`FaultKind::Malformed`] for an invalid id.
    pub async fn delete(&self, id: impl Serialize) -> Result<FeedReceipt, Fault> {
        self.delete_with(id, EventMetadata::new()).await
    }

    /// Does the same as [`delete`](Self::delete), with the source's own event id, version or time. A
    /// version must be above that of the feature, or the deletion has no effect.
    ///
    /// # Errors
    /// The errors of [`delete`](Self::delete), and [`FaultKind::Malformed`] for invalid metadata.
    pub async fn delete_with(
        &self,
        id: impl Serialize,
        metadata: EventMetadata,
    ) -> Result<FeedReceipt, Fault> {
        let (id, _) = id_of(id)?;
        self.queue(FeedContent::Deletion(id), metadata).await
    }

    /// Completes when the job accepts no more events.
    pub async fn closed(&self) {
        self.events.closed().await;
    }

    /// Returns a sender for an event whose time has begun earlier.
    #[doc(hidden)]
    pub fn since(&self, arrived: Stopwatch) -> Self {
        Self {
            arrived: Some(arrived),
            ..self.clone()
        }
    }

    pub(super) async fn queue(
        &self,
        mut content: FeedContent,
        mut metadata: EventMetadata,
    ) -> Result<FeedReceipt, Fault> {
        let arrived = self.arrived.unwrap_or_else(Stopwatch::start);
        metadata.validate()?;
        let trace = trace_headers(&mut metadata);
        if trace.is_empty() {
            *trace = current_headers();
        }
        if let FeedContent::Body(bytes) | FeedContent::Spooled(bytes) = &mut content
            && bytes.starts_with(BYTE_ORDER_MARK)
        {
            *bytes = bytes.slice(BYTE_ORDER_MARK.len()..);
        }

        let queue_reservation = tokio::select! {
            biased;
            queue_reservation = self.memory_budget.take(content.length()) => queue_reservation,
            () = self.closed() => return Err(ended("send")),
        };

        let (answer, receipt) = oneshot::channel();
        self.events
            .send(FeedEvent {
                content,
                metadata,
                arrived,
                caller: self.caller.clone(),
                queue_reservation,
                answer,
            })
            .await
            .map_err(|_| ended("send"))?;

        // An event that enters the queue just as the job drops it would never get an answer.
        if self.events.is_closed() {
            return Err(ended("confirm"));
        }
        Ok(FeedReceipt(receipt))
    }
}

impl FeedReceipt {
    /// Waits until the store has the body, and the topic has acknowledged the envelope.
    ///
    /// With [`EventOrder::Feature`](crate::EventOrder::Feature), also waits until each earlier event is
    /// durable or has failed. So no receipt is ahead of an unsent event, although consumers can be. In an
    /// [independent](PublishJob::independent) feed, it waits for no event of another feature.
    ///
    /// # Errors
    /// [`FaultKind::Malformed`] if the feature is invalid. After any other error, the event may or may not
    /// be published; send the current state of its feature again. After [`FaultKind::Fenced`], that needs a
    /// new job.
    pub async fn durable(self) -> Result<(), Fault> {
        self.0.await.unwrap_or_else(|_| Err(ended("confirm")))
    }
}

fn ended(action: &str) -> Fault {
    let detail = message!(
        "cannot {action} the event: the job of the feed has ended, and its result says why; hint: start a new feed"
    );
    Fault::new(FaultKind::Fenced, detail)
}
