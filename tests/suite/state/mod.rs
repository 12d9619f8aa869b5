//! The state of a topic: snapshots, publishing only changes, loading and verifying copies.

mod bulk;
mod changes;
mod copies;
mod damage;
mod export;
mod other_sinks;
mod plain_topics;
mod publishing;
mod snapshots;
mod spool;
mod verify;

/// Command that publishes standard input as the whole dataset.
const PUBLISH: &str = "publish - --delete-missing";
