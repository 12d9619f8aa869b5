//! What can end a run of the engine from outside: a stop of the job, or another selection.

use tokio::sync::watch;

use super::{live::LiveSelection, parts::JobParts};

/// The stop and the latest selection of a running job.
pub(super) struct RunControl {
    is_stopped: watch::Sender<bool>,
    pub(super) selection: LiveSelection,
}

impl RunControl {
    pub(super) fn new(selection: LiveSelection) -> Self {
        Self {
            is_stopped: watch::Sender::new(false),
            selection,
        }
    }

    pub(super) fn stop(&self) {
        self.is_stopped.send_replace(true);
    }

    pub(super) fn is_stopped(&self) -> bool {
        *self.is_stopped.borrow()
    }

    pub(super) async fn stopped(&self) {
        let mut changes = self.is_stopped.subscribe();
        let _ = changes.wait_for(|is_stopped| *is_stopped).await;
    }

    /// Returns whether the job has another selection than its engine.
    pub(super) fn has_other_areas(&self, parts: &JobParts) -> bool {
        self.selection.differs_from(&parts.context.selection.areas)
    }
}
