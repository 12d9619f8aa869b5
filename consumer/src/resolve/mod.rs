//! Fetches and verifies the body of an envelope.
//!
//! Concurrent requests for the same body share one fetch. The body is streamed up to its declared
//! length and verified during the transfer: first the length, then the digest. After a fault,
//! [`action_after`] decides between a retry and an error.

mod admit;
mod body;
mod cache;
mod patch;
mod running;

use std::{
    collections::HashMap,
    sync::{Arc, Weak},
    time::Duration,
};

use ::metrics::histogram;
use geoclaim_common::{
    Body, ClaimCheck, Clock, Digest, Fault, FaultKind, Timestamp,
    chunk_table::ChunkTable,
    clock::Stopwatch,
    fault::{FaultAction, RetrySettings, RetryState, action_after},
    fetch::{BodyDestination, ChunkReader, ReducedBody, fetch},
    limits,
    patch::PatchPause,
    store::{Store, check_access, exists, mark_damaged, refuses_only},
    stream::Assignment,
    telemetry::{self, metrics},
};
use parking_lot::Mutex;
use tokio::sync::OnceCell;

use crate::{dead_letter::FinalFault, report::ConsumeCounters};
pub use admit::{BodyBudgets, BodyReservation};
pub use body::{BodyBytes, ClippedBody, FetchedBody, PartialBody};
pub use cache::BodyCache;
pub(crate) use patch::{AdmittedFetch, OfferedPatch};
use running::RunningFetches;

type SharedFetch = OnceCell<Arc<FetchedBody>>;

/// Number of failed fetches of a body after which the consumer checks whether the store fails for
/// this body only.
const FAILURES_BEFORE_CHECK: u32 = 3;

/// Interval at which a waiting task checks whether its partition is still assigned.
const CHECK_INTERVAL: Duration = Duration::from_millis(200);

/// Timeout for marking a body as damaged.
const MARK_TIMEOUT: Duration = Duration::from_secs(5);

/// Reason why a fetch returned no verified body.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum FetchFailure {
    /// The body is missing, or the store fails for this body only. A later retry can succeed.
    NotYet(FinalFault),
    /// The fetch has failed, and the consumer does not retry it.
    Never(FinalFault),
}

impl From<Fault> for FetchFailure {
    fn from(fault: Fault) -> Self {
        Self::Never(fault.into())
    }
}

/// Sleeps for `pause`. Returns `false` early if the partition is revoked or about to be.
pub(crate) async fn sleep_while_assigned(assignment: &Assignment, pause: Duration) -> bool {
    let stopwatch = Stopwatch::start();
    while !assignment.is_ending() {
        let time_left = pause.saturating_sub(stopwatch.elapsed());
        if time_left.is_zero() {
            return true;
        }
        tokio::time::sleep(time_left.min(CHECK_INTERVAL)).await;
    }
    false
}

/// Fetches and verifies bodies.
#[derive(Debug)]
pub struct Resolver {
    store: Store,
    clock: Arc<dyn Clock>,
    retry: RetrySettings,
    budgets: BodyBudgets,
    cache: Option<Arc<BodyCache>>,
    shared_fetches: Mutex<HashMap<Digest, Weak<SharedFetch>>>,
    running: RunningFetches,
    patch_pause: PatchPause,
    counters: Arc<ConsumeCounters>,
}

impl Resolver {
    /// Creates a resolver.
    pub fn new(
        store: Store,
        clock: Arc<dyn Clock>,
        retry: RetrySettings,
        budgets: BodyBudgets,
        counters: Arc<ConsumeCounters>,
    ) -> Self {
        Self {
            store,
            clock,
            retry,
            budgets,
            cache: None,
            shared_fetches: Mutex::default(),
            running: RunningFetches::default(),
            patch_pause: PatchPause::default(),
            counters,
        }
    }

    /// Sets the cache of bodies. Default: none.
    #[must_use]
    pub fn cache(self, cache: Option<Arc<BodyCache>>) -> Self {
        Self { cache, ..self }
    }

    /// Returns the budgets of bodies.
    pub fn budgets(&self) -> &BodyBudgets {
        &self.budgets
    }

