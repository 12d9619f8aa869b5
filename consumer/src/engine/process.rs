//! Executes the next step of a record.

use std::sync::Arc;

use futures_util::FutureExt;
use geoclaim_common::{Fault, stream::LogPosition, task};

use super::{
    check_body,
    record::{
        BodyRequest, EngineContext, InFlightRecord, ParsedRecord, PendingChange, Processing,
        RecordResult, RecordStep, SlowWork,
    },
};
use crate::{
    report::Outcome,
    resolve::BodyBytes,
    sink::{Change, MatchedEnvelope},
};

/// Largest body that is checked on an async thread. Larger bodies are checked on a blocking thread.
const SMALL_BODY_BYTES: usize = 64 << 10;

/// Checks a body against its envelope and the areas. Returns the change for the sink, if there is
/// one.
fn compare(
    event: MatchedEnvelope,
    body: BodyBytes,
    position: LogPosition,
) -> Result<Option<Change>, Fault> {
    let kind = check_body::examine(&event.envelope, event.crs, body, &event.areas)?;
    kind.map(|kind| event.into_change(position, kind))
        .transpose()
}

impl EngineContext {
    /// Executes the next step of a record, or returns the work that is left.
    pub(super) fn process(self: &Arc<Self>, parsed: ParsedRecord) -> Processing {
        let in_flight = parsed.in_flight;
        let position = parsed.position;
        // Fencing: dropping the record leaves its offset unfinished for the new owner.
        if in_flight.ticket.is_fenced() {
            return Processing::Done(RecordResult::Ended);
        }

        in_flight.ticket.begin_work(match &parsed.step {
            // The id only serves to report a stuck record, and this one ends at once.
            RecordStep::End(_) => String::new(),
            RecordStep::Apply(change) => change.feature_id.clone(),
            RecordStep::Examine(event, _) | RecordStep::Fetch(event, _) => {
                event.envelope.feature_id.clone()
            }
            _ => String::from_utf8_lossy(in_flight.record.key.as_deref().unwrap_or_default())
                .into_owned(),
        });

        let context = Arc::clone(self);
        let fault = match parsed.step {
            RecordStep::End(outcome) => {
                self.end(in_flight.ticket, outcome);
                return Processing::Done(RecordResult::Ended);
            }
            RecordStep::Apply(change) => {
                return Processing::Done(self.pass_on_or_discard(in_flight, Some(change)));
            }
            RecordStep::Examine(event, body) if body.bytes().len() <= SMALL_BODY_BYTES => {
                match compare(*event, body, position) {
                    Ok(change) => {
                        return Processing::Done(self.pass_on_or_discard(in_flight, change));
                    }
                    Err(fault) => fault,
                }
            }
            RecordStep::Examine(event, body) => {
                let work = async move { context.examine(in_flight, *event, body, position).await };
                return Processing::Slow(SlowWork::Other(work.boxed()));
            }
            RecordStep::Fail(fault) => fault,
            RecordStep::Fetch(event, claim) => {
                let request = BodyRequest {
                    in_flight,
                    since: parsed.since,
                    position,
                    event: *event,
                    claim,
                };
                return Processing::Slow(SlowWork::Fetch(Box::new(request)));
            }
        };

        let work = async move { context.give_up(in_flight, fault.into()).await };
        Processing::Slow(SlowWork::Other(work.boxed()))
    }

    /// Checks a body against its envelope and the areas.
    pub(super) async fn examine(
        &self,
        in_flight: InFlightRecord,
        event: MatchedEnvelope,
        body: BodyBytes,
        position: LogPosition,
    ) -> Result<RecordResult, Fault> {
        let is_small = body.bytes().len() <= SMALL_BODY_BYTES;
        let compare = move || compare(event, body, position);
        let result = if is_small {
            compare()
        } else {
            task::spawn_blocking(compare).await.unwrap_or_else(|error| {
                Err(Fault::malformed(message!("cannot check the body: {error}")))
            })
        };

        match result {
            Ok(change) => Ok(self.pass_on_or_discard(in_flight, change)),
            Err(fault) => self.give_up(in_flight, fault.into()).await,
        }
    }

    /// Passes a change on to the sink, or ends the record if there is none.
    pub(super) fn pass_on_or_discard(
        &self,
        in_flight: InFlightRecord,
        change: Option<Change>,
    ) -> RecordResult {
        match change {
            Some(change) => {
                RecordResult::PendingChange(Box::new(PendingChange { change, in_flight }))
            }
            None => {
                self.end(in_flight.ticket, Outcome::Discarded);
                RecordResult::Ended
            }
        }
    }
}
