//! Fetches the body of a record. Waits for a body that is not in the store yet.

use std::sync::Arc;

use geoclaim_common::{
    Fault, FaultKind,
    clock::Stopwatch,
    fault::{FaultAction, RetryState, action_after},
    task,
    telemetry::{self, trace},
};
use tracing::Instrument as _;

use super::{
    fetch_patch::FetchResult,
    record::{BodyRequest, DelayedRecord, EngineContext, RecordResult},
    slots::PartitionSlots,
};
use crate::{
    ConsumeOrder,
    dead_letter::FinalFault,
    report::Outcome,
    resolve::{
        AdmittedFetch, BodyBytes, BodyReservation, FetchFailure, OfferedPatch, rest_while_assigned,
    },
    sink::{MatchedEnvelope, Sink as _},
    waits::Awaited,
};

impl EngineContext {
    /// Fetches and checks the body of a record, unless its event was applied before. If the body is
    /// missing, the record has to wait for it.
    pub(super) async fn fetch_and_examine(
        &self,
        mut request: BodyRequest,
        admitted: AdmittedFetch,
    ) -> Result<RecordResult, Fault> {
        let AdmittedFetch {
            reservation,
            patch,
            announced,
        } = admitted;
        if self.has_applied(&mut request.wanted).await {
            self.end_as_duplicate(request);
            return Ok(RecordResult::Ended);
        }
        request.in_flight.ticket.wait_for(Awaited::Body);
        let reservation = Arc::new(reservation);
        // If later records wait for this one, it keeps its memory while its body is missing.
        // Otherwise, later records could take the memory, and no record could continue.
        let is_awaited = self.order == ConsumeOrder::Partition && !self.sink.keeps_newest();
        let kept = is_awaited.then(|| Arc::clone(&reservation));
        let fetched = self.try_fetch(&request, patch, reservation).await;
        // The next edit of the feature need not wait for the check of this body.
        drop(announced);
        self.go_on(request, fetched, kept).await
    }

    /// Adds the digest of the areas near an envelope, and returns whether the sink has applied its
    /// event before.
    async fn has_applied(&self, event: &mut MatchedEnvelope) -> bool {
        let Ok(Some(cover)) = event.envelope.cover() else {
            return false;
        };
        let areas = Arc::clone(&event.areas);
        let event_id = event.envelope.event_id.clone();
        // A large feature can meet many areas.
        let digest = move || {
            let near = areas.digest_of(&areas.all().near_cover(&cover));
            near.mixed_with(&event_id)
        };
        event.near_areas = task::spawn_blocking(digest).await.ok();
        event.near_areas.is_some() && self.applied_check.has_applied(event).await
    }

    /// Ends a record whose event was applied before, without its body.
    fn end_as_duplicate(&self, request: BodyRequest) {
        self.counters.count_saved(request.claim.stored_length());
        let envelope = &request.wanted.envelope;
        let outcome = Outcome::Duplicate;
        telemetry::finished(outcome.name(), &envelope.feature_id, &envelope.event_id);
        self.end(request.in_flight.ticket, outcome);
    }

    /// Fetches the body of a record: as a patch, as its part near the areas, or whole.
    async fn try_fetch(
        &self,
        request: &BodyRequest,
        patch: Option<OfferedPatch>,
        reservation: Arc<BodyReservation>,
    ) -> Result<FetchResult, FetchFailure> {
        match self.take_shortcut(request, patch, &reservation).await {
            Some(fetched) => Ok(fetched),
            None => self
                .fetch(request, reservation)
                .await
                .map(FetchResult::Whole),
        }
    }

    /// Continues with a record after its fetch. If the body is missing, the record keeps the memory
    /// `kept` while it waits.
    async fn go_on(
        &self,
        request: BodyRequest,
        fetched: Result<FetchResult, FetchFailure>,
        kept: Option<Arc<BodyReservation>>,
    ) -> Result<RecordResult, Fault> {
        if fetched.is_ok() {
            request.in_flight.ticket.wait_for(Awaited::Sink);
        }
        match fetched {
            Ok(FetchResult::Checked(kind)) => {
                let change = kind.map(|kind| request.wanted.into_change(request.position, kind));
                Ok(self.examined(request.in_flight, change))
            }
            Ok(FetchResult::Whole(body)) => {
                self.examine(request.in_flight, request.wanted, body, request.position)
                    .await
            }
            Err(FetchFailure::NotYet(failed)) => {
                Ok(RecordResult::DelayedRecord(Box::new(DelayedRecord {
                    request,
                    reservation: kept,
                    failed,
                })))
            }
            Err(FetchFailure::Never(failed)) => self.give_up(request.in_flight, failed).await,
        }
    }

