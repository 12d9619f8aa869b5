//! Writes an output to the store: creates it, finds it, or replaces a known version.

use std::time::Duration;

use futures_util::StreamExt as _;
use geoclaim_common::{
    Fault, FaultKind, Setting,
    store::{Store, exists, fault_of, found},
};
use object_store::{
    Error, ObjectStore as _, ObjectStoreExt as _, PutMode, UpdateVersion, path::Path,
};

use super::{
    job::ClipJob,
    output::{CLIPPED, ClippedOutput, OutputCheck, REFUSED},
};
use crate::clip::TextPieces;

/// Maximum number of attempts while other writers change the object.
const MAX_ATTEMPTS: u32 = 5;

/// Unit of the pause between two attempts. The first retry is immediate; the pause then grows by
/// this.
const PAUSE: Duration = Duration::from_millis(20);

/// How the sink treats an existing output that differs from the one that the job produces now.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[cfg_attr(feature = "clap", derive(clap::ValueEnum))]
#[non_exhaustive]
pub enum Existing {
    /// Keep it if it is complete. Otherwise, refuse the change.
    #[default]
    Skip,
    /// Replace it, unless another writer has changed it in the meantime.
    Overwrite,
}

/// Result of a write. In both cases, the store contains a complete output of the job.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum WriteResult {
    /// This worker has written the output.
    Written,
    /// The output existed already.
    Present,
}

/// Object that exists under a key.
struct ExistingObject {
    /// Whether it equals the expected output, byte for byte.
    is_same: bool,
    version: UpdateVersion,
}

/// Writes an output unless one exists, and then compares the stored object with it.
///
/// # Errors
/// [`FaultKind::Rejected`] if the existing object is not a complete output of this job and must not
/// be overwritten.
pub(super) async fn write(
    store: &Store,
    job: &ClipJob,
    output: &ClippedOutput,
    existing: Existing,
) -> Result<WriteResult, Fault> {
    let path = job.path(output.ending());
    let mut mode = PutMode::Create;
    for attempt in 0..MAX_ATTEMPTS {
        let (result, uncertain) = match store
            .put_opts(&path, output.pieces.payload(), mode.into())
            .await
        {
            Ok(_) => (WriteResult::Written, None),
            Err(error) if is_refusal(&error) => (WriteResult::Present, None),
            // A write without a response may have succeeded. The comparison below shows it.
            Err(error) if fault_of(&error).kind == FaultKind::Unavailable => {
                (WriteResult::Written, Some(fault_of(&error)))
            }
            Err(error) => return Err(fault_of(&error)),
        };

        mode = match (compare(store, &path, &output.pieces).await?, uncertain) {
            (Some(object), _) if object.is_same => return Ok(result),
            (Some(_), _) if existing == Existing::Skip => {
                return keep_if_complete(store, &path, job).await;
            }
            (Some(object), _) => PutMode::Update(object.version),
            (None, Some(fault)) => return Err(fault),
            // The write was refused because of an object that has been deleted since.
            (None, None) => PutMode::Create,
        };
        tokio::time::sleep(PAUSE * attempt).await;
    }
    Err(Fault::unavailable(message!(
        "cannot write {path}: other writers keep changing it"
    )))
}

/// Returns whether the store refused a conditional write because of the object's state.
fn is_refusal(error: &Error) -> bool {
    matches!(
        error,
        Error::Precondition { .. } | Error::AlreadyExists { .. } | Error::NotFound { .. }
    )
}

/// Keeps the existing object, if it is a complete output of the job.
async fn keep_if_complete(store: &Store, path: &Path, job: &ClipJob) -> Result<WriteResult, Fault> {
    if is_complete(store, path, job).await? {
        return Ok(WriteResult::Present);
    }
    let what =
        format!("cannot write {path}: the existing object is not a complete output of its job");
    let advice = "inspect it, then write beside it under a new generation, or overwrite it";
    Err(
        Fault::new(FaultKind::Rejected, message!("{what}; hint: {advice}"))
            .about(Setting::Generation)
            .about(Setting::Existing),
    )
}

/// Returns the file extension of a job's complete output; `None` if there is none.
pub(super) async fn complete_output(
    store: &Store,
    job: &ClipJob,
) -> Result<Option<&'static str>, Fault> {
    for ending in [CLIPPED, REFUSED] {
        if is_complete(store, &job.path(ending), job).await? {
            return Ok(Some(ending));
        }
    }
    Ok(None)
}

/// Returns whether the clipped copies of all jobs exist. A copy that was refused does not count:
/// the consumer may have more memory now.
pub(super) async fn are_clipped(store: &Store, jobs: &[ClipJob]) -> Result<bool, Fault> {
    // Reads the copies only if none is missing.
    for job in jobs {
        if !exists(store, &job.path(CLIPPED)).await? {
            return Ok(false);
        }
    }
    for job in jobs {
        if !is_complete(store, &job.path(CLIPPED), job).await? {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Compares an object with the expected output; `None` if there is no object. Reads the object as a
/// stream, so that memory does not grow with its length.
async fn compare(
    store: &Store,
    path: &Path,
    expected: &TextPieces,
) -> Result<Option<ExistingObject>, Fault> {
    let Some(object) = found(store.get(path).await)? else {
        return Ok(None);
    };
    let version = UpdateVersion {
        e_tag: object.meta.e_tag.clone(),
        version: object.meta.version.clone(),
    };

    // The stream and the expected text are divided into pieces at different offsets.
    let mut is_same = object.meta.size == expected.len() as u64;
    let mut stored_pieces = object.into_stream();
    let mut expected_pieces = expected.iter();
    let mut expected_rest: &[u8] = &[];
    while is_same && let Some(piece) = stored_pieces.next().await {
        let piece = piece?;
        let mut stored_rest = &piece[..];
        while is_same && !stored_rest.is_empty() {
            if expected_rest.is_empty() {
                match expected_pieces.next() {
                    Some(next) => expected_rest = next,
                    None => is_same = false,
                }
                continue;
            }
            let common = expected_rest.len().min(stored_rest.len());
            is_same = expected_rest[..common] == stored_rest[..common];
            expected_rest = &expected_rest[common..];
            stored_rest = &stored_rest[common..];
        }
    }
    Ok(Some(ExistingObject { is_same, version }))
}

/// Returns whether the object is a complete output of a job.
async fn is_complete(store: &Store, path: &Path, job: &ClipJob) -> Result<bool, Fault> {
    let Some(object) = found(store.get(path).await)? else {
        return Ok(false);
    };
    let mut pieces = object.into_stream();
    let mut check = OutputCheck::default();
    while let Some(piece) = pieces.next().await {
        check.take(&piece?);
    }
    Ok(check.finish(job))
}
