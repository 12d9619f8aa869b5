//! What a follower knows about its table and its topic, from one comparison of the whole table to the next.

use std::{
    collections::{HashMap, HashSet},
    sync::Arc,
};

use geoclaim_common::clock::Stopwatch;
use geoclaim_producer::{Publisher, plumbing::RowList};
use geoclaim_shard::plumbing::LogSpan;
use parking_lot::Mutex;

use crate::publish::{changes::StateFilter, columns::TopicColumns};

/// Two of the causes for which a view is forgotten.
pub(super) const ROUTINE: &str = "a day has passed";
pub(super) const FOREIGN_RECORDS: &str = "the topic has changed without this job";

/// A failed step leaves it valid, and so does one that is dropped.
pub(super) struct TableView {
    pub(super) list: RowList,
    pub(super) columns: TopicColumns,
    /// The database that the topic is of, if that is another one. The view is then a *trial*, which sends nothing, and
    /// takes each changed row for a lost geometry.
    pub(super) other_database: Option<String>,
    pub(super) age: Stopwatch,
    /// `None` once the comparison has ended.
    pub(super) comparison: Option<Comparison>,
    /// `None` until the state is read, and after a batch that its filter has seen and the topic may lack.
    pub(super) publisher: Option<Box<RowPublisher>>,
    pub(super) records: RecordCount,
    /// Number of the rows that count for the limit, after the last round.
    pub(super) size: u64,
    /// Keys of the rows that have lost their geometry, by their ids. That counts as a deletion.
    pub(super) lost_geometries: HashMap<String, Box<str>>,
    /// Ids of those that are read again, and then sent. The filter reads them.
    pub(super) released_geometries: Arc<Mutex<HashSet<String>>>,
}

impl TableView {
    /// Returns the number of the features whose rows or geometries are gone.
    pub(super) fn gone_count(&self) -> usize {
        self.list.gone().len() + self.lost_geometries.len()
    }

    pub(super) fn is_gone(&self, id: &str) -> bool {
        self.list.gone().contains(id) || self.lost_geometries.contains_key(id)
    }
}

/// Publishes the batches of a table.
pub(super) struct RowPublisher {
    pub(super) engine: Publisher,
    /// The change filter of the engine. It knows the state, and takes each event that it passes for sent.
    pub(super) filter: Arc<StateFilter>,
}

/// A comparison of the whole table that has not ended.
#[derive(Default)]
pub(super) struct Comparison {
    /// Whether only the age of the last one has caused it, so that nothing is known to differ.
    pub(super) is_routine: bool,
    /// Whether the state was incomplete, so that all rows are sent.
    pub(super) lacks_state: bool,
    /// Whether the store has the list of features of a topic that was once plain.
    pub(super) has_feature_list: bool,
}

/// Tells whether a topic has only those further records that the follower has sent.
pub(super) struct RecordCount {
    topic_id: String,
    /// Number of records that the topic has ever had when the count began.
    first: u64,
    /// Number of the follower's records that the broker has acknowledged since.
    pub(super) sent: u64,
}

fn records_of(span: &LogSpan) -> u64 {
    span.ends().values().map(|end| end.unsigned_abs()).sum()
}

impl RecordCount {
    pub(super) fn new(span: &LogSpan) -> Self {
        Self {
            topic_id: span.id.clone(),
            first: records_of(span),
            sent: 0,
        }
    }

    pub(super) fn matches(&self, span: &LogSpan) -> bool {
        span.has_id(&self.topic_id) && records_of(span) == self.first + self.sent
    }
}
