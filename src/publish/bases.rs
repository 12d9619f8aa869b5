//! Finds the bases of patches in the state of the topic. The records of a plain topic stand in for it.

use std::time::Duration;

use futures_util::future::BoxFuture;
use geoclaim_common::{ClaimCheck, Envelope, Fault, Spool, clock::Stopwatch};
use geoclaim_producer::publish::PatchBases;
use geoclaim_shard::plumbing::{CurrentState, KnownFeatures, Worker};
use tokio::{
    sync::{mpsc, oneshot},
    task::JoinSet,
};

use crate::StateProgress;

/// Duration of a reading up to which an event waits for the next one. Otherwise it gets its answer
/// from the earlier state.
const SHORT_READING: Duration = Duration::from_secs(1);

/// Least age at which the state is read again for a question. A feed can run for years, beside
/// other publishers.
const MAX_AGE: Duration = Duration::from_secs(10);

/// Age at which the offsets of a job that was opened earlier are asked for again.
const OFFSETS_AGE: Duration = Duration::from_secs(1);

type FoundBase = Result<Option<ClaimCheck>, Fault>;

/// An event, and where its base goes.
type BaseQuestion = (Envelope, oneshot::Sender<FoundBase>);

/// Asks a [`BaseFinder`].
pub(super) struct StateBases(mpsc::UnboundedSender<BaseQuestion>);

/// Reads the state beside the publisher, and answers its questions.
pub(super) struct BaseFinder {
    state: CurrentState,
    opened: Stopwatch,
    progress: StateProgress,
    questions: mpsc::UnboundedReceiver<BaseQuestion>,
}

/// Result of reading the state once.
struct StateReading {
    known: Result<KnownFeatures, Fault>,
    duration: Duration,
    ended: Stopwatch,
}

impl StateBases {
    pub(super) fn new(state: CurrentState, spool: &Spool) -> (Self, BaseFinder) {
        let (sender, questions) = mpsc::unbounded_channel();
        let finder = BaseFinder {
            state,
            opened: Stopwatch::start(),
            progress: StateProgress::default().in_spool(spool),
            questions,
        };
        (Self(sender), finder)
    }
}

impl PatchBases for StateBases {
    fn base_of(&self, event: Envelope) -> BoxFuture<'_, FoundBase> {
        let (sender, answer) = oneshot::channel();
        let _ = self.0.send((event, sender));
        let ended = |_| {
            Err(Fault::unavailable(
                "cannot find the base: the job has ended",
            ))
        };
        Box::pin(async move { answer.await.unwrap_or_else(ended) })
    }
}

impl BaseFinder {
    /// Reads the state at once, so that this overlaps the first upload. Ends with the publisher.
    pub(super) async fn run(mut self) {
        let mut last = self.read().await;
        let mut next = JoinSet::new();
        while let Some(question) = self.questions.recv().await {
            // Reading takes a small share of the time, also if the topic is long.
            if next.is_empty() && last.ended.elapsed() > MAX_AGE.max(20 * last.duration) {
                next.spawn(self.read());
            }
            let newer = match last.duration < SHORT_READING {
                true => next.join_next().await,
                false => next.try_join_next(),
            };
            last = newer.and_then(Result::ok).unwrap_or(last);
            let known = last.known;
            let work = move |worker: &Worker| answer(known, question, worker);
            last.known = Worker::run(&self.progress, work).await;
        }
    }

    fn read(&self) -> BoxFuture<'static, StateReading> {
        let (mut state, progress) = (self.state.clone(), self.progress.clone());
        let is_old = self.opened.elapsed() > OFFSETS_AGE;
        let reading = async move {
            if is_old {
                state = state.again().await?;
            }
            let read = |state, worker: &Worker| KnownFeatures::read(state, false, worker);
            state.read(&progress, read).await
        };
        Box::pin(async move {
            let started = Stopwatch::start();
            let known = reading.await;
            StateReading {
                known,
                duration: started.elapsed(),
                ended: Stopwatch::start(),
            }
        })
    }
}

/// Answers a question, and gives the known features back.
fn answer(
    mut known: Result<KnownFeatures, Fault>,
    (event, answer): BaseQuestion,
    worker: &Worker,
) -> Result<KnownFeatures, Fault> {
    let found = match &mut known {
        Ok(known) => known.stored_body(&event, false, worker),
        Err(fault) => Err(fault.clone()),
    };
    let _ = answer.send(found);
    known
}
