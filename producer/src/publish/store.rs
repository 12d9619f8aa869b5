//! Compresses and stores a body that is not inline.

use ::metrics::{counter, histogram};
use geoclaim_common::{
    Body, ClaimCheck, Fault,
    clock::Stopwatch,
    envelope::Content,
    task::in_task,
    telemetry::{metrics, trace},
};
use tracing::Instrument as _;

use super::{
    Publisher,
    event::{Prepared, PreparedEvent, UnpublishedEvent},
    measure::off_thread,
    prepare::{HashedBody, fit},
    report::add,
};
use crate::put::{PutOutcome, PutReceipt, Putter};

impl Publisher {
    /// Stores a body, unless the state and the store have it already.
    pub(super) async fn store(
        &self,
        mut event: Box<PreparedEvent>,
        hashed: HashedBody,
        putter: &Putter,
    ) -> Prepared {
        // If the state has the same body, its claim check is reused, which can save compressing.
        if let Some(filter) = self.change_filter.clone()
            && self.settings.zstd_level.is_some()
        {
            let envelope = event.envelope.clone();
            // In a task, because the run does not poll this future while it waits for the change filter.
            let known_claim = in_task(async move { filter.known_claim(envelope).await })
                .await
                .map_err(|fault| event.stopped_by(fault))?;

            if let Some((claim, may_skip)) = known_claim
                && let Some(form) = claim.encoded
                && ClaimCheck::new(claim.digest, claim.length) == hashed.body.claim()
                && form.chunks.is_some() == hashed.chunks.is_some()
            {
                event.envelope.content = Content::Claim(claim);
                if may_skip
                    && putter.has(claim).await
                    && fit(&mut event.envelope, self.settings.form).is_ok()
                {
                    event.unchanged = Some(Box::new(hashed));
                    return Ok(event);
                }
            }
        }

        self.encode_and_put(event, hashed, putter).await
    }

    /// Compresses a body, and stores it unless the change filter says that this can wait.
    pub(super) async fn encode_and_put(
        &self,
        mut event: Box<PreparedEvent>,
        hashed: HashedBody,
        putter: &Putter,
    ) -> Prepared {
        let settings = self.settings.clone();
        let (body, mut event) = off_thread(move || {
            let body = hashed.encode(&mut event.envelope, event.location, &settings);
            (body, event)
        })
        .await;
        let body = body.map_err(|problem| {
            UnpublishedEvent::of_body(&event.source, &event.span, problem, false)
        })?;
        if let Some(filter) = self.change_filter.clone() {
            let envelope = event.envelope.clone();
            let needs_body = in_task(async move { filter.needs_body(envelope).await }).await;
            if !needs_body.map_err(|fault| event.stopped_by(fault))? {
                event.unstored = Some(Box::new(body));
                return Ok(event);
            }
        }
        self.put_body(event, body, putter).await
    }

    /// Stores the body of an event, so that a new envelope can rely on it.
    pub(super) async fn put_body(
        &self,
        mut event: Box<PreparedEvent>,
        body: Body,
        putter: &Putter,
    ) -> Prepared {
        if let Some(patcher) = &self.patcher {
            event.draft = patcher.draft(&event.envelope, &body).map(Box::new);
        }
        let storing = trace::step(&event.span, "store body");
        match self.put(putter, &body).instrument(storing).await {
            Ok(receipt) => {
                event.stored = Some(Box::new((body, receipt)));
                Ok(event)
            }
            Err(fault) => {
                trace::fail(&event.span, &fault.message);
                let failure = UnpublishedEvent::not_stored(event, fault, putter).await;
                Err(Box::new(failure))
            }
        }
    }

    /// Stores a body, and counts the outcome in the report and the metrics.
    pub(super) async fn put(&self, putter: &Putter, body: &Body) -> Result<PutReceipt, Fault> {
        let started = Stopwatch::start();
        let receipt = putter.put(body).await?;
        histogram!(metrics::PUT_DURATION).record(started.elapsed());

        match receipt.put {
            PutOutcome::Written => {
                let stored_bytes = body.claim().stored_length();
                add(&self.counters.bodies_written, 1);
                add(&self.counters.bytes_stored, stored_bytes);
                counter!(metrics::STORED_BYTES).increment(stored_bytes);
                add(
                    &self.counters.bytes_saved,
                    body.claim().length - stored_bytes,
                );
            }
            PutOutcome::Repaired => add(&self.counters.bodies_repaired, 1),
            PutOutcome::Renewed => add(&self.counters.bodies_renewed, 1),
            PutOutcome::Present => {}
        }
        Ok(receipt)
    }
}
