//! Compares the input with the state of the topic, so that only changes are sent.

mod class;
mod doubts;
mod named;

use std::{collections::HashSet, sync::Arc, time::Duration};

use async_trait::async_trait;
use bytes::Bytes;
use geoclaim_common::{
    ClaimCheck, Envelope, Fault, FaultKind, Message, clock::Stopwatch, envelope::Content,
};
use geoclaim_producer::{
    identity::EventIds,
    publish::{ChangeFilter, FilterAction, FilterDecision},
};
use geoclaim_shard::plumbing::{
    CurrentState, DeleteRule, Encounter, FeatureCounts, KnownFeatures, NoticeList, StateEntry,
    StateReader, Worker, content_of,
};
use serde::Serialize;
use tokio::sync::Mutex;

use super::{PublishJob, topic::OpenTopic, writer::not_the_writer};
use crate::{Notice, StateProgress};
use class::{EventClass, classify};
use doubts::InputDoubts;
pub(super) use doubts::InputFindings;

/// Time after which a job that is not the whole dataset polls for records of other publishers. It
/// can read a pipe for years.
const CATCH_UP_INTERVAL: Duration = Duration::from_secs(1);

/// Number of added and of changed features that a dry run names.
const NAMED_CHANGES: usize = 10;

/// Why a change with the version of the published feature is not sent.
fn corrected() -> Message {
    message!(
        "the topic has other values under the same version; hint: raise the version with each change, or publish once without versions"
    )
}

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
pub(super) enum FilterKind {
    /// Does not read it. Each event is sent, with a new id.
    Append,
    /// Sends the features that it lacks, or has with other values.
    Update,
    /// Does the same, but rejects new features, because only the `owner` of the topic may add them.
    Correct { owner: String },
    /// Updates it with the whole dataset, and collects the doubts by which that is judged before anything is sent.
    Whole,
    /// Collects the same doubts from the records of a plain topic. Each event is sent. The next whole input needs
    /// the `sent_ids`, because the records can expire.
    PlainWhole {
        sent_ids: parking_lot::Mutex<HashSet<String>>,
    },
    /// Meets a feature again with each edit, and compares that with its last event. A lost geometry counts as a
    /// deletion, so it is deferred unless its id is `released`. A trial sends nothing, and defers each change of a feature.
    #[cfg_attr(not(feature = "postgis"), allow(dead_code))]
    Follow {
        released: Arc<parking_lot::Mutex<HashSet<String>>>,
        is_trial: bool,
    },
}

impl FilterKind {
    /// Returns whether an event can count as unchanged.
    fn compares(&self) -> bool {
        !matches!(self, Self::Append | Self::PlainWhole { .. })
    }

    /// Returns whether the input is the whole dataset.
    fn is_whole(&self) -> bool {
        matches!(
            self,
            Self::Whole | Self::PlainWhole { .. } | Self::Follow { .. }
        )
    }
}

/// An event of the input, with what the state has of its feature.
struct MetEvent<'a> {
    envelope: &'a mut Envelope,
    /// Its body, unless that is inline.
    stored_text: Option<&'a Bytes>,
    /// Digest of its content.
    content: Option<i64>,
    encounter: Encounter,
}

/// Change filter of a publisher that goes by the state of its topic.
pub(super) struct StateFilter {
    pub(super) kind: FilterKind,
    /// Whether the source names its events.
    keeps_ids: bool,
    pub(super) resends: bool,
    is_dry_run: bool,
    progress: StateProgress,
    notices: NoticeList,
    counts: parking_lot::Mutex<ChangeCounts>,
    pub(super) first_changes: parking_lot::Mutex<FirstChanges>,
    inner: Mutex<FilterState>,
}

struct FilterState {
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
}

