//! Compares the input with the state of the topic, so that only changes are sent.

mod named;

use std::{collections::HashSet, time::Duration};

use bytes::Bytes;
use futures_util::future::BoxFuture;
use geoclaim_common::{
    ClaimCheck, Envelope, Fault, FaultKind, clock::Stopwatch, envelope::Content,
};
use geoclaim_producer::{
    identity::EventIds,
    publish::{EventGate, GateDecision},
};
use geoclaim_shard::plumbing::{
    CurrentState, Encounter, KnownFeatures, NoticeList, StateEntry, StateReader, Worker, content_of,
};
use serde::Serialize;
use tokio::sync::Mutex;

use crate::{Notice, StateProgress};

/// Time after which a job that is not the whole dataset looks for records of other publishers. It
/// can be a feed that runs for years.
const LOOK_INTERVAL: Duration = Duration::from_secs(1);

/// How the input differs from the state of the topic. Counts the first event of each feature.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct ChangeCounts {
    /// Features that the state does not have.
    pub added: u64,
    /// Features that the state has with other values.
    pub changed: u64,
    /// Features that the state has with the same values, or whose event id it knows. They are not sent.
    pub unchanged: u64,
    /// Changed features whose version is not above the published one. They are not sent, because
    /// copies would ignore them.
    pub hidden: u64,
}

/// What a job does with the state.
#[derive(Clone, Copy, Debug)]
pub(super) struct GateMode {
    /// Whether the input is compared with the state. A feed is not.
    pub(super) compares: bool,
    /// Whether the input is the whole dataset.
    pub(super) is_whole: bool,
    /// Whether the source names its events.
    pub(super) keeps_ids: bool,
    pub(super) resends: bool,
    pub(super) is_dry_run: bool,
}

/// Gate of a publisher whose topic keeps a state.
pub(super) struct ChangeGate {
    pub(super) mode: GateMode,
    progress: StateProgress,
    notices: NoticeList,
    counts: parking_lot::Mutex<ChangeCounts>,
    inner: Mutex<GateState>,
}

struct GateState {
    /// `None` before the state is read, and while another thread uses it. Without the box, the
    /// future of each decision would have room for several copies.
    known: Option<Box<KnownFeatures>>,
    /// Whether the job knows all of the state. Only then is a feature left out.
    is_sure: bool,
    /// Time since the last look at the topic, and the time until the next.
    look: (Stopwatch, Duration),
    first_hidden: Option<String>,
    event_ids: EventIds,
    /// Number of features that differ from the state under an event id that it knows, and the first one.
    reused_ids: Option<(u64, String)>,
    /// Features of a whole dataset that it has several times with versions or event ids, which decide among them.
    contested: HashSet<String>,
}

impl ChangeGate {
    pub(super) fn new(mode: GateMode, progress: StateProgress, notices: NoticeList) -> Self {
        Self {
            mode,
            progress,
            notices,
            counts: Default::default(),
            inner: Mutex::new(GateState {
                known: None,
                is_sure: false,
                look: (Stopwatch::start(), LOOK_INTERVAL),
                first_hidden: None,
                event_ids: EventIds::default(),
                reused_ids: None,
                contested: HashSet::new(),
            }),
        }
    }

    /// Reads the state, if the job compares with one. Returns whether that state is complete.
    pub(super) async fn open(&self, state: Option<CurrentState>) -> Result<bool, Fault> {
        let GateMode { is_whole, .. } = self.mode;
        let read = move |state, worker: &Worker| KnownFeatures::read(state, is_whole, worker);
        let known = match state.filter(|_| self.mode.compares) {
            None => KnownFeatures::empty(self.progress.spool())?,
            Some(state) => match state.clone().read(&self.progress, read).await {
                // Without deletions, or when everything is sent, a job needs no snapshot.
                Err(fault)
                    if fault.kind == FaultKind::Corrupt && (!is_whole || self.mode.resends) =>
                {
                    state.without_snapshot().read(&self.progress, read).await?
                }
                known => known?,
            },
        };
        let mut inner = self.inner.lock().await;
        let reader = known.reader();
        let is_complete = reader.is_none_or(|reader| reader.is_complete());
        inner.is_sure = is_complete && reader.is_some();
        inner.known = Some(Box::new(known));
        inner.look.0 = Stopwatch::start();
        Ok(is_complete)
    }

    /// Returns the counts so far; `None` for a job that does not compare.
    pub(super) fn counts(&self) -> Option<ChangeCounts> {
        self.mode.compares.then(|| *self.counts.lock())
    }

