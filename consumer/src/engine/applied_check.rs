//! Asks the sink which events were applied before. The bodies of such events are not fetched.
//!
//! Events are repeated after a restart, in a replay, and when a producer publishes a whole data set
//! again.

use std::sync::{
    Arc,
    atomic::{AtomicU32, Ordering},
};

use geoclaim_common::telemetry;
use tokio::{
    sync::{mpsc, oneshot},
    task::JoinSet,
};

use crate::sink::{MatchedEnvelope, Sink};

/// Maximum number of events in one call of the sink.
const MAX_EVENTS: usize = 500;

/// Number of new events in a row after which events no longer wait for the sink.
const NEW_EVENTS: u32 = 16;

/// After [`NEW_EVENTS`] new events in a row, the consumer asks the sink about one event in this
/// many. It asks about each event again once it finds one that was applied before.
const SAMPLE: u32 = 16;

/// Event for which the sink is asked.
struct Question {
    event: MatchedEnvelope,
    answer: oneshot::Sender<bool>,
}

/// Sends questions to the task that asks the sink. The task ends with this value.
#[derive(Debug)]
pub(super) struct AppliedCheck {
    questions: mpsc::UnboundedSender<Question>,
    /// Number of answers since the last event that was applied before.
    new_events: Arc<AtomicU32>,
    /// Number of events that did not wait for the sink.
    not_waited: AtomicU32,
    _task: JoinSet<()>,
}

impl AppliedCheck {
    pub(super) fn start(sink: Arc<dyn Sink>) -> Self {
        let (questions, receiver) = mpsc::unbounded_channel();
        let new_events = Arc::default();
        let mut task = JoinSet::new();
        let answering = answer(sink, receiver, Arc::clone(&new_events));
        task.spawn(telemetry::TopicScope::current().around(answering));
        Self {
            questions,
            new_events,
            not_waited: AtomicU32::default(),
            _task: task,
        }
    }

    /// Returns whether the sink has applied an event before. While events are new, returns `false`
    /// without a wait: the sink can be busy with a batch.
    pub(super) async fn has_applied(&self, event: &MatchedEnvelope) -> bool {
        let waits = self.new_events.load(Ordering::Relaxed) < NEW_EVENTS;
        if !waits
            && !self
                .not_waited
                .fetch_add(1, Ordering::Relaxed)
                .is_multiple_of(SAMPLE)
        {
            return false;
        }

        let (answer, reply) = oneshot::channel();
        let event = event.clone();
        let is_asked = self.questions.send(Question { event, answer }).is_ok();
        is_asked && waits && reply.await.unwrap_or(false)
    }
}

/// Asks the sink for all waiting events together, and answers them.
async fn answer(
    sink: Arc<dyn Sink>,
    mut questions: mpsc::UnboundedReceiver<Question>,
    new_events: Arc<AtomicU32>,
) {
    let mut batch = Vec::new();
    while questions.recv_many(&mut batch, MAX_EVENTS).await > 0 {
        let (events, answers): (Vec<_>, Vec<_>) = batch
            .drain(..)
            .map(|Question { event, answer }| (event, answer))
            .unzip();
        let applied = match sink.has_applied(Arc::new(events)).await {
            Ok(applied) => applied,
            // The next batch reports a sink that cannot be used.
            Err(fault) => {
                telemetry::retried("ask the sink for events", &fault, 1);
                continue;
            }
        };

        for (answer, was_applied) in answers.into_iter().zip(applied) {
            if was_applied {
                new_events.store(0, Ordering::Relaxed);
            } else {
                new_events.fetch_add(1, Ordering::Relaxed);
            }
            // A sampled event does not wait for its answer.
            let _ = answer.send(was_applied);
        }
    }
}