impl StateFilter {
    pub(super) fn new(
        kind: FilterKind,
        job: &PublishJob,
        topic: &OpenTopic,
    ) -> Result<Arc<Self>, Fault> {
        let doubts = InputDoubts::new(topic.progress.spool())?;
        let is_trial = matches!(kind, FilterKind::Follow { is_trial: true, .. });
        Ok(Arc::new(Self {
            kind,
            keeps_ids: job.settings.event_properties.id.is_some(),
            resends: job.resends,
            is_dry_run: job.is_dry_run || is_trial,
            progress: topic.progress.clone(),
            notices: topic.notices.clone(),
            counts: Default::default(),
            first_changes: Default::default(),
            inner: Mutex::new(FilterState {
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
            }),
        }))
    }

    /// Reads the present state of a topic, if the kind needs it. Returns whether it is complete.
    pub(super) async fn read_state_of(&self, topic: &OpenTopic) -> Result<bool, Fault> {
        // The job may have waited since it was opened.
        let state = match (&self.kind, &topic.state) {
            (FilterKind::Append, _) | (_, None) => None,
            // A lifecycle rule of the bucket may have deleted the snapshots of a plain topic.
            (FilterKind::PlainWhole { .. }, Some(earlier)) => {
                Some(earlier.again().await?.without_snapshot())
            }
            (_, Some(earlier)) => Some(earlier.again().await?),
        };
        self.read_state(state).await
    }

