//! Numbers that stand for the values of a feature in the index.
//!
//! The index has a digest of the values of each inline body. Reading all numbers of a large body would
//! double the cost of publishing it, so of a stored body it has only the *outline*: what the envelope
//! says about it. If that is the same, the stored body is downloaded and compared.

use geoclaim_common::{
    Envelope,
    envelope::Content,
    values::{PROPERTIES_DIGEST, properties_digest, value_digest},
};
use geoclaim_geometry::geojson::member;

use crate::base::number::number_of;

/// Returns the number that stands for the values of an envelope: an even one if they are known, and an
/// odd one for the outline of a stored body. Returns `None` for a deletion.
pub fn values_of(envelope: &Envelope) -> Option<i64> {
    match &envelope.content {
        Content::Deleted => None,
        Content::Inline(inline) => Some(of_body(envelope, &inline.bytes)),
        Content::Claim(_) => Some(of_outline(envelope, envelope.others.get(PROPERTIES_DIGEST))),
    }
}

pub(crate) fn of_body(envelope: &Envelope, body: &[u8]) -> i64 {
    let values = value_digest(body, envelope.bbox.is_some());
    let mut bytes = outline(envelope);
    bytes.extend(values.as_bytes());
    number_of(&bytes) & !1
}

fn of_outline(envelope: &Envelope, properties: Option<&String>) -> i64 {
    let mut bytes = outline(envelope);
    bytes.extend(properties.into_iter().flat_map(|digest| digest.bytes()));
    number_of(&bytes) | 1
}

fn outline(envelope: &Envelope) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(128);
    bytes.extend([envelope.suspect, envelope.version.is_some()].map(u8::from));
    bytes.extend(envelope.version.unwrap_or(0).to_le_bytes());
    if let Some(bbox) = envelope.bbox {
        bytes.extend(envelope.vertex_count.unwrap_or(0).to_le_bytes());
        // Adding zero turns -0.0 into 0.0, so that both have the same bytes.
        let edges = bbox.to_array().map(|edge| (edge + 0.0).to_le_bytes());
        bytes.extend(edges.as_flattened());
        bytes.extend(envelope.crs.as_bytes());
    }
    bytes
}

/// Returns whether an event can have this outline. Other publishers send no digest of the properties.
pub(crate) fn has_outline(outline_digest: i64, envelope: &Envelope, body: &[u8]) -> bool {
    if outline_digest == of_outline(envelope, None) {
        return true;
    }

    let properties = match envelope.others.get(PROPERTIES_DIGEST) {
        Some(digest) => digest.clone(),
        None => {
            properties_digest(member(body, 0..body.len(), "properties").map(|range| &body[range]))
        }
    };
    outline_digest == of_outline(envelope, Some(&properties))
}
