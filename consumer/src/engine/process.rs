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
    wanted: MatchedEnvelope,
    body: BodyBytes,
    position: LogPosition,
) -> Result<Option<Change>, Fault> {
    let kind = check_body::examine(&wanted.envelope, wanted.crs, body, &wanted.areas)?;
    Ok(kind.map(|kind| wanted.into_change(position, kind)))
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
            // It counts as progress, but never waits.
            RecordStep::End(_) => String::new(),
            RecordStep::Tell(change) => change.feature_id.clone(),
            RecordStep::Examine(wanted, _) | RecordStep::Fetch(wanted, _) => {
                wanted.envelope.feature_id.clone()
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
            RecordStep::Tell(change) => {
                let change = PendingChange { change, in_flight };
                return Processing::Done(RecordResult::PendingChange(Box::new(change)));
            }
            RecordStep::Examine(wanted, body) if body.bytes().len() <= SMALL_BODY_BYTES => {
                match compare(*wanted, body, position) {
                    Ok(change) => return Processing::Done(self.examined(in_flight, change)),
                    Err(fault) => fault,
                }
            }
            RecordStep::Examine(wanted, body) => {
                let examining =
                    async move { context.examine(in_flight, *wanted, body, position).await };
                return Processing::Slow(SlowWork::Other(examining.boxed()));
            }
            RecordStep::Bad(fault) => fault,
            RecordStep::Fetch(wanted, claim) => {
                let request = BodyRequest {
                    in_flight,
                    since: parsed.since,
                    position,
                    wanted: *wanted,
                    claim,
                };
                return Processing::Slow(SlowWork::Fetch(Box::new(request)));
            }
        };
        let giving_up = async move { context.give_up(in_flight, fault.into()).await };
        Processing::Slow(SlowWork::Other(giving_up.boxed()))
    }

    /// Checks a body against its envelope and the areas.
    pub(super) async fn examine(
        &self,
        in_flight: InFlightRecord,
        wanted: MatchedEnvelope,
        body: BodyBytes,
        position: LogPosition,
    ) -> Result<RecordResult, Fault> {
        let is_small = body.bytes().len() <= SMALL_BODY_BYTES;
        let compare = move || compare(wanted, body, position);
        let examined = match is_small {
            true => compare(),
            false => task::spawn_blocking(compare).await.unwrap_or_else(|error| {
                Err(Fault::malformed(format!("cannot check the body: {error}")))
            }),
        };
        match examined {
            Ok(change) => Ok(self.examined(in_flight, change)),
            Err(fault) => self.give_up(in_flight, fault.into()).await,
        }
    }

    /// Passes a change on to the sink, or ends the record if there is none.
    pub(super) fn examined(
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
