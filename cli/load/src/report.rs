//! Result of a load test.

use serde::Serialize;

use crate::{
    check::Difference,
    latency::{Latencies, SecondOfRun},
};

/// Result of a load test.
#[derive(Clone, Debug, Default, Serialize)]
pub struct LoadReport {
    /// Prefix of the feature ids.
    pub run: String,
    /// Events whose records were sent, without duplicates.
    pub sent: u64,
    /// Events whose records the broker has acknowledged.
    pub acknowledged: u64,
    /// Defective features that the publisher has rejected.
    pub rejected: u64,
    /// Events that the publisher could not deliver.
    pub failed: u64,
    /// Acknowledged events inside the areas. The sink must record each of them.
    pub expected: u64,
    /// Expected events that the sink has recorded.
    pub applied: u64,
    /// Acknowledged events inside the areas that the sink has not recorded.
    pub lost: u64,
    /// Events that were written to the sink more than once. `None` without a check.
    pub doubled: Option<u64>,
    /// Features with another state than the last one. `None` without a check.
    pub wrong: Option<u64>,
    /// Duration of publishing, in seconds.
    pub publish_seconds: f64,
    /// Published events per second.
    pub publish_events_per_second: f64,
    /// Published GeoJSON per second, in megabytes.
    pub publish_megabytes_per_second: f64,
    /// Time until the sink had recorded the last event, in seconds.
    pub consume_seconds: f64,
    /// Events per second that the consumers have read, those outside the areas included.
    pub consume_events_per_second: f64,
    /// GeoJSON per second that the sink has stored, in megabytes.
    pub consume_megabytes_per_second: f64,
    /// Median latency from the due time of an event until the sink has recorded it, in
    /// milliseconds.
    pub p50_ms: u64,
    /// 99th percentile of the latencies, in milliseconds.
    pub p99_ms: u64,
    /// 99.9th percentile of the latencies, in milliseconds.
    pub p999_ms: u64,
    /// Longest latency, in milliseconds.
    pub max_ms: u64,
    /// 99th percentile of the latencies of the events of up to 256 KiB.
    pub small_p99_ms: u64,
    /// All differences between the sink and what was sent.
    #[serde(skip)]
    pub differences: Vec<Difference>,
    /// Each second of the test.
    #[serde(skip)]
    pub seconds: Vec<SecondOfRun>,
}

impl LoadReport {
    /// Returns whether no event is lost, and the check has found no difference.
    pub fn is_right(&self) -> bool {
        self.lost == 0 && self.differences.is_empty()
    }

    pub(crate) fn set_latencies(&mut self, latencies: &Latencies) {
        self.p50_ms = latencies.percentile(50.0);
        self.p99_ms = latencies.percentile(99.0);
        self.p999_ms = latencies.percentile(99.9);
        self.max_ms = latencies.longest();
    }

    pub(crate) fn set_differences(&mut self, differences: Vec<Difference>) {
        let mut lost = 0;
        let mut doubled = 0;
        let mut wrong = 0;
        for difference in &differences {
            match difference {
                Difference::Lost { .. } => lost += 1,
                Difference::Doubled { .. } => doubled += 1,
                Difference::WrongState { .. } => wrong += 1,
            }
        }

        self.lost = lost;
        self.applied = self.expected - lost;
        self.doubled = Some(doubled);
        self.wrong = Some(wrong);
        self.differences = differences;
    }
}
