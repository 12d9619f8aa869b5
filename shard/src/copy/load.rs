//! Load: makes a copy equal to the state of its topic.
//!
//! The load fences all other writers *before* it reads the state. So the sink has no change that the
//! state lacks, and gets none until the load ends. A load that is killed leaves the copy doubtful.

use std::sync::atomic::Ordering;

use geoclaim_common::{Fault, FaultKind, Timestamp, telemetry};
use geoclaim_consumer::sink::CopyPhase;

use super::{
    context::CopyContext,
    position::position_in_tail,
    reconcile::Depth,
    stamp::CopyStamp,
    status::{LoadLease, RegionalCopy},
};
use crate::{
    CopyGap, Notice,
    state::{CurrentState, LookupScope},
};

/// How a load has ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum LoadEnd {
    /// The copy was compared with the state. Without a gap, it is equal.
    Compared {
        gap: Option<CopyGap>,
        /// Whether the load has written rows, or moved the position of the copy.
        has_changed: bool,
    },
    /// The state with this [identity](CurrentState::identity) cannot be read whole.
    Unreadable(String),
    /// Another process loads the copy, or the job was stopped.
    Left,
}

/// Purpose of a load.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LoadKind {
    /// Compare the last event of each feature, because the sink could not judge an event alone.
    Events,
    /// Compare the values of a copy against which nothing is known.
    Routine,
    /// Compare the values of a doubtful copy.
    Check,
    /// Fill a copy, and move its position to the end of the topic. The kinds above keep the position
    /// if it is after the snapshot.
    Fill,
    /// The same, and also undo all edits by hand.
    Repair,
}

impl CopyContext {
    /// Loads the state into a copy, until `stop` completes.
    pub(crate) async fn load(
        &self,
        copy: &RegionalCopy,
        kind: LoadKind,
        stop: impl Future<Output = ()>,
    ) -> Result<LoadEnd, Fault> {
        let Some(lease) = copy.begin_load().await? else {
            return Ok(LoadEnd::Left);
        };
        let result = tokio::select! {
            result = self.compare_if_readable(copy, &lease, kind) => result,
            fenced = lease.beat() => Err(fenced),
            () = stop => Ok(LoadEnd::Left),
        };

        if !matches!(result, Ok(LoadEnd::Compared { .. })) {
            lease.abandon(kind == LoadKind::Routine).await;
        }
        // Only after the load has ended, because it could send no heartbeat while an index is built.
        if result.as_ref().is_ok_and(|end| *end != LoadEnd::Left)
            && let Err(fault) = copy.replica()?.build_indexes().await
        {
            telemetry::index_not_built(&fault);
        }

        match result {
            // Another process has taken the load over.
            Err(fault) if fault.kind == FaultKind::Fenced => Ok(LoadEnd::Left),
            result => result,
        }
    }

    /// Compares. A damaged snapshot does not end a job whose copy the events have kept right so far.
    async fn compare_if_readable(
        &self,
        copy: &RegionalCopy,
        lease: &LoadLease<'_>,
        kind: LoadKind,
    ) -> Result<LoadEnd, Fault> {
        let current = self.current_state().await?;
        let current = self.with_release(current).await?;
        let is_precaution =
            matches!(kind, LoadKind::Events | LoadKind::Routine) && current.ahead.is_none();
        match self.compare(&current, copy, lease, kind).await {
            // An erase does not leave a replaced snapshot for a day.
            Err(fault) if fault.kind == FaultKind::Corrupt && current.is_deleted().await? => {
                Err(Fault::unavailable(message!(
                    "cannot compare the copy: its snapshot was replaced and deleted meanwhile; hint: try again"
                )))
            }
            Err(fault) if fault.kind == FaultKind::Corrupt && is_precaution => {
                let cause = fault.one_line();
                self.notices.give(Notice::NotCompared { cause });
                Ok(LoadEnd::Unreadable(current.identity()))
            }
            compared => compared,
        }
    }

    /// Returns the look-ups that a comparison needs after the one of a stamp.
    pub(super) fn scope_of(
        &self,
        kind: LoadKind,
        state: &CurrentState,
        stamp: &CopyStamp,
    ) -> LookupScope {
        let mut scope = LookupScope {
            omits_histories: kind != LoadKind::Repair,
            ..LookupScope::default()
        };
        scope.checked.state = state.identity();
        scope.checked.selection = self.selection.digest();

        if matches!(kind, LoadKind::Events | LoadKind::Routine)
            && stamp.checked.state == scope.checked.state
            && stamp.checked.selection == scope.checked.selection
        {
            scope.checked = stamp.checked.clone();
        }
        if kind == LoadKind::Events {
            let known_since = stamp.known_since_ms.map(Timestamp::from_millis);
            scope.sure_since = known_since.max(Some(state.manifest.latest()));
        }
        scope
    }

