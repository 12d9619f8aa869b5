//! Keeps the position of a consumer in its sink.
//!
//! A bookmark says that the sink has the effects of all records before an offset, for certain areas.
//! Three rules keep that true:
//!
//! 1. A bookmark moves only over finished records, and only from where this consumer left it. If
//!    the sink was restored meanwhile, the move fails, and the bookmarks are [lost](Bookmarks::lost).
//! 2. Before the first change of a partition, its bookmark gets the areas of this consumer. So no
//!    bookmark outlasts a change with other areas.
//! 3. The source commits only offsets that a bookmark has reached.
//!
//! A bookmark follows the changes by up to half a second. The ledger absorbs the repeated records.

use std::{
    collections::BTreeMap,
    ops::Range,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};

use geoclaim_common::{Fault, stream::LogPosition};
use parking_lot::Mutex;
use tokio::sync::watch;

use crate::sink::{Bookmark, BookmarkMove, Sink};

/// Bookmarks of one run of a consumer. [`ConsumerBuilder::bookmarks`](crate::ConsumerBuilder::bookmarks)
/// takes them.
#[derive(Debug)]
pub struct Bookmarks {
    sink: Arc<dyn Sink>,
    topic: String,
    areas: i64,
    /// First offset of each partition at the start of the run.
    log_starts: BTreeMap<i32, i64>,
    state: Mutex<BookmarkState>,
    /// Held during a request, so that each move starts where the last one ended.
    request_lock: tokio::sync::Mutex<()>,
    is_lost: watch::Sender<bool>,
    /// Whether the run neither follows nor moves the bookmarks.
    pub(crate) is_replay: bool,
    /// `None` if redriven records are applied. Otherwise, whether one has arrived.
    redriven: Option<AtomicBool>,
}

#[derive(Debug, Default)]
struct BookmarkState {
    /// Bookmarks of the sink when it was last read, also those of other members of the group.
    read: Vec<Bookmark>,
    assigned: BTreeMap<i32, AssignedPartition>,
    /// Number of assignments so far.
    assignments: u64,
}

#[derive(Clone, Copy, Debug)]
struct AssignedPartition {
    /// Number of the assignment.
    number: u64,
    /// Offset up to which the sink is known to have the records.
    stored: i64,
    /// Offset up to which all records are done.
    done: i64,
    /// Whether this assignment has stored the bookmark.
    is_claimed: bool,
}

impl Bookmarks {
    /// Reads the bookmarks of a sink. Returns `None` if the sink keeps none.
    ///
    /// `topic` identifies the topic, `areas` is a digest of all that selects and clips features, and
    /// `log_starts` has the first offset of each partition.
    ///
    /// # Errors
    /// Returns an error if the sink cannot be read.
    pub async fn open(
        sink: Arc<dyn Sink>,
        topic: String,
        areas: i64,
        log_starts: BTreeMap<i32, i64>,
    ) -> Result<Option<Self>, Fault> {
        let Some(read) = sink.bookmarks(&topic).await? else {
            return Ok(None);
        };
        Ok(Some(Self {
            sink,
            topic,
            areas,
            log_starts,
            state: Mutex::new(BookmarkState {
                read,
                ..BookmarkState::default()
            }),
            request_lock: tokio::sync::Mutex::default(),
            is_lost: watch::Sender::new(false),
            is_replay: false,
            redriven: None,
        }))
    }

    /// Makes the bookmarks fit a replay, which starts where its source says and moves none of them.
    #[must_use]
    pub fn of_replay(mut self) -> Self {
        self.is_replay = true;
        self
    }

    /// Makes the consumer skip redriven records, because a comparison with the state of the topic
    /// applies their features. Their positions cannot be compared with those of other partitions.
    #[must_use]
    pub fn without_redrives(mut self) -> Self {
        self.redriven = Some(AtomicBool::new(false));
        self
    }

    /// Returns whether a redriven record was skipped since the last call.
    pub fn take_redriven(&self) -> bool {
        self.redriven
            .as_ref()
            .is_some_and(|redriven| redriven.swap(false, Ordering::Relaxed))
    }

    /// Returns whether a redriven record from this position must be skipped.
    pub(crate) fn skips_redrive(&self, original: &LogPosition) -> bool {
        if let Some(redriven) = &self.redriven {
            redriven.store(true, Ordering::Relaxed);
            return true;
        }
        self.begin_after(original)
    }

    /// Returns whether the sink has a bookmark for other areas.
    pub fn have_other_areas(&self) -> bool {
        self.state
            .lock()
            .read
            .iter()
            .any(|mark| mark.areas != self.areas)
    }

    /// Returns the bookmarks of the sink, whatever their areas are.
    pub fn all(&self) -> Vec<Bookmark> {
        self.state.lock().read.clone()
    }

    /// Returns the offset up to which the sink has the records of a partition, for these areas.
    pub fn reached(&self, partition: i32) -> i64 {
        self.state
            .lock()
            .read
            .iter()
            .find(|mark| mark.partition == partition && mark.areas == self.areas)
            .map_or(0, |mark| mark.next)
    }

    /// Returns whether this consumer reads a partition.
    pub fn is_assigned(&self, partition: i32) -> bool {
        self.state.lock().assigned.contains_key(&partition)
    }

