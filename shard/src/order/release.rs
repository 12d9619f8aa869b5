//! Gives partitions up, and finds the calls that can have overwritten changes of the next owner.
//!
//! A call is *late* if it has ended when another member could have its partition already. That is
//! harmless unless there is such a member, which the last write of the checkpoint shows. The
//! features of such calls then go into the successor's checkpoint, before this member joins the group
//! again. After that rebalance, the successor saves its checkpoints, and so finds them. If
//! this member ends instead, the successor finds them with its next poll of its checkpoints.

use std::time::Duration;

use geoclaim_common::{Fault, FaultKind, telemetry};

use super::{checkpoint::PartitionCheckpoint, run::OrderedRun};
use crate::{CopyGap, Notice};

/// Time for which a partition that is given up waits for the sink and for its checkpoint.
pub(super) const RELEASE_TIME: Duration = Duration::from_secs(10);

/// Pause between two attempts to store late calls at the end of a run.
const OUTAGE_PAUSE: Duration = Duration::from_millis(500);

/// Time between two polls of a running call.
pub(super) const CALL_INTERVAL: Duration = Duration::from_millis(2);

impl OrderedRun {
    /// Gives up the partitions that the source has not released.
    pub(super) async fn close(&self) {
        let partitions: Vec<i32> = self.state.lock().partitions().keys().copied().collect();
        for partition in partitions {
            self.release(partition, Duration::ZERO).await;
        }
    }

    /// Hands the late calls over at the end of a run, when all calls have ended or are cancelled.
    ///
    /// Only this run knows them, and the next one could not begin without the store either. So
    /// only a stopped job gives up.
    pub(super) async fn save_late_calls(&self) {
        // A request in doubt can outlast the time of a release.
        while self.awaits_calls(Duration::ZERO) {
            tokio::time::sleep(CALL_INTERVAL).await;
        }

        while self.has_late_calls() {
            self.save_releases_in_time().await;
            if !self.has_late_calls() || self.state.lock().since_stop().is_some() {
                break;
            }
            tokio::time::sleep(OUTAGE_PAUSE).await;
        }
    }

    /// Gives up a partition, which another member can have had for some time.
    pub(crate) async fn release(&self, id: i32, lost_since: Duration) {
        // An outage or a call that hangs must not cost the time of a release for each partition.
        let is_stalled = self.state.lock().next_release().is_some();
        self.state.lock().released(id, lost_since);
        if !is_stalled {
            self.save_releases_in_time().await;
        }
    }

    /// Returns whether a revocation must still wait for a call. After a stop of the job, it waits
    /// beyond `drain_timeout` only while a request is in doubt.
    pub(crate) fn awaits_calls(&self, drain_timeout: Duration) -> bool {
        let has_doubts = || {
            self.calls()
                .is_some_and(|calls| !calls.features_in_doubt().is_empty())
        };
        let state = self.state.lock();
        let has_time = state.since_stop().is_none_or(|time| time < drain_timeout);
        state.has_revoked_call() && (has_time || has_doubts())
    }

    /// Fails if a late call has met a successor since the last time. First waits for the releases
    /// that are under way.
    pub(crate) async fn check_calls(&self) -> Result<(), Fault> {
        let released = async {
            while self.state.lock().has_revoked() {
                tokio::time::sleep(CALL_INTERVAL).await;
            }
        };
        let _ = tokio::time::timeout(RELEASE_TIME, released).await;
        self.save_releases_in_time().await;

        let features = self.state.lock().late_calls_reported();
        if features.is_empty() {
            return Ok(());
        }
        let notice = Notice::LateCalls { features };
        let detail = message!("cannot commit the batch: {notice}; {}", CopyGap::LateCalls);
        Err(Fault::new(FaultKind::Missing, detail))
    }

    /// Writes the last checkpoint of each released partition, after its calls have ended.
    pub(super) async fn save_releases(&self) -> Result<(), Fault> {
        while self.state.lock().next_release().is_some() {
            if self.state.lock().has_revoked_call() {
                tokio::time::sleep(CALL_INTERVAL).await;
                continue;
            }

            let _saving = self.saving.lock().await;
            let Some((id, checkpoint)) = self.state.lock().last_checkpoint() else {
                continue;
            };
            match self.checkpoints.write(id, &checkpoint).await {
                Err(fault) if fault.kind == FaultKind::Unavailable => return Err(fault),
                // Another member has the partition by now, and must repair the features with late
                // calls (invariant 4).
                Err(fault) if fault.kind == FaultKind::Fenced => {
                    self.hand_over(id, &checkpoint).await?;
                }
                Err(fault) => telemetry::minor_failure("save the end of a partition", &fault),
                Ok(_) => {}
            }
            self.state.lock().release_saved(id);
        }
        Ok(())
    }

    /// Without a checkpoint, the next owner acts as after a kill. The upkeep tries again.
    async fn save_releases_in_time(&self) {
        if let Ok(Err(fault)) = tokio::time::timeout(RELEASE_TIME, self.save_releases()).await {
            telemetry::minor_failure("save the end of a partition", &fault);
        }
    }

    /// Gives the features with late calls to the successor in a partition. Without such calls, the
    /// checkpoint can have the list of a late member, which this one must not end without reporting.
    async fn hand_over(&self, id: i32, own: &PartitionCheckpoint) -> Result<(), Fault> {
        let Some((late, is_news)) = self.state.lock().successor_found(id) else {
            let stored = self.checkpoints.read(id).await?;
            if stored.is_some_and(|checkpoint| !checkpoint.gaps.failed.is_empty()) {
                self.state.lock().failures_found(id);
            }
            return Ok(());
        };
        if is_news {
            let features = late.clone();
            self.context.notices.give(Notice::LateCalls { features });
        }
        self.checkpoints.hand_over(id, own, &late).await
    }
}
