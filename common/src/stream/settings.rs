//! Settings of a source: its consumer group, its end and its limits.

use std::time::Duration;

/// When a source ends without [`EnvelopeSource::stop`](super::EnvelopeSource::stop).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum SourceEnd {
    /// Never: runs until it is stopped.
    #[default]
    Never,
    /// At the end of all assigned partitions.
    EndOfTopic,
}

/// Settings of a source that belongs to a consumer group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SourceSettings {
    /// Name of the consumer group. Default: `geoclaim`.
    pub group: String,
    /// When the source ends without being stopped. Default: never.
    pub end: SourceEnd,
    /// How long the source waits at the end of the topic for new records before it ends. Default:
    /// 0.
    pub end_linger: Duration,
    /// Maximum records in flight of one partition, before it is paused. Default: 20,000.
    pub records_per_partition: usize,
    /// Maximum bytes of all records in flight, before partitions are paused. Default: 32 MiB.
    pub in_flight_bytes: usize,
    /// How long the source waits for records in flight when a partition is revoked or the source
    /// stops, unless a request is in doubt. Heartbeats go on meanwhile, so it can exceed the session timeout. It must be below
    /// `max.poll.interval.ms`. Default: 15 seconds.
    pub drain_timeout: Duration,
}

impl Default for SourceSettings {
    fn default() -> Self {
        Self {
            group: "geoclaim".into(),
            end: SourceEnd::Never,
            end_linger: Duration::ZERO,
            records_per_partition: 20_000,
            in_flight_bytes: 32 << 20,
            drain_timeout: Duration::from_secs(15),
        }
    }
}
