//! Bounds of the requests that a job has in flight, and the queue of its uploads.

use std::{collections::HashSet, time::Duration};

use bytes::Bytes;
use geoclaim_common::{Fault, clock::Stopwatch, store::Store};
use object_store::{ObjectStoreExt as _, path::Path};
use tokio::task::{JoinError, JoinSet};

use crate::base::worker::Worker;

/// Most requests in flight. A distant store answers these in the time of one.
pub const TRANSFERS: usize = 32;

/// The same for files of many megabytes.
pub const LARGE_TRANSFERS: usize = 4;

/// Size of the files in flight from which no further transfer starts, in bytes.
pub(super) const TRANSFER_BYTES: u64 = 16 << 20;

/// The same for the first uploads, before the speed of the line is known.
const FIRST_UPLOAD_BYTES: u64 = 512 << 10;

/// Duration of an upload that shows a full line. More uploads would then only come closer to their
/// timeouts.
const SLOW_UPLOAD: Duration = Duration::from_secs(8);

/// Returns how many of the files with these sizes are checked at the same time.
pub fn transfers_for(sizes: impl Iterator<Item = u64>) -> usize {
    let largest = sizes.fold(1, u64::max);
    ((TRANSFER_BYTES / largest) as usize).clamp(LARGE_TRANSFERS, TRANSFERS)
}

/// Returns the error for a transfer whose task has ended without a result.
pub(super) fn interrupted(error: JoinError) -> Fault {
    Fault::unavailable(error.to_string())
}

/// An upload that has succeeded.
struct FinishedUpload {
    held_bytes: u64,
    written_bytes: u64,
    duration: Duration,
}

/// The uploads of a job, which run in any order. Dropping the queue cancels them.
///
/// Nothing may refer to a file before [`finish`](Self::finish) has returned.
pub struct UploadQueue<'w> {
    running: JoinSet<Result<FinishedUpload, Fault>>,
    /// Keys of all uploads so far. Stores limit the rate of writes to one key.
    keys: HashSet<Path>,
    held_bytes: u64,
    allowed_bytes: u64,
    written_bytes: u64,
    /// The worker that waits for the uploads.
    pub worker: &'w Worker,
}

impl<'w> UploadQueue<'w> {
    /// Makes an empty queue.
    pub fn new(worker: &'w Worker) -> Self {
        Self {
            running: JoinSet::new(),
            keys: HashSet::new(),
            held_bytes: 0,
            allowed_bytes: FIRST_UPLOAD_BYTES,
            written_bytes: 0,
            worker,
        }
    }

    /// Starts the upload of a file, and waits until there is room for another one.
    pub fn put(&mut self, store: &Store, key: Path, file: Bytes) -> Result<(), Fault> {
        let store = Store::clone(store);
        let bytes = file.len() as u64;
        self.start(key.clone(), bytes, async move {
            store.put(&key, file.into()).await?;
            Ok(bytes)
        })
    }

    /// Does the same for an `upload` that keeps `held_bytes` in memory, and returns the number of
    /// bytes that it has written. Uploads with one key must have the same content.
    pub fn start(
        &mut self,
        key: Path,
        held_bytes: u64,
        upload: impl Future<Output = Result<u64, Fault>> + Send + 'static,
    ) -> Result<(), Fault> {
        if !self.keys.insert(key) {
            return Ok(());
        }

        self.held_bytes += held_bytes;
        let timed_upload = async move {
            let started = Stopwatch::start();
            let written_bytes = upload.await?;
            Ok(FinishedUpload {
                held_bytes,
                written_bytes,
                duration: started.elapsed(),
            })
        };
        self.running.spawn_on(timed_upload, &self.worker.runtime);

        while let Some(result) = self.running.try_join_next() {
            self.count(&result.map_err(interrupted)??);
        }
        while self.running.len() >= TRANSFERS || self.held_bytes > self.allowed_bytes {
            self.wait_for_one()?;
        }
        Ok(())
    }

    /// Waits until all files are in the store. Returns the number of bytes that were written.
    pub fn finish(mut self) -> Result<u64, Fault> {
        while !self.running.is_empty() {
            self.wait_for_one()?;
        }
        Ok(self.written_bytes)
    }

    fn wait_for_one(&mut self) -> Result<(), Fault> {
        let next = self.running.join_next();
        if let Some(result) = self.worker.wait(async { Ok(next.await) })? {
            self.count(&result.map_err(interrupted)??);
        }
        Ok(())
    }

    fn count(&mut self, upload: &FinishedUpload) {
        self.held_bytes -= upload.held_bytes;
        self.written_bytes += upload.written_bytes;
        self.allowed_bytes = allowed_after(self.allowed_bytes, upload);
    }
}

/// Returns the size that may be in flight after an upload. It doubles with each round trip while the
/// uploads are quick, and halves while they are slow.
fn allowed_after(allowed_bytes: u64, upload: &FinishedUpload) -> u64 {
    let next = if upload.duration < SLOW_UPLOAD {
        allowed_bytes + upload.held_bytes
    } else {
        allowed_bytes.saturating_sub(upload.held_bytes / 2)
    };
    next.clamp(FIRST_UPLOAD_BYTES, TRANSFER_BYTES)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the longest upload, and the last size in flight, on a line that all uploads share.
    fn on_line(bytes_per_second: u64) -> (Duration, u64) {
        let held_bytes = 200 << 10;
        let mut allowed_bytes = FIRST_UPLOAD_BYTES;
        let mut longest = Duration::ZERO;
        for _ in 0..1_000 {
            let upload = FinishedUpload {
                held_bytes,
                written_bytes: held_bytes,
                duration: Duration::from_secs((allowed_bytes + held_bytes) / bytes_per_second),
            };
            longest = longest.max(upload.duration);
            allowed_bytes = allowed_after(allowed_bytes, &upload);
        }
        (longest, allowed_bytes)
    }

    #[test]
    fn uploads_fill_a_fast_line_and_stay_within_their_timeouts_on_a_slow_one() {
        assert_eq!(on_line(10 << 20).1, TRANSFER_BYTES);
        for bytes_per_second in [32 << 10, 128 << 10, 1 << 20] {
            assert!(on_line(bytes_per_second).0 < Duration::from_secs(30));
        }
    }
}
