//! Stores a body before its envelope is published, and protects it from the sweep until then.
//!
//! **Create.** A put is a conditional create. If the body is large or probably exists, a HEAD
//! request comes first: a create sends all bytes before the store answers that the key exists. The
//! errors `AlreadyExists` and `Precondition` do not prove that the body exists. Some stores answer
//! 409 for a conflict although there is no object. A retry can also find the object that an earlier
//! attempt has written. Only a HEAD request that finds the right size proves that the body exists.
//!
//! **Repair.** An object of another size is incomplete or wrong, and is overwritten with the right
//! bytes. A compressed object can also differ in size because another library or compression level
//! produced it. So it is first fetched and verified, and stays if it is intact: consumers accept
//! each form.
//!
//! **Very large bodies.** These are uploaded in parts. Stores have no conditional create for parts,
//! so the upload may overwrite an object that another publisher has created since the HEAD request.
//! That is harmless, because both have the same bytes.
//!
//! **Sweep.** A sweep deletes unreferenced bodies, but a new envelope can refer to an old body at
//! any time. Three rules keep a body in the store as long as an envelope needs it:
//!
//! - The publisher rewrites a body that is older than half the retention boundary. That resets its
//!   age.
//! - If sweeps run, the publisher relies on a new body that it did not create only after the settle
//!   time. Until then, a request to delete the previous object can still be in flight.
//! - A check is valid for one publish deadline. After that, the publisher checks the body again.
//!
//! `tests/oracles/retention/protocol` has a model of this protocol.

mod damage_marks;
mod multipart;
mod retention_cache;
pub(crate) mod waits;

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use damage_marks::DamageMarks;
use futures_util::FutureExt as _;
use geoclaim_common::{
    Body, ClaimCheck, Fault, FaultKind, Timestamp,
    clock::{Moment, Stopwatch},
    fault::{RetrySettings, pause},
    fetch::{BodyDestination, ChunkReader, fetch},
    limits,
    retention::ProtocolTiming,
    store::{Store, StoreClock, check, check_creates, fault_of, found},
    telemetry,
};
use object_store::{Error, ObjectMeta, ObjectStore as _, ObjectStoreExt as _, PutMode, PutPayload};
use retention_cache::{RetentionCache, RetentionRules};
use waits::{BodyLocks, UploadWaits};

/// Result of a successful put. In each case, a HEAD request has found the body with the right
/// size, or a fetch has verified it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PutOutcome {
    /// The body did not exist and was created.
    Written,
    /// The body existed.
    Present,
    /// The body existed but was old. It was overwritten with the same bytes, which resets its age.
    Renewed,
    /// The existing object had the wrong size or was marked as damaged, and was overwritten.
    Repaired,
}

/// Proof that a body was in the store at a certain time.
#[derive(Clone, Copy, Debug)]
pub struct PutReceipt {
    /// Result of the put.
    pub put: PutOutcome,
    at: Moment,
    publish_deadline: Duration,
}

impl PutReceipt {
    /// Returns whether an envelope that is sent now can rely on the body. The envelope must be
    /// delivered within `delivery` or not at all.
    pub fn lasts(&self, delivery: Duration) -> bool {
        self.at.elapsed() + delivery <= self.publish_deadline
    }
}

/// Settings for storing bodies.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PutSettings {
    /// Pauses between the attempts of a put.
    pub retry: RetrySettings,
    /// Maximum time from the start of a put to the start of its last retry. Default: 120 s.
    pub deadline: Duration,
    /// Retention boundary that the publisher knows. If a sweep has announced a shorter one in the
    /// store, that one applies. Default: the shortest boundary that a sweep can have.
    pub boundary: Duration,
    /// Timing of the protocol between publishers and the sweep.
    pub timing: ProtocolTiming,
    /// Maximum time for the delivery of a record to the broker. Default: 120 s.
    pub delivery: Duration,
}

impl Default for PutSettings {
    fn default() -> Self {
        let timing = ProtocolTiming::default();
        Self {
            retry: RetrySettings::default(),
            deadline: Duration::from_secs(120),
            // No sweep has a shorter boundary.
            boundary: timing.slack(),
            timing,
            delivery: Duration::from_secs(120),
        }
    }
}

