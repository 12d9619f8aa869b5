//! Checks that a regional topic has the features that a read job asks for.

use std::collections::BTreeMap;

use geoclaim_common::Fault;
use geoclaim_shard::plumbing::{CurrentState, Manifest, SnapshotList, Snapshots, TopicRoute, log};

use super::{ReadJob, StateOrigin};
use crate::Notice;

impl ReadJob {
    /// Refuses areas that the topic does not have, and warns of a topic that no router fills any
    /// more. A job without areas takes what the topic has.
    /// `offsets` are those of the state that is read, and `advice` says how to get a later one.
    async fn check_route(
        &self,
        route: &TopicRoute,
        offsets: &BTreeMap<i32, i64>,
        advice: &str,
    ) -> Result<(), Fault> {
        if let Some(areas) = &self.areas {
            route.check("read", areas).await?;
            route.check_resynced(areas).await?;
            route.check_offsets(offsets, advice)?;
        }
        let growth = route.growth(self.areas.as_deref()).await?;
        if let Some(cause) = route.retirement().or(growth) {
            let warning = Notice::Routing { cause };
            match &self.origin {
                StateOrigin::Topic(connection) => connection.notice_handler()(&warning),
                StateOrigin::Store { .. } => log(&warning),
            }
        }
        Ok(())
    }

    /// Checks the route of a regional topic against its current state.
    pub(super) async fn check_topic_route(&self, state: &CurrentState) -> Result<(), Fault> {
        let Some(route) = TopicRoute::of(state).await? else {
            return Ok(());
        };
        self.check_route(&route, &state.span.ends(), "try again")
            .await
    }

    /// Checks the route of a regional topic against a snapshot, which can be older than the routed area.
    pub(super) async fn check_snapshot_route(
        &self,
        snapshots: &Snapshots,
        list: &SnapshotList,
        manifest: &Manifest,
    ) -> Result<(), Fault> {
        let Some(route) = TopicRoute::listed(snapshots, list, &manifest.topic_id).await? else {
            return Ok(());
        };
        let advice = "write a new snapshot (geoclaim snapshot), or name the brokers";
        self.check_route(&route, &manifest.offsets, advice).await
    }
}
