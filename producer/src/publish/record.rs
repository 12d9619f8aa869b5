//! The last steps of an event: checks that its body is still safe from a sweep, builds its record, and awaits the
//! acknowledgement. The caller passes the record to the writer.

use std::{sync::Arc, time::Duration};

use ::metrics::histogram;
use geoclaim_common::{
    Body, Fault, FaultKind, Setting,
    budget::Reservation,
    clock::Stopwatch,
    envelope::EnvelopeForm,
    limits,
    stream::{OutgoingRecord, PendingWrite},
    telemetry::{metrics, trace},
};
use geoclaim_sources::read::SourceLocation;
use tracing::Span;

use super::{
    Publisher,
    event::{Prepared, PreparedEvent, UnpublishedEvent},
    prepare::{record_of, record_with_value},
};
use crate::put::{PutReceipt, Putter};

/// Maximum number of times that a body is checked again before its record is sent. One is enough,
/// unless a check takes almost as long as the publish deadline.
const MAX_CHECKS: u32 = 3;

/// Body in the store, which is kept until its record is acknowledged.
pub(super) type BodyWithReceipt = Box<(Body, PutReceipt)>;

/// Event that waits for the result of its record.
pub(super) struct AwaitedDelivery {
    source: Arc<str>,
    pub(super) location: SourceLocation,
    feature_id: String,
    sent: Stopwatch,
    send_span: Span,
    _reservation: Reservation,
}

/// Reason why an event has failed after its record was sent.
pub(super) enum DeliveryFailure {
    Unacknowledged(Fault),
    /// The record was acknowledged so late that its body had to be stored again, which failed.
    BodyUnconfirmed(Fault),
}

pub(super) type DeliveryOutcome = Result<(), DeliveryFailure>;

impl Publisher {
    /// Puts a stored body again if its [`PutReceipt`] expires before the delivery can end. A sweep could then
    /// delete the body. This is not the receipt that the sender of a feed awaits.
    pub(super) async fn renew_receipt(
        &self,
        mut event: Box<PreparedEvent>,
        putter: &Putter,
    ) -> Prepared {
        if let Some((body, receipt)) = event.stored.as_deref_mut()
            && let Err(fault) = Box::pin(self.renew_until_lasting(body, receipt, putter)).await
        {
            let failure = UnpublishedEvent::not_stored(event, fault, putter);
            return Err(Box::new(Box::pin(failure).await));
        }
        Ok(event)
    }

    /// Repeats the put of a body until its receipt lasts for the whole delivery.
    async fn renew_until_lasting(
        &self,
        body: &Body,
        receipt: &mut PutReceipt,
        putter: &Putter,
    ) -> Result<(), Fault> {
        let delivery = self.settings.delivery();
        for _ in 0..MAX_CHECKS {
            if receipt.lasts(delivery) {
                return Ok(());
            }
            *receipt = self.put(putter, body).await?;
        }
        if receipt.lasts(delivery) {
            return Ok(());
        }
        Err(
            Fault::unavailable(message!("cannot check the body in time: the store is too slow; hint: raise the publish deadline for the publisher and the sweep"))
                .about(Setting::PublishDeadline),
        )
    }

    /// Returns the record of an event that is about to be sent, and what its delivery needs.
    pub(super) fn record_of_event(
        &self,
        mut event: PreparedEvent,
    ) -> (OutgoingRecord, Option<BodyWithReceipt>, AwaitedDelivery) {
        if let Some(patcher) = &self.patcher {
            patcher.finish(&mut event.envelope);
        }
        self.note_long_edges(&event.envelope);
        trace::identify(&event.span, &event.envelope);

        let send_span = trace::send(&event.span, self.topic.as_deref());
        let mut record = match (event.encoded, self.settings.form) {
            (Some(value), form @ EnvelopeForm::Geoclaim) => {
                record_with_value(&event.envelope, form, value)
            }
            (_, form) => record_of(&event.envelope, form),
        };
        // The trace headers are added only if the record stays within its limit.
        let max_bytes = match event.stored {
            Some(_) => limits::CLAIM_RECORD_BYTES - 1,
            None => self.settings.inline_limit_bytes,
        };
        trace::inject(&send_span, &mut record, max_bytes);

        let sent = AwaitedDelivery {
            source: event.source,
            location: event.location,
            feature_id: event.envelope.feature_id,
            sent: Stopwatch::start(),
            send_span,
            _reservation: event.reservation,
        };
        (record, event.stored, sent)
    }
}

impl AwaitedDelivery {
    /// Measures the delivery, and describes its failure. If the broker `is_silent`, an outage stops the run.
    pub(super) fn finish(
        self,
        outcome: DeliveryOutcome,
        is_silent: bool,
    ) -> Result<(), Box<UnpublishedEvent>> {
        if !matches!(outcome, Err(DeliveryFailure::Unacknowledged(_))) {
            histogram!(metrics::DELIVERY_DURATION).record(self.sent.elapsed());
        }

        let (problem, fault, is_outage) = match outcome {
            Ok(()) => return Ok(()),
            Err(DeliveryFailure::BodyUnconfirmed(fault)) => {
                let problem = "late acknowledgement: a sweep may have deleted the body, and it \
                               cannot be stored again";
                (problem, fault, false)
            }
            Err(DeliveryFailure::Unacknowledged(fault)) => {
                trace::fail(&self.send_span, &fault.message);
                let is_outage = is_silent && fault.kind == FaultKind::Unavailable;
                ("the record is not acknowledged", fault, is_outage)
            }
        };

        let mut failure = UnpublishedEvent::failed(
            &self.source,
            self.location,
            self.feature_id,
            message!("{problem}: {fault}"),
        );
        if fault.kind == FaultKind::Configuration || is_outage {
            failure.stop = Some(fault);
        }
        Err(Box::new(failure))
    }
}

/// Waits for a record, and stores its body again if the acknowledgement comes after the publish
/// deadline. A sweep may have deleted the body before it could see the record.
pub(super) async fn deliver(
    pending: PendingWrite,
    putter: Arc<Putter>,
    stored: Option<BodyWithReceipt>,
) -> DeliveryOutcome {
    pending
        .acknowledged()
        .await
        .map_err(DeliveryFailure::Unacknowledged)?;
    if let Some((body, receipt)) = stored.as_deref()
        && !receipt.lasts(Duration::ZERO)
    {
        Box::pin(putter.put(body))
            .await
            .map_err(DeliveryFailure::BodyUnconfirmed)?;
    }
    Ok(())
}
