//! Envelope in the form of a CloudEvents 1.0 event, with the terms of OGC API Publish-Subscribe.
//!
//! An event has the same members as an envelope, under other names. Attributes of CloudEvents have
//! no lists and no underscores, and their integers have at most 32 bits.

use std::borrow::Cow;

use super::{
    Content, Envelope, InlineMember, cover,
    encode::json,
    members::EnvelopeMembers,
    patch_check::{self, PatchCheck},
};
use crate::{ClaimCheck, Fault, body::StoredForm, chunk_table::ChunkTableCheck};

/// Form of the envelopes that a publisher writes. Consumers read all forms.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum EnvelopeForm {
    /// The form of geoclaim.
    #[default]
    Geoclaim,
    /// CloudEvents 1.0.
    CloudEvents,
}

/// Value of the header `content-type` for records with an event.
pub const CONTENT_TYPE: &str = "application/cloudevents+json; charset=UTF-8";

/// Source of all events. The id of an event is unique without it.
const SOURCE: &str = "/geoclaim";

/// Attribute that only events have.
const VERSION: &str = "specversion";

/// Attributes that are members of an envelope under another name.
const RENAMED_ATTRIBUTES: [(&str, &str); 17] = [
    ("subject", "feature_id"),
    ("id", "event_id"),
    ("sequence", "version"),
    ("time", "occurred_at"),
    ("vertexcount", "vertex_count"),
    ("dataref", "body_key"),
    ("datasha256", "body_sha256"),
    ("databytes", "body_bytes"),
    ("dataencoding", "body_encoding"),
    ("encodedsha256", "body_encoded_sha256"),
    ("encodedbytes", "body_encoded_bytes"),
    ("chunkssha256", "body_chunks_sha256"),
    ("chunksbytes", "body_chunks_bytes"),
    ("patchbasesha256", patch_check::BASE_SHA256),
    ("patchbasebytes", patch_check::BASE_BYTES),
    ("patchbytes", patch_check::BYTES),
    ("data", "geojson"),
];

/// Name and raw JSON value of an attribute.
type EventAttribute<'a> = (&'static str, Cow<'a, str>);

impl Envelope {
    /// Returns the value of the record in a form.
    pub fn encode_as(&self, form: EnvelopeForm) -> Vec<u8> {
        match form {
            EnvelopeForm::Geoclaim => self.encode(),
            EnvelopeForm::CloudEvents => self.encode_event(),
        }
    }

    /// Returns the value as an event. `cover` comes first, and `databytes` last, where consumers
    /// find them without parsing.
    fn encode_event(&self) -> Vec<u8> {
        let mut attributes: Vec<EventAttribute<'_>> = Vec::with_capacity(20);
        match &self.bbox {
            Some(bbox) => {
                let encoded = cover::encode(bbox, self.cells.as_ref());
                let corners = bbox.to_array().map(|number| number.to_string());
                attributes.push(("cover", json(&encoded).into()));
                // An attribute of CloudEvents cannot be a list, so the bbox is a string.
                attributes.push(("bbox", json(&corners.join(",")).into()));
            }
            None => attributes.push(("bbox", "null".into())),
        }

        let action = match self.content {
            Content::Deleted => "delete",
            Content::Inline(_) | Content::Claim(_) => "update",
        };
        let kind = format!("org.ogc.api.collection.item.{action}");
        attributes.push((VERSION, "\"1.0\"".into()));
        attributes.push(("type", json(&kind).into()));
        attributes.push(("source", json(&SOURCE).into()));
        attributes.push(("subject", json(&self.feature_id).into()));
        attributes.push(("id", json(&self.event_id).into()));
        if let Some(version) = self.version {
            attributes.push(("sequence", json(&version.to_string()).into()));
        }
        if let Some(time) = self.occurred_at {
            attributes.push(("time", json(&time.to_rfc3339()).into()));
        }
        attributes.push(("crs", json(&self.crs).into()));
        if let Some(count) = self.vertex_count {
            attributes.push(("vertexcount", integer(count)));
        }
        if self.suspect {
            attributes.push(("suspect", "true".into()));
        }

        attributes.push(("datacontenttype", "\"application/geo+json\"".into()));
        match &self.content {
            Content::Deleted => attributes.push(("data", json(&self.feature_id).into())),
            Content::Inline(inline) => {
                attributes.push(("data", String::from_utf8_lossy(&inline.bytes)));
            }
            Content::Claim(claim) => self.add_claim_attributes(claim, &mut attributes),
        }

        let members: Vec<_> = attributes
            .iter()
            .map(|(name, value)| format!("\"{name}\":{value}"))
            .collect();
        format!("{{{}}}", members.join(",")).into_bytes()
    }

