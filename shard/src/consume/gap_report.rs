//! Keeps in the store whether the sink of a group lacks features, because `status` cannot ask the sink.

use std::{convert::Infallible, sync::atomic::Ordering, time::Duration};

use geoclaim_common::{FaultKind, telemetry};

use super::{parts::JobParts, status::ConsumeStatus};
use crate::{
    CopyGap,
    state::{CurrentState, GroupGaps},
};

/// Time between two polls of the verdict of the job. Only a new verdict causes a request.
const INTERVAL: Duration = Duration::from_secs(2);

/// Time for one attempt. An outage of the store must not hold up the end of the job.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(5);

pub(super) struct GapReport {
    status: ConsumeStatus,
    gaps: GroupGaps,
    /// Whether a later job continues the group.
    is_lasting: bool,
    has_checkpoints: bool,
    /// Number of the verdict that was saved last.
    saved_verdict: u64,
}

impl GapReport {
    pub(super) fn of(parts: &JobParts, state: &CurrentState) -> Self {
        Self {
            status: parts.status.clone(),
            gaps: GroupGaps::of(state.snapshots.clone(), &parts.status.group),
            is_lasting: parts.job.has_lasting_group(),
            has_checkpoints: parts.kind.is_ordered(),
            saved_verdict: 0,
        }
    }

    pub(super) async fn follow(&mut self) -> Infallible {
        loop {
            tokio::time::sleep(INTERVAL).await;
            self.save().await;
        }
    }

    /// Saves the verdict if it is new.
    pub(super) async fn save(&mut self) {
        let verdict = self.status.copy.verdicts.load(Ordering::Relaxed);
        if !self.is_lasting || verdict == self.saved_verdict {
            return;
        }

        let is_incomplete = match self.status.now().gap {
            // The checkpoints have them, and another member can repair them.
            Some(CopyGap::FailedFeatures | CopyGap::LateCalls) => !self.has_checkpoints,
            gap => gap.is_some(),
        };
        match tokio::time::timeout(ATTEMPT_TIMEOUT, self.gaps.mark(is_incomplete)).await {
            Ok(Ok(())) => self.saved_verdict = verdict,
            Ok(Err(fault)) if fault.kind != FaultKind::Unavailable => {
                telemetry::minor_failure("save whether the copy is complete", &fault);
                self.saved_verdict = verdict;
            }
            // After an outage or a timeout, the verdict stays unsaved, so the next call tries
            // again.
            _ => {}
        }
    }
}
