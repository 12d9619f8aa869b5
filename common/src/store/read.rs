//! Access to objects that may not exist.

use std::time::Duration;

use bytes::Bytes;
use futures_util::StreamExt as _;
use object_store::{GetResult, ObjectStoreExt as _, path::Path};

use super::{
    Store,
    cause::{StoreCause, StoreFailure},
    pace::{DownloadPace, SILENCE},
};
use crate::{
    Fault, FaultKind,
    clock::Stopwatch,
    fault::{RetrySettings, pause},
    telemetry,
};

/// Time for which a reader repeats requests that fail, while the server is there.
pub(super) const RETRY_TIMEOUT: Duration = Duration::from_secs(60);

/// Number of downloads of a file that keeps arriving with wrong bytes.
const DOWNLOADS: u32 = 10;

/// Converts the result of a store request: a missing object becomes `None`.
///
/// # Errors
/// Returns any other error of the store.
pub fn found<T>(result: object_store::Result<T>) -> Result<Option<T>, Fault> {
    match result.map_err(Fault::from) {
        Ok(value) => Ok(Some(value)),
        Err(fault) if fault.kind == FaultKind::Missing => Ok(None),
        Err(fault) => Err(fault),
    }
}

/// Returns whether an object exists.
///
/// # Errors
/// Returns the errors of the store.
pub async fn exists(store: &Store, path: &Path) -> Result<bool, Fault> {
    found(store.head(path).await).map(|meta| meta.is_some())
}

/// Reads an object. Returns `None` if it does not exist.
///
/// # Errors
/// [`FaultKind::TooLarge`] if the object has more than `max_bytes`. Returns the other errors of
/// the store.
pub async fn read(store: &Store, path: &Path, max_bytes: u64) -> Result<Option<Bytes>, Fault> {
    Ok(read_or_failure(store, path, max_bytes).await?)
}

/// Reads an object like [`read`], and keeps the cause if its request fails.
pub(crate) async fn read_or_failure(
    store: &Store,
    path: &Path,
    max_bytes: u64,
) -> Result<Option<Bytes>, StoreFailure> {
    match store.get(path).await.map_err(StoreFailure::from) {
        Ok(object) => Ok(Some(collect(object, path, max_bytes).await?)),
        Err(failure) if failure.fault.kind == FaultKind::Missing => Ok(None),
        Err(failure) => Err(failure),
    }
}

/// Reads an object like [`read`], and fetches it again if its response breaks off. A response without a length can
/// end early without an error, so `is_whole` judges its bytes. The last attempt is returned in any case.
///
/// # Errors
/// Returns the errors of [`read`].
pub async fn read_whole(
    store: &Store,
    path: &Path,
    max_bytes: u64,
    is_whole: impl Fn(&[u8]) -> bool,
) -> Result<Option<Bytes>, Fault> {
    let started = Stopwatch::start();
    let mut failures = 0;
    let mut wrong_downloads = 0;

    loop {
        let download = match store.get(path).await.map_err(StoreFailure::from) {
            Ok(object) => collect(object, path, max_bytes).await,
            Err(StoreFailure { fault, cause }) => match fault.kind {
                FaultKind::Missing => return Ok(None),
                // The store has collected and unpacked the response itself.
                FaultKind::Corrupt => Err(fault),
                _ if cause == StoreCause::BrokenResponse => Err(fault),
                _ => return Err(fault),
            },
        };

        match download {
            Err(fault) if fault.kind == FaultKind::Unavailable => {
                failures += 1;
                if failures > 2 && started.elapsed() > RETRY_TIMEOUT {
                    return Err(fault);
                }
                telemetry::minor_failure("download without a break", &fault);
                tokio::time::sleep(pause(failures.min(4), &RetrySettings::default())).await;
            }
            Ok(bytes) if !is_whole(&bytes) && wrong_downloads < DOWNLOADS => wrong_downloads += 1,
            Err(fault) if fault.kind == FaultKind::Corrupt && wrong_downloads < DOWNLOADS => {
                wrong_downloads += 1
            }
            result => return result.map(Some),
        }
    }
}

/// Reads an object whose request has succeeded.
pub(super) async fn collect(
    object: GetResult,
    path: &Path,
    max_bytes: u64,
) -> Result<Bytes, Fault> {
    let pace = DownloadPace::default();
    let download = async {
        let mut pieces = object.into_stream();
        let mut bytes = Vec::new();
        while let Some(piece) = pieces.next().await.transpose()? {
            pace.add(&piece);
            bytes.extend_from_slice(&piece);
            if bytes.len() as u64 > max_bytes {
                let detail = message!("cannot read {path}: it has more than {max_bytes} bytes");
                return Err(Fault::new(FaultKind::TooLarge, detail));
            }
        }
        Ok(bytes.into())
    };
    pace.watch(path, SILENCE, download).await
}
