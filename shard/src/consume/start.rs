//! Where a run of the engine starts: the positions of the group and of the sink in the log.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Range,
    sync::Arc,
};

use geoclaim_common::{
    Fault,
    stream::{GroupPosition, ReplayFrom},
};
use geoclaim_consumer::{
    Bookmarks,
    sink::{CopyPhase, CopyStatus},
};

use super::{
    kind::JobKind,
    parts::JobParts,
    plan::{Reading, StateKind},
};
use crate::{
    Shortfall,
    copy::{CopyStamp, RegionalCopy},
    order::Resumption,
    state::{CurrentState, GroupPositions, committed_offset, committed_offsets, starts_of},
};

/// State of the topic, the group and the sink at the start of a run.
pub(super) struct RunStart {
    pub(super) state: CurrentState,
    pub(super) state_kind: StateKind,
    /// `None` if the sink is no replica.
    pub(super) status: Option<CopyStatus>,
    /// `None` if the sink keeps no bookmarks.
    pub(super) bookmarks: Option<Arc<Bookmarks>>,
    /// Why the sink is behind its group, if it is.
    pub(super) cause: Option<Shortfall>,
    /// Notices deleted records for a sink that has no bookmarks.
    pub(super) gaps: Option<Arc<Resumption>>,
    /// Where the run starts in each partition.
    pub(super) positions: GroupPositions,
    /// Where the group was at that time.
    pub(super) group_positions: GroupPositions,
    /// Where a start from the state begins the partitions without an offset.
    pub(super) state_offsets: BTreeMap<i32, i64>,
}

impl RunStart {
    /// Reads group and sink.
    pub(super) async fn read(parts: &JobParts, state: CurrentState) -> Result<Self, Fault> {
        let job = &parts.job;
        let mut start = Self {
            state_kind: parts.kind_of(&state).await,
            state,
            status: None,
            bookmarks: None,
            cause: None,
            gaps: None,
            positions: GroupPositions::new(),
            group_positions: GroupPositions::new(),
            state_offsets: BTreeMap::new(),
        };
        match &parts.kind {
            JobKind::Copy(copy) => {
                let status = start.status_of(copy, parts).await?;
                copy.bind(&status, start.state_kind == StateKind::Complete)?;
                // Another process loads the copy. The job waits for that, and then reads all this
                // again.
                if start.status.insert(status).phase == CopyPhase::Loading {
                    return Ok(start);
                }
            }
            JobKind::Batches { tracker, .. } => {
                let mut tracker = tracker.lock().await;
                tracker.prepare_batches(&parts.context, &start.state);
                if job.uncommitted.is_none() {
                    tracker.begin_changes(&parts.context, &start.state).await?;
                }
            }
            kind => {
                if let Some(tracker) = kind.tracker()
                    && start.state_kind.is_kept()
                {
                    let mut tracker = tracker.lock().await;
                    tracker.begin_sink(&parts.context, &start.state).await?;
                }
            }
        }

        start.positions = parts.status.positions().await?;
        if job.assignment.is_some()
            && job.replay.is_none()
            && start
                .positions
                .values()
                .all(|position| position.next == position.missed)
            && let Some(bookmarks) = parts.context.bookmarks(&start.state).await?
            && !bookmarks.all().is_empty()
        {
            // The group of a table is new to a copy that a job for its topic has filled. It would count as
            // one that was set back, and read all records again.
            let ends = start.state.span.ends().into_iter();
            let reached = ends.map(|(id, end)| (id, bookmarks.reached(id).min(end)));
            parts.commit(reached.collect()).await;
            start.positions = parts.status.positions().await?;
        }
        start.group_positions.clone_from(&start.positions);
        if let Some((mut bookmarks, cause)) =
            open_bookmarks(parts, &start.state, &start.positions).await?
        {
            if parts.kind.is_copy() && start.state_kind == StateKind::Complete {
                bookmarks = bookmarks.without_redrives();
            }
            if job.replay.is_none() {
                for (partition, position) in &mut start.positions {
                    let next = bookmarks.next(*partition, committed_offset(position));
                    *position = GroupPosition::of(next, &(position.start..position.end));
                }
            }
            start.bookmarks = Some(Arc::new(bookmarks));
            start.cause = Some(cause);
        }

        if let JobKind::Lines { lines, .. } = &parts.kind
            && let Some(offsets) = start.earlier_offsets(parts).await
        {
            let features = super::replayed::held_at(&parts.context, &start.state, &offsets).await?;
            lines.assume_held(features);
        }
        if let Some(checkpoints) = parts.kind.checkpoints()
            && job.starts_from_state
            && start.state_kind == StateKind::Complete
        {
            let past = parts.group_past().await;
            start.state_offsets = checkpoints
                .first_offsets(&start.state, &start.group_positions, &past)
                .await?;
        }
        if start.bookmarks.is_none() && job.replay.is_none() {
            start.gaps = Some(Arc::new(Resumption::at(start.next())));
        }
        Ok(start)
    }

