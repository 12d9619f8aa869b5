//! What the polling thread, the engine and the takeovers of one run share.

use std::sync::{
    Arc,
    atomic::{AtomicBool, Ordering},
};

use futures_util::future::try_join_all;
use geoclaim_common::{Fault, FaultKind};
use geoclaim_consumer::sink::HandlerCalls;
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::{
    Offsets,
    checkpoint::StoredName,
    checkpoint_store::{CheckpointStore, GroupPast},
    outline::name_of,
    partition::OwnedPartition,
    state::{Halt, OrderState},
};
use crate::{CopyGap, copy::CopyContext};

/// The ordering rule for one run of an engine, which has one selection.
#[derive(Debug)]
pub(crate) struct OrderedRun {
    pub(super) context: CopyContext,
    pub(super) checkpoints: Arc<CheckpointStore>,
    pub(super) past: GroupPast,
    /// Name of the selection.
    pub(super) selection: StoredName,
    /// Whether the topic keeps a state. Otherwise the run knows only the records that are left.
    pub(super) has_state: bool,
    pub(super) state: Mutex<OrderState>,
    /// Signals a new partition, or a record that waits for more of the state.
    pub(super) work: Arc<Notify>,
    /// Whether this work is under way, or is being retried.
    pub(crate) is_working: AtomicBool,
    /// Signals that this work has failed for good, or that the run is fenced or must restart.
    pub(super) failed: Notify,
    /// Signals the end of a takeover, which can have left failed features to the retry.
    pub(super) taken_over: Notify,
    /// Held while a sink that is no handler applies a batch.
    pub(super) applying: tokio::sync::Mutex<()>,
    /// Held while checkpoints are written, so that the latest one stays.
    pub(super) saving: tokio::sync::Mutex<()>,
}

impl OrderedRun {
    pub(crate) fn new(
        context: CopyContext,
        checkpoints: Arc<CheckpointStore>,
        past: GroupPast,
        has_state: bool,
    ) -> Arc<Self> {
        let work = Arc::default();
        let state = OrderState::new(Arc::clone(&work), Arc::clone(&checkpoints.has_warned));
        Arc::new(Self {
            selection: StoredName::Known(name_of(context.selection.shape())),
            context,
            checkpoints,
            past,
            has_state,
            state: Mutex::new(state),
            work,
            is_working: AtomicBool::new(false),
            failed: Notify::new(),
            taken_over: Notify::new(),
            applying: Default::default(),
            saving: Default::default(),
        })
    }

    /// Returns why the sink may differ from the state, in the partitions that this run has taken over.
    pub(crate) fn gap(&self) -> Option<CopyGap> {
        let state = self.state.lock();
        if state.is_late() || self.checkpoints.has_unlisted_calls.load(Ordering::Relaxed) {
            Some(CopyGap::LateCalls)
        } else {
            let shared_group = state.has_other_selection().then_some(CopyGap::SharedGroup);
            if self.has_state {
                state.gap().or(shared_group)
            } else {
                shared_group
            }
        }
    }

    /// Returns the calls of the sink, if that is a handler.
    pub(crate) fn calls(&self) -> Option<&HandlerCalls> {
        self.context.calls.as_deref()
    }

    /// Forgets the gaps of partitions that other members have now.
    pub(crate) fn forget_released(&self) {
        self.state.lock().handed_over();
    }

    /// Returns whether a takeover has yet to tell if the sink is right.
    pub(crate) fn is_busy(&self) -> bool {
        self.state.lock().is_busy()
    }

    /// Returns whether a takeover has left failed features that have not had their attempt.
    pub(crate) fn awaits_retry(&self) -> bool {
        self.state.lock().awaits_retry()
    }

    /// Returns the number of the job's dead letters for which the list of failed features answers.
    pub(crate) fn listed_letters(&self) -> u64 {
        self.checkpoints.listed_letters.load(Ordering::Relaxed)
    }

    /// Returns whether [`Self::gap`] is known: it rests on the state of the topic, or on a late call.
    /// A member without partitions leaves the verdict to the others.
    pub(crate) fn knows_gap(&self) -> bool {
        let state = self.state.lock();
        state.lookups().baseline().is_some() || state.is_late() || state.standing().is_spare()
    }

    /// Returns whether this run has been through a rebalance.
    pub(crate) fn has_joined(&self) -> bool {
        self.state.lock().standing().has_joined()
    }

    /// Returns whether this member stays out of its group until the store has answered for its late calls.
    pub(crate) fn has_late_calls(&self) -> bool {
        self.state.lock().has_late_calls()
    }

    /// Returns the offsets before which this member has finished its partitions.
    pub(crate) fn reached(&self) -> Offsets {
        self.state.lock().reached()
    }

    /// Returns why the run must end, if it must.
    pub(crate) fn halt(&self) -> Option<Halt> {
        self.state.lock().halt()
    }

    /// Stops the engine, so that the job begins another run.
    pub(super) fn end_with(&self, cause: Halt) {
        self.state.lock().halted(cause);
        self.failed.notify_one();
    }

    /// Returns whether some member has brought a partition to the selection of this run.
    pub(crate) async fn has_selection(&self, partition: i32) -> Result<bool, Fault> {
        let Some(checkpoint) = self.checkpoints.read(partition).await? else {
            return Ok(true);
        };
        let awaits_resync = self.state.lock().topic().awaits_resync(&checkpoint);
        let is_resyncing = checkpoint.is_moving() || awaits_resync;
        Ok(checkpoint.selection.current == self.selection && !is_resyncing)
    }

    /// Stores the checkpoints of those of some partitions that this member still has.
    ///
    /// If another member has acquired one, only the group can tell which of the two has the
    /// partition. So the run commits nothing more and stops, and the job joins the group again.
    pub(super) async fn save(&self, partitions: &[i32]) -> Result<(), Fault> {
        let _saving = self.saving.lock().await;
        let outcome = try_join_all(partitions.iter().map(|id| self.write_checkpoint(*id))).await;
        if let Err(fault) = &outcome
            && fault.kind == FaultKind::Fenced
        {
            tracing::warn!("{}; joining the group again", fault.one_line());
            self.end_with(Halt::Fenced);
        }
        outcome.map(drop)
    }

    async fn write_checkpoint(&self, id: i32) -> Result<(), Fault> {
        let checkpoint = self
            .state
            .lock()
            .owned(id)
            .map(OwnedPartition::checkpoint)
            .cloned();
        let Some(checkpoint) = checkpoint else {
            return Ok(());
        };

        let outcome = self.checkpoints.write(id, &checkpoint).await;
        let mut state = self.state.lock();
        // After a release, the answer says nothing about the partitions that this member still has.
        if state.owned(id).is_some() {
            state.saved(id, &checkpoint, outcome?.err());
        }
        Ok(())
    }
}
