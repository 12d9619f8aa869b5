//! Prepares one event: measures its body and, if the body is not inline, stores it.

use std::{
    future::{Ready, ready},
    sync::Arc,
};

use ::metrics::{counter, histogram};
use futures_util::future::{BoxFuture, Either};
use geoclaim_common::{
    Body, ClaimCheck, Fault, FaultKind,
    clock::Stopwatch,
    envelope::Content,
    task::in_task,
    telemetry::{metrics, trace},
};
use geoclaim_sources::read::{ReadProblem, SourceLocation};
use tracing::{Instrument as _, Span};

use super::{
    Problem, ProblemKind, Publisher,
    event::{Prepared, PreparedEvent, UnpublishedEvent},
    measure::{MeasuredItem, off_thread},
    prepare::{HashedBody, fit},
    report::add,
};
use crate::put::{PutOutcome, PutReceipt, Putter};

impl Publisher {
    /// Measures a body and, if it is not inline, stores it.
    #[cfg(feature = "kafka")]
    pub(super) async fn prepare(
        &self,
        item: super::input::InputItem,
        putter: &Putter,
    ) -> Result<PreparedEvent, UnpublishedEvent> {
        let prepared = self.complete(self.begin(item), putter).await;
        prepared.map(|event| *event).map_err(|event| *event)
    }

    /// Measures a large body and, if a body is not inline, stores it. A small inline body is ready at
    /// once, because the future of the other steps has several KiB.
    pub(super) fn complete<'a>(
        &'a self,
        item: MeasuredItem,
        putter: &'a Putter,
    ) -> Either<Ready<Prepared>, BoxFuture<'a, Prepared>> {
        self.count_read(&item);
        match item {
            MeasuredItem::Done(Ok((event, None)), _) => Either::Left(ready(Ok(event))),
            MeasuredItem::Done(Err(event), _) => Either::Left(ready(Err(event))),
            MeasuredItem::Done(Ok((event, Some(body))), _) => {
                Either::Right(Box::pin(self.store(event, *body, putter)))
            }
            MeasuredItem::Due(due, _) => Either::Right(Box::pin(async move {
                match self.measure_apart(due).await? {
                    (event, Some(body)) => self.store(event, *body, putter).await,
                    (event, None) => Ok(event),
                }
            })),
        }
    }

    /// Does the same, but in a task if the publisher makes patches.
    pub(super) fn complete_beside_patches<'a>(
        &'a self,
        item: MeasuredItem,
        putter: &'a Arc<Putter>,
    ) -> Either<Ready<Prepared>, BoxFuture<'a, Prepared>> {
        let is_ready = matches!(item, MeasuredItem::Done(Ok((_, None)) | Err(_), _));
        if is_ready || self.patcher.is_none() {
            return self.complete(item, putter);
        }
        let (publisher, putter) = (self.clone(), Arc::clone(putter));
        Either::Right(in_task(
            async move { publisher.complete(item, &putter).await },
        ))
    }

    /// Stores a body, unless the state and the store have it already.
    pub(super) async fn store(
        &self,
        mut event: Box<PreparedEvent>,
        hashed: HashedBody,
        putter: &Putter,
    ) -> Prepared {
        if let Some(gate) = self.gate.clone()
            && self.settings.zstd_level.is_some()
        {
            let envelope = event.envelope.clone();
            // In a task, because the run does not poll this future while it waits for the gate.
            let known = in_task(async move { gate.known_claim(envelope).await }).await;
            let known = known.map_err(|fault| {
                let id = Some(event.envelope.feature_id.clone());
                let mut unready =
                    self.unready(&event.source, event.place, fault.detail.clone(), id);
                unready.stop = Some(fault);
                unready
            })?;

            if let Some((claim, may_skip)) = known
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

    /// Compresses and stores a body, so that a new envelope can rely on it.
    pub(super) async fn encode_and_put(
        &self,
        mut event: Box<PreparedEvent>,
        hashed: HashedBody,
        putter: &Putter,
    ) -> Prepared {
        let settings = self.settings.clone();
        let encode = move || {
            (
                hashed.encode(&mut event.envelope, event.place, &settings),
                event,
            )
        };
        let (body, mut event) = off_thread(encode).await;
        let body =
            body.map_err(|problem| self.unpublishable(&event.source, &event.span, problem, false))?;
        if self.gate.as_ref().is_some_and(|gate| gate.is_closed()) {
            return Ok(event);
        }

        if let Some(patcher) = &self.patcher {
            event.draft = patcher.draft(&event.envelope, &body).map(Box::new);
        }
        let storing = trace::step(&event.span, "store body");
        match self.put(putter, &body).instrument(storing).await {
            Ok(seen) => {
                event.stored = Some(Box::new((body, seen)));
                Ok(event)
            }
            Err(fault) => {
                trace::fail(&event.span, &fault.detail);
                let (source, id) = (&event.source, event.envelope.feature_id);
                let unready = self.not_stored(source, event.place, id, fault, putter);
                Err(Box::new(unready.await))
            }
        }
    }

    pub(super) async fn put(&self, putter: &Putter, body: &Body) -> Result<PutReceipt, Fault> {
        let started = Stopwatch::start();
        let seen = putter.put(body).await?;
        histogram!(metrics::PUT_DURATION).record(started.elapsed());
        match seen.put {
            PutOutcome::Written => {
                add(&self.counters.bodies_written, 1);
                add(&self.counters.bytes_stored, body.claim().stored_length());
                counter!(metrics::STORED_BYTES).increment(body.claim().stored_length());
                add(
                    &self.counters.bytes_saved,
                    body.claim().length - body.claim().stored_length(),
                );
            }
            PutOutcome::Repaired => add(&self.counters.bodies_repaired, 1),
            PutOutcome::Renewed => add(&self.counters.bodies_renewed, 1),
            PutOutcome::Present => {}
        }
        Ok(seen)
    }

    pub(super) async fn not_stored(
        &self,
        source: &str,
        place: SourceLocation,
        feature_id: String,
        fault: Fault,
        putter: &Putter,
    ) -> UnpublishedEvent {
        let mut unready = self.unready(source, place, fault.detail.clone(), Some(feature_id));
        // If only this body cannot be stored, the run continues. If the whole store has failed, it
        // stops.
        if fault.kind == FaultKind::Configuration || putter.is_out().await {
            unready.stop = Some(fault);
        }
        unready
    }

    /// Returns the event of a body that cannot be read or prepared.
    pub(super) fn unpublishable(
        &self,
        source: &str,
        span: &Span,
        problem: ReadProblem,
        has_no_id: bool,
    ) -> Box<UnpublishedEvent> {
        trace::fail(span, &problem.problem);
        let mut unready = self.unready(source, problem.place, problem.problem, None);
        unready.problem.kind = match problem.is_failure {
            true => ProblemKind::Failed,
            false if has_no_id => ProblemKind::NoId,
            false => ProblemKind::Invalid,
        };
        Box::new(unready)
    }

    pub(super) fn unready(
        &self,
        source: &str,
        place: SourceLocation,
        problem: String,
        feature_id: Option<String>,
    ) -> UnpublishedEvent {
        let problem = Problem {
            source: source.to_owned(),
            place,
            problem,
            // The feature id is known as soon as the input is valid.
            kind: match feature_id {
                None => ProblemKind::Invalid,
                Some(_) => ProblemKind::Failed,
            },
        };
        UnpublishedEvent {
            problem,
            feature_id,
            stop: None,
        }
    }
}
