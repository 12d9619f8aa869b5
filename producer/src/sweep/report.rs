//! Counters and report of a sweep.

use std::{
    sync::atomic::{AtomicU64, Ordering::Relaxed},
    time::Duration,
};

use geoclaim_common::{Fault, Setting};
use serde::Serialize;

/// Progress counters of a sweep. Other threads can read them during the run.
#[derive(Debug, Default)]
pub struct SweepCounters {
    boundary_seconds: AtomicU64,
    listed: AtomicU64,
    bytes_listed: AtomicU64,
    ignored: AtomicU64,
    references: AtomicU64,
    referenced: AtomicU64,
    young: AtomicU64,
    candidates: AtomicU64,
    bytes_candidates: AtomicU64,
    deletable: AtomicU64,
    deleted: AtomicU64,
    bytes_deleted: AtomicU64,
    spared: AtomicU64,
    unanswered: AtomicU64,
    patches_listed: AtomicU64,
    patches_deleted: AtomicU64,
    patch_bytes_deleted: AtomicU64,
}

/// Numbers of the patches that a sweep has found and deleted. [`SweepReport`] does not count them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct SweptPatches {
    /// Number of patches in the store.
    #[serde(rename = "patches_listed")]
    pub listed: u64,
    /// Number of patches that were deleted, by their age or with their bodies.
    #[serde(rename = "patches_deleted")]
    pub deleted: u64,
    /// Size of the deleted patches, in bytes.
    #[serde(rename = "patch_bytes_deleted")]
    pub bytes_deleted: u64,
}

/// Result of a sweep. `listed` = `referenced` + `young` + `candidates`.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
pub struct SweepReport {
    /// The retention boundary, in seconds; 0 if unknown.
    pub boundary_seconds: u64,
    /// Number of bodies in the store.
    pub listed: u64,
    /// Size of all listed bodies, in bytes.
    pub bytes_listed: u64,
    /// Objects in the folder of bodies that are neither bodies nor patches. The sweep ignores them.
    pub ignored: u64,
    /// Number of references in all logs.
    pub references: u64,
    /// Bodies with a reference.
    pub referenced: u64,
    /// Bodies without a reference that are younger than the boundary.
    pub young: u64,
    /// Bodies without a reference that are older than the boundary.
    pub candidates: u64,
    /// Size of the candidates, in bytes.
    pub bytes_candidates: u64,
    /// Candidates whose grace period is over. They can be deleted.
    pub deletable: u64,
    /// Number of deleted bodies.
    pub deleted: u64,
    /// Size of the deleted bodies, in bytes.
    pub bytes_deleted: u64,
    /// Candidates that were kept because a publisher had written them again.
    pub spared: u64,
    /// Deletes without an answer before the deadline. The next run checks these bodies.
    pub unanswered: u64,
    /// Why the sweep ended early; `None` if it completed.
    pub refused: Option<String>,
    /// Settings whose change can remove that refusal.
    #[doc(hidden)]
    #[serde(skip)]
    pub refusal_settings: Vec<geoclaim_common::Setting>,
    /// Duration of the sweep, in seconds.
    pub seconds: f64,
}

impl SweepCounters {
    pub(super) fn set_boundary(&self, boundary: Duration) {
        self.boundary_seconds.store(boundary.as_secs(), Relaxed);
    }

    pub(super) fn listed(&self, bytes: u64) {
        self.listed.fetch_add(1, Relaxed);
        self.bytes_listed.fetch_add(bytes, Relaxed);
    }

    pub(super) fn ignored(&self) {
        self.ignored.fetch_add(1, Relaxed);
    }

    pub(super) fn reference(&self) {
        self.references.fetch_add(1, Relaxed);
    }

    pub(super) fn referenced(&self) {
        self.referenced.fetch_add(1, Relaxed);
    }

    pub(super) fn young(&self) {
        self.young.fetch_add(1, Relaxed);
    }

    pub(super) fn candidate(&self, bytes: u64, is_deletable: bool) {
        self.candidates.fetch_add(1, Relaxed);
        self.bytes_candidates.fetch_add(bytes, Relaxed);
        self.deletable.fetch_add(is_deletable.into(), Relaxed);
    }

    pub(super) fn deleted(&self, bytes: u64) {
        self.deleted.fetch_add(1, Relaxed);
        self.bytes_deleted.fetch_add(bytes, Relaxed);
    }

    pub(super) fn spared(&self) {
        self.spared.fetch_add(1, Relaxed);
    }

    pub(super) fn unanswered(&self) {
        self.unanswered.fetch_add(1, Relaxed);
    }

    pub(super) fn patch_listed(&self) {
        self.patches_listed.fetch_add(1, Relaxed);
    }

    pub(super) fn patch_deleted(&self, bytes: u64) {
        self.patches_deleted.fetch_add(1, Relaxed);
        self.patch_bytes_deleted.fetch_add(bytes, Relaxed);
    }

    /// Returns the current counts of patches.
    pub fn patches(&self) -> SweptPatches {
        SweptPatches {
            listed: self.patches_listed.load(Relaxed),
            deleted: self.patches_deleted.load(Relaxed),
            bytes_deleted: self.patch_bytes_deleted.load(Relaxed),
        }
    }

    /// Returns an error if more than this share of all bodies would be deleted.
    pub(super) fn check_share(&self, max_percent: u8) -> Result<(), Fault> {
        let deletable = self.deletable.load(Relaxed);
        let listed = self.listed.load(Relaxed);
        if u128::from(deletable) * 100 <= u128::from(listed) * u128::from(max_percent) {
            return Ok(());
        }
        let what = format!(
            "cannot delete {deletable} of {listed} bodies: one run may delete {max_percent} % at most"
        );
        Err(Fault::configuration(format!(
            "{what}; hint: check that the logs include every topic of this store, then raise the share"
        ))
        .about(Setting::MaxShare))
    }

    /// Returns the current counts as a report.
    pub fn report(&self, seconds: f64) -> SweepReport {
        let get = |counter: &AtomicU64| counter.load(Relaxed);
        SweepReport {
            boundary_seconds: get(&self.boundary_seconds),
            listed: get(&self.listed),
            bytes_listed: get(&self.bytes_listed),
            ignored: get(&self.ignored),
            references: get(&self.references),
            referenced: get(&self.referenced),
            young: get(&self.young),
            candidates: get(&self.candidates),
            bytes_candidates: get(&self.bytes_candidates),
            deletable: get(&self.deletable),
            deleted: get(&self.deleted),
            bytes_deleted: get(&self.bytes_deleted),
            spared: get(&self.spared),
            unanswered: get(&self.unanswered),
            refused: None,
            refusal_settings: Vec::new(),
            seconds,
        }
    }
}
