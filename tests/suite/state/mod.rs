//! The state of a topic: snapshots, publishing only changes, loading and verifying copies.

mod bulk;
mod changes;
mod comparisons;
mod confirmation;
mod copies;
mod damage;
pub(crate) mod export;
mod forgetting;
mod live_comparisons;
mod lost_stores;
mod missed_deletions;
mod other_sinks;
#[cfg(feature = "servers")]
mod plain_topics;
mod publishing;
mod repeats;
mod restores;
mod snapshots;
#[cfg(feature = "servers")]
mod split_groups;
mod spool;
mod status;
#[cfg(feature = "servers")]
mod upgrades;
mod verify;
mod versions;

/// Command that publishes standard input as the whole dataset.
const PUBLISH: &str = "publish - --delete-missing --max-delete 100%";
