//! What the clients of one job know about their logins.

use std::sync::atomic::{AtomicBool, Ordering};

/// State that the clients of a job share.
#[derive(Debug, Default)]
pub(super) struct Logins {
    has_succeeded: AtomicBool,
    has_failed: AtomicBool,
}

impl Logins {
    pub(super) fn note_success(&self) {
        self.has_succeeded.store(true, Ordering::Relaxed);
    }

    /// Returns whether the settings of the job have worked once. A refusal can then be one that passes.
    pub(super) fn has_succeeded(&self) -> bool {
        self.has_succeeded.load(Ordering::Relaxed)
    }

    pub(super) fn note_failure(&self) {
        self.has_failed.store(true, Ordering::Relaxed);
    }

    /// Returns whether a login has failed since the last call.
    pub(super) fn take_failure(&self) -> bool {
        self.has_failed.swap(false, Ordering::Relaxed)
    }
}
