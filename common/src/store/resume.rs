//! Store that continues where `object_store` gives up: after a broken connection, and while it is busy.
//!
//! `object_store` continues a download only three times, and only in its first 30 seconds.

use std::{fmt, ops::Range, sync::Arc};

use async_trait::async_trait;
use bytes::Bytes;
use futures_util::{StreamExt as _, TryStreamExt as _, stream, stream::BoxStream};
use object_store::{
    CopyOptions, Error, GetOptions, GetResult, GetResultPayload, ListResult, MultipartUpload,
    ObjectMeta, ObjectStore, ObjectStoreExt as _, PutMultipartOptions, PutOptions, PutPayload,
    PutResult, Result, path::Path,
};

use super::{
    Store, fault_of,
    layout::{RELEASES, SELF_TESTS, STATE, TOPICS},
    outlast_busy,
};
use crate::{
    FaultKind,
    fault::{RetrySettings, pause},
    telemetry,
};

/// Maximum number of attempts in a row that receive nothing.
const ATTEMPTS: u32 = 3;

/// Folders whose requests wait for a busy store. Bodies and leases have their own deadlines.
const RETRIED_FOLDERS: [&str; 4] = [STATE, RELEASES, TOPICS, SELF_TESTS];

/// Number of objects that are deleted at the same time.
const DELETES: usize = 20;

/// Sends a request about a key or a folder. In some folders, it is retried while the store is busy.
async fn send<T, F: Future<Output = Result<T>>>(
    path: Option<&Path>,
    mut request: impl FnMut() -> F,
) -> Result<T> {
    let folder = path.and_then(|path| path.as_ref().split('/').next());
    if folder.is_some_and(|folder| RETRIED_FOLDERS.contains(&folder)) {
        outlast_busy(request).await
    } else {
        request().await
    }
}

pub(super) fn resuming(store: impl ObjectStore) -> Store {
    Arc::new(ResumingStore(Arc::new(store)))
}

#[derive(Debug)]
struct ResumingStore(Store);

/// Download in progress.
struct Download {
    store: Store,
    path: Path,
    /// Options that select the same version of the object.
    options: GetOptions,
    /// Bytes that have not arrived yet.
    remaining: Range<u64>,
    pieces: BoxStream<'static, Result<Bytes>>,
}

impl Download {
    /// Returns the next piece of a download, or `None` at its end. After a temporary error,
    /// requests the remaining bytes of the same version of the object.
    async fn next(mut self) -> Result<Option<(Bytes, Self)>> {
        let mut failures = 0;
        loop {
            let error = match self.pieces.next().await {
                Some(Ok(piece)) => {
                    self.remaining.start += piece.len() as u64;
                    return Ok(Some((piece, self)));
                }
                Some(Err(error)) if !self.remaining.is_empty() => error,
                _ => return Ok(None),
            };

            failures += 1;
            let fault = fault_of(&error);
            let is_replaced = matches!(error, Error::Precondition { .. });
            if failures > ATTEMPTS || is_replaced || fault.kind != FaultKind::Unavailable {
                return Err(error);
            }

            telemetry::minor_failure("download without a break", &fault);
            tokio::time::sleep(pause(failures, &RetrySettings::default())).await;
            let rest = GetOptions {
                range: Some(self.remaining.clone().into()),
                ..self.options.clone()
            };
            self.pieces = match self.store.get_opts(&self.path, rest).await {
                Ok(result) if result.meta.e_tag == self.options.if_match => result.into_stream(),
                // The server ignores `If-Match`.
                Ok(_) => return Err(error),
                // The next round counts this as a further failure.
                Err(error) => stream::iter([Err(error)]).boxed(),
            };
        }
    }
}

impl fmt::Display for ResumingStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.0)
    }
}

#[async_trait]
impl ObjectStore for ResumingStore {
    async fn get_opts(&self, path: &Path, options: GetOptions) -> Result<GetResult> {
        let mut result = send(Some(path), || self.0.get_opts(path, options.clone())).await?;
        // Without an ETag, the rest could be that of another object.
        result.payload = match (result.payload, result.meta.e_tag.clone()) {
            (GetResultPayload::Stream(pieces), if_match @ Some(_)) if !options.head => {
                let download = Download {
                    store: Arc::clone(&self.0),
                    path: path.clone(),
                    options: GetOptions {
                        if_match,
                        ..options
                    },
                    remaining: result.range.clone(),
                    pieces,
                };
                GetResultPayload::Stream(stream::try_unfold(download, Download::next).boxed())
            }
            (payload, _) => payload,
        };
        Ok(result)
    }

    async fn put_opts(
        &self,
        path: &Path,
        bytes: PutPayload,
        options: PutOptions,
    ) -> Result<PutResult> {
        send(Some(path), || {
            self.0.put_opts(path, bytes.clone(), options.clone())
        })
        .await
    }

    async fn put_multipart_opts(
        &self,
        path: &Path,
        options: PutMultipartOptions,
    ) -> Result<Box<dyn MultipartUpload>> {
        self.0.put_multipart_opts(path, options).await
    }

    fn delete_stream(
        &self,
        paths: BoxStream<'static, Result<Path>>,
    ) -> BoxStream<'static, Result<Path>> {
        let store = Arc::clone(&self.0);
        paths
            .map_ok(move |path| {
                let store = Arc::clone(&store);
                async move {
                    send(Some(&path), || store.delete(&path)).await?;
                    Ok(path)
                }
            })
            .try_buffered(DELETES)
            .boxed()
    }

    fn list(&self, folder: Option<&Path>) -> BoxStream<'static, Result<ObjectMeta>> {
        let store = Arc::clone(&self.0);
        let folder = folder.cloned();
        // Only the first page can be requested again without repeating objects.
        let begin = async move {
            send(folder.as_ref(), || async {
                let mut objects = store.list(folder.as_ref()).fuse();
                let first = objects.try_next().await?;
                Ok(stream::iter(first.map(Ok)).chain(objects))
            })
            .await
        };
        stream::once(begin).try_flatten().boxed()
    }

    fn list_with_offset(
        &self,
        folder: Option<&Path>,
        after: &Path,
    ) -> BoxStream<'static, Result<ObjectMeta>> {
        self.0.list_with_offset(folder, after)
    }

    async fn list_with_delimiter(&self, folder: Option<&Path>) -> Result<ListResult> {
        send(folder, || self.0.list_with_delimiter(folder)).await
    }

    async fn copy_opts(&self, from: &Path, to: &Path, options: CopyOptions) -> Result<()> {
        self.0.copy_opts(from, to, options).await
    }
}
