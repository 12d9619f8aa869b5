//! Patches: a stored body, compressed with an earlier body of its feature, the *base*, as reference.
//!
//! A patch only saves bytes. The whole body is always stored too, and a reader that cannot use a
//! patch, for whatever reason, fetches the body.
//!
//! An envelope with a claim check names a patch in three optional members. If one of them is
//! missing or invalid, the envelope has no patch.
//!
//! | Member | Attribute in CloudEvents | Meaning |
//! | --- | --- | --- |
//! | `patch_base_sha256` | `patchbasesha256` | SHA-256 of the uncompressed base |
//! | `patch_base_bytes` | `patchbasebytes` | length of the uncompressed base |
//! | `patch_bytes` | `patchbytes` | length of the patch; read no more than this |
//!
//! The key is `geom/XX/BODY.BASE.patch`, with the digests of the body and of the base. `XX` are the
//! first two digits of `BODY`. So a patch lies beside its body, under the same permissions and
//! lifecycle rules, and members that were copied to the envelope of another body name no object.
//!
//! The object is one frame of Zstandard (RFC 8878) with the uncompressed base as a dictionary of
//! raw content, as `zstd --patch-from` writes it. geoclaim writes a single segment: the header has
//! the length of the body, which is also the window. A patch has no digest of its own. A reader
//! verifies the length and the SHA-256 of the result, as for any body.

mod pause;

use object_store::path::Path;

pub use crate::envelope::patch_check::{BYTES, PatchCheck};
use crate::{Digest, store::layout::BODIES};
pub use pause::PatchPause;

/// Ending of the key of a patch.
const ENDING: &str = ".patch";

impl PatchCheck {
    /// Returns the key of the patch that leads to the body with this digest.
    pub fn key(&self, body: &Digest) -> Path {
        key(body, &self.base_digest)
    }
}

/// Returns the key of the patch from `base` to `body`, relative to the prefix of the store.
pub fn key(body: &Digest, base: &Digest) -> Path {
    let name = format!("{body}.{base}{ENDING}");
    [BODIES, &body.shard(), &name].into_iter().collect()
}

/// Returns the digests of the body and of the base, or `None` if `text` is not exactly the key of a
/// patch.
pub fn parse_key(text: &str) -> Option<(Digest, Digest)> {
    let name = text.rsplit('/').next()?;
    let (body, base) = name.strip_suffix(ENDING)?.split_once('.')?;
    let body = body.parse().ok()?;
    let base = base.parse().ok()?;
    (key(&body, &base).as_ref() == text).then_some((body, base))
}