/// Writer that stores bodies and protects them from the sweep until their envelopes are published.
#[derive(Debug)]
pub struct Putter {
    store: Store,
    settings: PutSettings,
    shared: Arc<SharedPutState>,
    /// `Some` if it serves one event of an independent feed.
    waits: Option<Arc<UploadWaits>>,
}

/// What a putter shares with those that it makes for single events.
#[derive(Debug)]
struct SharedPutState {
    clock: StoreClock,
    retention: RetentionCache,
    /// Whether the last body already existed. Then the next one probably exists too.
    last_body_existed: AtomicBool,
    damaged: DamageMarks,
    locks: BodyLocks,
}

/// Maximum number of checks of a body in one attempt. Normally, three are enough: one before and
/// one after a rewrite, and one after the settle time.
const MAX_CHECKS: u32 = 10;

/// Timeout for the check whether the store still works.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

/// Last write of this putter to an object. It decides whether a sweep can still delete the object.
#[derive(Clone, Copy, Debug)]
enum OwnWrite {
    /// The putter has not written the object.
    Untouched,
    /// The putter created the object, or rewrote it when it was too young for a sweep. So no
    /// request to delete it can be in flight. Holds the time before the write.
    Wrote(Moment),
    /// The putter rewrote an object that had the wrong size, was damaged, or was old enough for a
    /// sweep. A request to delete it can still be in flight.
    Rewrote,
}

/// State of a put, kept across its retries.
struct PutAttempt<'a> {
    body: &'a Body,
    put: PutOutcome,
    own_write: OwnWrite,
}

impl Putter {
    /// Creates a putter.
    pub fn new(store: Store, settings: PutSettings) -> Self {
        let shared = Arc::new(SharedPutState {
            clock: StoreClock::new(store.clone()),
            retention: RetentionCache::new(settings.boundary, settings.timing, settings.delivery),
            last_body_existed: AtomicBool::new(false),
            damaged: DamageMarks::default(),
            locks: BodyLocks::default(),
        });
        Self {
            store,
            settings,
            shared,
            waits: None,
        }
    }

    /// Returns a putter for one event that has a timeout. Any such event can be the repeat of a failed one, so it
    /// waits for a running upload of its body, and then asks whether the store has that.
    pub(crate) fn for_event(&self, waits: Arc<UploadWaits>) -> Self {
        Self {
            store: Arc::clone(&self.store),
            settings: self.settings,
            shared: Arc::clone(&self.shared),
            waits: Some(waits),
        }
    }

    /// Sleeps, within the time of the event if there is one.
    async fn sleep(&self, time: Duration) {
        let sleep = tokio::time::sleep(time);
        match &self.waits {
            Some(waits) => waits.in_time(sleep).await,
            None => sleep.await,
        }
    }

    /// Stores `body` under its key. Returns when the body is complete and an envelope can rely on
    /// it. Retries until the deadline.
    ///
    /// # Errors
    /// - [`FaultKind::Unavailable`] after the deadline.
    /// - [`FaultKind::Configuration`] if the store refuses the request, or if the retention
    ///   settings in the store are invalid.
    pub async fn put(&self, body: &Body) -> Result<PutReceipt, Fault> {
        let PutSettings {
            deadline, retry, ..
        } = &self.settings;
        let _lock = match &self.waits {
            Some(waits) => {
                let lock = self.shared.locks.of(body.claim());
                Some(waits.in_time(lock.lock_owned()).await)
            }
            None => None,
        };

        let started = Stopwatch::start();
        let mut failures = 0;
        let mut attempt = PutAttempt {
            body,
            put: PutOutcome::Present,
            own_write: OwnWrite::Untouched,
        };

        loop {
            let fault = match self.attempt(&mut attempt).await {
                Ok(Some(receipt)) => return Ok(receipt),
                Ok(None) => Fault::unavailable(message!(
                    "the store reports that {} exists, but does not find it",
                    body.claim().key()
                )),
                Err(fault) if fault.kind == FaultKind::Configuration => return Err(fault),
                Err(fault) => fault,
            };

            failures += 1;
            let wait = pause(failures, retry);
            if started.elapsed() + wait > *deadline {
                return Err(Fault::unavailable(message!(
                    "cannot store the body within {} s: {}",
                    deadline.as_secs(),
                    fault.message
                ))
                .caused_by(&fault));
            }
            telemetry::retried("put", &fault, failures);
            self.sleep(wait).await;
        }
    }

