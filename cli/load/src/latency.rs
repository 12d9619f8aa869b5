//! Reads from the ledger when each event was recorded, and collects the latencies.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use geoclaim_common::{Fault, FaultKind, Timestamp, limits};
use geoclaim_consumer::ledger::LedgerReader;
use hdrhistogram::Histogram;

use crate::sent::{EventTables, SentEvents};

/// Interval at which the ledger is read.
const INTERVAL: Duration = Duration::from_millis(200);

/// Maximum number of events in one query.
const AT_ONCE: usize = 2_000;

/// Longest latency that a histogram can hold: one hour, in milliseconds.
const LONGEST_MS: u64 = 3_600_000;

/// Distribution of latencies, from the time at which an event was due until the sink has recorded
/// it.
///
/// The schedule of the test sets the time at which an event is due, even if the publisher sends it
/// later. So a delay of the publisher increases the latency of each event that it affects.
#[derive(Clone, Debug)]
pub(crate) struct Latencies(Histogram<u64>);

impl Default for Latencies {
    #[allow(clippy::expect_used, reason = "the bounds are constants")]
    fn default() -> Self {
        Self(Histogram::new_with_bounds(1, LONGEST_MS, 3).expect("valid bounds and digits"))
    }
}

impl Latencies {
    pub(crate) fn record(&mut self, latency: Duration) {
        let milliseconds = u64::try_from(latency.as_millis()).unwrap_or(LONGEST_MS);
        self.0.saturating_record(milliseconds.max(1));
    }

    /// Returns the latency that this percentage of the events does not exceed, in milliseconds.
    pub(crate) fn percentile(&self, percentage: f64) -> u64 {
        self.0.value_at_percentile(percentage)
    }

    /// Returns the longest latency, in milliseconds.
    pub(crate) fn longest(&self) -> u64 {
        self.0.max()
    }
}

/// Counts and latencies of one second of a load test.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct SecondOfRun {
    /// Events whose records were acknowledged, by the time at which they were due.
    pub acknowledged: u64,
    /// Events that the sink recorded.
    pub applied: u64,
    /// Longest latency of the events that the sink recorded, in milliseconds.
    pub longest_ms: u64,
    /// Median latency of the events that the sink recorded, in milliseconds.
    pub median_ms: u64,
}

/// Reads from the ledger when each event was recorded, until a read fails. Returns the error.
/// Retries if the database is unavailable, because a test can interrupt it on purpose.
pub(crate) async fn follow(
    ledger: &dyn LedgerReader,
    consumer: &str,
    events: Arc<SentEvents>,
) -> Fault {
    loop {
        let awaited = std::mem::take(&mut events.tables().awaited);
        for part in awaited.chunks(AT_ONCE) {
            let recorded = match ledger.events(consumer, part).await {
                Ok(recorded) => recorded,
                Err(fault) if fault.kind == FaultKind::Unavailable => Vec::new(),
                Err(fault) => return fault,
            };
            for entry in recorded {
                events.mark_recorded(&entry.event_id, entry.recorded_at);
            }

            let mut tables = events.tables();
            let EventTables { sent, awaited, .. } = &mut *tables;
            awaited.extend(
                part.iter()
                    .filter(|id| sent.get(*id).is_some_and(|event| event.recorded.is_none()))
                    .cloned(),
            );
        }
        tokio::time::sleep(INTERVAL).await;
    }
}

/// Returns the latencies of the events whose GeoJSON is within the default inline limit.
pub(crate) fn of_small_events(tables: &EventTables) -> Latencies {
    let mut latencies = Latencies::default();
    for event in tables.sent.values() {
        if let Some(recorded) = event.recorded
            && event.planned.bytes <= limits::INLINE_RECORD_BYTES as u64
        {
            latencies.record(recorded.since(event.planned.due));
        }
    }
    latencies
}

/// Returns the latencies of all events, and of each second since `started`.
pub(crate) fn summarize(tables: &EventTables, started: Timestamp) -> (Latencies, Vec<SecondOfRun>) {
    let mut overall = Latencies::default();
    let mut seconds: BTreeMap<u64, (SecondOfRun, Latencies)> = BTreeMap::new();
    for event in tables.sent.values().filter(|event| event.is_acknowledged) {
        let due = event.planned.due;
        let (due_second, _) = seconds.entry(due.since(started).as_secs()).or_default();
        due_second.acknowledged += 1;

        let Some(recorded) = event.recorded else {
            continue;
        };
        let latency = recorded.since(due);
        overall.record(latency);
        let (second, latencies) = seconds
            .entry(recorded.since(started).as_secs())
            .or_default();
        second.applied += 1;
        latencies.record(latency);
    }

    let count = seconds.keys().next_back().map_or(0, |last| last + 1);
    let timeline = (0..count).map(|second| match seconds.get(&second) {
        Some((counts, latencies)) => SecondOfRun {
            longest_ms: latencies.longest(),
            median_ms: latencies.percentile(50.0),
            ..*counts
        },
        None => SecondOfRun::default(),
    });
    (overall, timeline.collect())
}
