//! Compares the input with the state of the topic, so that only changes are sent.

mod doubts;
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

use super::writer::not_the_writer;
use crate::{Notice, StateProgress};
pub(super) use doubts::GeometryLosses;
use doubts::InputDoubts;

/// Time after which a job that is not the whole dataset looks for records of other publishers. It
/// can read a pipe for years.
const CATCH_UP_INTERVAL: Duration = Duration::from_secs(1);

/// Number of added and of changed features that a dry run names.
const NAMED_CHANGES: usize = 10;

/// Why a change with the version of the published feature is not sent.
const CORRECTED: &str = "the topic has other values under the same version; hint: raise the version with each change, or publish once without versions";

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

/// The first features that a dry run would add, and those that it would change.
#[derive(Clone, Debug, Default)]
pub(super) struct FirstChanges {
    pub(super) added: Vec<String>,
    pub(super) changed: Vec<String>,
}

/// What a job does with the state.
#[derive(Clone, Debug, Default)]
pub(super) struct GateMode {
    /// Whether the input is compared with the state. If not, no event counts as unchanged.
    pub(super) compares: bool,
    /// Whether the input is the whole dataset.
    pub(super) is_whole: bool,
    /// Whether the input is judged before anything is sent.
    pub(super) is_judged: bool,
    /// Whether the topic is plain. Its records then only serve to judge the input, and each event is sent.
    pub(super) is_plain: bool,
    /// The writer of the topic, if the job may only correct the features of that.
    pub(super) owner: Option<String>,
    /// Whether the source names its events.
    pub(super) keeps_ids: bool,
    pub(super) resends: bool,
    pub(super) is_dry_run: bool,
    /// Whether the job is a follower. It meets a feature again with each edit, and compares that with its last event.
    pub(super) follows: bool,
}

impl GateMode {
    pub(super) fn reads_state(&self) -> bool {
        self.compares || self.is_plain
    }
}

/// Gate of a publisher that goes by the state of its topic.
pub(super) struct ChangeGate {
    pub(super) mode: GateMode,
    progress: StateProgress,
    notices: NoticeList,
    counts: parking_lot::Mutex<ChangeCounts>,
    pub(super) first_changes: parking_lot::Mutex<FirstChanges>,
    inner: Mutex<GateState>,
}

struct GateState {
    /// `None` before the state is read, and while another thread uses it. Without the box, the
    /// future of each decision would have room for several copies.
    features: Option<Box<KnownFeatures>>,
    /// Whether the job knows all of the state. Only then is a feature left out.
    knows_whole_state: bool,
    /// Time since the job last read the records of other publishers.
    since_catch_up: Stopwatch,
    catch_up_interval: Duration,
    first_hidden: Option<String>,
    /// Number of the features of a whole input that have other values under the same version, and the first one.
    corrections: Option<(u64, String)>,
    event_ids: EventIds,
    /// Number of features that differ from the state under an event id that it knows, and the first one.
    reused_ids: Option<(u64, String)>,
    /// Features that occur several times in a whole dataset. Their versions or event ids decide which
    /// occurrence wins, so the final comparison leaves them out.
    repeated_features: HashSet<String>,
    doubts: InputDoubts,
    losses: GeometryLosses,
}

impl ChangeGate {
    pub(super) fn new(
        mode: GateMode,
        progress: StateProgress,
        notices: NoticeList,
    ) -> Result<Self, Fault> {
        let doubts = InputDoubts::new(progress.spool())?;
        Ok(Self {
            mode,
            progress,
            notices,
            counts: Default::default(),
            first_changes: Default::default(),
            inner: Mutex::new(GateState {
                features: None,
                knows_whole_state: false,
                since_catch_up: Stopwatch::start(),
                catch_up_interval: CATCH_UP_INTERVAL,
                first_hidden: None,
                corrections: None,
                event_ids: EventIds::default(),
                reused_ids: None,
                repeated_features: HashSet::new(),
                doubts,
                losses: GeometryLosses::default(),
            }),
        })
    }

    /// Reads the state, which is `None` unless the job needs one. Returns whether it is complete.
    pub(super) async fn open(&self, state: Option<CurrentState>) -> Result<bool, Fault> {
        let GateMode { is_whole, .. } = self.mode;
        let read = move |state, worker: &Worker| KnownFeatures::read(state, is_whole, worker);
        let features = match state {
            None => KnownFeatures::empty(self.progress.spool())?,
            Some(state) => match state.clone().read(&self.progress, read).await {
                // Without deletions, or when everything is sent, a job needs no snapshot.
                Err(fault)
                    if fault.kind == FaultKind::Corrupt && (!is_whole || self.mode.resends) =>
                {
                    state.without_snapshot().read(&self.progress, read).await?
                }
                features => features?,
            },
        };

        let mut inner = self.inner.lock().await;
        let reader = features.reader();
        let is_complete = reader.is_none_or(|reader| reader.is_complete());
        inner.knows_whole_state = is_complete && reader.is_some();
        inner.features = Some(Box::new(features));
        inner.since_catch_up = Stopwatch::start();
        Ok(is_complete)
    }