    /// Returns whether the store has an object of the declared size that is not marked as damaged.
    /// That does not protect it from a sweep. Returns `false` after an error, so that a put follows.
    pub(crate) async fn has(&self, claim: ClaimCheck) -> bool {
        self.store
            .head(&claim.key())
            .await
            .is_ok_and(|meta| meta.size == claim.stored_length())
            && !self.shared.damaged.has(&self.store, claim).await
    }

    /// Returns whether the store as a whole has failed, and not only the put of one body. A full
    /// store can still be read.
    pub(crate) async fn is_out(&self) -> bool {
        let answers = async {
            let is_writable = match check_creates(&self.store).await {
                Ok(()) => true,
                Err(fault) => fault.kind != FaultKind::Unavailable,
            };
            is_writable && check(&self.store).await.is_ok()
        };
        tokio::time::timeout(REQUEST_TIMEOUT, answers).await != Ok(true)
    }

    /// Creates the object if it does not exist, and checks it until an envelope can rely on it.
    /// Returns `None` if the object does not exist afterwards.
    async fn attempt(&self, attempt: &mut PutAttempt<'_>) -> Result<Option<PutReceipt>, Fault> {
        // Since the last attempt, other publishers or a sweep may have changed the object.
        attempt.own_write = OwnWrite::Untouched;
        // A HEAD request first saves the upload of a body that is large, or likely to exist.
        let sends_head_first = attempt.body.claim().stored_length() >= limits::HEAD_FIRST_BYTES
            || self.waits.is_some()
            || self.shared.last_body_existed.load(Ordering::Relaxed);
        let mut object = if sends_head_first {
            self.head(attempt.body).await?
        } else {
            None
        };
        if object.is_none() {
            self.create(attempt).await?;
        }

        for _ in 0..MAX_CHECKS {
            if object.is_none() {
                object = self.head(attempt.body).await?;
            }
            let Some((at, meta)) = object.take() else {
                return Ok(None);
            };
            let rules = self.shared.retention.now(&self.store).await?;
            if self.ensure_reliable(&meta, &rules, attempt).await? {
                self.shared
                    .last_body_existed
                    .store(attempt.put != PutOutcome::Written, Ordering::Relaxed);
                return Ok(Some(PutReceipt {
                    put: attempt.put,
                    at,
                    publish_deadline: rules.publish_deadline,
                }));
            }
        }

        let key = attempt.body.claim().key();
        Err(Fault::unavailable(message!(
            "cannot rely on {key}: it changed during {MAX_CHECKS} checks in a row"
        )))
    }

    /// Creates the object. Returns no error if the object already exists.
    async fn create(&self, attempt: &mut PutAttempt<'_>) -> Result<(), Fault> {
        // Taken before the write, so that the object is never older than the putter assumes.
        let sent_at = Moment::now();
        match self.write(attempt.body, PutMode::Create).await {
            Ok(()) => {
                attempt.own_write = OwnWrite::Wrote(sent_at);
                attempt.put = PutOutcome::Written;
            }
            // The answer does not prove that the object exists. The caller checks it.
            Err(Error::AlreadyExists { .. } | Error::Precondition { .. }) => {}
            Err(error) => {
                let fault = fault_of(&error);
                // The create may have succeeded although its answer was lost. It may also have met
                // an existing object of any age, so `own_write` stays `Untouched` and the settle time
                // applies.
                if fault.kind != FaultKind::Unavailable
                    || self.head(attempt.body).await.ok().flatten().is_none()
                {
                    return Err(fault);
                }
                attempt.put = PutOutcome::Written;
            }
        }
        Ok(())
    }

