//! Stops a download at its limit or before the disk is full, and reports its progress.

use std::{path::Path, time::Duration};

use super::{
    meter::{Disk, DownloadMeter, RowCount, size_text},
    request::WebInput,
};
use crate::{Fault, FaultKind, Setting, clock::Stopwatch, platform, web::DOWNLOAD_PROGRESS};

/// Maximum space that a download leaves free on its disk, in bytes. On a small disk, it leaves a
/// tenth of the free space.
const RESERVE_BYTES: u64 = 1 << 30;

/// Number of bytes between two checks of the free space.
const DISK_CHECK_BYTES: u64 = 256 << 10;

/// Time between two reports.
const REPORT_INTERVAL: Duration = Duration::from_secs(1);

impl WebInput {
    /// Limits the size of the download, and watches the disk of its folder.
    #[must_use]
    pub fn limited(mut self, max_bytes: u64, folder: &Path) -> Self {
        let meter = self.meter.get_mut();
        meter.max_bytes = max_bytes;
        meter.disk = platform::free_bytes(folder).map(|free_bytes| Disk {
            folder: folder.to_owned(),
            reserve_bytes: RESERVE_BYTES.min(free_bytes / 10),
        });
        self
    }

    /// Forgets what has arrived, because it has been deleted.
    pub fn restart_count(&self) {
        let mut meter = self.meter.lock();
        meter.bytes = 0;
        meter.expected_bytes = None;
        meter.rows = None;
    }

    /// Notes how many rows of a service have arrived.
    pub fn count_rows(&self, done: u64, total: u64) {
        self.meter.lock().rows = Some(RowCount { done, total });
    }

    /// Counts bytes before they are written.
    ///
    /// # Errors
    /// Returns an error if the download exceeds its limit, or if the disk is nearly full.
    pub fn count_bytes(&self, bytes: usize) -> Result<(), Fault> {
        let mut meter = self.meter.lock();
        let bytes_before = meter.bytes;
        meter.bytes += bytes as u64;
        if meter.bytes > meter.max_bytes {
            return Err(self.too_large(meter.max_bytes));
        }
        if bytes_before / DISK_CHECK_BYTES != meter.bytes / DISK_CHECK_BYTES {
            self.check_disk(&meter, bytes as u64)?;
        }

        if meter.last_report.elapsed() >= REPORT_INTERVAL {
            meter.last_report = Stopwatch::start();
            meter.has_reported = true;
            let progress = meter.progress();
            let expected_bytes = if meter.rows.is_some() {
                None
            } else {
                meter.expected_bytes
            };
            tracing::info!(
                target: DOWNLOAD_PROGRESS,
                bytes = meter.bytes,
                expected_bytes,
                "downloaded {progress} from {}",
                self.shown()
            );
        }
        Ok(())
    }

    /// Checks that the disk can take further bytes.
    ///
    /// # Errors
    /// Returns an error if they would nearly fill it.
    pub fn check_disk_space(&self, bytes: u64) -> Result<(), Fault> {
        self.check_disk(&self.meter.lock(), bytes)
    }

    fn check_disk(&self, meter: &DownloadMeter, bytes: u64) -> Result<(), Fault> {
        if let Some(disk) = &meter.disk
            && let Some(free_bytes) = platform::free_bytes(&disk.folder)
            && free_bytes < disk.reserve_bytes.saturating_add(bytes)
        {
            let cause = message!(
                "it has {} or more, and the disk for temporary files has only {} left; hint: make room, or choose another directory",
                size_text(meter.bytes),
                size_text(free_bytes)
            );
            let fault = self.fault(FaultKind::Unavailable, cause);
            return Err(fault.about(Setting::SpoolDirectory));
        }
        Ok(())
    }

    /// Notes the length that the server has announced for a file.
    pub(super) fn expect_bytes(&self, bytes: u64) -> Result<(), Fault> {
        self.meter.lock().expected_bytes = Some(bytes);
        self.check_size(bytes)
    }

    pub(super) fn check_size(&self, bytes: u64) -> Result<(), Fault> {
        let max_bytes = self.meter.lock().max_bytes;
        if bytes > max_bytes {
            return Err(self.too_large(max_bytes));
        }
        Ok(())
    }

    fn too_large(&self, max_bytes: u64) -> Fault {
        let cause = message!(
            "it has more than {}, the limit of a download; hint: if it really is so large, raise the limit",
            size_text(max_bytes)
        );
        self.fault(FaultKind::TooLarge, cause)
            .about(Setting::DownloadBytes)
    }
}