    /// Fetches and verifies a body.
    ///
    /// Retries while the store is unavailable, but does not wait for a missing body. `since` is the
    /// start of the retry window, normally the broker timestamp of the envelope.
    ///
    /// # Errors
    /// - [`FetchFailure::NotYet`] if the body is missing and the retry window has not ended, or if
    ///   the store fails for this body only.
    /// - [`FetchFailure::Never`] after the last retry, with the number of attempts.
    /// - [`FetchFailure::Never`] with [`FaultKind::Fenced`] if the partition is revoked or about to
    ///   be.
    pub async fn resolve(
        &self,
        claim: ClaimCheck,
        since: Timestamp,
        reservation: Arc<BodyReservation>,
        assignment: &Assignment,
    ) -> Result<Arc<FetchedBody>, FetchFailure> {
        let shared_fetch = self.shared_fetch(claim.digest);
        let shared_body = shared_fetch
            .get_or_try_init(|| async {
                let body = self.cached_or_fetched(claim, since, assignment).await?;
                Ok::<_, FetchFailure>(Arc::new(FetchedBody {
                    body,
                    claim,
                    reservation,
                }))
            })
            .await?;

        // Fetches are shared by digest, so the body can be that of an envelope with another length.
        if shared_body.body.claim().length != claim.length {
            let detail = message!(
                "cannot use the body: it has {} bytes, but the envelope declares {}",
                shared_body.body.claim().length,
                claim.length
            );
            return Err(Fault::new(FaultKind::Mismatch, detail).into());
        }
        Ok(Arc::clone(shared_body))
    }

    /// Returns a body from the cache, or fetches it and adds it to the cache.
    async fn cached_or_fetched(
        &self,
        claim: ClaimCheck,
        since: Timestamp,
        assignment: &Assignment,
    ) -> Result<Body, FetchFailure> {
        if let Some(body) = self.cached(claim).await {
            return Ok(body);
        }

        let started = Stopwatch::start();
        let body = self.fetch_with_retries(claim, since, assignment).await?;
        histogram!(metrics::FETCH_DURATION).record(started.elapsed());
        self.counters.count_fetched(claim.stored_length());
        if let Some(cache) = &self.cache {
            cache.put(&body).await;
        }
        Ok(body)
    }

    /// Returns a body from the cache.
    async fn cached(&self, claim: ClaimCheck) -> Option<Body> {
        let body = self
            .cache
            .as_ref()?
            .get(claim, self.destination(claim))
            .await?;
        self.counters.count_saved(claim.stored_length());
        Some(body)
    }

    pub(crate) fn has_cache(&self) -> bool {
        self.cache.is_some()
    }

    /// Returns whether the cache has a body.
    pub(crate) async fn is_cached(&self, claim: ClaimCheck) -> bool {
        match &self.cache {
            Some(cache) => cache.has(claim).await,
            None => false,
        }
    }

