//! Cache of the marks on damaged bodies.

use std::time::Duration;

use geoclaim_common::{
    ClaimCheck,
    clock::Stopwatch,
    store::{DamagedBodies, Store, unmark_damaged},
    telemetry,
};
use parking_lot::Mutex;

/// How long the list of marks is cached.
const CACHED: Duration = Duration::from_secs(60);

/// Marks that consumers and audits have left on bodies with a wrong digest.
#[derive(Debug, Default)]
pub(super) struct DamageMarks {
    /// Last list and its age.
    list: Mutex<Option<(DamagedBodies, Stopwatch)>>,
}

impl DamageMarks {
    /// Returns whether a body is marked as damaged.
    pub(super) async fn has(&self, store: &Store, claim: ClaimCheck) -> bool {
        if let Some((marks, since)) = &*self.list.lock()
            && since.elapsed() < CACHED
        {
            return marks.has(claim);
        }

        // A publisher without permission to list cannot see the marks, but can still publish.
        let marks = DamagedBodies::list(store).await.unwrap_or_else(|fault| {
            telemetry::minor_failure("list the marks of damaged bodies", &fault);
            DamagedBodies::default()
        });
        let is_damaged = marks.has(claim);
        *self.list.lock() = Some((marks, Stopwatch::start()));
        is_damaged
    }

    /// Removes the mark of a body that was written again.
    pub(super) async fn remove(&self, store: &Store, claim: ClaimCheck) {
        if let Some((marks, _)) = &mut *self.list.lock() {
            marks.remove(claim);
        }
        if let Err(fault) = unmark_damaged(store, claim).await {
            telemetry::minor_failure("remove the mark of a damaged body", &fault);
        }
    }
}