    /// Returns the counts so far; `None` for a job that does not compare.
    pub(super) fn counts(&self) -> Option<ChangeCounts> {
        self.mode.compares.then(|| *self.counts.lock())
    }

    /// Returns how many features of a whole input have lost their geometry, and an id that has two contents.
    pub(super) async fn doubts(&self) -> (u64, Option<String>) {
        let doubts = &self.inner.lock().await.doubts;
        (doubts.lost_geometries, doubts.ambiguous_id.clone())
    }

    /// Says which lost geometries a follower sends from now on. Returns those so far.
    #[cfg(feature = "postgis")]
    pub(super) async fn replace_losses(&self, losses: GeometryLosses) -> GeometryLosses {
        std::mem::replace(&mut self.inner.lock().await.losses, losses)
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

    /// Fails if a whole input has changed features without raising their versions.
    pub(super) async fn check_corrections(&self) -> Result<(), Fault> {
        match &self.inner.lock().await.corrections {
            Some((features, example)) => Err(Fault::malformed(format!(
                "cannot publish {features} of the features, such as {example:?}: {CORRECTED}"
            ))),
            None => Ok(()),
        }
    }

    /// Counts a feature that is added or changed.
    fn note_change(&self, id: &str, encounter: &Encounter) {
        let mut counts = self.counts.lock();
        let mut first = self.first_changes.lock();
        let ids = if encounter.content.is_some() {
            counts.changed += 1;
            &mut first.changed
        } else {
            counts.added += 1;
            &mut first.added
        };
        if self.mode.is_dry_run && ids.len() < NAMED_CHANGES {
            ids.push(id.to_owned());
        }
    }

    /// Notes a change that is not sent because of its version. A lower version is meant to lose. The same
    /// version leaves the topic unlike a source that claims to be the current one, so a whole input fails at its end.
    fn note_hidden(&self, inner: &mut GateState, envelope: &Envelope, entry: &StateEntry) {
        let id = &envelope.feature_id;
        let is_correction = envelope.version == entry.versions().highest && entry.content.is_some();
        if is_correction && self.mode.is_whole {
            inner.corrections.get_or_insert_with(|| (0, id.clone())).0 += 1;
        }
        self.counts.lock().hidden += 1;
        inner.first_hidden.get_or_insert_with(|| id.clone());
    }

    /// Checks by count and checksum that the state has exactly the input, apart from the features that
    /// other publishers have changed meanwhile.
    pub(super) async fn confirm(&self, state: CurrentState) -> Result<(), Fault> {
        let (state, _pin) = state.pin().await?;
        let final_state = state.read(&self.progress, StateReader::of_digests).await?;
        let is_complete = final_state.is_complete();
        let mut inner = self.inner.lock().await;
        let own_ids = std::mem::take(&mut inner.event_ids);
        let repeated_features = std::mem::take(&mut inner.repeated_features);
        let is_exempt = move |entry: &StateEntry, is_later| {
            (is_later && !own_ids.has_made(&entry.event_id))
                || repeated_features.contains(&entry.feature_id)
        };
        let [input, state] = inner
            .with_features(move |features, worker| {
                features.tallies(&final_state, is_exempt, worker)
            })
            .await?;

        let why = if !is_complete {
            "the state of the topic is incomplete".to_owned()
        } else if input.features != state.features {
            format!(
                "the state of the topic has {} features, and the input {}",
                state.features, input.features
            )
        } else if input != state {
            "features in the state of the topic differ from those of the input".to_owned()
        } else {
            return Ok(());
        };
        let detail = format!(
            "cannot confirm the published state: {why}; hint: publish it again, and check the clocks of all publishers"
        );
        Err(Fault::new(FaultKind::Mismatch, detail))
    }

    /// Frees the memory and the temporary files of the known features.
    pub(super) async fn close(&self) {
        self.inner.lock().await.features = None;
    }

    /// Runs `work` with the known features on another thread.
    pub(super) async fn with_features<T: Send + 'static>(
        &self,
        work: impl FnOnce(&mut KnownFeatures, &Worker) -> Result<T, Fault> + Send + 'static,
    ) -> Result<T, Fault> {
        self.inner.lock().await.with_features(work).await
    }

