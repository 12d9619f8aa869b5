//! Decides whether a job applies the [ordering rule](crate::stream::order) for its sink, and shows what that finds.

use std::sync::Arc;

use super::{ConsumeJob, parts::JobParts};
use crate::{
    CopyGap, Notice,
    sink::SinkUrl,
    state::CurrentState,
    stream::{
        copy::CopyContext,
        order::{CheckpointStore, GroupPast, OrderedRun},
    },
};

impl ConsumeJob {
    /// Returns whether each job writes all events, because its lines keep nothing of the last one.
    pub(super) fn begins_anew(&self) -> bool {
        self.url == Some(SinkUrl::StandardOutput)
            && self.group.is_none()
            && self.connection.place().is_local()
    }

    /// Returns the checkpoints of the group, if the job applies the rule. Gives a notice if the sink can end wrong
    /// although the caller has not chosen that.
    pub(super) async fn open_ordering(
        &self,
        context: &CopyContext,
        state: &CurrentState,
        group: &str,
    ) -> Option<Arc<CheckpointStore>> {
        let sink = &context.sink;
        let is_built_in = self
            .url
            .as_ref()
            .is_some_and(|it| *it != SinkUrl::StandardOutput);
        if is_built_in
            || sink.replica().is_some()
            || !self.is_ordered.unwrap_or(self.replay.is_none())
        {
            return None;
        }
        if self.is_ordered.is_none() && !sink.wants_ordering() {
            context.notices.give(Notice::UnorderedSink);
            return None;
        }
        let weaken = |cause: &str| {
            let cause = cause.to_owned();
            context.notices.give(Notice::WeakOrdering { cause });
        };
        if self.areas.selected_digests().count() < self.areas.digests().len() {
            weaken("the job reads only some of its areas; select all of them");
            return None;
        }
        // The first publisher gives such a topic its state.
        let is_new = state.span.is_kept_forever && state.is_empty();
        if !(state.is_kept() || is_new) || CurrentState::has_lifecycle(&self.connection).await {
            weaken(
                "the topic keeps no state; write a snapshot (geoclaim snapshot), in a bucket without a lifecycle rule",
            );
            // The log must then stand in for a snapshot, which is too slow to be the default of a released sink.
            if self.is_ordered.is_none() && self.handler.is_none() {
                return None;
            }
        }
        sink.trust_ordering();
        let continues = self.replay.is_none() && !self.begins_anew();
        Some(Arc::new(CheckpointStore::new(
            context, state, group, continues,
        )))
    }
}

impl JobParts {
    /// Returns the ordering rule for the next run of the engine, if the job applies it.
    pub(super) async fn ordered_run(&self, has_state: bool) -> Option<Arc<OrderedRun>> {
        let checkpoints = self.checkpoints.clone()?;
        let past = self.group_past().await;
        let context = self.context.clone();
        Some(OrderedRun::new(context, checkpoints, past, has_state))
    }

    /// Returns what the checkpoint of the whole group knows.
    pub(super) async fn group_past(&self) -> GroupPast {
        match self.any_tracker() {
            Some(tracker) if self.job.replay.is_none() => GroupPast {
                was_unordered: self.job.changes.is_none(),
                ..tracker.lock().await.past()
            },
            _ => GroupPast::default(),
        }
    }

    /// Shows whether the sink of an ordered run is right, unless a worse gap is known.
    pub(super) fn show_gap_of(&self, order: &OrderedRun) {
        let gap = order.gap();
        let can_change = match self.status.gap_to_topic() {
            None => true,
            Some(CopyGap::FailedFeatures | CopyGap::IncompleteState) => order.has_taken_over(),
            Some(_) => false,
        };
        if can_change {
            self.status.show(gap, false);
        }
    }
}