    /// Returns whether an envelope can rely on the object. Otherwise rewrites the object or waits
    /// for the settle time; the caller must then check the object again.
    async fn ensure_reliable(
        &self,
        meta: &ObjectMeta,
        rules: &RetentionRules,
        attempt: &mut PutAttempt<'_>,
    ) -> Result<bool, Fault> {
        let claim = attempt.body.claim();
        // An object that this putter has just written is not damaged.
        let is_damaged = matches!(attempt.own_write, OwnWrite::Untouched)
            && self.shared.damaged.has(&self.store, claim).await;
        if is_damaged || (meta.size != claim.stored_length() && !self.is_intact(claim).await?) {
            telemetry::body_repaired(&claim.key(), meta.size, claim.stored_length());
            self.write(attempt.body, PutMode::Overwrite).await?;
            if is_damaged {
                self.shared.damaged.remove(&self.store, claim).await;
            }
            attempt.own_write = OwnWrite::Rewrote;
            attempt.put = PutOutcome::Repaired;
            return Ok(false);
        }

        // No sweep has seen this object as old, and it stays young for another half boundary. So
        // there is no need to wait for the settle time.
        if let OwnWrite::Wrote(at) = attempt.own_write
            && at.elapsed() < rules.renewal_age()
        {
            return Ok(true);
        }

        let checked_at = Moment::now();
        let now = self.shared.clock.now().await?;
        let modified = Timestamp::from_millis(meta.last_modified.timestamp_millis());
        let age = now.since(modified);
        // The clock of the store was ahead when it wrote the object. Its age stays 0 until then.
        let is_ahead = modified.since(now) > CLOCK_TOLERANCE;

        // A sweep may delete the body when it is older than the boundary. Rewrite it at half that
        // age, which leaves enough time to publish the record.
        if age > rules.renewal_age() || is_ahead {
            let sent_at = Moment::now();
            self.write(attempt.body, PutMode::Overwrite).await?;
            // If the old object was younger than the boundary until the end of the write, no sweep
            // has sent a request to delete it. Otherwise, the settle time applies.
            let is_young = age + checked_at.elapsed() < rules.boundary.saturating_sub(RESOLUTION);
            attempt.own_write = if is_young {
                OwnWrite::Wrote(sent_at)
            } else {
                OwnWrite::Rewrote
            };
            if attempt.put == PutOutcome::Present {
                attempt.put = PutOutcome::Renewed;
            }
            return Ok(false);
        }

        // A sweep may have sent a request to delete the previous object under this key. Wait until
        // the request can no longer take effect, then check that the body is still there.
        let settle = rules.settle.saturating_add(RESOLUTION);
        if rules.settle > Duration::ZERO && age < settle {
            self.sleep(settle.saturating_sub(age)).await;
            return Ok(false);
        }
        Ok(true)
    }

    /// Returns whether an object of another size has the body and its chunk table.
    async fn is_intact(&self, claim: ClaimCheck) -> Result<bool, Fault> {
        let Some(form) = claim.encoded else {
            return Ok(false);
        };
        let verify = async {
            // The body comes first, because a store can refuse any range of an empty object.
            fetch(&self.store, claim, BodyDestination::Nothing).await?;
            if form.chunks.is_some() {
                ChunkReader::open(&self.store, claim).await?;
            }
            Ok::<_, Fault>(())
        };
        match verify.boxed().await {
            Err(fault) if fault.kind == FaultKind::Unavailable => Err(fault),
            verified => Ok(verified.is_ok()),
        }
    }

    async fn write(&self, body: &Body, mode: PutMode) -> object_store::Result<()> {
        if body.claim().stored_length() >= limits::PUT_IN_PARTS_BYTES {
            return multipart::write(&self.store, body).await;
        }
        let payload = PutPayload::from_bytes(body.stored().clone());
        self.store
            .put_opts(&body.claim().key(), payload, mode.into())
            .await
            .map(drop)
    }

    /// Returns the object's metadata and the time before the request. The publish deadline starts
    /// at that time, because the store can have read the object at any time after it.
    async fn head(&self, body: &Body) -> Result<Option<(Moment, ObjectMeta)>, Fault> {
        let at = Moment::now();
        Ok(found(self.store.head(&body.claim().key()).await)?.map(|meta| (at, meta)))
    }
}

/// Resolution of the times that many stores report. An age can be wrong by this much.
const RESOLUTION: Duration = Duration::from_secs(1);

/// Maximum difference between the clocks of a store's servers.
const CLOCK_TOLERANCE: Duration = Duration::from_secs(30);
