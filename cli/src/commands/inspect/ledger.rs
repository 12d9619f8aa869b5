//! Prints the ledger entries of an event or a feature. With the records of the topic, they show
//! whether an event was published twice or redelivered.

use geoclaim::sink::SinkUrl;
use geoclaim_consumer::ledger::{LedgerEntry, LedgerKey};
use serde::Serialize;

use super::InspectOutput;
use crate::{failure::Failure, output};

/// Entry of a ledger in the JSON report.
#[derive(Debug, Serialize)]
pub(super) struct RecordedEvent {
    consumer: String,
    event_id: String,
    feature_id: String,
    outcome: String,
    recorded_at: String,
}

impl From<LedgerEntry> for RecordedEvent {
    fn from(entry: LedgerEntry) -> Self {
        Self {
            consumer: entry.consumer,
            event_id: entry.event_id,
            feature_id: entry.feature_id,
            outcome: entry.outcome,
            recorded_at: entry.recorded_at.to_rfc3339(),
        }
    }
}

/// Reads the entries of all consumers that use a layer of the sink.
pub(super) async fn read(
    sink: &SinkUrl,
    layer: &str,
    sought: &LedgerKey,
) -> Result<Vec<RecordedEvent>, Failure> {
    let entries = sink.ledger_entries(layer, sought).await?;
    Ok(entries.into_iter().map(RecordedEvent::from).collect())
}

/// Prints the entries. If all records were read, also prints how often an event was published.
pub(super) fn print(sought: &LedgerKey, report: &InspectOutput, is_complete: bool) {
    for entry in report.ledger.iter().flatten() {
        output::line(&output::one_line(&format!(
            "ledger of {}: {} at {}, event {}",
            entry.consumer, entry.outcome, entry.recorded_at, entry.event_id
        )));
    }
    if report.ledger.as_ref().is_some_and(Vec::is_empty) {
        output::line("the ledger has no entry");
    }
    if is_complete && matches!(sought, LedgerKey::Event(_)) {
        output::line(match report.envelopes {
            0 => "the topic has no record of this event; retention may have deleted it",
            1 => "the event was published once; duplicates of it are redeliveries by Kafka",
            _ => "the event was published more than once: the topic has several records of it",
        });
    }
}
