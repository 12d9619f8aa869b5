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
        AdmittedFetch, BodyBytes, BodyReservation, FetchFailure, OfferedPatch, sleep_while_assigned,
    },
    sink::MatchedEnvelope,
    waits::Awaited,
};

impl EngineContext {
    /// Fetches and checks the body of a record, unless its event was applied before. If the body is
    /// missing, the record has to wait for it.
    pub(super) async fn fetch_and_examine(
        &self,
        mut request: BodyRequest,
        admission: AdmittedFetch,
    ) -> Result<RecordResult, Fault> {
        let AdmittedFetch {
            reservation,
            patch,
            announcement,
        } = admission;
        if self.has_applied(&mut request.event).await {
            self.end_as_duplicate(request);
            return Ok(RecordResult::Ended);
        }

        request.in_flight.ticket.wait_for(Awaited::Body);
        let reservation = Arc::new(reservation);
        // If later records wait for this one, it keeps its memory while its body is missing.
        // Otherwise, later records could take the memory, and no record could continue.
        let blocks_later_records =
            self.order == ConsumeOrder::Partition && !self.sink.keeps_newest();
        let held_memory = blocks_later_records.then(|| Arc::clone(&reservation));
        let result = self.try_fetch(&request, patch, reservation).await;
        // The next edit of the feature need not wait for the check of this body.
        drop(announcement);
        self.finish_fetch(request, result, held_memory).await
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
        event.near_areas = task::spawn_blocking(move || {
            areas
                .digest_of(&areas.all().near_cover(&cover))
                .salted_with(&event_id)
        })
        .await
        .ok();
        event.near_areas.is_some() && self.applied_check.has_applied(event).await
    }

    /// Ends a record whose event was applied before, without its body.
    fn end_as_duplicate(&self, request: BodyRequest) {
        self.counters.count_saved(request.claim.stored_length());
        let envelope = &request.event.envelope;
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
        if let Some(result) = self
            .fetch_patch_or_chunks(request, patch, &reservation)
            .await
        {
            return Ok(result);
        }

        let ticket = &request.in_flight.ticket;
        let body = self
            .resolver
            .resolve(
                request.claim,
                request.since,
                reservation,
                ticket.assignment(),
            )
            .instrument(trace::step(ticket.span(), "fetch body"))
            .await?;
        Ok(FetchResult::Whole(BodyBytes::Fetched(body)))
    }

    /// Continues with a record after its fetch. If the body is missing, the record keeps
    /// `held_memory` while it waits.
    async fn finish_fetch(
        &self,
        request: BodyRequest,
        result: Result<FetchResult, FetchFailure>,
        held_memory: Option<Arc<BodyReservation>>,
    ) -> Result<RecordResult, Fault> {
        if result.is_ok() {
            request.in_flight.ticket.wait_for(Awaited::Sink);
        }

        match result {
            Ok(FetchResult::Checked(kind)) => {
                let change = kind.map(|kind| request.event.into_change(request.position, kind));
                match change.transpose() {
                    Ok(change) => Ok(self.pass_on_or_discard(request.in_flight, change)),
                    Err(fault) => self.give_up(request.in_flight, fault.into()).await,
                }
            }
            Ok(FetchResult::Whole(body)) => {
                self.examine(request.in_flight, request.event, body, request.position)
                    .await
            }
            Err(FetchFailure::NotYet(failure)) => {
                Ok(RecordResult::DelayedRecord(Box::new(DelayedRecord {
                    request,
                    reservation: held_memory,
                    failure,
                })))
            }
            Err(FetchFailure::Never(failure)) => self.give_up(request.in_flight, failure).await,
        }
    }

    /// Waits for the body of a record, then continues with the record.
    ///
    /// Sets the record aside if the body is still missing at the end of the retry window.
    pub(super) async fn wait_for_body(
        &self,
        mut record: DelayedRecord,
        slots: &PartitionSlots,
    ) -> Result<RecordResult, Fault> {
        let mut since_failure = Stopwatch::start();
        // Fault of the last request, if the store did not say whether it has the body.
        let mut store_fault: Option<Fault> = None;
        loop {
            let BodyRequest {
                in_flight,
                since,
                claim,
                ..
            } = &record.request;
            let age = if record.failure.fault.kind == FaultKind::Unavailable {
                // The body may exist, although the store does not return it.
                since_failure.elapsed()
            } else {
                // The timestamp may lie in the future. The time since receipt limits the wait as well.
                self.clock
                    .now()
                    .since(*since)
                    .max(in_flight.received.elapsed())
            };
            let state = RetryState {
                failures: record.failure.attempts,
                age,
            };

            let pause = if let FaultAction::Retry(pause) =
                action_after(FaultKind::Missing, state, &self.retry)
            {
                pause
            } else if let Some(fault) = &store_fault
                && !self.resolver.withholds(*claim).await
            {
                // During an outage, the store does not say whether the body is missing.
                telemetry::retried("look for a missing body", fault, state.failures);
                self.retry.max_pause
            } else {
                // The store may withhold the body with `Unavailable`, which would stop the
                // consumer.
                let DelayedRecord {
                    request, failure, ..
                } = record;
                let fault = failure.fault.with_kind(FaultKind::Missing);
                return self
                    .give_up(request.in_flight, FinalFault { fault, ..failure })
                    .await;
            };
            if !sleep_while_assigned(in_flight.ticket.assignment(), pause).await {
                // The offset does not advance: the next owner of the partition continues the wait.
                return Ok(RecordResult::Ended);
            }

            let has_body = self.resolver.has(*claim).await;
            // The fetch finds out whether a refusal is for this body only.
            let is_refused =
                matches!(&has_body, Err(fault) if fault.kind == FaultKind::Configuration);
            if !is_refused && !matches!(has_body, Ok(true)) {
                store_fault = has_body.err();
                record.failure.attempts += 1;
                continue;
            }

            let DelayedRecord {
                request,
                reservation: held_memory,
                failure,
            } = record;
            let (_slot, reservation) = match &held_memory {
                Some(held_memory) => (None, Arc::clone(held_memory)),
                // Memory is reserved only now, because a waiting record must not block other
                // fetches.
                None => {
                    let vertex_count = request.event.envelope.vertex_count;
                    let slot = slots.for_fetch().await;
                    let reservation = self.admit(request.claim, vertex_count).await?;
                    (slot, Arc::new(reservation))
                }
            };

            // The patch has had its attempt.
            let result = self.try_fetch(&request, None, reservation).await;
            match self.finish_fetch(request, result, held_memory).await? {
                RecordResult::DelayedRecord(still_delayed) => {
                    // The store has the body now, but fails for it.
                    if still_delayed.failure.fault.kind != failure.fault.kind {
                        since_failure = Stopwatch::start();
                    }
                    record = *still_delayed;
                }
                result => return Ok(result),
            }
            record.failure.attempts += failure.attempts;
        }
    }
}
