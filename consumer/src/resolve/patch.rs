//! Makes a body from its patch and an earlier body in the cache, see [`geoclaim_common::patch`].
//!
//! A patch gets one attempt, and no failure leaves this file. The caller then fetches the body as if
//! the envelope had no patch.

use std::sync::Arc;

use ::metrics::histogram;
use bytes::Bytes;
use geoclaim_common::{
    Body, ClaimCheck, Fault, FaultKind,
    clock::Stopwatch,
    fetch::{BodyDestination, PATCH_SILENCE, apply_patch, fetch_patch},
    patch::PatchCheck,
    task,
    telemetry::{self, metrics},
};

use super::{
    BodyCache, BodyReservation, FetchedBody, Resolver,
    running::{AnnouncedFetch, EarlierFetches},
};

/// What a record holds when its fetch may begin.
#[derive(Debug)]
pub(crate) struct AdmittedFetch {
    pub(crate) reservation: BodyReservation,
    pub(crate) patch: Option<OfferedPatch>,
    /// Keep it until the fetch has ended.
    pub(crate) announcement: Option<AnnouncedFetch>,
}

/// The patch of an envelope, whose base may not be in the cache.
#[derive(Debug)]
pub(crate) struct OfferedPatch {
    check: PatchCheck,
    fetches_of_base: EarlierFetches,
    /// The memory that is reserved to apply it, in bytes, or why it is refused. `None` if its base
    /// was neither in the cache nor on its way.
    memory: Option<Result<u64, Fault>>,
}

fn base_of(patch: PatchCheck) -> ClaimCheck {
    ClaimCheck::new(patch.base_digest, patch.base_length)
}

impl Resolver {
    /// Waits for the memory of a body, and for that of its patch if the base is cached or being fetched.
    /// `sink_bytes` is the memory that the sink needs, in bytes.
    ///
    /// The caller must start the fetch at once and in a task of its own, because later records can
    /// wait for it.
    ///
    /// # Errors
    /// Returns the errors of [`BodyBudgets::admit`](super::BodyBudgets::admit). A patch causes none.
    pub(crate) async fn admit(
        &self,
        claim: ClaimCheck,
        patch: Option<PatchCheck>,
        sink_bytes: u64,
    ) -> Result<AdmittedFetch, Fault> {
        let patch = match patch {
            Some(check) => Some(self.offer(claim, check).await),
            None => None,
        };
        let patch_memory = match patch.as_ref().and_then(|patch| patch.memory.as_ref()) {
            Some(Ok(bytes)) => *bytes,
            _ => 0,
        };
        let reservation = self
            .budgets
            .admit_at_least(claim, sink_bytes, patch_memory)
            .await?;

        Ok(AdmittedFetch {
            reservation,
            patch,
            announcement: self
                .has_cache()
                .then(|| self.running.announce(claim.digest)),
        })
    }

    async fn offer(&self, claim: ClaimCheck, check: PatchCheck) -> OfferedPatch {
        // In this order, because a fetch ends after its body has entered the cache.
        let fetches_of_base = self.running.of(check.base_digest);
        let expects_base = !fetches_of_base.is_empty() || self.is_cached(base_of(check)).await;
        OfferedPatch {
            check,
            fetches_of_base,
            memory: expects_base.then(|| self.memory_for(claim, check)),
        }
    }

    /// Returns the memory for patch, base and result together. The decoder needs no more, because the
    /// result serves as its window.
    fn memory_for(&self, claim: ClaimCheck, patch: PatchCheck) -> Result<u64, Fault> {
        if patch.length >= claim.stored_length() {
            let detail = "cannot use the patch: it is not shorter than the stored body";
            return Err(Fault::new(FaultKind::TooLarge, detail));
        }

        let needed_bytes = patch
            .length
            .saturating_add(patch.base_length)
            .saturating_add(claim.length);
        let budget_bytes = self.budgets.memory_bytes();
        if needed_bytes > budget_bytes {
            let detail = message!(
                "cannot apply the patch: with its base and its result, it needs {needed_bytes} bytes of memory, and may use {budget_bytes}; hint: raise the memory budget"
            );
            return Err(Fault::new(FaultKind::TooLarge, detail));
        }
        Ok(needed_bytes)
    }

