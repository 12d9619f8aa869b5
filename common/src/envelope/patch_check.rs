//! The fields of an envelope that name a [patch](crate::patch).

use super::{Content, Envelope};
use crate::Digest;

/// Member with the SHA-256 of the base.
pub(crate) const BASE_SHA256: &str = "patch_base_sha256";

/// Member with the length of the base.
pub(crate) const BASE_BYTES: &str = "patch_base_bytes";

/// Member with the length of the patch.
pub const BYTES: &str = "patch_bytes";

/// What an envelope says about the patch that leads to its body. None of it is verified.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PatchCheck {
    /// SHA-256 of the uncompressed base.
    pub base_digest: Digest,
    /// Length of the uncompressed base, in bytes.
    pub base_length: u64,
    /// Length of the patch, in bytes.
    pub length: u64,
}

impl PatchCheck {
    /// Returns the patch of an envelope. Returns `None` if the envelope has no claim check, if a
    /// member is missing or invalid, or if the base is the body itself.
    pub fn of(envelope: &Envelope) -> Option<Self> {
        let Content::Claim(claim) = &envelope.content else {
            return None;
        };
        let base: String = serde_json::from_str(envelope.others.get(BASE_SHA256)?).ok()?;
        Some(Self {
            base_digest: base.parse().ok().filter(|digest| *digest != claim.digest)?,
            base_length: positive_length(envelope, BASE_BYTES)?,
            length: positive_length(envelope, BYTES)?,
        })
    }

    /// Writes the members into an envelope.
    pub fn write_to(&self, envelope: &mut Envelope) {
        envelope.others.extend([
            (BASE_SHA256.to_owned(), format!("\"{}\"", self.base_digest)),
            (BASE_BYTES.to_owned(), self.base_length.to_string()),
            (BYTES.to_owned(), self.length.to_string()),
        ]);
    }

    /// Removes the members from an envelope, valid or not.
    pub fn remove_from(envelope: &mut Envelope) {
        for name in [BASE_SHA256, BASE_BYTES, BYTES] {
            envelope.others.remove(name);
        }
    }
}

/// Returns the value of a member, if it is an integer above 0.
fn positive_length(envelope: &Envelope, name: &str) -> Option<u64> {
    envelope
        .others
        .get(name)?
        .parse()
        .ok()
        .filter(|length| *length > 0)
}
