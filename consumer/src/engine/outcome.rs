//! Ends a record: with an outcome, or as a dead letter.

use std::sync::Arc;

use geoclaim_common::{
    Envelope, Fault, Timestamp,
    fault::{FaultAction, RetryState, action_after},
    stream::OutgoingRecord,
    telemetry::{self, trace},
};

use super::record::{EngineContext, InFlightRecord, RecordResult, RowPurpose};
use super::ticket::RecordTicket;
use crate::{
    dead_letter::{FinalFault, Origin},
    report::Outcome,
    waits::Awaited,
};

/// Number of the failed rows of one retry that the log names. The caller logs their sum.
const NAMED_RETRY_FAILURES: u64 = 5;

impl EngineContext {
    /// Ends a record: counts its outcome and lets its offset advance.
    pub(super) fn end(&self, ticket: RecordTicket, outcome: Outcome) {
        let assignment = Arc::clone(ticket.assignment());
        let offset = ticket.offset();
        ticket.end(outcome);
        self.delayed.remove(&assignment, offset);
    }

    /// Handles a fault after the last retry. [`action_after`] decides between a dead letter and a
    /// stop.
    pub(super) async fn give_up(
        &self,
        in_flight: InFlightRecord,
        failure: FinalFault,
    ) -> Result<RecordResult, Fault> {
        // The highest values, so that `action_after` allows no further retry.
        let last_attempt = RetryState {
            failures: u32::MAX,
            age: std::time::Duration::MAX,
        };

        match action_after(failure.fault.kind, last_attempt, &self.retry) {
            FaultAction::DeadLetter => self
                .set_aside(in_flight, &failure)
                .await
                .map(|()| RecordResult::Ended),
            FaultAction::Drop => {
                // A sink that commits offsets must not commit past this record.
                self.delayed.add(&in_flight.ticket);
                Ok(RecordResult::Ended)
            }
            FaultAction::Retry(_)
            | FaultAction::RetryNow
            | FaultAction::DivideBatch
            | FaultAction::Stop => Err(failure.fault),
        }
    }

    /// Counts a row that has failed. Returns the number of such rows so far.
    fn count_row_fault(&self, id: &str, fault: &Fault) -> u64 {
        let mut faults = self.row_faults.lock();
        faults.count += 1;
        faults
            .first
            .get_or_insert_with(|| (id.to_owned(), fault.clone()));
        faults.count
    }

    /// Writes the dead letter of a record, then ends the record.
    ///
    /// # Errors
    /// Returns an error if the dead letter cannot be written. The consumer must then stop, because
    /// the record would be lost.
    pub(super) async fn set_aside(
        &self,
        in_flight: InFlightRecord,
        failure: &FinalFault,
    ) -> Result<(), Fault> {
        let InFlightRecord {
            record,
            timestamp,
            defect,
            ticket,
            ..
        } = in_flight;
        let origin = Origin {
            topic: self.topic.clone(),
            partition: ticket.partition(),
            offset: ticket.offset(),
            first_offset: defect
                .as_ref()
                .map_or(ticket.offset(), |defect| defect.first_offset),
            timestamp_ms: timestamp.map(Timestamp::as_millis),
        };

        ticket.wait_for(Awaited::DeadLetter);
        trace::fail(ticket.span(), &failure.fault.message);
        // The feature has its dead letter, and is still listed as failed. This outcome is not counted.
        if self.rows == Some(RowPurpose::Retry) {
            let id = String::from_utf8_lossy(record.key.as_deref().unwrap_or_default());
            if self.count_row_fault(&id, &failure.fault) <= NAMED_RETRY_FAILURES {
                tracing::warn!(
                    reason = failure.fault.kind.reason(),
                    detail = failure.fault.one_line(),
                    "the retry of the feature {id:?} has failed; the next one follows after a longer pause"
                );
            }
            self.end(ticket, Outcome::Discarded);
            return Ok(());
        }
        if defect.is_none()
            && let Some(ordering) = &self.ordering
            && let Some(feature_id) = feature_of(&record)
        {
            ordering.note_failure(&feature_id).await;
        }

        if let Some(purpose) = self.rows {
            let id = String::from_utf8_lossy(record.key.as_deref().unwrap_or_default());
            self.count_row_fault(&id, &failure.fault);
            // A redrive of a letter without a value would delete the feature for everybody.
            if purpose != RowPurpose::Fill || record.value.is_none() {
                telemetry::feature_left_out(&id, &failure.fault);
                self.end(ticket, Outcome::DeadLettered);
                return Ok(());
            }
        }

        telemetry::dead_lettered(
            feature_of(&record).as_deref(),
            &failure.fault,
            &origin.topic,
            origin.partition,
            origin.offset,
        );
        self.dead_letters
            .set_aside(
                record,
                defect.and_then(|defect| defect.value),
                &origin,
                failure,
            )
            .await?;
        // The offset advances only after the dead letter is durable.
        self.end(ticket, Outcome::DeadLettered);
        Ok(())
    }
}

/// Returns the id of the feature that a record changes, unless the record is no event.
fn feature_of(record: &OutgoingRecord) -> Option<String> {
    match &record.value {
        Some(value) => Some(Envelope::decode_shared(value).ok()?.feature_id),
        None => String::from_utf8(record.key.as_deref()?.to_vec()).ok(),
    }
}