    /// Returns the status of a copy. Sets it to `doubtful` if the log has other records than the
    /// copy has read.
    async fn status_of(
        &mut self,
        copy: &RegionalCopy,
        parts: &JobParts,
    ) -> Result<CopyStatus, Fault> {
        let state = &self.state;
        let context = &parts.context;
        // An empty sink that reads all records needs no comparison.
        let first = CopyStamp {
            basis: if state.is_log_enough() && !state.span.is_trimmed() {
                state.basis()
            } else {
                // No state has this basis, so the copy does not pass as compared.
                "new".to_owned()
            },
            origin: copy.origin.clone(),
            compared: context.compared_with(state).await?,
            has_state: self.state_kind.is_kept(),
            ..CopyStamp::default()
        };

        let mut status = copy.status(&first.to_string()).await?;
        let stamp = CopyStamp::of(&status.basis);
        if stamp.origin != copy.origin || (first.has_state && !stamp.has_state) {
            copy.restamp(|stamp| stamp.has_state |= first.has_state)
                .await?;
            // The argument is only the basis of a first status, and one exists by now.
            status = copy.status("").await?;
        }

        // Without its snapshots, a topic looks plain to all but the copies that have seen them.
        parts.loads.lock().had_state |= stamp.has_state;
        self.state_kind = parts.kind_of(state).await;
        if parts.job.accepts_expired && self.state_kind == StateKind::Plain {
            copy.accept_gap().await?;
            status = copy.status("").await?;
        }
        if let Some(record) = stamp.last_record
            && self.state_kind != StateKind::Plain
            && !context.has_record(state, record).await?
        {
            copy.lower(CopyPhase::Doubtful).await?;
            status = copy.status("").await?;
        }
        Ok(status)
    }

    /// Returns whether the group has offsets of its own.
    pub(super) fn has_offsets(&self) -> bool {
        self.group_positions
            .values()
            .any(|position| position.next > position.missed)
    }

    /// Returns the offsets that earlier runs have reached, also if Kafka has deleted them. Returns `None` for a
    /// new group, and for a sink without a checkpoint of its group.
    pub(super) async fn earlier_offsets(&self, parts: &JobParts) -> Option<BTreeMap<i32, i64>> {
        let tracker = parts.kind.sink_tracker()?;
        if !self.state_kind.is_kept() {
            None
        } else if self.has_offsets() {
            Some(committed_offsets(&self.group_positions))
        } else {
            tracker.lock().await.saved_offsets().cloned()
        }
    }

    /// Returns the offset at which the run starts in each partition.
    pub(super) fn next(&self) -> BTreeMap<i32, i64> {
        starts_of(&self.positions)
    }

    /// Returns whether the copy records its runs and its failures, for a comparison with the state.
    pub(super) fn is_stamped(&self, parts: &JobParts) -> bool {
        self.state_kind.is_kept() || parts.loads.lock().had_state
    }

    /// Returns whether the topic has deleted records ahead of this run.
    pub(super) fn has_gap(&self) -> bool {
        self.gaps.as_ref().is_some_and(|gaps| gaps.has_gap())
    }

    /// Returns whether the sink is a topic that is resynced after another selection or another state.
    pub(super) fn watches_output(&self, parts: &JobParts) -> bool {
        match parts.kind {
            #[cfg(feature = "kafka")]
            JobKind::Output { .. } => self.state_kind.is_kept() && parts.job.replay.is_none(),
            _ => false,
        }
    }

