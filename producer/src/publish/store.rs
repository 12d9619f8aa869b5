//! Prepares one event: measures its body and, if the body is not inline, stores it.

use std::sync::Arc;

use ::metrics::{counter, histogram};
use geoclaim_common::{
    Body, Envelope, Fault, FaultKind,
    budget::Reservation,
    clock::Stopwatch,
    telemetry::{metrics, trace},
};
use tracing::{Instrument as _, Span};

use super::{
    PreparedRecord, Problem, ProblemKind, Publisher, input::InputItem, prepare::prepare,
    report::add,
};
use crate::{
    put::{PutOutcome, PutReceipt, Putter},
    read::{ReadProblem, SourceLocation},
};

/// Maximum size of a body that is measured on an async thread. A larger one would block the thread.
const SMALL_BODY_BYTES: usize = 64 << 10;

/// Event that is ready to send. Its body is inline or in the store.
pub(super) struct PreparedEvent {
    pub(super) source: Arc<str>,
    pub(super) place: SourceLocation,
    pub(super) envelope: Envelope,
    /// Stored body, kept until the record is acknowledged. `None` for an inline body.
    pub(super) stored: Option<(Body, PutReceipt)>,
    pub(super) share: Reservation,
    pub(super) span: Span,
}

/// Event that cannot be published.
pub(super) struct UnpublishedEvent {
    pub(super) problem: Problem,
    pub(super) feature_id: Option<String>,
    /// Fault that stops the run, if this event's problem affects all others too.
    pub(super) stop: Option<Fault>,
}

impl Publisher {
    /// Measures a body and, if it is not inline, stores it.
    pub(super) async fn prepare(
        &self,
        item: InputItem,
        putter: &Putter,
    ) -> Result<PreparedEvent, UnpublishedEvent> {
        let span = trace::publish(&item.source);
        let prepared = self.measure_and_store(item, putter, &span).await;
        if let Err(unready) = &prepared {
            trace::fail(&span, &unready.problem.problem);
        }
        prepared
    }

    async fn measure_and_store(
        &self,
        InputItem { source, item }: InputItem,
        putter: &Putter,
        span: &Span,
    ) -> Result<PreparedEvent, UnpublishedEvent> {
        add(&self.counters.read, 1);
        let (raw, share) = item.map_err(|problem| self.unpublishable(&source, problem, false))?;
        add(&self.counters.bytes_read, raw.bytes.len() as u64);
        let place = raw.place;
        let bytes = raw.bytes.len();
        let settings = self.settings.clone();
        let occurred_at = self.clock.now();
        let missing_ids = Arc::clone(&self.missing_ids);
        let prepare = move || {
            prepare(&raw, occurred_at, &settings)
                .map_err(|problem| (problem, missing_ids.add_if_without_id(&raw, &settings)))
        };
        let measuring = trace::step(span, "measure");
        let prepared = self.off_thread(prepare, bytes).instrument(measuring).await;
        let PreparedRecord {
            envelope,
            body,
            has_open_ring,
        } = prepared
            .map_err(|(problem, has_no_id)| self.unpublishable(&source, problem, has_no_id))?;
        add(&self.counters.open_rings, u64::from(has_open_ring));
        let is_closed = self.gate.as_ref().is_some_and(|gate| gate.is_closed());
        let stored = match body.filter(|_| !is_closed) {
            Some(body) => match self
                .put(putter, &body)
                .instrument(trace::step(span, "store body"))
                .await
            {
                Ok(seen) => Some((body, seen)),
                Err(fault) => {
                    return Err(self
                        .not_stored(&source, place, envelope.feature_id, fault, putter)
                        .await);
                }
            },
            None => None,
        };
        Ok(PreparedEvent {
            source,
            place,
            envelope,
            stored,
            share,
            span: span.clone(),
        })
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

    pub(super) async fn off_thread<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
        bytes: usize,
    ) -> T {
        if bytes <= SMALL_BODY_BYTES {
            return work();
        }
        match tokio::task::spawn_blocking(work).await {
            Ok(done) => done,
            Err(error) => std::panic::resume_unwind(error.into_panic()),
        }
    }

    /// Returns the event of a body that cannot be read or prepared.
    fn unpublishable(
        &self,
        source: &str,
        problem: ReadProblem,
        has_no_id: bool,
    ) -> UnpublishedEvent {
        let mut unready = self.unready(source, problem.place, problem.problem, None);
        unready.problem.kind = match problem.is_failure {
            true => ProblemKind::Failed,
            false if has_no_id => ProblemKind::NoId,
            false => ProblemKind::Invalid,
        };
        unready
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