    /// Notes that the input has a feature, and returns what the state has of it now.
    async fn meet(
        &self,
        inner: &mut GateState,
        id: &str,
        content: Option<i64>,
    ) -> Result<Encounter, Fault> {
        inner.load(id).await?;

        // A long job looks for the records of other publishers, which outdate what it knows.
        let is_old =
            !self.mode.is_whole && inner.since_catch_up.elapsed() > inner.catch_up_interval;
        if is_old && inner.knows_whole_state {
            let started = Stopwatch::start();
            // After a failure, everything is sent. If the broker is gone, the writer reports that.
            if inner.with_features(KnownFeatures::catch_up).await != Ok(true) {
                inner.knows_whole_state = false;
            }
            inner.since_catch_up = Stopwatch::start();
            // Catching up then takes about a fifth of the time at most.
            inner.catch_up_interval = CATCH_UP_INTERVAL.max(4 * started.elapsed());
        }
        inner.features()?.meet(id, content)
    }

    /// Compares an event with the state, counts it, and decides whether it is sent. Unless its
    /// source has named it, an event that is sent gets its event id here. `stored_text` is its
    /// body, unless that is inline, and `digest` is that of its content, if known.
    async fn compare(
        &self,
        envelope: &mut Envelope,
        stored_text: Option<&Bytes>,
        digest: Option<i64>,
    ) -> Result<GateDecision, Fault> {
        let inner = &mut *self.inner.lock().await;
        let id = &envelope.feature_id;
        let content = digest.or_else(|| content_of(envelope));
        let mut encounter = self.meet(inner, id, content).await?;
        encounter.is_repeated &= !self.mode.follows;
        let is_repeated = encounter.is_repeated;
        if let Some(owner) = &self.mode.owner
            && encounter.content.is_none()
        {
            inner.features()?.meet(id, None)?;
            let problem = not_the_writer(owner, &format!("{id:?} is new"));
            return Err(Fault::new(FaultKind::Rejected, problem));
        }

        let loses_geometry = inner.loses_geometry(envelope, &encounter)?;
        if loses_geometry && self.mode.follows && !inner.losses.released.contains(id) {
            inner.losses.held.insert(id.clone());
            // The feature stays as the state has it.
            inner.features()?.meet(id, encounter.content)?;
            return Ok(GateDecision {
                is_sent: false,
                is_repeated,
            });
        }
        if self.mode.is_judged {
            inner.doubts.lost_geometries += u64::from(loses_geometry);
            let event_id = self.mode.keeps_ids.then_some(&*envelope.event_id);
            inner
                .look_for_ambiguity(envelope, stored_text, event_id, encounter, content)
                .await?;
        }
        if self.mode.is_plain {
            return Ok(GateDecision {
                is_sent: true,
                is_repeated,
            });
        }

        if self.mode.keeps_ids {
            let is_needed = self
                .needs_named(inner, envelope, stored_text, encounter, content)
                .await?;
            return Ok(GateDecision {
                is_sent: is_needed && !self.mode.is_dry_run,
                is_repeated,
            });
        }

        let exists = !is_repeated && encounter.content.is_some();
        let mut is_same = exists && encounter.content == content;
        // The entry is read only if its event id, its values or its versions are needed.
        let needs_entry = if is_same {
            self.mode.resends
        } else {
            exists || envelope.version.is_some()
        };
        let entry = if needs_entry {
            inner.features()?.entry(&encounter)?
        } else {
            None
        };
        // Different bytes can have equal values. That matters only if the event could be left out.
        let may_skip =
            exists && inner.knows_whole_state && !encounter.is_stale && !self.mode.resends;
        if may_skip
            && !is_same
            && let Some(entry) = &entry
        {
            is_same = inner.is_equal(entry, envelope, stored_text).await?;
            if is_same {
                // The state keeps its own bytes, so the final comparison must expect these.
                inner.features()?.meet(id, encounter.content)?;
            }
        }

        let is_hidden = !is_same
            && entry
                .as_ref()
                .is_some_and(|entry| entry.versions().hides(envelope.version));
        if is_repeated && envelope.version.is_some() && self.mode.is_whole {
            inner.repeated_features.insert(id.clone());
        } else if is_hidden {
            // The state ignores this event, so the final comparison must expect the earlier
            // content.
            inner.features()?.meet(id, encounter.content)?;
        }

        if let Some(entry) = &entry
            && is_hidden
            && !is_repeated
        {
            self.note_hidden(inner, envelope, entry);
        } else if !is_repeated {
            if is_same && !encounter.is_stale {
                self.counts.lock().unchanged += 1;
            } else {
                self.note_change(id, &encounter);
            }
        }

        let is_first = !encounter.is_stale && !is_repeated;
        let is_known = inner.knows_whole_state && is_first;
        // A copy that does not know the higher version would apply a hidden change.
        let is_needless = (is_first && is_hidden) || (is_known && is_same && !self.mode.resends);
        if !is_needless {
            // An id that follows from the content would repeat after the topic is restored from a
            // backup, and ledgers would ignore it.
            envelope.event_id = if is_known
                && is_same
                && let Some(entry) = entry
            {
                entry.event_id
            } else {
                inner.event_ids.take()
            };
            if self.mode.follows {
                inner.features()?.add_sent(envelope)?;
            }
        }
        Ok(GateDecision {
            is_sent: !is_needless && !self.mode.is_dry_run,
            is_repeated,
        })
    }
}

