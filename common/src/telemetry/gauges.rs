//! Gauges that several jobs of a process set. If each set them directly, a healthy job would hide the
//! value of one in trouble.
//!
//! A recorder exports the last value of a gauge until the process ends, and the `metrics` facade
//! cannot remove one. So a gauge becomes 0 when its last job has withdrawn.

use std::{
    collections::BTreeMap,
    sync::atomic::{AtomicU64, Ordering},
};

use ::metrics::{Label, gauge};
use parking_lot::Mutex;

use super::scope::topic_labels;

/// Name and labels of a gauge.
type GaugeName = (&'static str, Vec<Label>);

static GAUGES: Mutex<BTreeMap<GaugeName, GaugeParts>> = Mutex::new(BTreeMap::new());

/// The value of each job for one gauge.
struct GaugeParts {
    combine: fn(f64, f64) -> f64,
    values: BTreeMap<u64, f64>,
}

impl GaugeParts {
    fn export(&self, (name, labels): &GaugeName) {
        let value = self.values.values().copied().reduce(self.combine);
        gauge!(*name, labels.clone()).set(value.unwrap_or(0.0));
    }
}

/// The part of one job in the gauges of its process. Dropping it withdraws its values.
///
/// If it is made in the [scope](super::TopicScope) of a topic, its sums and maxima are those of that topic.
#[derive(Debug)]
pub struct JobGauges {
    id: u64,
    labels: Vec<Label>,
}

impl Default for JobGauges {
    fn default() -> Self {
        static NEXT: AtomicU64 = AtomicU64::new(0);
        Self {
            id: NEXT.fetch_add(1, Ordering::Relaxed),
            labels: topic_labels(&[]),
        }
    }
}

impl JobGauges {
    /// Sets the value of this job in a gauge that shows the sum of all jobs.
    pub fn set_in_sum(&self, name: &'static str, value: f64) {
        self.set((name, self.labels.clone()), value, |a, b| a + b);
    }

    /// Sets the value of this job in a gauge that shows the greatest value of all jobs.
    pub fn set_in_max(&self, name: &'static str, value: f64) {
        self.set((name, self.labels.clone()), value, f64::max);
    }

    pub(crate) fn set(&self, name: GaugeName, value: f64, combine: fn(f64, f64) -> f64) {
        let mut gauges = GAUGES.lock();
        let parts = gauges.entry(name.clone()).or_insert(GaugeParts {
            combine,
            values: BTreeMap::new(),
        });
        parts.values.insert(self.id, value);
        parts.export(&name);
    }

    /// Withdraws the values of this job. A gauge of no other job becomes 0.
    pub fn withdraw(&self) {
        GAUGES.lock().retain(|name, parts| {
            if parts.values.remove(&self.id).is_some() {
                parts.export(name);
            }
            !parts.values.is_empty()
        });
    }
}

impl Drop for JobGauges {
    fn drop(&mut self) {
        self.withdraw();
    }
}
