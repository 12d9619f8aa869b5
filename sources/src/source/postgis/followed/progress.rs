//! What a batch has read so far. The reader of the rows reports to it.

use std::{sync::Arc, time::Duration};

use geoclaim_common::{Fault, clock::Stopwatch, values::Cell};
use parking_lot::Mutex;

use super::{FollowSetback, described::DescribedTable};

/// Time from the first row after which a batch takes no further one. The users' DDL waits for its lock.
const READING_TIME: Duration = Duration::from_secs(2);

/// How the reading of a batch has ended.
#[derive(Clone)]
pub(super) enum BatchEnd {
    /// With its last key. `is_quick` says that twice as many rows would have had time.
    Whole {
        is_quick: bool,
    },
    /// Its time was up.
    Cut,
    Failed(FollowSetback),
}

/// What a batch has read so far.
pub(in super::super) struct BatchProgress {
    pub(super) described: Arc<DescribedTable>,
    pub(super) keys: Vec<Box<str>>,
    pub(super) ids: Vec<String>,
    pub(super) reading: Mutex<BatchReading>,
}

#[derive(Default)]
pub(super) struct BatchReading {
    /// Indices of the keys whose rows have come, in ascending order.
    pub(super) indices: Vec<usize>,
    pub(super) since_first_row: Option<Stopwatch>,
    pub(super) end: Option<BatchEnd>,
    /// Whether the publisher has taken all of these rows.
    pub(super) is_delivered: bool,
}

impl BatchProgress {
    /// Notes a row, and returns whether it is wanted. An equal key in another spelling has another id, and the
    /// next listing finds that.
    pub(in super::super) fn add(&self, cells: &[Cell<'_>]) -> bool {
        let id = self.described.key.id_of_row(cells);
        let mut reading = self.reading.lock();
        reading.since_first_row.get_or_insert_with(Stopwatch::start);
        let next = reading.indices.last().map_or(0, |last| last + 1);
        let index = (next..self.ids.len()).find(|index| self.ids[*index] == id);
        reading.indices.extend(index);
        index.is_some()
    }

    /// Fails if the batch must take no further row.
    pub(in super::super) fn check_time(&self) -> Result<(), Fault> {
        let mut reading = self.reading.lock();
        if reading.elapsed() > READING_TIME && reading.indices.len() < self.keys.len() {
            reading.end = Some(BatchEnd::Cut);
            return Err(Fault::unavailable("the time of the batch is up"));
        }
        Ok(())
    }

    /// Takes the result of the statement.
    pub(in super::super) fn finish(&self, written: Result<(), Fault>) {
        let mut reading = self.reading.lock();
        let is_quick = reading.elapsed() < READING_TIME / 2;
        reading.end.get_or_insert(match written {
            Ok(()) => BatchEnd::Whole { is_quick },
            Err(fault) => BatchEnd::Failed(fault.into()),
        });
    }
}

impl BatchReading {
    fn elapsed(&self) -> Duration {
        self.since_first_row
            .map_or(Duration::ZERO, |since| since.elapsed())
    }
}