    /// Returns the offsets that the run needs, and that the topic has deleted.
    pub(super) fn missed(&self, parts: &JobParts) -> BTreeMap<i32, Range<i64>> {
        self.positions
            .iter()
            .map(|(id, position)| match parts.job.replay {
                None => (*id, position.start - position.missed..position.start),
                Some(ReplayFrom::Start) => (*id, 0..position.start),
                Some(_) => (*id, 0..0),
            })
            .filter(|(_, range)| !range.is_empty())
            .collect()
    }

    /// Ends a run that has reached the end of the topic. Records what a replay has filled.
    pub(super) async fn end(&self, parts: &JobParts) -> Result<(), Fault> {
        // After a trim, only a load gives a position.
        let has_all = !self.state_kind.is_kept()
            || self.positions.values().all(|position| position.start == 0);
        if let Some(bookmarks) = &self.bookmarks
            && matches!(parts.reading(), Reading::WholeReplay { .. })
            && has_all
        {
            bookmarks.refresh().await?;
            // Otherwise, a consumer with other areas has changed the sink during the replay.
            if !bookmarks.have_other_areas() {
                let is_older = self.cause == Some(Shortfall::NoBookmarks);
                let mut ranges = Vec::new();
                for (id, position) in &self.positions {
                    if bookmarks.reached(*id) < position.end {
                        let start = if is_older { 0 } else { position.start };
                        ranges.push((*id, start..position.end));
                    }
                }
                bookmarks.set(ranges).await?;
            }
        }
        Ok(())
    }
}

/// Reads the bookmarks of the sink. Also returns why the sink is behind its group, if it is.
async fn open_bookmarks(
    parts: &JobParts,
    state: &CurrentState,
    group: &GroupPositions,
) -> Result<Option<(Bookmarks, Shortfall)>, Fault> {
    let job = &parts.job;
    let sink = &parts.context.sink;
    let Some(mut bookmarks) = parts.context.bookmarks(state).await? else {
        return Ok(None);
    };

    // Earlier releases stored only the areas for which the sink has all that its group has read.
    let bookkeeping = parts.context.bookkeeping();
    let filled_areas = match bookkeeping {
        Some(bookkeeping) => bookkeeping.areas().await?.map(BTreeSet::from_iter),
        None => None,
    };
    let is_filled = filled_areas.as_ref() == Some(&parts.context.selection.area_digests());
    let cause = if bookmarks.have_other_areas() {
        Shortfall::NewAreas
    } else if !bookmarks.all().is_empty() {
        Shortfall::OlderSink
    } else if filled_areas.is_some() || !sink.features(0).await?.is_empty() {
        Shortfall::NoBookmarks
    } else {
        Shortfall::NewSink
    };

    let is_replay = job.replay.is_some();
    let ranges: Vec<_> = match cause {
        // The replay changes the sink with its own areas.
        Shortfall::NewAreas if is_replay => bookmarks
            .all()
            .into_iter()
            .map(|mark| (mark.partition, mark.first..0))
            .collect(),
        Shortfall::NewSink | Shortfall::NoBookmarks
            if (is_filled || job.trusts_group) && !is_replay =>
        {
            group
                .iter()
                .map(|(id, position)| (*id, 0..committed_offset(position)))
                .collect()
        }
        Shortfall::NoBookmarks if is_filled => Vec::new(),
        // The sink may have read records that the topic has deleted, and may wait for their redrive.
        Shortfall::NoBookmarks => group.keys().map(|id| (*id, 0..0)).collect(),
        _ => Vec::new(),
    };
    if !ranges.is_empty() {
        bookmarks.set(ranges).await?;
    }

    // The bookmarks replace the stored areas. If those stayed, the sink would also look filled for another
    // topic, or after changes of other areas.
    if let Some(bookkeeping) = bookkeeping
        && filled_areas.is_some_and(|filled_areas| !filled_areas.is_empty())
        && !bookmarks.all().is_empty()
    {
        bookkeeping.store_areas(Vec::new()).await?;
    }
    if is_replay {
        bookmarks = bookmarks.of_replay();
    }
    Ok(Some((bookmarks, cause)))
}
