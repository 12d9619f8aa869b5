//! Counters and report of a sweep.

use geoclaim_common::{Fault, Message, Setting};
use parking_lot::Mutex;
use serde::Serialize;

/// Progress counters of a sweep. Other threads can read them during the run.
#[derive(Debug, Default)]
pub struct SweepCounters {
    pub(super) bodies: Mutex<SweepReport>,
    pub(super) patches: Mutex<SweptPatches>,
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
    pub refused: Option<Message>,
    /// Duration of the sweep, in seconds.
    pub seconds: f64,
}

impl SweepCounters {
    pub(super) fn listed(&self, bytes: u64) {
        let mut bodies = self.bodies.lock();
        bodies.listed += 1;
        bodies.bytes_listed += bytes;
    }

    pub(super) fn candidate(&self, bytes: u64, is_deletable: bool) {
        let mut bodies = self.bodies.lock();
        bodies.candidates += 1;
        bodies.bytes_candidates += bytes;
        bodies.deletable += u64::from(is_deletable);
    }

    pub(super) fn deleted(&self, bytes: u64) {
        let mut bodies = self.bodies.lock();
        bodies.deleted += 1;
        bodies.bytes_deleted += bytes;
    }

    pub(super) fn patch_deleted(&self, bytes: u64) {
        let mut patches = self.patches.lock();
        patches.deleted += 1;
        patches.bytes_deleted += bytes;
    }

    /// Returns the current counts of patches.
    pub fn patches(&self) -> SweptPatches {
        *self.patches.lock()
    }

    /// Returns an error if more than this share of all bodies would be deleted.
    pub(super) fn check_share(&self, max_percent: u8) -> Result<(), Fault> {
        let SweepReport {
            deletable, listed, ..
        } = *self.bodies.lock();
        if u128::from(deletable) * 100 <= u128::from(listed) * u128::from(max_percent) {
            return Ok(());
        }
        let what = format!(
            "cannot delete {deletable} of {listed} bodies: one run may delete {max_percent} % at most"
        );
        Err(Fault::configuration(message!(
            "{what}; hint: check that the logs include every topic of this store, then raise the share"
        ))
        .about(Setting::MaxShare))
    }

    /// Returns the current counts as a report.
    pub fn report(&self, seconds: f64) -> SweepReport {
        SweepReport {
            seconds,
            ..self.bodies.lock().clone()
        }
    }
}
