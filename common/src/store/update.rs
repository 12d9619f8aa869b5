//! Changes an object without losing the change of another writer.

use std::time::Duration;

use bytes::Bytes;
use object_store::{
    Error, ObjectStore as _, ObjectStoreExt as _, PutMode, PutPayload, UpdateVersion, path::Path,
};

use super::{Store, cause::StoreCause, fault_of, found, read::collect};
use crate::{Fault, FaultKind};

/// Maximum number of attempts while other writers change the object.
const ATTEMPTS: u32 = 50;

/// Maximum number of retries if the store does not answer.
const RETRIES: u32 = 3;

/// Maximum pause between two attempts.
const PAUSE: Duration = Duration::from_millis(100);

/// Replaces the content of an object with the result of `change`. If another writer replaces the
/// object meanwhile, calls `change` again with the new content.
///
/// `change` receives `None` if the object does not exist. It returns `None` to leave the object as
/// it is. If the response to a write is lost, `change` can receive the content that it returned
/// before.
///
/// If the store has no conditional updates, the change of another writer can be lost.
///
/// # Errors
/// - The errors of `change` and of the store.
/// - [`crate::FaultKind::TooLarge`] if the object has more than `max_bytes`.
/// - [`crate::FaultKind::Unavailable`] if other writers keep replacing the object.
pub async fn update(
    store: &Store,
    path: &Path,
    max_bytes: u64,
    mut change: impl FnMut(Option<Bytes>) -> Result<Option<Vec<u8>>, Fault>,
) -> Result<(), Fault> {
    let mut failures = 0;
    for _ in 0..ATTEMPTS {
        let (mode, content) = match found(store.get(path).await)? {
            None => (PutMode::Create, None),
            Some(object) => {
                let version = UpdateVersion {
                    e_tag: object.meta.e_tag.clone(),
                    version: object.meta.version.clone(),
                };
                let content = collect(object, path, max_bytes).await?;
                (PutMode::Update(version), Some(content))
            }
        };
        let Some(changed) = change(content)? else {
            return Ok(());
        };

        let changed = PutPayload::from(changed);
        match store.put_opts(path, changed.clone(), mode.into()).await {
            Ok(_) => return Ok(()),
            // Another writer has replaced, created or deleted the object since it was read.
            Err(
                Error::Precondition { .. } | Error::AlreadyExists { .. } | Error::NotFound { .. },
            ) => {}
            Err(error) if fault_of(&error).kind == FaultKind::Unavailable && failures < RETRIES => {
                failures += 1;
            }
            Err(error) if is_unsupported(&error) => {
                store.put(path, changed).await?;
                return Ok(());
            }
            Err(error) => return Err(error.into()),
        }
        tokio::time::sleep(PAUSE.mul_f64(fastrand::f64())).await;
    }
    Err(Fault::unavailable(message!(
        "cannot write {path}: other writers keep changing it; hint: try again"
    )))
}

/// Returns whether a store has no conditional updates. Servers answer with status 501.
fn is_unsupported(error: &Error) -> bool {
    matches!(
        error,
        Error::NotImplemented { .. } | Error::NotSupported { .. }
    ) || StoreCause::of(error) == StoreCause::NotImplemented
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::store;

    #[tokio::test(flavor = "multi_thread")]
    async fn no_change_is_lost_among_several_writers() {
        let folder = tempfile::tempdir().unwrap();
        for url in ["memory://", folder.path().to_str().unwrap()] {
            let store = store::open(url).unwrap();
            let path = Path::from("runs/list");
            let writers = (b'a'..=b'h').map(|letter| {
                let store = store.clone();
                let path = path.clone();
                tokio::spawn(async move {
                    update(&store, &path, 100, |text| {
                        let mut text = text.unwrap_or_default().to_vec();
                        text.push(letter);
                        Ok(Some(text))
                    })
                    .await
                    .unwrap();
                })
            });
            for writer in writers.collect::<Vec<_>>() {
                writer.await.unwrap();
            }

            let text = store::read(&store, &path, 100).await.unwrap().unwrap();
            let mut letters = text.to_vec();
            letters.sort_unstable();
            assert_eq!(letters, b"abcdefgh", "{url}");

            update(&store, &path, 100, |_| Ok(None)).await.unwrap();
            assert_eq!(
                store::read(&store, &path, 100).await.unwrap(),
                Some(text),
                "an object without a change must stay"
            );
        }
    }
}
