//! Finds the bases of patches in the state of the topic. The records of a plain topic stand in for it.

use std::time::Duration;

use async_trait::async_trait;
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
    features: Result<KnownFeatures, Fault>,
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

#[async_trait]
impl PatchBases for StateBases {
    async fn base_of(&self, event: Envelope) -> FoundBase {
        let (sender, answer) = oneshot::channel();
        let _ = self.0.send((event, sender));
        answer.await.unwrap_or_else(|_| {
            Err(Fault::unavailable(
                "cannot find the base: the job has ended",
            ))
        })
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
            let newer = if last.duration < SHORT_READING {
                next.join_next().await
            } else {
                next.try_join_next()
            };
            last = newer.and_then(Result::ok).unwrap_or(last);

            let features = last.features;
            last.features = Worker::run(&self.progress, move |worker| {
                answer(features, question, worker)
            })
            .await;
        }
    }

    fn read(&self) -> BoxFuture<'static, StateReading> {
        let mut state = self.state.clone();
        let progress = self.progress.clone();
        let is_old = self.opened.elapsed() > OFFSETS_AGE;
        let reading = async move {
            // The offsets of the topic have moved on since the job was opened.
            if is_old {
                state = state.again().await?;
            }
            state
                .read(&progress, |state, worker| {
                    KnownFeatures::read(state, false, worker)
                })
                .await
        };
        Box::pin(async move {
            let started = Stopwatch::start();
            let features = reading.await;
            StateReading {
                features,
                duration: started.elapsed(),
                ended: Stopwatch::start(),
            }
        })
    }
}

/// Answers a question, and gives the known features back.
fn answer(
    mut features: Result<KnownFeatures, Fault>,
    (event, answer): BaseQuestion,
    worker: &Worker,
) -> Result<KnownFeatures, Fault> {
    let base = match &mut features {
        Ok(features) => features.stored_body(&event, false, worker),
        Err(fault) => Err(fault.clone()),
    };
    let _ = answer.send(base);
    features
}
