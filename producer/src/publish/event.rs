//! An event between its measurement and its delivery.

use std::sync::Arc;

use bytes::Bytes;
use geoclaim_common::{
    Body, Envelope, Fault, FaultKind, ToMessage, budget::Reservation, telemetry::trace,
};
use geoclaim_sources::read::{ReadProblem, SourceLocation};
use tracing::Span;

use super::{Problem, ProblemKind, patch::PatchDraft, prepare::HashedBody};
use crate::put::{PutReceipt, Putter};

/// Event that has been measured. Unless its body is inline, it must pass `store.rs` before it is sent.
pub(super) struct PreparedEvent {
    pub(super) source: Arc<str>,
    pub(super) location: SourceLocation,
    pub(super) envelope: Envelope,
    /// Result of [`Envelope::encode`], if it is known and the envelope cannot change any more.
    pub(super) encoded: Option<Bytes>,
    /// Result of [`ChangeFilter::digest`](super::ChangeFilter::digest).
    pub(super) digest: Option<i64>,
    /// Whether the source has given the event its id.
    pub(super) has_own_id: bool,
    /// Text of a body that is not inline, also if it is not stored.
    pub(super) text: Option<Bytes>,
    /// Stored body, kept until the record is acknowledged. `None` for an inline body.
    pub(super) stored: Option<Box<(Body, PutReceipt)>>,
    /// Body that the state and the store have already. It needs a put only if the event is sent.
    pub(super) unchanged: Option<Box<HashedBody>>,
    /// Body that is ready for the store, but was not put. It needs a put if the event is sent.
    pub(super) unstored: Option<Box<Body>>,
    /// Whether it has passed the change filter, and has its event id.
    pub(super) is_decided: bool,
    /// Patch that was begun with the upload.
    pub(super) draft: Option<Box<PatchDraft>>,
    pub(super) reservation: Reservation,
    pub(super) span: Span,
}

impl PreparedEvent {
    /// Creates an event of which nothing is known but its envelope.
    pub(super) fn new(
        source: Arc<str>,
        location: SourceLocation,
        envelope: Envelope,
        reservation: Reservation,
        span: Span,
    ) -> Self {
        Self {
            source,
            location,
            envelope,
            encoded: None,
            digest: None,
            has_own_id: false,
            text: None,
            stored: None,
            unchanged: None,
            unstored: None,
            is_decided: false,
            draft: None,
            reservation,
            span,
        }
    }

    /// Describes this event as the one at which a fault stops the run.
    pub(super) fn stopped_by(&self, fault: Fault) -> UnpublishedEvent {
        let mut failure = self.failure(fault.message.clone());
        failure.stop = Some(fault);
        failure
    }

    /// Describes the failure of this event.
    pub(super) fn failure(&self, problem: impl ToMessage) -> UnpublishedEvent {
        UnpublishedEvent::failed(
            &self.source,
            self.location,
            self.envelope.feature_id.clone(),
            problem,
        )
    }
}

/// Event that cannot be published.
pub(super) struct UnpublishedEvent {
    pub(super) problem: Problem,
    pub(super) feature_id: Option<String>,
    /// Id of the feature of an invalid row, if that is known.
    pub(super) rejected_id: Option<String>,
    /// Fault that stops the run, if this event's problem affects all others too.
    pub(super) stop: Option<Fault>,
}

impl UnpublishedEvent {
    /// Describes a valid event that has failed.
    pub(super) fn failed(
        source: &str,
        location: SourceLocation,
        feature_id: String,
        problem: impl ToMessage,
    ) -> Self {
        Self {
            problem: Problem {
                source: source.to_owned(),
                place: location,
                problem: problem.to_message(),
                kind: ProblemKind::Failed,
            },
            feature_id: Some(feature_id),
            rejected_id: None,
            stop: None,
        }
    }

    /// Describes a body that cannot be read or prepared, and marks its span as failed.
    pub(super) fn of_body(
        source: &str,
        span: &Span,
        cause: ReadProblem,
        has_no_id: bool,
    ) -> Box<Self> {
        trace::fail(span, &cause.problem);
        Box::new(Self {
            rejected_id: match &cause.feature_id {
                Some(id) if !cause.is_failure => Some(id.to_string()),
                _ => None,
            },
            problem: Problem::of_body(source, cause, has_no_id),
            feature_id: None,
            stop: None,
        })
    }

    /// Describes an event whose body cannot be stored. It stops the run if no other body can be
    /// stored either.
    pub(super) async fn not_stored(
        event: Box<PreparedEvent>,
        fault: Fault,
        putter: &Putter,
    ) -> Self {
        let mut failure = event.failure(fault.message.clone());
        if fault.kind == FaultKind::Configuration || putter.is_out().await {
            failure.stop = Some(fault);
        }
        failure
    }
}

pub(super) type Prepared = Result<Box<PreparedEvent>, Box<UnpublishedEvent>>;
