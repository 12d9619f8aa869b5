//! Makes and stores [patches](geoclaim_common::patch).
//!
//! The events pass [`Patcher::begin`] in the order of sending, when their bodies are in the store.
//! So the base of an event is the one before it, also while several are in flight. For the first
//! event of a feature, [`PatchBases`] knows the base.
//!
//! Nothing depends on a patch: an event waits for a limited time, and no fault reaches the event. The
//! check of the body is renewed afterwards if it has expired, as after any other wait.

mod encode;
mod last;
mod report;
pub(super) mod stage;

use std::{sync::Arc, time::Duration};

use async_trait::async_trait;
use bytes::Bytes;
use futures_util::{FutureExt as _, future::BoxFuture};
use geoclaim_common::{
    Body, Budget, ClaimCheck, Envelope, Fault, Spool,
    envelope::{Content, EnvelopeForm},
    fetch::{BodyDestination, fetch},
    limits,
    patch::{PatchCheck, PatchPause},
    store::Store,
    task::{blocking, spawned},
};
use object_store::ObjectStoreExt as _;
use parking_lot::Mutex;
use tokio::{
    sync::{OwnedSemaphorePermit, Semaphore, watch},
    task::JoinError,
};

use super::{
    PublishSettings,
    prepare::{claim_of, record_of},
};
use last::LastBodies;
pub(super) use report::PatchCounters;
pub use report::PatchReport;

/// Time for which an event waits for its patch, besides a second for each [`BYTES_PER_SECOND`] of
/// its stored body.
const LEAST_WAIT: Duration = Duration::from_secs(15);

const BYTES_PER_SECOND: u64 = 256 << 10;

/// Longest such time, unless the event has less.
pub(super) const LONGEST_WAIT: Duration = Duration::from_secs(90);

/// Memory of the encoder besides its table of matches, in bytes.
const ENCODER_BYTES: u64 = 1 << 20;

/// Knows the bodies that were published before a publisher began.
#[async_trait]
pub trait PatchBases: Send + Sync {
    /// Returns the stored body that an event replaces.
    async fn base_of(&self, event: Envelope) -> Result<Option<ClaimCheck>, Fault>;
}

/// Reason why an event has no patch.
enum NoPatch {
    /// The feature had no other stored body, or the publisher stops.
    Needless,
    TooLarge,
    Failed(Fault),
}

impl From<Fault> for NoPatch {
    fn from(fault: Fault) -> Self {
        Self::Failed(fault)
    }
}

/// Patch that is not stored yet.
type MadePatch = Result<(PatchCheck, Bytes), NoPatch>;

/// Patch that is made while its body is uploaded, on the guess that no earlier event of its feature
/// is in flight.
pub(super) struct PatchDraft {
    /// Last own body of the feature when the draft was begun.
    last: Option<ClaimCheck>,
    work: BoxFuture<'static, Result<MadePatch, JoinError>>,
    _permit: OwnedSemaphorePermit,
}

/// Maker of the patches of a publisher.
pub(super) struct Patcher {
    store: Store,
    form: EnvelopeForm,
    spool: Spool,
    body_bytes: u64,
    /// Its own budget: an event that waited here for the budget of the bodies, of which it holds a
    /// reservation, could wait forever.
    memory: Budget,
    bases: Option<Arc<dyn PatchBases>>,
    last: Mutex<LastBodies>,
    /// Allows one draft at a time. Further events in flight overlap each other without one.
    draft_permits: Arc<Semaphore>,
    /// Keeps a store that hangs from delaying each event.
    pause: PatchPause,
    pub(super) counters: PatchCounters,
}

impl Patcher {
    pub(super) fn new(
        store: Store,
        settings: &PublishSettings,
        bases: Option<Arc<dyn PatchBases>>,
    ) -> Self {
        Self {
            store,
            form: settings.form,
            spool: settings.spool.clone(),
            body_bytes: settings.body_bytes,
            memory: Budget::new(settings.in_flight_bytes),
            bases,
            last: Mutex::default(),
            draft_permits: Arc::new(Semaphore::new(1)),
            pause: PatchPause::default(),
            counters: PatchCounters::default(),
        }
    }

    /// Begins to make the patch of an event whose body is not stored yet.
    pub(super) fn draft(self: &Arc<Self>, event: &Envelope, body: &Body) -> Option<PatchDraft> {
        let permit = Arc::clone(&self.draft_permits).try_acquire_owned().ok()?;
        let last = self.last.lock().get(&event.feature_id);
        Some(PatchDraft {
            last,
            work: spawned(Arc::clone(self).make(event.clone(), body.clone(), last)),
            _permit: permit,
        })
    }

    /// Begins to make and store the patch of an event whose body is stored. Call it in the order of
    /// sending. The work ends without a patch when `is_stopping` becomes true.
    pub(super) fn begin(
        self: &Arc<Self>,
        event: &Envelope,
        body: &Body,
        draft: Option<PatchDraft>,
        longest_wait: Duration,
        mut is_stopping: watch::Receiver<bool>,
    ) -> BoxFuture<'static, Option<PatchCheck>> {
        let claim = claim_of(event, body);
        let last = self.last.lock().replace(&event.feature_id, claim);
        // A draft that was begun with the upload is useless if its base is no longer the last body.
        let draft_work = draft
            .filter(|draft| draft.last == last)
            .map(|draft| draft.work);
        let patcher = Arc::clone(self);
        let event = event.clone();
        let body = body.clone();

