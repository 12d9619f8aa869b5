//! In which partition handlers and the router expect the records of a feature.

#[cfg(feature = "kafka")]
pub(crate) use geoclaim_common::kafka::{PARTITION_NOTICE_TIME, partition_of_key};
use geoclaim_common::stream::LogPosition;

/// A local topic never gets more partitions.
#[cfg(not(feature = "kafka"))]
pub(crate) const PARTITION_NOTICE_TIME: std::time::Duration = std::time::Duration::ZERO;

/// A local topic has one partition.
#[cfg(not(feature = "kafka"))]
pub(crate) fn partition_of_key(_key: &[u8], _partitions: usize) -> i32 {
    0
}

/// Returns the warning about a record that is not in the [partition of its key](partition_of_key).
/// A job gives it once, and only after it has seen that the number of partitions is unchanged.
pub(crate) fn unexpected_partition(feature: &str, at: LogPosition) -> String {
    format!(
        "feature {feature:?} has a record in an unexpected partition ({}, offset {}), from a producer with another partitioner or from before partitions were added; if a feature can be in two partitions, run only one member of the group",
        at.partition, at.offset
    )
}
