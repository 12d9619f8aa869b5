//! Keeps the snapshots of the regional topics current. Each resync reads the states of these
//! topics, and so does each new shard, so their tails must not grow with the routed events.

use std::{convert::Infallible, time::Duration};

use futures_util::{StreamExt as _, stream};
use geoclaim_common::Fault;

use super::{regions::RegionalTopic, router::RouterRun};
use crate::{
    Notice,
    state::{SnapshotRule, span},
    topics::wait_for_transactions,
};

/// First and longest pause between two rounds. The pauses double, so that short runs get one too.
const FIRST_PAUSE: Duration = Duration::from_secs(30);
const LONGEST_PAUSE: Duration = Duration::from_secs(600);

/// Time in which the brokers show the records of a transaction that was just committed.
const MARKER_TIME: Duration = Duration::from_secs(1);

/// Number of snapshots that are written at the same time. Each has its own buffers.
const SNAPSHOTS_AT_ONCE: usize = 4;

impl RouterRun {
    /// Writes the snapshots that become due while this member has the first partition.
    pub(super) async fn keep_snapshots_regularly(&self) -> Infallible {
        let mut pause = FIRST_PAUSE;
        loop {
            tokio::time::sleep(pause).await;
            if self
                .assignment
                .all()
                .get(&0)
                .is_some_and(|partition| partition.is_ready)
            {
                self.keep_snapshots().await;
                pause = LONGEST_PAUSE.min(2 * pause);
            }
        }
    }

    /// Writes the snapshots that are due. The events are routed anyway, so a failure is a notice.
    pub(crate) async fn keep_snapshots(&self) {
        let work: Vec<_> = self
            .regions
            .topics
            .iter()
            .map(|topic| async move {
                if let Err(fault) = Box::pin(self.keep_snapshot(topic)).await {
                    let cause = format!("topic {}: {}", topic.name, fault.one_line());
                    self.router
                        .source
                        .notices
                        .give(Notice::NoSnapshot { cause });
                }
            })
            .collect();
        stream::iter(work)
            .buffer_unordered(SNAPSHOTS_AT_ONCE)
            .collect::<()>()
            .await;
    }

    /// Writes a snapshot of a regional topic if one is due.
    async fn keep_snapshot(&self, topic: &RegionalTopic) -> Result<(), Fault> {
        let source = &self.router.source;
        let connection = source.connection.clone().topic(&topic.name);
        let visible = wait_for_transactions(&source.kafka, &topic.name, &source.notices);
        // The brokers show a transaction only a moment after its commit. The snapshot should
        // include it, but is also right without it.
        drop(tokio::time::timeout(MARKER_TIME, visible).await);

        // The brokers alone tell that none is due, so a silent region costs no request to the store.
        let mut state = topic.last_state.lock().clone();
        state.span = source.span_without_settings(&topic.name).await?;
        // An unknown retention makes a snapshot due sooner, and never later.
        if state.is_due(SnapshotRule::Router) {
            state.span = span(&connection).await?;
        }
        // A recreated topic gets its first snapshot when the next run opens it.
        if !state.is_due(SnapshotRule::Router) || !state.span.has_id(&topic.span.id) {
            return Ok(());
        }

        let job = connection
            .snapshot()
            .spool(self.router.progress.spool())
            .if_due_by(SnapshotRule::Router);
        job.run_in(&source.store, false).await?;
        let new_state = state.again().await?;
        *topic.last_state.lock() = new_state;
        Ok(())
    }
}