    /// Declares that the sink has these ranges of records, and no later ones.
    ///
    /// # Errors
    /// Returns an error if the sink cannot be written.
    pub async fn set(&self, ranges: Vec<(i32, Range<i64>)>) -> Result<(), Fault> {
        let moves = ranges
            .into_iter()
            .map(|(partition, range)| {
                let to = Bookmark::new(partition, range.start, range.end, self.areas);
                BookmarkMove::new(to, 0)
            })
            .collect();
        self.sink.move_bookmarks(&self.topic, moves).await?;
        self.refresh().await
    }

    /// Completes when the sink no longer has records that this consumer has applied, or the topic
    /// lacks records that it has not read. The consumer then commits no more offsets, and must be
    /// started again.
    pub async fn lost(&self) {
        let _ = self.is_lost.subscribe().wait_for(|is_lost| *is_lost).await;
    }

    /// Completes [`Bookmarks::lost`]. No bookmark moves any more.
    pub(crate) fn lose(&self) {
        self.is_lost.send_replace(true);
    }

    /// Returns whether [`Bookmarks::lost`] is complete.
    pub fn is_lost(&self) -> bool {
        *self.is_lost.borrow()
    }

    /// Returns whether the sink began to read the partition of a record after that record: the topic
    /// had deleted it, or the sink got its effect from a load.
    pub(crate) fn begin_after(&self, record: &LogPosition) -> bool {
        let state = self.state.lock();
        let mark = state
            .read
            .iter()
            .find(|mark| mark.partition == record.partition);
        let first = mark.map_or_else(|| self.log_start(record.partition), |mark| mark.first);
        record.offset < first
    }

    fn log_start(&self, partition: i32) -> i64 {
        self.log_starts.get(&partition).copied().unwrap_or(0)
    }

    /// Reads the bookmarks again, which other members of the group move, and a restore sets back.
    ///
    /// # Errors
    /// Returns an error if the sink cannot be read.
    pub async fn refresh(&self) -> Result<(), Fault> {
        let _request = self.request_lock.lock().await;
        let read = self.sink.bookmarks(&self.topic).await?.unwrap_or_default();
        self.state.lock().read = read;

        let partitions = self.state.lock().assigned.clone();
        let is_behind = partitions.into_iter().any(|(partition, assigned)| {
            assigned.is_claimed && self.reached(partition) < assigned.stored
        });
        if is_behind {
            self.lose();
        }
        Ok(())
    }

    /// Returns where the consumer continues in a partition: at its bookmark, or at the offset of its
    /// group if someone has set that back to records that the sink has read.
    pub fn next(&self, partition: i32, committed: i64) -> i64 {
        let position = LogPosition {
            partition,
            offset: committed,
            timestamp: None,
        };
        if committed < self.log_start(partition) || self.begin_after(&position) {
            self.reached(partition)
        } else {
            self.reached(partition).min(committed)
        }
    }

    /// Begins an assignment, and returns its first offset.
    pub(crate) fn start(&self, partition: i32, committed: i64) -> i64 {
        let start = self.next(partition, committed);
        let mut state = self.state.lock();
        state.assignments += 1;
        let assigned = AssignedPartition {
            number: state.assignments,
            stored: start,
            done: start,
            is_claimed: false,
        };
        state.assigned.insert(partition, assigned);
        start
    }

    /// Records that the records before `next` are done. Returns the offset that may be committed.
    pub(crate) fn advance(&self, partition: i32, next: i64) -> Option<i64> {
        let mut state = self.state.lock();
        let assigned = state.assigned.get_mut(&partition)?;
        assigned.done = next;
        // `next` is lower if the topic was truncated or recreated.
        let may_commit = assigned.is_claimed && (1..=next).contains(&assigned.stored);
        may_commit.then_some(assigned.stored)
    }

    /// Ends an assignment.
    pub(crate) fn release(&self, partition: i32) {
        self.state.lock().assigned.remove(&partition);
    }

    /// Returns whether each assigned partition has a bookmark with the areas of this consumer.
    pub(crate) fn are_claimed(&self) -> bool {
        self.state
            .lock()
            .assigned
            .values()
            .all(|assigned| assigned.is_claimed)
    }

    /// Stores the positions of the assigned partitions. `before` runs first, to store whatever else
    /// the records up to these positions have left.
    pub(crate) async fn store(
        &self,
        before: impl Future<Output = Result<(), Fault>>,
    ) -> Result<(), Fault> {
        let _request = self.request_lock.lock().await;
        let mut moved = self.state.lock().assigned.clone();
        // A new assignment stores its bookmark once, even if it has not moved.
        moved.retain(|_, assigned| !assigned.is_claimed || assigned.done != assigned.stored);
        before.await?;
        if moved.is_empty() || self.is_lost() {
            return Ok(());
        }

        let moves = moved
            .iter()
            .map(|(partition, assigned)| {
                let from = assigned.stored.min(assigned.done);
                // The sink keeps the lower `first`, and that of a load must stay.
                let first = self.log_start(*partition).max(from);
                BookmarkMove::new(
                    Bookmark::new(*partition, first, assigned.done, self.areas),
                    from,
                )
            })
            .collect();
        // The sink refuses if it is fenced, or if a move does not continue its stored bookmark.
        if !self.sink.move_bookmarks(&self.topic, moves).await? {
            self.lose();
            return Ok(());
        }

        // A partition can have been released, or assigned again, during the request.
        let mut state = self.state.lock();
        for (partition, sent) in moved {
            if let Some(assigned) = state.assigned.get_mut(&partition)
                && assigned.number == sent.number
            {
                assigned.stored = sent.done;
                assigned.is_claimed = true;
            }
        }
        Ok(())
    }
}
