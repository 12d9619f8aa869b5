//! Counts what a consumer has done with the patches that envelopes offer.

use std::sync::atomic::{AtomicBool, Ordering};

use ::metrics::counter;
use geoclaim_common::telemetry::{self, metrics};
use parking_lot::Mutex;
use serde::Serialize;

/// Numbers of the patches that a consumer has applied, and of those that it could not use.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct PatchCounts {
    /// Bodies that were made from a patch and a base in the cache. They also count as fetched.
    pub applied: u64,
    /// Stored size of these bodies less that of their patches, in bytes.
    pub bytes_saved: u64,
    /// Patches that were left out, because their base was not in the cache or there is no cache.
    pub without_base: u64,
    /// Patches that were missing, damaged or too large, or whose base was damaged. Their bodies were
    /// fetched instead.
    pub failed: u64,
}

/// Live counts of a consumer, which are also metrics.
#[derive(Debug, Default)]
pub(crate) struct PatchCounter {
    counts: Mutex<PatchCounts>,
    has_advised_cache: AtomicBool,
}

impl PatchCounter {
    pub(crate) fn now(&self) -> PatchCounts {
        *self.counts.lock()
    }

    /// Exports the metrics with the value 0, so that their first count is an increase.
    pub(crate) fn announce() {
        let names = [
            metrics::PATCHED_BODIES,
            metrics::BYTES_SAVED_BY_PATCHES,
            metrics::PATCHES_WITHOUT_BASE,
            metrics::FAILED_PATCHES,
        ];
        for name in names {
            counter!(name).increment(0);
        }
    }

    pub(crate) fn count_applied(&self, saved_bytes: u64) {
        counter!(metrics::PATCHED_BODIES).increment(1);
        counter!(metrics::BYTES_SAVED_BY_PATCHES).increment(saved_bytes);
        let mut counts = self.counts.lock();
        counts.applied += 1;
        counts.bytes_saved += saved_bytes;
    }

    pub(crate) fn count_without_base(&self) {
        counter!(metrics::PATCHES_WITHOUT_BASE).increment(1);
        self.counts.lock().without_base += 1;
    }

    pub(crate) fn count_failure(&self) {
        counter!(metrics::FAILED_PATCHES).increment(1);
        self.counts.lock().failed += 1;
    }

    /// Logs that a cache would save downloads. Only the first call does.
    pub(crate) fn advise_cache(&self) {
        if !self.has_advised_cache.swap(true, Ordering::Relaxed) {
            telemetry::patches_need_cache();
        }
    }
}
