//! Bodies that are on their way into the cache.
//!
//! In a backlog of edits, the base of one patch is the result of the patch before. A record
//! therefore waits for the fetches of its base. That cannot deadlock:
//!
//! - A fetch is announced only when it has its memory, so it does not wait for the budget.
//! - A record looks for such fetches before it announces its own, so it waits only for earlier ones.

use geoclaim_common::Digest;
use parking_lot::Mutex;
use tokio::sync::watch;

/// The announced fetches.
#[derive(Debug, Default)]
pub(super) struct RunningFetches(Mutex<Vec<(Digest, watch::Receiver<()>)>>);

/// Announcement of a fetch. Dropping it ends the wait of later records, whatever its result is.
#[derive(Debug)]
pub(crate) struct AnnouncedFetch(
    #[allow(dead_code, reason = "held for its drop")] watch::Sender<()>,
);

/// The fetches of one body that were in progress at some moment.
#[derive(Debug)]
pub(super) struct EarlierFetches(Vec<watch::Receiver<()>>);

impl RunningFetches {
    pub(super) fn announce(&self, digest: Digest) -> AnnouncedFetch {
        let (sender, receiver) = watch::channel(());
        let mut fetches = self.0.lock();
        fetches.retain(|(_, fetch)| is_running(fetch));
        fetches.push((digest, receiver));
        AnnouncedFetch(sender)
    }

    /// Returns the fetches of a body that are in progress now.
    pub(super) fn of(&self, digest: Digest) -> EarlierFetches {
        EarlierFetches(
            self.0
                .lock()
                .iter()
                .filter(|(other, fetch)| *other == digest && is_running(fetch))
                .map(|(_, fetch)| fetch.clone())
                .collect(),
        )
    }
}

impl EarlierFetches {
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Waits until all have ended.
    pub(super) async fn end(self) {
        for mut fetch in self.0 {
            // Nothing is ever sent, so this returns when the sender is dropped.
            let _ = fetch.changed().await;
        }
    }
}

fn is_running(fetch: &watch::Receiver<()>) -> bool {
    fetch.has_changed().is_ok()
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;

    use super::*;

    #[tokio::test]
    async fn a_record_waits_for_all_earlier_fetches_of_its_base_and_for_no_later_one() {
        let running = RunningFetches::default();
        let base = Digest::of(b"base");
        let _other = running.announce(Digest::of(b"other"));
        assert!(running.of(base).is_empty());
        let (first, second) = (running.announce(base), running.announce(base));
        let mut waiting = Box::pin(running.of(base).end());
        let _later = running.announce(base);
        drop(second);
        assert!(waiting.as_mut().now_or_never().is_none());
        drop(first);
        assert!(waiting.now_or_never().is_some());
    }
}
