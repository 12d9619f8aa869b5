//! Notices when the topic deletes records ahead of a running job that follows changes.

use std::{collections::BTreeMap, sync::Arc};

use geoclaim_common::stream::{Decide, Decision, PositionKeeper, Prefilter, RecordView};
use tokio::sync::watch;

/// Keeps the offsets of a group before a gap, so that the next run fills it from the state.
#[derive(Debug)]
pub(super) struct GapWatch {
    /// Offset before which the sink has all changes of each partition.
    reached: BTreeMap<i32, i64>,
    has_gap: watch::Sender<bool>,
}

impl GapWatch {
    pub(super) fn new(reached: BTreeMap<i32, i64>) -> Self {
        let has_gap = watch::Sender::new(false);
        Self { reached, has_gap }
    }

    pub(super) fn has_gap(&self) -> bool {
        *self.has_gap.borrow()
    }

    /// Completes at the first gap.
    pub(super) async fn gap(&self) {
        let _ = self.has_gap.subscribe().wait_for(|has_gap| *has_gap).await;
    }
}

impl PositionKeeper for GapWatch {
    /// A job cannot move the offsets of a group that has other members, so they can be behind.
    fn start(&self, partition: i32, committed: i64) -> i64 {
        committed.max(self.reached.get(&partition).copied().unwrap_or(0))
    }

    fn advance(&self, _partition: i32, next: i64) -> Option<i64> {
        (!self.has_gap()).then_some(next)
    }

    fn missed(&self) {
        self.has_gap.send_replace(true);
    }

    fn flush(&self) {}

    fn release(&self, _partition: i32) {}
}

/// The prefilter of an engine, with a watch as the keeper of its positions.
pub(super) struct WatchedPrefilter(pub(super) Arc<dyn Prefilter>, pub(super) Arc<GapWatch>);

impl Prefilter for WatchedPrefilter {
    fn decide(&self, record: &RecordView<'_>) -> Decision {
        self.0.decide(record)
    }

    fn burst(&self) -> Decide<'_> {
        self.0.burst()
    }

    fn pass_unreadable(&self) {
        self.0.pass_unreadable();
    }

    fn assigned(&self) {
        self.0.assigned();
    }

    fn keeper(&self) -> Option<&dyn PositionKeeper> {
        Some(&*self.1)
    }
}