        let work = async move {
            let storing = async {
                let (patch, bytes) = match draft_work {
                    Some(work) => work.await.map_err(|_| NoPatch::Needless)?,
                    None => Arc::clone(&patcher).make(event.clone(), body, last).await,
                }?;
                // An existing patch may be damaged, or about to expire.
                let key = patch.key(&claim.digest);
                patcher
                    .store
                    .put(&key, bytes.into())
                    .await
                    .map_err(Fault::from)?;
                patcher.pause.note_success();
                Ok(patch)
            };

            let transfer_time = Duration::from_secs(claim.stored_length() / BYTES_PER_SECOND);
            let timeout = longest_wait.min(LEAST_WAIT + transfer_time);
            let result = tokio::select! {
                biased;
                _ = is_stopping.wait_for(|is_stopping| *is_stopping).map(drop) => Err(NoPatch::Needless),
                result = storing => result,
                () = tokio::time::sleep(timeout) => {
                    // Each timeout has delayed an event, so concurrent ones count separately.
                    patcher.pause.note_timeout(Duration::ZERO);
                    Err(too_slow())
                }
            };

            match result {
                Ok(patch) => return Some(patch),
                Err(NoPatch::Needless) => {}
                Err(NoPatch::TooLarge) => patcher.counters.too_large(),
                Err(NoPatch::Failed(fault)) => patcher.counters.failed(&event.feature_id, &fault),
            }
            None
        };
        spawned(work).map(Result::unwrap_or_default).boxed()
    }

    /// Counts the patch of an envelope that is about to be sent, or removes it if the record is too
    /// large with its final event id.
    pub(super) fn finish(&self, envelope: &mut Envelope) {
        let (Some(patch), Content::Claim(claim)) = (PatchCheck::of(envelope), &envelope.content)
        else {
            return;
        };
        if self.fits(envelope) {
            self.counters.sent(patch.length, claim.stored_length());
        } else {
            PatchCheck::remove_from(envelope);
            self.counters.too_large();
        }
    }

    /// Notes that the change filter has held back an event, whose body is therefore no base.
    pub(super) fn skipped(&self, event: &Envelope) {
        let mut last = self.last.lock();
        if last.get(&event.feature_id).map(Content::Claim).as_ref() == Some(&event.content) {
            last.remove(&event.feature_id);
        }
    }

    /// Notes that an event of a feature has failed. Only the topic knows its last body then.
    pub(super) fn failed(&self, feature_id: &str) {
        self.last.lock().remove(feature_id);
    }

    /// Forgets the last body of each feature, so that the topic is asked for it.
    pub(super) fn forget_bodies(&self) {
        *self.last.lock() = LastBodies::default();
    }

    fn fits(&self, envelope: &Envelope) -> bool {
        record_of(envelope, self.form).bytes() < limits::CLAIM_RECORD_BYTES
    }

    /// Fetches the previous body of the feature, and computes the patch from it to `body`. `last`
    /// is that body, if this publisher has sent it.
    async fn make(
        self: Arc<Self>,
        mut event: Envelope,
        body: Body,
        last: Option<ClaimCheck>,
    ) -> MadePatch {
        if self.pause.is_on() {
            return Err(too_slow());
        }

        let base = match (last, &self.bases) {
            (None, Some(bases)) => bases.base_of(event.clone()).await?,
            _ => last,
        };
        let claim = claim_of(&event, &body);
        // Anyone who can write to the topic can declare a length.
        let base = base
            .filter(|base| base.digest != claim.digest && base.length <= self.body_bytes)
            .ok_or(NoPatch::Needless)?;

        // A trial with the envelope shows before the download whether the record has room.
        let mut patch = PatchCheck {
            base_digest: base.digest,
            base_length: base.length,
            // The shortest number, until the length is known.
            length: 1,
        };
        patch.write_to(&mut event);
        if !self.fits(&event) {
            return Err(NoPatch::TooLarge);
        }

        let budget = self.memory.all_bytes();
        // A patch is used only if it is smaller than a quarter of the stored body.
        let limit = claim.stored_length().div_ceil(4).min(budget);
        // The table of matches has at most a quarter of the size of the base. So the budget also
        // bounds the bases in files.
        let encoder_bytes = base.length / 4 + limit + ENCODER_BYTES;
        let with_base = encoder_bytes.saturating_add(base.length);
        let (destination, cost) = if with_base > budget || self.spool.takes(base.length) {
            (BodyDestination::File(&self.spool), encoder_bytes)
        } else {
            (BodyDestination::Memory, with_base)
        };

        let reservation = self.memory.take(cost).await;
        let base = fetch(&self.store, base, destination)
            .await?
            .ok_or(NoPatch::Needless)?;
        let bytes = blocking(move || {
            let _reservation = reservation;
            let limit = usize::try_from(limit).unwrap_or(usize::MAX);
            encode::encode(base.bytes(), body.bytes(), limit)
                .map_err(|error| Fault::unavailable(message!("cannot compress the patch: {error}")))
        })
        .await?
        .ok_or(NoPatch::TooLarge)?;
        patch.length = bytes.len() as u64;
        Ok((patch, bytes.into()))
    }
}

fn too_slow() -> NoPatch {
    NoPatch::Failed(Fault::unavailable(
        "the store or the topic does not answer in time",
    ))
}
