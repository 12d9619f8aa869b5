//! The partitions that this member has. The polling thread reports them.

use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
};

use geoclaim_common::{
    kafka::TransactionalWriter,
    stream::{Assignment, Decision, PartitionProgress, PositionKeeper, Prefilter, RecordView},
};
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::{checkpoint::RouteCheckpoint, features::FeatureRoutes};

#[derive(Clone, Debug, Default)]
pub(super) struct RoutedPartition {
    pub(super) assignment: Arc<Assignment>,
    /// Offset of the first record that is neither routed nor covered by a resync.
    pub(super) next: i64,
    /// Whether a takeover has ended.
    pub(super) is_ready: bool,
    /// The table that has its features. Those of one takeover share it. Its records wait without one.
    pub(super) routes: Option<Arc<Mutex<FeatureRoutes>>>,
    /// Whether its records from `next` on cannot be routed one by one.
    pub(super) has_gap: bool,
    /// Whether the running takeover resyncs all topics, and goes on from the end of the log.
    pub(super) skips_log: bool,
    /// What the running takeover has last read from the store, or written.
    pub(super) checkpoint: Option<RouteCheckpoint>,
    /// Changes whenever it needs another takeover.
    round: u64,
}

/// The partitions of a member by their numbers.
pub(super) type RoutedPartitions = BTreeMap<i32, RoutedPartition>;

impl RoutedPartition {
    /// Returns what a transaction commits for it.
    pub(super) fn progress(&self, id: i32) -> PartitionProgress {
        PartitionProgress {
            partition: id,
            next: self.next,
            assignment: Arc::clone(&self.assignment),
        }
    }
}

#[derive(Debug)]
pub(super) struct RouterAssignment {
    /// Its transactional id follows the partitions.
    writer: Arc<TransactionalWriter>,
    partitions: Mutex<RoutedPartitions>,
    rounds: AtomicU64,
    /// Signals that a partition needs a takeover.
    pub(super) changed: Notify,
    /// Signals that a takeover has begun, or has given partitions their routes, or that a
    /// transaction has left records over.
    pub(super) advanced: Notify,
    /// Signals that a partition was taken away, as when another member has started.
    pub(super) released: Notify,
}

impl RouterAssignment {
    pub(super) fn new(writer: Arc<TransactionalWriter>) -> Self {
        Self {
            writer,
            partitions: Mutex::default(),
            rounds: AtomicU64::new(0),
            changed: Notify::new(),
            advanced: Notify::new(),
            released: Notify::new(),
        }
    }

    pub(super) fn all(&self) -> RoutedPartitions {
        self.partitions.lock().clone()
    }

    /// Returns whether this member has partitions, and routes all of them.
    pub(super) fn is_routing(&self) -> bool {
        let has_partitions = !self.partitions.lock().is_empty();
        has_partitions && !self.is_busy()
    }

    /// Ends the takeover of some partitions, unless they need another one by now.
    pub(super) fn make_ready(&self, taken: &RoutedPartitions, routes: FeatureRoutes) {
        let routes = Arc::new(Mutex::new(routes));
        for (id, partition) in self.partitions.lock().iter_mut() {
            if let Some(taken) = taken.get(id).filter(|taken| taken.round == partition.round) {
                partition.next = taken.next;
                partition.is_ready = true;
                partition.has_gap = false;
                partition.routes = Some(Arc::clone(&routes));
            }
        }
        self.advanced.notify_one();
    }

    /// Lets all records wait until a takeover has read one table for all partitions.
    pub(super) fn drop_routes(&self) {
        for partition in self.partitions.lock().values_mut() {
            partition.routes = None;
            partition.round = self.next_round();
        }
        self.changed.notify_one();
    }

    /// Records the offsets of a transaction.
    pub(super) fn advance_to(&self, progress: &[PartitionProgress]) {
        let mut partitions = self.partitions.lock();
        for committed in progress
            .iter()
            .filter(|committed| !committed.assignment.is_revoked())
        {
            if let Some(partition) = partitions.get_mut(&committed.partition) {
                partition.next = committed.next;
            }
        }
    }

    /// Lets the next takeover pass over the unread records of some partitions.
    pub(super) fn mark_gap(&self, has_gap: impl Fn(i32) -> bool) {
        for (id, partition) in self.partitions.lock().iter_mut() {
            if has_gap(*id) {
                partition.has_gap = true;
                partition.is_ready = false;
                partition.routes = None;
                partition.round = self.next_round();
            }
        }
        self.changed.notify_one();
    }

    fn tell_writer(&self) {
        let owned = self.partitions.lock().keys().copied().collect();
        self.writer.set_partitions(&owned);
    }

    fn next_round(&self) -> u64 {
        self.rounds.fetch_add(1, Ordering::Relaxed)
    }
}

impl PositionKeeper for RouterAssignment {
    fn fence_owners(&self, gained: &[i32]) {
        self.writer.fence_owners(gained);
    }

    fn start(&self, id: i32, committed: i64) -> i64 {
        let partition = RoutedPartition {
            next: committed,
            round: self.next_round(),
            ..RoutedPartition::default()
        };
        self.partitions.lock().insert(id, partition);
        self.tell_writer();
        self.changed.notify_one();
        committed
    }

    fn advance(&self, _: i32, next: i64) -> Option<i64> {
        Some(next)
    }

    fn missed(&self) {
        self.mark_gap(|_| true);
    }

    fn is_busy(&self) -> bool {
        self.partitions
            .lock()
            .values()
            .any(|partition| partition.routes.is_none())
    }

    fn flush(&self) {}

    fn release(&self, id: i32) {
        if let Some(partition) = self.partitions.lock().remove(&id) {
            partition.assignment.revoke();
            self.released.notify_one();
        }
        self.tell_writer();
    }
}

impl Prefilter for RouterAssignment {
    fn decide(&self, _: &RecordView<'_>) -> Decision {
        Decision::Process
    }

    fn keeper(&self) -> Option<&dyn PositionKeeper> {
        Some(self)
    }
}
