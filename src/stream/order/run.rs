//! What the polling thread, the engine and the takeovers of one run share.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use futures_util::future::try_join_all;
use geoclaim_common::{Fault, FaultKind, Timestamp, clock::Stopwatch, stream::LogPosition};
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::{
    Offsets,
    baseline::Baseline,
    checkpoint::{PartitionCheckpoint, StoredName},
    checkpoint_store::{CheckpointStore, GroupPast},
    deliveries::{AwaitedChange, Deliveries},
    group_topic::GroupTopic,
    outline::name_of,
    repeats::RepeatedRanges,
};
use crate::{
    CopyGap,
    stream::{copy::CopyContext, takeover_plan::TakeoverPlan},
};

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum TakeoverPhase {
    /// The group has assigned the partition. Its records wait.
    #[default]
    Waiting,
    /// The takeover acquires it, and resyncs the sink. Its records still wait.
    Running,
    /// Its records are judged, and its offset advances.
    Done,
}

/// Why all records and offsets wait for the next run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum OrderHalt {
    /// The topic has deleted records ahead of the source.
    Trimmed,
    /// Another member has acquired a checkpoint of this one.
    Fenced,
}

/// A partition that this member has.
#[derive(Clone, Debug, Default)]
pub(super) struct OwnedPartition {
    pub(super) phase: TakeoverPhase,
    /// What the takeover has yet to pass on from the state.
    pub(super) plan: TakeoverPlan,
    /// Offset of the group at the assignment. After a forward reset, the one before that.
    pub(super) committed: i64,
    /// Label of the assigned offset. `None` unless a Kafka group has the position of the sink.
    pub(super) label: Option<String>,
    /// Time since the checkpoint has got the offset of the group.
    pub(super) recorded: Option<Stopwatch>,
    /// Why the store has not taken the last checkpoint.
    pub(super) refusal: Option<Fault>,
    /// Offset of the first unfinished record.
    pub(super) done: i64,
    /// Offset after the last record that was polled.
    pub(super) polled: i64,
    /// No record is skipped until those before this offset are done, because they were polled without the histories.
    pub(super) skips_from: i64,
    /// Before this offset, the sink may have any feature whose last change is unknown.
    pub(super) unknown_before: i64,
    /// Offset from which on the sink has had no record.
    pub(super) delivered_to: i64,
    /// Whether the group begins the partition with this takeover.
    pub(super) is_new: bool,
    /// Has no owner before the takeover has read it.
    pub(super) checkpoint: PartitionCheckpoint,
}

