//! Encoding of an envelope in the canonical order of members.

use serde_json::to_string;

use super::{Content, Envelope, cover};
use crate::{ClaimCheck, body::StoredForm, chunk_table::ChunkTableCheck};

impl Envelope {
    /// Returns the value of the record.
    ///
    /// `cover` and `bbox` come first and are null for a body without a location. Other missing
    /// members are omitted. An inline body is copied byte for byte. `body_bytes` comes last, where
    /// [`super::peek_body_bytes`] reads it.
    pub fn encode(&self) -> Vec<u8> {
        let content_bytes = match &self.content {
            Content::Inline(inline) => inline.bytes.len(),
            Content::Claim(_) | Content::Deleted => 512,
        };
        let id_bytes = self.feature_id.len() + self.event_id.len();
        let mut value = Vec::with_capacity(content_bytes + id_bytes + 288);

        match &self.bbox {
            Some(bbox) => {
                value.extend_from_slice(cover::PREFIX);
                value.extend_from_slice(cover::encode(bbox, self.cells.as_ref()).as_bytes());
                value.extend_from_slice(b"\",\"bbox\":");
                write(&mut value, &bbox.to_array());
            }
            None => value.extend_from_slice(b"{\"cover\":null,\"bbox\":null"),
        }

        value.extend_from_slice(b",\"feature_id\":");
        write(&mut value, &self.feature_id);
        value.extend_from_slice(b",\"event_id\":");
        write(&mut value, &self.event_id);
        if let Some(version) = self.version {
            value.extend_from_slice(b",\"version\":");
            write(&mut value, &version);
        }
        if let Some(occurred_at) = self.occurred_at {
            value.extend_from_slice(b",\"occurred_at\":");
            write(&mut value, &occurred_at.to_rfc3339());
        }
        value.extend_from_slice(b",\"crs\":");
        write(&mut value, &self.crs);
        if let Some(vertex_count) = self.vertex_count {
            value.extend_from_slice(b",\"vertex_count\":");
            write(&mut value, &vertex_count);
        }
        if self.suspect {
            write_member(&mut value, "suspect", b"true");
        }
        for (name, raw) in &self.others {
            let quoted = json(name);
            write_member(&mut value, &quoted[1..quoted.len() - 1], raw.as_bytes());
        }

        match &self.content {
            Content::Deleted => write_member(&mut value, "deleted", b"true"),
            Content::Inline(inline) => {
                write_member(&mut value, inline.member.name(), &inline.bytes)
            }
            Content::Claim(claim) => write_claim(&mut value, claim),
        }
        value.push(b'}');
        value
    }
}

/// Appends the members of a claim check.
fn write_claim(to: &mut Vec<u8>, claim: &ClaimCheck) {
    let mut member = |name: &str, raw: String| write_member(to, name, raw.as_bytes());

    member("body_key", json(&claim.key().as_ref()));
    member("body_sha256", json(&claim.digest.to_string()));
    if let Some(StoredForm {
        encoding,
        digest,
        length,
        chunks,
    }) = claim.encoded
    {
        member("body_encoding", json(&encoding.name()));
        member("body_encoded_sha256", json(&digest.to_string()));
        member("body_encoded_bytes", length.to_string());
        if let Some(ChunkTableCheck { digest, length }) = chunks {
            member("body_chunks_sha256", json(&digest.to_string()));
            member("body_chunks_bytes", length.to_string());
        }
    }
    member("body_bytes", claim.length.to_string());
}

/// Appends a comma and a member. `name` is already escaped, and `raw` is JSON.
fn write_member(to: &mut Vec<u8>, name: &str, raw: &[u8]) {
    to.extend_from_slice(b",\"");
    to.extend_from_slice(name.as_bytes());
    to.extend_from_slice(b"\":");
    to.extend_from_slice(raw);
}

/// Appends the result of [`json`].
fn write<T: serde::Serialize>(to: &mut Vec<u8>, value: &T) {
    let _ = serde_json::to_writer(to, value);
}

/// Returns the JSON of a string or of finite numbers. Serialising these cannot fail.
pub(super) fn json<T: serde::Serialize>(value: &T) -> String {
    to_string(value).unwrap_or_default()
}
