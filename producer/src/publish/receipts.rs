//! The answers to the events of a feed.
//!
//! A sender may acknowledge its own source up to an event that is confirmed. So an event that has passed
//! others gets its answer only when each of these is durable, or has its error. The events of an
//! independent feed have no such position, and get their answers at once.

use std::{
    collections::BTreeMap,
    sync::{Arc, atomic::AtomicU64},
};

use geoclaim_common::{Fault, FaultKind};
use tokio::sync::{OwnedSemaphorePermit, oneshot};

use super::report::{Problem, ProblemKind, PublishCounters, add};

/// Maximum number of events of a feed from the first unanswered one on, if events can pass each other.
pub(super) const UNANSWERED_EVENTS: usize = 65_536;

type ReceiptSender = oneshot::Sender<Result<(), Fault>>;

/// Where the result of an event goes.
pub(super) struct FeedReply {
    pub(super) answer: ReceiptSender,
    /// Id that the event gets, unless its sender has named it.
    pub(super) event_id: String,
    /// For a deletion, its counter.
    pub(super) deleted: Option<Arc<AtomicU64>>,
    /// `None` if events cannot pass each other.
    pub(super) position: Option<ReceiptPosition>,
}

impl FeedReply {
    /// Returns the reply for an event that has no id and no position yet.
    pub(super) fn new(answer: ReceiptSender, is_deletion: bool, deleted: &Arc<AtomicU64>) -> Self {
        Self {
            answer,
            event_id: String::new(),
            deleted: is_deletion.then(|| Arc::clone(deleted)),
            position: None,
        }
    }
}

/// Position of an event among the unanswered ones.
pub(super) struct ReceiptPosition {
    /// Position of the event in its feed, from 0.
    pub(super) number: u64,
    pub(super) _permit: OwnedSemaphorePermit,
}

/// Answers that wait for earlier events. Those that are left at the end of a run are never given.
#[derive(Default)]
pub(super) struct HeldReceipts {
    /// Number of the first event without a result.
    next: u64,
    /// Later events with a result.
    held: BTreeMap<u64, (ReceiptPosition, ReceiptSender, Result<(), Fault>)>,
}

impl HeldReceipts {
    /// Says that an event is durable, as soon as all earlier ones have a result.
    pub(super) fn confirm(&mut self, reply: FeedReply) {
        match reply.position {
            Some(position) => self.advance(position, reply.answer, Ok(())),
            None => drop(reply.answer.send(Ok(()))),
        }
    }

    /// Says that an event is not published: at its position, because a sender can skip it. With `stop`, the fault that ends
    /// the run, says so at once.
    pub(super) fn refuse(
        &mut self,
        reply: FeedReply,
        problem: &Problem,
        stop: Option<&Fault>,
        counters: &PublishCounters,
    ) {
        // Each failed event must count as read, and a deletion has not been counted yet.
        add(&counters.read, u64::from(reply.deleted.is_some()));
        let kind = match problem.kind {
            ProblemKind::Failed => stop.map_or(FaultKind::Unavailable, |fault| fault.kind),
            ProblemKind::NoId | ProblemKind::Invalid => FaultKind::Malformed,
        };
        let detail = message!("cannot publish the event: {}", problem.problem);
        let refusal = Err(Fault::new(kind, detail));

        // The event that ends the run never fills its position, so no later event is confirmed.
        if let Some(position) = reply.position
            && stop.is_none()
        {
            self.advance(position, reply.answer, refusal);
        } else {
            let _ = reply.answer.send(refusal);
        }
    }

    fn advance(
        &mut self,
        position: ReceiptPosition,
        answer: ReceiptSender,
        result: Result<(), Fault>,
    ) {
        self.held
            .insert(position.number, (position, answer, result));
        while let Some((_, answer, result)) = self.held.remove(&self.next) {
            self.next += 1;
            let _ = answer.send(result);
        }
    }
}
