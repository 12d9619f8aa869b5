//! Downloads a patch and applies it. Nothing in a patch is trusted before its result is verified.
//!
//! The frame is decoded in one call, into a buffer with the length that the envelope declares. That
//! buffer is also the window. So no header can make the decoder allocate more, and a frame that
//! expands further fails at the end of the buffer.

use std::time::Duration;

use bytes::Bytes;
use futures_util::StreamExt as _;
use object_store::{ObjectStoreExt as _, path::Path};
use zstd::zstd_safe::{self, DCtx};

use crate::{
    Body, ClaimCheck, Fault, FaultKind, Spool,
    store::{Store, pace::DownloadPace},
};

/// Time in which the download of a patch must make progress. It is shorter than that of a body,
/// because the body can replace the patch.
pub const PATCH_SILENCE: Duration = Duration::from_secs(10);

/// Lowest average rate of a download after that time, in bytes per second.
const MIN_RATE: u64 = 16 << 10;

/// Downloads a patch of at most `max_bytes`, without retries. The caller must have reserved that
/// much memory.
///
/// # Errors
/// - The errors of the store.
/// - [`FaultKind::Lengthened`] if the object is longer. Its bytes are not read.
/// - [`FaultKind::Unavailable`] if the transfer makes no progress, or is too slow.
pub async fn fetch_patch(store: &Store, key: &Path, max_bytes: u64) -> Result<Bytes, Fault> {
    let pace = DownloadPace::default();
    let receive = async {
        let response = store.get(key).await?;
        check_length(key, response.meta.size, max_bytes)?;
        let mut bytes = buffer_of(response.meta.size)?;
        let mut pieces = response.into_stream();
        while let Some(piece) = pieces.next().await.transpose()? {
            pace.add(&piece);
            check_length(key, (bytes.len() + piece.len()) as u64, max_bytes)?;
            bytes.extend_from_slice(&piece);
        }
        Ok(bytes.into())
    };

    let timeout = PATCH_SILENCE + Duration::from_secs(max_bytes / MIN_RATE + 1);
    let received = tokio::time::timeout(timeout, pace.watch(key, PATCH_SILENCE, receive));
    received.await.unwrap_or_else(|_| {
        let seconds = timeout.as_secs();
        let detail = message!("cannot fetch {key}: timeout after {seconds} s");
        Err(Fault::unavailable(detail))
    })
}

fn check_length(key: &Path, length: u64, max_bytes: u64) -> Result<(), Fault> {
    if length <= max_bytes {
        return Ok(());
    }
    let detail = message!("cannot fetch {key}: it is longer than the declared {max_bytes} bytes");
    Err(Fault::new(FaultKind::Lengthened, detail))
}

/// Applies a patch to its base, and verifies the result as the body of `claim`. With a `spool`, the
/// result moves to a file.
///
/// The caller must have reserved memory for the result. This takes about 1 ms per megabyte, so do
/// not call it on an async thread.
///
/// # Errors
/// - [`FaultKind::Corrupt`] if the patch is not exactly one valid frame for a body of this length.
/// - The kinds of [`Body::verify`].
/// - [`FaultKind::Unavailable`] if memory or disk space is lacking.
pub fn apply_patch(
    patch: &[u8],
    base: &[u8],
    claim: ClaimCheck,
    spool: Option<&Spool>,
) -> Result<Body, Fault> {
    check_frame(patch, claim.length)?;
    let mut result = buffer_of(claim.length)?;
    let mut decoder = DCtx::try_create()
        .ok_or_else(|| Fault::unavailable("cannot apply the patch: the decoder has no memory"))?;
    decoder.ref_prefix(base).map_err(undecodable)?;
    decoder
        .decompress(&mut result, patch)
        .map_err(undecodable)?;

    let Some(spool) = spool else {
        return verified(result.into(), claim);
    };
    let moved = spool.begin().and_then(|mut file| {
        file.write(&result)?;
        file.finish()
    });
    drop(result);
    let bytes = moved.map_err(|error| Fault::unavailable(error.to_string()).caused_by(&error))?;
    verified(bytes, claim)
}

/// Verifies the result of a patch. Its fault must not suggest that the stored body is damaged.
fn verified(result: Bytes, claim: ClaimCheck) -> Result<Body, Fault> {
    let length = result.len();
    Body::verify(result, claim).map_err(|fault| {
        let why = if fault.kind == FaultKind::Corrupt {
            "its result has another SHA-256 than the body".to_owned()
        } else {
            format!("it gives {length} bytes, but the body has {}", claim.length)
        };
        Fault::new(fault.kind, invalid(&why).message)
    })
}

