//! Bodies and claim checks. A [`Body`] exists only with a digest that matches its bytes.

use std::io;

use bytes::Bytes;
use object_store::path::Path;

use crate::{
    Digest, Encoding, Fault, FaultKind, Spool,
    chunk_table::{ChunkTable, ChunkTableCheck},
    digest::Digester,
    encoding, key, limits,
};

/// Digest and length of a stored body. The key of the body is derived from the digest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct ClaimCheck {
    /// SHA-256 of the body.
    pub digest: Digest,
    /// Length of the body, in bytes.
    pub length: u64,
    /// Compressed form that is stored, or `None` if the store holds the plain body.
    pub encoded: Option<StoredForm>,
}

/// Compressed form of a body, as stored under its key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct StoredForm {
    /// Encoding of the stored bytes.
    pub encoding: Encoding,
    /// SHA-256 of the stored bytes.
    pub digest: Digest,
    /// Number of stored bytes.
    pub length: u64,
    /// Chunk table at the end of the stored bytes, if there is one.
    pub chunks: Option<ChunkTableCheck>,
}

impl ClaimCheck {
    /// Creates the claim check of a body that is stored uncompressed.
    pub const fn new(digest: Digest, length: u64) -> Self {
        Self {
            digest,
            length,
            encoded: None,
        }
    }

    /// Returns the key under which the body is stored, relative to the store's prefix.
    pub fn key(&self) -> Path {
        key::encoded(&self.digest, self.encoding())
    }

    /// Returns the encoding of the stored bytes.
    pub fn encoding(&self) -> Encoding {
        self.encoded
            .map_or(Encoding::Identity, |encoded| encoded.encoding)
    }

    /// Returns the number of stored bytes.
    pub fn stored_length(&self) -> u64 {
        self.encoded.map_or(self.length, |encoded| encoded.length)
    }
}

/// Bytes of one GeoJSON object with their claim check and, if compressed, their stored form.
///
/// [`Body::new`] creates a body and computes its digest. [`Body::verify`] creates a body and
/// checks its digest.
///
/// ```
/// use geoclaim_common::{Body, FaultKind};
/// let body = Body::new(r#"{"type":"Point","coordinates":[8.5,47.4]}"#.into());
/// assert!(Body::verify(body.bytes().clone(), body.claim()).is_ok());
/// let cut = body.bytes().slice(..20);
/// assert_eq!(Body::verify(cut, body.claim()).unwrap_err().kind, FaultKind::Truncated);
/// ```
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Body {
    bytes: Bytes,
    claim: ClaimCheck,
    /// Compressed bytes. Present exactly if `claim.encoded` is.
    encoded: Option<Bytes>,
}

impl Body {
    /// Creates a body and computes its digest. This takes about 1 ms per megabyte, so do not call
    /// it on an async thread for large bodies.
    pub fn new(bytes: Bytes) -> Self {
        let claim = ClaimCheck::new(Digest::of(&bytes), bytes.len() as u64);
        Self {
            bytes,
            claim,
            encoded: None,
        }
    }

    /// Creates a body as [`Body::new`] does and runs `work` on its bytes.
    ///
    /// From [`limits::SPLIT_WORK_BYTES`] on, a second thread computes the digest while `work` runs.
    pub fn new_with<T>(bytes: Bytes, work: impl FnOnce(&[u8]) -> T) -> (Self, T) {
        if bytes.len() < limits::SPLIT_WORK_BYTES {
            let output = work(&bytes);
            return (Self::new(bytes), output);
        }

        std::thread::scope(|scope| {
            let hashing = std::thread::Builder::new()
                .name("digest".into())
                .spawn_scoped(scope, || Self::new(bytes.clone()));
            let output = work(&bytes);
            let body = hashing.ok().and_then(|hashing| hashing.join().ok());
            (body.unwrap_or_else(|| Self::new(bytes.clone())), output)
        })
    }

    /// Compresses the body for storage, unless compression does not make it shorter. This takes a
    /// few milliseconds per megabyte.
    ///
    /// # Errors
    /// Returns the errors of [`encoding::compress`].
    pub fn compressed(self, level: i32, spool: &Spool) -> io::Result<Self> {
        let bytes = encoding::compress(&self.bytes, level, spool)?;
        Ok(self.stored_as(bytes, None))
    }

    /// Compresses the body like [`Body::compressed`], with a chunk table.
    ///
    /// # Errors
    /// Returns the errors of [`encoding::compress_in_chunks`].
    pub fn compressed_in_chunks(
        self,
        table: &ChunkTable,
        level: i32,
        spool: &Spool,
    ) -> io::Result<Self> {
        let (bytes, check) = encoding::compress_in_chunks(&self.bytes, table, level, spool)?;
        Ok(self.stored_as(bytes, Some(check)))
    }

    /// Adds the compressed form, unless it is longer than the plain one.
    fn stored_as(self, bytes: Bytes, chunks: Option<ChunkTableCheck>) -> Self {
        if bytes.len() >= self.bytes.len() {
            return self;
        }
        let encoded = StoredForm {
            encoding: Encoding::Zstd,
            digest: Digest::of(&bytes),
            length: bytes.len() as u64,
            chunks,
        };
        Self {
            claim: ClaimCheck {
                encoded: Some(encoded),
                ..self.claim
            },
            encoded: Some(bytes),
            ..self
        }
    }

