//! The snapshots that a feed and the job of a whole dataset write.

use std::{convert::Infallible, time::Duration};

use geoclaim_common::{Fault, FaultKind};
use geoclaim_shard::plumbing::{CurrentState, SnapshotRule, Upkeep};
use tokio::sync::Semaphore;

use super::changes::StateFilter;

/// Time between two polls of a running feed for the last snapshot.
const FEED_INTERVAL: Duration = Duration::from_secs(30);

/// Further pause after a snapshot has failed, because each attempt reads the whole tail.
const FAILURE_PAUSE: Duration = Duration::from_secs(600);

/// Writes the snapshots that become due by `rule`, beside a job that may never end. Each takes one of the `permits`.
pub(super) async fn keep_regularly(
    upkeep: &Upkeep,
    rule: SnapshotRule,
    permits: &Semaphore,
) -> Infallible {
    let mut last_state: Option<CurrentState> = None;
    loop {
        tokio::time::sleep(FEED_INTERVAL).await;
        // A known manifest is not read again, so a poll costs the store one listing.
        let state = match last_state.take() {
            Some(state) => state.again().await,
            None => CurrentState::find(&upkeep.connection, &upkeep.store).await,
        };

        if let Ok(state) = state
            && !state.is_due(rule)
        {
            last_state = Some(state);
            upkeep.clean().await;
            continue;
        }

        let permit = permits.acquire().await;
        let is_written = upkeep.keep_by(rule).await;
        drop(permit);
        if !is_written {
            tokio::time::sleep(FAILURE_PAUSE).await;
        }
    }
}

/// Ends the job of a whole dataset: writes the snapshot, and compares the state with the input.
pub(super) async fn confirm(
    upkeep: &Upkeep,
    filter: &StateFilter,
    has_sent_all: bool,
) -> Result<(), Fault> {
    if has_sent_all {
        upkeep.complete().await?;
    } else {
        upkeep.keep().await;
    }

    let state = CurrentState::find(&upkeep.connection, &upkeep.store).await?;
    let result = filter.confirm(state).await;
    if matches!(&result, Err(fault) if fault.kind == FaultKind::Mismatch) {
        // Across partitions, timestamps order the records since the last snapshot, so a wrong clock
        // can hide the input. A record always wins over a snapshot, so a new one lets the next run succeed.
        let job = upkeep.connection.snapshot().within(&upkeep.progress);
        let _ = job.run_in(&upkeep.store, false).await;
    }
    result
}