    /// Waits for the earlier fetches of the base. Returns the patch if it can then be applied.
    pub(crate) async fn wait_for_base(
        &self,
        claim: ClaimCheck,
        patch: OfferedPatch,
    ) -> Option<PatchCheck> {
        patch.fetches_of_base.end().await;
        let has_base = self.is_cached(base_of(patch.check)).await;
        if has_base && matches!(patch.memory, Some(Ok(_))) {
            return Some(patch.check);
        }

        // The patch is no loss if the cache has the body itself.
        if !self.is_cached(claim).await {
            match patch.memory {
                Some(Err(fault)) if has_base => self.refuse(claim, patch.check, &fault),
                _ => self.counters.patches.count_without_base(),
            }
        }
        None
    }

    /// Returns a verified body from the cache or from its patch, or `None` after any failure.
    pub(crate) async fn resolve_patch(
        &self,
        claim: ClaimCheck,
        patch: PatchCheck,
        reservation: &Arc<BodyReservation>,
    ) -> Option<Arc<FetchedBody>> {
        let cache = self.cache.as_deref()?;
        let shared_fetch = self.shared_fetch(claim.digest);
        let result = shared_fetch
            .get_or_try_init(|| async {
                let body = match self.cached(claim).await {
                    Some(body) => body,
                    None => self.patched(claim, patch, cache).await?,
                };
                Ok::<_, Fault>(Arc::new(FetchedBody {
                    body,
                    claim,
                    reservation: Arc::clone(reservation),
                }))
            })
            .await;

        match result {
            // The fetch of the body reports a wrong length in the envelope.
            Ok(shared_body) => {
                (shared_body.claim.length == claim.length).then(|| Arc::clone(shared_body))
            }
            Err(fault) => {
                self.refuse(claim, patch, &fault);
                None
            }
        }
    }

    /// Downloads and applies a patch, and adds the result to the cache.
    async fn patched(
        &self,
        claim: ClaimCheck,
        check: PatchCheck,
        cache: &BodyCache,
    ) -> Result<Body, Fault> {
        let started = Stopwatch::start();
        let base = cache
            .get(base_of(check), BodyDestination::Memory)
            .await
            .ok_or_else(|| {
                let detail = "cannot apply the patch: its base in the cache is damaged or gone";
                Fault::new(FaultKind::Corrupt, detail)
            })?;
        let bytes = self.download(claim, check).await?;
        let length = bytes.len() as u64;
        self.counters.count_fetched_bytes(length);

        let spool = self.budgets.spool_for(claim).cloned();
        let body =
            task::spawn_blocking(move || apply_patch(&bytes, base.bytes(), claim, spool.as_ref()))
                .await
                .map_err(|error| {
                    Fault::unavailable(message!("cannot apply the patch: {error}"))
                })??;

        histogram!(metrics::FETCH_DURATION).record(started.elapsed());
        self.counters
            .count_patched(claim.stored_length().saturating_sub(length));
        cache.mark_replaced(base_of(check)).await;
        cache.put(&body).await;
        Ok(body)
    }

    /// Downloads a patch, unless the latest ones have timed out.
    async fn download(&self, claim: ClaimCheck, check: PatchCheck) -> Result<Bytes, Fault> {
        if self.patch_pause.is_on() {
            let detail = "cannot fetch the patch: the latest ones have timed out, so none is requested for a minute";
            return Err(Fault::unavailable(detail));
        }
        let started = Stopwatch::start();
        let result = fetch_patch(&self.store, &check.key(&claim.digest), check.length).await;
        let duration = started.elapsed();
        if result.is_ok() {
            self.patch_pause.note_success();
        } else if duration >= PATCH_SILENCE {
            self.patch_pause.note_timeout(duration);
        }
        result
    }

    fn refuse(&self, claim: ClaimCheck, patch: PatchCheck, fault: &Fault) {
        telemetry::patch_refused(&patch.key(&claim.digest), fault);
        self.counters.patches.count_failure();
    }
}
