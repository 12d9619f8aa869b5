//! Settings of a sweep.

use std::{collections::BTreeSet, time::Duration};

use geoclaim_common::{Fault, retention::ProtocolTiming};

/// Settings of a sweep.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SweepSettings {
    /// Whether to delete candidates whose grace period is over. Default: `false`, which only
    /// updates the plan.
    pub delete: bool,
    /// Timing of the protocol between publishers and the sweep.
    pub timing: ProtocolTiming,
    /// Maximum share of all bodies that one run may delete, in percent. If more would be deleted,
    /// the run deletes none. Default: 50.
    pub max_share_percent: u8,
    /// Maximum number of requests to the store per second. Default: 500.
    pub requests_per_second: u32,
    /// How long the lease of a killed sweep blocks other sweeps. Default: 60 seconds.
    pub lease: Duration,
    /// Maximum number of deletes in flight. Default: 8.
    pub concurrency: usize,
    /// Undecodable records that a person has checked, as `LOG/PARTITION/OFFSET`. Everything in them
    /// that looks like a digest still counts as a reference. This sweep and all later ones also ignore
    /// each record with the same value, such as a dead letter. Default: none.
    pub ignored_records: BTreeSet<String>,
}

impl Default for SweepSettings {
    fn default() -> Self {
        Self {
            delete: false,
            timing: ProtocolTiming::default(),
            max_share_percent: 50,
            requests_per_second: 500,
            lease: Duration::from_secs(60),
            concurrency: 8,
            ignored_records: BTreeSet::new(),
        }
    }
}

impl SweepSettings {
    /// Checks the settings.
    ///
    /// # Errors
    /// [`geoclaim_common::FaultKind::Configuration`]: names the setting and the allowed values.
    pub fn validate(&self) -> Result<(), Fault> {
        self.timing.validate()?;
        if self.max_share_percent > 100 || self.requests_per_second == 0 || self.concurrency == 0 {
            return Err(Fault::configuration(message!(
                "cannot sweep: max_share_percent must be 0 to 100, requests_per_second and concurrency 1 or more; hint: change the setting that is out of range"
            )));
        }
        // The lease must outlast every delete in flight. Two more seconds allow for clocks that
        // round to whole seconds.
        let least = self.timing.delete_deadline + Duration::from_secs(2);
        if self.lease < least {
            return Err(Fault::configuration(message!(
                "cannot sweep: the lease must outlast a delete; hint: set {} s or more",
                least.as_secs()
            )));
        }
        Ok(())
    }
}
