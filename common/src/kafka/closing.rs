//! Closes clients without a wait for that.
//!
//! When the binding drops a consumer, it notices the end only after a poll of 100 ms. It also logs an error for one
//! that was closed before.

use std::{
    sync::atomic::{AtomicUsize, Ordering},
    thread,
    time::Duration,
};

use crate::clock::Stopwatch;

/// Number of the threads that close clients.
static CLOSING: AtomicUsize = AtomicUsize::new(0);

/// Closes clients that have nothing left to send, on a thread for which neither a job nor a runtime waits.
pub(super) fn drop_unawaited(clients: impl Send + 'static) {
    CLOSING.fetch_add(1, Ordering::Relaxed);
    let closing = thread::Builder::new().spawn(move || {
        drop(clients);
        CLOSING.fetch_sub(1, Ordering::Relaxed);
    });
    // Without a thread, the clients were dropped here.
    if closing.is_err() {
        CLOSING.fetch_sub(1, Ordering::Relaxed);
    }
}

/// Waits until the clients of ended jobs are closed, but at most for `timeout`. Their threads hold locks, which a
/// forked child would inherit. Blocks.
pub fn wait_for_closed_clients(timeout: Duration) {
    let waiting = Stopwatch::start();
    while CLOSING.load(Ordering::Relaxed) > 0 && waiting.elapsed() < timeout {
        thread::sleep(Duration::from_millis(2));
    }
}
