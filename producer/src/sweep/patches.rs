//! Deletes patches: those that are older than the boundary, and those of deleted bodies.
//!
//! Nothing depends on a patch, so it needs no plan, no grace period and no last check.

use std::{io, pin::pin};

use futures_util::{StreamExt as _, stream};
use geoclaim_common::{
    Digest, Fault, Setting, Spool, Timestamp, patch, sort::Sorter, store::found,
};
use object_store::{ObjectStoreExt as _, path::Path};
use parking_lot::Mutex;

use super::{RateLimit, Sweep};

/// The patches of a store and the deleted bodies, in a temporary file. The key of a patch begins
/// with the digest of its body, so a deleted body sorts just before its patches.
#[derive(Debug)]
pub(super) struct ListedPatches(Mutex<Sorter>);

impl ListedPatches {
    pub(super) fn new(spool: &Spool) -> Self {
        Self(Mutex::new(Sorter::new(spool)))
    }

    pub(super) fn add(
        &self,
        (body, base): (Digest, Digest),
        modified: Timestamp,
        size: u64,
    ) -> Result<(), Fault> {
        let key = [*body.as_bytes(), *base.as_bytes()];
        self.0
            .lock()
            .push(key.as_flattened(), |value| {
                value.extend(modified.as_millis().to_le_bytes());
                value.extend(size.to_le_bytes());
            })
            .map_err(failed)
    }

    pub(super) fn add_deleted_body(&self, body: &Digest) -> Result<(), Fault> {
        self.0.lock().push(body.as_bytes(), |_| {}).map_err(failed)
    }

    /// Returns the key and the size of each patch that `is_old`, or whose body is deleted.
    fn obsolete(
        self,
        is_old: impl Fn(Timestamp) -> bool,
    ) -> Result<impl Iterator<Item = Result<(Path, u64), Fault>>, Fault> {
        let mut records = self
            .0
            .into_inner()
            .finish()
            .and_then(|sorted| sorted.from(b""))
            .map_err(failed)?;

        // A patch has the digests of its body and its base as its key. A deleted body has only its
        // own digest, so it sorts directly before its patches.
        let mut deleted_body = None;
        Ok(std::iter::from_fn(move || {
            loop {
                let (key, value) = records.record()?;
                let mut obsolete = None;
                if let ([body, base], [modified, size]) = (key.as_chunks().0, value.as_chunks().0) {
                    let modified = Timestamp::from_millis(i64::from_le_bytes(*modified));
                    if deleted_body == Some(*body) || is_old(modified) {
                        let [body, base] = [*body, *base].map(Digest::from_bytes);
                        obsolete = Some((patch::key(&body, &base), u64::from_le_bytes(*size)));
                    }
                } else {
                    deleted_body = key.first_chunk::<32>().copied();
                }

                let next = records.advance().map(|()| obsolete).map_err(failed);
                if let Some(next) = next.transpose() {
                    return Some(next);
                }
            }
        }))
    }

    /// Deletes the obsolete patches, until `shutdown` completes or a request fails.
    pub(super) async fn delete(
        self,
        sweep: &Sweep,
        is_old: impl Fn(Timestamp) -> bool,
        pace: &RateLimit,
        shutdown: impl Future<Output = ()>,
    ) -> Result<(), Fault> {
        let deletes = stream::iter(self.obsolete(is_old)?)
            .take_until(shutdown)
            .map(|patch| async move {
                let (key, size) = patch?;
                pace.wait().await;
                found(sweep.store.delete(&key).await)?;
                sweep.counters.patch_deleted(size);
                Ok::<(), Fault>(())
            })
            .buffer_unordered(sweep.settings.concurrency);

        let mut deletes = pin!(deletes);
        while let Some(deleted) = deletes.next().await {
            deleted.map_err(|fault| {
                let cause = &fault.message;
                let detail = message!("cannot delete a patch: {cause}; the next run tries again");
                Fault::new(fault.kind, detail).caused_by(&fault)
            })?;
        }
        Ok(())
    }
}

fn failed(error: io::Error) -> Fault {
    Fault::configuration(message!("cannot sort the patches: {error}"))
        .caused_by(&error)
        .about(Setting::SpoolDirectory)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_patch_goes_by_age_and_with_its_body_but_not_with_its_base() {
        let [a, b, c] = [1, 2, 3].map(|byte| Digest::from_bytes([byte; 32]));
        let patches = ListedPatches::new(&Spool::default());
        for (pair, millis) in [
            ((a, b), 9),
            ((b, a), 9),
            ((b, c), 9),
            ((c, a), 1),
            ((c, b), 9),
        ] {
            let modified = Timestamp::from_millis(millis);
            patches.add(pair, modified, 7).unwrap();
        }
        patches.add_deleted_body(&b).unwrap();
        let obsolete = patches
            .obsolete(|modified| modified.as_millis() < 5)
            .unwrap();
        assert_eq!(
            obsolete.map(Result::unwrap).collect::<Vec<_>>(),
            [(b, a), (b, c), (c, a)].map(|(body, base)| (patch::key(&body, &base), 7))
        );
    }
}
