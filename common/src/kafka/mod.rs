//! Kafka clients. Only this module uses `rdkafka`.
//!
//! [`KafkaSettings`] holds the settings; writers and sources are handles to running clients. This
//! module fixes the client properties that delivery guarantees depend on. Callers can set any other
//! librdkafka property by name.
//!
//! # Limit for gzip batches
//!
//! librdkafka unpacks gzip batches without a size limit. This module replaces that function when the
//! program is linked. The limit therefore also applies to all other `rdkafka` clients of the process.
//! They report a larger batch as damaged.
//!
//! The limit is [`RECEIVE_BYTES`](crate::limits::RECEIVE_BYTES), or the largest
//! `receive.message.max.bytes` of a reader of this module, if that is higher.

mod bounds;
mod client;
mod closing;
mod contact;
mod enqueue;
mod extent;
mod fault;
mod follower;
mod follower_offsets;
mod group;
mod group_list;
mod iam;
#[cfg(feature = "msk")]
mod iam_token;
pub(crate) mod login_check;
mod logins;
mod native;
mod offsets;
mod own_records;
mod partitioner;
mod polled_producer;
mod pool;
mod producer_factory;
mod progress;
mod properties;
mod ranges;
mod reach;
mod reader;
mod record_times;
mod replay;
mod scan;
mod security;
mod settings;
mod source;
mod statistics;
mod tail;
mod token_file;
mod topic;
mod topics;
mod transactions;
mod trim;
mod unreadable;
mod writer;

pub use crate::limits::DEFAULT_MESSAGE_BYTES;
pub use bounds::{PartitionBounds, bounds};
pub use closing::wait_for_closed_clients;
pub use extent::{RecreationWatch, TopicExtent, topic_extent};
pub use extent::{extent_without_settings, layout_of};
pub use follower::Follower;
pub use group::{CommitReader, CommittedOffset, GroupState, group_state};
pub use group_list::{ListedGroup, list_groups};
pub use offsets::OpenTransactions;
pub use partitioner::{PARTITION_NOTICE_TIME, partition_of_key};
pub use progress::GroupReader;
pub use properties::KafkaProperties;
pub use ranges::read_ranges;
pub use reader::{read_everything, read_topic, readable_partitions};
pub use record_times::record_times;
pub use replay::{begin_at, commit_offsets};
pub use settings::KafkaSettings;
pub use source::Membership;
pub use tail::{read_record, tail_topic};
pub use topic::KafkaTopic;
pub use topics::{
    Cleanup, NewTopic, TimestampType, TopicFacts, ensure_topic, facts_of_existing,
    own_settings_of_topic, settings_of_topic, topic_facts,
};
pub use transactions::{DeliveredPosition, InputTopic, TransactionRecord, TransactionalWriter};
pub use trim::{delete_records, offsets_before};
pub use unreadable::UnreadableRecords;
pub use writer::KafkaWriter;
