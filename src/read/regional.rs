//! Checks that a regional topic has the features that a read job asks for.

use geoclaim_common::Fault;

use super::{ReadJob, StateOrigin};
use crate::{
    Notice, notice,
    parts::{Snapshots, snapshots::SnapshotList},
    state::{CurrentState, route::TopicRoute},
};

impl ReadJob {
    /// Refuses areas that are not within the routed one, and warns of a topic that no router fills
    /// any more. A job without areas takes what the topic has.
    pub(super) async fn check_route(
        &self,
        snapshots: &Snapshots,
        list: &SnapshotList,
        topic_id: &str,
    ) -> Result<(), Fault> {
        let Some(route) = TopicRoute::listed(snapshots, list, topic_id).await? else {
            return Ok(());
        };
        if let Some(areas) = &self.areas {
            route.check("read", areas).await?;
        }
        if let Some(cause) = route.retirement() {
            let warning = Notice::Routing { cause };
            match &self.origin {
                StateOrigin::Topic(connection) => connection.notice_handler()(&warning),
                StateOrigin::Store { .. } => notice::log(&warning),
            }
        }
        Ok(())
    }

    /// Does the same for the state of a topic.
    pub(super) async fn check_route_of(&self, state: &CurrentState) -> Result<(), Fault> {
        self.check_route(&state.snapshots, &state.list, &state.span.id)
            .await
    }
}