    /// Adds the attributes of a claim check, and those of its patch.
    fn add_claim_attributes(&self, claim: &ClaimCheck, attributes: &mut Vec<EventAttribute<'_>>) {
        attributes.push(("dataref", json(&claim.key().as_ref()).into()));
        attributes.push(("datasha256", json(&claim.digest.to_string()).into()));
        if let Some(StoredForm {
            encoding,
            digest,
            length,
            chunks,
        }) = claim.encoded
        {
            attributes.push(("dataencoding", json(&encoding.name()).into()));
            attributes.push(("encodedsha256", json(&digest.to_string()).into()));
            attributes.push(("encodedbytes", integer(length)));
            if let Some(ChunkTableCheck { digest, length }) = chunks {
                attributes.push(("chunkssha256", json(&digest.to_string()).into()));
                attributes.push(("chunksbytes", integer(length)));
            }
        }

        if let Some(patch) = PatchCheck::of(self) {
            let base = patch.base_digest.to_string();
            attributes.push(("patchbasesha256", json(&base).into()));
            attributes.push(("patchbasebytes", integer(patch.base_length)));
            attributes.push(("patchbytes", integer(patch.length)));
        }
        attributes.push(("databytes", integer(claim.length)));
    }
}

/// Returns an integer, or a string if it has more than 32 bits.
fn integer(number: u64) -> Cow<'static, str> {
    match i32::try_from(number) {
        Ok(number) => number.to_string().into(),
        Err(_) => format!("\"{number}\"").into(),
    }
}

/// Renames the members of an event to those of an envelope. Leaves other members as they are.
///
/// Returns an error for an event without an id, and for one with neither a bbox nor a cover. The
/// latter comes from another system.
pub(super) fn rename(members: &mut EnvelopeMembers<'_>) -> Result<(), Fault> {
    // Only a CloudEvents event has `specversion`. Any other value is an envelope already.
    if members.remove(VERSION).is_none_or(|raw| raw == b"null") {
        return Ok(());
    }
    if members.get("bbox").is_none() && members.get("cover").is_none() {
        return Err(Fault::malformed(message!(
            "the CloudEvents event has no attribute bbox; hint: convert its topic with `geoclaim publish --from`"
        )));
    }

    let kind = members.remove("type").unwrap_or_default();
    let is_deletion = kind.ends_with(b".delete\"");
    for name in ["source", "datacontenttype"] {
        members.remove(name);
    }

    for (attribute, member) in RENAMED_ATTRIBUTES {
        let Some(raw) = members.remove(attribute).filter(|raw| *raw != b"null") else {
            continue;
        };
        match attribute {
            "data" if is_deletion => {}
            "data" => members.insert(data_member(raw).name(), raw),
            // `sequence` is a string, and so is any other integer that exceeds 32 bits.
            "sequence" | "vertexcount" | "databytes" | "encodedbytes" | "chunksbytes" => {
                members.insert(member, unquoted(raw));
            }
            // These stay raw JSON in `others`, so a text that is no number keeps its quotes.
            "patchbasebytes" | "patchbytes" if is_number(unquoted(raw)) => {
                members.insert(member, unquoted(raw));
            }
            _ => members.insert(member, raw),
        }
    }

    if !members.has("event_id") {
        return Err(Fault::malformed(
            "the CloudEvents event has no attribute id",
        ));
    }
    if is_deletion {
        members.insert("deleted", b"true");
    }
    Ok(())
}

/// Returns the number in a string, or the value as it is.
fn unquoted(raw: &[u8]) -> &[u8] {
    let text = raw.strip_prefix(b"\"").unwrap_or(raw);
    text.strip_suffix(b"\"").unwrap_or(text)
}

fn is_number(raw: &[u8]) -> bool {
    serde_json::from_slice::<u64>(raw).is_ok()
}

/// Returns the member of an envelope for inline data.
fn data_member(data: &[u8]) -> InlineMember {
    #[derive(serde::Deserialize)]
    struct Typed<'a> {
        #[serde(borrow, rename = "type")]
        kind: Cow<'a, str>,
    }
    match serde_json::from_slice::<Typed<'_>>(data) {
        Ok(data) if !data.kind.starts_with("Feature") => InlineMember::Geometry,
        _ => InlineMember::Geojson,
    }
}