    /// Reads the state, which is `None` unless the job needs one. Returns whether it is complete.
    pub(super) async fn read_state(&self, state: Option<CurrentState>) -> Result<bool, Fault> {
        let is_whole = self.kind.is_whole();
        let read = move |state, worker: &Worker| KnownFeatures::read(state, is_whole, worker);
        let features = match state {
            None => KnownFeatures::empty(self.progress.spool())?,
            Some(state) => match state.clone().read(&self.progress, read).await {
                // Without deletions, or when everything is sent, a job needs no snapshot.
                Err(fault) if fault.kind == FaultKind::Corrupt && (!is_whole || self.resends) => {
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
        self.kind.compares().then(|| *self.counts.lock())
    }

    /// Returns what a whole input has shown so far.
    pub(super) async fn findings(&self) -> InputFindings {
        self.inner.lock().await.doubts.findings.clone()
    }

    /// Returns the numbers of the known features that count for a rule.
    #[cfg_attr(not(feature = "postgis"), allow(dead_code))]
    pub(super) async fn feature_counts(&self, rule: DeleteRule) -> Result<FeatureCounts, Fault> {
        Ok(self.inner.lock().await.features()?.counts_for(rule))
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
            Some((features, example)) => Err(Fault::malformed(message!(
                "cannot publish {features} of the features, such as {example:?}: {}",
                corrected()
            ))),
            None => Ok(()),
        }
    }

    /// Counts a feature that is added or changed.
    fn note_change(&self, event: &MetEvent<'_>) {
        let mut counts = self.counts.lock();
        let mut first = self.first_changes.lock();
        let ids = if event.encounter.content.is_some() {
            counts.changed += 1;
            &mut first.changed
        } else {
            counts.added += 1;
            &mut first.added
        };
        if self.is_dry_run && ids.len() < NAMED_CHANGES {
            ids.push(event.envelope.feature_id.clone());
        }
    }

    /// Notes a change that is not sent because of its version. A lower version is meant to lose. The same
    /// version leaves the topic unlike a source that claims to be the current one, so a whole input fails at its end.
    fn note_hidden(&self, inner: &mut FilterState, envelope: &Envelope, entry: &StateEntry) {
        let id = &envelope.feature_id;
        let is_correction = envelope.version == entry.versions().highest && entry.content.is_some();
        if is_correction && self.kind.is_whole() {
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
        let detail = message!(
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
        inner: &mut FilterState,
        id: &str,
        content: Option<i64>,
    ) -> Result<Encounter, Fault> {
        inner.load(id).await?;

        // A long job polls for the records of other publishers, which outdate what it knows.
        let is_old =
            !self.kind.is_whole() && inner.since_catch_up.elapsed() > inner.catch_up_interval;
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

    /// Applies the guards of the kind to an event, and decides whether it is sent.
    async fn action_for(
        &self,
        inner: &mut FilterState,
        event: &mut MetEvent<'_>,
    ) -> Result<FilterAction, Fault> {
        let id = &event.envelope.feature_id;
        match &self.kind {
            FilterKind::Append | FilterKind::Update => {}
            FilterKind::Correct { owner } => {
                if event.encounter.content.is_none() {
                    inner.keep_as_it_was(event)?;
                    let problem = not_the_writer(owner, &format!("{id:?} is new"));
                    return Err(Fault::new(FaultKind::Rejected, problem));
                }
            }
            FilterKind::Whole => inner.note_doubts(event, self.keeps_ids).await?,
            FilterKind::PlainWhole { sent_ids } => {
                sent_ids.lock().insert(id.clone());
                inner.note_doubts(event, self.keeps_ids).await?;
                return Ok(FilterAction::Send);
            }
            FilterKind::Follow { released, .. } => {
                event.encounter.is_repeated = false;
                if inner.loses_geometry(event)? && !released.lock().contains(id) {
                    inner.keep_as_it_was(event)?;
                    return Ok(FilterAction::Defer);
                }
            }
        }

        let is_needed = if self.keeps_ids {
            self.needs_named(inner, event).await?
        } else {
            self.needs_unnamed(inner, event).await?
        };
        match self.kind {
            _ if !is_needed => return Ok(FilterAction::Skip),
            FilterKind::Follow { is_trial: true, .. } if event.encounter.content.is_some() => {
                return Ok(FilterAction::Defer);
            }
            _ if self.is_dry_run => return Ok(FilterAction::Skip),
            FilterKind::Follow { .. } => inner.features()?.add_sent(event.envelope)?,
            _ => {}
        }
        Ok(FilterAction::Send)
    }

    /// Returns the last change of an event's feature if the decision needs it, and whether the event has its values.
    async fn compare(
        &self,
        inner: &mut FilterState,
        event: &MetEvent<'_>,
    ) -> Result<(Option<StateEntry>, bool), Fault> {
        let encounter = &event.encounter;
        let exists = !encounter.is_repeated && encounter.content.is_some();
        let mut is_same = exists && encounter.content == event.content;
        // The entry is read only if its event id, its values or its versions are needed.
        let needs_entry = if is_same {
            self.resends
        } else {
            exists || event.envelope.version.is_some()
        };
        if !needs_entry {
            return Ok((None, is_same));
        }
        let entry = inner.features()?.entry(encounter)?;

        // Different bytes can have equal values. That matters only if the event could be left out.
        let may_skip = exists && inner.knows_whole_state && !encounter.is_stale && !self.resends;
        if may_skip
            && !is_same
            && let Some(entry) = &entry
        {
            is_same = inner.is_equal(entry, event).await?;
            if is_same {
                inner.keep_as_it_was(event)?;
            }
        }
        Ok((entry, is_same))
    }

    /// Counts an event that its source has not named, and returns whether it must be sent. It then has its event id.
    async fn needs_unnamed(
        &self,
        inner: &mut FilterState,
        event: &mut MetEvent<'_>,
    ) -> Result<bool, Fault> {
        let (entry, is_same) = self.compare(inner, event).await?;
        let id = &event.envelope.feature_id;
        let version = event.envelope.version;
        let versions = entry.as_ref().map(StateEntry::versions).unwrap_or_default();

        match classify(&event.encounter, is_same, version, versions) {
            EventClass::Repeated if version.is_some() && self.kind.is_whole() => {
                inner.repeated_features.insert(id.clone());
            }
            EventClass::Repeated => {
                if versions.hides(version) {
                    inner.keep_as_it_was(event)?;
                }
            }
            EventClass::Changed => self.note_change(event),
            EventClass::Hidden => {
                inner.keep_as_it_was(event)?;
                if let Some(entry) = &entry {
                    self.note_hidden(inner, event.envelope, entry);
                }
                // A copy that does not know the higher version would apply a hidden change.
                if !event.encounter.is_stale {
                    return Ok(false);
                }
            }
            EventClass::Same => {
                self.counts.lock().unchanged += 1;
                if inner.knows_whole_state && !self.resends {
                    return Ok(false);
                }
                if inner.knows_whole_state
                    && let Some(entry) = entry
                {
                    event.envelope.event_id = entry.event_id;
                    return Ok(true);
                }
            }
        }
        // An id that follows from the content would repeat after the topic is restored from a
        // backup, and ledgers would ignore it.
        event.envelope.event_id = inner.event_ids.take();
        Ok(true)
    }
}

impl FilterState {
    fn features(&mut self) -> Result<&mut KnownFeatures, Fault> {
        self.features.as_deref_mut().ok_or_else(stopped)
    }

    /// Notes that an event leaves its feature as it was. The final comparison then expects the earlier content.
    fn keep_as_it_was(&mut self, event: &MetEvent<'_>) -> Result<(), Fault> {
        let id = &event.envelope.feature_id;
        self.features()?.meet(id, event.encounter.content).map(drop)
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

    /// Returns whether an event has the values of an entry.
    async fn is_equal(&mut self, entry: &StateEntry, event: &MetEvent<'_>) -> Result<bool, Fault> {
        let envelope = &*event.envelope;
        if let Some(is_equal) = entry.has_values_of(envelope) {
            return Ok(is_equal);
        }
        let body = match (&envelope.content, event.stored_text) {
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

#[async_trait]
impl ChangeFilter for StateFilter {
    fn digest(&self, envelope: &Envelope) -> Option<i64> {
        match envelope.content {
            // Without a comparison, the filter only notes that the input has had the feature.
            Content::Inline(_) if matches!(self.kind, FilterKind::Append) => Some(0),
            Content::Inline(_) => content_of(envelope),
            // A claim check can still change.
            _ => None,
        }
    }

    async fn known_claim(&self, event: Envelope) -> Result<Option<(ClaimCheck, bool)>, Fault> {
        if !self.kind.compares() {
            return Ok(None);
        }
        let mut inner = self.inner.lock().await;
        let claim = inner
            .look_up(move |features, worker| features.stored_body(&event, true, worker))
            .await?;
        Ok(claim.zip(Some(inner.knows_whole_state && !self.resends)))
    }

    async fn needs_body(&self, event: Envelope) -> Result<bool, Fault> {
        if self.is_dry_run || matches!(self.kind, FilterKind::PlainWhole { .. }) {
            return Ok(false);
        }
        let mut inner = self.inner.lock().await;
        inner.load(&event.feature_id).await?;
        let known = inner.features()?.peek(&event.feature_id)?;
        Ok(match self.kind {
            // Before the judgement, only a body that is published already may be written.
            FilterKind::Whole => !known.is_repeated && known.content == content_of(&event),
            FilterKind::Correct { .. } => known.content.is_some(),
            _ => true,
        })
    }

    async fn decide(
        &self,
        envelope: &mut Envelope,
        stored_text: Option<&Bytes>,
        digest: Option<i64>,
    ) -> Result<FilterDecision, Fault> {
        let inner = &mut *self.inner.lock().await;
        let content = digest.or_else(|| content_of(envelope));
        let mut event = MetEvent {
            encounter: self.meet(inner, &envelope.feature_id, content).await?,
            envelope,
            stored_text,
            content,
        };
        Ok(FilterDecision {
            action: self.action_for(inner, &mut event).await?,
            is_repeated: event.encounter.is_repeated,
        })
    }

    fn names_events(&self) -> bool {
        !matches!(self.kind, FilterKind::PlainWhole { .. })
    }
}
