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
    parts::JobParts,
    plan::{Reading, StateKind},
};
use crate::{
    Shortfall,
    copy::{CopyStamp, RegionalCopy},
    order::Resumption,
    sink::SinkUrl,
    state::CurrentState,
};

type Positions = BTreeMap<i32, GroupPosition>;

/// State of the topic, the group and the sink at the start of a run.
pub(super) struct RunStart {
    pub(super) state: CurrentState,
    pub(super) kind: StateKind,
    /// `None` if the sink is no replica.
    pub(super) status: Option<CopyStatus>,
    /// `None` if the sink keeps no bookmarks.
    pub(super) bookmarks: Option<Arc<Bookmarks>>,
    /// Why the sink is behind its group, if it is.
    pub(super) cause: Option<Shortfall>,
    /// Takes the place of bookmarks in noticing deleted records.
    pub(super) gaps: Option<Arc<Resumption>>,
    /// Where the run starts in each partition.
    pub(super) positions: Positions,
    /// Where the group was at that time.
    pub(super) of_group: Positions,
    /// Where a start from the state begins the partitions without an offset.
    pub(super) first: BTreeMap<i32, i64>,
}

impl RunStart {
    /// Reads group and sink.
    pub(super) async fn read(parts: &JobParts, state: CurrentState) -> Result<Self, Fault> {
        let job = &parts.job;
        if let Some(changes) = &job.changes {
            let mut tracker = changes.lock().await;
            tracker.prepare_batches(&parts.context, &state);
            if job.uncommitted.is_none() {
                tracker.begin_changes(&parts.context, &state).await?;
            }
        }
        let mut start = Self {
            kind: parts.kind_of(&state).await,
            state,
            status: None,
            bookmarks: None,
            cause: None,
            gaps: None,
            positions: Positions::new(),
            of_group: Positions::new(),
            first: BTreeMap::new(),
        };
        if let Some(tracker) = parts.tracker.as_ref().filter(|_| start.kind.is_kept()) {
            let mut tracker = tracker.lock().await;
            tracker.begin_sink(&parts.context, &start.state).await?;
        }
        if let Some(copy) = &parts.copy {
            let status = start.status_of(copy, parts).await?;
            copy.bind(&status)?;
            if start.status.insert(status).phase == CopyPhase::Loading {
                return Ok(start);
            }
        }
        start.positions = group_positions(parts).await?;
        start.of_group.clone_from(&start.positions);
        let opened = open_bookmarks(parts, &start.state, &start.positions).await?;
        let is_checked = parts.copy.is_some() && start.kind == StateKind::Complete;
        let shared = |bookmarks: Bookmarks| {
            if is_checked {
                Arc::new(bookmarks.without_redrives())
            } else {
                Arc::new(bookmarks)
            }
        };
        (start.bookmarks, start.cause) = opened.map(|(it, cause)| (shared(it), cause)).unzip();
        if let Some(bookmarks) = start.bookmarks.as_ref().filter(|_| job.replay.is_none()) {
            for (partition, at) in &mut start.positions {
                let next = bookmarks.next(*partition, at.next - at.missed);
                (at.next, at.missed) = (next.clamp(at.start, at.end), (at.start - next).max(0));
            }
        }
        if job.url == Some(SinkUrl::StandardOutput)
            && parts.checkpoints.is_none()
            && let Some(offsets) = start.earlier_offsets(parts).await
        {
            let held = super::replayed::held_at(&parts.context, &start.state, &offsets).await?;
            parts.context.sink.assume_held(held);
        }
        if let Some(checkpoints) = &parts.checkpoints
            && job.starts_from_state
            && start.kind == StateKind::Complete
        {
            let past = parts.group_past().await;
            start.first = checkpoints
                .first_offsets(&start.state, &start.of_group, &past)
                .await?;
        }
        // Other sinks without bookmarks would forget their features in a restart.
        if parts.checkpoints.is_some() && start.bookmarks.is_none() && job.replay.is_none() {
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
        let (state, context) = (&self.state, &parts.context);
        // An empty sink that reads all records needs no comparison.
        let first = CopyStamp {
            basis: if state.is_log_enough() && !state.span.is_trimmed() {
                state.basis()
            } else {
                "new".to_owned()
            },
            origin: copy.origin.clone(),
            compared: context.compared_with(state).await?,
            has_state: self.kind.is_kept(),
            ..CopyStamp::default()
        };
        let mut status = copy.status(&first.to_string()).await?;
        let stamp = CopyStamp::of(&status.basis);
        if stamp.origin != copy.origin || (first.has_state && !stamp.has_state) {
            copy.restamp(|it| it.has_state |= first.has_state).await?;
            status = copy.status("").await?;
        }
        // Without its snapshots, a topic looks plain to all but the copies that have seen them.
        parts.loads.lock().had_state |= stamp.has_state;
        self.kind = parts.kind_of(state).await;
        let is_checked = self.kind != StateKind::Plain;
        match stamp.last_record {
            Some(record) if is_checked && !context.has_record(state, record).await? => {
                copy.lower(CopyPhase::Doubtful).await?;
                copy.status("").await
            }
            _ => Ok(status),
        }
    }

    /// Returns whether the group has offsets of its own.
    pub(super) fn has_offsets(&self) -> bool {
        self.of_group.values().any(|at| at.next > at.missed)
    }

    /// Returns the offsets that earlier runs have reached, also if Kafka has deleted them. Returns `None` for a
    /// new group, and for a sink without a checkpoint of its group.
    pub(super) async fn earlier_offsets(&self, parts: &JobParts) -> Option<BTreeMap<i32, i64>> {
        let tracker = parts.tracker.as_ref().filter(|_| self.kind.is_kept())?;
        if self.has_offsets() {
            Some(
                self.of_group
                    .iter()
                    .map(|(id, at)| (*id, at.next - at.missed))
                    .collect(),
            )
        } else {
            tracker.lock().await.saved_offsets().cloned()
        }
    }

    /// Returns the offset at which the run starts in each partition.
    pub(super) fn next(&self) -> BTreeMap<i32, i64> {
        self.positions
            .iter()
            .map(|(id, at)| (*id, at.next))
            .collect()
    }

    /// Returns whether the copy records its runs and its failures, for a comparison with the state.
    pub(super) fn is_stamped(&self, parts: &JobParts) -> bool {
        self.kind.is_kept() || parts.loads.lock().had_state
    }

    /// Returns whether the topic has deleted records ahead of this run.
    pub(super) fn has_gap(&self) -> bool {
        self.gaps.as_ref().is_some_and(|gaps| gaps.has_gap())
    }

    /// Returns the output topic, if it is resynced after another selection or another state.
    #[cfg(feature = "kafka")]
    pub(super) fn output<'a>(&self, parts: &'a JobParts) -> Option<&'a crate::copy::Output> {
        let is_watched = self.kind.is_kept() && parts.job.replay.is_none();
        parts.output.as_ref().filter(|_| is_watched)
    }

    #[cfg_attr(not(feature = "kafka"), allow(unused_variables))]
    pub(super) fn watches_output(&self, parts: &JobParts) -> bool {
        #[cfg(feature = "kafka")]
        return self.output(parts).is_some();
        #[cfg(not(feature = "kafka"))]
        false
    }

    /// Returns the offsets that the run needs, and that the topic has deleted.
    pub(super) fn missed(&self, parts: &JobParts) -> BTreeMap<i32, Range<i64>> {
        let missed = |(id, at): (&i32, &GroupPosition)| match parts.job.replay {
            None => (*id, at.start - at.missed..at.start),
            Some(ReplayFrom::Start) => (*id, 0..at.start),
            Some(_) => (*id, 0..0),
        };
        let missed = self.positions.iter().map(missed);
        missed.filter(|(_, range)| !range.is_empty()).collect()
    }

    /// Ends a run that has reached the end of the topic. Records what a replay has filled.
    pub(super) async fn end(&self, parts: &JobParts) -> Result<(), Fault> {
        // After a trim, only a load gives a position.
        let has_all = !self.kind.is_kept() || self.positions.values().all(|at| at.start == 0);
        if let Some(bookmarks) = self
            .bookmarks
            .as_ref()
            .filter(|_| matches!(parts.reading(), Reading::WholeReplay { .. }) && has_all)
        {
            bookmarks.refresh().await?;
            // Otherwise, a consumer with other areas has changed the sink during the replay.
            if !bookmarks.have_other_areas() {
                let is_older = self.cause == Some(Shortfall::NoBookmarks);
                let first = |at: &GroupPosition| if is_older { 0 } else { at.start };
                let behind = self
                    .positions
                    .iter()
                    .filter(|(id, at)| bookmarks.reached(**id) < at.end);
                bookmarks
                    .set(behind.map(|(id, at)| (*id, first(at)..at.end)).collect())
                    .await?;
            }
        }
        Ok(())
    }
}

