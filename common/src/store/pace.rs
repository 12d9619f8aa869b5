//! Timeout of a download that depends on its progress, not on its length.

use std::{
    fmt::Display,
    pin::pin,
    sync::atomic::{AtomicUsize, Ordering},
    time::Duration,
};

use crate::Fault;

/// Time in which a transfer must make progress.
pub(crate) const SILENCE: Duration = Duration::from_secs(30);

/// Number of bytes that count as progress. A server that sends fewer could hold a record for years.
const PROGRESS_BYTES: usize = 8 << 10;

/// Counter of the bytes that a download receives.
#[derive(Debug, Default)]
pub(crate) struct DownloadPace(AtomicUsize);

impl DownloadPace {
    pub(crate) fn add(&self, piece: &[u8]) {
        self.0.fetch_add(piece.len(), Ordering::Relaxed);
    }

    /// Runs a download as long as it makes progress in each `period`.
    pub(crate) async fn watch<T>(
        &self,
        object: impl Display,
        period: Duration,
        download: impl Future<Output = Result<T, Fault>>,
    ) -> Result<T, Fault> {
        let mut download = pin!(download);
        loop {
            if let Ok(result) = tokio::time::timeout(period, &mut download).await {
                return result;
            }
            let received = self.0.swap(0, Ordering::Relaxed);
            if received < PROGRESS_BYTES {
                return Err(Fault::unavailable(message!(
                    "cannot fetch {object}: timeout, because only {received} bytes arrived in {} s",
                    period.as_secs()
                )));
            }
        }
    }
}
