//! Learns from the source which partitions this member has, and holds their offsets back during a takeover.
//!
//! On the polling thread, the source calls `start_labelled` for an assigned partition. For a revoked one,
//! it calls `end_calls`, and then `release` or `release_lost`; see `common/src/kafka/source/handover.rs`.

use std::{
    sync::{Arc, mpsc},
    time::Duration,
};

use geoclaim_common::{
    clock::Stopwatch,
    stream::{Decide, Decision, PositionKeeper, Prefilter, RecordView},
};
use tokio::{runtime::Handle, sync::watch};

use super::{
    partition::AssignedOffset,
    release::{CALL_INTERVAL, RELEASE_TIME},
    run::OrderedRun,
    state::Halt,
};

/// The prefilter of an engine, and the keeper of its positions. The bookmarks of a sink still have the last word.
struct AssignmentListener {
    prefilter: Arc<dyn Prefilter>,
    run: Arc<OrderedRun>,
    runtime: Handle,
    resumption: Option<Arc<Resumption>>,
}

/// Where a group continues, and whether the topic has deleted records ahead of it since.
#[derive(Debug)]
pub(crate) struct Resumption {
    next: super::Offsets,
    has_gap: watch::Sender<bool>,
}

impl Resumption {
    pub(crate) fn at(next: super::Offsets) -> Self {
        let has_gap = watch::Sender::new(false);
        Self { next, has_gap }
    }

    /// Returns the first offset of a partition that the run reads.
    pub(crate) fn next(&self, id: i32) -> i64 {
        super::offset_of(&self.next, id)
    }

    pub(crate) fn note_gap(&self) {
        self.has_gap.send_replace(true);
    }

    pub(crate) fn has_gap(&self) -> bool {
        *self.has_gap.borrow()
    }

    /// Completes at the first gap. The offsets of the group stay before it, so the next run fills it from the state.
    pub(crate) async fn gap(&self) {
        let _ = self.has_gap.subscribe().wait_for(|has_gap| *has_gap).await;
    }
}

impl OrderedRun {
    /// Returns a prefilter that also tells this run about the partitions.
    pub(crate) fn watching(
        self: &Arc<Self>,
        prefilter: Arc<dyn Prefilter>,
        resumption: Option<Arc<Resumption>>,
    ) -> Arc<dyn Prefilter> {
        Arc::new(AssignmentListener {
            prefilter,
            run: Arc::clone(self),
            runtime: Handle::current(),
            resumption,
        })
    }
}

impl PositionKeeper for AssignmentListener {
    fn start(&self, id: i32, committed: i64) -> i64 {
        self.start_labelled(id, committed, None)
    }

    /// Records the assignment of a partition, and returns the offset at which the source starts it.
    fn start_labelled(&self, id: i32, committed: i64, label: Option<&str>) -> i64 {
        let past = &self.run.past;
        let committed = past
            .uncommitted
            .as_ref()
            .map_or(committed, |offsets| offsets.get(id));
        let bookmarks = self.prefilter.keeper();
        let committed = bookmarks.map_or(committed, |bookmarks| bookmarks.start(id, committed));
        // The topic can have deleted the records at the offset of the group.
        let next = self
            .resumption
            .as_ref()
            .map_or(0, |resumption| resumption.next(id));
        let start = past.start_of(id, committed).max(next);

        // The label of a commit counts only if the Kafka group holds the position of the sink.
        let has_label = bookmarks.is_none() && past.uncommitted.is_none();
        let offset = AssignedOffset {
            committed,
            label: if has_label {
                label.map(str::to_owned)
            } else {
                None
            },
            start,
        };
        self.run.state.lock().assigned(id, offset);
        start
    }

    fn advance(&self, id: i32, next: i64) -> Option<i64> {
        if !self.run.state.lock().advanced(id, next) {
            return None;
        }
        if let Some(uncommitted) = &self.run.past.uncommitted {
            uncommitted.set([(id, next)]);
            return None;
        }
        self.prefilter
            .keeper()
            .map_or(Some(next), |bookmarks| bookmarks.advance(id, next))
    }

    fn label(&self, id: i32, next: i64) -> Option<String> {
        let state = self.run.state.lock();
        let own = state.committing(id)?.checkpoint().offset.as_ref()?;
        Some(own.label(&self.run.checkpoints.group, next))
    }

    fn due_commit(&self, id: i32) -> Option<i64> {
        let state = self.run.state.lock();
        if state.holds_records() {
            return None;
        }
        state.committing(id)?.due_commit()
    }

    fn committed(&self, id: i32, next: i64) {
        self.run.state.lock().committed(id, next);
    }

    fn missed(&self) {
        match (self.prefilter.keeper(), &self.resumption) {
            (Some(bookmarks), _) => bookmarks.missed(),
            (None, Some(resumption)) => resumption.note_gap(),
            // No other run follows.
            (None, None) => return,
        }
        self.run.state.lock().halted(Halt::Trimmed);
    }

    fn is_busy(&self) -> bool {
        let state = self.run.state.lock();
        state.is_busy() || state.awaits_resync() || state.standing().unchecked_rebalance().is_some()
    }

    fn flush(&self) {
        if let Some(bookmarks) = self.prefilter.keeper() {
            bookmarks.flush();
        }
    }

    fn makes_calls(&self) -> bool {
        true
    }

    fn end_calls(&self, partitions: &[i32], longest: Duration, drain_timeout: Duration) {
        for id in partitions {
            self.run.state.lock().revoked(*id);
        }

        let waiting = Stopwatch::start();
        while self.run.awaits_calls(drain_timeout) && waiting.elapsed() < longest {
            std::thread::sleep(CALL_INTERVAL);
        }
    }

    fn release(&self, id: i32) {
        self.release_lost(id, Duration::ZERO);
    }

    fn release_lost(&self, id: i32, since: Duration) {
        let run = Arc::clone(&self.run);
        let (done, wait) = mpsc::channel();
        self.runtime.spawn(async move {
            run.release(id, since).await;
            let _ = done.send(());
        });
        let _ = wait.recv_timeout(2 * RELEASE_TIME);
        if let Some(bookmarks) = self.prefilter.keeper() {
            bookmarks.release(id);
        }
    }

    fn delays_joining(&self) -> bool {
        self.run.has_late_calls()
    }

    fn joined(&self) {
        self.run.state.lock().joined();
    }
}

impl Prefilter for AssignmentListener {
    fn decide(&self, record: &RecordView<'_>) -> Decision {
        self.prefilter.decide(record)
    }

    fn burst(&self) -> Decide<'_> {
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
