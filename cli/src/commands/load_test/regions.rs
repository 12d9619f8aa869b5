//! Results of the regions of a fleet.

use serde::Serialize;

use super::consumers::ProcessUse;
use crate::output;

/// Result of one region of a fleet.
#[derive(Serialize)]
pub(super) struct RegionOutput {
    pub(super) aoi: String,
    #[serde(flatten)]
    pub(super) used: ProcessUse,
    /// Number of its features that are right.
    pub(super) features: u64,
    /// Whether the copy is equal to the topic.
    pub(super) verified: bool,
}

/// Prints a line for each region.
pub(super) fn print(regions: &[RegionOutput]) {
    for (number, region) in (1..).zip(regions) {
        let ProcessUse {
            broker_bytes,
            store_bytes,
            cpu_seconds,
            ..
        } = region.used;
        let broker =
            broker_bytes.map(|bytes| format!("{} from the broker, ", output::bytes(bytes)));
        output::line(&format!(
            "region {number:<6} {}{} from the store, {cpu_seconds:.1} s of CPU time; {} features right, {}",
            broker.unwrap_or_default(),
            output::bytes(store_bytes),
            region.features,
            if region.verified {
                "verified"
            } else {
                "NOT EQUAL"
            },
        ));
    }
}