    /// Returns where the bytes of a body are kept.
    fn destination(&self, claim: ClaimCheck) -> BodyDestination<'_> {
        self.budgets
            .spool_for(claim)
            .map_or(BodyDestination::Memory, BodyDestination::File)
    }

    /// Fetches and verifies only the chunks of a body that meet certain boxes. `boxes` computes
    /// these boxes from the chunk table.
    ///
    /// Returns `None` if the whole body should be fetched, for example because the text of the
    /// chunks is too long, or because a patch of `patch_bytes` is not longer than they are. Does not
    /// retry, and does not count the body as fetched.
    ///
    /// # Errors
    /// Returns the errors of `boxes`, [`ChunkReader::open`] and [`ChunkReader::read`].
    pub(crate) async fn resolve_chunks(
        &self,
        claim: ClaimCheck,
        max_bytes: u64,
        patch_bytes: Option<u64>,
        boxes: impl Fn(&ChunkTable) -> Result<Option<Vec<[f64; 4]>>, Fault>,
    ) -> Result<Option<ReducedBody>, Fault> {
        let max_bytes = match self.budgets.spool_for(claim) {
            // The reservation of a body that is kept in a file covers little memory.
            Some(_) => limits::SPOOLED_COST_BYTES.max(max_bytes),
            None => claim.length,
        };

        let reader = ChunkReader::open(&self.store, claim).await?;
        let table_bytes = reader.fetched_bytes();
        let body = if let Some(boxes) = boxes(reader.table())?
            && patch_bytes.is_none_or(|patch_bytes| {
                reader
                    .bytes_of_chunks(&boxes)
                    .is_some_and(|chunk_bytes| chunk_bytes < patch_bytes)
            }) {
            reader.read(&boxes, max_bytes).await?
        } else {
            None
        };

        if body.is_none() {
            self.counters.count_fetched_bytes(table_bytes);
        }
        Ok(body)
    }

    /// Fetches and verifies a body once, without retries. Discards the bytes, so any length is
    /// allowed.
    ///
    /// # Errors
    /// Returns the error of the fetch.
    pub async fn verify(&self, claim: ClaimCheck) -> Result<(), Fault> {
        fetch(&self.store, claim, BodyDestination::Nothing)
            .await
            .map(drop)
    }

    /// Returns whether the store has a body.
    ///
    /// # Errors
    /// Returns the errors of the store.
    pub(crate) async fn has(&self, claim: ClaimCheck) -> Result<bool, Fault> {
        exists(&self.store, &claim.key()).await
    }

    /// Returns the fetch in progress for this digest, or starts one.
    fn shared_fetch(&self, digest: Digest) -> Arc<SharedFetch> {
        let mut shared_fetches = self.shared_fetches.lock();
        if let Some(shared_fetch) = shared_fetches.get(&digest).and_then(Weak::upgrade) {
            return shared_fetch;
        }
        shared_fetches.retain(|_, shared_fetch| shared_fetch.strong_count() > 0);
        let shared_fetch = Arc::new(SharedFetch::new());
        shared_fetches.insert(digest, Arc::downgrade(&shared_fetch));
        shared_fetch
    }

    /// Fetches a body, and retries as [`action_after`] decides.
    async fn fetch_with_retries(
        &self,
        claim: ClaimCheck,
        since: Timestamp,
        assignment: &Assignment,
    ) -> Result<Body, FetchFailure> {
        let stopwatch = Stopwatch::start();
        let mut failures: HashMap<FaultKind, u32> = HashMap::new();
        loop {
            if assignment.is_revoked() {
                return Err(Fault::new(FaultKind::Fenced, "the partition has been revoked").into());
            }
            let fault = match fetch(&self.store, claim, self.destination(claim)).await {
                Ok(Some(body)) => return Ok(body),
                Ok(None) => Fault::unavailable("cannot keep the body: the fetch returned no bytes"),
                Err(fault) if fault.kind == FaultKind::Missing => {
                    Fault::new(fault.kind, message!("the store has no {}", claim.key()))
                }
                Err(fault) => fault,
            };

            let count = failures.entry(fault.kind).or_default();
            *count += 1;
            // If the timestamp lies in the future, the computed age is too low. The time since the
            // first attempt then counts instead.
            let age = self.clock.now().since(since).max(stopwatch.elapsed());
            let state = RetryState {
                failures: *count,
                age,
            };
            let attempts = failures.values().sum();

            let wait = match action_after(fault.kind, state, &self.retry) {
                FaultAction::Retry(_) if fault.kind == FaultKind::Missing => {
                    return Err(FetchFailure::NotYet(FinalFault { fault, attempts }));
                }
                // The store fails for this body only: it must not delay later records.
                FaultAction::Retry(_)
                    if state.failures >= FAILURES_BEFORE_CHECK
                        && fault.kind == FaultKind::Unavailable
                        && self.withholds(claim).await =>
                {
                    return Err(FetchFailure::NotYet(FinalFault { fault, attempts }));
                }
                FaultAction::Retry(wait) => wait,
                FaultAction::RetryNow => Duration::ZERO,
                // The store refuses this body only, so the settings are right: do not stop.
                FaultAction::Stop if refuses_only(&self.store, &claim.key(), &fault).await => {
                    let detail = message!(
                        "cannot fetch the body: the store refuses it: {}",
                        fault.message
                    );
                    let fault = Fault::new(FaultKind::Missing, detail).caused_by(&fault);
                    return Err(FetchFailure::Never(FinalFault { fault, attempts }));
                }
                FaultAction::DeadLetter
                | FaultAction::DivideBatch
                | FaultAction::Drop
                | FaultAction::Stop => {
                    if fault.kind == FaultKind::Corrupt {
                        self.mark_damaged(claim).await;
                    }
                    return Err(FetchFailure::Never(FinalFault { fault, attempts }));
                }
            };

            telemetry::retried("fetch", &fault, state.failures);
            if !sleep_while_assigned(assignment, wait).await {
                return Err(
                    Fault::new(FaultKind::Fenced, "the partition is about to be revoked").into(),
                );
            }
        }
    }

    /// Marks a body as damaged, so that the next publisher writes it again.
    ///
    /// Best effort: if the consumer cannot write to the store, an audit can find the body.
    async fn mark_damaged(&self, claim: ClaimCheck) {
        if let Ok(Err(fault)) =
            tokio::time::timeout(MARK_TIMEOUT, mark_damaged(&self.store, claim)).await
        {
            telemetry::minor_failure("mark a damaged body", &fault);
        }
    }

    /// Returns whether the store fails for this body only.
    ///
    /// Returns `false` for a local cause, such as a full disk, because the store then still reports
    /// whether it has the body. Asks the store for the body again after the check, because the
    /// store may have recovered in the meantime.
    pub(crate) async fn withholds(&self, claim: ClaimCheck) -> bool {
        self.has(claim).await.is_err()
            && check_access(&self.store).await.is_ok()
            && self.has(claim).await.is_err()
    }
}
