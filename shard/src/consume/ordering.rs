//! Decides whether a job applies the [ordering rule](crate::order) for its sink, and shows what that finds.

use std::{
    collections::BTreeMap,
    sync::{Arc, atomic::Ordering},
};

use geoclaim_common::{Fault, Message};

use super::{ConsumeJob, GivenSink, kind::JobKind, parts::JobParts};
use crate::{
    CopyGap, Notice,
    copy::CopyContext,
    order::{CheckpointStore, GroupPast, OrderedRun},
    sink::SinkUrl,
    state::CurrentState,
};

impl ConsumeJob {
    /// Returns whether the sink can be compared with the state.
    pub(super) fn is_copy(&self) -> bool {
        match &self.sink {
            GivenSink::Url(url) => url.keeps_state(),
            GivenSink::Own(sink) => sink.replica().is_some(),
            _ => false,
        }
    }

    /// Checks that a start from the state fits the sink and the other settings.
    pub(super) fn check_start(&self) -> Result<(), Fault> {
        if !self.starts_from_state {
            return Ok(());
        }

        let is_copy = self.is_copy();
        // The other built-in sinks have their own ledgers.
        let can_order = matches!(
            self.url(),
            None | Some(SinkUrl::StandardOutput | SinkUrl::Http(_))
        ) && self.is_ordered != Some(false)
            && self.areas.selected_digests().count() == self.areas.digests().len();
        let cause = if self.replay.is_some() {
            message!("a replay reads the log; hint: choose one of the two")
        } else if is_copy && self.uncommitted.is_some() {
            message!("a copy outlasts its job, so it needs a group; hint: give it one")
        } else if !is_copy && !can_order {
            message!(
                "this sink takes the events of the log; hint: use a GeoPackage, PostGIS, stdout:, http://… or an ordered handler with all its areas"
            )
        } else {
            return Ok(());
        };
        Err(Fault::configuration(message!(
            "cannot start from the state: {cause}"
        )))
    }

    /// Returns whether each job writes all events, because its lines keep nothing of the last one.
    pub(super) fn begins_anew(&self) -> bool {
        self.writes_lines()
            && self.group.is_none()
            && self.uncommitted.is_none()
            && self.connection.place().is_local()
    }

    /// Returns whether a later job continues the group.
    pub(super) fn has_lasting_group(&self) -> bool {
        self.replay.is_none() && self.uncommitted.is_none() && !self.begins_anew()
    }

    /// Returns the checkpoints of the group, if the job applies the rule. Gives a notice if the sink can end wrong
    /// although the caller has not chosen that.
    pub(super) async fn open_ordering(
        &self,
        context: &CopyContext,
        state: &CurrentState,
        group: &str,
    ) -> Option<Arc<CheckpointStore>> {
        let warn = |cause: Message| {
            context.notices.give(Notice::WeakOrdering {
                cause: cause.sentence(),
            });
        };
        if context.calls.is_some() && self.replay.is_some() && self.is_ordered.is_none() {
            warn(message!(
                "a replay also passes on late and repeated events; hint: to fill a table, call `without_group()` instead, or choose with `ordered`"
            ));
        }

        if !self.is_ordered.unwrap_or(self.replay.is_none()) {
            return None;
        }
        if self.areas.selected_digests().count() < self.areas.digests().len() {
            warn(message!(
                "the job reads only some of its areas; hint: select all of them"
            ));
            return None;
        }

        // The first publisher gives such a topic its state.
        let is_new = state.span.is_kept_forever && state.is_empty();
        if !(state.is_kept() || is_new) || CurrentState::has_lifecycle(&self.connection).await {
            warn(message!(
                "the topic keeps no state; hint: write a snapshot (geoclaim snapshot), in a bucket without a lifecycle rule"
            ));
            // The log must then stand in for a snapshot, which is too slow to be the default for lines.
            if self.is_ordered.is_none() && self.writes_lines() {
                return None;
            }
        }

        Some(Arc::new(CheckpointStore::new(
            context,
            state,
            group,
            self.has_lasting_group(),
        )))
    }
}

impl JobParts {
    /// Returns the ordering rule for the next run of the engine, if the job applies it.
    pub(super) async fn ordered_run(
        &self,
        has_state: bool,
        first: &BTreeMap<i32, i64>,
    ) -> Option<Arc<OrderedRun>> {
        let checkpoints = Arc::clone(self.kind.checkpoints()?);
        let past = GroupPast {
            first: first.clone(),
            uncommitted: self.job.uncommitted.clone(),
            ..self.group_past().await
        };

        // A replay has an end too, so no retry follows its takeovers.
        let context = CopyContext {
            has_end: self.has_end(),
            ..self.context.clone()
        };
        let run = OrderedRun::new(context, checkpoints, past, has_state);
        if let JobKind::Batches { tracker, .. } = &self.kind {
            tracker.lock().await.run = Arc::downgrade(&run);
        }
        Some(run)
    }

    /// Returns what the checkpoint of the whole group knows.
    pub(super) async fn group_past(&self) -> GroupPast {
        match self.kind.tracker() {
            Some(tracker) if self.job.replay.is_none() => GroupPast {
                was_unordered: !matches!(self.kind, JobKind::Batches { .. }),
                ..tracker.lock().await.past()
            },
            _ => GroupPast::default(),
        }
    }

    /// Shows whether the sink of an ordered run is right, unless a worse gap is known.
    pub(super) fn show_gap_of(&self, order: &OrderedRun) {
        // A letter stops counting only when the status has the gap that answers for it.
        let letters = order.listed_letters();
        let gap = order.gap();
        let can_change = match self.status.gap_to_topic() {
            None => true,
            Some(CopyGap::FailedFeatures | CopyGap::IncompleteState) => order.knows_gap(),
            Some(CopyGap::LateCalls | CopyGap::SharedGroup) => order.has_joined(),
            Some(_) => false,
        };
        if can_change {
            self.status.show(gap, false);
        }
        let listed_letters = &self.status.copy.listed_letters;
        listed_letters.store(letters, Ordering::Relaxed);
    }
}
