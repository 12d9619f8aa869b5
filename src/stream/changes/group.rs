//! What a job of [`Connection::changes`](crate::Connection::changes) shares with its sink.

use geoclaim_common::{Fault, Spool};

use super::tracker::GroupTracker;
use crate::{state::CurrentState, stream::copy::CopyContext};

#[derive(Debug)]
pub(crate) struct ChangesGroup {
    pub(crate) tracker: GroupTracker,
    pub(super) topic_id: String,
    /// Place of the temporary files of the job.
    pub(super) spool: Spool,
}

impl ChangesGroup {
    /// Begins a run of the job. Refuses a group that cannot continue.
    pub(crate) async fn begin(
        &mut self,
        context: &CopyContext,
        now: &CurrentState,
    ) -> Result<(), Fault> {
        self.topic_id.clone_from(&now.span.id);
        self.spool.clone_from(context.progress.spool());
        self.tracker.begin_changes(context, now).await
    }
}
