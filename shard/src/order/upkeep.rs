//! The work between two takeovers. No record waits for it, and it makes requests only when due.

use std::{convert::Infallible, time::Duration};

use geoclaim_common::{Fault, clock::TEST_SPEED, telemetry};

use super::{partition::OwnedPartition, run::OrderedRun, state::Halt};

const UPKEEP_INTERVAL: Duration = Duration::from_millis(500);

/// Time between two reads of a checkpoint by its owner.
const WATCH_INTERVAL: Duration = Duration::from_secs(120);

/// Time after a rebalance in which the members of a group should have got the same selection.
const DEPLOY_TIME: Duration = Duration::from_secs(20);

/// Time between two comparisons of selections that differ.
const RECHECK_TIME: Duration = Duration::from_secs(2);

impl OrderedRun {
    pub(super) async fn keep_up(&self) -> Infallible {
        loop {
            tokio::time::sleep(UPKEEP_INTERVAL).await;
            if let Err(fault) = self.do_due_work().await {
                telemetry::minor_failure("poll the group", &fault);
            }
        }
    }

    /// Finds the lists of late members that have ended, and so cause no rebalance.
    pub(super) async fn watch_checkpoints(&self) -> Infallible {
        loop {
            tokio::time::sleep(WATCH_INTERVAL / *TEST_SPEED).await;
            let ids = self.state.lock().owned_ids();
            for id in ids {
                if let Err(fault) = self.check_owner(id).await {
                    telemetry::minor_failure("poll the group", &fault);
                }
            }
        }
    }

    /// Ends the run if the stored checkpoint of a partition has got another owner.
    async fn check_owner(&self, id: i32) -> Result<(), Fault> {
        let Some(stored) = self.checkpoints.read(id).await? else {
            return Ok(());
        };
        let is_other = |owned: &OwnedPartition| owned.checkpoint().owner != stored.owner;
        // The read can be older than a takeover. Only the write tells, which is then fenced.
        if self.state.lock().ready(id).is_some_and(is_other) {
            self.save(&[id]).await?;
        }
        Ok(())
    }

    /// Saves the checkpoints that are due, and ends the run if added partitions need a resync. Some
    /// time after a rebalance, compares the selections of the members.
    async fn do_due_work(&self) -> Result<(), Fault> {
        self.save_releases().await?;

        // A late member adds its features just before a rebalance. The write is then fenced.
        let rebalance = self.state.lock().standing().unchecked_rebalance();
        let mut unsaved = Vec::new();
        for (id, owned) in self.state.lock().all_owned() {
            // A new partition has no checkpoint until its takeover writes one.
            if owned.is_save_due() || (rebalance.is_some() && !owned.planned().is_new) {
                unsaved.push(id);
            }
        }
        self.save(&unsaved).await?;
        if let Some(number) = rebalance {
            self.state.lock().rebalance_checked(number);
        }

        if self.state.lock().awaits_resync() && !self.is_busy() {
            let group = self.group_positions().await?;
            if self.state.lock().topic().is_passed(&group) {
                self.end_with(Halt::ResyncDue);
            }
        }

        let rebalanced = self.state.lock().since_rebalance();
        let timeout = if self.state.lock().has_other_selection() {
            RECHECK_TIME
        } else {
            DEPLOY_TIME
        };
        if rebalanced.is_some_and(|since| since.elapsed() > timeout) {
            let do_differ = self.finds_other_selection().await?;
            self.state.lock().selections_compared(do_differ);
        }
        Ok(())
    }

    /// Returns whether another member has another selection. Each new selection comes with a rebalance.
    async fn finds_other_selection(&self) -> Result<bool, Fault> {
        let partitions = self.state.lock().topic().partitions;
        for id in (0..).take(partitions) {
            let is_own = self.state.lock().partitions().contains_key(&id);
            if !is_own
                && let Some(other) = self.checkpoints.read(id).await?
                && other.selection.current != self.selection
            {
                return Ok(true);
            }
        }
        Ok(false)
    }
}
