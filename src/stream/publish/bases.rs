//! Finds the bases of patches in the state of the topic. The records of a plain topic stand in for it.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use futures_util::future::BoxFuture;
use geoclaim_common::{ClaimCheck, Envelope, Fault, Spool, clock::Stopwatch};
use geoclaim_producer::publish::PatchBases;
use tokio::sync::{mpsc, oneshot};

use crate::{
    base::worker::{StateProgress, Worker},
    state::{CurrentState, KnownFeatures},
};

/// Maximum time for which an event waits for the state.
const LONGEST_WAIT: Duration = Duration::from_secs(30);

/// Least age at which the state is read again for a question. A feed can run for years, beside
/// other publishers.
const MAX_AGE: Duration = Duration::from_secs(10);

/// Age at which the offsets of a job that was opened earlier are asked for again.
const OFFSETS_AGE: Duration = Duration::from_secs(1);

type FoundBase = Result<Option<ClaimCheck>, Fault>;

/// An event, and where its base goes.
type BaseQuestion = (Envelope, oneshot::Sender<FoundBase>);

/// Asks a [`BaseFinder`]. The events in flight bound the questions.
pub(super) struct StateBases {
    questions: mpsc::UnboundedSender<BaseQuestion>,
    /// Whether an event has waited in vain for the current work of the finder. No other one waits then.
    is_behind: Arc<AtomicBool>,
}

/// Reads the state beside the publisher, and answers its questions.
pub(super) struct BaseFinder {
    state: CurrentState,
    opened: Stopwatch,
    progress: StateProgress,
    questions: mpsc::UnboundedReceiver<BaseQuestion>,
    is_behind: Arc<AtomicBool>,
}

impl StateBases {
    pub(super) fn new(state: CurrentState, spool: &Spool) -> (Self, BaseFinder) {
        let (sender, receiver) = mpsc::unbounded_channel();
        let bases = Self {
            questions: sender,
            is_behind: Arc::default(),
        };
        let finder = BaseFinder {
            state,
            opened: Stopwatch::start(),
            progress: StateProgress::default().in_spool(spool),
            questions: receiver,
            is_behind: Arc::clone(&bases.is_behind),
        };
        (bases, finder)
    }
}

impl PatchBases for StateBases {
    fn base_of(&self, event: Envelope) -> BoxFuture<'_, FoundBase> {
        Box::pin(async move {
            let (sender, answer) = oneshot::channel();
            if !self.is_behind.load(Ordering::Relaxed)
                && self.questions.send((event, sender)).is_ok()
            {
                match tokio::time::timeout(LONGEST_WAIT, answer).await {
                    Ok(Ok(found)) => return found,
                    _ => self.is_behind.store(true, Ordering::Relaxed),
                }
            }
            Err(Fault::unavailable(
                "cannot find the base: reading the topic takes too long",
            ))
        })
    }
}

impl BaseFinder {
    /// Reads the state at once, so that this overlaps the first upload. Ends with the publisher.
    pub(super) async fn run(mut self) {
        let mut asked = None;
        loop {
            let reading = Stopwatch::start();
            let mut known = self.read().await;
            // Reading takes a small share of the time, also if the topic is long.
            let (read, max_age) = (Stopwatch::start(), MAX_AGE.max(20 * reading.elapsed()));
            loop {
                if let Some(question) = asked.take() {
                    known = self.answer(known, question).await;
                }
                self.is_behind.store(false, Ordering::Relaxed);
                let Some(question) = self.questions.recv().await else {
                    return;
                };
                asked = Some(question);
                if read.elapsed() > max_age {
                    break;
                }
            }
        }
    }

    async fn read(&mut self) -> Result<KnownFeatures, Fault> {
        if self.opened.elapsed() > OFFSETS_AGE {
            self.state = self.state.again().await?;
        }
        let read = |state, worker: &Worker| KnownFeatures::read(state, false, worker);
        self.state.clone().read(&self.progress, read).await
    }

    /// Answers a question on another thread, and returns the known features.
    async fn answer(
        &self,
        known: Result<KnownFeatures, Fault>,
        (event, answer): BaseQuestion,
    ) -> Result<KnownFeatures, Fault> {
        let work = move |worker: &Worker| {
            let mut known = known;
            let found = match &mut known {
                Ok(known) => known.stored_body(&event, worker),
                Err(fault) => Err(fault.clone()),
            };
            let _ = answer.send(found);
            known
        };
        Worker::run(&self.progress, work).await
    }
}