    /// Makes the copy equal to the state, and stamps it with the result. The stamp names `current`,
    /// also if a damaged part makes the load use an earlier snapshot.
    async fn compare(
        &self,
        current: &CurrentState,
        copy: &RegionalCopy,
        lease: &LoadLease<'_>,
        kind: LoadKind,
    ) -> Result<LoadEnd, Fault> {
        let before = self.counters.report(0.0);
        let bytes_before = self.progress.bytes_read();
        let bookmarks = self.bookmarks(current).await?;
        let position = bookmarks.and_then(|bookmarks| position_in_tail(&bookmarks, current));
        let old_stamp = CopyStamp::of(&copy.status("").await?.basis);
        // A copy without a position after the snapshot gets all rows, whatever the kind of the
        // load.
        let scope_kind = if position.is_some() {
            kind
        } else {
            LoadKind::Fill
        };
        let scope = self.scope_of(scope_kind, current, &old_stamp);
        let region = self.region_with(current.clone(), scope).await?;
        if !region.reader.is_complete() {
            return Ok(LoadEnd::Unreadable(current.identity()));
        }

        let state = region.reader.state.clone();
        let latest = region.reader.latest;
        // The region can come from another snapshot than `current`, so the position is checked
        // again.
        let bookmarks = self.bookmarks(&state).await?;
        let position = bookmarks.and_then(|bookmarks| position_in_tail(&bookmarks, &state));
        let depth = match (kind, position) {
            (LoadKind::Events, Some(next)) => Depth::Events(next),
            (LoadKind::Routine, Some(next)) => Depth::Values(next),
            (LoadKind::Check, Some(next)) => Depth::Doubts(next),
            (LoadKind::Repair, _) => Depth::Bodies,
            _ => Depth::Rows,
        };
        let moves_to_end = depth.position().is_none();
        let reads_values = !matches!(depth, Depth::Events(_));
        let has_omitted = region.scope.omits_histories;
        let mut checked = region.scope.checked.clone();
        checked.judged = depth.position().cloned().unwrap_or(state.span.ends());

        // Such a load gives the copy a new position, so its old bookmarks are deleted first.
        if moves_to_end {
            lease.forget(&self.identity(&state)).await?;
        }
        let far_bytes = region.far_bytes;
        let (_, unowned_rows) = self.reconcile(copy, region, depth, true).await?;
        if moves_to_end {
            self.counters.count_saved(far_bytes);
        }
        if let Some(bookkeeping) = copy.replica()?.bookkeeping() {
            // At this time, the snapshot has forgotten the same features.
            let snapshot_time = Timestamp::from_millis(state.manifest.written_ms);
            bookkeeping.forget_removed(snapshot_time).await?;
        }
        if moves_to_end && let Some(bookmarks) = self.bookmarks(&state).await? {
            let ends = state
                .span
                .offsets
                .iter()
                .map(|(id, range)| (*id, range.end..range.end));
            bookmarks.set(ends.collect()).await?;
        }

        let after = self.counters.report(0.0);
        let failed = after.dead_lettered + after.rejected - before.dead_lettered - before.rejected;
        let gap = match (failed, unowned_rows.unknown) {
            (0, 0) => None,
            (0, rows) => Some(CopyGap::UnknownRows(rows)),
            _ => Some(CopyGap::FailedFeatures),
        };
        let compared = self.compared_with(current).await?;
        let last_record = self.last_record().await?;
        let phase = if gap.is_some() {
            CopyPhase::Doubtful
        } else {
            CopyPhase::Current
        };
        lease
            .finish(phase, |stamp| {
                stamp.basis = current.basis();
                stamp.last_record = last_record;
                stamp.known_since_ms = Some(latest.as_millis());
                stamp.checked = checked.clone();
                // A comparison of values has stored all other histories.
                stamp.may_lack_versions = has_omitted || (stamp.may_lack_versions && !reads_values);
                if reads_values {
                    stamp.compared = compared.clone();
                    stamp.open_run = None;
                }
            })
            .await?;
        self.counters
            .may_lack_versions
            .fetch_and(!reads_values, Ordering::Relaxed);

        let applied = after.applied - before.applied;
        let left = after.left - before.left;
        let has_changed = moves_to_end || applied + left > 0;
        if has_changed {
            self.notices.give(Notice::Loaded {
                applied,
                left,
                snapshot_bytes: self.progress.bytes_read() - bytes_before,
            });
        }
        Ok(LoadEnd::Compared { gap, has_changed })
    }
}