    /// Says which changes their versions or their event ids have hidden.
    pub(super) async fn report_hidden(&self) {
        let mut inner = self.inner.lock().await;
        if let Some((features, example)) = inner.reused_ids.take() {
            self.notices
                .give(Notice::ReusedEventIds { features, example });
        }
        if let Some(example) = inner.first_hidden.take() {
            let features = self.counts.lock().hidden;
            self.notices
                .give(Notice::HiddenChanges { features, example });
        }
    }

    /// Checks by count and checksum that the state has exactly the input, apart from the features that
    /// other publishers have changed meanwhile.
    pub(super) async fn confirm(&self, state: CurrentState) -> Result<(), Fault> {
        let (state, _pin) = state.pin().await?;
        let later = state.read(&self.progress, StateReader::of_digests).await?;
        let is_complete = later.is_complete();
        let mut inner = self.inner.lock().await;
        let own = std::mem::take(&mut inner.event_ids);
        let contested = std::mem::take(&mut inner.contested);
        let is_exempt = move |entry: &StateEntry, is_later| {
            (is_later && !own.has_made(&entry.event_id)) || contested.contains(&entry.feature_id)
        };
        let tallies = inner.with_known(move |known, on| known.tallies(&later, is_exempt, on));
        let [input, state] = tallies.await?;
        let why = if !is_complete {
            "the state of the topic is incomplete".to_owned()
        } else if input.features != state.features {
            let (state, input) = (state.features, input.features);
            format!("the state of the topic has {state} features, and the input {input}")
        } else if input != state {
            "features in the state of the topic differ from those of the input".to_owned()
        } else {
            return Ok(());
        };
        let detail = format!(
            "cannot confirm the published dataset: {why}; hint: publish it again, and check the clocks of all publishers"
        );
        Err(Fault::new(FaultKind::Mismatch, detail))
    }

    /// Frees the memory and the temporary files of the known features.
    pub(super) async fn close(&self) {
        self.inner.lock().await.known = None;
    }

    /// Runs `work` with the known features on another thread.
    pub(super) async fn with_known<T: Send + 'static>(
        &self,
        work: impl FnOnce(&mut KnownFeatures, &Worker) -> Result<T, Fault> + Send + 'static,
    ) -> Result<T, Fault> {
        self.inner.lock().await.with_known(work).await
    }

    /// Notes that the input has a feature, and returns what the state has of it now.
    async fn meet(
        &self,
        inner: &mut GateState,
        id: &str,
        content: Option<i64>,
    ) -> Result<Encounter, Fault> {
        if inner.known()?.lacks(id) {
            let id = id.to_owned();
            inner.look_up(move |known, on| known.load(&id, on)).await?;
        }
        let is_old = !self.mode.is_whole && inner.look.0.elapsed() > inner.look.1;
        if is_old && inner.is_sure {
            let looking = Stopwatch::start();
            // Without an answer, the writer decides whether the broker is gone.
            if inner.with_known(KnownFeatures::catch_up).await != Ok(true) {
                inner.is_sure = false;
            }
            inner.look = (Stopwatch::start(), LOOK_INTERVAL.max(4 * looking.elapsed()));
        }
        inner.known()?.meet(id, content)
    }

    async fn decide(
        &self,
        envelope: &mut Envelope,
        stored: Option<&Bytes>,
        digest: Option<i64>,
    ) -> Result<GateDecision, Fault> {
        let inner = &mut *self.inner.lock().await;
        let id = &envelope.feature_id;
        let content = digest.or_else(|| content_of(envelope));
        let met = self.meet(inner, id, content).await?;
        let is_repeated = met.is_repeated;
        if self.mode.keeps_ids {
            let is_needed = self
                .needs_named(inner, envelope, stored, met, content)
                .await?;
            return Ok(GateDecision {
                is_sent: is_needed && !self.mode.is_dry_run,
                is_repeated,
            });
        }
        let exists = !is_repeated && met.content.is_some();
        let mut is_same = exists && met.content == content;
        let needs_entry = match is_same {
            true => self.mode.resends,
            false => exists || envelope.version.is_some(),
        };
        let before = match needs_entry {
            true => inner.known()?.entry(&met)?,
            false => None,
        };
        // What is sent in any case has its own bytes, and so is a change.
        let may_stay = exists && inner.is_sure && !met.is_stale && !self.mode.resends;
        if let Some(before) = before.as_ref().filter(|_| may_stay && !is_same) {
            is_same = inner.is_equal(before, envelope, stored).await?;
            if is_same {
                inner.known()?.meet(id, met.content)?;
            }
        }
        let hides = |before: &StateEntry| before.versions().hides(envelope.version);
        let is_hidden = !is_same && before.as_ref().is_some_and(hides);
        if is_repeated && envelope.version.is_some() && self.mode.is_whole {
            inner.contested.insert(id.clone());
        } else if is_hidden {
            inner.known()?.meet(id, met.content)?;
        }
        if !is_repeated {
            let mut counts = self.counts.lock();
            if is_hidden {
                counts.hidden += 1;
            } else if is_same && !met.is_stale {
                counts.unchanged += 1;
            } else if met.content.is_some() {
                counts.changed += 1;
            } else {
                counts.added += 1;
            }
            if is_hidden && inner.first_hidden.is_none() {
                inner.first_hidden = Some(envelope.feature_id.clone());
            }
        }
        let is_first = !met.is_stale && !is_repeated;
        let is_known = inner.is_sure && is_first;
        // A copy that does not know the higher version would apply a hidden change.
        let is_needless = (is_first && is_hidden) || (is_known && is_same && !self.mode.resends);
        if !is_needless {
            // An id that follows from the content would repeat after the topic is restored from a
            // backup, and ledgers would ignore it.
            envelope.event_id = match before.filter(|_| is_known && is_same) {
                Some(before) => before.event_id,
                None => inner.event_ids.take(),
            };
        }
        Ok(GateDecision {
            is_sent: !is_needless && !self.mode.is_dry_run,
            is_repeated,
        })
    }
}

