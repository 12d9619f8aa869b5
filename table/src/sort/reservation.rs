//! Limits the memory of the runs that finished sorters keep. A job can have several for each of
//! many tables.

use std::sync::atomic::{AtomicUsize, Ordering};

/// Maximum size of all such runs of the process.
const MAX_BYTES: usize = 64 << 20;

static KEPT_BYTES: AtomicUsize = AtomicUsize::new(0);

/// Permission to keep a run of this size in memory.
#[derive(Debug)]
pub(super) struct RunReservation(usize);

impl RunReservation {
    pub(super) fn try_reserve(bytes: usize) -> Option<Self> {
        let before = KEPT_BYTES.fetch_add(bytes, Ordering::Relaxed);
        // A reservation that is refused is dropped here, which gives its bytes back.
        let reservation = Self(bytes);
        (before + bytes <= MAX_BYTES).then_some(reservation)
    }
}

impl Drop for RunReservation {
    fn drop(&mut self) {
        KEPT_BYTES.fetch_sub(self.0, Ordering::Relaxed);
    }
}
