//! Downloads parts ahead of their reader, verifies them, and decodes them on other threads.

use std::{
    collections::VecDeque,
    sync::atomic::{AtomicBool, Ordering::Relaxed},
};

use bytes::Bytes;
use futures_util::future::BoxFuture;
use geoclaim_common::{Digest, Fault, task::spawned};
use object_store::path::Path;
use tokio::task::JoinError;

use super::{
    FeatureRow, Manifest, Snapshots,
    manifest::PartFile,
    part::{self, PartRow},
    snapshots::{PART_BYTES, damaged},
    transfers::{TRANSFER_BYTES, TRANSFERS, interrupted},
};
use crate::{base::worker::Worker, topics::blocking};

/// Most parts that are decoded ahead of their reader.
const DECODED_PARTS: usize = 4;

/// Size of their files from which no further one is decoded, in bytes. Rows need several times that.
const DECODED_BYTES: u64 = 4 << 20;

/// A downloaded part whose digest is right.
pub struct VerifiedPart {
    key: Path,
    file: Bytes,
}

impl VerifiedPart {
    /// Returns what `decode` makes of the file. The Parquet library can panic in one that is no part.
    pub fn decoded<T>(
        self,
        decode: impl FnOnce(Bytes) -> parquet::errors::Result<T>,
    ) -> Result<T, Fault> {
        match std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| decode(self.file))) {
            Ok(decoded) => decoded.map_err(|why| damaged(&self.key, &why.to_string())),
            Err(_) => Err(damaged(&self.key, &"it is no valid Parquet")),
        }
    }
}

/// Work on a part. It is a task, so that it continues while the thread of the reader works.
struct PartTask<T> {
    task: BoxFuture<'static, Result<Result<T, Fault>, JoinError>>,
    file_bytes: u64,
}

impl<T: Send + 'static> PartTask<T> {
    fn start(
        file_bytes: u64,
        worker: &Worker,
        work: impl Future<Output = Result<T, Fault>> + Send + 'static,
    ) -> Self {
        let _runtime = worker.runtime.enter();
        let task = spawned(work);
        Self { task, file_bytes }
    }

    async fn result(self) -> Result<T, Fault> {
        self.task.await.map_err(interrupted)?
    }
}

fn bytes_of<T>(tasks: &VecDeque<PartTask<T>>) -> u64 {
    tasks.iter().map(|task| task.file_bytes).sum()
}

/// The parts of a reader, in their order: those that are decoded, then those that are only
/// downloaded, and then those that wait.
struct DownloadQueue<'w, T, F> {
    folder: Snapshots,
    read: F,
    decoding: VecDeque<PartTask<T>>,
    downloading: VecDeque<PartTask<VerifiedPart>>,
    waiting: std::vec::IntoIter<PartFile>,
    worker: &'w Worker,
}

impl<T, F> DownloadQueue<'_, T, F>
where
    T: Send + 'static,
    F: FnOnce(VerifiedPart) -> Result<T, Fault> + Clone + Send + 'static,
{
    fn start_downloads(&mut self) {
        while self.decoding.len() + self.downloading.len() < TRANSFERS
            && bytes_of(&self.decoding) + bytes_of(&self.downloading) < TRANSFER_BYTES
            && let Some(part) = self.waiting.next()
        {
            let folder = self.folder.clone();
            let progress = self.worker.progress.clone();
            let file_bytes = part.bytes.min(PART_BYTES);
            let download = async move {
                let key = folder.key_of(&part)?;
                let file = folder.verified_part(&part).await?;
                progress.add_bytes(file.len() as u64);
                Ok(VerifiedPart { key, file })
            };
            let task = PartTask::start(file_bytes, self.worker, download);
            self.downloading.push_back(task);
        }
    }

    fn start_decoding(&mut self) {
        while self.decoding.len() < DECODED_PARTS
            && bytes_of(&self.decoding) < DECODED_BYTES
            && let Some(download) = self.downloading.pop_front()
        {
            let read = self.read.clone();
            let file_bytes = download.file_bytes;
            let decode = async move {
                let part = download.result().await?;
                blocking(move || read(part)).await
            };
            let task = PartTask::start(file_bytes, self.worker, decode);
            self.decoding.push_back(task);
        }
    }

    fn next_part(&mut self) -> Option<Result<T, Fault>> {
        self.start_downloads();
        self.start_decoding();
        let first = self.decoding.pop_front()?;
        Some(self.worker.wait(first.result()))
    }
}

impl Snapshots {
    /// Returns the file of a part, if its digest is right.
    pub async fn verified_part(&self, part: &PartFile) -> Result<Bytes, Fault> {
        if let Some(file) = self.fetched.get(&part.sha256) {
            return Ok(file);
        }
        let key = self.key_of(part)?;
        let is_right = AtomicBool::new(false);
        let is_whole = |file: &[u8]| {
            is_right.store(Digest::of(file).to_string() == part.sha256, Relaxed);
            is_right.load(Relaxed)
        };
        let max_bytes = part.bytes.min(PART_BYTES);
        let file = self.read_whole(&key, max_bytes, is_whole).await?;
        if !is_right.into_inner() {
            return Err(damaged(&key, &"its digest is wrong"));
        }
        Ok(file)
    }

    /// Downloads and verifies parts, and returns the rows of one after the other.
    pub fn rows<'a, R: PartRow>(
        &self,
        parts: Vec<PartFile>,
        worker: &'a Worker,
    ) -> impl Iterator<Item = Result<Vec<R>, Fault>> + use<'a, R> {
        self.read_parts(parts, worker, |part| {
            part::decode(part.file).map_err(|why| damaged(&part.key, &why.to_string()))
        })
    }

    /// Downloads and verifies parts, and passes them to `read` on other threads. The results keep their order.
    pub fn read_parts<'a, T, F>(
        &self,
        parts: Vec<PartFile>,
        worker: &'a Worker,
        read: F,
    ) -> impl Iterator<Item = Result<T, Fault>> + use<'a, T, F>
    where
        T: Send + 'static,
        F: FnOnce(VerifiedPart) -> Result<T, Fault> + Clone + Send + 'static,
    {
        let mut queue = DownloadQueue {
            folder: self.clone(),
            read,
            decoding: VecDeque::new(),
            downloading: VecDeque::new(),
            waiting: parts.into_iter(),
            worker,
        };
        std::iter::from_fn(move || queue.next_part())
    }

    /// Passes the value of each record in a snapshot to `visit`.
    pub fn envelopes(
        &self,
        manifest: &Manifest,
        worker: &Worker,
        mut visit: impl FnMut(&[u8]) -> Result<(), Fault>,
    ) -> Result<(), Fault> {
        for rows in self.rows::<FeatureRow>(manifest.parts.clone(), worker) {
            rows?.iter().try_for_each(|row| visit(&row.envelope))?;
        }
        Ok(())
    }
}
