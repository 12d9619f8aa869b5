//! What a job can ask of its topics, wherever they are.

use std::{
    collections::BTreeMap,
    ops::{ControlFlow, Range},
    sync::Arc,
};

use geoclaim_common::{
    Fault, Timestamp,
    stream::{EnvelopeWriter, StoredRecord, TailStart},
};

use super::{ReadPositions, log::LogSpan};

/// Kafka brokers, or a local directory. Each method blocks. Those without a description are
/// described at the method of [`TopicPlace`](super::TopicPlace) that calls them.
pub(crate) trait TopicHost {
    fn has_topic(&self, topic: &str) -> Result<bool, Fault>;

    fn open_writer(
        &self,
        topic: &str,
        new_partitions: Option<usize>,
        is_kept_forever: bool,
    ) -> Result<Arc<dyn EnvelopeWriter>, Fault>;

    fn read(
        &self,
        topic: &str,
        visit: &mut dyn FnMut(StoredRecord) -> ControlFlow<()>,
    ) -> Result<(), Fault>;

    fn tail(
        &self,
        topic: &str,
        start: TailStart,
        visit: &mut dyn FnMut(Option<StoredRecord>) -> ControlFlow<()>,
    ) -> Result<(), Fault>;

    fn record(
        &self,
        topic: &str,
        partition: i32,
        offset: i64,
    ) -> Result<Option<StoredRecord>, Fault>;

    fn positions(&self, topic: &str, group: &str) -> Result<ReadPositions, Fault>;

    fn span(&self, topic: &str) -> Result<LogSpan, Fault>;

    /// Passes the committed records in these ranges to `visit`, each partition in order. Returns
    /// `false` if it has skipped an unreadable batch. If the topic lacks offsets of a range, the
    /// fault is of the kind `Unavailable`.
    fn read_ranges(
        &self,
        topic: &str,
        ranges: &BTreeMap<i32, Range<i64>>,
        visit: &mut dyn FnMut(StoredRecord) -> Result<(), Fault>,
    ) -> Result<bool, Fault>;

    /// Sets the offsets of a group that has no members.
    fn commit(&self, topic: &str, group: &str, offsets: &BTreeMap<i32, i64>) -> Result<(), Fault>;

    /// Returns the time of the oldest record; `None` if no record has one.
    fn earliest(&self, topic: &str) -> Result<Option<Timestamp>, Fault>;
}