impl GateState {
    fn features(&mut self) -> Result<&mut KnownFeatures, Fault> {
        self.features.as_deref_mut().ok_or_else(stopped)
    }

    /// Reads the part of the index that would have a feature, unless that is done.
    async fn load(&mut self, id: &str) -> Result<(), Fault> {
        if !self.features()?.lacks(id) {
            return Ok(());
        }
        let id = id.to_owned();
        self.look_up(move |features, worker| features.load(&id, worker))
            .await
    }

    /// Returns whether an event has the values of an entry. `stored_text` is its body, unless that is inline.
    async fn is_equal(
        &mut self,
        entry: &StateEntry,
        envelope: &Envelope,
        stored_text: Option<&Bytes>,
    ) -> Result<bool, Fault> {
        if let Some(is_equal) = entry.has_values_of(envelope) {
            return Ok(is_equal);
        }
        let body = match (&envelope.content, stored_text) {
            (Content::Inline(inline), _) => inline.bytes.clone(),
            (_, Some(body)) => body.clone(),
            (_, None) => return Ok(false),
        };
        let entry = Box::new(entry.clone());
        let envelope = Box::new(envelope.clone());
        self.look_up(move |features, worker| features.is_equal(&entry, (&envelope, &body), worker))
            .await
    }

    /// Runs work that reads the snapshot. If that is damaged, returns the default.
    async fn look_up<T: Default + Send + 'static>(
        &mut self,
        work: impl FnOnce(&mut KnownFeatures, &Worker) -> Result<T, Fault> + Send + 'static,
    ) -> Result<T, Fault> {
        match self.with_features(work).await {
            // From now on, everything is sent.
            Err(fault) if fault.kind == FaultKind::Corrupt => {
                self.knows_whole_state = false;
                Ok(T::default())
            }
            result => result,
        }
    }

    async fn with_features<T: Send + 'static>(
        &mut self,
        work: impl FnOnce(&mut KnownFeatures, &Worker) -> Result<T, Fault> + Send + 'static,
    ) -> Result<T, Fault> {
        let mut features = self.features.take().ok_or_else(stopped)?;
        let (result, features) = Worker::run(&StateProgress::default(), move |worker| {
            Ok((work(&mut features, worker), features))
        })
        .await?;
        self.features = Some(features);
        result
    }
}

fn stopped() -> Fault {
    Fault::unavailable("cannot compare with the state: the job was stopped")
}

impl EventGate for ChangeGate {
    fn digest(&self, envelope: &Envelope) -> Option<i64> {
        match envelope.content {
            Content::Inline(_) if self.mode.reads_state() => content_of(envelope),
            // Without a comparison, the gate only notes that the input has had the feature.
            Content::Inline(_) => Some(0),
            // A claim check can still change.
            _ => None,
        }
    }

    fn known_claim(
        &self,
        event: Envelope,
    ) -> BoxFuture<'_, Result<Option<(ClaimCheck, bool)>, Fault>> {
        Box::pin(async move {
            if !self.mode.compares {
                return Ok(None);
            }
            let mut inner = self.inner.lock().await;
            let claim = inner
                .look_up(move |features, worker| features.stored_body(&event, true, worker))
                .await?;
            Ok(claim.zip(Some(inner.knows_whole_state && !self.mode.resends)))
        })
    }

    fn needs_body(&self, event: Envelope) -> BoxFuture<'_, Result<bool, Fault>> {
        Box::pin(async move {
            let mode = &self.mode;
            if mode.is_dry_run || mode.is_plain {
                return Ok(false);
            }
            let mut inner = self.inner.lock().await;
            inner.load(&event.feature_id).await?;
            let known = inner.features()?.peek(&event.feature_id)?;
            if mode.is_judged {
                // Before the judgement, only a body that is published already may be written.
                return Ok(!known.is_repeated && known.content == content_of(&event));
            }
            Ok(mode.owner.is_none() || known.content.is_some())
        })
    }

    fn decide<'a>(
        &'a self,
        envelope: &'a mut Envelope,
        body: Option<&'a Bytes>,
        digest: Option<i64>,
    ) -> BoxFuture<'a, Result<GateDecision, Fault>> {
        Box::pin(self.compare(envelope, body, digest))
    }

    fn names_events(&self) -> bool {
        !self.mode.is_plain
    }
}
