//! Joins the bodies of a store with the references to them, by sorting both on disk.
//!
//! A reference keeps only the first nine bytes of its digest, and so sorts just before its body. An
//! unreferenced body is kept by mistake only if it shares these bytes with a referenced one
//! (probability 2⁻⁷² for each pair).

use std::io;

use geoclaim_common::{Digest, Encoding, Fault, Setting, Spool, Timestamp, sort::Sorter};

const REFERENCE_BYTES: usize = 9;

/// A body as listed by the store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct ListedBody {
    pub(super) digest: Digest,
    pub(super) encoding: Encoding,
    pub(super) modified: Timestamp,
    pub(super) size: u64,
}

/// Bodies and references in a temporary file.
#[derive(Debug)]
pub(super) struct BodySorter(Sorter);

impl BodySorter {
    pub(super) fn new(spool: &Spool) -> Self {
        Self(Sorter::new(spool))
    }

    pub(super) fn body(&mut self, body: &ListedBody) -> Result<(), Fault> {
        self.0
            .push(body.digest.as_bytes(), |value| {
                value.extend(body.modified.as_millis().to_le_bytes());
                value.extend(body.size.to_le_bytes());
                value.push(u8::from(body.encoding == Encoding::Zstd));
            })
            .map_err(failed)
    }

    pub(super) fn reference(&mut self, digest: &Digest) -> Result<(), Fault> {
        let key = &digest.as_bytes()[..REFERENCE_BYTES];
        self.0.push(key, |_| {}).map_err(failed)
    }

    /// Returns the bodies in the order of their digests, each with whether it has a reference.
    pub(super) fn bodies(
        self,
    ) -> Result<impl Iterator<Item = Result<(ListedBody, bool), Fault>>, Fault> {
        let mut records = self
            .0
            .finish()
            .and_then(|sorted| sorted.from(b""))
            .map_err(failed)?;

        // The key of a reference is the start of a digest, so it sorts directly before its body.
        let mut reference = Vec::new();
        Ok(std::iter::from_fn(move || {
            loop {
                let (key, value) = records.record()?;
                let body =
                    body_of(key, value).map(|body| (body, key[..REFERENCE_BYTES] == reference));
                if body.is_none() {
                    key.clone_into(&mut reference);
                }
                let next = records.advance().map(|()| body).map_err(failed);
                if let Some(next) = next.transpose() {
                    return Some(next);
                }
            }
        }))
    }
}

/// Returns the body in a record; `None` for a reference.
fn body_of(key: &[u8], value: &[u8]) -> Option<ListedBody> {
    let ([modified, size], [is_zstd]) = value.as_chunks() else {
        return None;
    };
    Some(ListedBody {
        digest: Digest::from_bytes(key.try_into().ok()?),
        encoding: if *is_zstd == 1 {
            Encoding::Zstd
        } else {
            Encoding::Identity
        },
        modified: Timestamp::from_millis(i64::from_le_bytes(*modified)),
        size: u64::from_le_bytes(*size),
    })
}

fn failed(error: io::Error) -> Fault {
    Fault::configuration(message!("cannot sort the bodies: {error}"))
        .caused_by(&error)
        .about(Setting::SpoolDirectory)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_listed_body_is_returned_with_whether_it_has_a_reference() {
        let mut sorter = BodySorter::new(&Spool::default());
        // Two bodies have each digest, in different encodings.
        let digest = |n: u32| Digest::of(&(n / 2).to_le_bytes());
        let body = |n| ListedBody {
            digest: digest(n),
            encoding: [Encoding::Identity, Encoding::Zstd][n as usize % 2],
            modified: Timestamp::from_millis(-i64::from(n)),
            size: n.into(),
        };
        (0..5_000).for_each(|n| sorter.body(&body(n)).unwrap());
        // Some references have no body.
        for n in 0..6_000 {
            (0..n / 2 % 3).for_each(|_| sorter.reference(&digest(n)).unwrap());
        }
        let mut seen: Vec<_> = sorter.bodies().unwrap().map(Result::unwrap).collect();
        assert!(seen.is_sorted_by_key(|(body, _)| *body.digest.as_bytes()));
        seen.sort_by_key(|(body, _)| body.size);
        let wanted: Vec<_> = (0..5_000).map(|n| (body(n), n / 2 % 3 > 0)).collect();
        assert_eq!(seen, wanted);
    }
}
