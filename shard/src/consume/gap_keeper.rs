//! Holds an unordered run at the records that the topic has deleted ahead of it.

use std::sync::Arc;

use geoclaim_common::stream::{Decide, Decision, PositionKeeper, Prefilter, RecordView};

use crate::order::Resumption;

/// The prefilter of an engine whose sink has no bookmarks. After a gap, it passes on no record and no
/// offset, so the next run finds the group before the gap.
pub(super) struct GapKeeper {
    pub(super) prefilter: Arc<dyn Prefilter>,
    pub(super) resumption: Arc<Resumption>,
}

impl PositionKeeper for GapKeeper {
    fn start(&self, id: i32, committed: i64) -> i64 {
        committed.max(self.resumption.next(id))
    }

    fn advance(&self, _id: i32, next: i64) -> Option<i64> {
        (!self.resumption.has_gap()).then_some(next)
    }

    fn missed(&self) {
        self.resumption.note_gap();
    }

    fn is_busy(&self) -> bool {
        self.resumption.has_gap()
    }

    fn flush(&self) {}

    fn release(&self, _id: i32) {}
}

impl Prefilter for GapKeeper {
    fn decide(&self, record: &RecordView<'_>) -> Decision {
        self.burst()(record)
    }

    fn burst(&self) -> Decide<'_> {
        // A Kafka sink would commit the offset of a later record with its transaction.
        if self.resumption.has_gap() {
            return Box::new(|_| Decision::Skip);
        }
        self.prefilter.burst()
    }

    fn pass_unreadable(&self) {
        self.prefilter.pass_unreadable();
    }

    fn assigned(&self) {
        self.prefilter.assigned();
    }

    fn keeper(&self) -> Option<&dyn PositionKeeper> {
        Some(self)
    }
}
