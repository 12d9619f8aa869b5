//! Finds the feature of an event before its body is measured, compressed and stored. Later events of
//! other features need to wait only for this step.
//!
//! With [`EventOrder::Input`], nothing passes, so a body is measured first.

use std::{
    future::{Ready, ready},
    sync::Arc,
};

use futures_util::future::{BoxFuture, Either};

use super::{
    EventOrder, Publisher,
    event::Prepared,
    measure::{MeasuredEvent, MeasuredItem, UnmeasuredBody, off_thread},
    report::add,
};
use crate::{IdRule, put::Putter};

/// Event whose feature is known.
pub(super) enum IdentifiedEvent {
    Ready(Prepared),
    /// The id of the feature, and the work that makes the event ready.
    Pending(String, BoxFuture<'static, Prepared>),
}

/// Work that identifies an event. For a small body, it is done already.
pub(super) type Identifying = Either<Ready<IdentifiedEvent>, BoxFuture<'static, IdentifiedEvent>>;

impl IdentifiedEvent {
    /// Waits until the event is ready to send, or has failed.
    pub(super) async fn completed(self) -> Prepared {
        match self {
            Self::Ready(event) => event,
            Self::Pending(_, work) => work.await,
        }
    }

    /// Returns the event as one that needs no work to be identified.
    pub(super) fn at_once(self) -> Identifying {
        Either::Left(ready(self))
    }
}

impl Publisher {
    /// Counts an item as read, and begins to find its feature.
    pub(super) fn identify(
        self: &Arc<Self>,
        item: MeasuredItem,
        putter: &Arc<Putter>,
    ) -> Identifying {
        let (MeasuredItem::Done(_, bytes) | MeasuredItem::Unmeasured(_, bytes)) = item;
        add(&self.counters.read, 1);
        add(&self.counters.bytes_read, bytes as u64);

        match item {
            MeasuredItem::Done(event, _) => self.identify_measured(event, putter).at_once(),
            MeasuredItem::Unmeasured(unmeasured, _) => {
                let identifying = Arc::clone(self).identify_large(unmeasured, Arc::clone(putter));
                Either::Right(Box::pin(identifying))
            }
        }
    }

    /// Finds the feature of a body that is not measured yet. If its id is known without that, measuring becomes
    /// part of the pending work.
    async fn identify_large(
        self: Arc<Self>,
        unmeasured: Box<UnmeasuredBody>,
        putter: Arc<Putter>,
    ) -> IdentifiedEvent {
        let raw = unmeasured.1.raw.clone();
        // An inline body must not queue with the uploads.
        let may_be_inline = raw.bytes.len() < self.settings.inline_limit_bytes;
        let metadata = unmeasured.1.metadata.as_ref();
        let id = if may_be_inline || self.order == EventOrder::Input {
            None
        } else if let Some(id) = metadata.and_then(|metadata| metadata.feature_id.clone()) {
            Some(id)
        } else {
            let rule = self.settings.id_rule.clone();
            // In a feed, such a body without an id is invalid. It waits for its memory under the empty id, which no
            // feature has, so that it holds up no other event.
            let needs_id = metadata.is_some() && rule != IdRule::Content;
            let id = off_thread(move || raw.id_at_a_glance(&rule)).await;
            id.or_else(|| needs_id.then(String::new))
        };
        let Some(id) = id else {
            let event = self.measure_off_thread(unmeasured).await;
            return self.identify_measured(event, &putter);
        };

        let expected_id = id.clone();
        let work = async move {
            let (event, body) = self.measure_off_thread(unmeasured).await?;
            if event.envelope.feature_id != expected_id {
                let problem = message!(
                    "cannot keep the order of the feature: its id is ambiguous; hint: give it one id, or publish in the order of the input"
                );
                return Err(Box::new(event.failure(problem)));
            }
            match body {
                Some(body) => self.store(event, *body, &putter).await,
                None => Ok(event),
            }
        };
        IdentifiedEvent::Pending(id, Box::pin(work))
    }

    /// Returns a measured event. If its body is not inline, storing it is the pending work.
    fn identify_measured(
        self: &Arc<Self>,
        event: MeasuredEvent,
        putter: &Arc<Putter>,
    ) -> IdentifiedEvent {
        let (event, body) = match event {
            Ok((event, Some(body))) => (event, body),
            other => return IdentifiedEvent::Ready(other.map(|(event, _)| event)),
        };
        let id = event.envelope.feature_id.clone();
        let publisher = Arc::clone(self);
        let putter = Arc::clone(putter);
        let work = async move { publisher.store(event, *body, &putter).await };
        IdentifiedEvent::Pending(id, Box::pin(work))
    }
}