#[derive(Debug, Default)]
pub(super) struct OrderState {
    /// `None` during a takeover. All records then wait.
    pub(super) baseline: Option<Baseline>,
    pub(super) partitions: BTreeMap<i32, OwnedPartition>,
    pub(super) deliveries: Deliveries,
    pub(super) repeats: RepeatedRanges,
    /// Parts of the index for which records wait.
    pub(super) wanted_parts: BTreeSet<usize>,
    /// Arguments of [`OrderedRun::read_ahead`] for the records that wait for a takeover.
    pub(super) upcoming: Vec<(String, Option<Timestamp>)>,
    pub(super) halt: Option<OrderHalt>,
    /// Whether the last release of a partition has run out of time.
    pub(super) is_stalled: bool,
    /// Why the sink may be wrong in each partition that this run has given up.
    pub(super) released: BTreeMap<i32, Option<CopyGap>>,
    /// Whether the engine of a resync has failed, which no retry repairs.
    pub(super) has_engine_failed: bool,
    pub(super) is_incomplete: bool,
    pub(super) topic: GroupTopic,
    /// Whether the last takeover has found mixed records ahead of the group.
    pub(super) has_mixed_records: bool,
    /// A record that waits until a takeover has counted the partitions, with its feature.
    pub(super) unexpected: Option<(String, LogPosition)>,
    /// Whether the run stops so that the next one resyncs.
    pub(super) must_restart: bool,
    /// Partitions whose stored checkpoints lack their last due commit.
    pub(super) unsaved_commits: BTreeSet<i32>,
    /// Time since the last rebalance, until the selections of the members are compared.
    pub(super) rebalanced: Option<Stopwatch>,
}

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
    pub(super) work: Notify,
    /// Signals that this work has failed for good, or that the run is fenced or must restart.
    pub(super) failed: Notify,
    /// Held while the sink applies a batch.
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
        Arc::new(Self {
            selection: StoredName::Known(name_of(context.selection.shape())),
            context,
            checkpoints,
            past,
            has_state,
            state: Mutex::default(),
            work: Notify::new(),
            failed: Notify::new(),
            applying: Default::default(),
            saving: Default::default(),
        })
    }

    /// Returns why the sink may differ from the state, in the partitions that this run has taken over.
    pub(crate) fn gap(&self) -> Option<CopyGap> {
        let state = self.state.lock();
        let owned = state.partitions.values().filter_map(OwnedPartition::gap);
        let incomplete = state.is_incomplete.then_some(CopyGap::IncompleteState);
        let released = state.released.values().flatten().copied();
        let other_topic = state.topic.follows_other.then_some(CopyGap::OtherTopic);
        let gap = other_topic.or(incomplete).or(owned.chain(released).next());
        gap.filter(|_| self.has_state)
    }

    /// Asks for the part of the index that a polled record needs, so that the requests of many
    /// records overlap. It needs none of a snapshot from before `fresh_since`.
    pub(super) fn read_ahead(
        &self,
        state: &mut OrderState,
        id: &str,
        fresh_since: Option<Timestamp>,
    ) {
        let Some(Baseline { histories, .. }) = &mut state.baseline else {
            state.upcoming.push((id.to_owned(), fresh_since));
            return;
        };
        if fresh_since <= Some(histories.snapshot.latest())
            && let Some(part) = histories.lacking_part(id)
            && state.wanted_parts.insert(part)
        {
            self.work.notify_one();
        }
    }

    /// Forgets the gaps of partitions that other members have now.
    pub(crate) fn forget_released(&self) {
        self.state.lock().released.clear();
    }

    /// Returns whether a takeover has yet to tell if the sink is right.
    pub(crate) fn is_busy(&self) -> bool {
        let state = self.state.lock();
        state.partitions.values().any(|it| !it.is_ready())
    }

    /// Returns whether a partition resyncs once the group has committed the mixed records.
    pub(super) fn awaits_resync(&self) -> bool {
        let state = self.state.lock();
        let mut owned = state.partitions.values();
        !owned.clone().any(OwnedPartition::holds_offset)
            && owned.any(|it| state.topic.awaits_resync(&it.checkpoint))
    }

    /// Returns whether [`Self::gap`] rests on the state of the topic.
    pub(crate) fn has_taken_over(&self) -> bool {
        self.state.lock().baseline.is_some()
    }

    /// Returns the offsets before which this member has finished its partitions.
    pub(crate) fn reached(&self) -> Offsets {
        let state = self.state.lock();
        let ready = state.partitions.iter().filter(|(_, it)| it.is_ready());
        let ready = ready.filter(|(_, it)| !state.topic.awaits_resync(&it.checkpoint));
        ready.map(|(id, it)| (*id, it.done)).collect()
    }

    /// Returns whether some member has brought a partition to the selection of this run.
    pub(crate) async fn has_selection(&self, partition: i32) -> Result<bool, Fault> {
        let checkpoint = self.checkpoints.read(partition).await?;
        let topic = &self.state.lock().topic;
        Ok(checkpoint.is_none_or(|it| {
            let is_resyncing = it.is_moving() || topic.awaits_resync(&it);
            it.selection.current == self.selection && !is_resyncing
        }))
    }

    /// Stores the checkpoints of those of some partitions that this member still has.
    ///
    /// If another member has acquired one, only the group can tell which of the two has the
    /// partition. So the run commits nothing more and stops, and the job joins the group again.
    pub(super) async fn save(&self, partitions: &[i32]) -> Result<(), Fault> {
        let _saving = self.saving.lock().await;
        let write = |id: i32| async move {
            let partition = self.state.lock().partitions.get(&id).cloned();
            if let Some(partition) = partition.filter(|it| it.checkpoint.has_owner()) {
                let permission = self.checkpoints.write(id, &partition.checkpoint).await?;
                if let Some(partition) = self.state.lock().partitions.get_mut(&id) {
                    partition.refusal = permission.err();
                }
            }
            Ok::<_, Fault>(())
        };
        let saved = try_join_all(partitions.iter().copied().map(write)).await;
        if let Err(fault) = &saved
            && fault.kind == FaultKind::Fenced
        {
            tracing::warn!("{}; joining the group again", fault.one_line());
            self.state.lock().halt = Some(OrderHalt::Fenced);
            self.failed.notify_one();
        }
        saved.map(drop)
    }

    pub(crate) fn must_restart(&self) -> bool {
        self.state.lock().must_restart
    }

    pub(crate) fn is_fenced(&self) -> bool {
        self.state.lock().halt == Some(OrderHalt::Fenced)
    }
}

impl OwnedPartition {
    /// Returns whether its takeover has ended, so that its records can be judged.
    pub(super) fn is_ready(&self) -> bool {
        self.phase == TakeoverPhase::Done
    }

    /// Clears what a resync has passed on. A failed feature stays listed until the sink has it.
    pub(super) fn end_resync(&mut self) {
        self.plan = TakeoverPlan::Continue;
        self.checkpoint.selection.earlier.clear();
        self.checkpoint.gaps.missed_from = None;
        self.checkpoint.gaps.failed_from = None;
    }

    /// Returns whether only the committed offset can tell the next owner what the sink lacks.
    pub(super) fn holds_offset(&self) -> bool {
        let has_gap = self.gap().is_some() || self.checkpoint.gaps.missed_from.is_some();
        has_gap && self.refusal.is_some()
    }

    pub(super) fn gap(&self) -> Option<CopyGap> {
        if self.checkpoint.gaps.has_missed_deletions {
            return Some(CopyGap::ForgottenDeletions);
        }
        if self.checkpoint.gaps.has_lost_log {
            return Some(CopyGap::LostRecords);
        }
        (!self.checkpoint.gaps.failed.is_empty()).then_some(CopyGap::FailedFeatures)
    }
}

impl OrderState {
    /// Returns whether records wait for the histories, or for a new look at the topic.
    pub(super) fn lacks_histories(&self) -> bool {
        let baseline = self.baseline.as_ref();
        self.unexpected.is_some()
            || baseline.is_none_or(|it| it.histories.forgotten.waiting.is_some())
    }

    /// Announces a change of a resync. Returns `false` if this member has lost the partition.
    pub(super) fn announce(&mut self, id: &str, change: AwaitedChange) -> bool {
        let is_owned = self.taking_over(change.partition).is_some();
        if is_owned {
            self.deliveries.announce(id, change);
        }
        is_owned
    }

    /// Returns a partition of the running takeover, unless the group has revoked it since.
    pub(super) fn taking_over(&mut self, id: i32) -> Option<&mut OwnedPartition> {
        let partition = self.partitions.get_mut(&id);
        partition.filter(|it| it.phase == TakeoverPhase::Running)
    }

    pub(super) fn ready(&mut self, id: i32) -> Option<&mut OwnedPartition> {
        self.partitions.get_mut(&id).filter(|it| it.is_ready())
    }
}
