//! An event between its measurement and its delivery.

use std::sync::Arc;

use bytes::Bytes;
use geoclaim_common::{Body, Envelope, Fault, budget::Reservation};
use geoclaim_sources::read::SourceLocation;
use tracing::Span;

use super::{HashedBody, Problem, patch::PatchDraft};
use crate::put::PutReceipt;

/// Event that is ready to send. Its body is inline or in the store.
pub(super) struct PreparedEvent {
    pub(super) source: Arc<str>,
    pub(super) place: SourceLocation,
    pub(super) envelope: Envelope,
    /// Result of [`EventGate::digest`](super::EventGate::digest).
    pub(super) digest: Option<i64>,
    /// Whether the source has given the event its id.
    pub(super) is_named: bool,
    /// Text of a body that is not inline, also if it is not stored.
    pub(super) text: Option<Bytes>,
    /// Stored body, kept until the record is acknowledged. `None` for an inline body.
    pub(super) stored: Option<Box<(Body, PutReceipt)>>,
    /// Body that the state and the store have already. It needs a put only if the event is sent.
    pub(super) unchanged: Option<Box<HashedBody>>,
    /// Patch that was begun with the upload.
    pub(super) draft: Option<Box<PatchDraft>>,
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

pub(super) type Prepared = Result<Box<PreparedEvent>, Box<UnpublishedEvent>>;
