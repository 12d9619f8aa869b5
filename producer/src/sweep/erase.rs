//! The steps of a sweep that an erase takes one by one, while it [holds the lease](Sweep::with_lease).

use std::future::pending;

use futures_util::FutureExt as _;
use geoclaim_common::{Fault, Timestamp, store::Store};

use super::{BodySorter, Plan, RateLimit, Sweep, SweepReport, references::read_references};

impl Sweep {
    /// Checks that the logs are all that can refer to bodies, and reads those that are not `skipped`.
    /// Changes nothing.
    ///
    /// # Errors
    /// Returns the reason for which a cycle would refuse.
    pub async fn check_evidence(mut self, skipped: &[String]) -> Result<(), Fault> {
        self.check_topics().await?;
        self.check_states().await?;

        self.logs
            .retain(|log| skipped.iter().all(|name| name != log.name()));
        read_references(&self, BodySorter::new(&self.spool())).await?;
        Ok(())
    }

    /// Drops the plan of a store. Publishers need a grace period to learn a shorter boundary, so the time that
    /// a candidate has waited under another announcement must not count.
    ///
    /// # Errors
    /// Returns the errors of the store.
    pub async fn clear_plan(store: &Store, requests_per_second: u32) -> Result<(), Fault> {
        let pace = RateLimit::new(requests_per_second);
        Plan::of(store, &pace).await?.clear().await
    }

    /// Plans with the least boundary, which the caller has announced. Deletes the bodies that are due, however
    /// many, and the patches that were written up to `erased_at`. Trims no log, unless the settings say so.
    ///
    /// # Errors
    /// Returns why the cycle has ended early.
    pub async fn erase_cycle(self, erased_at: Timestamp) -> Result<SweepReport, Fault> {
        self.sweep(Some(erased_at), pending().shared()).await?;
        Ok(self.counters.report(0.0))
    }
}