    /// Creates a body from `bytes` after checking their length and then their digest.
    ///
    /// # Errors
    /// [`FaultKind::Truncated`], [`FaultKind::Lengthened`] or [`FaultKind::Corrupt`], with the
    /// expected and the actual value.
    pub fn verify(bytes: Bytes, claim: ClaimCheck) -> Result<Self, Fault> {
        let mut verifier = Verifier::new(claim);
        verifier.update(&bytes)?;
        verifier.finish(bytes)
    }

    /// Puts together a body that this process has kept in a file of its own, from its [claim check](Self::claim), its
    /// [bytes](Self::bytes), and its compressed form if it has one. Checks nothing.
    pub fn restored(claim: ClaimCheck, bytes: Bytes, encoded: Bytes) -> Self {
        Self {
            bytes,
            claim,
            encoded: claim.encoded.map(|_| encoded),
        }
    }

    /// Returns the uncompressed bytes.
    pub fn bytes(&self) -> &Bytes {
        &self.bytes
    }

    /// Returns the bytes to store: the compressed form if there is one, else the plain bytes.
    pub fn stored(&self) -> &Bytes {
        self.encoded.as_ref().unwrap_or(&self.bytes)
    }

    /// Returns the claim check.
    pub fn claim(&self) -> ClaimCheck {
        self.claim
    }
}

/// Verifies the uncompressed bytes of a body while they arrive.
///
/// The digest is computed during the transfer. A body that is too long is rejected at the first
/// byte past its declared length.
pub struct Verifier {
    claim: ClaimCheck,
    received_bytes: u64,
    digester: Digester,
}

impl Verifier {
    /// Creates a verifier for the body of `claim`.
    pub fn new(claim: ClaimCheck) -> Self {
        Self {
            claim,
            received_bytes: 0,
            digester: Digester::default(),
        }
    }

    /// Adds the next piece of the body.
    ///
    /// # Errors
    /// [`FaultKind::Lengthened`] if the pieces exceed the declared length.
    pub fn update(&mut self, piece: &[u8]) -> Result<(), Fault> {
        self.received_bytes += piece.len() as u64;
        if self.received_bytes > self.claim.length {
            let detail = message!(
                "cannot verify {}: it is longer than the declared {} bytes",
                self.claim.key(),
                self.claim.length
            );
            return Err(Fault::new(FaultKind::Lengthened, detail));
        }
        self.digester.update(piece);
        Ok(())
    }

    /// Completes the verification and returns the body. `bytes` holds all pieces in order.
    ///
    /// # Errors
    /// [`FaultKind::Truncated`] if bytes are missing, [`FaultKind::Corrupt`] if the digest differs.
    pub fn finish(self, bytes: Bytes) -> Result<Body, Fault> {
        let claim = self.claim;
        if bytes.len() as u64 != self.received_bytes {
            let detail = message!(
                "cannot verify {}: {} bytes were kept, but {} were received",
                claim.key(),
                bytes.len(),
                self.received_bytes
            );
            return Err(Fault::new(FaultKind::Truncated, detail));
        }

        // The compressed bytes were not kept, so the body must not claim to have them.
        let plain = ClaimCheck {
            encoded: None,
            ..claim
        };
        self.check()?;
        Ok(Body {
            bytes,
            claim: plain,
            encoded: None,
        })
    }

    /// Completes the verification of bytes that were not kept.
    ///
    /// # Errors
    /// Returns the errors of [`Verifier::finish`].
    pub fn check(self) -> Result<(), Fault> {
        let ClaimCheck { digest, length, .. } = self.claim;
        if self.received_bytes < length {
            let detail = message!(
                "cannot verify {}: it has {} bytes, but {length} were declared",
                self.claim.key(),
                self.received_bytes
            );
            return Err(Fault::new(FaultKind::Truncated, detail));
        }
        let actual = self.digester.finish();
        if actual != digest {
            let detail = message!("cannot verify body: its SHA-256 is {actual}, expected {digest}");
            return Err(Fault::new(FaultKind::Corrupt, detail));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn kind(bytes: &'static [u8], claim: ClaimCheck) -> FaultKind {
        Body::verify(Bytes::from_static(bytes), claim)
            .unwrap_err()
            .kind
    }

    #[test]
    fn a_body_is_verified_by_length_first_and_then_by_digest() {
        let claim = Body::new(Bytes::from_static(b"0123456789")).claim();
        assert!(Body::verify(Bytes::from_static(b"0123456789"), claim).is_ok());
        assert_eq!(kind(b"012345678", claim), FaultKind::Truncated);
        assert_eq!(kind(b"", claim), FaultKind::Truncated);
        assert_eq!(kind(b"0123456789\n", claim), FaultKind::Lengthened);
        assert_eq!(kind(b"0123456788", claim), FaultKind::Corrupt);
    }

    #[test]
    fn a_corrupt_body_names_the_expected_and_the_actual_digest() {
        let claim = Body::new(Bytes::from_static(b"a")).claim();
        let fault = Body::verify(Bytes::from_static(b"b"), claim).unwrap_err();
        assert!(fault.to_string().contains(&claim.digest.to_string()));
        assert!(fault.to_string().contains(&Digest::of(b"b").to_string()));
    }
}
