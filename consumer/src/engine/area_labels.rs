//! Metric of the applied events for each area.

use std::{collections::HashSet, sync::Arc};

use ::metrics::counter;
use geoclaim_common::telemetry::metrics;
use parking_lot::Mutex;

/// Maximum number of areas with a label of their own. Each label is a time series in Prometheus.
const MAX_AREAS: usize = 50;

/// Label that all other areas share.
const OTHER_AREAS: &str = "other";

/// Areas that have a label of their own.
#[derive(Debug, Default)]
pub(super) struct AreaLabels(Mutex<HashSet<String>>);

impl AreaLabels {
    /// Counts an applied event for each of its areas.
    pub(super) fn count(&self, areas: &[Arc<str>]) {
        for area in areas {
            counter!(metrics::AREA_EVENTS, "area" => self.of(area)).increment(1);
        }
    }

    /// Returns the label of an area.
    fn of(&self, area: &str) -> String {
        let mut labels = self.0.lock();
        if !labels.contains(area) {
            if labels.len() >= MAX_AREAS {
                return OTHER_AREAS.to_owned();
            }
            labels.insert(area.to_owned());
        }
        area.to_owned()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_number_of_area_labels_is_bounded() {
        let labels = AreaLabels::default();
        let all: HashSet<String> = (0..1_000)
            .map(|area| labels.of(&area.to_string()))
            .collect();
        assert_eq!(all.len(), MAX_AREAS + 1);
        assert_eq!(
            (labels.of("7"), labels.of("700")),
            ("7".into(), "other".into())
        );
    }
}