/// Reads the offsets of the group.
pub(super) async fn group_positions(parts: &JobParts) -> Result<Positions, Fault> {
    parts.status.positions().await
}

/// Reads the bookmarks of the sink. Also returns why the sink is behind its group, if it is.
#[allow(deprecated)]
async fn open_bookmarks(
    parts: &JobParts,
    state: &CurrentState,
    group: &Positions,
) -> Result<Option<(Bookmarks, Shortfall)>, Fault> {
    let (job, sink) = (&parts.job, &parts.context.sink);
    let Some(bookmarks) = parts.context.bookmarks(state).await? else {
        return Ok(None);
    };
    // Earlier releases stored only the areas for which the sink has all that its group has read.
    let filled = sink.areas().await?.map(BTreeSet::from_iter);
    let is_filled = filled.as_ref() == Some(&parts.context.selection.area_digests());
    let cause = if bookmarks.have_other_areas() {
        Shortfall::NewAreas
    } else if !bookmarks.all().is_empty() {
        Shortfall::OlderSink
    } else if filled.is_some() || !sink.features(0).await?.is_empty() {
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
            let read = group.iter().map(|(id, at)| (*id, 0..at.next - at.missed));
            read.collect()
        }
        Shortfall::NoBookmarks if is_filled => Vec::new(),
        // The sink may have read records that the topic has deleted, and may wait for their redrive.
        Shortfall::NoBookmarks => group.keys().map(|id| (*id, 0..0)).collect(),
        _ => Vec::new(),
    };
    if !ranges.is_empty() {
        bookmarks.set(ranges).await?;
    }
    // These areas must not vouch for another topic, or for a sink with changes of other areas.
    if filled.is_some_and(|filled| !filled.is_empty()) && !bookmarks.all().is_empty() {
        sink.store_areas(Vec::new()).await?;
    }
    let bookmarks = if is_replay {
        bookmarks.of_replay()
    } else {
        bookmarks
    };
    Ok(Some((bookmarks, cause)))
}
