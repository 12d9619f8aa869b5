//! Names and descriptions of all metrics.
//!
//! The libraries record them through the `metrics` facade. Without a recorder, that does nothing.
//! With the Cargo feature `prometheus`, `geoclaim` and `geoclaim-shard` have the recorder of the
//! program, `PrometheusMetrics`. An application with a recorder of its own calls [`describe`] after
//! it has installed that.
//!
//! A job for a template of topics adds the label `topic` to most of them: see [`TopicScope`](super::TopicScope).
//!
//! A gauge holds until it is set again, so a recorder must not drop idle gauges. The gauges of an
//! ended job, a closed client and a lost partition are 0.

use metrics::{Unit, describe_counter, describe_gauge, describe_histogram};

/// Description of a metric.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Metric {
    /// The name. It ends in the unit, and a counter also in `_total`.
    pub name: &'static str,
    /// The kind.
    pub kind: MetricKind,
    /// The labels.
    pub labels: &'static [&'static str],
    /// What is counted or measured.
    pub help: &'static str,
}

/// Kind of a metric.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MetricKind {
    /// A number that only grows.
    Counter,
    /// A number that can also fall.
    Gauge,
    /// A distribution of durations, in seconds.
    Durations,
}

macro_rules! metrics {
    ($($constant:ident = $kind:ident $name:literal [$($label:literal),*] $help:literal;)*) => {
        $(#[doc = $help] pub const $constant: &str = $name;)*

        /// All metrics.
        pub const METRICS: &[Metric] = &[
            $(Metric { name: $name, kind: MetricKind::$kind, labels: &[$($label),*], help: $help },)*
        ];
    };
}

metrics! {
    EVENTS = Counter "geoclaim_consumer_events_total" ["outcome"]
        "Finished events: applied, discarded, duplicate, stale, rejected, left or dead_lettered";
    AREA_EVENTS = Counter "geoclaim_consumer_area_events_total" ["area"]
        "Applied events that meet an area. Areas after the first 50 share the label \"other\"";
    FETCHED_BODIES = Counter "geoclaim_consumer_fetched_bodies_total" []
        "Bodies fetched from the store";
    FETCHED_BYTES = Counter "geoclaim_consumer_fetched_bytes_total" []
        "Bytes fetched from the store";
    SAVED_BYTES = Counter "geoclaim_consumer_saved_bytes_total" []
        "Bytes of stored bodies that were not fetched: outside the areas, applied before, in the cache, or saved by a patch";
    PARTLY_FETCHED_BODIES = Counter "geoclaim_consumer_partly_fetched_bodies_total" []
        "Bodies of which only the part near the areas was fetched";
    CHUNK_FAILURES = Counter "geoclaim_consumer_chunk_failures_total" []
        "Bodies whose chunks were missing or damaged, so that the whole body was fetched";
    PATCHED_BODIES = Counter "geoclaim_consumer_patched_bodies_total" []
        "Bodies that were made from a patch and a base in the cache";
    BYTES_SAVED_BY_PATCHES = Counter "geoclaim_consumer_patch_saved_bytes_total" []
        "Stored bytes of the patched bodies, less the bytes of their patches";
    PATCHES_WITHOUT_BASE = Counter "geoclaim_consumer_patches_without_base_total" []
        "Patches that were left out, because their base was not in the cache";
    FAILED_PATCHES = Counter "geoclaim_consumer_patch_failures_total" []
        "Patches that were missing, damaged or too large, or whose base was damaged";
    FETCH_DURATION = Durations "geoclaim_consumer_fetch_duration_seconds" []
        "Time to fetch and verify a body, with its retries";
    APPLY_DURATION = Durations "geoclaim_consumer_apply_duration_seconds" []
        "Time to apply a batch of changes to the sink";
    EVENT_DELAY = Durations "geoclaim_consumer_event_delay_seconds" []
        "Time from the record's timestamp until its change is durable in the sink";
    IN_FLIGHT_EVENTS = Gauge "geoclaim_consumer_in_flight_events" []
        "Events that were received and are not finished";
    IN_FLIGHT_BYTES = Gauge "geoclaim_consumer_in_flight_bytes" []
        "Memory reserved for bodies, in bytes";
    OLDEST_EVENT_AGE = Gauge "geoclaim_consumer_oldest_event_age_seconds" []
        "Age of the oldest event that was received and is not finished; 0 if there is none";
    STALLED = Gauge "geoclaim_consumer_stalled_seconds" []
        "Time for which a job has been stuck, once that is 30 seconds; otherwise 0";
    LAG = Gauge "geoclaim_consumer_lag_records" ["topic", "partition"]
        "Records that the consumer group has not finished, for each assigned partition of Kafka; 0 for a lost one";
    REBALANCES = Counter "geoclaim_consumer_rebalances_total" ["change"]
        "Changes of the assigned partitions: assigned or revoked";
    EXPIRED = Counter "geoclaim_consumer_expired_total" []
        "Partitions whose next records were deleted by retention before the consumer read them";
    COPY_INCOMPLETE = Gauge "geoclaim_copy_incomplete" []
        "1 while the consumer knows that its copy may differ from the published state, otherwise 0";
    RETRIES = Counter "geoclaim_retries_total" ["operation", "reason"]
        "Failed operations that are retried, such as fetch, put or apply";
    PUBLISHED = Counter "geoclaim_publisher_events_total" ["outcome"]
        "Events of a publisher: inline, stored, rejected or failed";
    STORED_BYTES = Counter "geoclaim_publisher_stored_bytes_total" []
        "Bytes of bodies that the publisher has written to the store";
    SKIPPED = Counter "geoclaim_publisher_skipped_records_total" []
        "Records of a source topic, or features in them, that cannot be published and were skipped";
    PUBLISHED_PATCHES = Counter "geoclaim_publisher_patches_total" ["outcome"]
        "Patches of a publisher: sent, too_large or failed";
    PUBLISHED_PATCH_SAVED_BYTES = Counter "geoclaim_publisher_patch_saved_bytes_total" []
        "Stored size of the bodies that were sent with a patch, less the size of the patches";
    PUT_DURATION = Durations "geoclaim_publisher_put_duration_seconds" []
        "Time to store a body, with its retries";
    DELIVERY_DURATION = Durations "geoclaim_publisher_delivery_duration_seconds" []
        "Time until the broker has acknowledged a record";
    ROUND_AGE = Gauge "geoclaim_follower_round_age_seconds" ["topic"]
        "Time since a follower of a table ended its last complete round, or else since it started";
    REJECTED_ROWS = Gauge "geoclaim_follower_rejected_rows" ["topic"]
        "Rows of a followed table that cannot be published as they are now";
    KAFKA_REQUESTS = Counter "geoclaim_kafka_requests_total" ["client"]
        "Requests that a Kafka client has sent";
    KAFKA_REQUEST_ERRORS = Counter "geoclaim_kafka_request_errors_total" ["client"]
        "Requests of a Kafka client that failed or timed out";
    KAFKA_SENT_BYTES = Counter "geoclaim_kafka_sent_bytes_total" ["client"]
        "Bytes that a Kafka client has sent";
    KAFKA_RECEIVED_BYTES = Counter "geoclaim_kafka_received_bytes_total" ["client"]
        "Bytes that a Kafka client has received";
    KAFKA_QUEUED_RECORDS = Gauge "geoclaim_kafka_queued_records" ["client"]
        "Records that a Kafka producer has not delivered yet";
    KAFKA_CONNECTED_BROKERS = Gauge "geoclaim_kafka_connected_brokers" ["client"]
        "Brokers to which a Kafka client is connected";
    KAFKA_ROUND_TRIP = Gauge "geoclaim_kafka_round_trip_seconds" ["client"]
        "99th percentile of the round trip to the slowest broker, in the last 5 seconds";
}

/// Passes the descriptions of all metrics to the installed recorder.
pub fn describe() {
    for metric in METRICS {
        match metric.kind {
            MetricKind::Counter => describe_counter!(metric.name, metric.help),
            MetricKind::Gauge => describe_gauge!(metric.name, metric.help),
            MetricKind::Durations => describe_histogram!(metric.name, Unit::Seconds, metric.help),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_follow_the_conventions_of_prometheus() {
        for Metric { name, kind, .. } in METRICS {
            assert!(name.starts_with("geoclaim_"), "{name}");
            assert_eq!(
                name.ends_with("_total"),
                *kind == MetricKind::Counter,
                "{name}"
            );
            assert_eq!(
                name.ends_with("_duration_seconds") || name.ends_with("_delay_seconds"),
                *kind == MetricKind::Durations,
                "{name}"
            );
        }
    }
}