    /// Fetches and verifies the body of a record.
    async fn fetch(
        &self,
        request: &BodyRequest,
        reservation: Arc<BodyReservation>,
    ) -> Result<BodyBytes, FetchFailure> {
        let ticket = &request.in_flight.ticket;
        self.resolver
            .resolve(
                request.claim,
                request.since,
                reservation,
                ticket.assignment(),
            )
            .instrument(trace::step(ticket.span(), "fetch body"))
            .await
            .map(BodyBytes::Fetched)
    }

    /// Waits for the body of a record, then continues with the record.
    ///
    /// Sets the record aside if the body is still missing at the end of the retry window.
    pub(super) async fn wait_for_body(
        &self,
        mut waiting: DelayedRecord,
        slots: &PartitionSlots,
    ) -> Result<RecordResult, Fault> {
        let mut since_failure = Stopwatch::start();
        // Fault of the last request, if the store did not say whether it has the body.
        let mut silence: Option<Fault> = None;
        loop {
            let BodyRequest {
                in_flight,
                since,
                claim,
                ..
            } = &waiting.request;
            let age = match waiting.failed.fault.kind {
                // The body may exist, although the store does not return it.
                FaultKind::Unavailable => since_failure.elapsed(),
                // The timestamp may lie in the future. The time since receipt limits the wait as
                // well.
                _ => {
                    let age = self.clock.now().since(*since);
                    age.max(in_flight.received.elapsed())
                }
            };
            let state = RetryState {
                failures: waiting.failed.attempts,
                age,
            };
            let pause = match (
                action_after(FaultKind::Missing, state, &self.retry),
                &silence,
            ) {
                (FaultAction::Retry(pause), _) => Some(pause),
                // During an outage, the store does not say whether the body is missing.
                (_, Some(fault)) if !self.resolver.withholds(*claim).await => {
                    telemetry::retried("look for a missing body", fault, state.failures);
                    Some(self.retry.max_pause)
                }
                _ => None,
            };
            let Some(pause) = pause else {
                // The store may withhold the body with `Unavailable`, which would stop the
                // consumer.
                let DelayedRecord {
                    request, failed, ..
                } = waiting;
                let fault = Fault::new(FaultKind::Missing, failed.fault.detail);
                return self
                    .give_up(request.in_flight, FinalFault { fault, ..failed })
                    .await;
            };
            if !rest_while_assigned(in_flight.ticket.assignment(), pause).await {
                // The offset does not advance: the next owner of the partition continues the wait.
                return Ok(RecordResult::Ended);
            }
            let found = self.resolver.has(*claim).await;
            // The fetch finds out whether a refusal is for this body only.
            let is_refused = matches!(&found, Err(fault) if fault.kind == FaultKind::Configuration);
            if !is_refused && !matches!(found, Ok(true)) {
                silence = found.err();
                waiting.failed.attempts += 1;
                continue;
            }
            let DelayedRecord {
                request,
                reservation: kept,
                failed,
            } = waiting;
            let (_slot, reservation) = match &kept {
                Some(kept) => (None, Arc::clone(kept)),
                // Memory is reserved only now, because a waiting record must not block other
                // fetches.
                None => {
                    let vertex_count = request.wanted.envelope.vertex_count;
                    let slot = slots.for_fetch().await;
                    let reservation = self.admit(request.claim, vertex_count).await?;
                    (slot, Arc::new(reservation))
                }
            };
            // The patch has had its attempt.
            let fetched = self.try_fetch(&request, None, reservation).await;
            match self.go_on(request, fetched, kept).await? {
                RecordResult::DelayedRecord(again) => {
                    // The store has the body now, but fails for it.
                    if again.failed.fault.kind != failed.fault.kind {
                        since_failure = Stopwatch::start();
                    }
                    waiting = *again;
                }
                result => return Ok(result),
            }
            waiting.failed.attempts += failed.attempts;
        }
    }
}
