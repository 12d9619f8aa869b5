//! What has become of the patches of a publisher.

use std::sync::Arc;

use ::metrics::counter;
use geoclaim_common::{Fault, telemetry::metrics};
use parking_lot::Mutex;
use serde::Serialize;

/// Numbers of the patches of a publisher.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct PatchReport {
    /// Number of events that were sent with a patch.
    pub patches: u64,
    /// Total size of these patches, in bytes.
    pub patch_bytes: u64,
    /// Stored size of their bodies, less that of the patches: the bytes that each consumer saves if
    /// it has the bases in its cache.
    pub patch_saved_bytes: u64,
    /// Number of patches that were left out, because they or their envelopes would be too large.
    pub patches_too_large: u64,
    /// Number of patches that could not be made or stored. Their events are sent without them.
    pub patch_failures: u64,
}

/// Live counters of the patches of a publisher. Other tasks can read them while it runs.
#[derive(Clone, Debug, Default)]
pub(in crate::publish) struct PatchCounters(Arc<Mutex<PatchReport>>);

impl PatchCounters {
    /// Returns the numbers so far.
    pub(in crate::publish) fn report(&self) -> PatchReport {
        *self.0.lock()
    }

    pub(super) fn sent(&self, patch_bytes: u64, stored_bytes: u64) {
        let saved = stored_bytes.saturating_sub(patch_bytes);
        counter!(metrics::PUBLISHED_PATCHES, "outcome" => "sent").increment(1);
        counter!(metrics::PUBLISHED_PATCH_SAVED_BYTES).increment(saved);
        let mut report = self.0.lock();
        report.patches += 1;
        report.patch_bytes += patch_bytes;
        report.patch_saved_bytes += saved;
    }

    pub(super) fn too_large(&self) {
        counter!(metrics::PUBLISHED_PATCHES, "outcome" => "too_large").increment(1);
        self.0.lock().patches_too_large += 1;
    }

    /// Counts a failure. Only the first one is a warning, because its cause usually lasts.
    pub(super) fn failed(&self, feature_id: &str, fault: &Fault) {
        counter!(metrics::PUBLISHED_PATCHES, "outcome" => "failed").increment(1);
        let is_first = {
            let mut report = self.0.lock();
            report.patch_failures += 1;
            report.patch_failures == 1
        };
        let detail = fault.one_line();
        if is_first {
            tracing::warn!(
                feature_id,
                detail,
                "cannot make a patch, so consumers fetch the whole body; further failures are only counted"
            );
        } else {
            tracing::debug!(feature_id, detail, "cannot make a patch");
        }
    }
}
