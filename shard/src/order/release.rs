//! Gives partitions up, and finds the calls that can have overwritten changes of the next owner.
//!
//! A call is *late* if it has ended when another member could have its partition already. That is
//! harmless unless there is such a member, which the last write of the checkpoint shows.

use std::time::Duration;

use geoclaim_common::{Fault, FaultKind, telemetry};

use super::run::OrderedRun;
use crate::{CopyGap, Notice};

/// Time for which a partition that is given up waits for the sink and for its checkpoint.
pub(super) const RELEASE_TIME: Duration = Duration::from_secs(10);

/// Time between two looks at a running call.
pub(super) const CALL_INTERVAL: Duration = Duration::from_millis(2);

impl OrderedRun {
    /// Gives up the partitions that the source has not released.
    pub(super) async fn close(&self) {
        let partitions: Vec<i32> = self.state.lock().partitions().keys().copied().collect();
        for partition in partitions {
            self.release(partition, Duration::ZERO).await;
        }
        // The engine has ended, and so has a call that has outlasted the release of its partition.
        if self.state.lock().has_late_calls() {
            self.save_releases_in_time().await;
        }
    }

    /// Gives up a partition, which another member can have had for some time.
    pub(super) async fn release(&self, id: i32, lost_since: Duration) {
        // An outage or a call that hangs must not cost the time of a release for each partition.
        let is_stalled = self.state.lock().next_release().is_some();
        self.state.lock().released(id, lost_since);
        if !is_stalled {
            self.save_releases_in_time().await;
        }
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

        let features = self.state.lock().overwritten_reported();
        if features.is_empty() {
            return Ok(());
        }
        let notice = Notice::LateCalls { features };
        let detail = format!("cannot commit the batch: {notice}; {}", CopyGap::LateCalls);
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
                Err(fault) if fault.kind == FaultKind::Fenced => self.report_late_calls(id),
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

    fn report_late_calls(&self, id: i32) {
        let features = self.state.lock().successor_found(id);
        if !features.is_empty() {
            self.context.notices.give(Notice::LateCalls { features });
        }
    }
}