impl GateState {
    fn known(&mut self) -> Result<&mut KnownFeatures, Fault> {
        self.known.as_deref_mut().ok_or_else(stopped)
    }

    /// Returns whether an event has the values of an entry. `stored` is its body, unless that is inline.
    async fn is_equal(
        &mut self,
        before: &StateEntry,
        envelope: &Envelope,
        stored: Option<&Bytes>,
    ) -> Result<bool, Fault> {
        if let Some(is_equal) = before.has_values_of(envelope) {
            return Ok(is_equal);
        }
        let body = match (&envelope.content, stored) {
            (Content::Inline(inline), _) => inline.bytes.clone(),
            (_, Some(body)) => body.clone(),
            (_, None) => return Ok(false),
        };
        let before = Box::new(before.clone());
        let envelope = Box::new(envelope.clone());
        self.look_up(move |known, on| known.is_equal(&before, (&envelope, &body), on))
            .await
    }

    /// Runs work that reads the snapshot. If that is damaged, returns the default.
    async fn look_up<T: Default + Send + 'static>(
        &mut self,
        work: impl FnOnce(&mut KnownFeatures, &Worker) -> Result<T, Fault> + Send + 'static,
    ) -> Result<T, Fault> {
        match self.with_known(work).await {
            // From now on, everything is sent.
            Err(fault) if fault.kind == FaultKind::Corrupt => {
                self.is_sure = false;
                Ok(T::default())
            }
            found => found,
        }
    }

    async fn with_known<T: Send + 'static>(
        &mut self,
        work: impl FnOnce(&mut KnownFeatures, &Worker) -> Result<T, Fault> + Send + 'static,
    ) -> Result<T, Fault> {
        let mut known = self.known.take().ok_or_else(stopped)?;
        let work = move |worker: &Worker| Ok((work(&mut known, worker), known));
        let (done, known) = Worker::run(&StateProgress::default(), work).await?;
        self.known = Some(known);
        done
    }
}

fn stopped() -> Fault {
    Fault::unavailable("cannot compare with the state: the job was stopped")
}

impl EventGate for ChangeGate {
    fn decide<'a>(
        &'a self,
        envelope: &'a mut Envelope,
    ) -> BoxFuture<'a, Result<GateDecision, Fault>> {
        self.decide_with_body(envelope, None)
    }

    fn decide_with_body<'a>(
        &'a self,
        envelope: &'a mut Envelope,
        body: Option<&'a Bytes>,
    ) -> BoxFuture<'a, Result<GateDecision, Fault>> {
        Box::pin(self.decide(envelope, body, None))
    }

    fn digest(&self, envelope: &Envelope) -> Option<i64> {
        match envelope.content {
            Content::Inline(_) if self.mode.compares => content_of(envelope),
            // A feed only notes that it has had the feature.
            Content::Inline(_) => Some(0),
            // A claim check can still change.
            _ => None,
        }
    }

    fn decide_with_digest<'a>(
        &'a self,
        envelope: &'a mut Envelope,
        digest: i64,
    ) -> BoxFuture<'a, Result<GateDecision, Fault>> {
        Box::pin(self.decide(envelope, None, Some(digest)))
    }

    fn known_claim(
        &self,
        event: Envelope,
    ) -> BoxFuture<'_, Result<Option<(ClaimCheck, bool)>, Fault>> {
        Box::pin(async move {
            let mut inner = self.inner.lock().await;
            let claim = inner
                .look_up(move |known, on| known.stored_body(&event, true, on))
                .await?;
            Ok(claim.zip(Some(inner.is_sure && !self.mode.resends)))
        })
    }

    fn is_closed(&self) -> bool {
        self.mode.is_dry_run
    }
}
