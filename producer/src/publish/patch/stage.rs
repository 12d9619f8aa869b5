//! The step of a run between storing a body and sending its envelope.

use std::{sync::Arc, time::Duration};

use futures_util::{Stream, StreamExt as _, future::BoxFuture};
use geoclaim_common::patch::PatchCheck;
use tokio::sync::watch;

use super::{LONGEST_WAIT, Patcher};
use crate::publish::{
    Publisher,
    event::{Prepared, PreparedEvent},
    identify::IdentifiedEvent,
    lanes::{ReleasedEvent, in_sending_order},
};

/// Adds patches to events that are ready to send, and keeps the order that the publisher promises.
pub(in crate::publish) fn with_patches<S: Stream<Item = ReleasedEvent>>(
    events: S,
    publisher: &Publisher,
    is_stopping: watch::Receiver<bool>,
) -> impl Stream<Item = ReleasedEvent> + use<S> {
    let Some(patcher) = publisher.patcher.clone() else {
        return events.left_stream();
    };
    let patching =
        events.map(move |(event, reply)| (begin(&patcher, event, &is_stopping).at_once(), reply));
    in_sending_order(patching, publisher).right_stream()
}

fn begin(
    patcher: &Arc<Patcher>,
    event: Prepared,
    is_stopping: &watch::Receiver<bool>,
) -> IdentifiedEvent {
    let mut event = match event {
        Ok(event) => event,
        failure => return IdentifiedEvent::Ready(failure),
    };
    let Some(patching) = begin_patch(patcher, &mut event, LONGEST_WAIT, is_stopping) else {
        return IdentifiedEvent::Ready(Ok(event));
    };

    let id = event.envelope.feature_id.clone();
    let work = async move {
        if let Some(patch) = patching.await {
            patch.write_to(&mut event.envelope);
        }
        Ok(event)
    };
    IdentifiedEvent::Pending(id, Box::pin(work))
}

/// Begins to make and store the patch of an event, unless its body is inline.
pub(in crate::publish) fn begin_patch(
    patcher: &Arc<Patcher>,
    event: &mut PreparedEvent,
    longest_wait: Duration,
    is_stopping: &watch::Receiver<bool>,
) -> Option<BoxFuture<'static, Option<PatchCheck>>> {
    let body = match (event.stored.as_deref(), &event.unchanged) {
        (Some((body, _)), _) => body,
        (_, Some(hashed)) => &hashed.body,
        _ => return None,
    };
    let draft = event.draft.take().map(|draft| *draft);
    Some(patcher.begin(
        &event.envelope,
        body,
        draft,
        longest_wait,
        is_stopping.clone(),
    ))
}
