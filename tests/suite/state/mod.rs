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
mod plain_topics;
mod publishing;
mod repeats;
mod restores;
mod snapshots;
mod split_groups;
mod spool;
mod status;
mod upgrades;
mod verify;
mod versions;

/// Command that publishes standard input as the whole dataset.
const PUBLISH: &str = "publish - --delete-missing --max-delete 100%";
