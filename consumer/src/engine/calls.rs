//! Passes changes to a handler, each as a batch of its own, and several at once.
//!
//! A change waits only for a free place, and for the earlier changes of its feature. While it waits for
//! those, it has no place. A call that awaits its repeat keeps its place, so an outage of the service
//! does not multiply the requests.

use std::{
    collections::{BTreeSet, HashMap, VecDeque},
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use futures_util::{StreamExt as _, stream::FuturesUnordered};
use geoclaim_common::Fault;
use tokio::sync::mpsc;

use super::{
    apply::apply,
    record::{EngineContext, PendingChange},
};
use crate::{ConsumeSettings, sink::HandlerCalls};

/// Maximum number of changes that pass an unfinished one. They are delivered again after a restart.
const MAX_PASSING: u64 = 10_000;

/// Time between two polls of a feature that is in doubt, or whose call another engine makes.
const CLAIM_INTERVAL: Duration = Duration::from_millis(50);

const NOTE_INTERVAL: Duration = Duration::from_secs(1);

/// A change, with its number among those of this engine.
type NumberedChange = (u64, PendingChange);

/// The changes that have arrived and not ended.
#[derive(Default)]
struct CallWindow {
    received: u64,
    unfinished: BTreeSet<u64>,
    /// For each feature with a started change, its later ones.
    queues: HashMap<String, VecDeque<NumberedChange>>,
}

impl CallWindow {
    /// Returns whether another change may arrive, if only so many may pass an unfinished one.
    fn has_capacity(&self, max_passing: u64) -> bool {
        self.unfinished
            .first()
            .is_none_or(|first| self.received - first < max_passing)
    }

    /// Adds a change. Returns it if it can start.
    fn receive(&mut self, pending: PendingChange) -> Option<NumberedChange> {
        self.received += 1;
        self.unfinished.insert(self.received);

        let feature_id = &pending.change.feature_id;
        if let Some(queue) = self.queues.get_mut(feature_id) {
            queue.push_back((self.received, pending));
            return None;
        }
        self.queues.insert(feature_id.clone(), VecDeque::new());
        Some((self.received, pending))
    }

    /// Removes a change. Returns the next one of its feature.
    fn finish(&mut self, number: u64, feature_id: &str) -> Option<NumberedChange> {
        self.unfinished.remove(&number);
        let next = self.queues.get_mut(feature_id)?.pop_front();
        if next.is_none() {
            self.queues.remove(feature_id);
        }
        next
    }
}

/// Makes the calls until the channel closes.
///
/// # Errors
/// Returns the fault that stops the consumer, after the other calls have ended.
pub(super) async fn run(
    context: &Arc<EngineContext>,
    calls: &HandlerCalls,
    ready: mpsc::Receiver<PendingChange>,
    settings: &ConsumeSettings,
) -> Result<(), Fault> {
    // A handler keeps no notes of discarded events, so they would pile up.
    let dropping_notes = async {
        loop {
            tokio::time::sleep(NOTE_INTERVAL).await;
            context.features.note();
        }
    };
    tokio::select! {
        outcome = slide(context, calls, ready, settings) => outcome,
        never = dropping_notes => never,
    }
}

/// Starts each change when it has room and its feature has no earlier one.
async fn slide(
    context: &Arc<EngineContext>,
    calls: &HandlerCalls,
    mut ready: mpsc::Receiver<PendingChange>,
    settings: &ConsumeSettings,
) -> Result<(), Fault> {
    // With one call at a time, no change passes an unfinished one, so their order stays.
    let max_passing = if calls.allowed == 1 { 0 } else { MAX_PASSING };
    let mut window = CallWindow::default();
    let mut started = FuturesUnordered::new();
    let mut has_more = true;

    loop {
        // A change that could not start would only take the memory of its body earlier.
        let arrival = async {
            drop(calls.places.acquire().await);
            ready.recv().await
        };
        let next = tokio::select! {
            biased;
            Some((number, feature_id, result)) = started.next() => {
                if let Err(fault) = result {
                    // A call that is cancelled can still change the table.
                    context.has_failed.store(true, Ordering::Relaxed);
                    while started.next().await.is_some() {}
                    return Err(fault);
                }
                let feature_id: String = feature_id;
                window.finish(number, &feature_id)
            }
            pending = arrival, if has_more && window.has_capacity(max_passing) => {
                has_more = pending.is_some();
                pending.and_then(|pending| window.receive(pending))
            }
            else => return Ok(()),
        };

        if let Some((number, pending)) = next {
            started.push(async move {
                let feature_id = pending.change.feature_id.clone();
                let result = call(context, calls, pending, settings).await;
                (number, feature_id, result)
            });
        }
    }
}

/// Waits until a change may start, and calls until it is applied or set aside.
async fn call(
    context: &Arc<EngineContext>,
    calls: &HandlerCalls,
    pending: PendingChange,
    settings: &ConsumeSettings,
) -> Result<(), Fault> {
    // The feature stays claimed until the end, so that no other call for it runs meanwhile.
    let _claim = loop {
        if context.is_abandoned(&pending) {
            return Ok(());
        }
        if let Some(claim) = calls.claim(&pending.change.feature_id) {
            break claim;
        }
        tokio::time::sleep(CLAIM_INTERVAL).await;
    };

    let _place = calls.places.acquire().await;
    // The future is large, and thousands of changes can wait above.
    Box::pin(apply(context, vec![pending], settings)).await
}