/// Checks that a patch is a single frame, whose header names `length` or no length.
fn check_frame(patch: &[u8], length: u64) -> Result<(), Fault> {
    if zstd_safe::find_frame_compressed_size(patch).map_err(undecodable)? != patch.len() {
        return Err(invalid("more bytes follow its frame"));
    }
    match zstd_safe::get_frame_content_size(patch) {
        Ok(Some(declared)) if declared != length => Err(invalid(&format!(
            "it gives {declared} bytes, but the body has {length}"
        ))),
        Ok(_) => Ok(()),
        Err(_) => Err(invalid("its header is damaged")),
    }
}

/// Returns an empty buffer with room for `length` bytes.
fn buffer_of(length: u64) -> Result<Vec<u8>, Fault> {
    let mut buffer = Vec::new();
    buffer
        .try_reserve_exact(usize::try_from(length).unwrap_or(usize::MAX))
        .map_err(|error| {
            Fault::unavailable(message!("cannot reserve {length} bytes of memory: {error}"))
        })?;
    Ok(buffer)
}

fn undecodable(code: zstd_safe::ErrorCode) -> Fault {
    invalid(zstd_safe::get_error_name(code))
}

fn invalid(why: &str) -> Fault {
    Fault::new(
        FaultKind::Corrupt,
        message!("cannot apply the patch: {why}"),
    )
}

#[cfg(test)]
mod tests {
    use std::io::Write as _;

    use super::*;

    /// Returns a base, and a body in which one byte is inserted.
    fn versions() -> (Vec<u8>, Body) {
        let mut random = fastrand::Rng::with_seed(1);
        let base: Vec<u8> = (0..20_000).map(|_| random.u8(b'0'..=b'9')).collect();
        let body = [&base[..7_000], b"x", &base[7_000..]].concat();
        (base, Body::new(body.into()))
    }

    /// Returns a frame whose header has no length.
    fn frame_of(body: &[u8], base: &[u8]) -> Vec<u8> {
        let mut encoder = zstd::Encoder::with_ref_prefix(Vec::new(), 3, base).unwrap();
        encoder.write_all(body).unwrap();
        encoder.finish().unwrap()
    }

    #[test]
    fn a_patch_gives_the_body_in_memory_and_in_a_file() {
        let (base, body) = versions();
        let patch = frame_of(body.bytes(), &base);
        assert!(patch.len() < 1_000);
        for spool in [None, Some(&Spool::default())] {
            assert_eq!(
                apply_patch(&patch, &base, body.claim(), spool).unwrap(),
                body
            );
        }
    }

    #[test]
    fn no_cut_or_changed_patch_gives_another_body() {
        let (base, body) = versions();
        let patch = frame_of(body.bytes(), &base);
        let mut refused = 0;
        for at in 0..patch.len() {
            assert!(apply_patch(&patch[..at], &base, body.claim(), None).is_err());
            let mut changed = patch.clone();
            changed[at] ^= 0x55;
            match apply_patch(&changed, &base, body.claim(), None) {
                Ok(result) => assert_eq!(result, body),
                Err(_) => refused += 1,
            }
        }
        assert!(refused > patch.len() / 2);
    }

    #[test]
    fn each_refusal_names_its_cause() {
        let (base, body) = versions();
        let patch = frame_of(body.bytes(), &base);
        let zeros = vec![0; 1 << 20];
        let cases = [
            (patch.repeat(2), "more bytes follow"),
            (zstd::bulk::compress(&zeros, 1).unwrap(), "1048576 bytes"),
            (frame_of(&zeros, &base), "too small"),
            (frame_of(&base, &base), "it gives 20000 bytes"),
            (frame_of(&zeros[..20_001], &base), "SHA-256"),
        ];
        for (patch, cause) in cases {
            let fault = apply_patch(&patch, &base, body.claim(), None).unwrap_err();
            assert!(fault.to_string().contains(cause), "{cause}: {fault}");
        }
    }

    #[test]
    fn a_huge_window_is_not_allocated() {
        // A header with a window of 2^30 bytes (RFC 8878, 3.1.1.1.2), then a last block that repeats
        // one byte eight times.
        let frame = [0x28, 0xb5, 0x2f, 0xfd, 0, 20 << 3, 0x43, 0, 0, b'x'];
        let body = Body::new(Bytes::from_static(b"xxxxxxxx"));
        assert_eq!(
            apply_patch(&frame, b"base", body.claim(), None).unwrap(),
            body
        );
    }

    #[tokio::test]
    async fn a_patch_may_be_shorter_than_declared_but_not_longer() {
        let store = crate::store::open("memory://").unwrap();
        let key = Path::from("patch");
        store.put(&key, vec![1_u8; 100].into()).await.unwrap();
        assert_eq!(fetch_patch(&store, &key, 101).await.unwrap().len(), 100);
        let fault = fetch_patch(&store, &key, 99).await.unwrap_err();
        assert_eq!(fault.kind, FaultKind::Lengthened);
    }
}
