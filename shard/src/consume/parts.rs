//! What the runs of a consume job share.

use geoclaim_common::stream::ReplayFrom;
use parking_lot::Mutex;
use tokio::sync::OnceCell;

use super::{
    ConsumeJob,
    input::ConsumerInput,
    kind::JobKind,
    loads::LoadHistory,
    plan::{Reading, StateKind},
    status::ConsumeStatus,
};
use crate::{
    copy::{CopyContext, CopyTypes},
    state::CurrentState,
};

/// A consume job with its open topics and its open sink.
pub(super) struct JobParts {
    pub(super) job: ConsumeJob,
    /// Unique name of the job.
    pub(super) run: String,
    pub(super) input: ConsumerInput,
    pub(super) context: CopyContext,
    pub(super) kind: JobKind,
    /// `None` unless the sink is a copy.
    pub(super) types: Option<std::sync::Arc<CopyTypes>>,
    #[cfg(feature = "kafka")]
    pub(super) route: std::sync::Arc<super::route_watch::RouteWatch>,
    pub(super) status: ConsumeStatus,
    pub(super) loads: Mutex<LoadHistory>,
    /// Whether the bucket has a lifecycle rule.
    pub(super) lifecycle: OnceCell<bool>,
}

impl JobParts {
    pub(super) fn reading(&self) -> Reading {
        let areas = &self.context.selection.areas;
        let has_all_areas = areas.selected_digests().count() == areas.digests().len();
        match self.job.replay {
            None => Reading::Onwards,
            Some(ReplayFrom::Start) if has_all_areas => Reading::WholeReplay {
                has_loaded: self.loads.lock().has_loaded,
            },
            Some(_) => Reading::PartialReplay,
        }
    }

    pub(super) fn has_end(&self) -> bool {
        self.job.has_end()
    }

    /// Returns what a state can tell, as far as the job knows. A lifecycle rule makes each topic plain;
    /// the job asks the bucket for that once.
    pub(super) async fn kind_of(&self, state: &CurrentState) -> StateKind {
        let is_lost = state.is_lost() || (!state.is_kept() && self.loads.lock().had_state);
        if !(state.is_kept() || is_lost)
            || *self
                .lifecycle
                .get_or_init(|| CurrentState::has_lifecycle(&self.job.connection))
                .await
        {
            StateKind::Plain
        } else if is_lost {
            StateKind::Lost
        } else if state.is_complete()
            && self.loads.lock().unreadable_state != Some(state.identity())
        {
            StateKind::Complete
        } else {
            StateKind::Incomplete
        }
    }
}
