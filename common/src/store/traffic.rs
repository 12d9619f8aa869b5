//! Counts what a reader downloads, and notices a source that has stopped answering.

use std::{
    collections::HashMap,
    fmt,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
};

use async_trait::async_trait;
use futures_util::{StreamExt as _, stream, stream::BoxStream};
use object_store::{
    CopyOptions, Error, GetOptions, GetResult, GetResultPayload, ListResult, MultipartUpload,
    ObjectMeta, ObjectStore, PutMultipartOptions, PutOptions, PutPayload, PutResult, Result,
    path::Path,
};
use parking_lot::Mutex;
use tokio::sync::watch;

use super::{
    cause::{StoreFailure, source_of},
    fault_of,
    public::PublicFirst,
    read::RETRY_TIMEOUT,
};
use crate::{Fault, FaultKind, clock::Stopwatch};

/// Number of failed requests for one object after which a source counts as gone, if they have lasted for
/// [`RETRY_TIMEOUT`]. One that has lasted so long is enough.
const FAILURES: usize = 5;

/// Requests to a source, and the bytes of its responses.
#[derive(Debug, Default)]
pub struct Traffic {
    requests: AtomicU64,
    bytes: AtomicU64,
    /// For each object, the number of its failures and the time since the first.
    failures: Mutex<HashMap<Path, (usize, Stopwatch)>>,
    outage: watch::Sender<Option<Fault>>,
}

impl Traffic {
    /// Returns the number of requests.
    pub fn requests(&self) -> u64 {
        self.requests.load(Relaxed)
    }

    /// Returns the number of bytes that have arrived.
    pub fn bytes(&self) -> u64 {
        self.bytes.load(Relaxed)
    }

    /// Completes when an object cannot be read although it was tried several times.
    pub async fn outage(&self) -> Fault {
        let mut outage = self.outage.subscribe();
        let fault = outage
            .wait_for(Option::is_some)
            .await
            .ok()
            .and_then(|fault| fault.clone());
        fault.unwrap_or_else(|| Fault::unavailable("the store does not answer"))
    }

    pub(super) fn add_request(&self) {
        self.requests.fetch_add(1, Relaxed);
    }

    pub(super) fn add_bytes(&self, bytes: u64) {
        self.bytes.fetch_add(bytes, Relaxed);
    }

    /// Counts a temporary failure for an object, and reports an outage if the failures last too
    /// long. `is_long` says that this one request has already lasted that long.
    fn add_failure(&self, path: &Path, error: &Error, is_long: bool) {
        let fault = fault_of(error);
        if fault.kind != FaultKind::Unavailable {
            return;
        }

        let mut failures = self.failures.lock();
        let (count, first_failure) = failures
            .entry(path.clone())
            .or_insert_with(|| (0, Stopwatch::start()));
        *count += 1;

        if is_long || (*count >= FAILURES && first_failure.elapsed() > RETRY_TIMEOUT) {
            let detail = match source_of::<StoreFailure>(error) {
                // The web store names the file itself.
                Some(_) => fault.message,
                None => message!("cannot read {path}: {}", fault.message),
            };
            self.outage.send_replace(Some(Fault::unavailable(detail)));
        }
    }
}

/// Store that can only be read, and reports to a [`Traffic`].
#[derive(Debug)]
pub(super) struct WatchedStore {
    pub(super) store: PublicFirst,
    pub(super) traffic: Arc<Traffic>,
    /// `false` if the store counts its requests and bytes itself.
    pub(super) counts: bool,
}

pub(super) fn unsupported() -> Error {
    let source = "this source only gives single files".into();
    Error::NotSupported { source }
}

impl fmt::Display for WatchedStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.store.usual)
    }
}

#[async_trait]
impl ObjectStore for WatchedStore {
    async fn get_opts(&self, path: &Path, options: GetOptions) -> Result<GetResult> {
        let traffic = Arc::clone(&self.traffic);
        let counts = self.counts;
        if counts {
            traffic.add_request();
        }

        let started = Stopwatch::start();
        let mut result = self
            .store
            .send(|store| {
                let options = options.clone();
                async move { store.get_opts(path, options).await }
            })
            .await
            .inspect_err(|error| {
                traffic.add_failure(path, error, started.elapsed() > RETRY_TIMEOUT)
            })?;

        result.payload = match result.payload {
            GetResultPayload::Stream(pieces) => {
                let path = path.clone();
                let watched = pieces.inspect(move |piece| match piece {
                    Ok(piece) if counts => traffic.add_bytes(piece.len() as u64),
                    Ok(_) => {}
                    Err(error) => traffic.add_failure(&path, error, false),
                });
                GetResultPayload::Stream(watched.boxed())
            }
            file => {
                traffic.add_bytes(result.range.end - result.range.start);
                file
            }
        };
        Ok(result)
    }

    async fn put_opts(&self, _: &Path, _: PutPayload, _: PutOptions) -> Result<PutResult> {
        Err(unsupported())
    }

    async fn put_multipart_opts(
        &self,
        _: &Path,
        _: PutMultipartOptions,
    ) -> Result<Box<dyn MultipartUpload>> {
        Err(unsupported())
    }

    fn delete_stream(
        &self,
        _: BoxStream<'static, Result<Path>>,
    ) -> BoxStream<'static, Result<Path>> {
        stream::iter([Err(unsupported())]).boxed()
    }

    fn list(&self, folder: Option<&Path>) -> BoxStream<'static, Result<ObjectMeta>> {
        self.store.chosen().list(folder)
    }

    async fn list_with_delimiter(&self, folder: Option<&Path>) -> Result<ListResult> {
        self.store
            .send(|store| async move { store.list_with_delimiter(folder).await })
            .await
    }

    async fn copy_opts(&self, _: &Path, _: &Path, _: CopyOptions) -> Result<()> {
        Err(unsupported())
    }
}
