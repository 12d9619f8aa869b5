//! Retention boundary: minimum age at which a sweep may delete a body.
//!
//! The boundary is the longest retention of all topics and archives, plus the publish deadline and
//! a margin. If a topic still has a record that is older than its retention, the age of that record
//! counts instead. The ledger, in which a sink records applied changes, must keep its entries for
//! at least this time.
//!
//! If the retention of a topic is unknown, the calculation returns an error that names the topic.

use std::time::Duration;

#[cfg(feature = "kafka")]
mod log_retention;
mod published;
mod timing;
mod topics;

#[cfg(feature = "kafka")]
pub use log_retention::{LogRetention, boundary, readable_for};
pub use published::PublishedRetention;
pub use timing::ProtocolTiming;
pub use topics::{
    add_topic, bar_old_sweeps, listed_name, output_status, remove_topic, states, topics,
    topics_with_writers, writer_key,
};
pub use topics::{bar_sweeps_without_releases, portable_key, without_colon};

/// Returns the maximum time for which envelopes can refer to a body: 1.5 times the retention
/// boundary.
///
/// A publisher may reuse a body of up to half the boundary. Its envelope can then be read for the
/// whole boundary.
pub fn body_lifetime(boundary: Duration) -> Duration {
    boundary + boundary / 2
}
